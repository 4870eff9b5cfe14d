//! Finds and unpacks the recordings of releases, and compares with what they showed.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use ring::digest;
use serde_json::Value;
use tempfile::TempDir;
use vaultaire_cluster::runtime::clock::SystemClock;
use vaultaire_proto::Clock;
use vaultaire_proto::prices::calendar::{DAY_S, Date};

use crate::console::{run, vaultaire};

pub const RELEASED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/released");

pub fn releases() -> impl Iterator<Item = PathBuf> {
    let entries = std::fs::read_dir(RELEASED).expect("the folder of releases");
    let paths = entries.map(|entry| entry.expect("an entry").path());
    paths.filter(|path| path.is_dir() && !path.ends_with("__pycache__"))
}

pub fn unpack(archive: &Path) -> TempDir {
    let folder = tempfile::tempdir().expect("a temporary directory can be made");
    let mut tar = Command::new("tar");
    tar.args(["--extract", "--gzip", "--no-same-owner", "--file"]).arg(archive);
    tar.args(["--xattrs", "--xattrs-include=user.vaultaire"]);
    let status = tar.arg("--directory").arg(folder.path()).status().expect("tar is installed");
    assert!(status.success(), "{}: {status}", archive.display());
    folder
}

/// Whether all recorded fields are unchanged. Additional ones are allowed.
fn has(found: &Value, recorded: &Value) -> bool {
    match (found, recorded) {
        (Value::Object(found), Value::Object(recorded)) => recorded
            .iter()
            .all(|(name, recorded)| found.get(name).is_some_and(|found| has(found, recorded))),
        _ => found == recorded,
    }
}

pub fn assert_same(found: &[Value], record: &Path) {
    let name = record.display();
    let lines = std::fs::read_to_string(record).unwrap_or_else(|error| panic!("{name}: {error}"));
    for (found, line) in found.iter().zip(lines.lines()) {
        let recorded = serde_json::from_str(line).expect("a record has lines of JSON");
        assert!(has(found, &recorded), "{name}: this is shown:\n{found}\nand this was:\n{line}");
    }
    assert_eq!(found.len(), lines.lines().count(), "{name}");
}

/// A week after its release, data has rested so long that a node without NTP distrusts its clock, and no
/// garbage becomes due. This does what the node then asks of its operator.
pub fn confirm_time(data_dir: &Path) {
    let today = Date::of_day(SystemClock.now().0 / 1000 / DAY_S).to_string();
    let mut command = vaultaire(&["cluster", "confirm-time", &today, "--data-dir"]);
    command.arg(data_dir);
    let ended = run(command);
    assert!(
        ended.code == 0 || ended.stderr.contains("time is already confirmed"),
        "{}",
        ended.stderr
    );
}

/// The recorded SHA-256 of each current object of a bucket, by key.
pub fn recorded_objects(record: &Path, bucket: &str) -> BTreeMap<String, String> {
    let lines = std::fs::read_to_string(record).expect("a record");

    let mut objects = BTreeMap::new();
    for line in lines.lines() {
        let shown: Value = serde_json::from_str(line).expect("a record has lines of JSON");
        if shown["bucket"] == bucket && shown["latest"] == true && shown["marker"].is_null() {
            objects.insert(text(&shown, "key").to_owned(), text(&shown, "sha256").to_owned());
        }
    }

    assert!(!objects.is_empty(), "{} has no object in {bucket}", record.display());
    objects
}

pub fn text<'a>(value: &'a Value, field: &str) -> &'a str {
    value[field].as_str().unwrap_or_else(|| panic!("{field} is not a text in {value}"))
}

pub fn rows(list: &Value) -> &[Value] {
    let rows = list.as_array().expect("a list");
    assert!(!rows.is_empty(), "the list is empty");
    rows
}

pub fn sha256(bytes: &[u8]) -> String {
    hex::encode(digest::digest(&digest::SHA256, bytes))
}
