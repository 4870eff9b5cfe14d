//! Tests of the forecast, against the bills of buckets whose workload really continues.

use serde_json::{Value, json};
use vaultaire_proto::prices::books;
use vaultaire_proto::prices::calendar::{DAY_S, Date};

use super::{GIB, START_S, Simulation, find, line, outside};
use crate::hosting::assumptions::Assumptions;
use crate::hosting::{Hosting, option};
use crate::lifecycle::file::LifecycleFile;
use crate::options::Options;
use crate::tests::old_objects::read_with_inventory;
use crate::tests::read;

const OBJECT_BYTES: u64 = 200 * GIB;

/// Every log ends before this day, and the 36 months of the ranking follow.
pub const END_DAY: u64 = 600;
const RANKING_DAYS: u64 = 1096;

const COMPARED: [&str; 7] = [
    option::STAY,
    option::INTELLIGENT_TIERING,
    option::AGE_RULE,
    "backblaze-b2",
    "wasabi",
    option::OWN_DISKS,
    option::OWN_DISKS_AND_CLOUD,
];

#[derive(Clone, Debug)]
pub struct Object {
    pub key: String,
    pub written: u64,
    /// By a client.
    pub deleted: Option<u64>,
    pub read_ages: Vec<u64>,
}

/// One object is written on each of some days, and is read three days later.
pub fn uploads(
    prefix: &str,
    days: impl Iterator<Item = u64>,
    kept_days: Option<u64>,
) -> Vec<Object> {
    let object = |(number, written)| Object {
        key: format!("{prefix}{number}/data"),
        written,
        deleted: kept_days.map(|days| written + days),
        read_ages: vec![3],
    };
    days.enumerate().map(object).collect()
}

pub fn daily_from(first_day: u64) -> std::ops::Range<u64> {
    first_day..END_DAY + RANKING_DAYS
}

/// A thousand objects that were written on one day.
pub fn archive(day: u64) -> Vec<Object> {
    let objects = uploads("archive/", std::iter::repeat_n(day, 1000), None).into_iter();
    objects.map(|object| Object { read_ages: Vec::new(), ..object }).collect()
}

fn lines(objects: &[Object], days: std::ops::Range<u64>) -> String {
    let mut lines = line(days.start, "index", "GET", 1) + &line(days.end, "index", "GET", 1);

    for object in objects {
        let reads = object.read_ages.iter().map(|age| (object.written + age, "GET"));
        let reads = reads.filter(|(day, _)| object.deleted.is_none_or(|deleted| *day < deleted));
        let deletion = object.deleted.map(|day| (day, "DELETE"));

        let requests = [(object.written, "PUT")].into_iter().chain(reads).chain(deletion);
        let logged = requests.filter(|(day, _)| days.contains(day));
        lines
            .extend(logged.map(|(day, operation)| line(day, &object.key, operation, OBJECT_BYTES)));
    }
    lines
}

fn options(rules: &[Value]) -> Options {
    let text = json!({ "Rules": rules }).to_string();
    let present_rules = LifecycleFile::parse(&text, &books::builtin()).unwrap();

    Options { allow_archive: false, present_rules, ..Options::default() }
}

/// The class to which a rule with one transition has moved an object by the end of the log.
fn class_under<'a>(rule: &'a Value, object: &Object) -> Option<&'a str> {
    let transition = &rule["Transitions"][0];
    let is_due = object.written + transition["Days"].as_u64()? < END_DAY;
    let is_selected = object.key.starts_with(rule["Filter"]["Prefix"].as_str().unwrap_or(""));

    transition["StorageClass"].as_str().filter(|_| is_due && is_selected)
}

fn inventory(objects: &[Object], rules: &[Value]) -> String {
    let expires_days = rules.iter().find_map(|rule| rule["Expiration"]["Days"].as_u64());
    let mut inventory = "Bucket,Key,Size,LastModifiedDate,StorageClass\n".to_owned();

    for object in objects.iter().filter(|object| object.written < END_DAY) {
        let ended = object.deleted.or(expires_days.map(|days| object.written + days));
        if ended.is_none_or(|day| day >= END_DAY) {
            let date = Date::of_day(START_S / DAY_S + object.written);
            let class =
                rules.iter().find_map(|rule| class_under(rule, object)).unwrap_or("STANDARD");
            inventory += &format!("b,{},{OBJECT_BYTES},{date}T00:00:00Z,{class}\n", object.key);
        }
    }
    inventory
}

fn forecast(objects: &[Object], rules: &[Value], log_days: u64) -> Hosting {
    logged(objects, rules, log_days).compare(&outside())
}

/// A log of some days, and the inventory at its end.
pub(super) fn logged(objects: &[Object], rules: &[Value], log_days: u64) -> Simulation {
    let lines = lines(objects, END_DAY - log_days..END_DAY);
    let log = read_with_inventory(&lines, &inventory(objects, rules));

    Simulation::of_log(log, options(rules))
}

/// The whole history of the bucket, which is charged only for the months of the ranking.
fn continued(objects: &[Object], rules: &[Value]) -> Simulation {
    let log = read(&lines(objects, 0..END_DAY + RANKING_DAYS));
    let charge_from_s = Some(START_S + END_DAY * DAY_S);

    Simulation::of_log(log, Options { charge_from_s, ..options(rules) })
}

#[track_caller]
fn assert_forecasts(objects: &[Object], rules: &[Value], logs_days: &[u64]) {
    let actual = continued(objects, rules).compare(&outside());

    for log_days in logs_days {
        let forecast = forecast(objects, rules, *log_days);

        for name in COMPARED {
            let found: i128 = find(&forecast, name).forecast_months_nanousd.iter().sum();
            let expected = 36 * find(&actual, name).month_nanousd;
            let ratio = found as f64 / expected as f64;

            let is_same_layout =
                find(&forecast, name).description == find(&actual, name).description;
            assert!(
                (ratio - 1.0).abs() < 0.05 || !is_same_layout,
                "{name}, {log_days} days: {ratio} of the real cost. {:?}",
                forecast.verdict.last()
            );
        }
    }
}

#[test]
fn a_static_archive_reaches_the_coldest_access_tier() {
    assert_forecasts(&archive(0), &[], &[30, 100, 365]);
}

#[test]
fn an_initial_load_does_not_recur() {
    assert_forecasts(&archive(END_DAY - 25), &[], &[30, 100]);

    let with_uploads = [archive(END_DAY - 25), uploads("new/", daily_from(END_DAY - 24), None)];
    let stored = forecast(&with_uploads.concat(), &[], 100).forecast_stored_bytes;
    assert!(stored[35] < 2200 * u128::from(OBJECT_BYTES), "{stored:?}");
}

#[test]
fn a_growing_archive_gets_colder_on_average() {
    assert_forecasts(&uploads("", daily_from(0), None), &[], &[30, 100, 365]);
    assert_forecasts(&uploads("", daily_from(END_DAY - 100), None), &[], &[100]);
}

#[test]
fn a_bucket_fills_until_its_expiration() {
    for days in [180, 500, 2555] {
        let rules = [json!({ "Status": "Enabled", "Expiration": { "Days": days } })];
        assert_forecasts(&uploads("", daily_from(END_DAY - 100), None), &rules, &[100]);
    }
}

#[test]
fn a_rotation_by_a_client_continues_whether_or_not_the_log_covers_a_lifetime() {
    for kept_days in [14, 70, 95, 200, 400] {
        assert_forecasts(&uploads("run-", daily_from(0), Some(kept_days)), &[], &[30, 100]);
    }
}

#[test]
fn a_rotation_does_not_delete_the_archive_beside_it() {
    for kept_days in [14, 200] {
        let objects = [archive(0), uploads("backups/", daily_from(0), Some(kept_days))];
        assert_forecasts(&objects.concat(), &[], &[100]);
    }
}

#[test]
fn backups_with_different_retentions_under_one_prefix_keep_their_own() {
    let daily = uploads("backups/daily/", daily_from(0), Some(14));
    let mut weekly = uploads("backups/weekly/", daily_from(0).step_by(7), Some(364));
    weekly.iter_mut().for_each(|object| object.read_ages.clear());
    let objects = [daily, weekly].concat();

    let transition = json!({ "Days": 30, "StorageClass": "GLACIER_IR" });
    let rule = json!({ "Status": "Enabled", "Filter": { "Prefix": "backups/weekly/" }, "Transitions": [transition] });

    for rules in [&[][..], &[rule]] {
        for name in [option::STAY, option::INTELLIGENT_TIERING] {
            let (found, expected) = staying_months(&objects, rules, 100, name);
            assert!(
                (found / expected - 1.0).abs() < 0.05,
                "{name}, {rules:?}: {found}, not {expected}"
            );
        }
    }
}

#[test]
fn deletions_that_began_recently_continue_at_their_own_rate() {
    let mut objects = archive(0);
    for (number, object) in (0..).zip(&mut objects) {
        object.deleted = Some(END_DAY - 20 + number);
    }

    let stored = forecast(&objects, &[], 100).forecast_stored_bytes;
    let deleted = (stored[0] - stored[1]) as f64 / OBJECT_BYTES as f64;
    assert!((deleted / 30.0 - 1.0).abs() < 0.25, "{deleted} objects in a month");
}

#[test]
fn weekly_and_monthly_jobs_recur_at_their_own_rate() {
    for period in [7, 30] {
        let runs = daily_from(5).step_by(period).flat_map(|day| [day; 10]);
        let objects = uploads("full/", runs, Some(210));
        let objects =
            Vec::from_iter(objects.into_iter().map(|one| Object { read_ages: Vec::new(), ..one }));

        assert_forecasts(&objects, &[], &[75, 100, 130]);
    }
}

#[test]
fn objects_that_are_deleted_at_random_keep_their_number() {
    let mut objects = uploads("", daily_from(0).flat_map(|day| [day; 3]), None);
    for (number, object) in (1_u32..).zip(&mut objects) {
        let quantile = (f64::from(number) * 0.618_033_988_75).fract();
        object.deleted = Some(object.written + 4 + (-quantile.ln() * 60.0) as u64);
    }

    assert_forecasts(&objects, &[], &[100, 365]);
}

#[test]
fn a_single_purge_does_not_recur() {
    let mut objects = uploads("", daily_from(0), None);
    objects[..300].iter_mut().for_each(|object| object.deleted = Some(END_DAY - 10));

    assert_forecasts(&objects, &[], &[100]);
}

#[test]
fn reads_keep_objects_in_the_frequent_access_tier() {
    for interval in [5, 45, 200] {
        let mut objects = archive(0);
        objects.truncate(200);
        for (number, object) in objects.iter_mut().enumerate() {
            object.read_ages =
                daily_from(1 + number as u64 % interval).step_by(interval as usize).collect();
        }

        let (found, expected) = staying_months(&objects, &[], 100, option::INTELLIGENT_TIERING);
        assert!(
            (found / expected - 1.0).abs() < 0.05,
            "every {interval} days: {found}, not {expected}"
        );
    }
}

/// What a way of staying costs in an average month without egress: by the forecast, and really.
fn staying_months(objects: &[Object], rules: &[Value], log_days: u64, name: &str) -> (f64, f64) {
    let inside = Assumptions::default();
    let forecast = logged(objects, rules, log_days).compare(&inside);
    let forecast = find(&forecast, name);
    let actual = continued(objects, rules).compare(&inside);
    let actual = find(&actual, name);

    (forecast.ranked_cost_nanousd as f64 / 36.0, actual.month_nanousd as f64)
}

#[test]
fn a_recent_data_set_is_read_on_its_schedule_in_whichever_class_it_reaches() {
    for (age, interval) in [(80, 28), (60, 7), (85, 14)] {
        let mut data_set = archive(END_DAY - age);
        data_set.truncate(100);
        for object in &mut data_set {
            object.read_ages = (interval..RANKING_DAYS + age).step_by(interval as usize).collect();
        }

        let mut logs = uploads("logs/", daily_from(0).step_by(4), Some(100));
        logs.iter_mut().for_each(|object| object.read_ages.clear());
        let objects = [data_set, logs].concat();

        // The egress is that of the time since the load, not the average of the log.
        let hosting = forecast(&objects, &[], 190);
        let actual = continued(&objects, &[]).compare(&outside());
        let found = find(&hosting, option::STAY).ranked_cost_nanousd as f64;
        let expected = 36.0 * find(&actual, option::STAY).month_nanousd as f64;
        assert!((found / expected - 1.0).abs() < 0.05, "{found}, not {expected}");

        assert!(find(&hosting, option::AGE_RULE).objection.is_some());
        assert!(hosting.verdict.concat().contains("loaded too recently"), "{:?}", hosting.verdict);

        for name in [option::INTELLIGENT_TIERING, option::AGE_RULE] {
            let (found, expected) = staying_months(&objects, &[], 190, name);
            assert!(
                (found / expected - 1.0).abs() < 0.05,
                "{name}, every {interval} days: {found}, not {expected}"
            );
        }
    }
}

#[test]
fn a_scan_that_the_log_has_once_may_be_quarterly() {
    let transition = json!({ "Days": 30, "StorageClass": "STANDARD_IA" });
    let rules = [
        json!({ "Status": "Enabled", "Transitions": [transition], "Expiration": { "Days": 500 } }),
    ];

    let mut objects = uploads("", daily_from(0), None);
    for object in &mut objects {
        let scans = (END_DAY - 80 - 5 * 91..END_DAY + RANKING_DAYS).step_by(91);
        let ages = scans.filter_map(|day| day.checked_sub(object.written));
        object.read_ages = ages.filter(|age| (1..500).contains(age)).collect();
    }

    let hosting = forecast(&objects, &rules, 160);
    let automatic = find(&hosting, option::INTELLIGENT_TIERING);
    assert!(automatic.uncertainties.concat().contains("may recur every"), "{automatic:?}");
}

#[test]
fn a_table_that_is_replaced_once_in_the_log_is_replaced_again() {
    for last_run_age in [20, 80] {
        let runs = ((END_DAY - last_run_age) % 91..END_DAY + RANKING_DAYS).step_by(91);
        let mut objects = uploads("table/", runs.flat_map(|day| [day; 50]), Some(91));
        objects.iter_mut().for_each(|object| object.read_ages.clear());

        for name in [option::STAY, option::INTELLIGENT_TIERING] {
            let (found, expected) = staying_months(&objects, &[], 100, name);
            assert!(
                (found / expected - 1.0).abs() < 0.05,
                "{name}, {last_run_age}: {found}, not {expected}"
            );
        }

        let verdict = forecast(&objects, &[], 100).verdict.concat();
        assert!(verdict.contains("one run of a job"), "{verdict}");
    }
}

#[test]
fn a_backfill_of_two_weeks_does_not_recur() {
    let days = (END_DAY - 20..END_DAY - 5).flat_map(|day| [day; 20]);
    let objects =
        [uploads("data/", daily_from(0), None), uploads("data/old-", days, None)].concat();

    let (found, expected) = staying_months(&objects, &[], 100, option::STAY);
    assert!((found / expected - 1.0).abs() < 0.05, "{found}, not {expected}");
}

#[test]
fn a_provider_without_tag_filters_is_not_recommended_for_an_expiration_by_tag() {
    let filter = json!({ "Tag": { "Key": "kind", "Value": "temporary" } });
    let rules = [json!({ "Status": "Enabled", "Filter": filter, "Expiration": { "Days": 14 } })];
    let objects = uploads("", daily_from(0), Some(14));

    assert_eq!(forecast(&objects, &[], 100).recommended, "backblaze-b2");

    let tagged = forecast(&objects, &rules, 100);
    for name in ["backblaze-b2", "cloudflare-r2", "gcs-us-central1"] {
        assert!(find(&tagged, name).objection.as_ref().unwrap().contains("tags"), "{name}");
    }
}
