//! Estimates when clients will end the versions that outlast a log, by a deletion or an overwrite.
//!
//! For ages that the log covers, the versions that begin in it give a Kaplan-Meier estimate. Older versions that
//! clients end are in no later inventory, so their ages are unknown. Their lifetime is the stock of old versions divided
//! by the rate at which they end.

use std::collections::BTreeMap;
use std::ops::Range;

use vaultaire_proto::prices::calendar::DAY_S;

use crate::hosting::forecast::recurrence::{BytesByDay, Recurrence, SingleBurst, TWO_MONTHS_DAYS};

/// The least share that survives a day, which keeps the cumulative hazard finite.
const SURVIVING_MIN: f64 = 1e-9;

/// Estimates that differ by less than this factor are taken to agree.
const TOLERANCE: f64 = 1.25;

/// Old versions have a fixed retention if at most this share of them is clearly older than their mean lifetime.
const OVERDUE_SHARE_MAX: f64 = 0.1;

/// The time for which a version was current, or noncurrent.
#[derive(Clone, Copy, Debug)]
pub struct Phase {
    /// None: before the log, at an unknown time.
    pub start_s: Option<u64>,
    pub end: PhaseEnd,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PhaseEnd {
    ByClient(u64),
    ByRule(u64),
    AfterLog,
}

/// The time of a log.
#[derive(Clone, Copy, Debug)]
pub struct LogTime {
    pub first_s: u64,
    pub until_s: u64,
}

/// The sums of one thread. Ages are in days.
#[derive(Clone, Debug, Default)]
pub struct PhaseSums {
    pub begun: BytesByDay,
    /// The phases that begin in the log, by the last age at which they are seen.
    young: BTreeMap<u64, AgeSums>,
    old_ended: BytesByDay,
    /// The old phases that outlast the log, by age. Those of unknown age are at `u64::MAX`.
    old_bytes: BTreeMap<u64, u128>,
    ended_bytes: u128,
    remaining_bytes: u128,
}

#[derive(Clone, Copy, Debug, Default)]
struct AgeSums {
    ended_bytes: u128,
    /// Times the age at which they ended.
    ended_byte_seconds: u128,
    other_bytes: u128,
}

#[derive(Clone, Debug)]
pub struct Lifetimes {
    /// The ages at which clients end young versions, in order.
    young: Vec<Ending>,
    old_from_s: u64,
    old: OldLifetime,
}

#[derive(Clone, Copy, Debug)]
struct Ending {
    day: u64,
    mean_age_s: u64,
    /// The negative logarithm of the share that survives this day and all earlier ones.
    hazard: f64,
}

#[derive(Clone, Copy, Debug)]
enum OldLifetime {
    Unlimited,
    /// The oldest versions end first, as in a rotation of backups.
    Fixed {
        age_s: u64,
    },
    /// Every age is as likely to end.
    Exponential {
        mean_s: f64,
    },
}

impl LogTime {
    pub fn days(self) -> Range<u64> {
        let first = self.first_s / DAY_S;
        first..self.until_s.div_ceil(DAY_S).max(first + 1)
    }

    /// Too few versions of the log reach a higher age for an estimate.
    fn old_from_days(self) -> u64 {
        (self.duration_days() * 9 / 10).max(1)
    }

    pub fn duration_days(self) -> u64 {
        self.days().end - self.days().start
    }
}

impl PhaseSums {
    pub fn add(&mut self, phase: Phase, bytes: u128, is_new: bool, time: LogTime) {
        let until_s = match phase.end {
            PhaseEnd::ByClient(at_s) | PhaseEnd::ByRule(at_s) => at_s,
            PhaseEnd::AfterLog => time.until_s,
        };
        let age_s = phase.start_s.map(|start_s| until_s.saturating_sub(start_s));
        let age_days = age_s.map_or(u64::MAX, |age_s| age_s / DAY_S);
        let is_young = age_days < time.old_from_days();
        let is_ended = matches!(phase.end, PhaseEnd::ByClient(_));
        self.ended_bytes += if is_ended { bytes } else { 0 };
        self.remaining_bytes += if phase.end == PhaseEnd::AfterLog { bytes } else { 0 };

        if let Some((start_s, age_s)) = phase.start_s.zip(age_s).filter(|_| is_new) {
            *self.begun.entry(start_s / DAY_S).or_default() += bytes;

            let sums = self.young.entry(age_days.min(time.old_from_days())).or_default();
            if is_ended && is_young {
                sums.ended_bytes += bytes;
                sums.ended_byte_seconds += bytes * u128::from(age_s);
            } else {
                sums.other_bytes += bytes;
            }
        }

        if is_ended && !(is_new && is_young) {
            *self.old_ended.entry(until_s / DAY_S).or_default() += bytes;
        } else if phase.end == PhaseEnd::AfterLog && !is_young {
            *self.old_bytes.entry(age_days).or_default() += bytes;
        }
    }

    pub fn merge(&mut self, other: &Self) {
        self.ended_bytes += other.ended_bytes;
        self.remaining_bytes += other.remaining_bytes;

        for (own, theirs) in [
            (&mut self.begun, &other.begun),
            (&mut self.old_ended, &other.old_ended),
            (&mut self.old_bytes, &other.old_bytes),
        ] {
            for (day, bytes) in theirs {
                *own.entry(*day).or_default() += bytes;
            }
        }

        for (day, theirs) in &other.young {
            let own = self.young.entry(*day).or_default();
            own.ended_bytes += theirs.ended_bytes;
            own.ended_byte_seconds += theirs.ended_byte_seconds;
            own.other_bytes += theirs.other_bytes;
        }
    }

    /// What clients have ended.
    pub fn ended_bytes(&self) -> u128 {
        self.ended_bytes
    }

    /// `begins` says which phases will begin again. `undated_bytes` are of versions from before the log that clients
    /// ended at unknown times. None: clients end no version.
    pub fn lifetimes(
        &self,
        begins: Option<&Recurrence>,
        undated_bytes: f64,
        time: LogTime,
    ) -> Option<Lifetimes> {
        let begun_per_day = begins.map_or(0.0, |begins| begins.bytes_per_day(&self.begun));
        let has_single_run = begins.is_some_and(Recurrence::has_single_run);

        let mut lifetimes = Lifetimes {
            young: self.young_endings(),
            old_from_s: time.old_from_days() * DAY_S,
            old: OldLifetime::Unlimited,
        };

        let beyond_young = |ended_per_day: f64, days: &Range<u64>| {
            let young = begun_per_day * lifetimes.young_share_ending(days, time);
            if ended_per_day > young * TOLERANCE { ended_per_day - young } else { 0.0 }
        };

        let single = if has_single_run { SingleBurst::Recurs } else { self.single_burst(time) };
        let recurrence = Recurrence::of(&self.old_ended, &time.days(), single);
        let dated = recurrence.map_or(0.0, |recurrence| {
            beyond_young(recurrence.bytes_per_day(&self.old_ended), &recurrence.days)
        });

        // Without times, a single purge looks like a retention, so no more is taken to end than uploads replace.
        let replaced = begun_per_day * lifetimes.surviving_share(time.old_from_days());
        let undated = beyond_young(undated_bytes / time.duration_days() as f64, &time.days());
        let ended_per_day = dated + undated.min(replaced);

        if ended_per_day > 0.0 {
            // Right after a run, the stock of old versions is below its average, whereas that of all versions is not.
            let old_from_s = lifetimes.old_from_s as f64;
            let lifetime_s = |bytes: u128| bytes as f64 / ended_per_day * DAY_S as f64;
            let age_s = if has_single_run {
                lifetime_s(self.remaining_bytes)
            } else {
                old_from_s + lifetime_s(self.old_bytes.values().sum())
            };
            lifetimes.old = self.old_lifetime(age_s, old_from_s);
        }
        (ended_per_day > 0.0 || !lifetimes.young.is_empty()).then_some(lifetimes)
    }

    /// A short log has one run of a monthly job that replaces old data by about as much new data.
    fn single_burst(&self, time: LogTime) -> SingleBurst {
        let ended: u128 = self.old_ended.values().sum();
        let begun: u128 = self.begun.values().sum();

        if time.duration_days() < TWO_MONTHS_DAYS && ended <= 2 * begun {
            SingleBurst::Recurs
        } else {
            SingleBurst::IsUnique
        }
    }

    fn young_endings(&self) -> Vec<Ending> {
        let mut left_bytes: u128 = self.begun.values().sum();
        let mut hazard = 0.0;
        let mut endings = Vec::new();

        for (day, sums) in &self.young {
            left_bytes -= sums.other_bytes;
            let Some(mean_age_s) = sums.ended_byte_seconds.checked_div(sums.ended_bytes) else {
                continue;
            };

            let surviving = 1.0 - sums.ended_bytes as f64 / left_bytes as f64;
            hazard -= surviving.max(SURVIVING_MIN).ln();
            endings.push(Ending { day: *day, mean_age_s: mean_age_s as u64, hazard });
            left_bytes -= sums.ended_bytes;
        }
        endings
    }

    /// `age_s` is the mean lifetime.
    fn old_lifetime(&self, age_s: f64, old_from_s: f64) -> OldLifetime {
        let bytes_from = |age_s: f64| {
            let older = self.old_bytes.range(age_s as u64 / DAY_S..);
            older.map(|(_, bytes)| *bytes as f64).sum::<f64>()
        };

        // A growing archive with rare deletions has no overdue version either, but none near that age.
        let is_reached = bytes_from(age_s / TOLERANCE) > 0.0;
        let is_kept_to = bytes_from(age_s * TOLERANCE) <= bytes_from(0.0) * OVERDUE_SHARE_MAX;

        if is_reached && is_kept_to || age_s <= old_from_s {
            OldLifetime::Fixed { age_s: age_s as u64 }
        } else {
            OldLifetime::Exponential { mean_s: age_s - old_from_s }
        }
    }
}

impl Lifetimes {
    /// The age at which a version of `age_s` ends, at a quantile below 1 of its distribution. None: never.
    pub fn end_age_s(&self, age_s: u64, quantile: f64) -> Option<u64> {
        let hazard = self.hazard_before(age_s / DAY_S) - (1.0 - quantile).ln();

        let reached = self.young.partition_point(|ending| ending.hazard <= hazard);
        if let Some(ending) = self.young.get(reached) {
            return Some(ending.mean_age_s.max(age_s));
        }

        match self.old {
            OldLifetime::Unlimited => None,
            OldLifetime::Fixed { age_s: end_s } => {
                (age_s as f64 <= end_s as f64 * TOLERANCE).then_some(end_s.max(age_s))
            }
            OldLifetime::Exponential { mean_s } => {
                let left = hazard - self.hazard_before(u64::MAX);
                age_s.max(self.old_from_s).checked_add((left * mean_s) as u64)
            }
        }
    }

    fn hazard_before(&self, day: u64) -> f64 {
        let earlier = &self.young[..self.young.partition_point(|ending| ending.day < day)];
        earlier.last().map_or(0.0, |ending| ending.hazard)
    }

    fn surviving_share(&self, age_days: u64) -> f64 {
        (-self.hazard_before(age_days)).exp()
    }

    /// The versions from before the log that end while young, on an average one of some days of the log, as a share of
    /// those that begin in a day.
    fn young_share_ending(&self, days: &Range<u64>, time: LogTime) -> f64 {
        let becoming_old = self.surviving_share(u64::MAX);
        let ages = days.clone().map(|day| day.saturating_sub(time.days().start));
        let shares = ages.map(|age_days| self.surviving_share(age_days + 1) - becoming_old);

        shares.sum::<f64>() / (days.end - days.start) as f64
    }
}
