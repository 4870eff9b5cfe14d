//! The clock of the access log. It shows the cluster's time, except in a demonstration (`vaultaire dev --demo`)
//! that simulates sixty days in two minutes. There the log, the tiering planner and its savings ledger share a
//! faster clock.

use std::ops::Range;
use std::time::Duration;

use vaultaire_learner::live::savings::Demonstration;
use vaultaire_learner::logs::Renewal;
use vaultaire_proto::TimeMs;
use vaultaire_proto::prices::calendar::DAY_S;

/// The last plan of a demonstration is made this long after its end at the latest.
const LAST_PLAN_MAX: Duration = Duration::from_secs(10);

/// A period in which the time of the log runs faster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeLapse {
    /// The start, which must be the same on all nodes.
    pub since: TimeMs,
    pub speed: u64,
    pub lasts: Duration,
    /// The demonstration's objects are tiny, so pages say that they show sizes and costs scaled up.
    pub is_enlarged: bool,
}

/// Converts the cluster's time to the time of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogClock {
    /// `None` if both are the same.
    pub haste: Option<TimeLapse>,
}

impl LogClock {
    pub const TRUE: Self = Self { haste: None };

    pub fn of(self, time: TimeMs) -> TimeMs {
        let Some(TimeLapse { since, speed, lasts, .. }) = self.haste else { return time };
        let lasts_ms = u64::try_from(lasts.as_millis()).unwrap_or(u64::MAX);
        let hasty_ms = time.0.saturating_sub(since.0).min(lasts_ms);
        TimeMs(time.0.saturating_add(hasty_ms.saturating_mul(speed.saturating_sub(1))))
    }

    /// The lifetime of a restored copy is counted in days of the access log, even while those pass faster.
    pub fn renewal(self, time: Range<TimeMs>) -> Renewal {
        let at_s = self.of(time.start).0 / 1000;
        Renewal { at_s, until_s: at_s + time.end.0.saturating_sub(time.start.0).div_ceil(1000) }
    }

    /// The day that a demonstration has reached, which is its last one once it is over.
    pub fn demonstration(self, time: TimeMs) -> Option<Demonstration> {
        let TimeLapse { since, speed, lasts, .. } = self.haste.filter(|haste| haste.is_enlarged)?;
        let days = (lasts.as_secs().saturating_mul(speed) / DAY_S).max(1);
        let past = self.of(time).0.saturating_sub(since.0) / 1000 / DAY_S;
        Some(Demonstration { day: (past + 1).min(days), days })
    }

    /// Like `demonstration`, but only while the demonstration's figures can still change.
    pub fn running_demonstration(self, time: TimeMs) -> Option<Demonstration> {
        let TimeLapse { since, lasts, .. } = self.haste?;
        let elapsed = Duration::from_millis(time.0.saturating_sub(since.0));
        self.demonstration(time).filter(|_| elapsed < lasts + LAST_PLAN_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_runs_faster_for_a_while() {
        let (since, lasts) = (TimeMs(1000), Duration::from_millis(5));
        let fast =
            LogClock { haste: Some(TimeLapse { since, speed: 10, lasts, is_enlarged: true }) };
        let told = [500, 1000, 1002, 1005, 1006].map(|at| fast.of(TimeMs(at)).0);
        assert_eq!(told, [500, 1000, 1020, 1050, 1051]);
        assert_eq!(LogClock::TRUE.of(TimeMs(77)), TimeMs(77));
    }
}
