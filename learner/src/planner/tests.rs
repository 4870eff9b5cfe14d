//! Tests of plans from perfect forecasts.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::num::NonZeroUsize;

use vaultaire_proto::prices::books;
use vaultaire_proto::prices::calendar::DAY_S;

use crate::error::Error;
use crate::logs::Log;
use crate::objects::forecasts::{Forecaster, Object};
use crate::objects::hazards::{Forecast, Hazards};
use crate::objects::history::Life;
use crate::objects::points::end_of_day;
use crate::options::Options;
use crate::planner::record::Record;
use crate::planner::{CurrentTier, Plan, Situation, copy_days, plan};
use crate::tests::{forecast, read_text};
use crate::traces;
use crate::traces::classes::Class;

/// Forecasts the next two gaps of every object correctly.
struct Knows;

impl Forecaster for Knows {
    fn forecasts(&self, objects: &[Object]) -> Result<Vec<Vec<Option<Forecast>>>, Error> {
        let subjects = objects
            .iter()
            .flat_map(|object| object.subjects.iter().map(move |subject| (object, subject)));
        let of_each = subjects.map(|(object, subject)| {
            let whole = &object.lives[subject.place];
            let moments = subject.moments(whole).into_iter();
            moments.map(|moment| Some(known(whole, moment.at_s, moment.reads))).collect()
        });
        Ok(of_each.collect())
    }
}

fn known(life: &Life, at_s: u64, reads: usize) -> Forecast {
    let (read, end) = gap(life, at_s, reads);
    let mut forecast =
        Forecast { read, end, requests_q8: 256, sent_q8: 256, ..Forecast::default() };
    let Some(next) = life.reads.get(reads) else { return forecast };
    let midnight_s = end_of_day(next.at_s);
    let day = life.reads[reads..].iter().take_while(|read| read.at_s < midnight_s);
    let (count, requests, bytes) = day.fold((0, 0, 0), |(count, requests, bytes), read| {
        (count + 1, requests + read.requests, bytes + read.bytes)
    });
    forecast.requests_q8 = requests * 256;
    forecast.sent_q8 = u32::try_from(bytes * 256 / life.size_bytes.max(1)).unwrap();
    (forecast.read_after, forecast.end_after) = gap(life, midnight_s, reads + count);
    forecast
}

fn gap(life: &Life, at_s: u64, reads: usize) -> (Hazards, Hazards) {
    let days = |to_s: u64| (to_s.saturating_sub(at_s)) as f64 / DAY_S as f64;
    let read = life.reads.get(reads).map(|read| days(read.at_s).max(0.001));
    let end = life.has_ended.then(|| days(life.until_s).max(0.001));
    (Hazards::certain(read), Hazards::certain(if read.is_none() { end } else { None }))
}

/// The number of objects in the log. Documented figures come from larger logs.
const OBJECTS: u64 = 3_000;

/// A log of some kinds of workload, of which half a year is charged.
fn log(classes: &[Class], objects: u64) -> (Log, Options) {
    let made = traces::options::Options {
        classes: classes.to_vec(),
        objects,
        days: 300,
        ..Default::default()
    };
    let options = Options {
        charge_from_s: Some(made.start_s + 120 * DAY_S),
        policies: vec!["learned".to_owned()],
        allow_archive: false,
        threads: NonZeroUsize::new(2).unwrap(),
        ..Options::default()
    };
    (read_text(&traces::tests::text(&made)), options)
}

/// The loss through planning alone. `VAULTAIRE_KNOWN_OBJECTS` sets the number of objects.
#[test]
fn with_two_gaps_known_plans_are_near_the_optimum() {
    let objects = std::env::var("VAULTAIRE_KNOWN_OBJECTS").ok();
    let objects = objects.map_or(OBJECTS, |count| count.parse().unwrap());
    for (classes, most) in [
        (&Class::ALL[..], 1.03),
        (&[Class::Media, Class::Documents][..], 1.10),
        (&[Class::Logs, Class::MlDatasets][..], 1.15),
    ] {
        let (log, options) = log(classes, objects);
        let report = forecast(&log, &books::builtin(), &options, &Knows).report;
        let ratio = |cost: i128| cost as f64 / report.optimum.total_nanousd as f64;
        let (learned, hot) =
            (ratio(report.policies["learned"].total_nanousd), ratio(report.all_hot.total_nanousd));
        assert!(learned <= most, "{classes:?}: {learned:.3}, all hot {hot:.3}");
        assert!(hot > 1.5, "{classes:?}: nothing can be saved in it");
    }
}

/// A plan for a gigabyte that may be hot or in the deepest archive.
fn hot_or_archived(from: &str, has_copy: bool, forecast: Forecast) -> (Plan, &'static str) {
    let book = books::builtin();
    let allowed = ["STANDARD", "DEEP_ARCHIVE"].map(|name| book.tier(name).unwrap());
    let cards = book.cards(1 << 30);
    let seat = CurrentTier { tier: book.tier(from).unwrap(), duration_left: 0, idle: 0, has_copy };
    let plan = plan(&Situation {
        cards: &cards,
        allowed: &allowed,
        size_bytes: 1 << 30,
        seat: Some(seat),
        forecast: &forecast,
        renews: true,
    });
    let to = if plan.tier == book.hot { "STANDARD" } else { "DEEP_ARCHIVE" };
    (plan, to)
}

/// Reads on two days a week apart are one restore if the copy is kept in between, and two without one.
#[test]
fn a_restored_copy_is_kept_for_the_next_read() {
    let within = |days: f64| Hazards::certain(Some(days));
    let read = Forecast { read: within(5.0), ..Forecast::default() };
    let (copied, _) = hot_or_archived("DEEP_ARCHIVE", true, read);
    let (expired, _) = hot_or_archived("DEEP_ARCHIVE", false, read);
    assert!(copied.costs[0] < expired.costs[0], "{copied:?} {expired:?}");
    assert!(copied.stays.unwrap() < expired.stays.unwrap() * 2 / 3, "{copied:?} {expired:?}");
    let tomorrow = Forecast { read: within(0.5), ..Forecast::default() };
    let stays = |has_copy| hot_or_archived("DEEP_ARCHIVE", has_copy, tomorrow).0.stays.unwrap();
    assert!(stays(true) < stays(false) / 2, "{} {}", stays(true), stays(false));
}

/// A restore from the deepest archive costs as much as 26 days of its copy.
#[test]
fn a_copy_is_kept_as_long_as_another_read_is_likely() {
    let book = books::builtin();
    let (cards, deep) = (book.cards(1 << 30), book.tier("DEEP_ARCHIVE").unwrap());
    let days = |read| copy_days(&cards, deep, 1 << 30, &Forecast { read, ..Forecast::default() });
    let certain =
        [0.5, 2.0, 5.0, 10.0, 20.0, 45.0].map(|after| days(Hazards::certain(Some(after))));
    assert_eq!(certain, [1, 3, 7, 14, 30, 1]);
    let in_a_week = |share: u16| days(Hazards([0, 0, u16::MAX / share, 0, 0, 0, 0, 0, 0]));
    assert_eq!([in_a_week(2), in_a_week(10)], [7, 1]);
}

/// The minimum storage duration costs as much as eight days in the hot tier.
#[test]
fn an_archive_has_to_save_more_than_its_price() {
    let ends = |days| Forecast { end: Hazards::certain(Some(days)), ..Forecast::default() };
    assert_eq!(hot_or_archived("STANDARD", false, ends(10.0)).1, "STANDARD");
    assert_eq!(hot_or_archived("STANDARD", false, ends(20.0)).1, "DEEP_ARCHIVE");
}

/// Version 0.1.0 wrote these lines with `simulate --allow-archive --records`: a move into an archive,
/// and one out of it. It renewed no copies, so its records have no field `renews`.
#[test]
fn records_from_before_renewals_are_made_again_bit_for_bit() {
    let book = books::builtin();
    let lines: Vec<&str> = include_str!("samples/released.jsonl").lines().collect();
    assert_eq!(lines.len(), 2);
    for line in lines {
        let record: Record = serde_json::from_str(line).unwrap();
        assert!(record.made_again(&book).unwrap().is_some(), "{line}");
        assert_eq!(serde_json::to_string(&record).unwrap(), line);
        let renewing = Record { renews: true, ..record };
        assert!(renewing.made_again(&book).unwrap().is_none(), "renewals change nothing in {line}");
    }
}
