//! Details of responses that clients depend on, as AWS sends them.

use http::Method;

use super::multipart::listed;
use crate::markup::NAMESPACE;
use crate::test_support::world::World;

const VERSION_ID: &str = "x-amz-version-id";

async fn set_versioning(world: &World, status: &str) {
    let body =
        format!("<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>");
    world.put("/photos?versioning").body(body).await.expect(200);
}

#[tokio::test]
async fn the_last_page_of_parts_and_uploads_has_markers() {
    let world = World::with_bucket("photos").await;
    let marker = async |uri: &str, name: &str| world.get(uri).await.expect(200).tag(name).unwrap();
    assert_eq!(marker("/photos?uploads", "NextKeyMarker").await, "");

    let id = world.post("/photos/k?uploads").await.tag("UploadId").unwrap();
    let upload = format!("/photos/k?uploadId={id}");
    assert_eq!(marker("/photos?uploads", "NextKeyMarker").await, "k");
    assert_eq!(marker("/photos?uploads", "NextUploadIdMarker").await, id);
    assert_eq!(marker(&upload, "NextPartNumberMarker").await, "0");

    let part = world.put(&format!("{upload}&partNumber=3")).body("x").await.expect(200);
    assert_eq!(marker(&upload, "NextPartNumberMarker").await, "3");

    world.post(&upload).body(listed(&[(3, part.header("etag"))])).await.expect(200);

    let parts = world.get("/photos/k?attributes").header("x-amz-object-attributes", "ObjectParts");
    assert_eq!(parts.await.tag("NextPartNumberMarker").unwrap(), "3");
}

#[tokio::test]
async fn responses_name_the_region_and_both_request_ids() {
    let world = World::with_bucket("photos").await;

    for uri in ["/photos", "/photos?list-type=2"] {
        let listing = world.get(uri).await.expect(200);
        assert_eq!(listing.header("x-amz-bucket-region"), "us-east-1");
        assert_eq!(listing.header("x-amz-id-2"), listing.header("x-amz-request-id"));
    }

    let location = world.get("/photos?location").await.text();
    assert!(location.ends_with(&format!("\n<LocationConstraint xmlns=\"{NAMESPACE}\"/>")));
}

#[tokio::test]
async fn if_modified_since_in_the_future_is_ignored() {
    let world = World::with_bucket("photos").await;
    world.put("/photos/k").await.expect(200);
    let modified = world.head("/photos/k").await.header("last-modified").to_owned();

    for (date, of_get, of_copy) in
        [(&*modified, 304, 412), ("Fri, 01 Jan 2100 00:00:00 GMT", 200, 200)]
    {
        world.get("/photos/k").header("if-modified-since", date).await.expect(of_get);

        let copy = world.put("/photos/copy").header("x-amz-copy-source", "photos/k");
        copy.header("x-amz-copy-source-if-modified-since", date).await.expect(of_copy);
    }
}

#[tokio::test]
async fn tagging_names_the_tagged_version() {
    let world = World::with_bucket("photos").await;
    set_versioning(&world, "Enabled").await;
    let old = world.put("/photos/k").await.header(VERSION_ID).to_owned();
    let new = world.put("/photos/k").await.header(VERSION_ID).to_owned();

    for (query, id) in [(String::new(), &new), (format!("&versionId={old}"), &old)] {
        let uri = format!("/photos/k?tagging{query}");
        let put = world.put(&uri).body("<Tagging><TagSet/></Tagging>").await;
        assert_eq!(put.expect(200).header(VERSION_ID), id);
        assert_eq!(world.delete(&uri).await.expect(204).header(VERSION_ID), id);
    }
}

#[tokio::test]
async fn refusals_have_the_codes_of_aws() {
    let world = World::with_bucket("photos").await;
    let payer = "<RequestPaymentConfiguration><Payer>Nobody</Payer></RequestPaymentConfiguration>";

    for (request, status, code) in [
        (world.put("/photos/k").header("x-amz-checksum-crc32", "00000000"), 400, "InvalidRequest"),
        (world.put("/photos?requestPayment").body(payer), 400, "MalformedXML"),
        (
            world.put("/photos?versioning").body("<VersioningConfiguration/>"),
            400,
            "IllegalVersioningConfigurationException",
        ),
        (world.post("/photos").header("content-type", "text/html"), 412, "PreconditionFailed"),
        (world.ask(Method::OPTIONS, "/photos").header("origin", "a"), 403, "AccessForbidden"),
        (world.get("/photos/k?AWSAccessKeyId=A&Signature=s").by_nobody(), 403, "AccessDenied"),
        (
            world
                .get("/photos/k?X-Amz-SignedHeaders=host&X-Amz-Expires=9&X-Amz-Signature=0")
                .by_nobody(),
            400,
            "AuthorizationQueryParametersError",
        ),
    ] {
        request.await.refused(status, code);
    }
}

#[tokio::test]
async fn a_copy_names_its_null_version_once_versioning_is_suspended() {
    let world = World::with_bucket("photos").await;
    world.put("/photos/k").await.expect(200);
    let copy = world.put("/photos/copy").header("x-amz-copy-source", "photos/k");
    assert!(!copy.clone().await.expect(200).headers.contains_key(VERSION_ID));

    set_versioning(&world, "Suspended").await;
    assert_eq!(copy.await.expect(200).header(VERSION_ID), "null");
}

#[tokio::test]
async fn writes_tell_when_their_objects_expire() {
    let world = World::with_bucket("photos").await;
    let filter = "<Filter><Tag><Key>a</Key><Value>b</Value></Tag></Filter>";
    let rule = super::lifecycle::rule(&format!("{filter}<Expiration><Days>7</Days></Expiration>"));
    world.put("/photos?lifecycle").body(rule).await.expect(200);

    let begun = world.post("/photos/parts?uploads").header("x-amz-tagging", "a=b").await;
    let upload = format!("/photos/parts?uploadId={}", begun.tag("UploadId").unwrap());
    let part = world.put(&format!("{upload}&partNumber=1")).body("x").await;

    for (key, write) in [
        ("put", world.put("/photos/put").header("x-amz-tagging", "a=b")),
        ("copy", world.put("/photos/copy").header("x-amz-copy-source", "photos/put")),
        ("parts", world.post(&upload).body(listed(&[(1, part.header("etag"))]))),
    ] {
        let written = write.await.expect(200);
        let read = world.head(&format!("/photos/{key}")).await;
        assert_eq!(written.header("x-amz-expiration"), read.header("x-amz-expiration"));
    }

    assert!(!world.put("/photos/untagged").await.headers.contains_key("x-amz-expiration"));
}
