//! Tests of what lifecycle rules do to single objects.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use vaultaire_proto::prices::books;

use super::*;
use crate::lifecycle::change::{NamedTransition, NewRule};

/// A rule that moves everything in a folder after 30 days.
pub fn new_rule(bucket: &str, prefix: &str) -> NewRule {
    let transitions = vec![NamedTransition { days: 30, storage_class: "GLACIER_IR".to_owned() }];
    NewRule { bucket: bucket.to_owned(), prefix: prefix.to_owned(), larger_than: None, transitions }
}

/// 2025-01-01.
const BEGAN_S: u64 = 20_089 * DAY_S;

fn names(lifecycle: &Lifecycle, life: &Life, key: &str) -> Vec<(u64, String)> {
    let book = books::builtin();
    let steps = lifecycle.steps(&book, life, key);
    let shown = |step: TierStep| (step.at_s / DAY_S - 20_089, book.tiers[step.tier].name.clone());
    steps.into_iter().map(shown).collect()
}

fn named(days: u32, tier: &str) -> Transition {
    Transition { days, tier: books::builtin().tier(tier).unwrap() }
}

fn expected(steps: &[(u64, &str)]) -> Vec<(u64, String)> {
    steps.iter().map(|(day, tier)| (*day, (*tier).to_owned())).collect()
}

#[test]
fn ages_count_from_the_creation_and_end_at_a_midnight() {
    let rules = Lifecycle::of_all(vec![named(30, "STANDARD_IA"), named(90, "GLACIER_IR")]);
    let life = Life::lasting(1 << 20, (BEGAN_S + 7, BEGAN_S + 365 * DAY_S), Vec::new());
    let steps = [(0, "STANDARD"), (31, "STANDARD_IA"), (91, "GLACIER_IR")];
    assert_eq!(names(&rules, &life, "k"), expected(&steps));
    let small = Life { size_bytes: (128 << 10) - 1, ..life.clone() };
    assert_eq!(names(&rules, &small, "k"), expected(&steps[..1]));
    // What is old enough for both moves once, at the first midnight.
    let old = Life { is_new: false, created_s: BEGAN_S - 200 * DAY_S, ..life.clone() };
    assert_eq!(names(&rules, &old, "k"), expected(&[(1, "GLACIER_IR")]));
    let archived = Life { present: books::builtin().tier("DEEP_ARCHIVE"), ..old };
    assert_eq!(names(&rules, &archived, "k"), []);
}

#[test]
fn the_coldest_of_overlapping_rules_wins() {
    let rule = |prefix: &str, transition| Rule {
        prefix: prefix.to_owned(),
        transitions: vec![transition],
        ..Rule::default()
    };
    let logs = Rule { larger_than: Some(100), ..rule("logs/", named(30, "GLACIER")) };
    let rules =
        Lifecycle { rules: vec![logs, rule("", named(30, "STANDARD_IA"))], ..Lifecycle::default() };
    let life = Life::lasting(1 << 20, (BEGAN_S, BEGAN_S + 99 * DAY_S), Vec::new());
    let hot = (0, "STANDARD");
    assert_eq!(names(&rules, &life, "logs/a"), expected(&[hot, (30, "GLACIER")]));
    assert_eq!(names(&rules, &life, "a"), expected(&[hot, (30, "STANDARD_IA")]));
    // A rule that names sizes moves smaller objects too, even if they cost more there.
    let small = Life { size_bytes: 101, ..life };
    assert_eq!(names(&rules, &small, "logs/a"), expected(&[hot, (30, "GLACIER")]));
    assert_eq!(names(&rules, &small, "a"), expected(&[hot]));
}

#[test]
fn former_buckets_send_small_objects_to_archives_only() {
    let rules = Lifecycle::of_all(vec![named(30, "GLACIER_IR"), named(90, "GLACIER")]);
    let rules = Lifecycle { archives_small: true, ..rules };
    let life = Life::lasting(5_000, (BEGAN_S, BEGAN_S + 99 * DAY_S), Vec::new());
    assert_eq!(names(&rules, &life, "k"), expected(&[(0, "STANDARD"), (90, "GLACIER")]));
}
