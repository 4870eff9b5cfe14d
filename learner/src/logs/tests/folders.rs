//! Tests of folders as `aws s3 sync` copies them, and of what is told about skipped parts.

use super::*;

/// Reads everything in a folder, with inventories from it.
fn read_folder(folder: &Folder, log: &str, inventories: &[&str]) -> Result<Log, Error> {
    let inventories: Vec<PathBuf> =
        inventories.iter().map(|path| folder.path().join(path)).collect();
    let bounds = read_options::ReadLimits::default();
    files::read_all(
        bounds,
        files::Sources {
            log: &folder.path().join(log),
            inventories: &inventories,
            may_have_copies: true,
        },
        [],
        |_| {},
    )
}

fn warnings(log: &Log) -> String {
    log.stats.warnings().join("\n")
}

#[test]
fn files_that_are_no_logs_are_skipped_and_told() {
    let folder = Folder::new();
    folder.file("logs/2026-01-01", line(0, "REST.GET.OBJECT", "k", 9, 9).as_bytes());
    let digest = r#"{"awsAccountId": "111122223333", "digestStartTime": "2026-01-01T00:00:00Z"}"#;
    folder.file("logs/CloudTrail-Digest/a.json.gz", &gzip(digest.as_bytes()));
    let notes = folder.file("logs/README.txt", b"Copied on Monday\n");
    folder.file("logs/Thumbs.db", b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1\0\0\0\0");
    let log = read_folder(&folder, "logs", &[]).unwrap();
    assert_eq!((log.accesses.len(), log.stats.foreign_files, log.stats.garbage), (1, 3, 0));
    assert!(warnings(&log).contains("3 files are not logs and were skipped; the first is "));
    // A file that was named is meant.
    assert!(
        told(&notes).contains("begins with \"Copied on Monday\": that is not a known log format")
    );
}

#[test]
fn a_request_that_is_told_twice_counts_once() {
    let folder = Folder::new();
    let identified = |second, id: &str| {
        line(second, "REST.GET.OBJECT", "k", 9, 9).replace(" ID ", &format!(" {id} "))
    };
    let lines = identified(5, "3E57427F3EXAMPLE") + &identified(5, "891CE47D2EXAMPLE");
    folder.file("logs/a", lines.as_bytes());
    folder.file("logs/a (1)", lines.as_bytes());
    let event = r#"{"eventTime": "2026-01-01T00:00:06Z", "eventSource": "s3.amazonaws.com", "eventName": "GetObject", "requestID": "891CE47D2EXAMPLE", "requestParameters": {"bucketName": "photos", "key": "k"}, "additionalEventData": {"bytesTransferredOut": 9}}"#;
    folder.file("logs/b.json", event.as_bytes());
    let log = read_folder(&folder, "logs", &[]).unwrap();
    assert_eq!((log.accesses.len(), log.stats.copies), (2, 3));
    assert!(warnings(&log).contains("3 requests were logged more than once"));
}

#[test]
fn a_log_that_can_hardly_be_read_is_refused() {
    let folder = Folder::new();
    let rows = |good, bad| {
        let rows = "100,b,k,GET,5,\n".repeat(good) + &"100,b,k,GET,5 GB,\n".repeat(bad);
        folder.file("log.csv", format!("{}\n{rows}", csv::HEADER).as_bytes())
    };
    let found = told(&rows(2, 36));
    let wanted = "36 of 38 lines cannot be read, so the rest is not representative; the first is \"100,b,k,GET,5 GB,\" (its size is not an integer)";
    assert!(found.contains(wanted), "{found}");
    let log = read(&rows(36, 2)).unwrap();
    let wanted = "2 of 38 lines are not accesses and were skipped, because its size is not an integer; the first is";
    assert!(warnings(&log).contains(wanted), "{}", warnings(&log));
    assert!(warnings(&log).contains("all times are on the first day of 1970: are they seconds"));
}

#[test]
fn a_quote_without_an_end_hides_no_lines() {
    let folder = Folder::new();
    let row = "100,b,k,GET,5,\n";
    let rows = |before: usize, lost: usize, after: usize| {
        let hidden = format!("100,b,\"k,GET,5,\n{}\"\n", row.repeat(lost));
        let text = format!("{}\n{}{hidden}{}", csv::HEADER, row.repeat(before), row.repeat(after));
        folder.file("log.csv", text.as_bytes())
    };
    let log = read(&rows(20, 5, 20)).unwrap();
    assert_eq!((log.accesses.len(), log.stats.garbage), (40, 7));
    let wanted =
        "7 of 47 lines are not accesses and were skipped, because it has an unclosed quote";
    assert!(warnings(&log).contains(wanted), "{}", warnings(&log));
    let found = told(&rows(20, 90, 0));
    assert!(found.contains("92 of 112 lines cannot be read"), "{found}");
    let found = told(&rows(20, 2_000_000, 0));
    assert!(found.contains("one record is longer than 16 MiB"), "{found}");
    let list = format!("Bucket,Key,Size\nb,\"k,5\n{}", "b,k,5\n".repeat(9));
    let list = folder.file("list.csv", list.as_bytes());
    let found = files::read(&rows(20, 0, 0), Some(&list), |_| {}).unwrap_err().to_string();
    assert!(found.contains("(it has an unclosed quote)"), "{found}");
}

#[test]
fn the_newest_inventory_of_each_bucket_is_found() {
    let folder = Folder::new();
    folder.file("log", line(0, "REST.GET.OBJECT", "k", 9, 9).as_bytes());
    let manifest = |bucket: &str, day: &str, table: &str| {
        let text = format!(
            r#"{{"sourceBucket": "{bucket}", "fileFormat": "CSV", "fileSchema": "Bucket, Key, Size", "files": [{{"key": "lists/{bucket}/daily/data/{table}.csv.gz"}}]}}"#
        );
        folder.file(&format!("lists/{bucket}/daily/{day}T01-00Z/manifest.json"), text.as_bytes());
        let row = format!("{bucket},{table},7\n");
        folder.file(&format!("lists/{bucket}/daily/data/{table}.csv.gz"), &gzip(row.as_bytes()));
    };
    manifest("photos", "2026-01-02", "new");
    manifest("photos", "2026-01-01", "old");
    manifest("films", "2025-12-01", "film");
    folder.file("more.csv", b"Bucket,Key,Size\nphotos,other,1\n");
    let keys = |inventories: &[&str]| {
        let log = read_folder(&folder, "log", inventories).unwrap();
        let mut keys: Vec<String> = log.names.objects.iter().map(|one| one.1.clone()).collect();
        keys.sort();
        keys
    };
    assert_eq!(keys(&["lists"]), ["film", "k", "new"]);
    assert_eq!(keys(&["lists/photos"]), ["k", "new"]);
    assert_eq!(keys(&["lists/photos", "more.csv"]), ["k", "new", "other"]);
    folder.file("tables/more.csv", b"Key;Size;Bucket\na b;1;photos\n");
    folder.file("tables/notes.txt", b"Copied on Monday\n");
    assert_eq!(keys(&["tables"]), ["a b", "k"]);
    let warning = warnings(&read_folder(&folder, "log", &["tables"]).unwrap());
    assert!(warning.starts_with("1 files beside the inventory have no columns"), "{warning}");
    assert!(warning.ends_with("notes.txt"), "{warning}");
    folder.file("none/notes.txt", b"Copied on Monday\n");
    let found = read_folder(&folder, "log", &["none"]).unwrap_err().to_string();
    assert!(found.contains("there is no inventory in this folder"), "{found}");
}

#[test]
fn what_an_inventory_leaves_out_is_told() {
    let folder = Folder::new();
    folder.file("log", line(0, "REST.GET.OBJECT", "k", 9, 9).as_bytes());
    let told = |rows: &str| {
        folder.file("list.csv", rows.as_bytes());
        let log = read_folder(&folder, "log", &["list.csv"]).unwrap();
        (warnings(&log), log.stats.inventory)
    };
    let (warning, _) = told("Bucket,Key,Size\n");
    assert_eq!(warning, "the inventory is empty: it lists no object");
    let (warning, _) = told("Bucket,Key,Size\nphotos-staging,k,5\n");
    let wanted = "the inventory and the log have no bucket in common: the inventory lists \"photos-staging\"";
    assert!(warning.contains(wanted), "{warning}");
    let (warning, _) = told("Bucket,Key,Size\nphotos,k,5\nfilms,k,5\n");
    assert!(
        warning
            .contains("the log has no request to 1 of the inventory's buckets, such as \"films\"")
    );
    let (warning, stats) = told(
        "Bucket,Key,VersionId,IsLatest,IsDeleteMarker,Size,LastModifiedDate\n\
         photos,k,v2,true,false,1000,2025-01-01T00:00:00.000Z\n\
         photos,k,v1,false,false,5E+12,2024-12-01T00:00:00.000Z\n\
         photos,gone,v1,true,true,,2024-12-01T00:00:00.000Z\n\
         photos,new,v1,true,false,7,2026-12-01T00:00:00.000Z\n",
    );
    assert!(warning.contains("1 objects (7 B) were written after the end of the log"));
    assert_eq!((stats.rows, stats.noncurrent_versions, stats.later), (4, 1, 1));
    assert_eq!(stats.noncurrent_bytes, 5_000_000_000_000);
    let (warning, _) = told("Bucket,Key,Size\nphotos,k,9\nphotos,l,7 GB\nphotos,m,1\n");
    let wanted = "1 of 3 rows of the inventory were skipped, because its size is not an integer; the first is \"photos,l,7 GB\"";
    assert_eq!(warning, wanted);
}
