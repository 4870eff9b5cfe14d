//! Tests that every provider's log gives a multipart upload the sum of its parts.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use serde_json::json;

use crate::logs::access::LoggedOperation;
use crate::tests::try_read;

#[derive(Clone, Copy)]
enum Step {
    Part(u64),
    FailedPart(u64),
    Complete,
    Delete,
}

use Step::{Complete, Delete, FailedPart, Part};

/// Two uploads to one key, and the deletion of the second. No inventory or read could show their sizes.
const STEPS: [Step; 7] =
    [Part(500), FailedPart(500), Part(70), Complete, Part(900), Complete, Delete];

fn assert_sizes(header: &str, line: impl Fn(usize, Step) -> String) {
    let lines = STEPS.into_iter().enumerate().map(|(second, step)| line(second, step) + "\n");
    let log = try_read(&(header.to_owned() + &lines.collect::<String>())).unwrap();

    let accesses = log.accesses.to_vec();
    let uploads = accesses.iter().filter(|access| access.operation == LoggedOperation::Put);
    let sizes: Vec<_> = uploads.map(|upload| upload.size_bytes()).collect();

    assert_eq!(sizes, [Some(570), Some(900)]);
    assert_eq!(log.stats.sizeless, 0);
    assert!(log.requests.open_uploads.is_empty());
}

fn time(second: usize) -> String {
    format!("2025-02-10T05:04:{second:02}Z")
}

/// The status, and the bytes that the request carried.
fn outcome(step: Step) -> (u32, u64) {
    match step {
        Part(bytes) => (200, bytes),
        FailedPart(bytes) => (500, bytes),
        Complete => (200, 33),
        Delete => (204, 0),
    }
}

fn named(step: Step, [part, complete, delete]: [&'static str; 3]) -> &'static str {
    match step {
        Part(_) | FailedPart(_) => part,
        Complete => complete,
        Delete => delete,
    }
}

#[test]
fn cloudtrail() {
    assert_sizes("", |second, step| {
        let (status, bytes) = outcome(step);
        let upload = if second <= 3 { "first" } else { "second" };

        let event = json!({
            "eventVersion": "1.11",
            "eventTime": time(second),
            "eventSource": "s3.amazonaws.com",
            "eventName": named(step, ["UploadPart", "CompleteMultipartUpload", "DeleteObject"]),
            "errorCode": (status == 500).then_some("InternalError"),
            "requestParameters": { "bucketName": "b", "key": "k", "uploadId": upload },
            "additionalEventData": { "bytesTransferredIn": bytes },
        });
        json!({ "Records": [event] }).to_string()
    });
}

#[test]
fn azure() {
    assert_sizes("", |second, step| {
        let (status, bytes) = outcome(step);

        let record = json!({
            "time": time(second),
            "category": "StorageWrite",
            "operationName": named(step, ["PutBlock", "PutBlockList", "DeleteBlob"]),
            "statusCode": status,
            "properties": { "objectKey": "/account/b/k", "requestBodySize": bytes },
        });
        record.to_string()
    });
}

#[test]
fn minio() {
    assert_sizes("", |second, step| {
        let (status, bytes) = outcome(step);
        let name = named(step, ["PutObjectPart", "CompleteMultipartUpload", "DeleteObject"]);

        let record = json!({
            "version": "1",
            "deploymentid": "d",
            "requestID": format!("request {second}"),
            "time": time(second),
            "api": { "name": name, "bucket": "b", "object": "k", "statusCode": status, "rx": bytes + 86 },
            "requestHeader": { "X-Amz-Decoded-Content-Length": bytes.to_string() },
        });
        record.to_string()
    });
}

#[test]
fn google() {
    let header = "time_micros,cs_method,cs_uri,sc_status,cs_bytes,sc_bytes,cs_bucket,cs_object\n";

    assert_sizes(header, |second, step| {
        let (status, bytes) = outcome(step);
        let request = named(
            step,
            ["PUT,/b/k?partNumber=1&uploadId=u", "POST,/b/k?uploadId=u", "DELETE,/b/k"],
        );

        format!("173916384{second}000000,{request},{status},{bytes},0,b,k")
    });
}

#[test]
fn google_resumable() {
    let header = "time_micros,cs_method,cs_uri,sc_status,cs_bytes,sc_bytes,cs_bucket,cs_object\n";
    let requests = [
        ("POST", "", 200, 60),
        ("PUT", "&upload_id=a", 308, 500),
        ("PUT", "&upload_id=a", 503, 70),
        ("PUT", "&upload_id=a", 200, 70),
        ("POST", "", 200, 60),
        ("PUT", "&upload_id=b", 200, 900),
        ("PUT", "&upload_id=c", 308, 4),
    ];

    assert_sizes(header, |second, _| {
        let (method, id, status, bytes) = requests[second];
        let uri = format!("/upload/storage/v1/b/b/o?uploadType=resumable{id}");

        format!("173916384{second}000000,{method},{uri},{status},{bytes},0,b,k")
    });
}
