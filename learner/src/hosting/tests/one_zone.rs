//! Tests of S3 One Zone-IA, from which rules move objects only to archives, and which nothing recommends.

use super::*;
use crate::lifecycle::descent;
use crate::objects::history::TierStep;
use crate::one_zone::{self, CLASS};

fn book() -> Book {
    one_zone::added_to(books::builtin())
}

#[test]
fn no_saving_is_promised_on_objects_in_one_zone() {
    let moving = r#"{"Rules": [{"Status": "Enabled", "Transitions": [{"Days": 30, "StorageClass": "ONEZONE_IA"}]}]}"#;

    for rules in ["", moving] {
        let simulation = Simulation::with_rules(book(), idle_objects_in(CLASS), rules);
        let hosting = simulation.compare(&Assumptions::default());
        assert_eq!(simulation.advice.rules_json().filter(|json| json.contains("colder")), None);

        for option in
            hosting.options.iter().filter(|one| matches!(one.kind, option::Kind::Feature(_)))
        {
            let usd = option.month_nanousd as f64 / 1e9;
            assert!((usd - 10_240.0 * 0.01).abs() < 0.2, "{}: {usd}", option.name);
        }
    }
}

#[test]
fn one_zone_is_no_destination_of_any_option() {
    let simulation = Simulation::with_rules(book(), idle_objects_in("STANDARD"), "");
    let ordinary = Simulation::with_rules(books::builtin(), idle_objects_in("STANDARD"), "");
    let json =
        |simulation: &Simulation| serde_json::to_value(simulation.compare(&outside())).unwrap();

    assert_eq!(json(&simulation), json(&ordinary));
    assert_eq!(simulation.advice.rules_json(), ordinary.advice.rules_json());
}

#[test]
fn transitions_follow_the_order_that_amazon_allows() {
    let book = book();
    let classes = |due: &[(u64, &str)]| {
        let due = due
            .iter()
            .map(|(at_s, class)| TierStep { at_s: *at_s, tier: book.tier(class).unwrap() });
        let steps = descent(&book, book.hot, due);
        Vec::from_iter(steps.iter().map(|step| book.tiers[step.tier].name.as_str()))
    };

    assert_eq!(classes(&[(1, CLASS), (2, "GLACIER_IR"), (3, "GLACIER")]), [CLASS, "GLACIER"]);
    assert_eq!(classes(&[(1, "INTELLIGENT_TIERING"), (2, CLASS)]), ["INTELLIGENT_TIERING", CLASS]);
    assert_eq!(classes(&[(1, CLASS), (1, "GLACIER_IR")]), ["GLACIER_IR"]);
}
