//! Bills of objects that are not in the hot tier today: what is paid for them, and what policies do
//! with them from there.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::fmt::Write as _;

use proptest::prelude::*;
use vaultaire_proto::prices::books;
use vaultaire_proto::prices::calendar::DAY_S;

use crate::advice::Advice;
use crate::logs::Log;
use crate::options::Options;
use crate::report::Report;
use crate::tests::old_objects::read_with_inventory;
use crate::tests::{ROUNDING_MAX, run};

/// 2025-01-01.
const BEGAN_S: u64 = 20_089 * DAY_S;

const HEADER: &str = "Bucket,Key,Size,LastModifiedDate,StorageClass\n";

/// A terabyte of old films in one class, beside a new one that is read once in a year.
fn log_of_films(class: &str) -> Log {
    let log = format!(
        "{BEGAN_S},media,today.mp4,PUT,1000000000,\n{},media,today.mp4,GET,1000000000,1000000000\n",
        BEGAN_S + 365 * DAY_S
    );
    let mut inventory = HEADER.to_owned();
    for film in 0..10 {
        let written = "2023-03-01T10:00:00.000Z";
        writeln!(inventory, "media,archive/film{film}.mov,107374182400,{written},{class}").unwrap();
    }
    read_with_inventory(&log, &inventory)
}

fn films(class: &str, policies: &[&str]) -> Report {
    let policies = policies.iter().map(|name| (*name).to_owned()).collect();
    let options = Options { policies, allow_archive: false, ..Options::default() };
    run(&log_of_films(class), &options).report
}

fn advice(log: &Log) -> Advice {
    Advice::of_log(log, &books::builtin(), &Options::default()).unwrap()
}

fn cents(nanos: i128) -> i128 {
    (nanos + 5_000_000).div_euclid(10_000_000)
}

#[test]
fn what_is_in_an_archive_costs_what_an_archive_does() {
    let report = films("DEEP_ARCHIVE", &["idle-30-90", "intelligent-tiering", "lifecycle-30-90"]);
    assert_eq!(cents(report.today.total_nanousd), 1_214);
    assert_eq!(cents(report.all_hot.total_nanousd), 27_626);
    assert!(report.optimum.total_nanousd <= report.today.total_nanousd);
    // No rule takes the films out of the archive, and the new one costs cents.
    for (name, saving) in &report.savings {
        let is_hot = name == "all_hot";
        assert!(is_hot || cents(saving.total_nanousd).abs() < 30, "{name}: {saving:?}");
    }
    assert!(report.savings["all_hot"].year_nanousd < -260_000_000_000);
    let advice = advice(&log_of_films("DEEP_ARCHIVE"));
    assert_eq!((advice.known_classes, advice.unpriced_classes.len()), (10, 0));
    assert_eq!(advice.logged.unwrap().today, report.today);
}

/// In Intelligent-Tiering, a gigabyte of infrequent access costs $0.0105 a month more for 30 days, the
/// same until day 90, and $0.0085 less from then on. Lifecycle rules move it without reading it.
#[test]
fn intelligent_tiering_pays_back_late_for_what_is_in_infrequent_access() {
    let report = films("STANDARD_IA", &["intelligent-tiering"]);
    assert_eq!(report.policies["intelligent-tiering"].by_kind.retrieval, 0);
    let saving = report.savings["intelligent-tiering"];
    // 1,000 GiB for 30 days of January.
    assert_eq!(cents(saving.behind_most_nanousd), 1_016);
    // From 2 April on, $0.28 a day; the new film saves some cents too.
    assert_eq!(saving.pays_back_after_days, Some(126));
    assert!(saving.year_nanousd > 0, "{saving:?}");
}

#[test]
fn a_class_that_the_book_lacks_is_told() {
    let warnings = advice(&log_of_films("EXPRESS_ONEZONE")).warnings().join("\n");
    let told = "10 objects are in EXPRESS_ONEZONE, which aws-us-east-1 does not have; they are priced as in STANDARD";
    assert!(warnings.contains(told), "{warnings}");
    let reduced = films("REDUCED_REDUNDANCY", &["stay"]);
    assert_eq!(reduced.today.total_nanousd, reduced.all_hot.total_nanousd);
    assert!(
        advice(&log_of_films("REDUCED_REDUNDANCY"))
            .warnings()
            .join("\n")
            .contains("priced as in STANDARD")
    );
}

#[test]
fn noncurrent_versions_are_priced_where_they_are() {
    let log = format!("{BEGAN_S},media,a.mov,GET,107374182400,\n");
    let row = |version: &str, is_latest: bool, class: &str| {
        format!("media,a.mov,{version},{is_latest},107374182400,2023-03-01T10:00:00.000Z,{class}\n")
    };
    let inventory = "Bucket,Key,VersionId,IsLatest,Size,LastModifiedDate,StorageClass\n".to_owned()
        + &row("v3", true, "STANDARD")
        + &row("v2", false, "STANDARD")
        + &row("v1", false, "Deep_Archive");
    let former = advice(&read_with_inventory(&log, &inventory)).noncurrent_versions.all;
    assert_eq!((former.versions, former.bytes), (2, 2 * 107_374_182_400));
    // 100 GiB at 0.023 dollars and 100 GiB at 0.00099.
    // An archived object has 40 KiB of overhead.
    assert_eq!(former.month_nanousd / 1_000, 2_300_000 + 99_000);
}

#[test]
fn a_short_log_says_how_long_it_should_be() {
    let log = |days: u64| format!("9,b,k,PUT,50000000,\n{},b,k,GET,,\n", 9 + days * DAY_S);
    let options =
        Options { policies: vec!["stay".to_owned()], allow_archive: false, ..Options::default() };
    let told = |days| run(&crate::tests::read(&log(days)), &options).report.warnings().join("\n");
    assert!(told(20).contains("21 days are too short for a conclusion"), "{}", told(20));
    assert!(told(20).contains("180 days show what they save"), "{}", told(20));
    assert_eq!(told(180), "");
}

/// Objects in any class, and accesses to them.
fn worlds() -> impl Strategy<Value = (String, String)> {
    let classes =
        ["STANDARD", "STANDARD_IA", "INTELLIGENT_TIERING", "GLACIER_IR", "GLACIER", "SNOW"];
    let listed = (0..classes.len(), 0_u64..900, 1_u64..2_000_000_000);
    let access = (0..300 * DAY_S, 0_usize..8, 0_usize..6, 1_u64..2_000_000_000);
    let all = (prop::collection::vec(listed, 8), prop::collection::vec(access, 1..60));
    all.prop_map(move |(listed, mut accesses)| {
        let (mut log, mut inventory) = (String::new(), HEADER.to_owned());
        for (object, (class, age, size)) in listed.iter().enumerate() {
            let date = vaultaire_proto::prices::calendar::Date::of_day(20_089 - age);
            let written = format!("{date}T10:00:00.000Z");
            writeln!(inventory, "b,{object},{size},{written},{}", classes[*class]).unwrap();
        }
        accesses.sort_unstable();
        for (at, object, operation, size) in accesses {
            let name = ["PUT", "GET", "GET", "GET", "GET", "DELETE"][operation];
            writeln!(log, "{},b,{object},{name},{size},", BEGAN_S + at).unwrap();
        }
        (log, inventory)
    })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn nothing_is_cheaper_than_the_optimum_wherever_objects_are((log, inventory) in worlds(), archives in any::<bool>()) {
        let options = Options { allow_archive: archives, ..Options::default() };
        let report = run(&read_with_inventory(&log, &inventory), &options).report;
        let least = report.optimum.total_nanousd;
        prop_assert!(report.today.total_nanousd + ROUNDING_MAX >= least, "today");
        for (name, bill) in &report.policies {
            prop_assert!(bill.total_nanousd + ROUNDING_MAX >= least, "{name}: {report:#?}");
        }
        // Whatever is forecast, the guard loses no more than its budget against doing nothing.
        let (guarded, stay) = (&report.policies["guarded"], &report.policies["stay"]);
        let guard = guarded.guard.as_ref().unwrap();
        let most = stay.total_nanousd + guard.budget_nanousd["b"] + guard.excess_nanousd["b"];
        prop_assert!(guarded.total_nanousd <= most, "{} of {most}", guarded.total_nanousd);
    }
}

#[test]
fn objects_that_the_inventory_lacks_cause_a_warning() {
    let uploads =
        (0..10).map(|day| format!("{},media,{day},PUT,1000000,\n", BEGAN_S + day * DAY_S));
    let log: String = uploads.collect();
    let warnings = |first_day: u64| {
        let row = |day: u64| format!("media,{day},1000000,{}\n", BEGAN_S + day * DAY_S);
        let rows: String = (first_day..10).map(row).collect();
        let inventory = format!("Bucket,Key,Size,LastModifiedDate\n{rows}");

        advice(&read_with_inventory(&log, &inventory)).warnings().concat()
    };

    assert!(warnings(4).contains("the inventory lacks 3.8 MiB"), "{}", warnings(4));
    assert_eq!(warnings(0), "");
}
