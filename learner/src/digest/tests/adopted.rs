//! The ledger and the plan of an adopted bucket, on handmade logs and journals.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use super::*;
use crate::digest::adopted::AdoptedObjects;
use crate::digest::events::Tagging;
use crate::lifecycle::tags::StoreRules;
use crate::live::day::CopyBack;

const GIGABYTE: u64 = 1 << 30;
const LONG_AGO_S: u64 = START_S - 400 * DAY_S;

/// The log begins on a first of January, so this is the end of March.
const NOW_S: u64 = START_S + 90 * DAY_S;

fn at(day: u64) -> u64 {
    START_S + day * DAY_S
}

fn object(key: &str, class: &str) -> StockedObject {
    StockedObject {
        key: key.into(),
        size_bytes: GIGABYTE,
        written_s: LONG_AGO_S,
        tier: class.into(),
        ..Default::default()
    }
}

/// The object is tagged at the end of January, and has moved when February begins.
fn moved(key: &str, from: &str) -> Vec<NoteLine> {
    let (from, to) = (from.to_owned(), "GLACIER_IR".to_owned());
    let tagging = Tagging {
        size_bytes: GIGABYTE,
        written_s: LONG_AGO_S,
        version: None,
        from,
        to: to.clone(),
        risk: 1,
    };
    let notes = [(at(30), Note::Tagged(tagging)), (at(31), Note::Moved(to))];
    notes.map(|(at_s, note)| (at_s, "b".to_owned(), key.to_owned(), note)).into()
}

fn plan(
    lines: &str,
    notes: Vec<NoteLine>,
    stocked: Vec<StockedObject>,
    copy_back: CopyBack,
) -> Planned {
    let (book, rules, stock) = (books::builtin(), StoreRules::default(), stock(stocked));
    let digests =
        [by_day(lines, Vec::new()), by_day("", notes)].map(|days| update(None, &days, None).0);
    let entries = vec![digests.iter().map(|digest| digest.entries("b")).collect()];
    let objects = DigestedObjects {
        join: Join { buckets: vec!["b".to_owned()], entries, stock: &stock },
        interpreter: AdoptedObjects { book: &book, rules: &rules, first_s: START_S, now_s: NOW_S },
    };
    plan_for(&objects, &book, BucketRules { in_place: Some(copy_back), ..watched(&book) }, NOW_S)
}

/// In millionths of a dollar.
fn saved(lines: &str, notes: Vec<NoteLine>, stocked: Vec<StockedObject>) -> i64 {
    (plan(lines, notes, stocked, CopyBack::Closed).savings.saved() + 500).div_euclid(1_000)
}

/// A gigabyte costs $0.023, $0.0125 or $0.004 a month, the move $0.00002, and a read there $0.03001.
#[test]
fn only_what_the_cluster_has_moved_counts_as_saved_and_only_against_its_home() {
    let cold = || vec![object("k", "GLACIER_IR")];
    assert_eq!(saved("", Vec::new(), cold()), 0);
    assert_eq!(saved("", moved("k", "STANDARD"), cold()), 2 * 19_000 - 20);
    assert_eq!(saved("", moved("k", "STANDARD_IA"), cold()), 2 * 8_500 - 20);
    let read = format!("{},b,k,GET,{GIGABYTE},\n", at(40));
    assert_eq!(saved(&read, moved("k", "STANDARD"), cold()), 2 * 19_000 - 20 - 30_010);
    assert_eq!(
        saved("", moved("k", "STANDARD"), vec![object("k", "DEEP_ARCHIVE")]),
        0,
        "somebody else went on"
    );
}

/// It ends with February, and pays for March and April and a day of May in GLACIER_IR.
#[test]
fn a_version_that_others_replace_or_delete_saves_until_then_and_pays_its_minimum_stay() {
    let ended =
        || [moved("k", "STANDARD"), vec![(at(59), "b".into(), "k".into(), Note::Ended)]].concat();
    let expected = 19_000 - 20 - 2 * 4_000 - 4_000 / 31;
    assert_eq!(saved("", ended(), Vec::new()), expected);
    for written_s in [at(59), at(70)] {
        let new = StockedObject { written_s, ..object("k", "STANDARD") };
        assert_eq!(saved("", ended(), vec![new]), expected);
    }
}

#[test]
fn without_a_way_up_only_what_is_clearly_dead_goes_where_reads_cost() {
    let keys = |folder: &'static str| {
        (0..40_u64).map(move |number| (number, format!("{folder}/{number}")))
    };
    let mut lines = String::new();
    for (number, key) in keys("seldom") {
        lines.extend(
            (number..90).step_by(40).map(|day| format!("{},b,{key},GET,{GIGABYTE},\n", at(day))),
        );
    }
    lines.extend((0..90).map(|day| format!("{},b,regretted,GET,{GIGABYTE},\n", at(day))));
    lines.extend((0..90).map(|day| format!("{},b,foreign,GET,{GIGABYTE},\n", at(day))));
    let mut stocked: Vec<_> =
        keys("dead").chain(keys("seldom")).map(|(_, key)| object(&key, "STANDARD")).collect();
    stocked.extend([
        object("regretted", "GLACIER_IR"),
        object("foreign", "GLACIER_IR"),
        object("dead/automatic", "INTELLIGENT_TIERING"),
        StockedObject { written_s: at(70), ..object("dead/young", "STANDARD") },
        StockedObject { size_bytes: 100_000, ..object("dead/small", "STANDARD") },
    ]);
    let [closed, open] = [CopyBack::Closed, CopyBack::Open].map(|copy_back| {
        let planned = plan(&lines, moved("regretted", "STANDARD"), stocked.clone(), copy_back);
        let book = books::builtin();
        let moves = planned
            .proposals
            .into_iter()
            .map(|own| (own.key, (book.tiers[own.to].name.clone(), own.risk)));
        moves.collect::<BTreeMap<_, _>>()
    });
    assert!(keys("dead").all(|(_, key)| closed[&key].0 == "GLACIER_IR"), "{closed:?}");
    assert!(
        keys("seldom")
            .all(|(_, key)| closed.get(&key).is_none_or(|own| own.0 == "INTELLIGENT_TIERING")),
        "{closed:?}"
    );
    // Twelve reads, less twelve months of what storage saves.
    assert!(closed["dead/0"].1.abs_diff(12 * (30_010_000 - 19_000_000)) < 50_000, "{closed:?}");
    assert!(open["dead/0"].1 < closed["dead/0"].1);
    assert_eq!((closed.get("regretted"), open["regretted"].0.as_str()), (None, "STANDARD"));
    for key in ["foreign", "dead/automatic", "dead/young", "dead/small"] {
        assert!(!closed.contains_key(key) && !open.contains_key(key), "{key}");
    }
}
