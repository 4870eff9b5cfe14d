//! Objects that are older than the log: most of what can be saved is in them, and the log shows
//! nothing of how they came to be there.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::fmt::Write as _;
use std::io::Write as _;

use vaultaire_proto::prices::calendar::DAY_S;

use crate::logs::{Log, csv, files};
use crate::options::Options;
use crate::report::Report;
use crate::tests::run;

/// 2025-01-01.
const BEGAN_S: u64 = 20_089 * DAY_S;

/// Reads a log with an inventory beside it.
pub fn read_with_inventory(log: &str, inventory: &str) -> Log {
    let file = |text: &str| {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        file.write_all(text.as_bytes()).unwrap();
        file
    };
    let (log, inventory) = (file(&format!("{}\n{log}", csv::HEADER)), file(inventory));
    files::read(log.path(), Some(inventory.path()), |_| {}).unwrap()
}

/// The share of the cost in the hot tier that a policy saves.
fn saving(report: &Report, policy: &str) -> f64 {
    let hot = report.all_hot.total_nanousd as f64;
    1.0 - report.policies[policy].total_nanousd as f64 / hot
}

/// A terabyte of films that nobody watches, beside one that is watched every day.
fn films(written: &str) -> Report {
    let mut log = String::new();
    for day in 0..365 {
        let at_s = BEGAN_S + day * DAY_S + 5;
        writeln!(log, "{at_s},media,today.mp4,GET,1000000000,1000000000").unwrap();
    }
    let mut inventory = "Bucket,Key,Size,LastModifiedDate\n".to_owned();
    for film in 0..10 {
        writeln!(inventory, "media,archive/film{film}.mov,107374182400,{written}").unwrap();
    }
    let options = Options { allow_archive: false, ..Options::default() };
    run(&read_with_inventory(&log, &inventory), &options).report
}

#[test]
fn what_is_old_is_saved_on_like_what_is_newer() {
    let (old, newer) = (films("2023-03-01T10:00:00.000Z"), films("2024-06-01T10:00:00.000Z"));
    let simple = saving(&old, "idle-30-90");
    for (policy, least) in [("break-even", 0.99), ("adaptive-ttl", 0.8), ("guarded", 0.8)] {
        let (of_old, of_newer) = (saving(&old, policy), saving(&newer, policy));
        assert!(of_old >= of_newer - 1e-6, "{policy}: {of_old:.3} and {of_newer:.3}");
        assert!(of_old >= least * simple, "{policy}: {of_old:.3} of {simple:.3}");
    }
}

/// Twenty objects of a cache are read all the time, and the others never.
#[test]
fn what_old_objects_did_is_learnt_from() {
    let mut log = String::new();
    for read in 0..3_650_u64 {
        // Spreads the reads over the twenty objects without any order that could be learnt.
        let (at_s, object) = (BEGAN_S + read * DAY_S / 10 + 99, (read * read / 7 + read) % 20);
        writeln!(log, "{at_s},cache,{object:03},GET,2097152,2097152").unwrap();
    }
    let mut inventory = "Bucket,Key,Size,LastModifiedDate\n".to_owned();
    for object in 0..400 {
        writeln!(inventory, "cache,{object:03},2097152,2023-03-01T10:00:00.000Z").unwrap();
    }
    let options = Options {
        charge_from_s: Some(BEGAN_S + 160 * DAY_S),
        policies: vec!["learned".to_owned(), "idle-30-90".to_owned()],
        allow_archive: false,
        ..Options::default()
    };
    let report = run(&read_with_inventory(&log, &inventory), &options).report;
    let (learned, simple) = (saving(&report, "learned"), saving(&report, "idle-30-90"));
    assert!(learned > simple - 0.02, "{learned:.3} of {simple:.3}");
}

/// With so few folders, a network may be calibrated on those alone that are read.
#[test]
fn busy_folders_do_not_keep_dead_ones_hot() {
    const FIRST_DAY: u64 = 20_724;
    let folders = [
        ("archive", 240, 40_u64 << 30, None),
        ("backups", 120, 50 << 30, None),
        ("reports", 60, 10 << 30, Some(45)),
        ("site", 20, 5 << 30, Some(1)),
        ("thumbnails", 200, 20_000, None),
    ];
    let (mut log, mut inventory) = (String::new(), "Bucket,Key,Size,LastModifiedDate\n".to_owned());
    for (folder, count, size, every) in folders {
        for number in 0..count {
            let object = format!("company-data,{folder}/{number:03}");
            writeln!(inventory, "{object},{size},2025-11-22T08:51:44.000Z").unwrap();
            let is_read = |day: &u64| every.is_some_and(|days| (day + number).is_multiple_of(days));
            for day in (FIRST_DAY..FIRST_DAY + 98).filter(is_read) {
                writeln!(log, "{},{object},GET,{size},{size}", day * DAY_S + DAY_S / 2).unwrap();
            }
        }
    }
    let log = read_with_inventory(&log, &inventory);
    for day in 90..93 {
        let options = Options {
            charge_from_s: Some((FIRST_DAY + day) * DAY_S),
            policies: vec!["learned".to_owned()],
            allow_archive: false,
            seed: 1,
            ..Options::default()
        };
        let moved = run(&log, &options).report.policies["learned"].transitions;
        assert!(moved >= 360, "{moved} objects move after {day} days");
    }
}
