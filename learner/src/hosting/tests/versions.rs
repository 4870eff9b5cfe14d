//! Tests of versioned buckets, against the real costs of buckets whose whole history is known.

use std::num::NonZeroUsize;
use std::slice;

use serde_json::{Value, json};
use vaultaire_proto::prices::books;
use vaultaire_proto::prices::calendar::{DAY_S, Date};

use super::{GIB, MONTH_DAYS, START_S, Simulation, TB, find, line, outside};
use crate::advice::actions::{Action, ActionKind};
use crate::hosting::assumptions::Assumptions;
use crate::hosting::option::{self, Kind};
use crate::hosting::{Hosting, setup};
use crate::lifecycle::file::LifecycleFile;
use crate::logs::read_options::ReadLimits;
use crate::options::Options;
use crate::tests::old_objects::read_with_inventory;
use crate::tests::versioned::{Inputs, Version, storage_dollars};

const TB_GIB: f64 = TB as f64 / GIB as f64;

/// A version for each day from long before the log on. `make` gets the time of the upload.
fn daily(days: u32, make: impl Fn(f64) -> Version) -> Vec<Version> {
    let uploads = (-200..=days.cast_signed()).map(|day| f64::from(day) + 0.5);
    uploads.map(|written| Version { size_bytes: TB, written, ..make(written) }).collect()
}

/// One key is overwritten every day, and a rule expires its versions.
fn dumps(days: u32, kept_days: f64) -> Vec<Version> {
    daily(days, |written| Version {
        key: "dump".to_owned(),
        replaced: Some(written + 1.0),
        deleted: Some(written + 1.5 + kept_days),
        ..Version::default()
    })
}

/// A backup program deletes each backup by its version ID once its lock has ended.
fn locked_backups(days: u32) -> Vec<Version> {
    daily(days, |written| Version {
        key: format!("backups/{written}"),
        locked_until: Some(written + 13.0),
        deleted: Some(written + 14.0),
        is_deleted_by_client: true,
        ..Version::default()
    })
}

/// One rule expires objects after 10 days, and another their noncurrent versions after 20.
fn expiring_logs(days: u32) -> Vec<Version> {
    daily(days, |written| Version {
        key: format!("logs/{written}"),
        hidden: Some(written + 10.5),
        deleted: Some(written + 30.5),
        ..Version::default()
    })
}

/// A key was overwritten 200 times, long before the log.
fn old_versions(class: &'static str, access_tier: &'static str) -> Vec<Version> {
    let versions = (0..=200).map(|number| Version {
        key: "old".to_owned(),
        size_bytes: TB,
        written: f64::from(number) - 600.0,
        replaced: (number < 200).then(|| f64::from(number) - 599.0),
        class,
        access_tier,
        ..Version::default()
    });
    versions.collect()
}

fn rule(actions: Value) -> Value {
    let mut rule = json!({ "ID": "present", "Status": "Enabled", "Filter": {} });
    rule.as_object_mut().unwrap().extend(actions.as_object().unwrap().clone());
    rule
}

fn expiring_after(days: u32) -> Value {
    rule(json!({ "NoncurrentVersionExpiration": { "NoncurrentDays": days } }))
}

fn options(rules: &[Value]) -> Options {
    let text = json!({ "Rules": rules }).to_string();
    let present_rules = LifecycleFile::parse(&text, &books::builtin()).unwrap();

    Options { allow_archive: false, present_rules, ..Options::default() }
}

fn simulate(versions: &[Version], inputs: &Inputs, rules: &[Value]) -> Simulation {
    Simulation::of_log(inputs.read(versions), options(rules))
}

fn storage(hosting: &Hosting, name: &str) -> f64 {
    find(hosting, name).costs.storage_nanousd as f64 / 1e9
}

fn expiration(simulation: &Simulation) -> Option<&Action> {
    simulation.advice.actions.iter().find(|action| action.what == ActionKind::NoncurrentVersions)
}

#[track_caller]
fn assert_near(found: f64, expected: f64, context: impl std::fmt::Debug) {
    assert!((found / expected - 1.0).abs() < 0.04, "{found}, not {expected}: {context:?}");
}

/// The inputs that owners have, for logs that are shorter and longer than the life of a version.
fn all_inputs() -> Vec<Inputs> {
    let mut all = Vec::new();

    for days in [10, 31, 120] {
        for (has_upload_ids, has_lifecycle_lines) in [(true, true), (false, true), (true, false)] {
            for inventories in [vec![days], vec![0, days]] {
                let inputs = Inputs::of_days(days);
                all.push(Inputs { has_upload_ids, has_lifecycle_lines, inventories, ..inputs });
            }
        }
        all.push(Inputs { inventories: vec![0], ..Inputs::of_days(days) });
    }
    all
}

#[track_caller]
fn assert_real_storage(versions: &[Version], inputs: &Inputs, rules: &[Value]) {
    let simulation = simulate(versions, inputs, rules);
    let hosting = simulation.compare(&outside());
    let expected = storage_dollars(versions, inputs.days);
    assert_near(storage(&hosting, option::STAY), expected, inputs);

    // The bill of the current objects and that of the noncurrent versions add up to the same.
    let besides = simulation.advice.besides.iter().map(|beside| beside.total_nanousd);
    let total =
        simulation.advice.logged.as_ref().unwrap().today.total_nanousd + besides.sum::<i128>();
    assert_near(total as f64 / 1e9 * MONTH_DAYS / f64::from(inputs.days), expected, inputs);
}

#[test]
fn overwritten_versions_cost_what_they_really_do() {
    for inputs in all_inputs() {
        assert_real_storage(&dumps(inputs.days, 35.0), &inputs, &[expiring_after(35)]);
    }
}

#[test]
fn versions_that_a_client_deletes_by_id_cost_what_they_really_do() {
    for inputs in all_inputs() {
        assert_real_storage(&locked_backups(inputs.days), &inputs, &[]);
    }
    assert_real_storage(
        &locked_backups(120),
        &Inputs { inventories: vec![], ..Inputs::of_days(120) },
        &[],
    );
}

#[test]
fn expired_objects_cost_what_they_really_do() {
    let rules = [rule(json!({ "Expiration": { "Days": 10 } })), expiring_after(20)];

    for inputs in all_inputs() {
        assert_real_storage(&expiring_logs(inputs.days), &inputs, &rules);
    }
}

#[test]
fn a_steady_bucket_is_forecast_to_cost_the_same_in_every_month() {
    let sparing = rule(json!({
        "NoncurrentVersionExpiration": { "NoncurrentDays": 1, "NewerNoncurrentVersions": 40 },
    }));
    let hiding = rule(json!({ "Expiration": { "Days": 10 } }));

    for inputs in all_inputs().into_iter().filter(|inputs| inputs.days > 10) {
        let days = inputs.days;
        let cases = [
            ("dumps", dumps(days, 35.0), vec![expiring_after(35)]),
            ("newest dumps", dumps(days, 40.0), vec![sparing.clone()]),
            ("backups", locked_backups(days), Vec::new()),
            ("logs", expiring_logs(days), vec![hiding.clone(), expiring_after(20)]),
        ];

        for (name, versions, rules) in cases {
            let hosting = simulate(&versions, &inputs, &rules).compare(&outside());
            let months = &find(&hosting, option::STAY).forecast_months_nanousd;

            for month in [0, 2, 35] {
                let expected = storage_dollars(&versions, days);
                assert_near(months[month] as f64 / 1e9, expected, (name, month, &inputs));
            }
        }
    }
}

#[test]
fn the_transition_of_a_noncurrent_version_leaves_the_current_one_alone() {
    let moving = rule(json!({
        "NoncurrentVersionTransitions": [{ "NoncurrentDays": 2, "StorageClass": "GLACIER_IR" }],
    }));

    for inputs in all_inputs() {
        let mut versions = dumps(inputs.days, 100.0);
        versions.iter_mut().for_each(|version| version.moved = Some(version.written + 3.5));
        assert_real_storage(&versions, &inputs, &[moving.clone(), expiring_after(100)]);
    }
}

#[test]
fn an_expiration_that_is_not_named_is_inferred_from_the_inventory() {
    let inputs = Inputs { has_lifecycle_lines: false, ..Inputs::of_days(120) };
    let versions = dumps(120, 35.0);
    assert_real_storage(&versions, &inputs, &[]);

    let warnings = simulate(&versions, &inputs, &[]).advice.warnings().concat();
    assert!(warnings.contains("taken to be deleted after 35 days"), "{warnings}");

    let named = simulate(&versions, &inputs, &[expiring_after(35)]).advice.warnings();
    assert_eq!(named, [""; 0]);
}

#[test]
fn a_rule_expires_only_the_versions_that_its_filter_selects() {
    let mut filtered = expiring_after(35);
    filtered["Filter"] = json!({ "Prefix": "dump" });

    let versions = [dumps(120, 35.0), old_versions("", "")].concat();
    let inputs =
        Inputs { has_lifecycle_lines: false, inventories: vec![0], ..Inputs::of_days(120) };
    assert_real_storage(&versions, &inputs, &[filtered]);
}

#[test]
fn a_rule_spares_its_newest_versions() {
    let sparing = rule(json!({
        "NoncurrentVersionExpiration": { "NoncurrentDays": 1, "NewerNoncurrentVersions": 40 },
    }));
    let inputs =
        Inputs { has_lifecycle_lines: false, inventories: vec![0], ..Inputs::of_days(120) };

    assert_real_storage(&dumps(120, 40.0), &inputs, &[sparing]);
}

#[test]
fn a_lock_delays_the_expiration() {
    let mut versions = dumps(120, 29.0);
    versions.iter_mut().for_each(|version| version.locked_until = Some(version.written + 30.0));

    for inventories in [vec![0], vec![120]] {
        let inputs = Inputs { has_lifecycle_lines: false, inventories, ..Inputs::of_days(120) };
        assert_real_storage(&versions, &inputs, &[expiring_after(1)]);
    }
}

#[test]
fn short_lived_backups_gain_nothing_from_colder_classes() {
    let hosting = simulate(&locked_backups(200), &Inputs::of_days(200), &[]).compare(&outside());

    for name in [option::LIFECYCLE_RULES, option::INTELLIGENT_TIERING, option::AGE_RULE] {
        assert!(find(&hosting, name).saving_nanousd <= 0, "{name}: {hosting:?}");
    }
    assert_eq!(hosting.recommended, "backblaze-b2", "{:?}", hosting.verdict);
}

#[test]
fn versions_in_intelligent_tiering_save_nothing_by_it_again() {
    for (access_tier, price) in [("", 0.004), ("FREQUENT", 0.023), ("DEEP_ARCHIVE", 0.00099)] {
        let versions = old_versions("INTELLIGENT_TIERING", access_tier);
        let simulation = simulate(&versions, &Inputs::of_days(10), &[]);

        let month = simulation.advice.noncurrent_versions.all.month_nanousd as f64 / 1e9;
        assert_near(month, 200.0 * TB_GIB * price, access_tier);

        let hosting = simulation.compare(&outside());
        assert_near(storage(&hosting, option::STAY), 200.0 * TB_GIB * price, access_tier);
        assert_eq!(find(&hosting, option::INTELLIGENT_TIERING).saving_nanousd, 0, "{access_tier}");
    }
}

#[test]
fn noncurrent_versions_move_to_colder_classes_instead_of_justifying_a_move() {
    let simulation = simulate(&old_versions("", ""), &Inputs::of_days(360), &[]);
    let hosting = simulation.compare(&outside());
    assert!(!find(&hosting, &hosting.recommended).leaves_provider(), "{:?}", hosting.verdict);

    // Intelligent-Tiering counts idle days from the transition, and the age rule acts at once on old versions.
    let idle_price = (31.0 * 0.023 + 60.0 * 0.0125 + 269.0 * 0.004) / 360.0;
    for (name, price) in [(option::INTELLIGENT_TIERING, idle_price), (option::AGE_RULE, 0.004)] {
        assert_near(storage(&hosting, name), 201.0 * TB_GIB * price, name);

        let rules = &simulation.setup(&outside(), name)["rules-1.json"];
        assert!(rules.contains("NoncurrentVersionTransitions"), "{rules}");
    }
}

#[test]
fn expired_versions_count_only_for_the_option_that_changes_nothing() {
    let inputs = Inputs::of_days(360);
    let versions = old_versions("", "");
    let expiring = Options { versions_days: Some(30), ..options(&[]) };
    let simulation = Simulation::of_log(inputs.read(&versions), expiring);

    let plain = simulate(&versions[200..], &inputs, &[]).compare(&outside());
    for found in &simulation.compare(&outside()).options {
        let is_same = found.ranked_cost_nanousd == find(&plain, &found.name).ranked_cost_nanousd;
        assert_eq!(is_same, found.name != option::STAY, "{found:?}");
    }

    // A migration therefore begins by expiring them.
    let files = simulation.setup(&outside(), option::OWN_DISKS);
    let (before_migration, _) = files[setup::STEPS_FILE].split_once("vaultaire migrate").unwrap();
    assert!(before_migration.contains("file://rules-1.json"), "{files:?}");

    let rules = &files["rules-1.json"];
    assert!(
        rules.contains("NoncurrentVersionExpiration") && !rules.contains("Transitions"),
        "{rules}"
    );
}

#[test]
fn an_expiration_saves_only_the_versions_that_it_deletes() {
    let mut versions = dumps(10, 1e4);
    versions.retain(|version| version.written > -25.0);
    let simulation = simulate(&versions, &Inputs::of_days(10), &[]);

    // Of 34 noncurrent versions, four have been so for 30 days.
    assert_eq!(simulation.advice.noncurrent_versions.all.versions, 34);
    let action = expiration(&simulation).unwrap();
    assert!(action.title.starts_with("Delete 4 noncurrent versions"), "{action:?}");
    assert_near(action.month_nanousd as f64 / 1e9, 4.0 * TB_GIB * 0.023, action);

    versions[0].locked_until = Some(100.0);
    let locked = simulate(&versions, &Inputs::of_days(10), &[]);
    assert!(expiration(&locked).unwrap().title.starts_with("Delete 3 noncurrent versions"));

    versions.retain(|version| version.written > -15.0);
    assert_eq!(expiration(&simulate(&versions, &Inputs::of_days(10), &[])), None);
}

#[test]
fn a_version_pays_each_minimum_storage_duration_once() {
    let hosting = simulate(&dumps(200, 35.0), &Inputs::of_days(200), &[expiring_after(35)])
        .compare(&outside());

    // Versions leave STANDARD_IA after 5 of its 30 days.
    let loss = (25.0 * 0.0125 - 5.0 * (0.023 - 0.0125)) * TB_GIB;
    assert_near(-find(&hosting, option::AGE_RULE).saving_nanousd as f64 / 1e9, loss, "age rule");
}

#[test]
fn wasabi_bills_each_version_for_ninety_days_however_long_the_log() {
    let expected = 90.0 * TB as f64 / (1_u64 << 40) as f64 * 7.99 * MONTH_DAYS / 30.0;

    for inputs in all_inputs() {
        let by_rule = simulate(&dumps(inputs.days, 35.0), &inputs, &[expiring_after(35)]);
        assert_near(storage(&by_rule.compare(&outside()), "wasabi"), expected, &inputs);

        // Without an inventory from the start, the age of the first deleted backups is unknown.
        let by_client = simulate(&locked_backups(inputs.days), &inputs, &[]);
        let found = storage(&by_client.compare(&outside()), "wasabi");
        assert!((0.99..1.12).contains(&(found / expected)), "{found}: {inputs:?}");
    }
}

#[test]
fn versions_that_expire_early_reach_no_colder_class_and_no_cloud() {
    let hosting = simulate(&dumps(200, 14.0), &Inputs::of_days(200), &[expiring_after(14)])
        .compare(&outside());
    assert!(find(&hosting, option::INTELLIGENT_TIERING).saving_nanousd <= 0, "{hosting:?}");

    // Two copies of the dump, of its versions, and of what backups retain for seven days.
    let kind = &find(&hosting, option::OWN_DISKS_AND_CLOUD).kind;
    let Kind::OwnDisksAndCloud { peak_bytes, .. } = kind else { panic!("{kind:?}") };
    assert!((2 * 22 * TB..2 * 25 * TB).contains(peak_bytes), "{peak_bytes}");
}

#[test]
fn the_exit_fee_includes_the_retrieval_of_noncurrent_versions() {
    let exit_fee = |class| {
        let simulation = simulate(&old_versions(class, ""), &Inputs::of_days(360), &[]);
        find(&simulation.compare(&outside()), "backblaze-b2").costs.exit_fee_nanousd as f64 / 1e9
    };

    assert_near(exit_fee("GLACIER_IR") - exit_fee("STANDARD"), 201.0 * TB_GIB * 0.03, "retrieval");
}

#[test]
fn the_result_depends_neither_on_memory_nor_on_threads() {
    let versions =
        [dumps(60, 35.0), locked_backups(60), expiring_logs(60), old_versions("", "")].concat();
    let result = |in_memory_max: usize, threads: usize, spills_unlogged: bool| {
        let limits = ReadLimits { in_memory_max, spills_unlogged, ..ReadLimits::default() };
        let inputs = Inputs { limits, inventories: vec![0, 60], ..Inputs::of_days(60) };
        let threads = NonZeroUsize::new(threads).unwrap();

        let simulation =
            Simulation::of_log(inputs.read(&versions), Options { threads, ..options(&[]) });
        json!([simulation.compare(&outside()), simulation.advice.besides])
    };

    assert_eq!(result(1 << 20, 1, false), result(7, 3, true));
}

fn moving_after(days: u32) -> Value {
    rule(json!({ "Transitions": [{ "Days": days, "StorageClass": "GLACIER_IR" }] }))
}

/// Backups move to `GLACIER_IR` after some days, and are deleted after others.
fn cold_backups(days: u32, moved_days: f64, deleted_days: f64) -> Vec<Version> {
    daily(days, |written| Version {
        key: format!("backups/{written}"),
        moved: Some(written + moved_days + 0.5),
        deleted: Some(written + deleted_days + 0.5),
        ..Version::default()
    })
}

#[test]
fn objects_that_expire_during_the_log_are_in_the_class_of_their_age() {
    let rules = [moving_after(30), rule(json!({ "Expiration": { "Days": 180 } }))];

    for days in [30, 120] {
        let inputs = Inputs { is_versioned: false, ..Inputs::of_days(days) };
        assert_real_storage(&cold_backups(days, 30.0, 180.0), &inputs, &rules);
    }
}

#[test]
fn a_good_rule_is_not_replaced_for_reads_that_the_log_lacks() {
    for (moved_days, deleted_days) in [(30, 180), (0, 91)] {
        let rules =
            [moving_after(moved_days), rule(json!({ "Expiration": { "Days": deleted_days } }))];
        let versions = cold_backups(30, moved_days.into(), deleted_days.into());
        let inputs = Inputs { is_versioned: false, ..Inputs::of_days(30) };

        assert_eq!(simulate(&versions, &inputs, &rules).advice.dropped_rules, [""; 0]);
    }
}

#[test]
fn a_rule_that_pays_through_noncurrent_versions_is_kept() {
    let mut versions = cold_backups(90, 0.0, 97.0);
    versions.iter_mut().for_each(|version| version.hidden = Some(version.written + 7.5));

    let rules = [moving_after(0), rule(json!({ "Expiration": { "Days": 7 } })), expiring_after(90)];
    assert_real_storage(&versions, &Inputs::of_days(90), &rules);
    assert_eq!(simulate(&versions, &Inputs::of_days(90), &rules).advice.dropped_rules, [""; 0]);
}

#[test]
fn a_new_expiration_overrides_no_rule_that_keeps_selected_versions() {
    let mut by_prefix = expiring_after(2_555);
    by_prefix["Filter"] = json!({ "Prefix": "contracts/" });
    let mut by_tag = expiring_after(2_555);
    by_tag["Filter"] = json!({ "Tag": { "Key": "kind", "Value": "contract" } });
    let mut by_number = expiring_after(7);
    by_number["NoncurrentVersionExpiration"]["NewerNoncurrentVersions"] = 100.into();

    let versions = old_versions("", "");
    let expiring = |present: &Value| {
        let options = Options { versions_days: Some(30), ..options(slice::from_ref(present)) };
        Simulation::of_log(Inputs::of_days(10).read(&versions), options)
    };

    for present in [by_prefix, by_tag, by_number] {
        let simulation = expiring(&present);
        assert!(!simulation.advice.rules_json().unwrap().contains("former versions"), "{present}");
        assert!(simulation.advice.warnings().concat().contains("adds no expiration"), "{present}");

        assert_eq!(expiration(&simulation), None);
        assert_eq!(expiration(&simulate(&versions, &Inputs::of_days(10), &[present])), None);
    }

    // The option shortens a rule for the whole bucket, and says so.
    let simulation = expiring(&expiring_after(2_555));
    assert!(simulation.advice.rules_json().unwrap().contains("former versions"));
    assert!(simulation.advice.warnings().concat().contains("earlier than the rule \"present\""));
    assert!(
        simulation.setup(&outside(), option::LIFECYCLE_RULES)[setup::STEPS_FILE]
            .contains("However")
    );
}

#[test]
fn an_expiration_saves_nothing_within_a_minimum_storage_duration() {
    let mut versions = dumps(10, 100.0);
    versions.iter_mut().for_each(|version| version.moved = Some(version.written + 2.5));
    let moving = rule(json!({
        "NoncurrentVersionTransitions": [{ "NoncurrentDays": 1, "StorageClass": "GLACIER_IR" }],
    }));

    // Of the 70 versions beyond 30 days, about ten have been in the class for its 90 days.
    let options = Options { versions_days: Some(30), ..options(&[moving, expiring_after(100)]) };
    let simulation = Simulation::of_log(Inputs::of_days(10).read(&versions), options);
    let expirable = simulation.advice.noncurrent_versions.expirable;
    assert!((6..=10).contains(&expirable.versions), "{expirable:?}");
}

#[test]
fn the_access_tier_of_a_current_object_corrects_a_short_log() {
    let versions = &old_versions("INTELLIGENT_TIERING", "FREQUENT")[200..];

    for (days, price) in [(10, 0.023), (120, 0.004)] {
        let inputs = Inputs { is_versioned: false, ..Inputs::of_days(days) };
        let hosting = simulate(versions, &inputs, &[]).compare(&outside());
        assert_near(storage(&hosting, option::STAY), TB_GIB * price, days);
    }
}

#[test]
fn a_new_rule_for_current_objects_leaves_noncurrent_versions_where_they_are() {
    let mut versions = old_versions("STANDARD", "");
    versions.push(Version {
        key: "current".to_owned(),
        size_bytes: TB,
        written: -600.0,
        ..Version::default()
    });

    let simulation = simulate(&versions, &Inputs::of_days(200), &[]);
    let rules = simulation.advice.rules_json().unwrap();
    assert!(rules.contains("\"Transitions") && !rules.contains("Noncurrent"), "{rules}");

    // Only two of the 202 versions are current.
    let hosting = simulation.compare(&outside());
    let saving = storage(&hosting, option::STAY) - storage(&hosting, option::LIFECYCLE_RULES);
    assert!(saving > 0.0 && saving < 2.0 * TB_GIB * 0.023, "{saving}");

    let last_month = |name| find(&hosting, name).forecast_months_nanousd[35] as f64 / 1e9;
    let saving = last_month(option::STAY) - last_month(option::LIFECYCLE_RULES);
    assert!(saving > 0.0 && saving < 2.0 * TB_GIB * 0.023, "{saving}");
}

#[test]
fn a_new_expiration_saves_nothing_on_versions_that_are_locked_for_as_long() {
    for inputs in all_inputs() {
        let mut versions = dumps(inputs.days, 30.0);
        versions.iter_mut().for_each(|version| version.locked_until = Some(version.written + 31.0));

        let options = Options { versions_days: Some(7), ..options(&[expiring_after(30)]) };
        let hosting = Simulation::of_log(inputs.read(&versions), options).compare(&outside());
        let moved = storage(&hosting, "cloudflare-r2") / 0.015 * 1e9;
        assert_near(moved, storage(&hosting, option::STAY) / 0.023 * GIB as f64, &inputs);
    }
}

#[test]
fn versions_that_expire_by_their_number_cost_as_much_as_by_the_same_age() {
    let expiration = json!({ "NoncurrentDays": 1, "NewerNoncurrentVersions": 10 });
    let rules = [rule(json!({ "NoncurrentVersionExpiration": expiration }))];

    for days in [31, 120] {
        let inputs = Inputs { has_lifecycle_lines: false, ..Inputs::of_days(days) };
        let month = |rules: &[Value]| {
            let hosting = simulate(&dumps(days, 10.0), &inputs, rules).compare(&outside());
            storage(&hosting, option::STAY)
        };

        let by_number = month(&rules);
        let by_age = month(&[expiring_after(10)]);
        assert!((by_number / by_age - 1.0).abs() < 0.001, "{by_number}, not {by_age}");
    }
}

#[test]
fn backups_that_are_uploaded_to_a_colder_class_cost_what_they_really_do() {
    let rules = [rule(json!({ "Expiration": { "Days": 100 } }))];
    let inputs = Inputs { is_versioned: false, inventories: vec![0, 200], ..Inputs::of_days(200) };
    let backups = daily(200, |written| Version {
        key: format!("backups/{}/full", written + 200.0),
        class: "GLACIER_IR",
        deleted: Some(written + 100.5),
        ..Version::default()
    });

    let hosting = simulate(&backups, &inputs, &rules).compare(&Assumptions::default());
    assert_near(storage(&hosting, option::STAY), 100.5 * TB_GIB * 0.004, &inputs);
    assert_eq!(hosting.recommended, option::STAY);
}

#[test]
fn another_bucket_is_no_reason_to_shorten_a_retention() {
    let rows = (0..200).map(|age| {
        let written = Date::of_day(START_S / DAY_S - age);
        format!("records,dump,{TB},{written}T00:00:00Z,{}\n", age == 0)
    });
    let inventory =
        format!("Bucket,Key,Size,LastModifiedDate,IsLatest\n{}", String::from_iter(rows));
    let rules = json!({ "records": { "Rules": [expiring_after(365)] } }).to_string();

    let advises_expiration = |versions_days| {
        let log = read_with_inventory(&line(1, "page", "GET", 1), &inventory);
        let present_rules = LifecycleFile::parse(&rules, &books::builtin()).unwrap();
        let options = Options { present_rules, versions_days, ..Options::default() };
        let simulation = Simulation::of_log(log, options);

        let is_explained =
            simulation.advice.warnings().concat().contains("simulate that bucket alone");
        assert_eq!(is_explained, versions_days.is_none());
        expiration(&simulation).is_some()
    };

    assert!(!advises_expiration(None));
    assert!(advises_expiration(Some(30)));
}

#[test]
fn an_expiration_within_the_minimum_storage_duration_saves_nothing() {
    let inputs = Inputs::of_days(31);
    let mut versions = dumps(inputs.days, 89.0);
    versions.iter_mut().for_each(|version| version.class = "GLACIER_IR");

    let options = Options { versions_days: Some(30), ..options(&[expiring_after(89)]) };
    let hosting = Simulation::of_log(inputs.read(&versions), options).compare(&outside());
    assert_near(
        storage(&hosting, option::LIFECYCLE_RULES),
        storage(&hosting, option::STAY),
        &inputs,
    );
}

#[test]
fn recommended_rules_at_google_leave_short_lived_noncurrent_versions_alone() {
    let mut versions = dumps(120, 14.0);
    versions.push(Version {
        key: "static".to_owned(),
        size_bytes: 20 * TB,
        written: -600.0,
        ..Version::default()
    });

    let book = books::named("gcs-us-central1").unwrap();
    let rules = json!({ "rule": [{ "action": { "type": "Delete" }, "condition": { "daysSinceNoncurrentTime": 14 } }] });
    let simulation =
        Simulation::with_rules(book, Inputs::of_days(120).read(&versions), &rules.to_string());
    assert!(!simulation.advice.rules.is_empty());

    let hosting = simulation.compare(&Assumptions::default());
    let saving = storage(&hosting, option::STAY) - storage(&hosting, option::LIFECYCLE_RULES);
    let on_current =
        simulation.advice.logged.unwrap().rules_saving_nanousd as f64 / 1e9 * MONTH_DAYS / 120.0;
    assert_near(saving, on_current, "the saving on all versions");
}

#[test]
fn a_rule_does_not_explain_the_class_of_objects_that_are_younger_than_its_age() {
    let moving = rule(json!({ "Transitions": [{ "Days": 90, "StorageClass": "GLACIER_IR" }] }));
    let inputs = Inputs { is_versioned: false, ..Inputs::of_days(200) };
    let backups = daily(200, |written| Version {
        key: format!("backups/{}", written + 200.0),
        class: "GLACIER_IR",
        ..Version::default()
    });

    let hosting = simulate(&backups, &inputs, &[moving]).compare(&Assumptions::default());
    assert_near(storage(&hosting, option::STAY), 300.0 * TB_GIB * 0.004, &inputs);
}

#[test]
fn the_printed_commands_expire_no_version_while_the_current_rules_are_unknown() {
    let commands = |options: Options| {
        let simulation =
            Simulation::of_log(Inputs::of_days(31).read(&old_versions("STANDARD", "")), options);
        expiration(&simulation).unwrap().commands.join("\n")
    };

    let unknown = commands(Options::default());
    assert!(!unknown.contains("--keep-versions") && !unknown.contains("put-bucket"), "{unknown}");
    assert!(commands(options(&[])).contains("--keep-versions 30"));
}

#[test]
fn a_new_expiration_is_no_colder_class_and_is_named_in_the_steps_of_a_move() {
    let versions = daily(200, |written| Version {
        key: "dump".to_owned(),
        replaced: Some(written + 1.0),
        ..Version::default()
    });
    let options = Options { versions_days: Some(21), ..options(&[]) };
    let simulation = Simulation::of_log(Inputs::of_days(200).read(&versions), options);

    let hosting = simulation.compare(&outside());
    let reasons =
        String::from_iter(hosting.options.iter().map(|option| option.uncertainties.concat()));
    assert!(
        !(hosting.verdict.concat() + &reasons).contains("without any change"),
        "{:?}",
        hosting.verdict
    );

    let steps = simulation.setup(&outside(), "backblaze-b2")[setup::STEPS_FILE].replace("\n#", "");
    assert!(steps.contains("deletes noncurrent versions after 21 days"), "{steps}");
}

#[test]
fn the_commands_for_transitions_keep_an_expiration_that_was_applied_before() {
    let simulation = simulate(&old_versions("STANDARD", ""), &Inputs::of_days(200), &[]);
    assert!(expiration(&simulation).is_some());

    let rules =
        simulation.advice.actions.iter().find(|action| action.what == ActionKind::Rules).unwrap();
    assert!(rules.commands[0].contains("get-bucket-lifecycle-configuration"), "{rules:?}");
    assert!(rules.commands[1].contains("--lifecycle refetched.json"), "{rules:?}");
}

#[test]
fn the_commands_for_an_expiration_add_no_transition() {
    let log = || Inputs::of_days(200).read(&old_versions("STANDARD", ""));
    let simulation = Simulation::of_log(log(), options(&[]));
    let commands = &expiration(&simulation).unwrap().commands;
    assert!(commands[1].contains("--keep-transitions --keep-versions 30"), "{commands:?}");

    let rules = |keeps_transitions| {
        let options = Options { keeps_transitions, versions_days: Some(30), ..options(&[]) };
        Simulation::of_log(log(), options).advice.rules_json().unwrap()
    };
    assert!(rules(false).contains("Transitions"));
    assert!(
        !rules(true).contains("Transitions") && rules(true).contains("NoncurrentVersionExpiration")
    );

    let steps =
        simulation.setup(&outside(), option::LIFECYCLE_RULES)[setup::STEPS_FILE].replace("\n#", "");
    assert!(steps.contains("If those have changed"), "{steps}");
}

#[test]
fn no_file_is_written_if_known_rules_cannot_be_fetched_again() {
    let present = rule(json!({ "Filter": { "Prefix": "tmp/" }, "Expiration": { "Days": 7 } }));
    let simulation = simulate(&old_versions("STANDARD", ""), &Inputs::of_days(31), &[present]);

    let commands = &expiration(&simulation).unwrap().commands;
    assert!(commands[0].contains("> refetched.json && "), "{commands:?}");
}

#[test]
fn no_rule_is_advised_to_save_a_fee_that_noncurrent_versions_do_not_pay() {
    let rules = [
        rule(json!({ "Transitions": [{ "Days": 30, "StorageClass": "STANDARD_IA" }] })),
        expiring_after(30),
    ];
    let versions = daily(190, |written| Version {
        key: format!("exports/{}", (written + 200.0) as u32 % 36),
        replaced: Some(written + 36.0),
        deleted: Some(written + 66.5),
        ..Version::default()
    });

    let inputs = Inputs { has_lifecycle_lines: false, ..Inputs::of_days(190) };
    let simulation = simulate(&versions, &inputs, &rules);
    assert_eq!(simulation.advice.rules, []);

    let hosting = simulation.compare(&Assumptions::default());
    assert!(find(&hosting, &hosting.recommended).saving_nanousd >= 0, "{:?}", hosting.verdict);
}
