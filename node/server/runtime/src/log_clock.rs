//! The clock of the access log. It shows the cluster's time, except in a demonstration (`vaultaire dev --demo`).
//! There the log, the tiering planner and its savings ledger share a clock that skips to the next day whenever the
//! demonstration has finished the work of one.

use std::ops::Range;
use std::path::Path;

use serde::{Deserialize, Serialize};
use vaultaire_learner::live::savings::Demonstration;
use vaultaire_learner::logs::Renewal;
use vaultaire_proto::TimeMs;

/// The file through which a demonstration tells its nodes the simulated date.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct DemoCalendar {
    /// The length of the demonstration.
    pub days: u64,
    /// The last plan is made, so the figures are final.
    pub is_over: bool,
    /// The demonstration's objects are tiny, so pages say that they show sizes and costs scaled up.
    pub is_enlarged: bool,
    /// All events of a simulated day have the same time. The model's forecasts depend on seconds, which would
    /// otherwise depend on the machine's speed.
    #[serde(default)]
    pub stops_clock: bool,
    /// One for each day that has begun, oldest first.
    pub skips: Vec<Skip>,
}

/// When the cluster's time is `at_ms`, the clock of the log is set to `to_ms`.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Skip {
    /// A whole second, so that a time that S3 has rounded down stays in its day.
    pub at_ms: u64,
    pub to_ms: u64,
}

impl DemoCalendar {
    /// The time of the log at a time of the cluster.
    pub fn log_time(&self, time: TimeMs) -> TimeMs {
        let past = self.skips_until(time);
        let is_stopped = self.stops_clock && past.len() as u64 <= self.days;

        match past.last() {
            Some(skip) if is_stopped => TimeMs(skip.to_ms),
            Some(_) | None => self.running_time(time),
        }
    }

    fn running_time(&self, time: TimeMs) -> TimeMs {
        match self.skips_until(time).last() {
            Some(skip) => TimeMs(skip.to_ms.saturating_add(time.0 - skip.at_ms)),
            None => time,
        }
    }

    fn skips_until(&self, time: TimeMs) -> &[Skip] {
        let past = self.skips.iter().take_while(|skip| skip.at_ms <= time.0).count();
        self.skips.split_at(past).0
    }

    fn progress(&self, time: TimeMs) -> Option<Demonstration> {
        let day = (self.skips_until(time).len() as u64).max(1).min(self.days);
        self.is_enlarged.then_some(Demonstration { day, days: self.days })
    }
}

/// Converts the cluster's time to the time of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogClock {
    /// The file with a [`DemoCalendar`]. `None` if both times are the same.
    calendar_file: Option<&'static Path>,
}

impl LogClock {
    pub const TRUE: Self = Self { calendar_file: None };

    /// A node calls this once. The path is never freed, so that the clock can be copied.
    pub fn new(calendar_file: Option<&Path>) -> Self {
        let calendar_file = calendar_file.map(|path| &*Box::leak(Box::<Path>::from(path)));
        Self { calendar_file }
    }

    pub fn is_simulated(self) -> bool {
        self.calendar_file.is_some()
    }

    pub fn of(self, time: TimeMs) -> TimeMs {
        self.calendar().map_or(time, |calendar| calendar.log_time(time))
    }

    /// Like `of`, but advances within a simulated day too, for names that must be unique and ordered.
    pub fn running(self, time: TimeMs) -> TimeMs {
        self.calendar().map_or(time, |calendar| calendar.running_time(time))
    }

    /// The lifetime of a restored copy is counted in days of the access log, even while those pass faster.
    pub fn renewal(self, time: Range<TimeMs>) -> Renewal {
        let at_s = self.of(time.start).0 / 1000;
        Renewal { at_s, until_s: at_s + time.end.0.saturating_sub(time.start.0).div_ceil(1000) }
    }

    /// The day that a demonstration has reached, which is its last one once it is over.
    pub fn demonstration(self, time: TimeMs) -> Option<Demonstration> {
        self.calendar()?.progress(time)
    }

    /// Like `demonstration`, but only while the demonstration's figures can still change.
    pub fn running_demonstration(self, time: TimeMs) -> Option<Demonstration> {
        self.calendar().filter(|calendar| !calendar.is_over)?.progress(time)
    }

    /// Reads the file each time, because another process may have extended it.
    fn calendar(self) -> Option<DemoCalendar> {
        let bytes = std::fs::read(self.calendar_file?).ok()?;
        serde_json::from_slice(&bytes).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn two_days() -> DemoCalendar {
        let skips = [(1000, 50_000), (3000, 90_000), (9000, 130_000)];
        let skips = skips.map(|(at_ms, to_ms)| Skip { at_ms, to_ms }).to_vec();
        DemoCalendar { days: 2, is_enlarged: true, skips, ..DemoCalendar::default() }
    }

    #[test]
    fn time_passes_at_its_true_speed_between_skips() {
        let told = [500, 1000, 2999, 3000, 8000].map(|at| two_days().log_time(TimeMs(at)).0);
        assert_eq!(told, [500, 50_000, 51_999, 90_000, 95_000]);
        assert_eq!(LogClock::TRUE.of(TimeMs(77)), TimeMs(77));
    }

    #[test]
    fn a_stopped_clock_runs_again_after_the_last_day() {
        let calendar = DemoCalendar { stops_clock: true, ..two_days() };
        let told = [500, 2999, 8000, 9500].map(|at| calendar.log_time(TimeMs(at)).0);
        assert_eq!(told, [500, 50_000, 90_000, 130_500]);
    }

    #[test]
    fn the_day_of_a_demonstration_stays_within_its_length() {
        let day = |at| two_days().progress(TimeMs(at)).unwrap().day;
        assert_eq!([0, 1000, 2999, 3000, 9000].map(day), [1, 1, 1, 2, 2]);
    }
}
