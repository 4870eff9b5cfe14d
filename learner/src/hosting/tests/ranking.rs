//! Tests of the ranking: its one standard, and the amounts that decide it.

use std::collections::BTreeMap;

use vaultaire_proto::prices::books;

use super::{
    GIB, MONTH_DAYS, Simulation, TB, assert_dollars, aws_egress, find, idle_objects_in, line,
    outside, read_daily, unread,
};
use crate::advice::besides::BesideKind;
use crate::bill::decisions::RecordingOptions;
use crate::hosting::assumptions::Assumptions;
use crate::hosting::background::{self, CloudUse};
use crate::hosting::option;
use crate::hosting::setup;
use crate::lifecycle::file::LifecycleFile;
use crate::options::Options;
use crate::progress::Progress;
use crate::report::Report;
use crate::simulator::simulate;
use crate::tests::old_objects::read_with_inventory;
use crate::tests::read;

/// For a year, the header of each of 200 files is read every 20 days, which keeps Intelligent-Tiering expensive. A crawl
/// of 30 days in the last third keeps the cautious rules from moving them.
fn headers_and_a_crawl() -> String {
    let read = |day: u64, key: u64| line(day, &format!("{:03}/file{key}", key % 4), "GET", TB);
    let mut lines = String::new();

    for day in 0..365 {
        let headers = (day % 20..200).step_by(20);
        lines.extend(headers.map(|key| read(day, key).replace(",\n", ",10000000\n")));

        let crawled = (0..300).filter(|number| 270 + number / 10 == day);
        lines.extend(crawled.map(|number| read(day, number % 200)));
    }
    lines + &line(365, "end", "PUT", 0)
}

fn with_policy(lines: &str, policy: &str) -> Simulation {
    let policies = vec![policy.to_owned()];
    let options = Options { allow_archive: false, policies, ..Options::default() };
    let mut simulation = Simulation::with_options(lines, options);

    simulation.report = Some(report(&simulation));
    simulation
}

fn report(simulation: &Simulation) -> Report {
    let Simulation { log, book, options, .. } = simulation;
    let keep = RecordingOptions { decisions: false, records: None };

    let outcome =
        simulate::run_with_forecaster(log, book, options, keep, None, &Progress::default());
    outcome.unwrap().report
}

#[test]
fn a_move_is_not_recommended_over_a_cheaper_age_rule() {
    let simulation = with_policy(&headers_and_a_crawl(), "lifecycle-30-90");
    let hosting = simulation.compare(&Assumptions::default());

    // The move clearly beats the other ways of staying.
    let total = |name: &str| find(&hosting, name).ranked_cost_nanousd;
    let others = total("lifecycle-rules").min(total("intelligent-tiering"));
    assert!(total("backblaze-b2") * 10 < others * 9, "{:?}", hosting.options);
    assert_eq!(hosting.recommended, "lifecycle-30-90", "{:?}", hosting.verdict);
    assert!(hosting.verdict.concat().contains("pays retrieval fees"), "{:?}", hosting.verdict);

    let bill = &simulation.report.as_ref().unwrap().policies["lifecycle-30-90"];
    let month = bill.total_nanousd as f64 / 1e9 * MONTH_DAYS / 365.0;
    assert_dollars(find(&hosting, "lifecycle-30-90").month_nanousd, month);
}

#[test]
fn the_age_rule_is_written_like_other_rules() {
    let present_rules = LifecycleFile::parse("", &books::builtin()).unwrap();
    let options = Options { allow_archive: false, present_rules, ..Options::default() };
    let simulation = Simulation::with_options(&unread(TB, 360), options);

    let files = simulation.setup(&Assumptions::default(), option::AGE_RULE);
    assert!(files[setup::STEPS_FILE].contains("file://rules-1.json"), "{files:?}");

    let written: serde_json::Value = serde_json::from_str(&files["rules-1.json"]).unwrap();
    let expected = serde_json::json!([
        { "Days": 30, "StorageClass": "STANDARD_IA" },
        { "Days": 90, "StorageClass": "GLACIER_IR" },
    ]);
    let rules = written["Rules"].as_array().unwrap();
    assert!(rules.iter().any(|rule| rule["Transitions"] == expected), "{written}");
}

#[test]
fn a_short_log_does_not_justify_the_age_rule() {
    let hosting = Simulation::new(&unread(100 * TB, 179)).compare(&Assumptions::default());
    assert!(hosting.chosen(Some(option::AGE_RULE)).is_err());

    let hosting = Simulation::new(&unread(100 * TB, 180)).compare(&Assumptions::default());
    assert!(hosting.chosen(Some(option::AGE_RULE)).is_ok());
}

#[test]
fn a_move_must_beat_every_simulated_policy_without_a_cluster() {
    let mut simulation = with_policy(&read_daily(100 * TB), "intelligent-tiering");
    let assumptions = Assumptions::default();
    assert_eq!(simulation.compare(&assumptions).recommended, option::OWN_DISKS);

    let policies = &mut simulation.report.as_mut().unwrap().policies;
    policies.get_mut("intelligent-tiering").unwrap().by_kind.storage /= 10;

    let hosting = simulation.compare(&assumptions);
    assert!(!find(&hosting, &hosting.recommended).leaves_provider(), "{:?}", hosting.verdict);
}

#[test]
fn options_are_ranked_by_their_cost_with_the_exit_fee() {
    let hosting = Simulation::new(&read_daily(1_000 * GIB)).compare(&outside());
    let ranked = hosting.ranked();

    // Wasabi is the cheapest, but would limit this account.
    let (last, eligible) = ranked.split_last().unwrap();
    assert_eq!((eligible[0].name.as_str(), eligible[0].rank), ("cloudflare-r2", 1));
    assert_eq!((last.name.as_str(), last.rank), ("wasabi", ranked.len()));

    let cost = |option: &&option::HostingOption| {
        option.forecast_months_nanousd.iter().sum::<i128>() + option.costs.exit_fee_nanousd
    };
    assert!(eligible.is_sorted_by_key(cost));
    assert!(ranked.iter().all(|option| option.ranked_cost_nanousd == cost(option)));
    assert_eq!(hosting.options[0].name, option::STAY);
}

#[test]
fn payback_is_stated_against_the_cheapest_way_of_staying() {
    let hosting = Simulation::new(&unread(100 * TB, 360)).compare(&outside());
    let backblaze = find(&hosting, "backblaze-b2");
    let months_against = |name: &str| {
        let saving = find(&hosting, name).month_nanousd - backblaze.month_nanousd;
        (backblaze.costs.exit_fee_nanousd as f64 / saving as f64).ceil() as i128
    };

    assert_eq!(backblaze.payback_months, Some(months_against(option::STAY)));
    assert_ne!(hosting.cheapest_staying, option::STAY);

    // Idle data costs less in a cold class than at the other provider.
    assert!(months_against(&hosting.cheapest_staying) < 0);
    assert_eq!(backblaze.payback_in_words(), "never");
}

#[test]
fn each_option_states_what_it_survives() {
    let simulation = Simulation::new(&read_daily(500 * TB));
    let hosting = simulation.compare(&outside());

    let expected = "It survives the loss of one disk or server, but not of the site.";
    assert!(hosting.verdict.iter().any(|sentence| sentence == expected), "{:?}", hosting.verdict);
    assert_eq!(find(&hosting, "backblaze-b2").survives, "the provider's hardware failures");

    let three = simulation.compare(&Assumptions { copies: 3, ..outside() });
    assert!(find(&three, option::OWN_DISKS).survives.contains("2 disks or servers"));
}

/// The price book `self-hosted` describes four servers with 960 TB of disks for $2,500 a month.
#[test]
fn own_disks_pay_for_redundancy_and_servers_once() {
    let simulation = Simulation::new(&unread(360 * TB, 360));
    let month = |assumptions: &Assumptions| {
        find(&simulation.compare(assumptions), option::OWN_DISKS).month_nanousd
    };

    assert_dollars(month(&Assumptions { servers: 4, ..outside() }), 2_500.0);

    // A given price is that of one copy.
    let given = Assumptions { disk_gb_month_nanousd: 5_200_000, ..outside() };
    assert_dollars(month(&given), 360_000.0 * 2.0 * 0.0052 + 150.0);
}

#[test]
fn egress_steps_apply_to_each_month_and_to_the_exit_fee() {
    // All data is read in the first of twelve months.
    let lines = line(0, "data", "GET", 200_000 * GIB) + &line(360, "end", "PUT", 0);
    let simulation = Simulation::new(&lines);
    let hosting = simulation.compare(&outside());

    let all = 921.6 + 3_481.6 + 7_168.0 + 46_400.0 * 0.05;
    assert_dollars(find(&hosting, option::OWN_DISKS).costs.exit_fee_nanousd, all);

    let first_month = aws_egress(200_000.0 * MONTH_DAYS / 30.0);
    assert_dollars(find(&hosting, option::STAY).costs.egress_nanousd, first_month / 12.0);

    let besides = simulation.advice.besides.iter();
    let besides: BTreeMap<_, _> = besides.map(|one| (one.what, one.total_nanousd)).collect();
    assert_dollars(besides[&BesideKind::Egress], all);
}

#[test]
fn nat_gateway_fees_are_named_for_clients_inside_the_provider() {
    let simulation = Simulation::new(&read_daily(100_000 * GIB));

    let inside = simulation.compare(&Assumptions::default());
    assert_dollars(inside.nat_gateway_month_nanousd, 100_000.0 * MONTH_DAYS * 0.045);
    assert_eq!(inside.recommended, option::OWN_DISKS);
    assert!(inside.verdict.concat().contains("NAT gateway"), "{:?}", inside.verdict);

    let hosting = simulation.compare(&outside());
    assert_eq!(hosting.nat_gateway_month_nanousd, 0);
    assert!(![hosting.verdict, hosting.notes].concat().concat().contains("NAT"));
}

#[test]
fn a_cluster_pays_for_its_backups_in_the_cloud() {
    let mut simulation = Simulation::new(&unread(TB, 10).replacen("PUT", "GET", 1));
    simulation.providers = vec![books::named("cloudflare-r2").unwrap()];
    let hosting = simulation.compare(&Assumptions { months: 1, ..outside() });

    let option = find(&hosting, option::OWN_DISKS_AND_CLOUD);
    assert!(option.description.contains("Cloudflare"), "{}", option.description);

    let backups = 289.0 * MONTH_DAYS * (0.0045 + 2.0 * 0.00036) / 1_000.0;
    assert_dollars(option.costs.requests_nanousd, backups);
}

#[test]
fn listings_grow_with_write_epochs_and_not_with_uploads() {
    let listings = |uploads: f64| {
        let cloud = CloudUse { servers: 3, days: 10.0, uploads, objects: 1e6 };
        background::listings(&books::builtin(), cloud) as i128
    };
    let dollars = |per_day: f64| per_day * MONTH_DAYS * 0.005 / 1_000.0;

    assert_dollars(listings(0.0), dollars(1_000.0));

    // Three nodes open at most 1,728 epochs a day.
    assert_dollars(listings(1e6), dollars(1_000.0 + 1_728.0 * 8.0));
}

#[test]
fn colder_classes_do_not_keep_short_lived_data_at_the_provider() {
    let days = (0..120).map(|day: u64| {
        let expired = day.checked_sub(14).map(|old| line(day, &old.to_string(), "DELETE", TB));
        line(day, &day.to_string(), "PUT", TB) + &expired.unwrap_or_default()
    });
    let hosting = Simulation::new(&days.collect::<String>()).compare(&outside());

    assert_eq!(hosting.recommended, "backblaze-b2", "{:?}", hosting.verdict);
}

/// 100 GiB are written every day and read once, five days later. A rule archives them after some days.
fn archived_after(days: u32, log_days: u64) -> Simulation {
    let rule = serde_json::json!({ "ID": "archive", "Status": "Enabled", "Transitions": [
        { "Days": 45, "StorageClass": "STANDARD_IA" },
        { "Days": days, "StorageClass": "DEEP_ARCHIVE" },
    ] });
    let rules = serde_json::json!({ "Rules": [rule] }).to_string();
    let present_rules = LifecycleFile::parse(&rules, &books::builtin()).unwrap();

    let of_day = |day: u64| {
        let read = day.checked_sub(5).map(|key| line(day, &key.to_string(), "GET", 100 * GIB));
        line(day, &day.to_string(), "PUT", 100 * GIB) + &read.unwrap_or_default()
    };
    let lines: String = (0..log_days).map(of_day).collect();

    Simulation::with_options(
        &lines,
        Options { allow_archive: false, present_rules, ..Options::default() },
    )
}

#[test]
fn new_rules_keep_a_transition_to_a_colder_class() {
    for archive_days in [90, 1_000] {
        let simulation = archived_after(archive_days, 200);

        for name in [option::LIFECYCLE_RULES, option::INTELLIGENT_TIERING, option::AGE_RULE] {
            let files = simulation.setup(&outside(), name);
            assert!(files["rules-1.json"].contains("DEEP_ARCHIVE"), "{name}: {files:?}");
        }

        let files = simulation.setup(&outside(), option::INTELLIGENT_TIERING);
        assert!(!files["rules-1.json"].contains("STANDARD_IA"), "{files:?}");
        assert!(files[setup::STEPS_FILE].contains("DEEP_ARCHIVE"), "{files:?}");
    }

    // The estimate has that transition too: after 30 days in STANDARD, objects spend 60 in STANDARD_IA.
    let hosting = archived_after(90, 200).compare(&outside());
    let gibibyte_days = |from_age: f64| 100.0 * (199.0 - from_age).powi(2) / 2.0;
    let expected =
        (gibibyte_days(0.0) * 0.023 - gibibyte_days(31.0) * 0.0105 - gibibyte_days(90.0) * 0.01151)
            / 199.0;

    let found = find(&hosting, option::AGE_RULE).costs.storage_nanousd as f64 / 1e9;
    assert!((found / expected - 1.0).abs() < 0.01, "{found}, not {expected}");
}

#[test]
fn a_move_must_also_pay_if_the_data_keeps_growing() {
    let hosting = archived_after(90, 200).compare(&outside());

    // Egress is free at the other provider, and the data is young on average.
    let cheapest_in_log = hosting.options.iter().min_by_key(|option| option.month_nanousd).unwrap();
    assert_eq!(cheapest_in_log.name, "backblaze-b2", "{hosting:?}");
    assert!(!find(&hosting, &hosting.recommended).leaves_provider(), "{:?}", hosting.verdict);
    assert!(hosting.verdict.concat().contains("3.0 TiB of uploads"), "{:?}", hosting.verdict);
}

#[test]
fn growth_keeps_an_archive_at_the_provider_however_short_the_log() {
    for days in [92, 150, 200] {
        let day = |day: u64| {
            let key = day.to_string();
            line(day, &key, "PUT", 1000 * GIB)
                + &line(day, &key, "GET", 1000 * GIB).replace(",\n", &format!(",{}\n", 275 * GIB))
        };
        let simulation = Simulation::new(&String::from_iter((0..days).map(day)));

        let hosting = simulation.compare(&outside());
        let verdict = hosting.verdict.concat();
        assert!(!find(&hosting, &hosting.recommended).leaves_provider(), "{days} days: {verdict}");

        let steps =
            simulation.setup(&outside(), "backblaze-b2")[setup::STEPS_FILE].replace("\n#", "");
        assert!(steps.contains("for month 36"), "{steps}");
    }
}

#[test]
fn the_transitions_of_existing_objects_are_paid_once_however_long_the_log() {
    const OBJECTS: u64 = 2000;
    let rows =
        (0..OBJECTS).map(|key| format!("b,{key},{},2023-01-01T00:00:00Z,STANDARD\n", 200 << 10));
    let inventory =
        format!("Bucket,Key,Size,LastModifiedDate,StorageClass\n{}", String::from_iter(rows));

    for days in [30, 181, 720] {
        let lines = line(0, "small", "GET", 1) + &line(days, "small", "GET", 1);
        let options = Options { allow_archive: false, ..Options::default() };
        let simulation = Simulation::of_log(read_with_inventory(&lines, &inventory), options);
        let hosting = simulation.compare(&Assumptions::default());

        // A transition to GLACIER_IR costs $0.02 for a thousand objects.
        let fee = i128::from(OBJECTS) * 20_000;
        let rule = find(&hosting, option::AGE_RULE);
        assert_eq!(rule.transition_fee_nanousd, fee, "{days} days");

        let [first, second, ..] = rule.forecast_months_nanousd[..] else { panic!("{rule:?}") };
        assert!((first - second - fee).abs() < fee / 100, "{days} days: {first}, then {second}");
    }
}

#[test]
fn a_move_must_beat_colder_classes_behind_a_cache_however_short_the_log() {
    for days in [30, 90, 360] {
        let reads = (0..days).map(|day| line(day, "popular", "GET", 100 * GIB).repeat(20));
        let archive = line(0, "archive", "GET", 500_000 * GIB).replace(",\n", ",1\n");
        let lines = archive + &reads.collect::<String>() + &line(days, "end", "PUT", 0);

        let hosting = Simulation::new(&lines).compare(&outside());
        assert_eq!(hosting.recommended, option::CACHE, "{days} days: {:?}", hosting.verdict);
    }
}

#[test]
fn automatic_tiering_starts_in_the_hot_tier_whatever_the_present_class() {
    let storage = |class: &str| {
        let policies = vec!["guarded".to_owned()];
        let options = Options { allow_archive: false, policies, ..Options::default() };
        let mut simulation = Simulation::of_log(idle_objects_in(class), options);
        simulation.report = Some(report(&simulation));

        let hosting = simulation.compare(&Assumptions::default());
        [option::STAY, option::TIERING].map(|name| find(&hosting, name).costs.storage_nanousd)
    };

    let [hot_today, hot_migrated] = storage("STANDARD");
    for class in ["INTELLIGENT_TIERING", "GLACIER_IR", "DEEP_ARCHIVE"] {
        let [today, migrated] = storage(class);

        assert!(today < hot_today / 4, "{class}");
        assert_eq!(migrated, hot_migrated, "{class}");
    }
}

#[test]
fn blobs_that_are_overwritten_at_azure_get_no_transition() {
    let advice = |book: &str, is_deleted_first: bool| {
        let mut lines = String::new();
        for day in 0..360 {
            let key = format!("tables/{}", day % 120);
            if is_deleted_first && day >= 120 {
                lines += &line(day, &key, "DELETE", TB);
            }
            lines += &(line(day, &key, "PUT", TB) + &line(day, &key, "GET", TB));
        }

        let simulation = Simulation::with_rules(books::named(book).unwrap(), read(&lines), "");
        let hosting = simulation.compare(&Assumptions::default());

        if book == "azure-eastus" && is_deleted_first {
            let files = simulation.setup(&Assumptions::default(), option::LIFECYCLE_RULES);
            let details = &simulation.advice.actions[0].details;

            for text in [details, &files[setup::STEPS_FILE]] {
                assert!(text.contains("Do not apply transitions"), "{text}");
            }
        }
        (simulation.advice.rules.len(), find(&hosting, option::AGE_RULE).objection.is_some())
    };

    assert_eq!(advice("azure-eastus", false), (0, true));
    assert_eq!(advice("azure-eastus", true), (1, false));
    assert_eq!(advice("aws-us-east-1", false), (1, false));
}
