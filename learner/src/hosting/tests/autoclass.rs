//! Tests of Google's Autoclass, which starts every object in the hottest class.

use super::*;

#[test]
fn autoclass_is_not_recommended_for_a_bucket_with_cold_objects() {
    let objection = |rules: &str| {
        let lines = format!("{START_S},b,old,PUT,{TB},\n{},b,new,PUT,1,\n", START_S + 200 * DAY_S);
        let log = read(&lines);

        let book = books::named("gcs-us-central1").unwrap();
        let present_rules = LifecycleFile::parse(rules, &book).unwrap();
        let options = Options { present_rules, ..Options::default() };
        let advice = Advice::of_log(&log, &book, &options).unwrap();
        let providers = providers::to_compare(&book, Vec::new()).unwrap();

        let simulation = Simulation { log, book, options, advice, report: None, providers };
        let mut options = simulation.compare(&Assumptions::default()).options.into_iter();
        options.find(|found| found.name == option::INTELLIGENT_TIERING).unwrap().objection
    };

    let archiving = r#"{"rule": [{"action": {"type": "SetStorageClass", "storageClass": "ARCHIVE"}, "condition": {"age": 1}}]}"#;
    assert!(objection(archiving).unwrap().contains("hottest class"));
    assert_eq!(objection(""), None);
}

#[test]
fn a_bucket_with_autoclass_gets_no_transitions() {
    let simulate = |rules: &str| {
        let book = books::named("gcs-us-central1").unwrap();
        Simulation::with_rules(book, idle_objects_in("NEARLINE"), rules)
    };

    let enabled =
        r#"{"name": "b", "autoclass": {"enabled": true, "terminalStorageClass": "NEARLINE"}}"#;
    for rules in [enabled.to_owned(), format!(r#"{{"b": {enabled}}}"#)] {
        let simulation = simulate(&rules);
        assert_eq!(simulation.advice.rules_json(), None);

        let options = simulation.compare(&Assumptions::default()).options;
        let staying =
            options.iter().filter(|option| matches!(option.kind, option::Kind::Feature(_)));
        assert!(staying.into_iter().all(|option| option.saving_nanousd == 0), "{options:?}");
    }

    for rules in [r#"{"name": "b"}"#, r#"{"name": "b", "autoclass": {"enabled": false}}"#] {
        let advice = simulate(rules).advice;
        assert!(advice.rules_json().unwrap().contains("SetStorageClass"));
        assert_eq!((advice.warnings(), advice.uncertainties), (Vec::new(), Vec::new()));
    }

    // The command of earlier releases did not ask for Autoclass.
    let advice = simulate("null").advice;
    assert_eq!(advice.uncertainties, ["a bucket may already have Autoclass"]);
    assert!(advice.warnings().join(" ").contains("json(name,lifecycle_config,autoclass)"));
}
