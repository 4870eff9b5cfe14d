//! Everything that S3 shows of a server, as JSON, to compare it between releases.
//! `released/shown.py` records the same in the same format.

use std::collections::BTreeMap;
use std::time::Duration;

use aws_sdk_s3::Client;
use aws_sdk_s3::operation::get_object::builders::GetObjectFluentBuilder;
use aws_sdk_s3::presigning::PresigningConfig;
use aws_sdk_s3::primitives::DateTime;
use aws_sdk_s3::types::{
    Checksum, CompletedMultipartUpload, CompletedPart, MultipartUpload, ObjectAttributes, Part, Tag,
};
use bytes::Bytes;
use http_body_util::{BodyExt, Empty};
use hyper::Request;
use hyper_util::rt::TokioExecutor;
use ring::digest;
use serde_json::{Value, json};

const SIGNED_FOR: Duration = Duration::from_secs(600);

/// Headers that describe the response, not the object.
const RESPONSE_HEADERS: [&str; 5] =
    ["connection", "date", "server", "x-amz-id-2", "x-amz-request-id"];

/// Headers that depend on when the object was written.
const WRITE_TIME_HEADERS: [&str; 3] = ["last-modified", "x-amz-version-id", "x-vaultaire-version"];

/// Objects in folders of this name are encrypted with the client's key below (SSE-C).
const CUSTOMER_FOLDER: &str = "sse-c/";
const CUSTOMER_KEY: &str = "YSBjdXN0b21lciBrZXkgZm9yIHJlbGVhc2VkIGRhdGE=";
const CUSTOMER_KEY_MD5: &str = "wSISDNT/of3zYCOn7uxtmA==";

/// Returns a value for each bucket, version, delete marker and open upload.
pub async fn everything(client: &Client) -> Vec<Value> {
    let mut shown = Vec::new();
    for (name, made) in buckets(client).await {
        let versioning = client.get_bucket_versioning().bucket(&name).send().await;
        let versioning = versioning.expect("the versioning of a bucket").status;
        let versioning = versioning.map(|status| status.as_str().to_owned());
        let keys = keys(client, &name).await;
        shown.push(json!({ "bucket": name, "made": made, "versioning": versioning, "keys": keys }));
        shown.extend(versions(client, &name).await);
        for upload in uploads(client, &name).await {
            let parts = parts(client, &name, &upload).await;
            let parts: Vec<Value> = parts.iter().map(part).collect();
            let begun = millis(upload.initiated());
            let (key, id) = (upload.key, upload.upload_id);
            shown.push(
                json!({ "bucket": name, "key": key, "upload": id, "begun": begun, "parts": parts }),
            );
        }
    }
    shown
}

/// Completes every open upload and returns the resulting objects, without their times.
pub async fn complete_uploads(client: &Client) -> Vec<Value> {
    let mut shown = Vec::new();
    for (bucket, _) in buckets(client).await {
        for upload in uploads(client, &bucket).await {
            let parts = parts(client, &bucket, &upload).await.into_iter().map(|part| {
                let completed = CompletedPart::builder().set_part_number(part.part_number);
                completed.set_e_tag(part.e_tag).set_checksum_crc32(part.checksum_crc32).build()
            });
            let parts = CompletedMultipartUpload::builder().set_parts(Some(parts.collect()));
            let key = upload.key.expect("an upload has a key");
            let complete = client.complete_multipart_upload().bucket(&bucket).key(&key);
            let complete = complete.set_upload_id(upload.upload_id).multipart_upload(parts.build());
            complete.send().await.unwrap_or_else(|error| panic!("{bucket}/{key}: {error:?}"));
            let (mut headers, sha256) = read(client, &bucket, &key, None).await;
            headers.retain(|name, _| !WRITE_TIME_HEADERS.contains(&name.as_str()));
            shown.push(
                json!({ "bucket": bucket, "completed": key, "headers": headers, "sha256": sha256 }),
            );
        }
    }
    shown
}

/// A GET, with the client's key if the object needs it.
pub fn get_object(client: &Client, bucket: &str, key: &str) -> GetObjectFluentBuilder {
    let get = client.get_object().bucket(bucket).key(key);
    if !key.contains(CUSTOMER_FOLDER) {
        return get;
    }

    get.sse_customer_algorithm("AES256")
        .sse_customer_key(CUSTOMER_KEY)
        .sse_customer_key_md5(CUSTOMER_KEY_MD5)
}

async fn buckets(client: &Client) -> Vec<(String, Option<i64>)> {
    let listed = client.list_buckets().send().await.expect("the buckets").buckets;
    let named = listed.unwrap_or_default().into_iter().map(|bucket| {
        let made = millis(bucket.creation_date());
        (bucket.name.expect("a bucket has a name"), made)
    });
    named.collect()
}

async fn keys(client: &Client, bucket: &str) -> Vec<String> {
    let mut pages = client.list_objects_v2().bucket(bucket).into_paginator().send();
    let mut keys = Vec::new();
    while let Some(page) = pages.next().await {
        let objects = page.expect("a page of keys").contents.unwrap_or_default();
        keys.extend(objects.into_iter().filter_map(|object| object.key));
    }
    keys
}

/// All versions in the order of the listing, then the delete markers.
async fn versions(client: &Client, bucket: &str) -> Vec<Value> {
    let (mut objects, mut markers) = (Vec::new(), Vec::new());
    let mut from = (None, None);
    loop {
        let page = client.list_object_versions().bucket(bucket);
        let page = page.set_key_marker(from.0).set_version_id_marker(from.1).send().await;
        let page = page.expect("a page of versions");
        for listed in page.versions() {
            let key = listed.key().expect("a version has a key");
            let id = listed.version_id().expect("a version has an id");
            let (headers, sha256) = read(client, bucket, key, Some(id)).await;
            let (checksum, parts) = attributes(client, bucket, key, id).await;
            objects.push(json!({
                "bucket": bucket, "key": key, "version": id, "latest": listed.is_latest(),
                "size": listed.size(), "etag": listed.e_tag(),
                "modified": millis(listed.last_modified()),
                "class": listed.storage_class().map(|class| class.as_str()),
                "owner": listed.owner().and_then(|owner| owner.id()),
                "headers": headers, "sha256": sha256, "tags": tags(client, bucket, key, id).await,
                "checksum": checksum, "parts": parts,
            }));
        }
        markers.extend(page.delete_markers().iter().map(|listed| {
            json!({
                "bucket": bucket, "key": listed.key(), "marker": listed.version_id(), "latest": listed.is_latest(),
                "modified": millis(listed.last_modified()),
            })
        }));
        if page.is_truncated() != Some(true) {
            objects.append(&mut markers);
            return objects;
        }
        from = (page.next_key_marker, page.next_version_id_marker);
    }
}

/// The headers of a GET response, and the SHA-256 of its body.
async fn read(
    client: &Client,
    bucket: &str,
    key: &str,
    version: Option<&str>,
) -> (BTreeMap<String, String>, String) {
    let valid = PresigningConfig::expires_in(SIGNED_FOR).expect("a short time");
    let get = get_object(client, bucket, key).set_version_id(version.map(str::to_owned));
    let signed = get.presigned(valid).await.expect("a URL");
    let mut request = Request::get(signed.uri());
    for (name, value) in signed.headers() {
        request = request.header(name, value);
    }
    let request = request.body(Empty::<Bytes>::new()).expect("what was signed is a request");
    let plain = hyper_util::client::legacy::Client::builder(TokioExecutor::new()).build_http();
    let answer = plain.request(request).await.expect("an answer");
    assert!(answer.status().is_success(), "{bucket}/{key} {version:?}: {answer:?}");
    let headers = answer.headers().iter();
    let headers = headers.filter(|(name, _)| !RESPONSE_HEADERS.contains(&name.as_str()));
    let headers = headers.map(|(name, value)| {
        (name.to_string(), String::from_utf8_lossy(value.as_bytes()).into_owned())
    });
    let headers = headers.collect();
    let (mut body, mut hash) = (answer.into_body(), digest::Context::new(&digest::SHA256));
    while let Some(frame) = body.frame().await {
        if let Ok(bytes) = frame.expect("the whole body").into_data() {
            hash.update(&bytes);
        }
    }
    (headers, hex::encode(hash.finish()))
}

async fn tags(client: &Client, bucket: &str, key: &str, version: &str) -> Vec<(String, String)> {
    let tags = client.get_object_tagging().bucket(bucket).key(key).version_id(version).send().await;
    let tags = tags.expect("the tags of a version").tag_set.into_iter();
    tags.map(|Tag { key, value, .. }| (key, value)).collect()
}

/// The checksum with its type, and the numbers and sizes of the parts, if there are any.
async fn attributes(client: &Client, bucket: &str, key: &str, version: &str) -> (Value, Value) {
    let mut asked = client.get_object_attributes().bucket(bucket).key(key).version_id(version);
    if key.contains(CUSTOMER_FOLDER) {
        asked = asked
            .sse_customer_algorithm("AES256")
            .sse_customer_key(CUSTOMER_KEY)
            .sse_customer_key_md5(CUSTOMER_KEY_MD5);
    }

    let asked = asked.object_attributes(ObjectAttributes::Checksum);
    let found = asked.object_attributes(ObjectAttributes::ObjectParts).send().await;
    let found = found.expect("the attributes of a version");
    let sum = found.checksum.unwrap_or_else(|| Checksum::builder().build());
    let checksum = json!([
        sum.checksum_type().map(|kind| kind.as_str()),
        sum.checksum_crc32(),
        sum.checksum_crc32_c(),
        sum.checksum_crc64_nvme(),
        sum.checksum_sha1(),
        sum.checksum_sha256(),
    ]);
    let parts = found.object_parts.and_then(|parts| parts.parts).unwrap_or_default();
    let parts = parts.iter().map(|part| json!([part.part_number(), part.size()]));
    (checksum, parts.collect())
}

async fn uploads(client: &Client, bucket: &str) -> Vec<MultipartUpload> {
    let listed = client.list_multipart_uploads().bucket(bucket).send().await;
    let listed = listed.expect("the open uploads");
    assert_ne!(listed.is_truncated, Some(true), "{bucket} has more uploads than one page");
    listed.uploads.unwrap_or_default()
}

async fn parts(client: &Client, bucket: &str, upload: &MultipartUpload) -> Vec<Part> {
    let listed = client.list_parts().bucket(bucket).set_key(upload.key.clone());
    let listed = listed.set_upload_id(upload.upload_id.clone()).send().await;
    let listed = listed.expect("the parts of an upload");
    assert_ne!(listed.is_truncated, Some(true), "{bucket} has an upload of more than one page");
    listed.parts.unwrap_or_default()
}

fn part(part: &Part) -> Value {
    let modified = millis(part.last_modified());
    json!({ "number": part.part_number(), "size": part.size(), "etag": part.e_tag(), "modified": modified })
}

fn millis(at: Option<&DateTime>) -> Option<i64> {
    at.map(|at| at.to_millis().expect("a date of our time"))
}
