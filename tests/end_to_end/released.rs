//! Data of former releases opens with this one: S3 shows the same, only garbage is deleted, and new
//! writes work. Their commands, fields and metrics are still there. `released/README.md` explains how
//! all this was recorded. The modules test the recordings of single features.

mod access;
mod adoption;
mod backups;
mod blobs;
mod disk_lists;
mod etags;
mod formats;
mod identities;
mod joined;
mod metering;
mod migration;
mod recording;
mod regions;
mod sites;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use aws_sdk_s3::Client;
use serde_json::Value;
use tempfile::TempDir;
use vaultaire_tests::cluster::Cluster;
use vaultaire_tests::server::{Options, Server};
use vaultaire_tests::shown;

use self::recording::{RELEASED, assert_same, confirm_time, releases, unpack};
use crate::console::{on, run, vaultaire};
use crate::disk;
use crate::objects::{read, write};

const COLLECTED_MAX: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

struct ReleasedData {
    folder: PathBuf,
    /// The number of blobs before anything ran.
    blobs: u64,
    /// The file with everything that S3 showed.
    record: PathBuf,
}

/// The recorded data of this kind from all releases, each unpacked into its own folder.
fn released_data(kind: &str) -> Vec<(TempDir, ReleasedData)> {
    let mut kept = Vec::new();
    for release in releases() {
        let unpacked = unpack(&release.join(format!("{kind}.tar.gz")));
        let folder = unpacked.path().to_owned();
        let (record, blobs) = (release.join(format!("{kind}.jsonl")), blobs_below(&folder));
        kept.push((unpacked, ReleasedData { folder, blobs, record }));
    }
    assert!(!kept.is_empty(), "no release has left anything in {RELEASED}");
    kept
}

/// The number of blob files, including garbage.
fn blobs_below(folder: &Path) -> u64 {
    disk::blobs_below(folder).len() as u64
}

/// Waits until all garbage is deleted, so that later checks also cover what should remain.
fn wait_until_collected(kept: &ReleasedData, ask: &dyn Fn(&[&str]) -> Value) {
    let deadline = Instant::now() + COLLECTED_MAX;
    loop {
        let referred = ask(&["verify", "--no-checksums"])["blobs"].as_u64().expect("a number");
        let (record, left) = (kept.record.display(), blobs_below(&kept.folder));
        assert!(referred < kept.blobs, "{record}: there was no garbage");
        if left == referred {
            return;
        }
        assert!(Instant::now() < deadline, "{record}: {left} blobs, {referred} are referred to");
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Writes and reads an object in every bucket.
async fn assert_accepts_writes(client: &Client) {
    let buckets = client.list_buckets().send().await.expect("the buckets");
    for bucket in buckets.buckets().iter().filter_map(|bucket| bucket.name()) {
        write(client, bucket, "new", b"new").await;
        assert_eq!(read(client, bucket, "new").await, b"new", "{bucket}");
    }
}

async fn assert_unchanged(client: &Client, kept: &ReleasedData, ask: &dyn Fn(&[&str]) -> Value) {
    wait_until_collected(kept, ask);
    let mut found = shown::everything(client).await;
    found.extend(shown::complete_uploads(client).await);
    assert_same(&found, &kept.record);
    assert_accepts_writes(client).await;
    ask(&["verify"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_of_a_former_release_is_the_same() {
    for (unpacked, kept) in released_data("cluster") {
        let cluster = Cluster::reopen(unpacked);
        confirm_time(&cluster.node(2).data_dir);
        let ask = |line: &[&str]| cluster.run_cli(2, line);
        // Node 3 has missed the most log entries.
        assert_unchanged(&cluster.client(3), &kept, &ask).await;
        ask(&["cluster", "compare"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_of_a_former_release_is_the_same() {
    for (unpacked, kept) in released_data("node") {
        let data_dir = Some(unpacked.path().join("data"));
        let server = Server::start(Options { data_dir, ..Options::default() });
        confirm_time(server.data_dir());
        let ask = |line: &[&str]| on(&server, &[line, &["--json"]].concat()).done().json();
        assert_unchanged(&server.client(), &kept, &ask).await;
    }
}

#[test]
fn what_a_former_release_offered_is_still_offered() {
    let mut script = Command::new(Path::new(RELEASED).join("interface"));
    script.arg(vaultaire(&[]).get_program());
    let offered = run(script).done().stdout;
    let records = releases().map(|release| release.join("interface.txt"));
    let recorded: String = records.filter_map(|path| std::fs::read_to_string(path).ok()).collect();
    assert!(recorded.lines().count() > 1000, "no release has recorded its interface");
    let offered: BTreeSet<&str> = offered.lines().collect();
    let unlisted: BTreeSet<&str> =
        recorded.lines().filter(|line| !offered.contains(line)).collect();
    let missing: Vec<&str> = unlisted.into_iter().filter(|line| !is_accepted(line)).collect();
    assert!(missing.is_empty(), "{missing:#?}");
}

/// Whether the program accepts a recorded flag or variable. Help omits aliases, so this parses them.
fn is_accepted(line: &str) -> bool {
    let words: Vec<&str> = line.split(' ').collect();
    let [kind @ ("flag" | "variable"), "vaultaire", path @ .., name] = words.as_slice() else {
        return false;
    };

    // An unknown subcommand can pass as an argument, as in `adopt BUCKET`. The usage is then shorter.
    let help = run(vaultaire(&[path, &["-h"]].concat())).stdout;
    let usage = help.split_once("Usage: vaultaire").map_or("", |(_, usage)| usage);
    let is_command = |word: &&str| word.starts_with(char::is_lowercase);
    if usage.is_empty() || usage.split_whitespace().take_while(is_command).count() != path.len() {
        return false;
    }
    if *kind == "variable" {
        return help.contains(&format!("[env: {name}="));
    }

    // With `--help`, the command does not run. An error about the value proves that the flag exists.
    let ended = run(vaultaire(&[path, &[*name, "--help"]].concat()));
    let value_errors = ["a value is required for", "invalid value '--help'"];
    ended.code == 0 || value_errors.iter().any(|error| ended.stderr.contains(error))
}

#[test]
fn an_interface_that_does_not_exist_is_not_taken_for_an_alias() {
    for line in [
        "flag vaultaire keys export --unknown",
        "flag vaultaire keys unknown --json",
        "flag vaultaire adopt unknown --json",
        "variable vaultaire keys export VAULTAIRE_UNKNOWN",
        "metric vaultaire_unknown gauge",
    ] {
        assert!(!is_accepted(line), "{line}");
    }
}
