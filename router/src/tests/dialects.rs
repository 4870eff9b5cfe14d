//! Requests that clients write differently from the AWS SDKs, and elements that must not be dropped.

use chrono::Utc;
use http::Method;

use super::lifecycle::rule;
use crate::attributes::url_encode;
use crate::test_support::access::{policy_about, statement};
use crate::test_support::sign::{self, Scope};
use crate::test_support::world::{HOST, World};

const SOURCE: &str = "x-amz-copy-source";

#[tokio::test]
async fn a_copy_source_may_be_form_encoded_or_unescaped() {
    let world = World::with_bucket("photos").await;
    for key in ["a b", "c+d", "e f", "e+f", "é"] {
        world.put(&format!("/photos/{}", url_encode(key))).body(key).await.expect(200);
    }

    for (source, key) in [
        ("photos%2Fa+b", "a b"),
        ("photos/a+b?versionId=null", "a b"),
        ("photos/c+d", "c+d"),
        ("photos/e+f", "e+f"),
        ("photos/é", "é"),
    ] {
        world.put("/photos/copy").header(SOURCE, source).await.expect(200);
        assert_eq!(world.get("/photos/copy").await.text(), key, "{source}");
    }

    let id = world.post("/photos/parts?uploads").await.tag("UploadId").unwrap();
    let part = world.put(&format!("/photos/parts?uploadId={id}&partNumber=1"));
    part.header(SOURCE, "photos/a+b").await.expect(200);

    for source in ["photos/a%2Bb", "photos/x+y"] {
        world.put("/photos/copy").header(SOURCE, source).await.refused(404, "NoSuchKey");
    }
}

#[tokio::test]
async fn each_reading_of_a_copy_source_needs_its_own_permission() {
    let world = World::with_bucket("photos").await;
    world.put("/bobs").by(&world.bob).await.expect(200);
    world.put("/photos/a%20b").body("secret").await.expect(200);

    for (readable, status) in [("photos/a+b", 403), ("photos/a b", 200)] {
        let policy = policy_about("bob", &[statement("Allow", "s3:GetObject", readable, "")]);
        world.put("/photos?policy").body(policy).await.expect(204);

        world.put("/bobs/copy").by(&world.bob).header(SOURCE, "photos/a+b").await.expect(status);
    }
}

/// A SigV2 URL for a PUT, with one header that is only in its query.
fn url_v2(world: &World, path: &str, name: &str, value: &str) -> String {
    let expires = Utc::now().timestamp() + 60;
    let text = format!("PUT\n\n\n{expires}\n{name}:{value}\n{path}");
    let signature = url_encode(&sign::signature_v2(&world.ann, &text));
    let access = &world.ann.access;

    format!("{path}?AWSAccessKeyId={access}&Expires={expires}&Signature={signature}&{name}={value}")
}

#[tokio::test]
async fn a_sigv2_url_carries_its_signed_headers() {
    let world = World::with_bucket("photos").await;

    let url = url_v2(&world, "/photos/k", "x-amz-meta-color", "red");
    world.put(&url).by_nobody().body("hello").await.expect(200);
    assert_eq!(world.head("/photos/k").await.header("x-amz-meta-color"), "red");

    let copy = url_v2(&world, "/photos/copy", SOURCE, "photos/k");
    world.put(&copy).by_nobody().await.expect(200);
    assert_eq!(world.get("/photos/copy").await.text(), "hello");

    world.put(&format!("{url}&x-amz-user-agent=app")).by_nobody().await.expect(200);
    for forged in [url.replace("=red", "=blue"), format!("{url}&{SOURCE}=photos/copy")] {
        world.put(&forged).by_nobody().await.refused(403, "SignatureDoesNotMatch");
    }

    let hash = "x-amz-content-sha256";
    let signed_chunks = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD";
    let chunked = world.put(&url_v2(&world, "/photos/k", hash, signed_chunks)).by_nobody();
    chunked.header(hash, signed_chunks).await.refused(403, "SignatureDoesNotMatch");
}

#[tokio::test]
async fn a_presigned_condition_cannot_be_replaced() {
    let world = World::with_bucket("photos").await;
    let presign = |uri| sign::in_query(&world.ann, &Scope::default(), &Method::PUT, uri, HOST, 60);

    let once = world.put(&presign("/photos/k?If-None-Match=%2A")).by_nobody();
    once.clone().await.expect(200);
    once.clone().await.refused(412, "PreconditionFailed");
    once.header("if-none-match", "other").await.refused(412, "PreconditionFailed");

    let matching = world.put(&presign("/photos/k?If-Match=other")).by_nobody();
    matching.await.refused(412, "PreconditionFailed");
}

#[tokio::test]
async fn elements_that_ask_for_a_missing_feature_are_refused() {
    let world = World::with_bucket("photos").await;
    let versioning = |more: &str| {
        let body = format!(
            "<VersioningConfiguration><Status>Enabled</Status>{more}</VersioningConfiguration>"
        );
        world.put("/photos?versioning").body(body)
    };

    for (name, content) in [
        ("ExcludedPrefixes", "<Prefix>scratch/</Prefix>"),
        ("ExcludeFolders", "true"),
        ("MFADelete", "Enabled"),
    ] {
        let response = versioning(&format!("<{name}>{content}</{name}>")).await;
        assert!(response.refused(501, "NotImplemented").text().contains(name));
    }
    assert_eq!(world.get("/photos?versioning").await.tag("Status"), None);

    for (uri, body) in [
        ("/photos?tagging", "<Tagging><TagSet><Tags><Key>a</Key></Tags></TagSet></Tagging>"),
        (
            "/photos?publicAccessBlock",
            "<PublicAccessBlockConfiguration><BlockPublicACLs>true</BlockPublicACLs></PublicAccessBlockConfiguration>",
        ),
        (
            "/other",
            "<CreateBucketConfiguration><Bucket><Type>Directory</Type></Bucket></CreateBucketConfiguration>",
        ),
    ] {
        world.put(uri).body(body).await.refused(501, "NotImplemented");
    }

    let off = "<ExcludedPrefixes> </ExcludedPrefixes><ExcludeFolders>false</ExcludeFolders>\
               <MFADelete>Disabled</MFADelete>";
    versioning(off).await.expect(200);
}

#[tokio::test]
async fn a_lifecycle_filter_keeps_the_conditions_beside_and() {
    let world = World::with_bucket("photos").await;
    let put = |filter: &str| {
        let body = format!("<Filter>{filter}</Filter><Expiration><Days>1</Days></Expiration>");
        world.put("/photos?lifecycle").body(rule(&body))
    };

    for filter in [
        "<And></And><Prefix>logs/</Prefix>",
        "<And><Prefix>logs/</Prefix></And><Prefix></Prefix><Tag></Tag>",
        "<And><ObjectSizeLessThan>9</ObjectSizeLessThan></And><Prefix>logs/</Prefix>",
    ] {
        put(filter).await.expect(200);
        assert_eq!(world.get("/photos?lifecycle").await.tags("Prefix"), ["logs/"], "{filter}");
    }

    put("<And><Prefix>a/</Prefix></And><Prefix>b/</Prefix>").await.refused(400, "MalformedXML");
}

#[tokio::test]
async fn tagging_without_a_tag_set_removes_the_tags() {
    let world = World::with_bucket("photos").await;
    world.put("/photos/k").header("x-amz-tagging", "a=b").await.expect(200);

    world.put("/photos/k?tagging").body("<Tagging/>").await.expect(200);
    assert_eq!(world.get("/photos/k?tagging").await.expect(200).tag("Key"), None);

    world.put("/photos?tagging").body("<Tagging/>").await.expect(204);
}

#[tokio::test]
async fn creating_a_bucket_again_does_not_drop_new_tags() {
    let world = World::new().await;
    let create = |key: &str| {
        let tags = format!("<Tags><Tag><Key>{key}</Key><Value>1</Value></Tag></Tags>");
        let body = format!("<CreateBucketConfiguration>{tags}</CreateBucketConfiguration>");
        world.put("/photos").body(body)
    };

    create("a").await.expect(200);
    create("a").await.expect(200);
    create("b").await.refused(409, "BucketAlreadyOwnedByYou");
}

#[tokio::test]
async fn a_completion_may_repeat_the_listing_of_its_parts() {
    let world = World::with_bucket("photos").await;

    for (root, more, status) in [
        ("CompletedMultipartUpload", "", 200),
        ("CompleteMultipartUpload", "<Size>1</Size><LastModified>2026-01-01</LastModified>", 200),
        ("CompleteMultipartUpload", "<ChecksumBLAKE3>AA==</ChecksumBLAKE3>", 400),
        ("CompleteMultipartUpload", "<PartNumber>1</PartNumber>", 400),
    ] {
        let id = world.post("/photos/k?uploads").await.tag("UploadId").unwrap();
        let upload = format!("/photos/k?uploadId={id}");
        let part = world.put(&format!("{upload}&partNumber=1")).body("x").await;

        let etag = part.header("etag");
        let part = format!("<Part><PartNumber>1</PartNumber><ETag>{etag}</ETag>{more}</Part>");
        let body = format!("<{root}><Owner><ID>1</ID></Owner>{part}</{root}>");
        world.post(&upload).body(body).await.expect(status);
    }
}
