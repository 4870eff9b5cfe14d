//! Versions that a former release has migrated keep the IDs of their source. The bucket `finished`
//! came from MinIO, and `moving` is still being migrated from the site `other`.

use aws_sdk_s3::Client;
use aws_sdk_s3::error::ProvideErrorMetadata;
use serde_json::{Value, json};
use vaultaire_tests::shown;

use super::recording::{assert_same, rows, text};
use super::sites::MIGRATION;
use crate::disk::wait_until;
use crate::objects::{read, write};

const FINISHED: &str = "finished";
const MOVING: &str = "moving";

#[tokio::test(flavor = "multi_thread")]
async fn version_ids_of_the_source_resolve_and_the_migration_finishes() {
    for sites in MIGRATION.recordings() {
        let versions = sites.json("main/versions.json");
        let source = sites.start("other");
        let at_the_source = shown::everything(&source.client).await;

        let main = sites.start("main");
        assert_same(&shown::everything(&main.client).await, &sites.record);
        for version in rows(&versions) {
            assert_resolves(&main.client, version).await;
        }

        main.move_to(MOVING, "", "hot");
        main.run_cli(&["adopt", "finish", MOVING]);
        wait_until("the end of the migration", || {
            main.run_cli(&["adopt", "status"])["buckets"] == json!([])
        });
        assert_eq!(shown::everything(&source.client).await, at_the_source);
        drop(source);

        for version in rows(&versions) {
            assert_resolves(&main.client, version).await;
        }
        for bucket in [FINISHED, MOVING] {
            assert_undeletes(&main.client, bucket, rows(&versions)).await;
        }
        main.run_cli(&["verify"]);
    }
}

/// The key `removed` was deleted by its version ID after the cutover. A delete marker has no body.
async fn assert_resolves(client: &Client, version: &Value) {
    let key = text(version, "key");
    let get = client.get_object().bucket(text(version, "bucket")).key(key);
    let answer = get.version_id(text(version, "id")).send().await;

    if key == "removed" {
        assert_eq!(answer.expect_err("it is deleted").code(), Some("NoSuchVersion"), "{version}");
    } else if version["body"].is_null() {
        assert_eq!(answer.expect_err("a marker").code(), Some("MethodNotAllowed"), "{version}");
    } else {
        let object = answer.unwrap_or_else(|error| panic!("{version}: {error:?}"));
        assert_eq!(object.version_id(), Some(text(version, "id")));
        assert_eq!(object.e_tag(), Some(text(version, "etag")), "{version}");

        let body = object.body.collect().await.expect("a body").to_vec();
        assert_eq!(body, text(version, "body").as_bytes(), "{version}");
    }
}

/// Removes the delete marker by its ID at the source, and then writes a newer version.
async fn assert_undeletes(client: &Client, bucket: &str, versions: &[Value]) {
    let is_marker = |version: &&Value| version["bucket"] == bucket && version["body"].is_null();
    let marker = versions.iter().find(is_marker).expect("a delete marker");
    let key = text(marker, "key");

    let delete = client.delete_object().bucket(bucket).key(key).version_id(text(marker, "id"));
    delete.send().await.expect("the marker can be removed");
    assert_eq!(read(client, bucket, key).await, b"hidden");

    write(client, bucket, key, "new").await;
    assert_eq!(read(client, bucket, key).await, b"new");
}
