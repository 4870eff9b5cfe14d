//! Versioned buckets: ids, delete markers, and the null version.

use crate::test_support::world::{TestResponse, World};

const ON: &str = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";

pub async fn versioned() -> World {
    let world = World::with_bucket("photos").await;
    world.put("/photos?versioning").body(ON).await.expect(200);
    world
}

#[tokio::test]
async fn versions_are_kept_shown_and_removed() {
    let world = versioned().await;
    let status = world.get("/photos?versioning").await.expect(200);
    assert_eq!(status.tag("Status").as_deref(), Some("Enabled"));
    let put = async |body: &'static str| {
        let response = world.put("/photos/k").body(body).await.expect(200);
        response.header("x-amz-version-id").to_owned()
    };
    let (one, two) = (put("one").await, put("two").await);
    assert_ne!(one, two);
    let head = world.get("/photos/k").await.expect(200);
    assert_eq!(
        (head.bytes().as_ref(), head.header("x-amz-version-id")),
        (&b"two"[..], two.as_str())
    );
    let former = world.get(&format!("/photos/k?versionId={one}")).await.expect(200);
    assert_eq!(
        (former.bytes().as_ref(), former.header("x-amz-version-id")),
        (&b"one"[..], one.as_str())
    );
    let deleted = world.delete("/photos/k").await.expect(204);
    assert_eq!(deleted.header("x-amz-delete-marker"), "true");
    let marker = deleted.header("x-amz-version-id").to_owned();
    let gone = world.get("/photos/k").await.refused(404, "NoSuchKey");
    assert_eq!(gone.header("x-amz-delete-marker"), "true");
    let uri = format!("/photos/k?versionId={marker}");
    world.get(&uri).await.refused(405, "MethodNotAllowed");
    let listed = world.get("/photos?versions").await.expect(200);
    assert_eq!(listed.tags("VersionId"), [marker.as_str(), two.as_str(), one.as_str()]);
    assert_eq!(listed.tags("IsLatest"), ["true", "false", "false"]);
    assert!(world.get("/photos").await.tags("Key").is_empty());
    let removed = world.delete(&uri).await.expect(204);
    assert_eq!(removed.header("x-amz-delete-marker"), "true");
    assert_eq!(world.get("/photos/k").await.expect(200).bytes(), "two");
    world.delete("/photos").await.refused(409, "BucketNotEmpty");
    for version in [&one, &two] {
        world.delete(&format!("/photos/k?versionId={version}")).await.expect(204);
    }
    world.delete("/photos").await.expect(204);
}

#[tokio::test]
async fn an_id_of_another_store_is_invalid_in_a_bucket_that_was_not_migrated() {
    let world = versioned().await;
    world.put("/photos/k").body("x").await.expect(200);
    let id = "5687a876-08d1-4a1f-8310-53c74c9d8462";

    let uri = format!("/photos/k?versionId={id}");
    world.get(&uri).await.refused(400, "InvalidArgument");
    world.delete(&uri).await.refused(400, "InvalidArgument");

    let source = format!("photos/k?versionId={id}");
    let copy = world.put("/photos/c").header("x-amz-copy-source", source);
    copy.await.refused(400, "InvalidArgument");

    let list = format!("/photos?versions&key-marker=k&version-id-marker={id}");
    world.get(&list).await.refused(400, "InvalidArgument");
}

#[tokio::test]
async fn a_bucket_with_nothing_but_old_versions_is_not_empty() {
    let world = versioned().await;
    world.put("/photos/k").body("x").await.expect(200);
    world.delete("/photos/k").await.expect(204);
    world.delete("/photos").await.refused(409, "BucketNotEmpty");
    world.put("/photos/l").body("writable again").await.expect(200);
}

#[tokio::test]
async fn what_was_there_before_is_the_null_version() {
    let world = World::with_bucket("photos").await;
    world.put("/photos/k").body("before").await.expect(200);
    world.put("/photos?versioning").body(ON).await.expect(200);
    world.put("/photos/k").body("after").await.expect(200);
    let null = world.get("/photos/k?versionId=null").await.expect(200);
    assert_eq!((null.bytes().as_ref(), null.header("x-amz-version-id")), (&b"before"[..], "null"));
    let copy = world.put("/photos/c").header("x-amz-copy-source", "photos/k?versionId=null");
    let copied = copy.await.expect(200);
    assert_eq!(copied.header("x-amz-copy-source-version-id"), "null");
    assert_eq!(world.get("/photos/c").await.expect(200).bytes(), "before");
    let body = "<Delete><Object><Key>k</Key><VersionId>null</VersionId></Object><Object><Key>c</Key></Object></Delete>";
    let response = world.post("/photos?delete").body(body).await.expect(200);
    assert_eq!(response.tags("DeleteMarker"), ["true"], "{}", response.text());
    world.get("/photos/k?versionId=null").await.refused(404, "NoSuchVersion");
    world.put("/photos?versioning").body("nonsense").await.refused(400, "MalformedXML");
}

/// The kinds, keys and version ids of the entries, in the order of the document.
fn lines(response: &TestResponse) -> Vec<(String, String, String)> {
    let text = response.text();
    let names = text.split('<').filter_map(|rest| rest.split_once('>').map(|(name, _)| name));
    let kinds = names.filter(|name| matches!(*name, "Version" | "DeleteMarker"));
    let rest = response.tags("Key").into_iter().zip(response.tags("VersionId"));
    kinds.zip(rest).map(|(kind, (key, id))| (kind.to_owned(), key, id)).collect()
}

/// Tools that undo a change of a key read entries until the next key, and delete the newest.
#[tokio::test]
async fn versions_and_delete_markers_are_listed_in_one_order() {
    let world = versioned().await;
    let mut expected = Vec::new();
    for key in ["a%20%26", "b", "dir/c", "z"] {
        let mut newest_first = Vec::new();
        for body in ["one", "two"] {
            let put = world.put(&format!("/photos/{key}")).body(body).await.expect(200);
            let deleted = world.delete(&format!("/photos/{key}")).await.expect(204);
            for (kind, response) in [("Version", put), ("DeleteMarker", deleted)] {
                let id = response.header("x-amz-version-id").to_owned();
                newest_first.insert(0, (kind.to_owned(), key.to_owned(), id));
            }
        }
        expected.extend(newest_first);
    }
    let list = "/photos?versions&encoding-type=url";
    let whole = world.get(list).await.expect(200);
    assert_eq!(lines(&whole), expected, "{}", whole.text());
    for size in [1, 3, 5] {
        let (mut found, mut marker) = (Vec::new(), String::new());
        loop {
            let page = world.get(&format!("{list}&max-keys={size}{marker}")).await.expect(200);
            found.extend(lines(&page));
            let Some(key) = page.tag("NextKeyMarker") else { break };
            let id = page.tag("NextVersionIdMarker").unwrap();
            marker = format!("&key-marker={key}&version-id-marker={id}");
        }
        assert_eq!(found, expected, "in pages of {size}");
    }
    let below = world.get(&format!("{list}&prefix=dir/")).await.expect(200);
    assert_eq!(lines(&below), expected[8..12]);
    let folded = world.get(&format!("{list}&delimiter=/")).await.expect(200);
    assert_eq!(lines(&folded), [&expected[..8], &expected[12..]].concat());
    let prefixes = "<CommonPrefixes><Prefix>dir/</Prefix></CommonPrefixes>";
    assert!(folded.text().contains(prefixes), "{}", folded.text());
}

/// Tools that empty a bucket read a page, delete its versions, and read the next page.
#[tokio::test]
async fn a_page_that_is_deleted_hides_nothing_of_the_next() {
    let world = World::with_bucket("photos").await;
    world.put("/photos/k").body("null").await.expect(200);
    world.put("/photos?versioning").body(ON).await.expect(200);
    let suspended = ON.replace("Enabled", "Suspended");
    for body in ["one", "two"] {
        world.put("/photos/k").body(body).await.expect(200);
    }
    world.put("/photos?versioning").body(suspended).await.expect(200);
    // The null version is now the newest, with others after it.
    world.put("/photos/k").body("null again").await.expect(200);
    let mut marker = String::new();
    for page in 0.. {
        assert!(page < 3, "three versions are three pages");
        let uri = format!("/photos?versions&max-keys=1{marker}");
        let response = world.get(&uri).await.expect(200);
        let id = response.tag("VersionId").unwrap();
        world.delete(&format!("/photos/k?versionId={id}")).await.expect(204);
        let Some(next) = response.tag("NextVersionIdMarker") else { break };
        marker = format!("&key-marker=k&version-id-marker={next}");
    }
    world.delete("/photos").await.expect(204);
}

#[tokio::test]
async fn a_version_id_of_zeros_is_not_the_null_version() {
    let world = World::with_bucket("photos").await;
    world.put("/photos/k").body("null").await.expect(200);
    world.put("/photos?versioning").body(ON).await.expect(200);
    world.put("/photos/k").body("one").await.expect(200);
    let uri = format!("/photos/k?versionId={}", "0".repeat(32));
    world.get(&uri).await.refused(404, "NoSuchVersion");
    world.delete(&uri).await.expect(204);
    let null = world.get("/photos/k?versionId=null").await.expect(200);
    assert_eq!(null.bytes(), "null");
}

#[tokio::test]
async fn old_versions_and_markers_keep_a_bucket() {
    let world = versioned().await;
    let put = world.put("/photos/k").body("x").await.expect(200);
    let marker = world.delete("/photos/k").await.expect(204);
    for id in [put.header("x-amz-version-id"), marker.header("x-amz-version-id")] {
        world.delete("/photos").await.refused(409, "BucketNotEmpty");
        world.delete(&format!("/photos/k?versionId={id}")).await.expect(204);
    }
    world.delete("/photos").await.expect(204);
}

#[tokio::test]
async fn versioning_is_on_or_suspended_and_nothing_else() {
    let world = World::with_bucket("photos").await;
    for body in [ON.replace("Enabled", "Off").as_str(), "<Versioning"] {
        let response = world.put("/photos?versioning").body(body.to_owned()).await;
        response.refused(400, "MalformedXML");
    }
    let mfa = ON.replace("</V", "<MfaDelete>Enabled</MfaDelete></V");
    world.put("/photos?versioning").body(mfa).await.refused(501, "NotImplemented");
    world.put("/photos?versioning").body(ON).by(&world.bob).await.refused(403, "AccessDenied");
    let status = world.get("/photos?versioning").await.expect(200);
    assert_eq!(status.tag("Status"), None);
}

#[tokio::test]
async fn the_source_of_a_copy_is_checked_as_asked() {
    let world = versioned().await;
    world.put("/photos/k").body("x").await.expect(200);
    world.put("/photos/kept").body("x").await.expect(200);
    let marker = world.delete("/photos/k").await.header("x-amz-version-id").to_owned();
    let copy = |source: &str| world.put("/photos/to").header("x-amz-copy-source", source);
    copy(&format!("photos/k?versionId={marker}")).await.refused(400, "InvalidRequest");
    copy("photos/k").await.refused(404, "NoSuchKey");
    // A source in the same bucket is checked as well.
    let owner = "x-amz-source-expected-bucket-owner";
    copy("photos/kept").header(owner, "999").await.refused(403, "AccessDenied");
    world.get("/photos/to").await.refused(404, "NoSuchKey");
    copy("photos/kept").await.expect(200);
}
