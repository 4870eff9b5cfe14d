//! What a provider does by itself: lifecycle rules, whose bills are worked out by hand.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::fmt::Write as _;

use vaultaire_proto::prices::calendar::DAY_S;

use crate::options::Options;
use crate::tests::{read, run};

/// 2025-01-01.
const BEGAN_S: u64 = 20_089 * DAY_S;

/// Twenty objects of 10 GiB, half of which are read every twenty days of a year.
#[test]
fn a_lifecycle_rule_makes_what_is_read_dearer() {
    let mut lines = String::new();
    for object in 0..20 {
        writeln!(lines, "{BEGAN_S},data,set/{object:02},PUT,10737418240,").unwrap();
    }
    for day in (20..=360).step_by(20) {
        let at_s = BEGAN_S + day * DAY_S + DAY_S / 2;
        for object in 0..10 {
            writeln!(lines, "{at_s},data,set/{object:02},GET,10737418240,10737418240").unwrap();
        }
    }
    writeln!(lines, "{},data,end,PUT,1,", BEGAN_S + 365 * DAY_S).unwrap();
    let options = Options { allow_archive: false, ..Options::default() };
    let report = run(&read(&lines), &options).report;
    let cents = |nanos: i128| (nanos + 5_000_000) / 10_000_000;
    assert_eq!(cents(report.all_hot.total_nanousd), 5_520);
    let rule = &report.policies["lifecycle-30-90"];
    assert_eq!(cents(rule.total_nanousd), 6_173);
    // 100 GiB are read three times in STANDARD_IA and fourteen times in GLACIER_IR. Neither the
    // transitions nor the end of the log add anything.
    assert_eq!((cents(rule.by_kind.storage), cents(rule.by_kind.retrieval)), (1_673, 4_500));
    assert_eq!(rule.by_kind.early_delete, 0);
    assert_eq!(cents(report.policies["idle-30-90"].total_nanousd), 3_697);
}
