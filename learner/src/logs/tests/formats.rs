//! Tests that one story is the same in every format: a file of 100 GB is written and read twice.

use super::*;

const SIZE: u64 = 100_000_000_000;

/// 2025-01-01, 2025-02-10 and 2025-10-28.
const TIMES: [u64; 3] = [1_735_689_600, 1_739_145_600, 1_761_609_600];

/// Reads a file of this text, which has to tell the story without a warning.
fn tells_the_story(text: &str) {
    let folder = Folder::new();
    let log = read(&folder.file("log", text.as_bytes())).unwrap();
    // What tells no sent bytes has sent the whole object.
    let found = content(&log).into_iter();
    let found: Vec<_> = found.map(|(.., size, sent)| (size, sent.or(size))).collect();
    assert_eq!(found, [(Some(SIZE), Some(SIZE)); 3], "{text}");
    let found: Vec<_> = content(&log).into_iter().map(|one| (one.0, one.1, one.2, one.3)).collect();
    let operations = [LoggedOperation::Put, LoggedOperation::Get, LoggedOperation::Get];
    let story = [0, 1, 2].map(|place| ("photos", "a.raw", TIMES[place], operations[place]));
    assert_eq!(found, story, "{text}");
    assert_eq!(log.stats.warnings(), [""; 0], "{text}");
}

/// Makes a line for each request: its place, the operation in three letters, and the time as a date.
fn lines(line: impl Fn(usize, &str, &str) -> String) -> String {
    let requests = [
        ("PUT", "2025-01-01T00:00:00"),
        ("GET", "2025-02-10T00:00:00"),
        ("GET", "2025-10-28T00:00:00"),
    ];
    let numbered = requests.into_iter().enumerate();
    numbered.map(|(place, (operation, time))| line(place, operation, time) + "\n").collect()
}

#[test]
fn tables_are_read_as_people_save_them() {
    let rows = |row: fn(u64, &str) -> String| {
        let operations = ["PUT", "GET", "GET"];
        let rows = TIMES.into_iter().zip(operations).map(|(at_s, operation)| row(at_s, operation));
        rows.collect::<String>()
    };
    let plain = |at_s, operation: &str| {
        let sent = if operation == "GET" { "100000000000" } else { "" };
        format!("{at_s},photos,a.raw,{operation},100000000000,{sent}\n")
    };
    let text = format!("{}\n{}", csv::HEADER, rows(plain));
    tells_the_story(&text);
    tells_the_story(&text.replace(",100000000000", ",100000000000.0"));
    tells_the_story(&text.replace(",100000000000", ",1E+11"));
    tells_the_story(&text.replace(',', ";").replace(";100000000000", ";100000000000,0"));
    tells_the_story(&text.replace(',', "\t"));
    tells_the_story(&text.replace('\n', "\r\n"));
    tells_the_story(&text.replace('\n', "\r"));
    tells_the_story(&text.replace(",photos", "000,photos"));
    tells_the_story(&text.replace(",photos", ".0,photos"));
    tells_the_story(&text.replace("GET", "get").replace("bucket,key", "Bucket,KEY"));
    tells_the_story(&format!("sep=,\nmy log\n,,,,,\n{text}"));
    tells_the_story(&lines(|place, operation, time| {
        let header = "Size,Host,Operation,Key,Bucket,Timestamp,Bytes\n";
        let header = if place == 0 { header } else { "" };
        let sent = if place == 0 { "" } else { "100000000000" };
        let time = time.replace('T', " ");
        format!("{header}100000000000,h,{operation},a.raw,photos,{time}+00:00,{sent}")
    }));
}

#[test]
fn what_aws_writes_as_json_is_read() {
    let access = |place: usize, operation: &str, time: &str| {
        let sent = if place == 0 { 0 } else { SIZE };
        format!(
            r#"{{"schema_version_id": "V_1_0", "bucket_arn": "arn:aws:s3:::photos", "bucket_name": "photos", "request_time": "{time}.000Z", "request_id": "R{place}", "operation": "REST.{operation}.OBJECT", "key_name": "a.raw", "http_status": 200, "bytes_sent_size": {sent}, "object_size": {SIZE}}}"#
        )
    };
    tells_the_story(&lines(access));
    tells_the_story(&lines(|place, operation, time| {
        format!("{time}.000Z {}", access(place, operation, time))
    }));
    let event = |place: usize, operation: &str, time: &str| {
        let name = if operation == "PUT" { "PutObject" } else { "GetObject" };
        let (came_in, went_out) = if place == 0 { (SIZE, 0) } else { (0, SIZE) };
        format!(
            r#"{{"eventVersion": "1.09", "eventTime": "{time}Z", "eventSource": "s3.amazonaws.com", "eventName": "{name}", "requestParameters": {{"bucketName": "photos", "key": "a.raw"}}, "additionalEventData": {{"bytesTransferredIn": {came_in}, "bytesTransferredOut": {went_out}}}, "requestID": "R{place}"}}"#
        )
    };
    let events = lines(event);
    tells_the_story(&events);
    let list = events.trim().replace('\n', ",");
    let document = format!("{{\"Records\": [{list}]}}");
    tells_the_story(&document);
    tells_the_story(&format!("\u{feff}{document}"));
    tells_the_story(&format!("[{list}]"));
    tells_the_story(&format!("{{\"Version\": 1, \"Records\": [{list}], \"Next\": null}}"));
    // As if files were joined, and as programs show JSON to people.
    let (first, others) = events.split_once('\n').unwrap();
    let others = others.trim().replace('\n', ",");
    tells_the_story(&format!("{{\"Records\": [{first}]}}{{\"Records\": [{others}]}}"));
    tells_the_story(&events.replace("{\"event", "{\n  \"event"));
}

#[test]
fn what_ceph_writes_is_read() {
    // The gateway tells what was sent only in some releases, and puts the agent in quotes in some.
    for (sent, agent) in [("-", "-"), ("100000000000", "\"an agent\"")] {
        tells_the_story(&lines(|place, operation, time| {
            let (year, month) = (&time[..4], ["Jan", "Feb", "Oct"][place]);
            let (day, name) = (&time[8..10], operation.to_lowercase());
            format!(
                "RGW1 photos [{day}/{month}/{year}:00:00:00 +0000] - user 5c65.32{place} REST.{operation}.{name}_obj a.raw \"{operation} /photos/a.raw HTTP/1.1\" 200 - {sent} {SIZE} - 22ms - {agent} - - - - - s3.example - -"
            )
        }));
    }
    // Other releases tell no times at all.
    tells_the_story(&lines(|place, operation, time| {
        let (month, day) = (["Jan", "Feb", "Oct"][place], &time[8..10]);
        let (name, sent) = (operation.to_lowercase(), ["-", "100000000000", "100000000000"][place]);
        format!(
            "owner photos [{day}/{month}/2025:00:00:00 +0000] - owner r{place}.1 REST.{operation}.{name}_obj a.raw \"{operation} /photos/a.raw HTTP/1.1\" 200 - {sent} {SIZE} - - - - - - - - - localhost - -"
        )
    }));
    let part = "RGW1 photos [01/Jan/2025:00:00:00 +0000] - user 5c65.32 REST.PUT.put_obj a.raw \"PUT /photos/a.raw?partNumber=1&uploadId=2~x HTTP/1.1\" 200 - 5 5 - 22ms - - - - - - - s3.example - -\n";
    let folder = Folder::new();
    let whole = part.replace("partNumber=1&uploadId=2~x", "x=1").replace("a.raw", "b.raw");
    let range =
        whole.replace("PUT", "GET").replace("put_", "get_").replace("200 - 5 5", "206 - - 5");
    let log = read(&folder.file("log", (part.to_owned() + &whole + &range).as_bytes())).unwrap();
    assert_eq!((log.accesses.len(), log.stats.ignored), (2, 1));
    assert!(log.accesses.to_vec()[1].is_part());
}

#[test]
fn what_other_providers_write_is_read() {
    let header = r#""time_micros","c_ip","c_ip_type","c_ip_region","cs_method","cs_uri","sc_status","cs_bytes","sc_bytes","time_taken_micros","cs_host","cs_referer","cs_user_agent","s_request_id","cs_operation","cs_bucket","cs_object""#;
    let google = |address: fn(&str) -> &'static str| {
        let rows = lines(|place, operation, _| {
            let (came_in, went_out) = if place == 0 { (SIZE, 0) } else { (0, SIZE) };
            let (at_s, address) = (TIMES[place], address(operation));
            let method = if address.contains("/upload/") { "POST" } else { operation };
            format!(
                r#""{at_s}000000","192.0.2.4","1","","{method}","{address}","200","{came_in}","{went_out}","9","storage.googleapis.com","","agent","R{place}","","photos","a.raw""#
            )
        });
        format!("{header}\n{rows}")
    };
    tells_the_story(&google(|_| "/photos/a.raw?X-Goog-Date=1"));
    tells_the_story(&google(|operation| match operation {
        "PUT" => "/upload/storage/v1/b/photos/o?uploadType=multipart",
        _ => "/storage/v1/b/photos/o/a.raw?alt=media",
    }));
    tells_the_story(&lines(|place, operation, time| {
        let name = if operation == "PUT" { "PutBlob" } else { "GetBlob" };
        let bytes = if operation == "PUT" { "requestBodySize" } else { "responseBodySize" };
        format!(
            r#"{{"time": "{time}.6047124Z", "category": "StorageRead", "operationName": "{name}", "statusCode": 200, "correlationId": "R{place}", "properties": {{"accountName": "store", "objectKey": "/store/photos/a.raw", "{bytes}": {SIZE}}}, "uri": "https://store.blob.example/photos/a.raw"}}"#
        )
    }));
    tells_the_story(&lines(|place, operation, time| {
        let name = if operation == "PUT" { "PutObject" } else { "GetObject" };
        let (came_in, went_out) = if place == 0 { (SIZE, 0) } else { (0, SIZE) };
        format!(
            r#"{{"version": "1", "deploymentid": "d", "time": "{time}.144622299Z", "trigger": "incoming", "api": {{"name": "{name}", "bucket": "photos", "object": "a.raw", "status": "OK", "statusCode": 200, "rx": {came_in}, "tx": {went_out}}}, "requestID": "R{place}"}}"#
        )
    }));
}

#[test]
fn requests_for_what_belongs_to_an_object_are_no_accesses_of_it() {
    let folder = Folder::new();
    let rows: String = [
        ("PUT", "/photos/a", "200"),
        ("GET", "/photos/a?acl", "200"),
        ("GET", "/storage/v1/b/photos/o/a", "200"),
        ("POST", "/photos/a?uploads", "200"),
        ("PUT", "/photos/a?partNumber=1&uploadId=x", "200"),
        ("GET", "/photos/a", "404"),
        ("DELETE", "/photos/a", "204"),
    ]
    .map(|(method, uri, status)| format!("1735689600000000,{method},{uri},{status},5,0,photos,a\n"))
    .concat();
    let header = "time_micros,cs_method,cs_uri,sc_status,cs_bytes,sc_bytes,cs_bucket,cs_object";
    let log = read(&folder.file("log", format!("{header}\n{rows}").as_bytes())).unwrap();
    let found: Vec<_> = log.accesses.to_vec().iter().map(|one| one.operation).collect();
    assert_eq!(
        (found, log.stats.ignored),
        (vec![LoggedOperation::Put, LoggedOperation::Delete], 5)
    );
}

#[test]
fn minio_calls_for_bucket_settings_are_not_unknown() {
    let lines = ["GetObject", "GetBucketPolicy", "PutBucketLifecycle", "KMSListKeys", "Novel"].map(|name| {
        let api = serde_json::json!({ "name": name, "bucket": "b", "object": "a", "statusCode": 200, "tx": 5 });
        let record = serde_json::json!({ "deploymentid": "d", "time": "2025-01-01T00:00:00Z", "api": api, "requestID": name });
        format!("{record}\n")
    });

    let stats = read(&Folder::new().file("log", lines.concat().as_bytes())).unwrap().stats;
    assert_eq!((stats.ignored, stats.unknown, stats.provider), (3, 1, Some("MinIO")));
}
