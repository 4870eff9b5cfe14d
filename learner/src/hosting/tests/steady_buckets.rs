//! Tests of buckets with current rules, whose future cost a short log can misrepresent.

use vaultaire_proto::prices::calendar::Date;

use super::*;

const OBJECT_BYTES: u64 = 100 * GIB;

/// A log of `days` with one upload a day, and the inventory at its end. Each object is read at the age of three days,
/// and is deleted at `lifetime_days`. `class` gives the storage class for an age.
fn daily_backups(
    days: u64,
    lifetime_days: u64,
    deletion: Option<&str>,
    class: fn(u64) -> &'static str,
) -> Log {
    let key = |day: u64| format!("x/{day}");
    let first_day = 1000;
    let end_day = first_day + days;

    let mut lines = String::new();
    for day in first_day..end_day {
        lines += &line(day, &key(day), "PUT", OBJECT_BYTES);
        lines += &line(day, &key(day - 3), "GET", OBJECT_BYTES);
        lines.extend(
            deletion.map(|deletion| line(day, &key(day - lifetime_days), deletion, OBJECT_BYTES)),
        );
    }

    let mut inventory = "Bucket,Key,Size,LastModifiedDate,StorageClass\n".to_owned();
    for day in end_day - lifetime_days..end_day {
        let date = Date::of_day(START_S / DAY_S + day);
        let class = class(end_day - day);
        inventory += &format!("b,{},{OBJECT_BYTES},{date}T00:00:00Z,{class}\n", key(day));
    }
    read_with_inventory(&lines, &inventory)
}

#[test]
fn deletions_with_a_size_show_that_a_bucket_does_not_grow() {
    let class = |age| if age > 30 { "STANDARD_IA" } else { "STANDARD" };
    let rules = r#"{"Rules": [{"Status": "Enabled", "Transitions": [{"Days": 30, "StorageClass": "STANDARD_IA"}]}]}"#;
    let log = daily_backups(92, 105, Some("DELETE"), class);
    let advice = Simulation::with_rules(books::builtin(), log, rules).advice;

    let forecast = advice.outlook.month().cost_nanousd as f64 / 1e9;
    let expected = 100.0 * (31.0 * 0.023 + 74.0 * 0.0125);
    assert!((forecast / expected - 1.0).abs() < 0.05, "{forecast}, not {expected}");
}

#[test]
fn the_safety_margin_adds_no_rule_in_front_of_cheaper_ones() {
    let class = |age| match age {
        0..=30 => "STANDARD",
        31..=90 => "STANDARD_IA",
        _ => "GLACIER_IR",
    };
    let rules = r#"{"Rules": [{"Status": "Enabled", "Expiration": {"Days": 180}, "Transitions": [
        {"Days": 30, "StorageClass": "STANDARD_IA"}, {"Days": 90, "StorageClass": "GLACIER_IR"}]}]}"#;
    let advice =
        Simulation::with_rules(books::builtin(), daily_backups(30, 180, None, class), rules).advice;

    assert!(advice.change.rules.is_empty(), "{:?}", advice.change.rules);
}

#[test]
fn an_option_that_saves_only_while_a_bucket_is_young_is_not_recommended() {
    let uploads = (0..100).map(|day| line(day, &day.to_string(), "PUT", OBJECT_BYTES));
    let reads = (3..100).map(|day| line(day, &(day - 3).to_string(), "GET", OBJECT_BYTES));
    let log = read(&String::from_iter(uploads.chain(reads)));

    let rules = r#"{"Rules": [{"Status": "Enabled", "Expiration": {"Days": 180},
        "Transitions": [{"Days": 1, "StorageClass": "GLACIER_IR"}]}]}"#;
    let hosting =
        Simulation::with_rules(books::builtin(), log, rules).compare(&Assumptions::default());

    let automatic = find(&hosting, option::INTELLIGENT_TIERING);
    assert!(automatic.saving_nanousd > 0, "{automatic:?}");
    assert!(automatic.rank > find(&hosting, option::STAY).rank, "{automatic:?}");
    assert_ne!(hosting.recommended, option::INTELLIGENT_TIERING);
}
