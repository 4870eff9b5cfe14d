//! Tests of the advice for whole buckets. `tests/advice` checks its bills by a second calculation.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::fmt::Write as _;
use std::num::NonZeroUsize;

use vaultaire_proto::prices::books;
use vaultaire_proto::prices::calendar::Date;

use super::*;
use crate::advice::actions::ActionKind;
use crate::lifecycle::file::LifecycleFile;
use crate::logs::csv;
use crate::logs::files::{self, Sources};
use crate::logs::inventory;
use crate::logs::listings::{BUCKETS_MAX, Listing, Listings};
use crate::logs::read_options::ReadLimits;
use crate::logs::requests::RequestKind;
use crate::tests::{read, read_text};
use crate::traces;
use crate::traces::options::Scenario;

/// 2025-01-01.
const BEGAN_S: u64 = 20_089 * DAY_S;

/// A year in which `key` names the object of each day, which is read on the next three days.
fn daily(key: impl Fn(u64) -> String) -> String {
    let mut lines = String::new();
    for day in 0..365 {
        let (at_s, key) = (BEGAN_S + day * DAY_S + 3_600, key(day));
        writeln!(lines, "{at_s},b,{key},PUT,2000000000,").unwrap();
        for later in (1..4).filter(|later| day + later < 365) {
            writeln!(lines, "{},b,{key},GET,2000000000,", at_s + later * DAY_S).unwrap();
        }
    }
    lines
}

/// Pictures that are read on every day of that year.
fn site() -> String {
    let line = |read: u64| {
        format!("{},b,site/{}.jpg,GET,900000000,\n", BEGAN_S + read / 5 * DAY_S + 60, read % 5)
    };
    (0..5 * 365).map(line).collect()
}

fn instant() -> Options {
    Options { allow_archive: false, ..Options::default() }
}

fn advise(lines: &str, options: &Options) -> Advice {
    Advice::of_log(&read(lines), &books::builtin(), options).unwrap()
}

fn with_rules(text: &str, options: Options) -> Options {
    Options { present_rules: LifecycleFile::parse(text, &books::builtin()).unwrap(), ..options }
}

fn told(advice: &Advice) -> Vec<String> {
    advice.rules.iter().map(|row| format!("{}: {}", row.rule.prefix, row.rule.in_words())).collect()
}

#[test]
fn folders_that_come_one_after_the_other_get_one_rule() {
    let date = |day| Date::of_day(20_089 + day);
    let word = |day: u64| {
        [day / 26, day % 26]
            .map(|letter| char::from(b'a' + letter as u8))
            .iter()
            .collect::<String>()
    };
    let logs = [
        (daily(|day| format!("events/{}/part", date(day))), "events/"),
        (daily(|day| format!("{}/part", date(day))), "20"),
        (daily(|day| format!("run-{day}/part")), "run-"),
        (daily(|day| format!("runs/{}/part", word(day))), "runs/"),
    ];
    for (lines, prefix) in logs {
        let advice = advise(&(lines + &site()), &instant());
        assert_eq!(told(&advice), [format!("{prefix}: GLACIER_IR after 14 days")]);
        let (logged, row) = (advice.logged.unwrap(), &advice.rules[0]);
        assert_eq!(logged.rules_saving_nanousd, row.saving_nanousd, "the rule covers nothing else");
    }
}

#[test]
fn what_is_read_goes_to_no_archive() {
    let old = |object| format!("{BEGAN_S},b,raw/{object},PUT,900000000000,\n");
    let lines = (0..200).map(old).collect::<String>() + &site();
    assert_eq!(told(&advise(&lines, &Options::default())), ["raw/: DEEP_ARCHIVE at once"]);
    let once = format!("{lines}{},b,raw/7,GET,900000000000,1\n", BEGAN_S + 300 * DAY_S);
    assert_eq!(told(&advise(&once, &Options::default())), ["raw/: GLACIER_IR at once"]);
}

#[test]
fn a_short_log_gets_a_tier_in_which_reads_are_free() {
    let log = |days: u64| {
        format!("{BEGAN_S},b,a,PUT,900000000,\n{},b,end,PUT,1,\n", BEGAN_S + days * DAY_S)
    };
    assert_eq!(told(&advise(&log(40), &instant())), [": INTELLIGENT_TIERING at once"]);
    assert_eq!(told(&advise(&log(365), &instant())), [": GLACIER_IR at once"]);
}

/// Nobody reads `set-1`. Its neighbour is read on every day of the year, or of one month only.
#[test]
fn a_quiet_folder_is_not_trusted_among_restless_ones() {
    let rule = |days: std::ops::Range<u64>| {
        let line = |day, key, operation| {
            format!("{},b,{key},{operation},2000000000,\n", BEGAN_S + day * DAY_S + 60)
        };
        let written = [(0, "set-1/a"), (0, "set-2/a"), (364, "set-1/b"), (364, "set-2/b")];
        let written = written.map(|(day, key)| line(day, key, "PUT")).concat();
        let read: String = days.map(|day| line(day, "set-2/a", "GET")).collect();
        let advice = advise(&(written + &read), &instant());
        let row = advice.folders.iter().find(|row| row.rule.prefix == "set-1/").unwrap();
        row.rule.transitions[0].storage_class.clone()
    };
    assert_eq!([rule(0..365), rule(150..180)], ["GLACIER_IR", "INTELLIGENT_TIERING"]);
}

#[test]
fn what_is_deleted_soon_stays() {
    let backup = |day: u64| {
        let at_s = BEGAN_S + day * DAY_S + 7_200;
        let deleted = format!("{at_s},b,dumps/{},DELETE,,\n", day.wrapping_sub(14));
        format!("{at_s},b,dumps/{day},PUT,30000000000,\n{}", if day >= 14 { &deleted } else { "" })
    };
    assert_eq!(told(&advise(&(0..365).map(backup).collect::<String>(), &instant())), [""; 0]);
}

/// Monthly dumps are kept for 300 days. Those from before the log are in no inventory once they are gone.
#[test]
fn deletions_of_unknown_objects_are_foreseen() {
    let line = |month: u64| {
        format!("{},b,dumps/n{month},PUT,30000000000,\n", BEGAN_S + month * 30 * DAY_S)
    };
    let gone = |month: u64| format!("{},b,dumps/o{month},DELETE,,\n", BEGAN_S + month * 30 * DAY_S);
    let cost = |lines: String| advise(&lines, &instant()).outlook.month().cost_nanousd;
    let written: String = (0..10).map(line).collect();
    let (growing, steady) =
        (cost(written.clone()), cost(written + &(0..10).map(gone).collect::<String>()));
    // Ten dumps cost $6.43 a month.
    assert!(
        (6_000_000_000..7_500_000_000).contains(&steady) && growing > 9_000_000_000,
        "{steady} {growing}"
    );
}

#[test]
fn a_rule_that_costs_money_is_dropped_and_what_it_deletes_stays() {
    let rules = r#"{ "Rules": [{ "ID": "all", "Status": "Enabled", "Filter": {}, "Expiration": { "Days": 900 },
        "Transitions": [{ "Days": 1, "StorageClass": "GLACIER_IR" }] }] }"#;
    let written =
        (0..365).map(|day| format!("{},b,new/{day},PUT,900000000,\n", BEGAN_S + day * DAY_S));
    let reads = (0..365_u64).flat_map(|day| {
        let read =
            move |object| format!("{},b,new/{object},GET,900000000,\n", BEGAN_S + day * DAY_S + 9);
        (day % 3..day).step_by(3).map(read)
    });
    let advice = advise(&written.chain(reads).collect::<String>(), &with_rules(rules, instant()));
    assert_eq!((told(&advice).len(), &advice.dropped_rules[..]), (0, &["all".to_owned()][..]));
    let file = advice.rules_json().unwrap();
    assert!(file.contains("Expiration") && !file.contains("GLACIER_IR"), "{file}");
    assert!(advice.actions[0].month_nanousd > 0 && advice.logged.unwrap().rules_saving_nanousd > 0);
}

#[test]
fn advice_is_the_same_on_any_threads_and_final() {
    for (seed, scenario) in (1..).zip(Scenario::ALL) {
        let made = traces::options::Options {
            objects: 1_500,
            days: 60 * seed as u32,
            seed,
            scenario,
            ..Default::default()
        };
        let log = read_text(&traces::tests::text(&made));
        let advise = |options: &Options| Advice::of_log(&log, &books::builtin(), options).unwrap();
        let first = advise(&instant());
        let shared = advise(&Options { threads: NonZeroUsize::new(3).unwrap(), ..instant() });
        assert_eq!((&first.rules, &first.outlook), (&shared.rules, &shared.outlook));
        let file = first.rules_json().unwrap();
        let again = advise(&with_rules(&file, instant()));
        assert!(
            !first.rules.is_empty() && again.rules.is_empty(),
            "{}: {:?}",
            scenario.name(),
            told(&again)
        );
        assert_eq!(again.dropped_rules, [""; 0], "{}", scenario.name());
        assert_eq!(again.rules_json(), Some(file), "{}", scenario.name());
    }
}

/// The inventory has objects of the log, old ones, new ones, some of after the log and some twice.
#[test]
fn objects_that_only_an_inventory_names_need_no_memory() {
    let folder = tempfile::tempdir().unwrap();
    let (log, inventories) = (folder.path().join("log.csv"), [folder.path().join("inventory.csv")]);
    std::fs::write(&log, format!("{}\n{}", csv::HEADER, daily(|day| format!("events/{day}"))))
        .unwrap();
    let mut rows = "Bucket,Key,Size,LastModifiedDate,StorageClass\n".to_owned();
    for row in 0..12_000_u64 {
        let (number, written) = (row % 10_000, Date::of_day(19_500 + row * 7 % 1_000));
        let (bucket, folder) = (
            ["b", "b", "other"][number as usize % 3],
            ["events", "old", "kept"][number as usize / 3 % 3],
        );
        let class = ["STANDARD", "STANDARD_IA", "", "GLACIER_IR"][row as usize % 4];
        writeln!(
            rows,
            "{bucket},{folder}/{number},{},{written}T01:02:03Z,{class}",
            1_000 << (row % 17)
        )
        .unwrap();
    }
    std::fs::write(&inventories[0], rows).unwrap();
    let advise = |spills_unlogged| {
        let limits = ReadLimits { in_memory_max: 1_000, spills_unlogged, ..ReadLimits::default() };
        let sources = Sources { log: &log, inventories: &inventories, may_have_copies: false };
        let log = files::read_all(limits, sources, [], |_| {}).unwrap();
        let options = Options { threads: NonZeroUsize::new(3).unwrap(), ..instant() };
        (Advice::of_log(&log, &books::builtin(), &options).unwrap(), log.names.objects.len())
    };
    let ((held, many), (spilled, few)) = (advise(false), advise(true));
    assert!(many > 10_000 && few == 365 && !held.rules.is_empty(), "{many} {few}");
    assert_eq!(serde_json::to_value(&spilled).unwrap(), serde_json::to_value(&held).unwrap());
}

#[test]
fn the_rules_of_several_buckets_are_fetched_before_they_are_replaced() {
    let lines = daily(|day| format!("a/{day}"));
    let advice = advise(&(lines.replace(",b,", ",c,") + &lines), &instant());
    let [fetch, write, _] = &advice.actions[0].commands[..] else { panic!("{:?}", advice.actions) };
    assert!(fetch.starts_with("for bucket in c b; do aws s3api get-"), "{fetch}");
    assert!(fetch.ends_with("> present.json") && write.contains("--lifecycle present.json"));
}

#[test]
fn a_log_that_ends_in_a_burst_says_so() {
    let calm = daily(|day| format!("a/{day}"));
    let crawl =
        |read: u64| format!("{},b,a/{},GET,2000000000,\n", BEGAN_S + 360 * DAY_S, read % 300);
    let is_told =
        |lines: &str| advise(lines, &instant()).warnings().concat().contains("ends in a burst");
    assert!(!is_told(&calm) && is_told(&(calm + &(0..600).map(crawl).collect::<String>())));
}

/// Intelligent-Tiering costs more than STANDARD_IA for 30 days, and less only after 90.
#[test]
fn an_inventory_of_rotating_backups_gets_only_rules_that_pay_within_their_retention() {
    let book = books::builtin();
    let options = instant();

    let rules = |kept_days: u64| {
        let today_s = BEGAN_S + 400 * DAY_S;
        let mut census = Census::new(&book, &options.present_rules, today_s);
        census.begin_table(None);

        for age_days in 0..kept_days {
            census.add_current(Listing {
                bucket: "b",
                key: &format!("db/{age_days}"),
                size_bytes: 200 << 30,
                written_s: Some(today_s - age_days * DAY_S),
                class: Some("STANDARD_IA"),
                moved_s: None,
                idle_days_max: None,
                version: None,
            });
        }
        told(&Advice::of_inventory(census, &book, &options).unwrap())
    };

    for kept_days in [30, 45, 60, 90, 130] {
        assert_eq!(rules(kept_days), [""; 0], "{kept_days} days");
    }
    assert_eq!(rules(365).len(), 1);
}

#[test]
fn an_inventory_alone_tells_what_nobody_reading_would_save() {
    let (book, options) = (books::builtin(), instant());
    let mut census = Census::new(&book, &options.present_rules, BEGAN_S + 400 * DAY_S);
    let film = Listing {
        bucket: "b",
        key: "films/a",
        size_bytes: 1_000 << 30,
        written_s: Some(BEGAN_S),
        class: None,
        moved_s: None,
        idle_days_max: None,
        version: None,
    };
    census.begin_table(None);
    [film, film].into_iter().for_each(|listing| census.add_current(listing));
    census.add_noncurrent(Listing { size_bytes: 2_000 << 30, ..film });
    let advice = Advice::of_inventory(census, &book, &options).unwrap();
    let cents = |nanos: i128| (nanos + 5_000_000) / 10_000_000;
    assert_eq!((advice.objects, cents(advice.paid.month_nanousd)), (1, 2_300));
    let coldest = advice.unread.iter().find(|tier| tier.storage_class == "GLACIER_IR").unwrap();
    assert_eq!(cents(coldest.saving_month_nanousd), 1_900);
    assert_eq!(coldest.limit_in_words(), "0.63 reads of each object a month");
    assert_eq!(told(&advice), ["films/: INTELLIGENT_TIERING at once"]);
    let kinds: Vec<ActionKind> = advice.actions.iter().map(|action| action.what).collect();
    assert_eq!(kinds, [ActionKind::NoncurrentVersions, ActionKind::Rules]);
    assert!(advice.actions[0].details.contains("--keep-versions 30"));
    assert!(advice.actions[0].commands[1].ends_with("--lifecycle present.json --policies none"));
    assert!(!advice.rules_json().unwrap().contains("Noncurrent"), "nothing is deleted unasked");
}

#[test]
fn an_inventory_alone_is_refused_at_the_first_bucket_too_many() {
    let (book, options) = (books::builtin(), instant());
    let rows: String = (0..BUCKETS_MAX + 9).map(|bucket| format!("b{bucket},k,1\n")).collect();
    let list = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&list, rows).unwrap();
    let mut census = Census::new(&book, &options.present_rules, BEGAN_S);
    let read = inventory::read(list.path(), None, &mut census);
    assert!(matches!(read, Err(Error::TooManyBuckets { max: BUCKETS_MAX })), "{read:?}");
    assert_eq!(census.stats().rows, BUCKETS_MAX as u64 + 1);
}

#[test]
fn noncurrent_versions_that_two_tables_list_count_once() {
    let (book, options, folder) = (books::builtin(), instant(), tempfile::tempdir().unwrap());
    let file = |name: &str, text: String| {
        let path = folder.path().join(name);
        std::fs::write(&path, text).unwrap();
        path
    };
    let table = |rows: &str| format!("Bucket,Key,IsLatest,Size\nb,k,true,1\n{rows}");
    let inventories = [
        file("first", table("b,k,false,5\nb,k,false,5\n")),
        file("second", table("b,k,false,5\nb,k,false,70\n")),
    ];
    let log = file("log", format!("{}\n{BEGAN_S},b,k,GET,1,\n", csv::HEADER));
    let sources = Sources { log: &log, inventories: &inventories, may_have_copies: false };
    let log = files::read_all(ReadLimits::default(), sources, [], |_| {}).unwrap();
    let mut census = Census::new(&book, &options.present_rules, BEGAN_S);
    inventories.iter().for_each(|path| inventory::read(path, None, &mut census).unwrap());
    for advice in
        [Advice::of_log(&log, &book, &options), Advice::of_inventory(census, &book, &options)]
    {
        let stats = advice.unwrap().log.inventory;
        assert_eq!((stats.noncurrent_versions, stats.noncurrent_bytes), (3, 80));
    }
}

#[test]
fn text_gets_a_line_for_compression_and_small_old_objects_one_for_packs() {
    let (book, options) = (books::builtin(), instant());
    let lines = |ending: &str, days: u64| {
        let mut census = Census::new(&book, &options.present_rules, BEGAN_S + days * DAY_S);
        for key in (0..1000).map(|number| format!("{number}.{ending}")) {
            census.add_current(Listing {
                bucket: "b",
                key: &key,
                size_bytes: 20 << 10,
                written_s: Some(BEGAN_S),
                class: None,
                moved_s: None,
                idle_days_max: None,
                version: None,
            });
        }
        let actions = Advice::of_inventory(census, &book, &options).unwrap().actions;
        Vec::from_iter(actions.iter().map(|action| (action.what, action.month_nanousd / 1000)))
    };
    // In millionths, they cost 438.7 a month. In packs it is 76.8, and a twelfth of 448 for the move.
    assert_eq!(lines("JSON", 400), [(ActionKind::Packs, 324), (ActionKind::Compression, 263)]);
    assert_eq!(lines("json.gz", 10), []);
}

fn advise_google(lines: &str, rules: &str, options: Options) -> Advice {
    let book = books::named("gcs-us-central1").unwrap();
    let present_rules = LifecycleFile::parse(&format!(r#"{{"rule": [{rules}]}}"#), &book).unwrap();

    Advice::of_log(&read(lines), &book, &Options { present_rules, ..options }).unwrap()
}

#[test]
fn no_transition_changes_what_a_rule_for_some_storage_classes_deletes() {
    let lines = daily(|day| format!("contracts/{day}"));
    let deleting = |classes: &str| {
        let condition = format!(r#"{{"age": 900, "matchesStorageClass": [{classes}]}}"#);
        let rule = format!(r#"{{"action": {{"type": "Delete"}}, "condition": {condition}}}"#);
        advise_google(&lines, &rule, instant())
    };

    for classes in [r#""COLDLINE", "ARCHIVE""#, r#""STANDARD""#] {
        let advice = deleting(classes);
        assert_eq!(told(&advice), [""; 0], "{classes}");
        assert!(advice.warnings().concat().contains("which objects the rule deletes"));
    }

    let of_all = deleting(r#""STANDARD", "NEARLINE", "COLDLINE", "ARCHIVE""#);
    assert_eq!(told(&of_all).len(), 1);
}

#[test]
fn no_transition_exempts_objects_from_a_colder_one() {
    let lines = daily(|day| format!("contracts/{day}"));
    let archiving = |classes: &str| {
        let action = r#"{"type": "SetStorageClass", "storageClass": "ARCHIVE"}"#;
        let condition = format!(r#"{{"age": 400, "matchesStorageClass": [{classes}]}}"#);
        let rule = format!(r#"{{"action": {action}, "condition": {condition}}}"#);
        told(&advise_google(&lines, &rule, instant())).concat()
    };

    assert!(archiving(r#""STANDARD", "NEARLINE", "COLDLINE""#).contains("LINE"));
    assert!(!archiving(r#""STANDARD""#).contains("LINE"));
}

#[test]
fn a_transition_stays_if_a_later_one_matches_only_its_class() {
    let moving = |class: &str, days: u32, from: &str| {
        let action = format!(r#"{{"type": "SetStorageClass", "storageClass": "{class}"}}"#);
        format!(
            r#"{{"action": {action}, "condition": {{"age": {days}, "matchesStorageClass": [{from}]}}}}"#
        )
    };

    // Each object is read every day, so that the first transition costs more than it saves.
    let mut lines = String::new();
    for written in (0..365).step_by(5) {
        for day in written..365 {
            let operation = if day == written { "PUT" } else { "GET" };
            writeln!(lines, "{},b,k{written},{operation},2000000000,", BEGAN_S + day * DAY_S)
                .unwrap();
        }
    }

    let dropped = |from: &str| {
        let rules = [moving("NEARLINE", 1, r#""STANDARD""#), moving("ARCHIVE", 900, from)];
        advise_google(&lines, &rules.join(","), instant()).dropped_rules
    };

    assert_eq!(dropped(r#""STANDARD", "NEARLINE""#), ["NEARLINE after 1 days"]);
    assert_eq!(dropped(r#""NEARLINE""#), [""; 0]);
}

#[test]
fn a_bucket_that_the_current_rules_lack_gets_a_warning() {
    let lines = site() + &site().replace(",b,", ",other,");
    let rules = r#"{"b": {"Rules": [{"ID": "a", "Status": "Enabled", "Filter": {}, "Expiration": {"Days": 900}}]}}"#;

    let warnings = advise(&lines, &with_rules(rules, instant())).warnings().concat();
    assert!(warnings.contains(r#"no rules for 1 of the buckets, such as "other""#), "{warnings}");
}

#[test]
fn the_saving_of_a_log_without_reads_has_a_caveat() {
    let has_caveat =
        |lines: &str| advise(lines, &instant()).actions[0].details.contains("no read at all");

    let lines = daily(|day| format!("events/{day}"));
    let writes = lines.lines().filter(|line| line.contains("PUT")).map(|line| format!("{line}\n"));

    assert!(has_caveat(&writes.collect::<String>()));
    assert!(!has_caveat(&lines));
}

#[test]
fn a_bucket_whose_log_begins_late_gets_no_rule_with_retrieval_fees() {
    let rule_of_other = |first_day: u64| {
        let lines =
            site() + &format!("{},other,k,GET,900000000000,1\n", BEGAN_S + first_day * DAY_S);
        let listed =
            "Bucket,Key,Size,LastModifiedDate\nother,old,9000000000000,2020-01-01T00:00:00Z\n";

        let folder = tempfile::tempdir().unwrap();
        let log = folder.path().join("log.csv");
        let inventories = [folder.path().join("inventory.csv")];
        std::fs::write(&log, format!("timestamp,bucket,key,operation,size,bytes\n{lines}"))
            .unwrap();
        std::fs::write(&inventories[0], listed).unwrap();

        let sources = Sources { log: &log, inventories: &inventories, may_have_copies: false };
        let log = files::read_all(ReadLimits::default(), sources, [], |_| {}).unwrap();
        let advice = Advice::of_log(&log, &books::builtin(), &instant()).unwrap();

        let rule = advice.change.rules_of("other").next().unwrap();
        (rule.in_words(), advice.can_price_age_rule())
    };

    assert_eq!(rule_of_other(1), ("GLACIER_IR at once".to_owned(), true));
    assert_eq!(rule_of_other(350), ("INTELLIGENT_TIERING at once".to_owned(), false));
}

#[test]
fn many_head_requests_rule_out_a_class_in_which_they_cost_more() {
    let mut log = read(&daily(|day| format!("events/{day}")));
    let advise = |log: &Log| Advice::of_log(log, &books::builtin(), &instant()).unwrap();
    assert!(told(&advise(&log))[0].contains("GLACIER_IR"));

    log.requests.counts.insert((BEGAN_S / DAY_S + 9, RequestKind::Look), 1_000_000_000);
    let advice = advise(&log);

    assert!(told(&advice)[0].ends_with("INTELLIGENT_TIERING at once"));
    assert!(advice.warnings().concat().contains("HEAD and similar requests cost more"));
}

#[test]
fn a_log_with_many_unknown_requests_gets_no_rule_with_retrieval_fees() {
    let mut log = read(&daily(|day| format!("events/{day}")));
    log.stats.unknown = log.stats.lines / 5;

    let advice = Advice::of_log(&log, &books::builtin(), &instant()).unwrap();
    assert!(told(&advice)[0].ends_with("INTELLIGENT_TIERING at once"));
}

#[test]
fn a_rule_that_allows_uploads_more_time_is_not_overridden() {
    let adds_rule = |days: u32| {
        let abort =
            format!(r#""AbortIncompleteMultipartUpload": {{"DaysAfterInitiation": {days}}}"#);
        let rules = format!(
            r#"{{"Rules": [{{"Status": "Enabled", "Filter": {{"Prefix": "in/"}}, {abort}}}]}}"#
        );

        let advice = advise(&daily(|day| format!("events/{day}")), &with_rules(&rules, instant()));
        advice.rules_json().unwrap().contains("unfinished uploads")
    };

    assert!(adds_rule(3));
    assert!(!adds_rule(30));
}
