//! Deleted, replaced and abandoned bytes leave the disk after their grace period, and no others.

use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::Value;
use vaultaire_tests::server::{Options, Server};

use crate::console::{on, texts};
use crate::disk::{UNPACKED_BYTES, files_below, wait_until};
use crate::objects::{read, write};
use crate::surfaces::get;

fn quick() -> Options {
    let extra_args =
        ["--upload-grace", "1s", "--drain", "1s", "--resweep", "never"].map(str::to_owned);
    Options { extra_args: extra_args.into(), ..Options::default() }
}

fn bytes_below(folder: &Path) -> u64 {
    files_below(folder).iter().map(|(_, metadata)| metadata.len()).sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn replaced_and_deleted_bytes_are_collected() {
    const SIZE: usize = 300_000;
    let server = Server::start(quick());
    let (client, bucket) = (server.client(), server.bucket());
    for round in 0..4_u8 {
        for key in ["kept", "gone"] {
            write(&client, bucket, key, vec![round; SIZE]).await;
        }
    }
    client.delete_object().bucket(bucket).key("gone").send().await.expect("DELETE");
    let hot = server.data_dir().join("backends").join("hot");
    assert!(bytes_below(&hot) > SIZE as u64);
    wait_until("garbage collection", || bytes_below(&hot) < 2 * SIZE as u64);
    assert!(read(&client, bucket, "kept").await == vec![3; SIZE]);
    let verified = on(&server, &["verify", "--json"]).done().json();
    assert_eq!((&verified["objects"], &verified["ok"]), (&1.into(), &true.into()), "{verified}");
}

#[tokio::test(flavor = "multi_thread")]
async fn bytes_of_a_killed_life_that_no_row_knows_are_swept() {
    let mut server = Server::start(quick());
    write(&server.client(), server.bucket(), "kept", vec![7; UNPACKED_BYTES]).await;
    server.kill();
    let hot = server.data_dir().join("backends").join("hot");
    let known = newest_file(&hot).expect("the blob of the PUT");
    let orphan = known.with_file_name(sibling(&known));
    std::fs::copy(&known, &orphan).expect("a file can be copied");
    let server = server.restart();
    wait_until("the sweep", || !orphan.exists());
    assert!(known.exists());
    let verified = on(&server, &["verify", "--json"]).done().json();
    assert_eq!((&verified["objects"], &verified["unswept"]), (&1.into(), &0.into()), "{verified}");
}

#[tokio::test]
async fn verify_finds_lost_and_damaged_bytes() {
    let server = Server::start(Options::default());
    let hot = server.data_dir().join("backends").join("hot");
    let mut blobs = Vec::new();
    for key in ["sound", "lost", "damaged"] {
        write(&server.client(), server.bucket(), key, vec![7; UNPACKED_BYTES]).await;
        blobs.push(newest_file(&hot).expect("the blob of the PUT"));
        // The newest file is found by its time of modification.
        std::thread::sleep(Duration::from_millis(20));
    }
    let sound = on(&server, &["verify", "--json"]).done().json();
    assert_eq!(sound["checked_bytes"], 3 * UNPACKED_BYTES, "{sound}");
    std::fs::remove_file(&blobs[1]).expect("a file can be removed");
    let mut bytes = std::fs::read(&blobs[2]).expect("a blob");
    bytes[100] ^= 1;
    std::fs::write(&blobs[2], bytes).expect("a blob can be damaged");
    let found = on(&server, &["verify", "--json"]);
    assert_eq!(found.code, 1, "{found:?}");
    let found = found.json();
    let counts =
        |found: &Value| ["dangling", "checksum_mismatches"].map(|kind| found[kind].clone());
    assert_eq!(counts(&found), [1, 1], "{found}");
    let mut keys = texts(&found["findings"], "object_key");
    keys.sort_unstable();
    assert_eq!(keys, ["damaged", "lost"]);

    // A check of the sizes reads nothing, but does not call a copy healthy that is known to be damaged.
    let quick = on(&server, &["verify", "--json", "--no-checksums"]).json();
    assert_eq!(quick["checked_bytes"], 0, "{quick}");
    assert_eq!(counts(&quick), [1, 1], "{quick}");
}

/// The newest file that is as large as an object.
fn newest_file(folder: &Path) -> Option<PathBuf> {
    let blobs = files_below(folder)
        .into_iter()
        .filter(|(_, metadata)| metadata.len() >= UNPACKED_BYTES as u64);
    blobs.max_by_key(|(_, metadata)| metadata.modified().ok()).map(|(path, _)| path)
}

/// The name of another blob in the same epoch, as an interrupted upload would leave it.
fn sibling(blob: &Path) -> String {
    let name = blob.file_name().and_then(|name| name.to_str()).expect("blob names are text");
    let (stem, seq) = name.rsplit_once(|last: char| !last.is_ascii_digit()).unwrap_or(("", name));
    let separator = &name[stem.len()..name.len() - seq.len()];
    let seq: u64 = seq.parse().expect("a blob name ends in its number");
    format!("{stem}{separator}{}", seq + 1_000)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pause_keeps_every_byte_until_it_is_lifted() {
    const SIZE: usize = 300_000;
    // With this grace period no epoch is swept, so only the collector can notice the pause.
    let extra_args = ["--drain", "1s", "--upload-grace", "1h"].map(str::to_owned);
    let server = Server::start(Options { extra_args: extra_args.into(), ..Options::default() });
    let (client, bucket) = (server.client(), server.bucket());
    write(&client, bucket, "gone", vec![7; SIZE]).await;
    let paused = on(&server, &["gc", "pause", "--json"]).done().json();
    assert!(paused["deletions_paused_since_ms"].as_u64() > Some(0), "{paused}");
    client.delete_object().bucket(bucket).key("gone").send().await.expect("DELETE");
    // The collector has found the garbage and left it.
    let metrics = || get(server.ready("http_url"), "/metrics").1;
    wait_until("the end of the drain", || metrics().contains("vaultaire_gc_paused 1"));
    let hot = server.data_dir().join("backends").join("hot");
    assert!(bytes_below(&hot) >= SIZE as u64);
    let info = on(&server, &["info"]).done().stdout;
    assert!(info.contains("vaultaire cluster gc resume"), "{info}");
    on(&server, &["gc", "resume"]).done();
    wait_until("garbage collection", || bytes_below(&hot) < SIZE as u64);
    assert!(metrics().contains("vaultaire_gc_paused 0"));
}
