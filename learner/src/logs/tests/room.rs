//! Tests that reading ends at the first row for which there is no room.

use std::process::Command;

use super::*;
use crate::logs::builder::LogBuilder;
use crate::logs::formats::Format;
use crate::logs::input::FileOpener;
use crate::logs::listings::BUCKETS_MAX;
use crate::logs::read_options::{LogDialect, ReadLimits};

/// The name of a folder for temporary files that does not exist.
const MISSING: &str = "missing-temporary-folder";

/// The text of nine rows, each of which has its number in place of `#`.
fn rows(row: &str, separator: &str) -> String {
    let rows = (1..=9).map(|number| row.replace('#', &number.to_string()));
    rows.collect::<Vec<_>>().join(separator)
}

fn two_buckets() -> ReadLimits {
    ReadLimits { buckets_max: 2, ..ReadLimits::default() }
}

#[test]
fn a_log_has_as_many_buckets_as_an_inventory_at_most() {
    let read = |buckets: usize| {
        let lines: String = (0..buckets).map(|bucket| format!("9,{bucket},k,PUT,1,\n")).collect();
        crate::tests::try_read(&format!("{}\n{lines}", csv::HEADER))
    };
    assert_eq!(read(BUCKETS_MAX).unwrap().names.buckets.len(), BUCKETS_MAX);
    assert!(matches!(read(BUCKETS_MAX + 1), Err(Error::TooManyBuckets { max: BUCKETS_MAX })));
}

#[test]
fn a_log_is_refused_at_the_first_bucket_too_many() {
    let event = r#"{"eventTime": "2026-01-01T00:00:00Z", "eventSource": "s3.amazonaws.com", "eventName": "DeleteObject", "requestParameters": {"bucketName": "b#", "key": "k"}}"#;
    let logs = [
        format!("{}\n{}", csv::HEADER, rows("9,b#,k,PUT,1,", "\n")),
        rows(&line(0, "REST.PUT.OBJECT", "k", 0, 9).replace("photos", "b#"), ""),
        rows(event, "\n"),
        rows(&format!("{{\"Records\": [{event}]}}"), "\n"),
    ];
    for text in logs {
        let folder = Folder::new();
        let input = FileOpener::new(|_| {}).open(&folder.file("log", text.as_bytes())).unwrap();
        let format = Format::of(&input).unwrap();
        let mut builder = LogBuilder::new(format.dialect(), two_buckets());
        let read = format.read_into(input, &mut builder, &mut || {});
        assert!(matches!(read, Err(Error::TooManyBuckets { max: 2 })), "{read:?} of {text}");
        assert_eq!(builder.stats.lines, 2, "{text}");
    }
}

#[test]
fn an_inventory_beside_a_log_is_refused_at_the_first_bucket_too_many() {
    let folder = Folder::new();
    let list = folder.file("list", rows("b#,k,1", "\n").as_bytes());
    let mut builder = LogBuilder::new(LogDialect::Contract, two_buckets());
    let read = inventory::read(&list, None, &mut builder);
    assert!(matches!(read, Err(Error::TooManyBuckets { max: 2 })), "{read:?}");
    assert_eq!(builder.stats.inventory.rows, 3);
}

/// All threads share `TMPDIR`, so the test runs again in a process of its own, which has a missing one.
#[test]
fn an_inventory_is_read_until_a_temporary_file_fails() {
    let temporary = std::env::temp_dir();
    let Some(around) = temporary.parent().filter(|_| temporary.ends_with(MISSING)) else {
        let folder = Folder::new();
        let output = Command::new(std::env::current_exe().unwrap())
            .arg("an_inventory_is_read_until_a_temporary_file_fails")
            .env("TMPDIR", folder.path().join(MISSING))
            .output()
            .unwrap();
        let told = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success() && told.contains(" 1 passed"), "{told}");
        return;
    };
    let listed = |fields: &str| {
        format!("{{\"Versions\": [{}]}}", rows(&format!("{{\"Key\": \"k#\", {fields}}}"), ","))
    };
    let lists = [
        rows("b,k#,1", "\n"),
        rows("2024-03-04 05:06:07          1 k#", "\n"),
        listed("\"Size\": 1"),
        listed("\"Size\": 1, \"IsLatest\": false"),
    ];
    for text in lists {
        let path = around.join("list");
        std::fs::write(&path, &text).unwrap();
        let limits =
            ReadLimits { in_memory_max: 2, spills_unlogged: true, ..ReadLimits::default() };
        let mut builder = LogBuilder::new(LogDialect::Contract, limits);
        let read = inventory::read(&path, None, &mut builder);
        assert!(matches!(read, Err(Error::Temporary { .. })), "{read:?} of {text}");
        assert_eq!(builder.stats.inventory.rows, 3, "{text}");
    }
}
