//! Tests of whole logs: errors, warnings, and what must hold for every result.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

pub mod old_objects;
mod provided;
mod today;
pub mod versioned;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::Write as _;
use std::num::NonZeroUsize;
use std::path::Path;

use proptest::prelude::*;
use vaultaire_proto::money::NanoUsd;
use vaultaire_proto::prices::calendar::DAY_S;
use vaultaire_proto::prices::exact::ExactAmount;
use vaultaire_proto::prices::{Book, books};
use vaultaire_proto::transfer::Transfer;

use crate::bill::decisions::{Decision, DecisionKind, RecordingOptions};
use crate::bill::ledger::Ledger;
use crate::error::Error;
use crate::logs::{Log, csv, files};
use crate::objects::forecasts::Forecaster;
use crate::objects::history::{self, Life, Read, TierStep, Window};
use crate::options::Options;
use crate::pricing::{Itinerary, Mover, Prices, charge, charge_moves};
use crate::progress::Progress;
use crate::report::{Bill, Report};
use crate::simulator::simulate::{self, SimulationResult};
use crate::{lifecycle, policies};

/// 2026-01-01.
const START_S: u64 = 20_454 * DAY_S;

pub fn try_read(text: &str) -> Result<Log, Error> {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    file.write_all(text.as_bytes()).unwrap();
    files::read(file.path(), None, |_| {})
}

pub fn read_text(text: &str) -> Log {
    try_read(text).unwrap()
}

/// Reads a table with these lines below its header.
pub fn read(lines: &str) -> Log {
    read_text(&format!("{}\n{lines}", csv::HEADER))
}

fn options() -> Options {
    // The default budget follows from the whole log, so that a longer one would change earlier decisions.
    let budget = Some(NanoUsd(100_000_000));
    Options { threads: NonZeroUsize::new(3).unwrap(), budget, ..Options::default() }
}

const KEEP: RecordingOptions<'_> = RecordingOptions { decisions: true, records: None };

pub fn run(log: &Log, options: &Options) -> SimulationResult {
    simulate::run(log, &books::builtin(), options, KEEP, &Progress::default()).unwrap()
}

pub fn forecast(
    log: &Log,
    book: &Book,
    options: &Options,
    forecaster: &dyn Forecaster,
) -> SimulationResult {
    let progress = Progress::default();
    simulate::run_with_forecaster(log, book, options, KEEP, Some(forecaster), &progress).unwrap()
}

pub fn decisions(outcome: SimulationResult) -> Vec<Decision> {
    outcome.decisions.map(Result::unwrap).collect()
}

#[test]
fn what_is_no_log_is_refused_with_what_was_found() {
    let told = |text: &str| try_read(text).unwrap_err().to_string();
    assert!(told("").contains("is empty"));
    assert!(told("timestamp,bucket,key,operation,size,bytes\n").contains("is empty"));
    assert!(try_read("\u{feff}timestamp,bucket,key,operation,size,bytes\n9,b,k,PUT,1,\n").is_ok());
    assert!(told("time,bucket\n1,b\n").contains("with the header timestamp,bucket,key"));
    let garbage = format!("{}\nnot a line\nnor this\n", csv::HEADER);
    assert!(
        told(&garbage).contains("\"not a line\" is not a log line (it does not have six columns)")
    );
    assert!(files::read(Path::new("/nowhere/at/all"), None, |_| {}).is_err());
}

#[test]
fn garbage_is_counted_skipped_and_shown_once() {
    let log = read(
        "100,b,k,PUT,5,\n\
         soon,b,k,GET,5,\n\
         1767225600000,b,k,GET,5,\n\
         120,b,k,HEAD,5,\n\
         130,,k,GET,5,\n\
         140,b,k,GET,-5,\n\
         150,b,k,GET,5,\n\
         90,b,\" with,comma \",PUT, 7,\n",
    );
    assert_eq!((log.stats.lines, log.stats.garbage, log.stats.backwards), (8, 5, 1));
    assert_eq!(log.stats.first_garbage.as_deref(), Some("soon,b,k,GET,5,"));
    assert_eq!((log.first_s, log.last_s), (90, 150));
    assert_eq!(log.names.key(1), " with,comma ");
}

pub fn lives(log: &Log, charge_from_s: Option<u64>) -> Vec<Life> {
    let window = Window::of(log, charge_from_s).unwrap();
    let all = log.accesses.to_vec();
    let of_each = all.chunk_by(|one, next| one.object == next.object);
    let whole = of_each.flat_map(|accesses| history::lives(log, window.until_s, accesses).unwrap());
    whole.filter_map(|life| life.within(window)).collect()
}

#[test]
fn a_version_lives_from_its_put_to_what_ends_it() {
    let lines = "100,b,k,PUT,5,\n200,b,k,GET,5,3\n300,b,k,PUT,6,\n300,b,k,GET,6,\n400,b,k,DELETE,,\n450,b,k,DELETE,,\n500,b,k,PUT,7,\n";
    let found = lives(&read(lines), None);
    let life = |size_bytes, from_s, until_s, reads: &[(u64, u64)]| {
        let read = |(at_s, bytes): &(u64, u64)| Read::download(*at_s, *bytes, 1);
        Life::lasting(size_bytes, (from_s, until_s), reads.iter().map(read).collect())
    };
    let expected = [
        life(5, 100, 300, &[(200, 3)]),
        life(6, 300, 400, &[(300, 6)]),
        Life { has_ended: false, ..life(7, 500, DAY_S, &[]) },
    ];
    assert_eq!(found, expected);
}

#[test]
fn what_was_not_seen_written_was_there_when_the_log_began() {
    let log = read("100,b,a,PUT,1,\n200,b,k,GET,5,3\n300,b,gone,DELETE,9,\n");
    let found = lives(&log, None);
    assert!(!found[1].is_new && !found[2].is_new);
    assert_eq!((found[1].from_s, found[1].until_s, found[1].size_bytes), (100, DAY_S, 5));
    assert_eq!((found[2].from_s, found[2].until_s, found[2].size_bytes), (100, 300, 9));
    assert_eq!(lives(&read("200,b,k,GET,,3\n"), None)[0].size_bytes, 3, "what was sent stands in");
    let log = read("200,b,k,GET,,\n");
    let window = Window::of(&log, None).unwrap();
    let error =
        history::lives(&log, window.until_s, &log.accesses.to_vec()).unwrap_err().to_string();
    assert!(
        error.contains("b/k (line 2) is GET, but this line does not give the object's size"),
        "{error}"
    );
}

#[test]
fn before_charging_begins_only_habits_are_learnt() {
    let lines =
        "100,b,k,PUT,5,\n200,b,k,GET,5,\n300,b,gone,PUT,5,\n400,b,gone,DELETE,,\n1000,b,k,GET,5,\n";
    let log = read(lines);
    let found = lives(&log, Some(500));
    assert_eq!(found.len(), 1);
    assert_eq!((found[0].from_s, found[0].idle_since_s, found[0].is_new), (500, 200, false));
    assert_eq!(found[0].reads, [Read::download(1000, 5, 1)]);
    for outside in [99, 1001] {
        let error = Window::of(&log, Some(outside)).unwrap_err().to_string();
        assert!(error.contains("outside of the log"), "{error}");
    }
}

/// A bill worked out by hand: 10 GiB in Standard-IA from February 1 on, deleted after 14 days.
#[test]
fn a_bill_by_hand() {
    let (book, february) = (books::builtin(), START_S + 31 * DAY_S);
    let window = Window { from_s: february, until_s: february + 28 * DAY_S };
    let ticks = history::ticks(&book, window);
    let size_bytes = 10 << 30;
    let cards = book.cards(size_bytes);
    let prices =
        Prices { book: &book, ticks: &ticks, cards: &cards, egress_byte: ExactAmount::ZERO };
    let reads = vec![Read::download(february + DAY_S, 1 << 30, 1)];
    let life = Life::lasting(size_bytes, (february, february + 14 * DAY_S), reads);
    let step = TierStep { at_s: february, tier: book.tier("STANDARD_IA").unwrap() };
    let mut ledger = Ledger::new(&book, &ticks, window);
    charge(prices, &life, &[step], &mut ledger);
    let names = crate::logs::Names { buckets: vec!["b".to_owned()], objects: Vec::new() };
    let bill = Bill::of(&ledger, &names).unwrap();
    // 10 GiB cost 0.0125 a month each. Half a month is used; the other half and two days of March
    // (of 31) are charged for leaving early.
    assert_eq!(bill.by_kind.storage, 62_500_000);
    let early = 62_500_000 + (125_000_000.0 * 2.0 / 31.0_f64).round() as i128;
    assert_eq!(bill.by_kind.early_delete, early);
    assert_eq!(bill.by_kind.requests, 10_000 + 1_000);
    assert_eq!(bill.by_kind.retrieval, 10_000_000);
    assert_eq!(bill.by_day["2026-02-05"], 10 * 12_500_000 / 28 + 1);
}

/// Accesses to a few objects over some weeks, in time order.
fn lines() -> impl Strategy<Value = Vec<(u64, usize, usize, u64)>> {
    let line = (0..120 * DAY_S, 0_usize..12, 0_usize..6, 1_u64..40_000_000);
    prop::collection::vec(line, 1..150).prop_map(|mut lines| {
        lines.sort_unstable();
        lines
    })
}

fn text(lines: &[(u64, usize, usize, u64)]) -> String {
    let mut text = String::new();
    for (at, object, operation, size) in lines {
        let name = ["PUT", "GET", "GET", "GET", "GET", "DELETE"][*operation];
        let (at, bucket) = (START_S + at, ["photos", "logs"][object % 2]);
        writeln!(text, "{at},{bucket},prefix/{object},{name},{size},").unwrap();
    }
    text
}

/// Many objects that are read for some days and never again, and a few that are read every day.
fn habits() -> Vec<(u64, usize, usize, u64)> {
    let mut lines = Vec::new();
    for number in 0..200_u64 {
        let (object, written) = (usize::try_from(number).unwrap() * 2, number * DAY_S / 2);
        lines.push((written, object, 0, 20_000_000));
        lines.extend((1..4).map(|day| (written + day * DAY_S, object, 1, 20_000_000)));
    }
    for object in [1, 3, 5, 7] {
        lines.push((object as u64, object, 0, 20_000_000));
        lines.extend((1..200).map(|day| (day * DAY_S + 7, object, 1, 20_000_000)));
    }
    lines.sort_unstable();
    lines
}

#[test]
fn adaptive_ttl_learns_what_each_prefix_does() {
    let log = read(&text(&habits()));
    let report = run(&log, &options()).report;
    let of = |name: &str, bucket: &str| report.policies[name].by_bucket[bucket];
    for other in ["stay", "idle-30-90", "break-even", "intelligent-tiering"] {
        assert!(of("adaptive-ttl", "photos") < of(other, "photos"), "{other}: {report:#?}");
    }
    assert_eq!(of("adaptive-ttl", "logs"), of("stay", "logs"));
}

#[test]
fn a_rule_is_known_by_its_former_name_too() {
    let log = read("100,b,k,PUT,50000000,\n9000000,b,k,GET,50000000,\n");
    let report = run(&log, &Options { policies: vec!["age-30-90".to_owned()], ..options() }).report;
    assert_eq!(report.policies.keys().collect::<Vec<_>>(), ["idle-30-90"]);
    let written = serde_json::to_value(&report).unwrap();
    let written = &written["policies"];
    assert!(written["age-30-90"].is_object() && written["age-30-90"] == written["idle-30-90"]);
}

#[test]
fn what_was_learnt_knows_nothing_of_what_comes() {
    let lines = habits();
    let whole = run(&read(&text(&lines)), &options());
    let names = whole.names.clone();
    let whole = decisions(whole);
    for cut in [300, 555, 800, 1_111] {
        let log = read(&text(&lines[..cut]));
        let part = run(&log, &options());
        let known = u32::try_from(log.names.objects.len()).unwrap();
        let before = |all: &[Decision]| -> Vec<_> {
            let rules = all
                .iter()
                .filter(|one| names[one.policy] != simulate::OPTIMUM && one.object < known);
            rules.filter(|one| one.at_s() < log.last_s).cloned().collect()
        };
        let part = before(&decisions(part));
        assert!(part.iter().any(|one| names[one.policy] == "adaptive-ttl"));
        assert_eq!(part, before(&whole), "{cut} lines");
    }
}

/// Checks that all breakdowns of a bill add up to the same total.
fn assert_sums(report: &Report) {
    for bill in report.policies.values().chain([&report.optimum, &report.all_hot]) {
        let of_kinds = bill.by_kind.named().map(|(_, amount)| amount);
        assert_eq!(bill.total_nanousd, of_kinds.iter().sum::<i128>());
        assert_eq!(bill.total_nanousd, bill.by_bucket.values().sum::<i128>());
        assert_eq!(bill.total_nanousd, bill.by_day.values().sum::<i128>());
    }
    assert_eq!(Bill { owed_nanousd: 0, ..report.policies["stay"].clone() }, report.all_hot);
}

/// The moves and renewals of one policy, by object.
pub fn itineraries(decisions: &[Decision], policy: usize) -> BTreeMap<u32, Itinerary> {
    let mut all: BTreeMap<u32, Itinerary> = BTreeMap::new();
    for decision in decisions.iter().filter(|decision| decision.policy == policy) {
        let own = all.entry(decision.object).or_default();
        match decision.kind {
            DecisionKind::Move(moved) => own.steps.push(moved.step),
            DecisionKind::Renewal(renewal) => own.renewals.push(renewal),
        }
    }
    all
}

/// Takes what belongs to a version from the beginning of its object's itinerary.
fn take_version(rest: &mut Itinerary, life: &Life) -> Itinerary {
    // The steps of a version begin and end with it.
    let steps = rest.steps.iter().enumerate().take_while(|(place, step)| {
        step.at_s < life.until_s || (*place == 0 && life.from_s == step.at_s)
    });
    let steps = steps.count();
    let renewals = rest.renewals.partition_point(|renewal| renewal.at_s < life.until_s);
    Itinerary {
        steps: rest.steps.drain(..steps).collect(),
        renewals: rest.renewals.drain(..renewals).collect(),
    }
}

/// Checks that a worker who carries out the recorded decisions gets the bill of each policy, and that
/// of the optimum. All of the log must be charged.
pub fn assert_priced_again(log: &Log, book: &Book, outcome: SimulationResult) {
    let window = Window::of(log, None).unwrap();
    let ticks = history::ticks(book, window);
    let (report, names) = (outcome.report.clone(), outcome.names.clone());
    let decisions = decisions(outcome);
    let mut of_cluster = book.clone();
    of_cluster.tiers.iter_mut().for_each(|tier| tier.takes_uploads = true);

    for (policy, name) in names.iter().enumerate() {
        let mut itineraries = itineraries(&decisions, policy);
        let mut ledger = Ledger::new(book, &ticks, window);
        for life in lives(log, None) {
            let own = take_version(itineraries.entry(life.object).or_default(), &life);
            let cards = match *name {
                "guarded" => {
                    of_cluster.cards_of(life.size_bytes, Transfer::of_blobs([life.size_bytes]))
                }
                _ => book.cards(life.size_bytes),
            };
            let prices =
                Prices { book, ticks: &ticks, cards: &cards, egress_byte: ExactAmount::ZERO };
            let ledger = ledger.for_bucket(log.names.bucket_of(life.object));
            charge_moves(Mover::Worker, prices, &life, &own, ledger);
        }
        let bill = Bill::of(&ledger, &log.names).unwrap();
        let expected = report.policies.get(*name).unwrap_or(&report.optimum);
        // The guard's own figures and what is owed are in no line of the ledger.
        let bill =
            Bill { guard: expected.guard.clone(), owed_nanousd: expected.owed_nanousd, ..bill };
        assert_eq!(&bill, expected, "{name}");
    }
}

/// Prices objects that grow cold, and others that do not, with every built-in price book.
#[test]
fn every_book_has_an_optimum() {
    let log = read(&text(&habits()));
    // Forecasts do not depend on prices, so one training serves all books.
    let model = crate::model::weights::from_bytes(&run(&log, &options()).model.unwrap()).unwrap();
    let options = Options { model: Some(model.into()), ..options() };
    for book in books::names().map(|name| books::named(name).unwrap()) {
        let outcome = simulate::run(&log, &book, &options, KEEP, &Progress::default());
        let report = outcome.unwrap().report;
        assert_sums(&report);
        let least = report.optimum.total_nanousd;
        // A book with a second tier must save something.
        let saves = least < report.all_hot.total_nanousd;
        assert_eq!(saves, book.tiers.len() > 1, "{}: {least}", book.name);
        for (name, bill) in &report.policies {
            assert!(bill.total_nanousd + ROUNDING_MAX >= least, "{name} by {}", book.name);
        }
    }
}

/// Checks for overflow with the largest size and the longest time.
#[test]
fn an_exabyte_over_a_century_has_a_bill() {
    const EXABYTE: i128 = 1 << 60;
    // From 1990 on, as times end in 2106.
    let (start, end) = (7_305 * DAY_S, (7_305 + 36_524) * DAY_S);
    let log = read(&format!(
        "{start},b,k,PUT,{EXABYTE},\n{end},b,k,GET,{EXABYTE},\n{end},b,k,DELETE,,\n"
    ));
    // With archives the optimum takes long for a century, and shows nothing more.
    let instant = Options { allow_archive: false, ..options() };
    let report = run(&log, &instant).report;
    let month = (EXABYTE >> 30) * books::builtin().hot_tier().storage.0;
    let all_hot = report.all_hot.total_nanousd;
    assert!((month * 1_199..month * 1_201).contains(&all_hot), "{all_hot}");
    let least = report.optimum.total_nanousd;
    assert!(least > 0 && least < all_hot, "{least}");
    for (name, bill) in &report.policies {
        assert!(bill.total_nanousd + ROUNDING_MAX >= least, "{name}");
    }
}

/// Rounding happens once for each bucket, tier, kind and month, so bills may differ by this much.
pub const ROUNDING_MAX: i128 = 2 * 6 * 8 * 6;

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn parts_add_up_and_nothing_is_cheaper_than_the_optimum(lines in lines()) {
        let log = read(&text(&lines));
        let outcome = run(&log, &options());
        assert_sums(&outcome.report);
        for (name, bill) in &outcome.report.policies {
            let least = outcome.report.optimum.total_nanousd;
            prop_assert!(bill.total_nanousd + ROUNDING_MAX >= least, "{name}: {bill:?}");
        }
        // The result must not depend on the number of threads.
        let alone = run(&log, &Options { threads: NonZeroUsize::MIN, ..options() });
        prop_assert_eq!(&alone.report.policies, &outcome.report.policies);
        prop_assert_eq!(&alone.report.optimum, &outcome.report.optimum);
        prop_assert_eq!(decisions(alone), decisions(outcome));
    }

    /// The recorded decisions must determine the whole bill. What the provider moves by itself has
    /// other prices.
    #[test]
    fn decisions_priced_again_cost_the_same(lines in lines(), allow_archive: bool) {
        let (book, log) = (books::builtin(), read(&text(&lines)));
        let moved_by_workers = policies::NAMES.iter().filter(|name| **name != lifecycle::NAME);
        let policies = moved_by_workers.map(|name| (*name).to_owned()).collect();
        let outcome = run(&log, &Options { policies, allow_archive, ..options() });
        assert_priced_again(&log, &book, outcome);
    }

    /// Decisions must not depend on later log entries.
    #[test]
    fn a_log_that_ends_earlier_has_the_same_decisions_until_then(lines in lines(), cut in 0_usize..150) {
        let cut = cut % lines.len() + 1;
        let (whole, part) = (read(&text(&lines)), read(&text(&lines[..cut])));
        let before = |log: &Log| -> Vec<_> {
            let outcome = run(log, &options());
            let optimum = outcome.names.len() - 1;
            let of_rules = decisions(outcome).into_iter().filter(|one| one.policy != optimum);
            // Objects are numbered in the order of the log, so their numbers agree. Those missing
            // from the shorter log have no decisions there.
            let known = u32::try_from(part.names.objects.len()).unwrap();
            of_rules.filter(|one| one.at_s() < part.last_s && one.object < known).collect()
        };
        prop_assert_eq!(before(&whole), before(&part));
    }
}
