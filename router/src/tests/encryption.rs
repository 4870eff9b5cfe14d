//! Encrypted objects: clients see the bytes that they sent, and backends never do.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use vaultaire_proto::{BackendKey, Operation};
use vaultaire_storage::backend::Backend;
use vaultaire_storage::pipeline::checksum::{Algorithms, Digests};

use crate::test_support::world::{TestRequest, TestResponse, World};

const PART: usize = 5 * 1024 * 1024;

async fn world() -> World {
    let world = World::with_bucket("photos").await;
    world.add_ring_key().await;
    world
}

/// Bytes in which a piece of the plain text could be found.
fn plain(size: usize) -> Bytes {
    b"the quick brown fox ".iter().copied().cycle().take(size).collect()
}

/// Everything that the backend holds, with the plain text in it or not.
async fn shows(world: &World, text: &[u8]) -> bool {
    let mut found = false;
    let mut after: Option<BackendKey> = None;
    loop {
        let page = world.memory.list("", after.as_ref(), 100).await.unwrap();
        let Some(last) = page.last() else { return found };
        after = Some(last.key.clone());
        for blob in page {
            let stored = world.memory.get(&blob.key, None).await.unwrap();
            let bytes = stored.collect(u64::MAX).await.unwrap();
            found |= bytes.windows(text.len()).any(|window| window == text);
        }
    }
}

pub fn with_key<'a>(ask: TestRequest<'a>, start: &str, key: u8) -> TestRequest<'a> {
    let key = [key; 32];
    let mut digests = Digests::new(Algorithms { md5: true, ..Algorithms::default() });
    digests.update(&key);
    let md5 = BASE64.encode(digests.finish().md5.unwrap());
    ask.header(&format!("{start}-algorithm"), "AES256")
        .header(&format!("{start}-key"), BASE64.encode(key))
        .header(&format!("{start}-key-md5"), md5)
}

pub fn by_customer(ask: TestRequest<'_>, key: u8) -> TestRequest<'_> {
    with_key(ask, "x-amz-server-side-encryption-customer", key)
}

fn says_aes(answer: &TestResponse) -> bool {
    answer.headers.get("x-amz-server-side-encryption").is_some_and(|value| value == "AES256")
}

#[tokio::test]
async fn an_encrypted_object_is_plain_for_clients_alone() {
    let world = world().await;
    for size in [0, 1, 100, 16 * 1024, 70_000, 400_000] {
        let body = plain(size);
        let put = world.put("/photos/k").header("x-amz-server-side-encryption", "AES256");
        assert!(says_aes(&put.body(body.clone()).await.expect(200)));
        let got = world.get("/photos/k").await.expect(200);
        assert_eq!(got.bytes(), body);
        assert!(says_aes(&got));
        assert_eq!(got.header("content-length"), size.to_string());
        let head = world.head("/photos/k").await.expect(200);
        assert_eq!(head.header("content-length"), size.to_string());
        if size > 100 {
            let range = world.get("/photos/k").header("range", "bytes=50-16390").await.expect(206);
            assert_eq!(range.bytes(), body.slice(50..16391.min(size)));
        }
    }
    assert!(!shows(&world, b"quick brown").await);
    world.put("/photos/open").body(plain(100)).await.expect(200);
    assert!(shows(&world, b"quick brown").await, "the search finds what is not encrypted");
}

#[tokio::test]
async fn a_bucket_or_an_export_of_the_keys_encrypts_what_nobody_asked_for() {
    let world = world().await;
    let not_yet = world.put("/photos/a").body("x").await.expect(200);
    assert!(!says_aes(&not_yet));
    let error = "ServerSideEncryptionConfigurationNotFoundError";
    world.get("/photos?encryption").await.refused(404, error);
    let rule = "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>";
    world.put("/photos?encryption").body(rule).await.expect(200);
    let shown = world.get("/photos?encryption").await.expect(200);
    assert_eq!(shown.tag("SSEAlgorithm").as_deref(), Some("AES256"));
    assert!(says_aes(&world.put("/photos/b").body("x").await.expect(200)));
    let kms = rule.replace("AES256", "aws:kms:dsse");
    world.put("/photos?encryption").body(kms).await.refused(501, "NotImplemented");
    world.delete("/photos?encryption").await.expect(204);
    assert!(!says_aes(&world.put("/photos/c").body("x").await.expect(200)));

    let other = World::with_bucket("photos").await;
    other.add_ring_key().await;
    other.control(Operation::NoteKeyExport { number: 1 }).await;
    assert!(says_aes(&other.put("/photos/a").body("x").await.expect(200)));
    assert!(says_aes(&other.get("/photos/a").await.expect(200)));
}

#[tokio::test]
async fn parts_are_encrypted_each_by_itself() {
    let world = world().await;
    let start = world.post("/photos/k?uploads").header("x-amz-server-side-encryption", "AES256");
    let start = start.await.expect(200);
    assert!(says_aes(&start));
    let id = start.tag("UploadId").unwrap();
    let parts = [plain(PART), plain(PART + 1), plain(17)];
    let mut list = String::new();
    for (part, number) in parts.iter().zip(1..) {
        let uri = format!("/photos/k?uploadId={id}&partNumber={number}");
        let put = world.put(&uri).body(part.clone()).await.expect(200);
        assert!(says_aes(&put));
        let etag = put.header("etag");
        list += &format!("<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>");
    }
    let listed = world.get(&format!("/photos/k?uploadId={id}")).await.expect(200);
    let sizes: Vec<String> = parts.iter().map(|part| part.len().to_string()).collect();
    assert_eq!(listed.tags("Size"), sizes);
    let list = format!("<CompleteMultipartUpload>{list}</CompleteMultipartUpload>");
    let done = world.post(&format!("/photos/k?uploadId={id}")).body(list).await.expect(200);
    assert!(says_aes(&done));
    let whole = parts.concat();
    let got = world.get("/photos/k").header("x-amz-checksum-mode", "ENABLED").await.expect(200);
    assert_eq!(got.bytes(), whole);
    let mut digests = Digests::new(Algorithms { crc64nvme: true, ..Algorithms::default() });
    digests.update(&whole);
    let crc = BASE64.encode(digests.finish().crc64nvme.unwrap().to_be_bytes());
    assert_eq!(got.header("x-amz-checksum-crc64nvme"), crc, "it is of the plain bytes");
    let (from, to) = (PART - 10, 2 * PART + 5);
    let range = world.get("/photos/k").header("range", format!("bytes={from}-{to}")).await;
    assert_eq!(range.expect(206).bytes(), &whole[from..=to]);
    let second = world.get("/photos/k?partNumber=2").await.expect(206);
    assert_eq!(second.bytes(), parts[1]);
    assert!(!shows(&world, b"quick brown").await);
}

#[tokio::test]
async fn a_customers_key_is_needed_for_every_request_and_kept_nowhere() {
    let world = World::with_bucket("photos").await;
    let body = plain(50_000);
    let put = by_customer(world.put("/photos/k").body(body.clone()), 1).await.expect(200);
    assert_eq!(put.header("x-amz-server-side-encryption-customer-algorithm"), "AES256");
    assert!(!says_aes(&put));
    for ask in [world.get("/photos/k"), by_customer(world.get("/photos/k"), 2)] {
        ask.await.refused(400, "InvalidRequest");
    }
    world.head("/photos/k").await.expect(400);
    assert!(world.damaged().is_empty(), "a wrong key says nothing about the bytes");
    assert_eq!(by_customer(world.get("/photos/k"), 1).await.expect(200).bytes(), body);
    by_customer(world.head("/photos/k"), 1).await.expect(200);
    world.put("/photos/open").body("x").await.expect(200);
    by_customer(world.get("/photos/open"), 1).await.refused(400, "InvalidRequest");
    assert!(!shows(&world, b"quick brown").await);
    assert!(!shows(&world, &[1; 32]).await);
}

#[tokio::test]
async fn a_copy_has_the_encryption_that_it_asks_for() {
    let world = world().await;
    let body = plain(40_000);
    let sources = [
        ("open", world.put("/photos/open")),
        ("ring", world.put("/photos/ring").header("x-amz-server-side-encryption", "AES256")),
        ("own", by_customer(world.put("/photos/own"), 1)),
    ];
    for (name, put) in sources {
        put.body(body.clone()).await.expect(200);
        let copy = |to: &str| {
            let ask = world.put(to).header("x-amz-copy-source", format!("photos/{name}"));
            let start = "x-amz-copy-source-server-side-encryption-customer";
            if name == "own" { with_key(ask, start, 1) } else { ask }
        };
        copy("/photos/plain").await.expect(200);
        assert_eq!(world.get("/photos/plain").await.expect(200).bytes(), body, "{name}");
        let ring = copy("/photos/copy").header("x-amz-server-side-encryption", "AES256");
        assert!(says_aes(&ring.await.expect(200)), "{name}");
        let got = world.get("/photos/copy").await.expect(200);
        assert!(says_aes(&got) && got.bytes() == body, "{name}");
        by_customer(copy("/photos/theirs"), 7).await.expect(200);
        world.get("/photos/theirs").await.refused(400, "InvalidRequest");
        assert_eq!(by_customer(world.get("/photos/theirs"), 7).await.expect(200).bytes(), body);
    }
    let without = world.put("/photos/x").header("x-amz-copy-source", "photos/own");
    without.await.refused(400, "InvalidRequest");
}

#[tokio::test]
async fn what_cannot_be_encrypted_as_asked_is_not_stored() {
    let world = world().await;
    let put = || world.put("/photos/k").body("x");
    let sse = "x-amz-server-side-encryption";
    put().header(sse, "aws:kms:dsse").await.refused(501, "NotImplemented");
    put().header(sse, "aes256").await.refused(400, "InvalidArgument");
    let key_id = "x-amz-server-side-encryption-aws-kms-key-id";
    put().header(key_id, "mine").await.refused(400, "InvalidArgument");
    by_customer(put(), 1).header(sse, "AES256").await.refused(400, "InvalidArgument");
    let start = "x-amz-server-side-encryption-customer";
    let other_md5 = by_customer(put(), 1).header(&format!("{start}-key-md5"), "AAAA");
    other_md5.await.refused(400, "InvalidArgument");
    put().header(&format!("{start}-algorithm"), "AES256").await.refused(400, "InvalidArgument");
    world.get("/photos/k").await.refused(404, "NoSuchKey");

    let without_keys = World::with_bucket("photos").await;
    let refused = without_keys.put("/photos/k").header(sse, "AES256").body("x").await;
    refused.refused(503, "SlowDown");
}

#[tokio::test]
async fn a_bucket_can_block_the_keys_of_clients() {
    let world = world().await;
    let rule = |kind: &str| {
        format!(
            "<ServerSideEncryptionConfiguration><Rule><BlockedEncryptionTypes><EncryptionType>{kind}</EncryptionType></BlockedEncryptionTypes></Rule></ServerSideEncryptionConfiguration>"
        )
    };
    by_customer(world.put("/photos/old"), 1).body("x").await.expect(200);
    world.put("/photos?encryption").body(rule("SSE-C")).await.expect(200);
    let shown = world.get("/photos?encryption").await.expect(200);
    assert_eq!(shown.tag("EncryptionType").as_deref(), Some("SSE-C"));
    by_customer(world.put("/photos/new"), 1).body("x").await.refused(403, "AccessDenied");
    by_customer(world.get("/photos/old"), 1).await.expect(200);
    world.put("/photos?encryption").body(rule("NONE")).await.expect(200);
    by_customer(world.put("/photos/new"), 1).body("x").await.expect(200);
}
