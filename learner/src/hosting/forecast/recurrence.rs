//! Finds the days of a log whose uploads or deletions stand for the time after it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The recent days are the last third of a log, but at least these, which have any monthly job.
const RECENT_DAYS_MIN: u64 = 35;

/// A log of this length has every monthly job twice.
pub const TWO_MONTHS_DAYS: u64 = 63;

/// A job with one run in the log has the first of these periods that the log does not rule out.
const USUAL_PERIODS_DAYS: [u64; 4] = [30, 91, 182, 365];

/// A burst takes at most this time, and a quarter of the log.
const BURST_DAYS_MAX: u64 = 7;

/// Activity has ended after a pause of this length, if that is also twice the longest earlier pause.
const ENDED_DAYS_MIN: u64 = 14;

/// By day since 1970.
pub type BytesByDay = BTreeMap<u64, u128>;

/// Whether a burst that the log has only once may be a periodic job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SingleBurst {
    Recurs,
    IsUnique,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recurrence {
    /// The period that repeats.
    pub days: Range<u64>,
    /// The days within it that do not, such as those of an initial load.
    unique: Range<u64>,
    job: Option<Job>,
}

/// A job of which the log has one run.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Job {
    run: Range<u64>,
    period_days: u64,
}

impl Recurrence {
    /// None: nothing recurs.
    pub fn of(by_day: &BytesByDay, log_days: &Range<u64>, single: SingleBurst) -> Option<Self> {
        let runs = runs(by_day, *by_day.values().max()?);
        let run = single_burst(&runs, log_days).filter(|_| single == SingleBurst::Recurs);
        let Some(run) = run else { return Self::of_recent_days(by_day, log_days) };

        let period_days_min = period_days_min(&run, log_days);
        let usual = USUAL_PERIODS_DAYS.into_iter().find(|days| *days >= period_days_min);

        let mut others = by_day.clone();
        others.retain(|day, _| !run.contains(day));
        let others = Self::of_recent_days(&others, log_days);
        let nothing = Self { days: log_days.clone(), unique: log_days.clone(), job: None };

        let job = Job { run, period_days: usual.unwrap_or(period_days_min) };
        Some(Self { job: Some(job), ..others.unwrap_or(nothing) })
    }

    fn of_recent_days(by_day: &BytesByDay, log_days: &Range<u64>) -> Option<Self> {
        let recent = recent_days(log_days);
        let largest = by_day.range(recent.clone()).map(|(_, bytes)| *bytes).max()?;

        let active_days = Vec::from_iter(by_day.keys().copied());
        if has_ended(&active_days, log_days.end) {
            return None;
        }

        let runs = runs(by_day, largest);
        if let Some(unique) = single_burst(&runs, log_days) {
            return Some(Self { days: recent, unique, job: None });
        }

        // The period from one run of a job to a later one has whole runs, which a fixed number of days has not.
        let earlier = runs.partition_point(|day| *day < recent.start).saturating_sub(1);
        let runs = &runs[earlier..];
        let days = runs[0] + 1..runs[runs.len() - 1] + 1;
        let has_begun_there = runs[0] == active_days[0];
        let covers_recent_days = (has_begun_there || runs[0] <= recent.start + longest_gap(runs))
            && log_days.end <= days.end + longest_gap(runs)
            && !days.is_empty();

        Some(Self { days: if covers_recent_days { days } else { recent }, unique: 0..0, job: None })
    }

    /// Whether it has a job whose period is a guess.
    pub fn has_single_run(&self) -> bool {
        self.job.is_some()
    }

    /// How often something of a day recurs in each day after the log. None: never.
    pub fn repetitions_per_day(&self, day: u64) -> Option<f64> {
        if let Some(job) = self.job.as_ref().filter(|job| job.run.contains(&day)) {
            return Some(1.0 / job.period_days as f64);
        }

        // The usual activity during a load is left out with it, so its days do not count either.
        let unique_days = self
            .unique
            .end
            .min(self.days.end)
            .saturating_sub(self.unique.start.max(self.days.start));
        let recurs = self.days.contains(&day) && !self.unique.contains(&day);
        recurs.then(|| 1.0 / (self.days.end - self.days.start - unique_days) as f64)
    }

    /// The days that are far larger than any that recurs.
    pub fn exceptional_days(&self, by_day: &BytesByDay) -> BTreeSet<u64> {
        let recurring = by_day.iter().filter(|(day, _)| self.repetitions_per_day(**day).is_some());
        let largest = recurring.map(|(_, bytes)| *bytes).max().unwrap_or(0);

        by_day.iter().filter(|(_, bytes)| **bytes > 2 * largest).map(|(day, _)| *day).collect()
    }

    pub fn bytes_per_day(&self, by_day: &BytesByDay) -> f64 {
        let recurring =
            |(day, bytes): (&u64, &u128)| Some(self.repetitions_per_day(*day)? * *bytes as f64);
        by_day.iter().filter_map(recurring).sum()
    }
}

/// Whole weeks, if the log is long enough.
pub fn recent_days(log_days: &Range<u64>) -> Range<u64> {
    let days = ((log_days.end - log_days.start) / 3 / 7 * 7).max(RECENT_DAYS_MIN);
    log_days.end.saturating_sub(days).max(log_days.start)..log_days.end
}

pub fn burst_days(log_days: &Range<u64>) -> u64 {
    ((log_days.end - log_days.start) / 4).clamp(1, BURST_DAYS_MAX)
}

/// The shortest period of a job that has only this run in the log.
pub fn period_days_min(run: &Range<u64>, log_days: &Range<u64>) -> u64 {
    (run.end.saturating_sub(log_days.start)).max(log_days.end.saturating_sub(run.start + 1)).max(1)
}

/// Whether something that happened on some days, in order, has stopped before `end_day`.
pub fn has_ended(days: &[u64], end_day: u64) -> bool {
    let pause = days.last().map_or(0, |last| end_day.saturating_sub(last + 1));
    pause > ENDED_DAYS_MIN.max(2 * longest_gap(days))
}

/// The days that have at least half of the bytes of a large one.
fn runs(by_day: &BytesByDay, large_bytes: u128) -> Vec<u64> {
    by_day.iter().filter(|(_, bytes)| **bytes * 2 >= large_bytes).map(|(day, _)| *day).collect()
}

/// The days of all runs, if they are one burst. A longer load counts too if it is over.
fn single_burst(runs: &[u64], log_days: &Range<u64>) -> Option<Range<u64>> {
    let days = *runs.first()?..*runs.last()? + 1;
    let duration = days.end - days.start;

    let is_over = log_days.end > days.end + 2 * longest_gap(runs);
    let is_load = is_over && duration <= (log_days.end - log_days.start) / 4;
    (duration <= burst_days(log_days) || is_load).then_some(days)
}

pub fn longest_gap(days: &[u64]) -> u64 {
    days.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or(0)
}
