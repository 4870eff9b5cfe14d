//! Tests of how logs and inventories of each format are resolved into versions.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::fs;

use serde_json::{Value, json};

use crate::logs::access::LoggedOperation::{self, Delete, Get, Listed, Put};
use crate::logs::files::{self, Sources};
use crate::logs::read_options::ReadLimits;
use crate::logs::{Log, csv};

/// 2025-01-01.
const START_S: u64 = 1_735_689_600;

const COLUMNS: &str = "Bucket,Key,VersionId,IsLatest,IsDeleteMarker,Size,LastModifiedDate";

fn read(log: &str, inventories: &[&str]) -> Log {
    let folder = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| {
        let path = folder.path().join(name);
        fs::write(&path, text).unwrap();
        path
    };

    let inventories =
        inventories.iter().enumerate().map(|(index, text)| write(&index.to_string(), text));
    let inventories: Vec<_> = inventories.collect();
    let sources =
        Sources { log: &write("log", log), inventories: &inventories, may_have_copies: false };
    files::read_all(ReadLimits::default(), sources, [], |_| {}).unwrap()
}

/// Each access with its day in January 2025. Zero: earlier.
fn accesses(log: &Log) -> Vec<(LoggedOperation, u64)> {
    log.accesses.to_vec().iter().map(|access| (access.operation, day(access.at_s()))).collect()
}

/// Each version with its size, and the days on which it was replaced and deleted.
fn versions(log: &Log) -> Vec<(u64, Option<u64>, Option<u64>)> {
    let keys = log.versions.of_accessed_keys().chain(log.versions.of_other_keys());
    let versions = keys.flat_map(|key| key.unwrap().versions);

    versions
        .map(|one| (one.size_bytes.unwrap(), one.replaced_s.map(day), one.deleted_s.map(day)))
        .collect()
}

fn day(at_s: u64) -> u64 {
    at_s.checked_sub(START_S).map_or(0, |after_s| after_s / 86_400 + 1)
}

fn time(day: u64) -> String {
    format!("2025-01-{day:02}T00:00:00Z")
}

fn server_line(day: u64, operation: &str, uri: &str, size: &str, id: &str) -> String {
    format!(
        "o b [{day:02}/Jan/2025:00:00:00 +0000] - r SAMEREQUEST{day} {operation} k {uri} 200 - - {size} 7 - \"-\" \"-\" {id} h\n"
    )
}

fn upload(day: u64, size: &str, id: &str) -> String {
    server_line(day, "REST.PUT.OBJECT", "\"PUT /k HTTP/1.1\"", size, id)
}

fn cloudtrail(day: u64, name: &str, version: Value, created: Value) -> Value {
    json!({
        "eventTime": time(day),
        "eventSource": "s3.amazonaws.com",
        "eventName": name,
        "requestParameters": { "bucketName": "b", "key": "k", "versionId": version },
        "responseElements": created,
        "additionalEventData": { "bytesTransferredIn": day },
    })
}

#[test]
fn a_delete_with_the_id_of_its_marker_only_hides_the_key() {
    let hiding = server_line(3, "REST.DELETE.OBJECT", "\"DELETE /k HTTP/1.1\"", "-", "marker");
    let log = read(&(upload(1, "5", "one") + &hiding), &[]);

    assert_eq!(accesses(&log), [(Put, 1), (Delete, 3)]);
    assert_eq!(versions(&log), [(5, Some(3), None)]);
}

#[test]
fn one_batch_deletes_several_versions_of_a_key_and_counts_once() {
    let batch =
        ["one", "three"].map(|id| server_line(9, "BATCH.DELETE.OBJECT", "-", "-", id)).concat();
    let uploads = upload(1, "1", "one") + &upload(2, "2", "two") + &upload(3, "3", "three");
    let log = read(&format!("{uploads}{batch}{batch}"), &[]);

    assert_eq!(accesses(&log), [(Put, 1), (Put, 2), (Put, 3), (Delete, 9)]);
    assert_eq!(versions(&log), [(1, Some(2), Some(9)), (2, Some(3), None), (3, None, Some(9))]);
}

#[test]
fn a_deletion_of_an_unknown_id_spares_a_version_that_is_read_or_listed_later() {
    let deletion = server_line(3, "BATCH.DELETE.OBJECT", "-", "-", "unknown");
    let lines = upload(1, "5", "-") + &deletion;
    assert_eq!(accesses(&read(&lines, &[])), [(Put, 1), (Delete, 3)]);

    let later = server_line(4, "REST.GET.OBJECT", "\"GET /k HTTP/1.1\"", "5", "-");
    assert_eq!(accesses(&read(&format!("{lines}{later}"), &[])), [(Put, 1), (Get, 4)]);

    let listing =
        format!("Bucket,Key,Size,LastModifiedDate\nb,k,5,{}\nb,new,1,{}\n", time(1), time(9));
    assert_eq!(accesses(&read(&lines, &[&listing])), [(Put, 1)]);
}

#[test]
fn guessed_deletions_are_reported() {
    let deletion = server_line(3, "BATCH.DELETE.OBJECT", "-", "5", "unknown");
    let log = read(&(upload(1, "5", "-") + &upload(2, "5", "-") + &deletion), &[]);

    assert_eq!(versions(&log), [(5, Some(2), Some(3)), (5, None, None)]);
    assert!(log.stats.warnings()[0].starts_with("1 deletions name a version ID"));
}

#[test]
fn cloudtrail_has_the_ids_of_uploads_in_its_responses() {
    let records = [
        cloudtrail(1, "PutObject", Value::Null, json!({ "x-amz-version-id": "one" })),
        cloudtrail(2, "PutObject", Value::Null, json!({ "x-amz-version-id": "two" })),
        cloudtrail(5, "DeleteObject", json!("one"), json!("")),
    ];
    let log = read(&json!({ "Records": records }).to_string(), &[]);

    assert_eq!(accesses(&log), [(Put, 1), (Put, 2)]);
    assert_eq!(versions(&log), [(1, Some(2), Some(5)), (2, None, None)]);
}

#[test]
fn minio_and_azure_delete_the_version_that_a_request_names() {
    let minio = |day, name: &str, query: Value, id: &str| {
        let api =
            json!({ "name": name, "bucket": "b", "object": "k", "statusCode": 200, "rx": day });
        let response = json!({ "x-amz-version-id": id });
        format!(
            "{}\n",
            json!({ "version": "1", "deploymentid": "d", "requestID": "r", "time": time(day), "api": api, "requestQuery": query, "responseHeader": response })
        )
    };
    let minio = minio(1, "PutObject", Value::Null, "one")
        + &minio(2, "PutObject", Value::Null, "two")
        + &minio(5, "DeleteObject", json!({ "versionId": "one" }), "one");

    let azure = |day, name: &str, query: &str| {
        let properties = json!({ "objectKey": "/account/b/k", "requestBodySize": day });
        let uri = format!("https://account.blob.core.windows.net/b/k{query}");
        format!(
            "{}\n",
            json!({ "time": time(day), "category": "StorageWrite", "operationName": name, "statusCode": 201, "uri": uri, "properties": properties })
        )
    };
    let azure = azure(1, "PutBlob", "")
        + &azure(2, "PutBlob", "")
        + &azure(4, "DeleteBlob", "?snapshot=2025-01-02")
        + &azure(5, "DeleteBlob", "?versionid=2025-01-01");

    for log in [read(&minio, &[]), read(&azure, &[])] {
        assert_eq!(accesses(&log), [(Put, 1), (Put, 2)]);
        assert_eq!(versions(&log), [(1, Some(2), Some(5)), (2, None, None)]);
    }
}

#[test]
fn a_generation_in_a_deletion_does_not_make_a_bucket_versioned() {
    let header = "time_micros,cs_method,cs_uri,sc_status,cs_bytes,sc_bytes,cs_bucket,cs_object";
    let rows = [(1, "PUT", "/b/k"), (2, "PUT", "/b/k"), (3, "DELETE", "/b/k?generation=7")];
    let rows = rows.map(|(day, method, uri)| {
        format!("{}000000,{method},{uri},200,5,0,b,k\n", START_S + (day - 1) * 86_400)
    });
    let log = read(&format!("{header}\n{}", rows.concat()), &[]);

    assert_eq!(accesses(&log), [(Put, 1), (Put, 2), (Delete, 3)]);
    assert!(!log.versions.has_versioned_bucket());
}

#[test]
fn an_inventory_supplies_the_versions_and_markers_that_a_log_lacks() {
    let lines = format!(
        "{}\n{START_S},b,k,GET,1,\n{},b,k,PUT,2,\n{},b,end,PUT,0,\n",
        csv::HEADER,
        START_S + 86_400 + 7_200,
        START_S + 20 * 86_400
    );
    let table = format!(
        "{COLUMNS}\nb,k,m,true,true,,{}\nb,k,two,false,false,2,{}\nb,k,one,false,false,1,2024-01-01T00:00:00Z\n",
        time(6),
        time(2)
    );
    let listing = json!({
        "Versions": [
            { "Key": "k", "VersionId": "two", "IsLatest": false, "Size": 2, "LastModified": time(2) },
            { "Key": "k", "VersionId": "one", "IsLatest": false, "Size": 1, "LastModified": "2024-01-01T00:00:00Z" },
        ],
        "DeleteMarkers": [{ "Key": "k", "VersionId": "m", "IsLatest": true, "LastModified": time(6) }],
    });

    // The second version is a multipart upload, which the log has two hours after the inventory's date.
    for inventories in
        [&[table.as_str()][..], &[&listing.to_string()], &[&table, &listing.to_string()]]
    {
        let log = read(&lines, inventories);

        assert_eq!(accesses(&log)[..4], [(Listed, 0), (Get, 1), (Put, 2), (Delete, 6)]);
        assert_eq!(versions(&log)[..2], [(1, Some(2), None), (2, Some(6), None)]);
        assert_eq!(
            (log.stats.inventory.noncurrent_versions, log.stats.inventory.noncurrent_bytes),
            (2, 3)
        );
    }
}

#[test]
fn a_version_that_is_listed_as_current_has_outlived_its_marker() {
    let hiding = server_line(3, "REST.DELETE.OBJECT", "\"DELETE /k HTTP/1.1\"", "-", "-");
    let table = format!(
        "{COLUMNS}\nb,k,one,true,false,5,{}\nb,new,two,true,false,1,{}\n",
        time(1),
        time(9)
    );
    let log = read(&(upload(1, "5", "one") + &hiding), &[&table]);

    assert_eq!(accesses(&log), [(Put, 1)]);
}

#[test]
fn versions_of_one_size_and_second_count_as_often_as_one_table_lists_them() {
    let table = |rows: usize| {
        format!("{COLUMNS}\n{}", format!("b,old,,false,false,5,{}\n", time(1)).repeat(rows))
    };
    let log = read(&upload(1, "1", "-"), &[&table(2), &table(3), &table(1)]);

    assert_eq!(log.stats.inventory.noncurrent_versions, 3);
}

#[test]
fn the_deletion_of_an_unknown_version_without_a_size_is_reported() {
    let uri = "\"DELETE /k?versionId=old HTTP/1.1\"";
    let deletion = server_line(2, "REST.DELETE.OBJECT", uri, "-", "old");
    let other = upload(3, "5", "new").replace(" k ", " other ");
    let log = read(&(deletion + &other), &[]);

    assert_eq!((log.stats.sizeless, log.vanished.len()), (1, 1));
}
