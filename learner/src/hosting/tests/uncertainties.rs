//! Tests that a saving is only an upper bound, wherever it is shown, if the inputs cannot prove it.

use std::ops::Range;

use serde_json::json;
use vaultaire_proto::prices::calendar::Date;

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
        (read(&unread(10 * TB, 80)), "", Some("log is too short")),
        (idle_objects_in(""), "", Some("already in colder storage classes")),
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
            assert_eq!(text.contains("the cost may even rise"), reason.is_some(), "{text}");
            assert!(reason.is_none_or(|reason| text.contains(reason)), "{text}");
        }
    }
}

/// A backup of 1 TB is written daily until `last_day` of 200, is read once, and expires after 90 days.
fn expiring_backups(last_day: u64) -> Hosting {
    let rows = (1..90).map(|age| {
        let written = Date::of_day(START_S / DAY_S - age);
        format!("b,old/{age},{TB},{written}T00:00:00Z,STANDARD\n")
    });
    let inventory =
        format!("Bucket,Key,Size,LastModifiedDate,StorageClass\n{}", String::from_iter(rows));

    let writes = (0..=last_day).map(|day| {
        let key = day.to_string();
        line(day, &key, "PUT", TB) + &line(day + 1, &key, "GET", TB)
    });
    let reads = (0..=200).map(|day| line(day, "index", "GET", GIB));
    let log = read_with_inventory(&String::from_iter(writes.chain(reads)), &inventory);

    let rules = r#"{"Rules": [{"Status": "Enabled", "Expiration": {"Days": 90}}]}"#;
    Simulation::with_rules(books::builtin(), log, rules).compare(&outside())
}

#[test]
fn data_that_is_about_to_expire_does_not_justify_a_move() {
    let steady = expiring_backups(200);
    assert!(find(&steady, &steady.recommended).leaves_provider(), "{:?}", steady.verdict);
    assert!(!steady.verdict.concat().contains("to 0 B"), "{:?}", steady.verdict);

    let ended = expiring_backups(130);
    let verdict = ended.verdict.join(" ");
    assert!(!find(&ended, &ended.recommended).leaves_provider(), "{verdict}");
    assert!(verdict.contains("to 0 B in month 36"), "{verdict}");
}

#[test]
fn a_single_restore_does_not_justify_a_move() {
    let compare = |restore_days: &[u64]| {
        let rows = (0..60).map(|key| format!("b,{key},{TB},2023-01-01T00:00:00Z,GLACIER_IR\n"));
        let inventory =
            format!("Bucket,Key,Size,LastModifiedDate,StorageClass\n{}", String::from_iter(rows));

        let restores = restore_days.iter().flat_map(|day| {
            (0..30 / restore_days.len()).map(|key| line(*day, &key.to_string(), "GET", TB))
        });
        let ends = [0, 100].map(|day| line(day, "index", "GET", 1));
        let log = read_with_inventory(&String::from_iter(restores.chain(ends)), &inventory);

        Simulation::with_rules(books::builtin(), log, "").compare(&outside())
    };

    let recurring = compare(&[20, 50, 80]);
    assert!(find(&recurring, &recurring.recommended).leaves_provider(), "{:?}", recurring.verdict);

    let once = compare(&[50]);
    assert_eq!(once.recommended, option::STAY, "{:?}", once.verdict);
    assert!(once.verdict.concat().contains("whether that recurs"), "{:?}", once.verdict);
}

#[test]
fn the_steps_of_a_move_say_what_the_destination_keeps() {
    let simulation = Simulation::new(&read_daily(TB));

    for (name, expected) in [
        ("backblaze-b2", "only the last version"),
        ("cloudflare-r2", "no versioning"),
        ("gcs-us-central1", "Soft delete"),
    ] {
        let steps = simulation.setup(&outside(), name)[setup::STEPS_FILE].replace("\n#", "");
        assert!(steps.contains(expected) && steps.contains("aws:kms"), "{steps}");
    }
}

#[test]
fn a_move_to_a_provider_with_soft_delete_pays_for_replaced_objects() {
    let storage = |lines: &str, name: &str| {
        find(&Simulation::new(lines).compare(&outside()), name).costs.storage_nanousd as f64
    };
    let replaced_daily = String::from_iter((0..=200).map(|day| line(day, "data", "PUT", TB)));

    for (name, times) in [("gcs-us-central1", 8.0), ("azure-eastus", 8.0), ("cloudflare-r2", 1.0)] {
        let found = storage(&replaced_daily, name) / storage(&unread(TB, 200), name);
        assert!((found / times - 1.0).abs() < 0.02, "{name}: {found}");
    }
}

#[test]
fn the_expirations_of_another_s3_store_are_priced() {
    let month = |rules: &str| {
        let book = books::named("self-hosted").unwrap();
        let simulation = Simulation::with_rules(book, read(&unread(TB, 100)), rules);
        find(&simulation.compare(&outside()), option::STAY).month_nanousd as f64
    };

    let expiring = month(r#"{"Rules": [{"Status": "Enabled", "Expiration": {"Days": 50}}]}"#);
    assert!((expiring / month("") - 0.5).abs() < 0.02);
}

#[test]
fn a_move_pays_for_the_later_expiration_of_its_copies() {
    let exit_fee = |rules: &str| {
        let simulation = Simulation::with_rules(books::builtin(), read(&unread(TB, 300)), rules);
        find(&simulation.compare(&outside()), "cloudflare-r2").costs.exit_fee_nanousd as f64 / 1e9
    };

    let expiring = exit_fee(r#"{"Rules": [{"Status": "Enabled", "Expiration": {"Days": 400}}]}"#);

    // R2 bills months of 30 days.
    let expected = 1000.0 * 0.015 * 300.0 / 30.0;
    assert!(((expiring - exit_fee("")) / expected - 1.0).abs() < 0.01, "{expiring}");
}

#[test]
fn an_upload_is_growth_unless_an_inventory_has_its_key_from_before_the_log() {
    let advice = |inventory: String| {
        let uploads = (0..120).map(|day| {
            line(day, &format!("data/{day}"), "PUT", TB) + &line(day + 1, "index", "GET", 1)
        });
        let inventory = format!("Bucket,Key,Size,LastModifiedDate,StorageClass\n{inventory}");
        let log = read_with_inventory(&String::from_iter(uploads), &inventory);
        Simulation::with_rules(books::builtin(), log, "").advice
    };
    let rows = |days_before: u64| {
        let row = |day| {
            format!(
                "b,data/{day},{TB},{}T00:00:00Z,STANDARD\n",
                Date::of_day(START_S / DAY_S + day - days_before)
            )
        };
        String::from_iter((0..120).map(row))
    };

    let growing = advice(rows(0));
    let action = &growing.actions[0];
    assert!(action.is_at_most && action.details.contains("keeps growing"), "{action:?}");

    let constant_usd = 120.0 * TB as f64 / GIB as f64 * 0.023;
    let smaller_and_older = rows(400).replace(&TB.to_string(), "1");
    let newest_first = rows(0) + &rows(120) + &smaller_and_older;

    for inventory in [rows(120), rows(120) + &rows(0), rows(0) + &rows(120), newest_first] {
        let advice = advice(inventory);
        let forecast_usd = advice.outlook.month().cost_nanousd as f64 / 1e9;

        assert!(
            (advice.paid.month_nanousd as f64 / 1e9 / constant_usd - 1.0).abs() < 0.03,
            "{:?}",
            advice.paid
        );
        assert!((forecast_usd / constant_usd - 1.0).abs() < 0.15, "{forecast_usd}");
    }
}

#[test]
fn data_that_a_rule_archives_near_the_end_of_the_log_justifies_no_move() {
    let compare = |archive_days: u32| {
        let writes = (0..80).map(|key| line(0, &key.to_string(), "PUT", TB));
        let reads = (0..170).map(|day| line(day, &(day % 80).to_string(), "GET", TB));
        let log = read(&(String::from_iter(writes.chain(reads)) + &line(200, "end", "PUT", 0)));

        let transition = json!({ "Days": archive_days, "StorageClass": "DEEP_ARCHIVE" });
        let rules = json!({ "Rules": [{ "Status": "Enabled", "Transitions": [transition] }] });
        Simulation::with_rules(books::builtin(), log, &rules.to_string()).compare(&outside())
    };

    let hot = compare(3000);
    assert!(find(&hot, &hot.recommended).leaves_provider(), "{:?}", hot.verdict);

    assert_eq!(compare(180).recommended, option::STAY);

    // Until the later rule acts, another colder class still saves a little.
    for archive_days in [180, 220] {
        let archived = compare(archive_days);
        assert!(
            !find(&archived, &archived.recommended).leaves_provider(),
            "{:?}",
            archived.verdict
        );
        assert!(archived.verdict.concat().contains("without any change"), "{:?}", archived.verdict);
    }
}

#[test]
fn the_rules_of_another_google_bucket_are_refused() {
    let book = books::named("gcs-us-central1").unwrap();
    let present_rules = LifecycleFile::parse(r#"{"name": "other"}"#, &book).unwrap();
    let options = Options { present_rules, ..Options::default() };

    let advice = Advice::of_log(&idle_objects_in("STANDARD"), &book, &options);
    assert!(matches!(advice, Err(Error::RulesOfOther { .. })));
}

/// 60 TB in a log of 180 days, of which `daily_tb` are read on each of some days.
fn reading_on(days: Range<u64>, daily_tb: u64, assumptions: &Assumptions) -> Hosting {
    let writes = (0..60).map(|key| line(0, &key.to_string(), "PUT", TB));
    let reads = (days.start * daily_tb..days.end * daily_tb)
        .map(|count| line(count / daily_tb, &(count % 60).to_string(), "GET", TB));
    let log = read(&(String::from_iter(writes.chain(reads)) + &line(180, "end", "PUT", 0)));

    Simulation::with_rules(books::builtin(), log, "").compare(assumptions)
}

#[test]
fn reads_that_have_ended_do_not_justify_a_move() {
    let steady = reading_on(1..180, 1, &outside());
    assert!(find(&steady, &steady.recommended).leaves_provider(), "{:?}", steady.verdict);

    let ended = reading_on(1..60, 1, &outside());
    assert!(!find(&ended, &ended.recommended).leaves_provider(), "{:?}", ended.verdict);
    assert!(ended.verdict.concat().contains("reads have fallen"), "{:?}", ended.verdict);
}

#[test]
fn reads_that_fade_do_not_justify_a_move() {
    let compare = |half_life_days: f64| {
        let rows = (0..20).map(|key| format!("b,{key},{TB},2023-01-01T00:00:00Z,GLACIER_IR\n"));
        let inventory =
            format!("Bucket,Key,Size,LastModifiedDate,StorageClass\n{}", String::from_iter(rows));

        let reads = (0..=200_u64).map(|day| {
            let bytes = (TB as f64 / 2.0 * 0.5_f64.powf(day as f64 / half_life_days)) as u64;
            line(day, &(day % 20).to_string(), "GET", TB).replace(",\n", &format!(",{bytes}\n"))
        });
        let log = read_with_inventory(&String::from_iter(reads), &inventory);
        Simulation::with_rules(books::builtin(), log, "").compare(&Assumptions::default())
    };

    assert_eq!(compare(f64::INFINITY).recommended, "backblaze-b2");

    let fading = compare(220.0);
    assert_eq!(fading.recommended, option::STAY, "{:?}", fading.verdict);
    assert!(fading.verdict.concat().contains("falling by 9 %"), "{:?}", fading.verdict);
}

#[test]
fn the_saving_on_shrinking_data_is_an_upper_bound() {
    let uncertainties = |half_life_days: f64| {
        let size = |day: u64| (TB as f64 * 0.5_f64.powf(day as f64 / half_life_days)) as u64;
        let days = (14..120).map(|day| {
            line(day, &day.to_string(), "PUT", size(day))
                + &line(day, &(day - 14).to_string(), "DELETE", size(day - 14))
        });

        let hosting = Simulation::new(&String::from_iter(days)).compare(&outside());
        find(&hosting, "backblaze-b2").uncertainties.concat()
    };

    assert!(uncertainties(365.0).contains("the data shrinks"));
    assert!(!uncertainties(f64::INFINITY).contains("the data shrinks"));
}

#[test]
fn reads_that_have_just_begun_rule_out_retrieval_fees() {
    let hosting = reading_on(168..180, 2, &Assumptions::default());

    assert!(find(&hosting, option::AGE_RULE).objection.as_ref().unwrap().contains("risen"));
    assert!(hosting.verdict.concat().contains("reads have risen"), "{:?}", hosting.verdict);
}

#[test]
fn a_rule_for_noncurrent_versions_keeps_the_transitions_if_no_inventory_lists_versions() {
    let advice = |noncurrent_days: Option<u32>| {
        let uploads = (0..200).map(|day| line(day, &format!("exports/{}", day % 7), "PUT", TB));
        let mut rule = json!({ "ID": "cold", "Status": "Enabled", "Transitions": [{ "Days": 0, "StorageClass": "GLACIER_IR" }] });
        if let Some(days) = noncurrent_days {
            rule["NoncurrentVersionExpiration"] = json!({ "NoncurrentDays": days });
        }

        let rules = json!({ "Rules": [rule] }).to_string();
        Simulation::with_rules(books::builtin(), read(&String::from_iter(uploads)), &rules).advice
    };

    assert_eq!(advice(None).dropped_rules, ["cold"]);

    let versioned = advice(Some(365));
    assert_eq!(versioned.dropped_rules, [""; 0]);
    assert!(versioned.uncertainties.concat().contains("no inventory lists those"));
}

#[test]
fn azure_blobs_with_snapshots_get_no_transitions() {
    let simulate = |snapshots: &str| {
        let inventory = format!(
            "Name,Content-Length,Last-Modified,AccessTier,Snapshot\nb/disk,{TB},2023-01-01T00:00:00Z,Hot,\n{snapshots}"
        );
        let log = read_with_inventory(
            &(line(0, "small", "GET", 1) + &line(365, "small", "GET", 1)),
            &inventory,
        );

        let simulation = Simulation::with_rules(books::named("azure-eastus").unwrap(), log, "");
        let hosting = simulation.compare(&Assumptions::default());
        (simulation.advice.rules.len(), hosting.recommended)
    };

    assert_eq!(simulate("").0, 1);

    let snapshot = format!("b/disk,{TB},2023-01-01T00:00:00Z,Hot,2023-02-01T00:00:00Z\n");
    assert_eq!(simulate(&snapshot), (0, option::STAY.to_owned()));
}

#[test]
fn a_bucket_that_the_log_lacks_gets_no_retrieval_fees() {
    let rows = ["b", "unlogged"]
        .map(|bucket| format!("{bucket},data,{TB},2023-01-01T00:00:00Z,STANDARD\n"));
    let inventory = format!("Bucket,Key,Size,LastModifiedDate,StorageClass\n{}", rows.concat());
    let log = read_with_inventory(
        &(line(0, "small", "GET", 1) + &line(365, "small", "GET", 1)),
        &inventory,
    );

    let advice = Simulation::with_rules(books::named("gcs-us-central1").unwrap(), log, "").advice;
    assert_eq!(Vec::from_iter(advice.rules.iter().map(|row| row.rule.bucket.as_str())), ["b"]);
    assert!(advice.uncertainties.concat().contains("may not be logged"));
}
