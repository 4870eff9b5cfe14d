//! What SSE-C and SSE-KMS objects show of their content, and the encryption context.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;

use super::encryption::by_customer;
use crate::encryption::{ALGORITHM, context};
use crate::test_support::world::{TestRequest, World};

const CONTENT: &str = "hello";
const MD5: &str = "5d41402abc4b2a76b9719d911017c592";
const CRC32: &str = "NhCmhg==";

async fn world() -> World {
    let world = World::with_bucket("photos").await;
    world.add_ring_key().await;
    world
}

fn with_kms(request: TestRequest<'_>) -> TestRequest<'_> {
    request.header(ALGORITHM, "aws:kms")
}

fn with_customer_key(request: TestRequest<'_>) -> TestRequest<'_> {
    by_customer(request, 1)
}

#[tokio::test]
async fn no_listing_confirms_a_guess_of_the_content() {
    for encrypted in [with_kms, with_customer_key] {
        let world = world().await;
        encrypted(world.put("/photos/one")).body(CONTENT).await.expect(200);
        encrypted(world.put("/photos/guess")).body(CONTENT).await.expect(200);

        world.put("/photos/source").header(ALGORITHM, "AES256").body(CONTENT).await.expect(200);
        let copy = world.put("/photos/copy").header("x-amz-copy-source", "photos/source");
        encrypted(copy).await.expect(200);
        world.delete("/photos/source").await.expect(204);

        let listed = world.get("/photos?list-type=2").await.expect(200);
        let etags: std::collections::BTreeSet<String> = listed.tags("ETag").into_iter().collect();
        assert_eq!(etags.len(), 3);
        assert!(!listed.text().contains(MD5));
    }
}

#[tokio::test]
async fn a_client_that_relies_on_the_default_of_the_bucket_gets_the_md5() {
    let world = world().await;
    let rule = "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>\
        <SSEAlgorithm>aws:kms</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule>\
        </ServerSideEncryptionConfiguration>";
    world.put("/photos?encryption").body(rule).await.expect(200);
    let md5 = format!("\"{MD5}\"");

    let stored = world.put("/photos/k").body(CONTENT).await.expect(200);
    assert_eq!((stored.header(ALGORITHM), stored.header("etag")), ("aws:kms", md5.as_str()));

    let copied = world.put("/photos/copy").header("x-amz-copy-source", "photos/k").await;
    assert_eq!(copied.tag("ETag"), Some(md5.clone()));

    let id = world.post("/photos/k?uploads").await.expect(200).tag("UploadId").unwrap();
    let path = format!("/photos/k?uploadId={id}&partNumber=1");
    let part = world.put(&path).header("content-md5", "XUFAKrxLKna5cZ2REBfFkg==").body(CONTENT);
    assert_eq!(part.await.expect(200).header("etag"), md5);

    for encrypted in [with_kms, with_customer_key] {
        let stored = encrypted(world.put("/photos/k")).body(CONTENT).await.expect(200);
        assert_ne!(stored.header("etag"), md5);
    }
}

#[tokio::test]
async fn a_copy_without_kms_has_its_md5_again() {
    let world = world().await;
    with_kms(world.put("/photos/k")).body(CONTENT).await.expect(200);

    let copy = world.put("/photos/copy").header("x-amz-copy-source", "photos/k");
    let copied = copy.header(ALGORITHM, "AES256").await.expect(200);
    assert_eq!(copied.tag("ETag"), Some(format!("\"{MD5}\"")));
}

#[tokio::test]
async fn parts_show_no_digest_without_the_customer_key() {
    let world = world().await;
    let create = world.post("/photos/k?uploads").header("x-amz-checksum-algorithm", "CRC32");
    let id = with_customer_key(create).await.expect(200).tag("UploadId").unwrap();
    let upload = format!("/photos/k?uploadId={id}");

    let part = || with_customer_key(world.put(&format!("{upload}&partNumber=1"))).body(CONTENT);
    let etag = part().await.expect(200).header("etag").to_owned();
    assert_eq!(part().await.header("etag"), etag, "any attempt may be the last to arrive");

    let listed = world.get(&upload).await.expect(200).text();
    assert!(!listed.contains(MD5) && !listed.contains(CRC32), "{listed}");
    assert!(with_customer_key(world.get(&upload)).await.text().contains(CRC32));

    let parts = format!(
        "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part>\
         </CompleteMultipartUpload>"
    );
    let complete = || world.post(&upload).body(parts.clone());
    for _ in 0..2 {
        assert_eq!(complete().await.expect(200).tag("ChecksumCRC32"), None);
    }
    assert!(with_customer_key(complete()).await.tag("ChecksumCRC32").is_some());
    assert_eq!(with_customer_key(world.get("/photos/k")).await.text(), CONTENT);
}

#[tokio::test]
async fn an_encryption_context_is_stored_and_returned() {
    let world = world().await;

    for json in ["{}", r#"{"tenant": "a"}"#] {
        let sent = BASE64.encode(json);
        for request in [world.put("/photos/k"), world.post("/photos/k?uploads")] {
            let response = with_kms(request).header(context::HEADER, &sent).await.expect(200);
            assert_eq!(response.header(context::HEADER), sent);
        }
        assert_eq!(world.head("/photos/k").await.header(context::HEADER), sent);
    }
}

#[tokio::test]
async fn an_invalid_encryption_context_is_refused() {
    let world = world().await;
    let long = format!(r#"{{"a": "{}"}}"#, "x".repeat(4000));

    for sent in
        ["{}".to_owned(), BASE64.encode("[]"), BASE64.encode(r#"{"a": 1}"#), BASE64.encode(long)]
    {
        let put = with_kms(world.put("/photos/k")).header(context::HEADER, sent);
        put.await.refused(400, "InvalidArgument");
    }

    let without_kms = world.put("/photos/k").header(ALGORITHM, "AES256");
    without_kms.header(context::HEADER, "e30=").await.refused(400, "InvalidArgument");
    world.head("/photos/k").await.expect(404);
}
