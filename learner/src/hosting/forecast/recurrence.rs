//! Finds the days of a log whose uploads or deletions stand for the time after it.

use std::collections::BTreeMap;
use std::ops::Range;

/// The recent days are the last third of a log, but at least these, which have any monthly job.
const RECENT_DAYS_MIN: u64 = 35;

/// A log of this length has every monthly job twice.
pub const TWO_MONTHS_DAYS: u64 = 63;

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
    burst: Range<u64>,
}

impl Recurrence {
    /// None: nothing recurs.
    pub fn of(by_day: &BytesByDay, log_days: &Range<u64>, single: SingleBurst) -> Option<Self> {
        let recent = recent_days(log_days);
        let largest = by_day.range(recent.clone()).map(|(_, bytes)| *bytes).max()?;

        let active_days = Vec::from_iter(by_day.keys().copied());
        let pause = log_days.end.saturating_sub(active_days[active_days.len() - 1] + 1);
        let has_ended = pause > ENDED_DAYS_MIN.max(2 * longest_gap(&active_days));

        // The period from one run of a job to a later one has whole runs, which a fixed number of days has not.
        let runs = by_day.iter().filter(|(_, bytes)| **bytes * 2 >= largest);
        let runs = Vec::from_iter(runs.map(|(day, _)| *day));
        let first = runs[0];
        let last = runs[runs.len() - 1];

        if last - first < burst_days(log_days) {
            let burst = if single == SingleBurst::Recurs { 0..0 } else { first..last + 1 };
            let recurs = !has_ended || single == SingleBurst::Recurs;
            return recurs.then_some(Self { days: recent, burst });
        }
        if has_ended {
            return None;
        }

        let earlier = runs.partition_point(|day| *day < recent.start).saturating_sub(1);
        let runs = &runs[earlier..];
        let covers_recent_days = runs[0] <= recent.start + longest_gap(runs)
            && log_days.end <= last + longest_gap(runs) + 1;

        let days = if covers_recent_days { runs[0] + 1..last + 1 } else { recent };
        Some(Self { days, burst: 0..0 })
    }

    /// How often something of a day recurs in each day after the log. None: never.
    pub fn repetitions_per_day(&self, day: u64) -> Option<f64> {
        let recurs = self.days.contains(&day) && !self.burst.contains(&day);
        recurs.then(|| 1.0 / (self.days.end - self.days.start) as f64)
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

fn longest_gap(days: &[u64]) -> u64 {
    days.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or(0)
}
