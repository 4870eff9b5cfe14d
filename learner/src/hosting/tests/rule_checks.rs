//! Tests that the recommended transitions agree with the forecast.

use serde_json::json;

use super::forecasts::{END_DAY, Object, archive, daily_from, logged, uploads};
use super::{Simulation, find, idle_objects_in};
use crate::advice::Advice;
use crate::advice::actions::{Action, ActionKind};
use crate::hosting::assumptions::Assumptions;
use crate::hosting::option;
use crate::hosting::rule_check::checked_advice;
use crate::options::Options;

fn checked(simulation: &Simulation) -> Advice {
    checked_advice(&simulation.log, &simulation.book, &simulation.options).unwrap()
}

fn rules_action(advice: &Advice) -> Option<&Action> {
    advice.actions.iter().find(|action| action.what == ActionKind::Rules)
}

#[test]
fn transitions_that_lose_to_more_frequent_scans_are_not_recommended() {
    let scanned = |object: Object| {
        let scans = (END_DAY - 50..END_DAY).step_by(91);
        let read_ages = scans.filter_map(|day| day.checked_sub(object.written)).collect();
        Object { read_ages, ..object }
    };
    let objects = Vec::from_iter(uploads("t/", daily_from(100), None).into_iter().map(scanned));
    let expiration = json!({ "Status": "Enabled", "Filter": {}, "Expiration": { "Days": 500 } });

    let simulation = logged(&objects, &[expiration], 100);
    assert!(rules_action(&simulation.advice).is_some());

    let advice = checked(&simulation);
    assert_eq!(rules_action(&advice), None);
    assert!(advice.rules.is_empty());
    assert!(!advice.rules_json().unwrap_or_default().contains("Transitions"));
    assert!(advice.warnings().iter().any(|warning| warning.contains("may recur every")));
}

/// A monthly job prunes the files of a backup repository at very different ages, and reads half of them first.
#[test]
fn the_saving_of_transitions_is_no_higher_than_in_the_ranking() {
    let pruned = |(number, object): (u64, Object)| {
        let quantile = (number * 37 % 100) as f64 / 100.0;
        let kept_days = 30 + (-120.0 * (1.0 - quantile).ln()) as u64;
        let deleted = (object.written + kept_days).next_multiple_of(30);
        let read_ages = Vec::from_iter((number % 2 == 0).then_some(deleted - object.written - 1));

        Object { deleted: Some(deleted), read_ages, ..object }
    };
    let files = uploads("data/", (0..END_DAY).flat_map(|day| [day; 4]), None);
    let simulation = logged(&Vec::from_iter((0..).zip(files).map(pruned)), &[], 100);

    let hosting = simulation.compare(&Assumptions::default());
    let year = |name| find(&hosting, name).forecast_months_nanousd[..12].iter().sum::<i128>();
    let month_nanousd = (year(option::STAY) - year(option::LIFECYCLE_RULES)) / 12;
    assert!(simulation.advice.outlook.month().saving_low_nanousd > month_nanousd);

    let advice = checked(&simulation);
    assert_eq!(rules_action(&advice).unwrap().month_nanousd, month_nanousd);

    let limited = advice.outlook.month();
    assert!(limited.cost_nanousd <= year(option::STAY) / 12);
    assert!(limited.saving_high_nanousd < simulation.advice.outlook.month().saving_high_nanousd);

    let by_prefix: i128 = advice.rules.iter().map(|row| row.coming_saving_nanousd).sum();
    assert!((by_prefix - month_nanousd).abs() < month_nanousd / 100);
}

#[test]
fn a_saving_on_young_data_that_nothing_deletes_is_an_upper_bound() {
    let simulation = logged(&archive(END_DAY - 200), &[], 100);
    let verdict = simulation.compare(&Assumptions::default()).verdict.join(" ");
    assert!(verdict.contains("It saves up to") && verdict.contains("retention"), "{verdict}");

    let advice = checked(&simulation);
    let action = rules_action(&advice).unwrap();
    assert!(action.is_at_most && action.details.contains("retention"), "{action:?}");
}

#[test]
fn transitions_for_old_unread_data_stay_as_they_are() {
    let options = Options { allow_archive: false, ..Options::default() };
    let mut simulation = Simulation::of_log(idle_objects_in("STANDARD"), options);
    assert!(!rules_action(&simulation.advice).unwrap().is_at_most);
    assert_eq!(checked(&simulation).actions, simulation.advice.actions);

    simulation.book.egress.clear();
    assert_eq!(checked(&simulation).actions, simulation.advice.actions);
}
