//! Requests that must fail, each with its own error and without storing anything.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures::StreamExt;
use http::{HeaderValue, Method};
use http_body::Frame;
use http_body_util::StreamBody;
use s3s::{Body, StdError};
use vaultaire_proto::BackendId;
use vaultaire_storage::backend::Backend;
use vaultaire_storage::backends::memory::Memory;

use crate::place::{Accepts, Candidate, Disk};
use crate::test_support::faulty::FaultyBackend;
use crate::test_support::sign;
use crate::test_support::world::{World, add_backend};

/// Asserts that there is no such object, and no bytes at the backend.
async fn nothing_stored(world: &World, key: &str) {
    world.get(&format!("/photos/{key}")).await.refused(404, "NoSuchKey");
    assert!(world.memory.list("", None, 10).await.unwrap().is_empty(), "bytes were left");
}

#[tokio::test]
async fn wrong_checksums_store_nothing() {
    let world = World::with_bucket("photos").await;
    let put = || world.put("/photos/k").body("hello");
    put().header("content-md5", "AAAAAAAAAAAAAAAAAAAAAA==").await.refused(400, "BadDigest");
    put().header("content-md5", "short").await.refused(400, "InvalidDigest");
    for (name, value) in [
        ("x-amz-checksum-crc32", "AAAAAA=="),
        ("x-amz-checksum-crc32c", "AAAAAA=="),
        ("x-amz-checksum-crc64nvme", "AAAAAAAAAAA="),
        ("x-amz-checksum-sha1", "AAAAAAAAAAAAAAAAAAAAAAAAAAA="),
        ("x-amz-checksum-sha256", "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA="),
    ] {
        put().header(name, value).await.refused(400, "BadDigest");
        put().header(name, "bad").await.refused(400, "BadDigest");
        put().send_trailer(3, name, value).await.refused(400, "BadDigest");
    }
    let other = sign::hex_sha256(b"other");
    put().header("x-amz-content-sha256", &other).await.refused(400, "XAmzContentSHA256Mismatch");
    nothing_stored(&world, "k").await;
}

#[tokio::test]
async fn wrong_lengths_store_nothing() {
    let world = World::with_bucket("photos").await;
    let short = world
        .put("/photos/k")
        .header("x-amz-content-sha256", "UNSIGNED-PAYLOAD")
        .header("content-length", "9");
    short.body("hello").await.refused(400, "IncompleteBody");
    let huge = world.put("/photos/k").header("x-amz-content-sha256", "UNSIGNED-PAYLOAD");
    huge.header("content-length", "5368709121").body("hello").await.refused(400, "EntityTooLarge");
    nothing_stored(&world, "k").await;
}

#[tokio::test]
async fn a_body_that_breaks_off_stores_nothing() {
    let world = World::with_bucket("photos").await;
    let pieces = [Ok(Frame::data(Bytes::from("hel"))), Err(StdError::from("connection reset"))];
    let broken = Body::http_body(StreamBody::new(futures::stream::iter(pieces)));
    let put = world.put("/photos/k").header("x-amz-content-sha256", "UNSIGNED-PAYLOAD");
    let response = put.header("content-length", "5").send_body(broken).await;
    response.refused(400, "IncompleteBody");
    nothing_stored(&world, "k").await;
}

#[tokio::test]
async fn chunks_that_lie_store_nothing() {
    let world = World::with_bucket("photos").await;
    let mut put = world
        .put("/photos/k")
        .header("x-amz-decoded-content-length", "5")
        .header("x-amz-content-sha256", "STREAMING-AWS4-HMAC-SHA256-PAYLOAD");
    let seed = put.sign().unwrap();
    let good = sign::chunks(&world.ann, &put.scope, &seed, b"hello", 5);
    let mut forged = good.clone();
    let place = forged.windows(5).position(|window| window == b"hello").unwrap();
    forged[place] = b'j';
    for (wire, code) in [
        (forged, "SignatureDoesNotMatch"),
        (good[..good.len() / 2].to_vec(), "IncompleteBody"),
        (b"zz\r\nhello\r\n0\r\n\r\n".to_vec(), "InvalidRequest"),
        (b"7fffffff;chunk-signature=0\r\n".to_vec(), "InvalidRequest"),
    ] {
        let response = put.clone().send_body(Body::from(wire)).await;
        assert_eq!(response.tag("Code").as_deref(), Some(code), "{}", response.text());
        assert!(response.status.is_client_error());
    }
    nothing_stored(&world, "k").await;
}

#[tokio::test]
async fn keys_and_metadata_have_limits() {
    let world = World::with_bucket("photos").await;
    let longest = "k".repeat(1024);
    world.put(&format!("/photos/{longest}")).body("x").await.expect(200);
    world.put(&format!("/photos/{longest}k")).body("x").await.refused(400, "KeyTooLongError");
    let meta = "m".repeat(2048);
    for (name, value, status, code) in [
        ("x-amz-meta-a", meta.as_str(), 400, "MetadataTooLarge"),
        ("x-amz-storage-class", "COLD", 400, "InvalidStorageClass"),
        ("x-amz-server-side-encryption", "aws:kms:dsse", 501, "NotImplemented"),
    ] {
        world.put("/photos/m").header(name, value).await.refused(status, code);
    }
}

#[tokio::test]
async fn a_header_that_says_two_things_is_refused() {
    let world = World::with_bucket("photos").await;
    let mut put = world.put("/photos/k").header("x-amz-storage-class", "STANDARD");
    put.sign();
    put.headers.append("x-amz-storage-class", HeaderValue::from_static("STANDARD_IA"));
    put.await.refused(400, "InvalidRequest");
    nothing_stored(&world, "k").await;
}

#[tokio::test]
async fn a_form_is_refused_before_its_file_is_read() {
    let world = World::with_bucket("photos").await;
    let fields = "--x\r\nContent-Disposition: form-data; name=\"key\"\r\n\r\nk\r\n--x\r\n\
                  Content-Disposition: form-data; name=\"file\"\r\n\r\nbegins";
    let fields = futures::stream::iter([Ok::<_, StdError>(Frame::data(Bytes::from(fields)))]);
    let never = StreamBody::new(fields.chain(futures::stream::pending()));
    let post = world.post("/photos").by_nobody();
    let post = post.header("content-type", "multipart/form-data; boundary=x");
    post.send_body(Body::http_body(never)).await.refused(403, "AccessDenied");
}

#[tokio::test]
async fn xml_has_a_bound() {
    let world = World::with_bucket("photos").await;
    let endless = "x".repeat(usize::try_from(crate::limits::XML_BODY_BYTES_MAX).unwrap() + 1);
    world.post("/photos?delete").body(endless).await.refused(400, "MaxMessageLengthExceeded");
}

/// B11, end to end: signed requests against real objects, which must all exist afterwards.
#[tokio::test]
async fn b11_unknown_sub_resources_are_501_and_change_nothing() {
    let world = World::with_bucket("photos").await;
    world.put("/photos/k").body("hello").await.expect(200);
    let names = "analytics intelligent-tiering metadataTable metrics renameObject \
                 select&select-type=2 session torrent";
    // S3 does not know these, and reads of an object ignore them.
    let others = ["append", "events", "publicAccessBlockX", "uploadIdX"];
    for name in names.split_whitespace().chain(others) {
        for uri in [format!("/photos?{name}"), format!("/photos/k?{name}")] {
            for method in [Method::PUT, Method::POST, Method::DELETE] {
                world.ask(method, &uri).body("x").await.refused(501, "NotImplemented");
            }
            if uri.starts_with("/photos/k") && others.contains(&name) {
                assert_eq!(world.get(&uri).await.expect(200).bytes(), "hello");
                world.head(&uri).await.expect(200);
            } else {
                world.get(&uri).await.refused(501, "NotImplemented");
                world.head(&uri).await.expect(501);
            }
        }
    }
    for method in [Method::GET, Method::PUT, Method::DELETE] {
        world.ask(method, "/photos/k?restore").body("x").await.refused(501, "NotImplemented");
    }
    for uri in ["/photos?analytics", "/photos?metrics"] {
        world.put(uri).body("x").await.refused(501, "NotImplemented");
    }
    world.delete("/photos?logging").await.refused(501, "NotImplemented");
    world.delete("/photos?versioning").await.refused(501, "NotImplemented");
    assert_eq!(world.get("/photos/k").await.expect(200).bytes(), "hello");
    world.ask(Method::PATCH, "/photos/k").await.refused(405, "MethodNotAllowed");
}

#[tokio::test]
async fn health_needs_no_signature() {
    let world = World::new().await;
    let response = world.get("/livez").by_nobody().await.expect(200);
    assert_eq!(response.text(), "alive\n");
    assert_eq!(world.get("/readyz").by_nobody().await.expect(200).text(), "ready\n");
    world.put("/livez").await.refused(400, "InvalidBucketName");
}

#[tokio::test]
async fn a_damaged_blob_is_never_delivered_whole() {
    let world = World::with_bucket("photos").await;
    world.put("/photos/k").body("hello").await.expect(200);
    let other = Memory::new(BackendId(1), "memory");
    let keys = world.memory.list("", None, 10).await.unwrap();
    let body = futures::stream::iter([Ok(Bytes::from("jello"))]).boxed();
    other.put(&keys[0].key, &Default::default(), Some(5), body).await.unwrap();
    world.registry.remove(BackendId(1)).unwrap();
    world.registry.insert(Arc::new(other)).unwrap();
    world.get("/photos/k").await.refused(500, "InternalError");
    assert_eq!(world.head("/photos/k").await.expect(200).header("content-length"), "5");
}

#[tokio::test]
async fn a_backend_that_is_gone_is_503() {
    let world = World::with_bucket("photos").await;
    world.registry.remove(BackendId(1)).unwrap();
    let response = world.put("/photos/k").body("x").await.refused(503, "SlowDown");
    assert_eq!(response.header("retry-after"), "1");
}

#[tokio::test]
async fn a_full_disk_refuses_writes_and_serves_reads() {
    let world = World::with_bucket("photos").await;
    let faulty = Arc::new(FaultyBackend::filling(Memory::new(BackendId(1), "memory")));
    world.registry.remove(BackendId(1)).unwrap();
    world.registry.insert(faulty.clone()).unwrap();
    world.put("/photos/k").body("hello").await.expect(200);
    faulty.full.store(true, Ordering::SeqCst);
    let response = world.put("/photos/l").body("x").await.refused(503, "SlowDown");
    assert!(response.tag("Message").unwrap().contains("nothing was stored"));
    world.get("/photos/l").await.refused(404, "NoSuchKey");
    assert_eq!(world.get("/photos/k").await.expect(200).bytes(), "hello");
    faulty.full.store(false, Ordering::SeqCst);
    world.put("/photos/l").body("x").await.expect(200);
}

/// A world whose first of two backends hangs on writes, and what finds that out.
async fn hanging_world() -> (World, Arc<FaultyBackend>) {
    let world = World::with_bucket("photos").await;
    let faulty = Arc::new(FaultyBackend::filling(Memory::new(BackendId(1), "memory")));
    world.registry.remove(BackendId(1)).unwrap();
    world.registry.insert(faulty.clone()).unwrap();
    let other = add_backend(&world.catalog, "other").await;
    world.registry.insert(Arc::new(Memory::new(other, "other"))).unwrap();
    world.put("/photos/k").body("hello").await.expect(200);
    faulty.hangs.store(true, Ordering::SeqCst);
    (world, faulty)
}

async fn find_out(world: &World, faulty: &FaultyBackend) {
    faulty.hung.notified().await;
    let targets = &world.service.context().settings.targets;
    targets.set_unwritable(BackendId(1), Some("trials hang".to_owned()));
}

#[tokio::test]
async fn a_write_that_hangs_is_abandoned_once_the_disk_is_known_to_take_none() {
    let (world, faulty) = hanging_world().await;
    let put = world.put("/photos/l").body("x").into_future();
    let (response, ()) = tokio::join!(put, find_out(&world, &faulty));
    response.refused(503, "SlowDown");
    assert_eq!(world.get("/photos/k").await.expect(200).bytes(), "hello", "it is still read");
    faulty.hangs.store(false, Ordering::SeqCst);
    world.service.context().settings.targets.set_unwritable(BackendId(1), None);
    world.put("/photos/l").body("x").await.expect(200);
}

#[tokio::test]
async fn another_disk_takes_a_small_body_and_the_sender_repeats_a_large_one() {
    let (world, faulty) = hanging_world().await;
    let candidate = |(pool, backend)| Candidate {
        backend,
        pool,
        home: None,
        local: true,
        disk: Disk::default(),
        takes: Accepts::NewObjects,
    };
    let both = [BackendId(1), BackendId(2)].into_iter().enumerate().map(candidate);
    world.service.context().settings.targets.replace(both.collect());
    let put = world.put("/photos/small").body("x").into_future();
    let (response, ()) = tokio::join!(put, find_out(&world, &faulty));
    response.expect(200);
    assert_eq!(world.get("/photos/small").await.expect(200).bytes(), "x");
    world.service.context().settings.targets.set_unwritable(BackendId(1), None);
    let put = world.put("/photos/large").body("x".repeat(2 << 20)).into_future();
    let (response, ()) = tokio::join!(put, find_out(&world, &faulty));
    let response = response.refused(503, "SlowDown");
    assert!(response.tag("Message").unwrap().contains("stopped accepting writes"));
    // A write may also fail before any trial has found out.
    world.service.context().settings.targets.set_unwritable(BackendId(1), None);
    faulty.hangs.store(false, Ordering::SeqCst);
    faulty.full.store(true, Ordering::SeqCst);
    world.put("/photos/failed").body("y").await.expect(200);
    assert_eq!(world.get("/photos/failed").await.expect(200).bytes(), "y");
}

#[tokio::test]
async fn an_upload_that_meets_several_full_disks_uses_another() {
    let world = World::with_bucket("photos").await;
    let mut backends = Vec::new();
    for name in ["first", "second", "third"] {
        let id = add_backend(&world.catalog, name).await;
        let disk = FaultyBackend::filling(Memory::new(id, name));
        disk.full.store(true, Ordering::SeqCst);
        world.registry.insert(Arc::new(disk)).unwrap();
        backends.push(id);
    }

    backends.push(BackendId(1));
    let candidates = backends.into_iter().enumerate().map(|(pool, backend)| Candidate {
        backend,
        pool,
        home: None,
        local: true,
        disk: Disk::default(),
        takes: Accepts::NewObjects,
    });
    world.service.context().settings.targets.replace(candidates.collect());

    world.put("/photos/k").body("x").await.expect(200);
    assert_eq!(world.get("/photos/k").await.expect(200).bytes(), "x");
}

#[tokio::test]
async fn a_refused_body_is_read_away_or_the_connection_closed() {
    let world = World::new().await;
    let short = world.put("/nowhere/k").body("x".repeat(1000)).await.refused(404, "NoSuchBucket");
    assert!(!short.headers.contains_key("connection"));
    let waits = world.put("/nowhere/k").header("expect", "100-continue").body("x").await;
    assert_eq!(waits.refused(404, "NoSuchBucket").header("connection"), "close");
    let long = vec![0; crate::limits::UNWANTED_BODY_BYTES_MAX + 1];
    let long = world.put("/nowhere/k").body(long).await.refused(404, "NoSuchBucket");
    assert_eq!(long.header("connection"), "close");
}
