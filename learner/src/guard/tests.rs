//! The bound of `guarded` must hold for any policy and any access pattern.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;

use proptest::prelude::*;
use vaultaire_proto::money::NanoUsd;
use vaultaire_proto::prices::calendar::DAY_S;
use vaultaire_proto::prices::{Book, books};

use crate::advice::Advice;
use crate::advice::actions::ActionKind;
use crate::error::Error;
use crate::guard::event_log::{Event, EventKind, EventLog};
use crate::logs::{Log, ObjectName};
use crate::objects::forecasts::{Forecaster, Object, Subject};
use crate::objects::hazards::{CERTAIN, Forecast, Hazards, SPANS};
use crate::objects::history::{Life, Read, Window};
use crate::options::Options;
use crate::report::{ByKind, Report};
use crate::simulator::decision_files::write_decisions;
use crate::simulator::simulate::SimulationResult;
use crate::tests::{assert_priced_again, decisions, forecast, read, read_text};
use crate::traces;
use crate::traces::options::{START_S, Scenario};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WrongForecaster {
    /// Predicts late reads for objects that are read soon, and the other way round.
    Inverted,
    NeverRead,
    Random,
}

impl Forecaster for WrongForecaster {
    fn forecasts(&self, objects: &[Object]) -> Result<Vec<Vec<Option<Forecast>>>, Error> {
        let subjects = objects.iter().flat_map(|object| {
            object
                .subjects
                .iter()
                .map(move |subject| (object, &object.lives[subject.place], subject))
        });
        let of_each = subjects.map(|(object, life, subject)| {
            let moments = subject.moments(life).into_iter();
            moments
                .map(|moment| {
                    let next = life.reads.get(moment.reads).map(|read| read.at_s - moment.at_s);
                    let is_soon = next.is_some_and(|after_s| after_s < 30 * DAY_S);
                    Some(self.about(u64::from(object.number) ^ moment.at_s, is_soon))
                })
                .collect()
        });
        Ok(of_each.collect())
    }
}

impl WrongForecaster {
    fn about(self, seed: u64, is_soon: bool) -> Forecast {
        let mut state = seed;
        let mut random = || {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (state >> 48) as u16
        };
        let read = match self {
            Self::Inverted => Hazards([if is_soon { 0 } else { CERTAIN }; SPANS]),
            Self::NeverRead => Hazards::default(),
            Self::Random => Hazards(std::array::from_fn(|_| random())),
        };
        let end = Hazards::default();
        Forecast { read, end, read_after: read, end_after: end, requests_q8: 256, sent_q8: 256 }
    }
}

fn simulated(
    log: &Log,
    book: &Book,
    charge_from_s: u64,
    wrong: WrongForecaster,
) -> SimulationResult {
    let options = Options {
        charge_from_s: Some(charge_from_s),
        egress: Some(NanoUsd(90_000_000)),
        policies: vec!["guarded".to_owned()],
        threads: NonZeroUsize::new(2).unwrap(),
        ..Options::default()
    };
    forecast(log, book, &options, &wrong)
}

fn guarded(log: &Log, book: &Book, charge_from_s: u64, wrong: WrongForecaster) -> Report {
    simulated(log, book, charge_from_s, wrong).report
}

fn assert_bounded(report: &Report, what: &str) {
    let bill = &report.policies["guarded"];
    let guard = bill.guard.as_ref().unwrap();
    for (bucket, cost) in &bill.by_bucket {
        let hot = report.all_hot.by_bucket[bucket];
        let (budget, excess) = (guard.budget_nanousd[bucket], guard.excess_nanousd[bucket]);
        assert!(
            *cost <= hot + budget + excess,
            "{what}, {bucket}: {cost} is more than {hot} + {budget} + {excess}"
        );
    }
}

/// Accesses to a few objects over some weeks, with many reads on some days.
fn lines() -> impl Strategy<Value = Vec<(u64, usize, usize, u64)>> {
    let line = (0..150 * DAY_S, 0_usize..6, 0_usize..24, 1_u64..400_000_000);
    prop::collection::vec(line, 1..400).prop_map(|mut lines| {
        lines.sort_unstable();
        lines
    })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 96, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_model_loses_more_than_a_budget(lines in lines(), book in 0..books::ALL.len(), from in 0_u64..40) {
        let text: Vec<String> = lines
            .iter()
            .map(|(at, object, operation, size)| {
                let name = match operation {
                    0 | 1 => "PUT",
                    2 => "DELETE",
                    _ => "GET",
                };
                let at = START_S + at;
                // Some reads are partial, and some send more than the whole object.
                let bytes = if size % 3 == 0 { (size * (size % 7) / 3).to_string() } else { String::new() };
                format!("{at},{},prefix/{object},{name},{size},{bytes}\n", ["a", "b"][object % 2])
            })
            .collect();
        let log = read(&text.concat());
        let names: Vec<&str> = books::names().collect();
        let book = books::named(names[book]).unwrap();
        let from_s = (log.first_s + from * DAY_S).min(log.last_s);
        for wrong in [WrongForecaster::Inverted, WrongForecaster::NeverRead, WrongForecaster::Random] {
            assert_bounded(&guarded(&log, &book, from_s, wrong), &format!("{wrong:?}, {}", book.name));
        }
    }
}

/// Checks the bound for whole workloads in every scenario.
#[test]
fn no_workload_loses_more_than_a_budget() {
    for scenario in Scenario::ALL {
        let made = traces::options::Options {
            objects: 2_000,
            days: 250,
            seed: 5,
            scenario,
            ..Default::default()
        };
        let log = read_text(&traces::tests::text(&made));
        for wrong in [WrongForecaster::Inverted, WrongForecaster::NeverRead] {
            let report = guarded(&log, &books::builtin(), made.start_s + 100 * DAY_S, wrong);
            assert_bounded(&report, &format!("{wrong:?}, {}", scenario.name()));
        }
    }
}

/// The baseline gets cheaper while objects are idle, so a wrong move could lose money without any read.
#[test]
fn no_workload_loses_more_than_a_budget_against_intelligent_tiering() {
    let book = books::builtin();
    let made =
        traces::options::Options { objects: 1_000, days: 300, seed: 5, ..Default::default() };
    let log = read_text(&traces::tests::text(&made));

    for budget in [0, 50_000_000, 1_000_000_000] {
        let options = Options {
            charge_from_s: Some(made.start_s + 50 * DAY_S),
            policies: vec!["guarded".to_owned(), "intelligent-tiering".to_owned()],
            baseline: book.tier("INTELLIGENT_TIERING"),
            budget: Some(NanoUsd(budget)),
            ..Options::default()
        };

        for wrong in [WrongForecaster::Inverted, WrongForecaster::Random] {
            let report = forecast(&log, &book, &options, &wrong).report;
            let guarded = &report.policies["guarded"];
            let figures = guarded.guard.as_ref().unwrap();
            let covered: i128 =
                figures.budget_nanousd.values().chain(figures.excess_nanousd.values()).sum();
            let saving = report.baseline_saving.unwrap().total_nanousd;

            assert!(saving >= -covered, "{wrong:?}: {saving} with {covered}");
            if budget == 0 {
                assert!(saving < guarded.total_nanousd / 100, "{saving} without any move");
            }
        }
    }
}

/// An adversary who reads each object right after it moved, deletes it and puts it again, must not
/// make a bucket pay more than its budget, however long it goes on.
#[test]
fn objects_that_come_back_without_end_lose_no_more_than_a_budget() {
    const ROUNDS: u64 = 60;
    const OBJECTS: u64 = 40;
    let at = |round: u64, day: u64| START_S + (5 * round + day) * DAY_S + 7;
    let round = |round: u64| {
        let events = [(0, "PUT"), (3, "GET"), (4, "DELETE")];
        events.into_iter().flat_map(move |(day, operation)| {
            let line = move |object| {
                format!("{},b,again/{object},{operation},900000000,\n", at(round, day) + object)
            };
            (0..OBJECTS).map(line)
        })
    };
    let log = read(&(0..ROUNDS).flat_map(round).collect::<String>());
    let report = guarded(&log, &books::builtin(), log.first_s, WrongForecaster::NeverRead);
    assert_bounded(&report, "put again without end");
    assert!(report.policies["guarded"].transitions > 0, "nothing moved, so nothing was tried");
    let figures = report.policies["guarded"].guard.as_ref().unwrap();
    assert_eq!(figures.excess_nanousd["b"], 0, "a single read is within the risk of a move");
}

/// Without a limit every planned move is made, and without any budget none. `guarded` also pays for each part.
#[test]
fn the_budget_alone_keeps_guarded_from_what_is_learned() {
    let line = |object: u64| format!("{},b,old/{object},GET,900000000,1\n", START_S + object);
    let lines: String = (0..40).map(line).collect();
    let log = read(&format!("{lines}{},b,last,PUT,1,\n", START_S + 200 * DAY_S));
    let bills = |budget: i128| {
        let options = Options { budget: Some(NanoUsd(budget)), ..Options::default() };
        let report =
            forecast(&log, &books::builtin(), &options, &WrongForecaster::NeverRead).report;
        ["stay", "guarded", "learned"].map(|name| report.policies[name].total_nanousd)
    };
    let ([stay, none, learned], [_, some, _], [_, all, _]) =
        (bills(0), bills(1_000_000_000), bills(1 << 50));
    assert_eq!(none, stay);
    // 108 parts and the start of the upload, and two lookups, in DEEP_ARCHIVE.
    assert_eq!(all - learned, 40 * (109 * 5_000 + 2 * 400));
    assert!(all < some && some < stay, "{learned} {some} {stay}");
}

/// Knows when the next read comes, and takes it for the last one.
struct Foresight;

impl Forecaster for Foresight {
    fn forecasts(&self, objects: &[Object]) -> Result<Vec<Vec<Option<Forecast>>>, Error> {
        let of_subject = |object: &Object, subject: &Subject| {
            let life = &object.lives[subject.place];
            let moments = subject.moments(life).into_iter().map(|moment| {
                let after_s = life.reads.get(moment.reads).map(|read| read.at_s - moment.at_s);
                let read = Hazards::certain(after_s.map(|after_s| after_s as f64 / DAY_S as f64));
                Some(Forecast { read, requests_q8: 256, sent_q8: 256, ..Forecast::default() })
            });
            moments.collect()
        };
        let subjects = objects
            .iter()
            .flat_map(|object| object.subjects.iter().map(move |subject| (object, subject)));
        Ok(subjects.map(|(object, subject)| of_subject(object, subject)).collect())
    }
}

/// Four reads within two weeks, of an object that rests for a year before and after. The book has no
/// other tiers than the hot one and an archive.
fn burst() -> (Log, Book, Options) {
    let line = |day: u64| format!("{},b,old,GET,900000000,\n", START_S + day * DAY_S + 60);
    let end = format!("{},b,last,PUT,1,\n", START_S + 800 * DAY_S);
    let log = read(&([0, 400, 404, 408, 412].map(line).concat() + &end));
    let mut book = books::builtin();
    book.tiers.retain(|tier| ["STANDARD", "DEEP_ARCHIVE"].contains(&tier.name.as_str()));
    (log, book, Options { budget: Some(NanoUsd(1 << 50)), ..Options::default() })
}

#[test]
fn renewals_are_decisions_but_no_rows_of_their_table() {
    let (log, book, options) = burst();
    let policies = ["learned", "guarded"].map(str::to_owned).to_vec();
    // With one decision in memory, the others pass through a file.
    let options = Options { policies, events_max: 1, ..options };
    let outcome = || forecast(&log, &book, &options, &Foresight);
    assert_priced_again(&log, &book, outcome());
    let (moves, renewals): (Vec<_>, Vec<_>) =
        decisions(outcome()).into_iter().partition(|one| one.as_move().is_some());
    let renewing: BTreeSet<usize> = renewals.iter().map(|one| one.policy).collect();
    assert_eq!(renewing.len(), 3, "both policies and the optimum renew");
    let mut table = Vec::new();
    write_decisions(&mut table, &log, &book, &mut outcome()).unwrap();
    assert_eq!(String::from_utf8(table).unwrap().lines().skip(1).count(), moves.len());
}

#[test]
fn a_burst_of_reads_in_an_archive_costs_one_restore() {
    let (log, book, options) = burst();
    let report = forecast(&log, &book, &options, &Foresight).report;
    let (guarded, learned) = (&report.policies["guarded"], &report.policies["learned"]);
    assert_eq!((guarded.restores, guarded.transitions), (1, 1), "{guarded:?}");
    assert!(report.optimum.restores == 1 && report.optimum.total_nanousd <= guarded.total_nanousd);
    assert_eq!(
        ByKind { transitions: learned.by_kind.transitions, ..guarded.by_kind },
        learned.by_kind
    );
    // The slowest restore costs $0.0025 for a gigabyte, and the usual one $0.02.
    let cheaper = 17_500_000 * 900_000_000 / (1 << 30);
    assert!(
        (cheaper..cheaper + 100_000).contains(&guarded.slow_restores_saving_nanousd),
        "{guarded:?}"
    );

    let mut advice = Advice::of_log(&log, &book, &options).unwrap();
    advice.add_cluster(&report);
    let action = advice.actions.iter().find(|action| action.what == ActionKind::Vaultaire).unwrap();
    assert!(action.commands[0].starts_with("vaultaire tier bucket b --live --risk "), "{action:?}");
}

/// The budget does not cover all objects at once, but the storage saved by the first ones makes
/// room for the others. That has to work for objects without decisions of their own.
#[test]
fn what_nobody_reads_is_in_an_archive_in_the_end() {
    const OBJECTS: u64 = 200;
    let day = |day: u64| START_S + day * DAY_S;
    let mut lines: Vec<String> = (0..OBJECTS)
        .map(|object| format!("{},b,backup/{object},PUT,900000000,\n", day(object)))
        .collect();
    lines.push(format!("{},other,last,PUT,1,\n", day(500)));
    let book = books::builtin();
    let outcome = simulated(&read(&lines.concat()), &book, day(100), WrongForecaster::NeverRead);
    let mut tiers = BTreeMap::new();
    for one in outcome.decisions.map(Result::unwrap) {
        if outcome.names[one.policy] == crate::guard::NAME {
            tiers.extend(one.as_move().map(|moved| (one.object, moved.step.tier)));
        }
    }
    let archived = tiers.values().filter(|tier| book.tiers[**tier].restore.is_some()).count();
    assert_eq!(archived as u64, OBJECTS, "{tiers:?}");
}

#[test]
fn what_is_recorded_comes_back_window_by_window() {
    let day = |day: u64| START_S + day * DAY_S;
    let window = Window { from_s: day(0), until_s: day(100) };
    let reads = (10..95).map(|at| Read::download(day(at), at, 3)).collect();
    let life = Life { object: 7, ..Life::lasting(1 << 40, (day(3) + 5, day(95)), reads) };
    let object = Object::new(
        ObjectName { number: 7, bucket: 0, key: "index/x.parquet" },
        vec![life.clone()],
        window,
    );
    let subject = &object.subjects[0];
    let forecast = |place: usize| WrongForecaster::Random.about(place as u64, false);
    let moments = subject.moments(&life);
    let forecasts: Vec<Option<Forecast>> =
        (0..moments.len()).map(|place| (place % 3 > 0).then(|| forecast(place))).collect();
    let mut log = EventLog::new(window).unwrap();
    // Enough to fill the buffers, so that the file is used.
    const TIMES: usize = 200;
    (0..TIMES).for_each(|_| log.record(subject, &forecasts).unwrap());
    let mut events: Vec<Event> = Vec::new();
    for place in 0..log.windows() {
        log.read_window(place, |event| {
            assert_eq!(crate::guard::event_log::window_of(window, event.at_s), place);
            events.push(event);
            Ok(())
        })
        .unwrap();
    }
    assert_eq!(events.len(), TIMES * (2 + life.reads.len() + subject.points.len()));
    let reads = events.iter().filter(|event| matches!(event.kind, EventKind::Read { .. }));
    let sum: u64 = reads.map(|event| event.at_s).sum();
    assert_eq!(sum, TIMES as u64 * life.reads.iter().map(|read| read.at_s).sum::<u64>());
    let begun = events.iter().find_map(|event| match &event.kind {
        EventKind::Begin(life) => Some(life.life(event.object)),
        _ => None,
    });
    assert_eq!(begun, Some(Life { reads: Vec::new(), ..life }));
    let mut told: Vec<Forecast> = events
        .iter()
        .filter_map(|event| match &event.kind {
            EventKind::Point { forecast, .. } => forecast.as_deref(),
            _ => None,
        })
        .copied()
        .collect();
    let all = forecasts.iter().flatten().count();
    assert_eq!(told.len(), TIMES * all);
    told.dedup();
    assert!(forecasts.iter().flatten().all(|forecast| told.contains(forecast)));
}
