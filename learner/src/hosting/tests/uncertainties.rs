//! Tests that a saving is only an upper bound, wherever it is shown, if the inputs cannot prove it.

use super::*;

const TAGGED: &str = r#"{"Rules": [{"Status": "Enabled", "Filter": {"Tag": {"Key": "a", "Value": "b"}}, "Expiration": {"Days": 9}}]}"#;
const DATED: &str =
    r#"{"Rules": [{"Status": "Enabled", "Expiration": {"Date": "2026-02-01T00:00:00Z"}}]}"#;

#[test]
fn an_unproven_saving_is_an_upper_bound_with_its_reason() {
    let cases = [
        (idle_objects_in("STANDARD"), "", None),
        (idle_objects_in("STANDARD"), TAGGED, Some("rule cannot be priced")),
        (idle_objects_in("STANDARD"), DATED, Some("rule cannot be priced")),
        (idle_objects_in("EXPRESS_ONEZONE"), "", Some("lacks a storage class")),
        (read(&unread(10 * TB, 365)), "", Some("no read at all")),
    ];

    for (log, rules, reason) in cases {
        let simulation = Simulation::with_rules(books::builtin(), log, rules);
        let hosting = simulation.compare(&Assumptions::default());
        let verdict = hosting.verdict.join(" ");
        let action =
            simulation.advice.actions.iter().find(|one| one.what == ActionKind::Rules).unwrap();

        assert_eq!(action.is_at_most, reason.is_some(), "{action:?}");
        assert_eq!(verdict.contains("It saves up to"), reason.is_some(), "{verdict}");
        assert_eq!(simulation.advice.saving_month_nanousd() == 0, reason.is_some());

        let files = simulation.setup(&Assumptions::default(), &hosting.recommended);
        for text in [&action.details, &verdict, &files[setup::STEPS_FILE].replace("\n#", "")] {
            assert_eq!(text.contains("may be lower, or none"), reason.is_some(), "{text}");
            assert!(reason.is_none_or(|reason| text.contains(reason)), "{text}");
        }
    }
}
