//! Tests of the comparison for whole logs, against amounts that are calculated by hand.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod autoclass;
mod cache;
mod forecasts;
mod one_zone;
mod ranking;
mod rule_checks;
mod setups;
mod steady_buckets;
mod traffic;
mod uncertainties;
mod versions;

use std::collections::BTreeMap;
use std::num::NonZeroUsize;

use vaultaire_proto::prices::books;
use vaultaire_proto::prices::calendar::DAY_S;

use super::*;
use crate::advice::actions::ActionKind;
use crate::bill::decisions::RecordingOptions;
use crate::lifecycle::Lifecycle;
use crate::lifecycle::file::LifecycleFile;
use crate::progress::Progress;
use crate::simulator::simulate;
use crate::tests::old_objects::read_with_inventory;
use crate::tests::read;

/// 2025-01-01.
const START_S: u64 = 20_089 * DAY_S;

const GIB: u64 = 1 << 30;
const TB: u64 = 1_000_000_000_000;

/// The average month of the calendar.
const MONTH_DAYS: f64 = 365.25 / 12.0;

struct Simulation {
    log: Log,
    book: Book,
    options: Options,
    advice: Advice,
    report: Option<Report>,
    providers: Vec<Book>,
}

impl Simulation {
    fn new(lines: &str) -> Self {
        Self::with_options(lines, Options { allow_archive: false, ..Options::default() })
    }

    fn with_options(lines: &str, options: Options) -> Self {
        Self::of_log(read(lines), options)
    }

    fn of_log(log: Log, options: Options) -> Self {
        Self::at(books::builtin(), log, options)
    }

    /// `rules` is the text of the current lifecycle rules.
    fn with_rules(book: Book, log: Log, rules: &str) -> Self {
        let present_rules = LifecycleFile::parse(rules, &book).unwrap();
        Self::at(book, log, Options { present_rules, allow_archive: false, ..Options::default() })
    }

    fn at(book: Book, log: Log, options: Options) -> Self {
        let advice = Advice::of_log(&log, &book, &options).unwrap();
        let providers = providers::to_compare(&book, Vec::new()).unwrap();
        Self { log, book, options, advice, report: None, providers }
    }

    fn inputs<'a>(&'a self, assumptions: &'a Assumptions) -> Inputs<'a> {
        Inputs {
            log: &self.log,
            book: &self.book,
            options: &self.options,
            advice: &self.advice,
            report: self.report.as_ref(),
            providers: &self.providers,
            assumptions,
        }
    }

    fn compare(&self, assumptions: &Assumptions) -> Hosting {
        Hosting::compare(self.inputs(assumptions)).unwrap()
    }

    fn setup(&self, assumptions: &Assumptions, name: &str) -> BTreeMap<String, String> {
        let hosting = self.compare(assumptions);
        setup::files(self.inputs(assumptions), hosting.chosen(Some(name)).unwrap(), "builtin")
    }
}

fn line(day: u64, key: &str, operation: &str, size_bytes: u64) -> String {
    format!("{},b,{key},{operation},{size_bytes},\n", START_S + day * DAY_S)
}

/// One object that is written on the first day and never read. An empty one ends the log.
fn unread(size_bytes: u64, days: u64) -> String {
    line(0, "data", "PUT", size_bytes) + &line(days, "end", "PUT", 0)
}

/// Ten old objects of 1 TiB in a storage class, and a year in which only one byte is read.
fn idle_objects_in(class: &str) -> Log {
    let rows = (0..10).map(|key| format!("b,{key},{},2023-01-01T00:00:00Z,{class}\n", 1024 * GIB));
    let inventory =
        format!("Bucket,Key,Size,LastModifiedDate,StorageClass\n{}", String::from_iter(rows));

    read_with_inventory(&(line(0, "small", "GET", 1) + &line(365, "small", "GET", 1)), &inventory)
}

/// 360 days in which one object is read every day.
fn read_daily(size_bytes: u64) -> String {
    let reads: String = (0..360).map(|day| line(day, "data", "GET", size_bytes)).collect();
    reads + &line(360, "end", "PUT", 0)
}

/// The price of sending this many GiB to the internet from us-east-1 in one month.
fn aws_egress(gibibytes: f64) -> f64 {
    let steps = [(0.0, 10_240.0, 0.09), (10_240.0, 51_200.0, 0.085), (51_200.0, 153_600.0, 0.07)];
    let below: f64 =
        steps.iter().map(|(from, to, price)| (gibibytes.clamp(*from, *to) - from) * price).sum();

    below + (gibibytes - 153_600.0).max(0.0) * 0.05
}

fn outside() -> Assumptions {
    Assumptions { outside_percent: 100, ..Assumptions::default() }
}

fn find<'a>(hosting: &'a Hosting, name: &str) -> &'a HostingOption {
    hosting.options.iter().find(|option| option.name == name).unwrap()
}

#[track_caller]
fn assert_dollars(nanousd: i128, expected: f64) {
    let found = nanousd as f64 / 1e9;
    assert!((found - expected).abs() <= 0.001 + expected * 0.002, "{found}, not {expected}");
}

#[test]
fn each_option_has_its_storage_egress_servers_and_exit_fee() {
    let hosting = Simulation::new(&read_daily(1_000 * GIB)).compare(&outside());
    let gigabytes = 1_073.741_824;

    let stay = find(&hosting, option::STAY).costs;
    assert_dollars(stay.storage_nanousd, 23.0);
    assert_dollars(stay.egress_nanousd, aws_egress(1_000.0 * MONTH_DAYS));
    assert_eq!((stay.servers_nanousd, stay.exit_fee_nanousd), (0, 0));

    // Three times the stored bytes are free in 30 days.
    let backblaze = find(&hosting, "backblaze-b2");
    assert_dollars(backblaze.costs.storage_nanousd, gigabytes * 0.00695 * MONTH_DAYS / 30.0);
    assert_dollars(backblaze.costs.egress_nanousd, gigabytes * 0.01 * 27.0 * MONTH_DAYS / 30.0);
    assert_dollars(backblaze.costs.exit_fee_nanousd, 90.0);
    assert_eq!(backblaze.payback_months, Some(1));

    let disks = find(&hosting, option::OWN_DISKS);
    assert_dollars(disks.month_nanousd, gigabytes * 0.0032 * 2.0 + 150.0);
    assert_eq!(disks.redundancy, "2 copies");
}

#[test]
fn a_provider_that_limits_egress_is_not_recommended_for_heavy_reads() {
    let hosting = Simulation::new(&read_daily(1_000 * GIB)).compare(&outside());

    let cheapest = hosting.options.iter().min_by_key(|option| option.month_nanousd).unwrap();
    assert_eq!(cheapest.name, "wasabi");
    assert_eq!(hosting.recommended, "cloudflare-r2");
    assert!(matches!(hosting.chosen(Some("wasabi")), Err(Error::UnsuitableOption { .. })));
}

#[test]
fn minimum_storage_is_charged_at_the_destination() {
    let small = Simulation::new(&unread(GIB, 360)).compare(&outside());
    assert_dollars(find(&small, "wasabi").costs.storage_nanousd, 7.99 * MONTH_DAYS / 30.0);

    // The object is billed for 90 of 360 days, although it exists for one.
    let size_bytes = 40 << 40;
    let lines = line(0, "data", "PUT", size_bytes) + &line(1, "data", "DELETE", size_bytes);
    let brief = Simulation::new(&(lines + &line(360, "end", "PUT", 0))).compare(&outside());
    assert_dollars(find(&brief, "wasabi").costs.storage_nanousd, 79.9 * MONTH_DAYS / 30.0);

    // On own disks, backups retain it for seven more days.
    let disk_gigabytes = size_bytes as f64 / 1e9 * 2.0 * 8.0 / 360.0;
    assert_dollars(find(&brief, option::OWN_DISKS).costs.storage_nanousd, disk_gigabytes * 0.0032);
}

#[test]
fn writers_inside_the_provider_pay_egress_after_a_move() {
    let simulation = Simulation::new(&unread(1_000 * GIB, 360));
    let egress = |assumptions: &Assumptions| {
        find(&simulation.compare(assumptions), "cloudflare-r2").costs.egress_nanousd
    };

    assert_dollars(egress(&Assumptions::default()), 90.0 * MONTH_DAYS / 360.0);
    assert_eq!(egress(&outside()), 0);
}

#[test]
fn the_providers_features_agree_with_the_advice() {
    let simulation = Simulation::new(&unread(10 * TB, 360));
    let hosting = simulation.compare(&Assumptions::default());
    let logged = simulation.advice.logged.as_ref().unwrap();

    let current = simulation.advice.paid.month_nanousd as f64 / 1e9;
    assert_dollars(find(&hosting, option::STAY).month_nanousd, current);

    let saving = logged.rules_saving_nanousd as f64 / 1e9 * MONTH_DAYS / 360.0;
    assert!(saving > current / 2.0, "{saving} of {current}");
    assert_dollars(find(&hosting, option::LIFECYCLE_RULES).saving_nanousd, saving);

    // The object moves after a day, and becomes cheaper after 30 and 90 idle days.
    let price = (31.0 * 0.023 + 60.0 * 0.0125 + 269.0 * 0.004) / 360.0;
    let expected = price * (10 * TB) as f64 / GIB as f64;
    let found = find(&hosting, option::INTELLIGENT_TIERING).month_nanousd as f64 / 1e9;
    assert!((found / expected - 1.0).abs() < 0.02, "{found}, not {expected}");
}

#[test]
fn a_cache_fetches_a_popular_object_once() {
    let assumptions = Assumptions { cache_bytes: Some(1_500 * GIB), ..outside() };
    let hosting = Simulation::new(&read_daily(100 * GIB)).compare(&assumptions);

    let cache = find(&hosting, option::CACHE).costs;
    assert_dollars(cache.egress_nanousd, 9.0 * MONTH_DAYS / 360.0);
    assert_dollars(cache.storage_nanousd, 2.3 + 1_610.612_736 * 0.0032);
    assert_eq!(cache.exit_fee_nanousd, 0);
}

#[test]
fn objects_move_from_own_disks_to_the_cheapest_cloud_class() {
    // An object is written every day, and read for 20 days.
    let days = (0..360_u64).map(|day| {
        let reads = (day.saturating_sub(20)..day).map(|key| line(day, &key.to_string(), "GET", TB));
        reads.collect::<String>() + &line(day, &day.to_string(), "PUT", TB)
    });
    let assumptions = Assumptions { months: 1_200, ..outside() };
    let simulation = Simulation::new(&days.collect::<String>());
    let hosting = simulation.compare(&assumptions);

    let option = find(&hosting, option::OWN_DISKS_AND_CLOUD);
    assert_eq!(
        option.description,
        "Vaultaire on own disks for 30 days, then Amazon S3, GLACIER_IR"
    );
    assert_eq!(option.costs.egress_nanousd, 0);
    assert!(hosting.cluster_pays && hosting.recommended == option.name, "{:?}", hosting.verdict);

    // All data leaves the provider, and is read back once from its new class.
    let gibibytes = (360 * TB) as f64 / GIB as f64;
    let parts_dollars = 9_935.0 * 0.02 / 1_000.0;
    let transfer = 2.0 * aws_egress(gibibytes) + gibibytes * 0.03;
    assert_dollars(option.costs.exit_fee_nanousd, transfer + 360.0 * parts_dollars);
    assert!(option.costs.requests_nanousd as f64 / 1e9 > 27.0 * parts_dollars, "{option:?}");

    let files = simulation.setup(&assumptions, option::OWN_DISKS_AND_CLOUD);
    assert!(files["vaultaire.toml"].contains("storage_class = \"GLACIER_IR\""), "{files:?}");
    assert!(files["tiering.json"].contains("\"after_days\": 30"), "{files:?}");
    assert!(files[setup::STEPS_FILE].contains("--bucket b --owner admin --to cold"), "{files:?}");
}

#[test]
fn one_copy_on_own_disks_is_never_recommended() {
    let simulation = Simulation::new(&read_daily(500 * TB));
    assert_eq!(simulation.compare(&outside()).recommended, option::OWN_DISKS);

    for assumptions in
        [Assumptions { copies: 1, ..outside() }, Assumptions { servers: 1, ..outside() }]
    {
        let hosting = simulation.compare(&assumptions);

        assert_eq!(find(&hosting, option::OWN_DISKS).redundancy, "1 copy");
        assert!(!hosting.recommended.starts_with("own-disks"), "{:?}", hosting.verdict);
        assert!(hosting.chosen(Some(option::OWN_DISKS)).is_err());
    }
}

#[test]
fn a_small_saving_justifies_neither_a_move_nor_a_cluster() {
    let simulation = Simulation::new(&read_daily(GIB));
    let hosting = simulation.compare(&outside());
    assert_eq!(hosting.recommended, option::STAY);
    assert!(hosting.verdict.concat().contains("not worth running"), "{:?}", hosting.verdict);

    let eager = Assumptions { saving_min_nanousd: 0, ..outside() };
    assert_eq!(simulation.compare(&eager).recommended, "cloudflare-r2");
}

#[test]
fn a_short_log_recommends_no_move_that_colder_classes_could_beat() {
    let lines =
        line(0, "data", "GET", 100 * TB).replace(",\n", ",1\n") + &line(20, "end", "PUT", 0);
    let hosting = Simulation::new(&lines).compare(&outside());

    let logged = |name: &str| find(&hosting, name).month_nanousd;
    assert!(logged("backblaze-b2") * 2 < logged(option::INTELLIGENT_TIERING));
    assert_eq!(
        find(&hosting, &hosting.recommended).costs.exit_fee_nanousd,
        0,
        "{:?}",
        hosting.verdict
    );
}

#[test]
fn a_short_log_is_averaged_over_its_exact_duration() {
    let hours = (12..=60_u64).map(|hour| {
        let sent_bytes = if hour < 60 { GIB } else { 0 };
        format!("{},b,{},GET,{},{sent_bytes}\n", START_S + hour * 3_600, hour, 1_000 * GIB)
    });
    let hosting = Simulation::new(&hours.collect::<String>()).compare(&outside());

    let stay = find(&hosting, option::STAY).costs;
    assert_dollars(stay.egress_nanousd, 24.0 * 0.09 * MONTH_DAYS);
    assert_dollars(stay.storage_nanousd, 49.0 * 23.0 * MONTH_DAYS / 31.0);
}

#[test]
fn advised_rules_are_recommended_before_the_log_shows_their_saving() {
    let hosting = Simulation::new(&unread(100 * TB, 2)).compare(&outside());
    assert_eq!(hosting.recommended, option::STAY);

    let hosting = Simulation::new(&unread(100 * TB, 20)).compare(&outside());
    let recommended = find(&hosting, &hosting.recommended);
    assert!(
        recommended.feature().is_some() && recommended.name != option::STAY,
        "{:?}",
        hosting.verdict
    );
    assert!(recommended.saving_nanousd <= 0, "{recommended:?}");
}

#[test]
fn a_daily_job_is_not_extrapolated_and_a_few_days_justify_no_move() {
    for (days, may_move) in [(2, false), (7, true)] {
        let at_noon = |day: u64| START_S + day * DAY_S + DAY_S / 2;
        let reads = (0..days).map(|day| format!("{},b,k,GET,{},\n", at_noon(day), 1_000 * GIB));
        let hosting = Simulation::new(&reads.collect::<String>()).compare(&outside());

        let egress = find(&hosting, option::STAY).costs.egress_nanousd as f64 / 1e9;
        assert!(
            (egress / aws_egress(1_000.0 * MONTH_DAYS) - 1.0).abs() < 0.03,
            "{egress} in {days} days"
        );
        assert_eq!(hosting.recommended != option::STAY, may_move, "{:?}", hosting.verdict);
    }
}

#[test]
fn the_first_months_of_intelligent_tiering_justify_no_move() {
    let mut simulation = Simulation::new(&unread(100 * TB, 180));
    simulation.advice.planned_rules.fill(Lifecycle::default());
    let hosting = simulation.compare(&Assumptions { months: 120, ..outside() });

    let logged = |name: &str| find(&hosting, name).month_nanousd;
    assert!(logged("backblaze-b2") * 10 < logged(option::INTELLIGENT_TIERING) * 9);
    assert_eq!(hosting.recommended, option::INTELLIGENT_TIERING);
    assert!(find(&hosting, option::INTELLIGENT_TIERING).rank < find(&hosting, "backblaze-b2").rank);
}

#[test]
fn the_comparison_does_not_depend_on_threads() {
    let lines: String =
        (0..300).map(|day| line(day, &(day % 40).to_string(), "GET", TB + day % 40)).collect();
    let compare = |threads: usize| {
        let options =
            Options { threads: NonZeroUsize::new(threads).unwrap(), ..Options::default() };
        serde_json::to_string(&Simulation::with_options(&lines, options).compare(&outside()))
            .unwrap()
    };

    assert_eq!(compare(1), compare(3));
}

#[test]
fn tiering_has_the_bill_of_the_clusters_policy_and_a_backend_for_each_class() {
    let policies = vec!["guarded".to_owned()];
    let options = Options { allow_archive: false, policies, ..Options::default() };
    let mut simulation = Simulation::with_options(&unread(TB, 60), options);

    let keep = RecordingOptions { decisions: false, records: None };
    let Simulation { log, book, options, .. } = &simulation;
    let outcome =
        simulate::run_with_forecaster(log, book, options, keep, None, &Progress::default());
    let report = outcome.unwrap().report;
    let month = report.policies["guarded"].total_nanousd as f64 / 1e9 * MONTH_DAYS / 60.0;
    simulation.report = Some(report);

    let assumptions = Assumptions::default();

    // Each of four backends gets 289 backups a day, with one PUT and two HEAD requests each.
    let backups = 289.0 * MONTH_DAYS * (0.04 + 2.0 * 0.0118) / 1_000.0;
    let found = find(&simulation.compare(&assumptions), option::TIERING).month_nanousd;
    assert_dollars(found - 150_000_000_000, month + backups);

    let files = simulation.setup(&assumptions, option::TIERING);
    assert_eq!(files["vaultaire.toml"].matches("[backends.").count(), 4);
    let prices =
        "vaultaire tier prices builtin hot=STANDARD standard-ia=STANDARD_IA glacier-ir=GLACIER_IR";
    assert!(files[setup::STEPS_FILE].contains(prices), "{files:?}");
}

#[test]
fn rules_are_written_only_if_the_current_ones_are_known() {
    let lines = unread(TB, 360);
    let assumptions = Assumptions::default();

    let unknown = Simulation::new(&lines).setup(&assumptions, option::INTELLIGENT_TIERING);
    assert_eq!(unknown.len(), 1);
    assert!(!unknown[setup::STEPS_FILE].contains("put-bucket"), "{unknown:?}");

    let present = r#"{ "Rules": [{ "ID": "old", "Status": "Enabled", "Filter": {}, "Expiration": { "Days": 900 },
        "Transitions": [{ "Days": 60, "StorageClass": "STANDARD_IA" }] }] }"#;
    let present_rules = LifecycleFile::parse(present, &books::builtin()).unwrap();
    let simulation =
        Simulation::with_options(&lines, Options { present_rules, ..Options::default() });

    let rules = &simulation.setup(&assumptions, option::INTELLIGENT_TIERING)["rules-1.json"];
    assert!(rules.contains("INTELLIGENT_TIERING") && rules.contains("Expiration"), "{rules}");
    assert!(!rules.contains("STANDARD_IA"), "{rules}");
}

#[test]
fn names_stay_text_in_the_steps() {
    let mut simulation = Simulation::new(&unread(TB, 360).replace(",b,", ",a$b c,"));
    simulation.providers[0].provider = "first\nsecond".to_owned();
    let name = simulation.providers[0].name.clone();

    let files = simulation.setup(&outside(), &name);
    let steps = &files[setup::STEPS_FILE];

    assert!(
        steps.contains("rclone check --fast-list 'source:a$b c' 'destination:a$b c'"),
        "{steps}"
    );
    let is_expected =
        |line: &str| line.is_empty() || line.starts_with('#') || line.starts_with("rclone ");
    assert!(steps.lines().all(is_expected), "{steps}");
}

#[test]
fn a_book_without_an_egress_price_is_not_compared() {
    let mut incomplete = books::named("wasabi").unwrap();
    incomplete.egress.clear();

    let compared = providers::to_compare(&books::builtin(), vec![incomplete]);
    assert!(matches!(compared, Err(Error::NoInternetPrice { .. })));
}
