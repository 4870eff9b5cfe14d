//! The safety mass-deletion guard as an operator sees it. A node that may delete almost nothing reports held
//! deletions, and carries them out once it is told to.

use std::path::Path;

use serde_json::Value;

use crate::console::{CommandResult, run, vaultaire};
use crate::disk::{blobs_below, wait_until};
use crate::node;
use crate::objects::{read, write};

const SIZE: usize = 5000;

/// Almost nothing may be deleted.
const GC: &str = "drain = \"0s\"\nbrake_percent = 0\nbrake_floor = \"0B\"";

fn on(folder: &Path, line: &[&str]) -> CommandResult {
    let mut command = vaultaire(line);
    command.arg("--data-dir").arg(folder.join("data"));
    run(command)
}

fn backend(folder: &Path) -> Value {
    on(folder, &["backend", "list", "--json"]).done().json()["backends"][0].clone()
}

fn blobs(folder: &Path) -> usize {
    blobs_below(folder).iter().filter(|blob| blob.bytes.len() >= SIZE).count()
}

#[tokio::test(flavor = "multi_thread")]
async fn deletions_over_the_allowance_wait_for_an_operator() {
    let folder = tempfile::tempdir().expect("a temporary directory can be made");
    let folder = folder.path();
    let mut command = vaultaire(&["server", "--json", "--config"]);
    command.arg(node::configure(folder, ("data", "blobs"), GC));
    let (_node, client) = node::start(command, folder);
    for _ in 0..4 {
        write(&client, "data", "k", vec![7; SIZE]).await;
    }
    wait_until("the brake", || !backend(folder)["held_deletions"].is_null());
    let shown = backend(folder);
    let held = &shown["held_deletions"];
    assert_eq!((&held["shards"], &held["allowed_bytes"]), (&1.into(), &0.into()), "{shown}");
    assert_eq!(held["deleted_bytes"], SIZE, "one that is larger than the allowance goes: {shown}");
    assert!(shown["released_until_ms"].is_null(), "{shown}");
    assert_eq!(blobs(folder), 3);
    for line in [["backend", "list"].as_slice(), &["status"]] {
        let text = on(folder, line).done().stdout;
        let words = text.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(words.contains("guard blocks deletions in 1 shard(s)"), "{text}");
        assert!(words.contains("`vaultaire backend allow-deletions disk`"), "{text}");
    }
    let log = std::fs::read_to_string(folder.join("log")).expect("a log");
    assert_eq!(log.matches("deletions are held").count(), 1, "{log}");

    on(folder, &["backend", "allow-deletions", "tape"])
        .refused(1, &["tape", "vaultaire backend list"]);
    assert!(!backend(folder)["held_deletions"].is_null());
    let released = on(folder, &["backend", "allow-deletions", "disk", "--json"]).done().json();
    assert_eq!(released["name"], "disk");
    assert!(released["released_until_ms"].as_u64().is_some_and(|ms| ms > 0), "{released}");
    wait_until("what was held", || blobs(folder) == 1);
    let shown = backend(folder);
    assert!(shown["held_deletions"].is_null() && shown["released_until_ms"].is_u64(), "{shown}");
    let text = on(folder, &["backend", "allow-deletions", "disk"]).done().stdout;
    assert!(text.contains("guard is suspended on backend disk until"), "{text}");
    assert_eq!(read(&client, "data", "k").await, vec![7; SIZE], "what is alive stays");
}
