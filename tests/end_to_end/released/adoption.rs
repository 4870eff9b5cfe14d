//! Buckets that a former release has adopted are served in their modes, after which they are named.

use aws_sdk_s3::error::ProvideErrorMetadata;
use serde_json::Value;
use vaultaire_tests::shown;

use super::recording::{assert_same, recorded_objects, sha256};
use super::sites::ADOPTION;
use crate::disk::wait_until;
use crate::objects::{read, write};

const MARKER: &str = ".vaultaire/origin.json";

/// What the store has of the migrating bucket. Three of these objects wait for their deletion.
const AT_THE_STORE: [&str; 6] = [MARKER, "deleted", "moved", "original", "parts", "replaced"];

#[tokio::test(flavor = "multi_thread")]
async fn adopted_buckets_are_served_in_their_modes() {
    for sites in ADOPTION.recordings() {
        let store = sites.start("other");
        let main = sites.start("main");
        assert_same(&shown::everything(&main.client).await, &sites.record);

        let put = main.client.put_object().bucket("read-only").key("new").send().await;
        assert_eq!(put.expect_err("the bucket is read-only").code(), Some("AccessDenied"));

        write(&main.client, "shared", "new", "new").await;
        assert_eq!(read(&store.client, "shared", "new").await, b"new");

        write(&main.client, "own", "new", "new").await;
        assert_eq!(read(&main.client, "own", "new").await, b"new");
        assert_eq!(store.keys("own").await, AT_THE_STORE);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_owned_bucket_recognises_its_marker_and_leaves_the_store() {
    for sites in ADOPTION.recordings() {
        let store = sites.start("other");
        let marker = read(&store.client, "own", MARKER).await;
        let marker: Value = serde_json::from_slice(&marker).expect("JSON");
        assert_eq!(marker["format"], 1, "{marker}");
        assert_eq!(store.keys("own").await, AT_THE_STORE);

        // A cluster deletes objects and marker only if it reads the marker as its own.
        let main = sites.start("main");
        main.run_cli(&["gc", "resume"]);
        main.move_to("own", "", "hot");
        main.run_cli(&["adopt", "finish", "own"]);
        wait_until("emptying the store", || {
            store.run_cli(&["bucket", "info", "own"])["objects"] == 0
        });

        for (key, digest) in recorded_objects(&sites.record, "own") {
            assert_eq!(sha256(&read(&main.client, "own", &key).await), digest, "{key}");
        }
        main.run_cli(&["verify"]);
    }
}
