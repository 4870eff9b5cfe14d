//! Encrypted objects and parts of former releases keep their ETags, and so do the objects that are
//! completed from those parts. The recorded uploads have the argument names of the S3 API.

use aws_sdk_s3::Client;
use aws_sdk_s3::primitives::ByteStream;
use aws_sdk_s3::types::{CompletedMultipartUpload, CompletedPart};
use serde_json::Value;
use vaultaire_tests::shown;

use super::recording::{assert_same, rows, text};
use super::sites::ENCRYPTION;

const PART_BYTES_MIN: usize = 5 << 20;

#[tokio::test(flavor = "multi_thread")]
async fn stored_etags_stay_and_uploads_complete_with_them() {
    for sites in ENCRYPTION.recordings() {
        let main = sites.start("main");
        let mut found = shown::everything(&main.client).await;

        let uploads = sites.json("main/uploads.json");
        let mut etags = Vec::new();
        for upload in rows(&uploads) {
            etags.push(complete(&main.client, upload, recorded_parts(upload)).await);
        }

        let after = shown::everything(&main.client).await;
        for (upload, etag) in rows(&uploads).iter().zip(etags) {
            let is_its_object = |shown: &&Value| {
                shown["bucket"] == upload["Bucket"] && shown["key"] == upload["Key"]
            };
            let mut object = after.iter().find(is_its_object).expect("an object").clone();
            object["completed"] = etag.into();
            found.push(object);
        }

        assert_same(&found, &sites.record);
        main.run_cli(&["verify"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upload_completes_with_parts_of_both_releases() {
    let first = vec![b'x'; PART_BYTES_MIN];

    for sites in ENCRYPTION.recordings() {
        let main = sites.start("main");

        for upload in rows(&sites.json("main/unfinished.json")) {
            let mut parts = recorded_parts(upload);
            parts[0] = upload_first_part(&main.client, upload, first.clone()).await;
            let etag = complete(&main.client, upload, parts).await;
            assert!(etag.ends_with("-2\""), "{etag}");

            let key = text(upload, "Key");
            let get = shown::get_object(&main.client, text(upload, "Bucket"), key);
            let object = get.if_match(etag).send().await.expect("the object, by its ETag");
            let body = object.body.collect().await.expect("a body").to_vec();

            let second = format!("{:200}", format!("part 2 of {key} at 0"));
            assert!(body == [&first, second.as_bytes()].concat(), "{key}");
        }
        main.run_cli(&["verify"]);
    }
}

/// The ETags and checksums that the release returned from UploadPart.
fn recorded_parts(upload: &Value) -> Vec<CompletedPart> {
    let recorded = rows(&upload["MultipartUpload"]["Parts"]);
    let parts = (1..).zip(recorded).map(|(number, part)| {
        CompletedPart::builder()
            .part_number(number)
            .e_tag(text(part, "ETag"))
            .set_checksum_crc32(optional(part, "ChecksumCRC32"))
            .set_checksum_sha256(optional(part, "ChecksumSHA256"))
            .build()
    });
    parts.collect()
}

async fn upload_first_part(client: &Client, upload: &Value, body: Vec<u8>) -> CompletedPart {
    let request = client
        .upload_part()
        .bucket(text(upload, "Bucket"))
        .key(text(upload, "Key"))
        .upload_id(text(upload, "UploadId"))
        .set_sse_customer_algorithm(optional(upload, "SSECustomerAlgorithm"))
        .set_sse_customer_key(optional(upload, "SSECustomerKey"))
        .set_sse_customer_key_md5(optional(upload, "SSECustomerKeyMD5"))
        .part_number(1)
        .body(ByteStream::from(body));

    let answer = request.send().await.unwrap_or_else(|error| panic!("{upload}: {error:?}"));
    CompletedPart::builder().part_number(1).set_e_tag(answer.e_tag).build()
}

/// Returns the ETag of the object.
async fn complete(client: &Client, upload: &Value, parts: Vec<CompletedPart>) -> String {
    let request = client
        .complete_multipart_upload()
        .bucket(text(upload, "Bucket"))
        .key(text(upload, "Key"))
        .upload_id(text(upload, "UploadId"))
        .set_sse_customer_algorithm(optional(upload, "SSECustomerAlgorithm"))
        .set_sse_customer_key(optional(upload, "SSECustomerKey"))
        .set_sse_customer_key_md5(optional(upload, "SSECustomerKeyMD5"))
        .multipart_upload(CompletedMultipartUpload::builder().set_parts(Some(parts)).build());

    let answer = request.send().await.unwrap_or_else(|error| panic!("{upload}: {error:?}"));
    answer.e_tag.expect("an ETag")
}

fn optional(value: &Value, field: &str) -> Option<String> {
    value[field].as_str().map(str::to_owned)
}
