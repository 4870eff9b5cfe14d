//! Objects: put, read, copied, tagged, deleted.

use vaultaire_proto::object::ChecksumAlgorithm;

use crate::checksum;
use crate::test_support::world::World;

/// The ETag of `hello`.
const HELLO_ETAG: &str = "\"5d41402abc4b2a76b9719d911017c592\"";

#[tokio::test]
async fn an_object_comes_back_as_it_was_put() {
    let world = World::with_bucket("photos").await;
    let kept = [
        ("content-type", "text/plain"),
        ("content-encoding", "gzip"),
        ("cache-control", "max-age=60"),
        ("expires", "soon"),
        ("x-amz-meta-color", "red"),
        ("x-amz-storage-class", "STANDARD_IA"),
    ];
    let put = world.put("/photos/a%20b+c/%C3%BC//x").with_headers(&kept).body("hello");
    let put = put.await.expect(200);
    assert_eq!(put.header("etag"), HELLO_ETAG);
    assert!(!put.headers.contains_key("x-amz-version-id"), "the bucket is not versioned");
    let get = world.get("/photos/a%20b+c/%C3%BC//x").await.expect(200);
    assert_eq!(get.bytes(), "hello");
    let head = world.head("/photos/a%20b+c/%C3%BC//x").await.expect(200);
    assert_eq!(head.bytes(), "");
    for response in [&get, &head] {
        let made = [("content-length", "5"), ("accept-ranges", "bytes"), ("etag", HELLO_ETAG)];
        for (name, value) in kept.into_iter().chain(made) {
            assert_eq!(response.header(name), value, "{name}");
        }
        assert_eq!(response.header("x-vaultaire-version"), put.header("x-vaultaire-version"));
        assert!(response.header("last-modified").ends_with(" GMT"));
    }
    world.get("/photos/missing").await.refused(404, "NoSuchKey");
    let missing = world.head("/photos/missing").await.expect(404);
    assert_eq!(missing.bytes(), "");
    assert!(missing.headers.contains_key("x-amz-request-id"));
}

#[tokio::test]
async fn a_website_may_add_the_version_of_a_file_to_its_address() {
    let world = World::with_bucket("photos").await;
    world.put("/photos/style.css").body("p{}").await.expect(200);
    for query in ["v=3", "ver=6.4&utm_source=mail", "v", "v=a%20b&response-content-type=text/css"] {
        let uri = format!("/photos/style.css?{query}");
        assert_eq!(world.get(&uri).await.expect(200).bytes(), "p{}");
        world.head(&uri).await.expect(200);
        world.put(&uri).body("x").await.refused(501, "NotImplemented");
        world.delete(&uri).await.refused(501, "NotImplemented");
    }
    world.get("/photos/style.css?v=3&torrent").await.refused(501, "NotImplemented");
    assert_eq!(world.get("/photos/style.css").await.expect(200).bytes(), "p{}");
}

#[tokio::test]
async fn ranges_are_served_or_refused() {
    let world = World::with_bucket("photos").await;
    let body: Vec<u8> = (0..600_000_u32).map(|place| (place % 251) as u8).collect();
    world.put("/photos/big").body(body.clone()).await.expect(200);
    assert_eq!(world.get("/photos/big").await.expect(200).bytes(), body, "a streamed body");
    for (range, from, to) in [
        ("bytes=0-99", 0, 100),
        ("bytes=599990-", 599_990, 600_000),
        ("bytes=-10", 599_990, 600_000),
        ("bytes=100-399999", 100, 400_000),
        ("bytes=5-99999999", 5, 600_000),
    ] {
        let response = world.get("/photos/big").header("range", range).await.expect(206);
        assert_eq!(response.bytes(), body[from..to], "{range}");
        assert_eq!(response.header("content-range"), format!("bytes {from}-{}/600000", to - 1));
        assert_eq!(response.header("content-length"), (to - from).to_string());
        let head = world.head("/photos/big").header("range", range).await.expect(206);
        assert_eq!(head.header("content-length"), (to - from).to_string());
    }
    let outside = world
        .get("/photos/big")
        .header("range", "bytes=600000-")
        .await
        .refused(416, "InvalidRange");
    assert_eq!(outside.header("content-range"), "bytes */600000");
    for nonsense in ["bytes=9-2", "bytes=0-1,5-6", "lines=1-2"] {
        let response = world.get("/photos/big").header("range", nonsense).await.expect(200);
        assert_eq!(response.bytes().len(), body.len(), "{nonsense} is ignored, as at S3");
    }
    world.put("/photos/empty").await.expect(200);
    assert_eq!(world.get("/photos/empty").await.expect(200).bytes(), "");
    world.get("/photos/empty").header("range", "bytes=0-1").await.refused(416, "InvalidRange");
    let end = world.get("/photos/empty").header("range", "bytes=-8").await.expect(200);
    assert_eq!((end.header("content-length"), end.bytes().len()), ("0", 0));
    world.get("/photos/big?partNumber=1").await.expect(206);
    world.get("/photos/big?partNumber=2").await.refused(416, "InvalidPartNumber");
}

#[tokio::test]
async fn reads_have_conditions_and_overrides() {
    let world = World::with_bucket("photos").await;
    let put = world.put("/photos/k").body("hello").await.expect(200);
    let etag = put.header("etag");
    world.get("/photos/k").header("if-match", etag).await.expect(200);
    world.get("/photos/k").header("if-match", "\"x\"").await.refused(412, "PreconditionFailed");
    let same = world.get("/photos/k").header("if-none-match", etag).await.expect(304);
    assert_eq!((same.header("etag"), same.bytes().len()), (etag, 0));
    let overrides =
        "response-content-type=a%2Fb&response-content-disposition=attachment%3B%20filename%3Dx";
    let response = world.get(&format!("/photos/k?{overrides}")).await.expect(200);
    assert_eq!(response.header("content-type"), "a/b");
    assert_eq!(response.header("content-disposition"), "attachment; filename=x");
}

#[tokio::test]
async fn writes_have_conditions() {
    let world = World::with_bucket("photos").await;
    let create = || world.put("/photos/lock").header("if-none-match", "*").body("mine");
    create().await.expect(200);
    create().await.refused(412, "PreconditionFailed");
    let put = |uri: &str, etag: &str| world.put(uri).header("if-match", etag).body("x");
    put("/photos/none", HELLO_ETAG).await.refused(404, "NoSuchKey");
    let etag = world.head("/photos/lock").await.header("etag").to_owned();
    put("/photos/lock", HELLO_ETAG).await.refused(412, "PreconditionFailed");
    put("/photos/lock", &etag).await.expect(200);
    world.delete("/photos/lock").header("if-match", &etag).await.refused(412, "PreconditionFailed");
    world.delete("/photos/lock").header("if-match", "*").await.expect(204);
    world.delete("/photos/lock").header("if-match", "*").await.refused(404, "NoSuchKey");
    world.delete("/photos/lock").await.expect(204);
}

#[tokio::test]
async fn one_of_many_concurrent_creates_wins() {
    let world = World::with_bucket("photos").await;
    for round in 0..20 {
        let uri = format!("/photos/lock{round}");
        let creates = (0..16).map(|n| {
            world.put(&uri).header("if-none-match", "*").body(n.to_string()).into_future()
        });
        let response = futures::future::join_all(creates).await;
        let won: Vec<_> = response.iter().filter(|response| response.status == 200).collect();
        assert_eq!(won.len(), 1, "exactly one of 16 creates may win");
        assert!(response.iter().all(|response| response.status == 200 || response.status == 412));
    }
}

#[tokio::test]
async fn checksums_are_kept_and_echoed() {
    let world = World::with_bucket("photos").await;
    for (name, value) in [
        ("x-amz-checksum-crc32", "NhCmhg=="),
        ("x-amz-checksum-crc32c", "mnG7TA=="),
        ("x-amz-checksum-sha1", "qvTGHdzF6KLavt4PO0gs2a6pQ00="),
        ("x-amz-checksum-sha256", "LPJNul+wow4m6DsqxbninhsWHlwfp0JecwQzYpOLmCQ="),
    ] {
        let put = world.put("/photos/k").header(name, value).body("hello").await.expect(200);
        assert_eq!(put.header(name), value);
        let head =
            world.head("/photos/k").header("x-amz-checksum-mode", "ENABLED").await.expect(200);
        assert_eq!(head.header(name), value);
        assert_eq!(head.header("x-amz-checksum-type"), "FULL_OBJECT");
        assert!(!world.head("/photos/k").await.headers.contains_key(name));
    }
    world.put("/photos/k").body("hello").await.expect(200);
    let head = world.head("/photos/k").header("x-amz-checksum-mode", "ENABLED").await.expect(200);
    assert!(head.headers.contains_key("x-amz-checksum-crc64nvme"), "the default is CRC-64/NVME");
}

#[tokio::test]
async fn objects_are_copied() {
    let world = World::with_bucket("photos").await;
    let put = world.put("/photos/from").header("content-type", "text/plain").body("hello");
    put.header("x-amz-meta-a", "1").header("x-amz-tagging", "t=1").await.expect(200);
    let copy = |to: &str| world.put(to).header("x-amz-copy-source", "/photos/from");
    let response = copy("/photos/to").await.expect(200);
    assert_eq!(response.tag("ETag").as_deref(), Some(HELLO_ETAG));
    let get = world.get("/photos/to").await.expect(200);
    assert_eq!(
        (get.bytes().as_ref(), get.header("content-type"), get.header("x-amz-meta-a")),
        (&b"hello"[..], "text/plain", "1")
    );
    assert_eq!(get.header("x-amz-tagging-count"), "1");
    copy("/photos/other")
        .header("x-amz-metadata-directive", "REPLACE")
        .header("x-amz-tagging-directive", "REPLACE")
        .header("x-amz-meta-b", "2")
        .await
        .expect(200);
    let other = world.get("/photos/other").await.expect(200);
    assert_eq!(
        (other.header("x-amz-meta-b"), other.header("content-type")),
        ("2", "binary/octet-stream")
    );
    assert!(
        !other.headers.contains_key("x-amz-meta-a")
            && !other.headers.contains_key("x-amz-tagging-count")
    );
    copy("/photos/from").await.refused(400, "InvalidRequest");
    copy("/photos/from").header("x-amz-metadata-directive", "REPLACE").await.expect(200);
    assert!(!world.get("/photos/from").await.headers.contains_key("x-amz-meta-a"));
    copy("/photos/to")
        .header("x-amz-copy-source-if-match", "\"x\"")
        .await
        .refused(412, "PreconditionFailed");
    for (source, status, code) in [
        ("photos/missing", 404, "NoSuchKey"),
        ("nowhere/k", 404, "NoSuchBucket"),
        ("nonsense", 400, "InvalidArgument"),
    ] {
        let copy = world.put("/photos/to").header("x-amz-copy-source", source);
        copy.await.refused(status, code);
    }
}

/// Objects have no annotations here, so every instruction about them can be followed.
#[tokio::test]
async fn a_copy_may_say_what_becomes_of_annotations() {
    let world = World::with_bucket("photos").await;
    world.put("/photos/k").body("hello").await.expect(200);
    let upload = world.post("/photos/large?uploads").await.expect(200);
    let part = format!("/photos/large?partNumber=1&uploadId={}", upload.tag("UploadId").unwrap());
    let copy = |to: &str, said: &str| {
        let ask = world.put(to).header("x-amz-copy-source", "photos/k");
        ask.header("x-amz-object-annotation-directive", said)
    };
    for said in ["COPY", "EXCLUDE"] {
        copy(&format!("/photos/{said}"), said).await.expect(200);
        assert_eq!(world.get(&format!("/photos/{said}")).await.bytes(), "hello");
        copy(&part, said).await.expect(200);
    }
    copy("/photos/other", "REPLACE").await.refused(400, "InvalidArgument");
    world.get("/photos/other").await.refused(404, "NoSuchKey");
    // Clients that copy in parts ask for the annotations first.
    let none = world.get("/photos/k?annotation").await.expect(200);
    assert_eq!(none.tag("AnnotationCount").as_deref(), Some("0"), "{}", none.text());
    world.get("/photos/missing?annotation").await.refused(404, "NoSuchKey");
    let put = world.put("/photos/k?annotation&annotationName=a").body("x");
    put.await.refused(501, "NotImplemented");
}

#[tokio::test]
async fn tags_are_set_read_and_removed() {
    let world = World::with_bucket("photos").await;
    world.put("/photos/k").body("x").await.expect(200);
    let tagging = "<Tagging><TagSet><Tag><Key>a</Key><Value>1</Value></Tag></TagSet></Tagging>";
    world.put("/photos/k?tagging").body(tagging).await.expect(200);
    let response = world.get("/photos/k?tagging").await.expect(200);
    assert_eq!(
        (response.tags("Key"), response.tags("Value")),
        (vec!["a".to_owned()], vec!["1".to_owned()])
    );
    assert_eq!(world.head("/photos/k").await.header("x-amz-tagging-count"), "1");
    world.delete("/photos/k?tagging").await.expect(204);
    assert!(world.get("/photos/k?tagging").await.expect(200).tags("Key").is_empty());
    world.put("/photos/none?tagging").body(tagging).await.refused(404, "NoSuchKey");
    let twice = tagging.replace("</TagSet>", "<Tag><Key>a</Key><Value>2</Value></Tag></TagSet>");
    world.put("/photos/k?tagging").body(twice).await.refused(400, "InvalidTag");
}

#[tokio::test]
async fn many_objects_are_deleted_at_once() {
    let world = World::with_bucket("photos").await;
    for key in ["a", "b", "c%20d"] {
        world.put(&format!("/photos/{key}")).body("x").await.expect(200);
    }
    let body = "<Delete><Object><Key>a</Key></Object><Object><Key>c d</Key></Object>\
                <Object><Key>missing</Key></Object></Delete>";
    let response = world.post("/photos?delete").body(body).await.expect(200);
    assert_eq!(response.tags("Key"), ["a", "c d", "missing"]);
    assert!(response.tags("Code").is_empty());
    assert_eq!(world.get("/photos?list-type=2").await.tags("Key"), ["b"]);
    let quiet = "<Delete><Quiet>true</Quiet><Object><Key>b</Key></Object></Delete>";
    // CRC32 without Content-MD5, as SDKs send it.
    let crc = crc32(quiet.as_bytes());
    let response = world
        .post("/photos?delete")
        .header("x-amz-checksum-crc32", &crc)
        .body(quiet)
        .await
        .expect(200);
    assert!(response.tags("Key").is_empty());
    let wrong =
        world.post("/photos?delete").header("x-amz-checksum-crc32", "AAAAAA==").body(quiet).await;
    wrong.refused(400, "BadDigest");
    let crc = crc32(body.as_bytes());
    let chunked =
        world.post("/photos?delete").body(body).send_trailer(20, "x-amz-checksum-crc32", &crc);
    assert_eq!(chunked.await.expect(200).tags("Key").len(), 3, "aws-chunked XML");
    let many: String = (0..1001).map(|n| format!("<Object><Key>{n}</Key></Object>")).collect();
    let many = format!("<Delete>{many}</Delete>");
    for body in [many.as_str(), "<Delete></Delete>", "not xml"] {
        let delete = world.post("/photos?delete").body(body.to_owned());
        delete.await.refused(400, "MalformedXML");
    }
}

#[tokio::test]
async fn cdata_and_references_name_the_keys_they_say() {
    let world = World::with_bucket("photos").await;
    for key in ["backup", "backup%26old", "%F0%9F%98%80"] {
        world.put(&format!("/photos/{key}")).body("x").await.expect(200);
    }
    let body = "<Delete><Object><Key>backup<![CDATA[&old]]></Key></Object>\
                <Object><Key>&#128512;</Key></Object></Delete>";
    let response = world.post("/photos?delete").body(body).await.expect(200);
    assert_eq!(response.tags("Key"), ["backup&old", "\u{1f600}"]);
    assert_eq!(world.get("/photos?list-type=2").await.tags("Key"), ["backup"]);
    let tagging = "<Tagging><TagSet><Tag><Key>a<![CDATA[<b>]]></Key><Value><![CDATA[1]]>2</Value></Tag>\
                   </TagSet></Tagging>";
    world.put("/photos/backup?tagging").body(tagging).await.expect(200);
    let response = world.get("/photos/backup?tagging").await.expect(200);
    assert_eq!(
        (response.tag("Key").unwrap(), response.tag("Value").unwrap()),
        ("a<b>".into(), "12".into())
    );
    let entity =
        "<!DOCTYPE d [<!ENTITY k 'backup'>]><Delete><Object><Key>&k;</Key></Object></Delete>";
    world.post("/photos?delete").body(entity).await.refused(400, "MalformedXML");
}

pub fn crc32(bytes: &[u8]) -> String {
    checksum::encode_part(&checksum::of_bytes(ChecksumAlgorithm::Crc32, bytes).unwrap())
}

#[tokio::test]
async fn attributes_are_answered_as_asked() {
    let world = World::with_bucket("photos").await;
    let put = world.put("/photos/k").header("x-amz-checksum-crc32", "NhCmhg==");
    put.body("hello").await.expect(200);
    let attributes =
        |names: &str| world.get("/photos/k?attributes").header("x-amz-object-attributes", names);
    let response = attributes("ETag,Checksum,ObjectSize,StorageClass").await.expect(200);
    for (name, value) in [
        ("ETag", "5d41402abc4b2a76b9719d911017c592"),
        ("ChecksumCRC32", "NhCmhg=="),
        ("ChecksumType", "FULL_OBJECT"),
        ("ObjectSize", "5"),
        ("StorageClass", "STANDARD"),
    ] {
        assert_eq!(response.tag(name).as_deref(), Some(value));
    }
    world.get("/photos/k?attributes").await.refused(400, "InvalidArgument");
    attributes("Nonsense").await.refused(400, "InvalidArgument");
}
