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
