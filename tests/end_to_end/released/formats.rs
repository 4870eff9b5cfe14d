//! Packed, compressed and encrypted objects of former releases can be read, moved and deleted.
//! Their keys have the form `TIER/LAYOUT/ENCRYPTION/NAME`.

use std::ops::Range;

use bytes::Bytes;
use serde_json::Value;
use vaultaire_tests::shown;

use super::recording::{assert_same, recorded_objects, sha256};
use super::sites::{FORMATS, Site};
use crate::disk::{blobs_below, wait_until};
use crate::objects::{read, write};

const BUCKETS: [&str; 2] = ["raw", "compressed"];

/// Where an encrypted frame, a compressed frame, a part and the 64th compressed frame end.
const BOUNDARIES: [usize; 4] = [16 << 10, 256 << 10, 5 << 20, 16 << 20];

#[tokio::test(flavor = "multi_thread")]
async fn every_format_is_read_whole_and_in_ranges() {
    for sites in FORMATS.recordings() {
        let _store = sites.start("other");
        let main = sites.start("main");

        let mut found = shown::everything(&main.client).await;
        found.extend(shown::complete_uploads(&main.client).await);
        assert_same(&found, &sites.record);

        for bucket in BUCKETS {
            for (key, digest) in recorded_objects(&sites.record, bucket) {
                assert_bytes(&main, bucket, &key, &digest).await;
            }
        }
        main.run_cli(&["verify"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_format_moves_to_another_tier_and_empty_packs_are_deleted() {
    for sites in FORMATS.recordings() {
        let _store = sites.start("other");
        let main = sites.start("main");

        for bucket in BUCKETS {
            assert!(is_packed(&main, bucket, "cold/packed/sse-kms/object"));
            assert!(is_packed(&main, bucket, "cloud/packed/sse-kms/object"));

            main.move_to(bucket, "cloud/", "hot");
            main.move_to(bucket, "cold/", "cloud");
            main.move_to(bucket, "hot/", "cloud");
            assert!(is_packed(&main, bucket, "hot/packed/sse-kms/object"), "packing is still on");
        }
        wait_until("deleting empty packs", || blobs_below(&sites.path("main/cold")).is_empty());

        for bucket in BUCKETS {
            for (key, digest) in recorded_objects(&sites.record, bucket) {
                assert_bytes(&main, bucket, &key, &digest).await;
            }
        }
        main.run_cli(&["verify"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn erasing_a_member_of_a_pack_keeps_the_others() {
    let erased = ["hot/packed/clear/object", "cold/packed/clear/object"];

    for sites in FORMATS.recordings() {
        // An object begins with its key and its offset.
        let is_stored = |key: &str| {
            let start = format!("{key} at 0{:100}", "");
            let blobs = blobs_below(&sites.path("main"));
            blobs.iter().any(|blob| String::from_utf8_lossy(&blob.bytes).contains(&start))
        };
        assert!(erased.into_iter().all(is_stored));

        let _store = sites.start("other");
        let main = sites.start("main");
        for key in erased {
            main.client.delete_object().bucket("raw").key(key).send().await.expect("DELETE");
        }
        main.run_cli(&["bucket", "packing", "raw", "--erase-within", "1s"]);
        wait_until("erasing the members", || !erased.into_iter().any(is_stored));

        for (key, digest) in recorded_objects(&sites.record, "raw") {
            if !erased.contains(&key.as_str()) {
                assert_bytes(&main, "raw", &key, &digest).await;
            }
        }
        main.run_cli(&["verify"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bucket_still_compresses_new_objects() {
    for sites in FORMATS.recordings() {
        let _store = sites.start("other");
        let main = sites.start("main");
        let compression_saved_bytes = || {
            let info = main.run_cli(&["bucket", "info", "compressed"]);
            info["spared_bytes"].as_u64().expect("a number")
        };

        let before = compression_saved_bytes();
        assert!(before > 25 << 20, "the long and the multipart objects are compressed: {before}");

        let body = vec![b'x'; 100_000];
        write(&main.client, "compressed", "new", body.clone()).await;
        assert!(read(&main.client, "compressed", "new").await == body);
        assert!(compression_saved_bytes() > before);
    }
}

fn is_packed(site: &Site, bucket: &str, key: &str) -> bool {
    site.run_cli(&["explain", &format!("s3://{bucket}/{key}")])["pack"] != Value::Null
}

/// Compares the whole object with its recorded SHA-256, and ranges with the whole.
async fn assert_bytes(site: &Site, bucket: &str, key: &str, digest: &str) {
    let whole = get(site, bucket, key, None).await;
    assert_eq!(sha256(&whole), digest, "{bucket}/{key}");

    let size = whole.len();
    let crossed = BOUNDARIES.into_iter().filter(|boundary| *boundary < size);
    let ranges = crossed.map(|boundary| boundary - 100..size.min(boundary + 100));
    let ends = [1..size.min(100), size.saturating_sub(100)..size];

    for range in ranges.chain(ends).filter(|range| !range.is_empty()) {
        let found = get(site, bucket, key, Some(&range)).await;
        assert_eq!(found, whole.slice(range.clone()), "{bucket}/{key} {range:?}");
    }
}

async fn get(site: &Site, bucket: &str, key: &str, range: Option<&Range<usize>>) -> Bytes {
    let header = range.map(|range| format!("bytes={}-{}", range.start, range.end - 1));
    let answer = shown::get_object(&site.client, bucket, key).set_range(header).send().await;
    let answer = answer.unwrap_or_else(|error| panic!("{bucket}/{key} {range:?}: {error:?}"));

    answer.body.collect().await.expect("a body").into_bytes()
}
