//! Collects the statistics that read forecasts use, for every group of similar keys and every time, in one pass over
//! the objects of an access log.

use vaultaire_proto::prices::calendar::DAY_S;

use crate::error::Error;
use crate::model::days::{self, Days, Sent};
use crate::model::grid::Grid;
use crate::model::rates::counter::{self, Kind};
use crate::objects::history::{Life, Read, Window};
use crate::objects::points;
use crate::objects::prefixes::PrefixGroups;
use crate::objects::source::{self, ObjectSource};

/// A day on which one object has more whole reads is a burst. After that many, promotion has usually
/// ended the fees.
const USUAL_READS_MAX: u64 = 5;

/// Clients download large objects in ranges of about this size.
const RANGE_BYTES: u64 = 8 << 20;

#[derive(Debug)]
pub struct Statistics {
    pub grid: Grid,
    pub prefixes: PrefixGroups,
    pub days: Days,
    /// Decision points before the end of each step.
    points: Vec<u64>,
}

/// A day on which an object was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadDay {
    pub first_s: u64,
    pub last_s: u64,
    pub requests: u64,
    pub bytes: u64,
}

impl ReadDay {
    /// The days with reads, in order.
    pub fn of(reads: &[Read]) -> impl Iterator<Item = Self> {
        let of_a_day = reads.chunk_by(|one, next| one.at_s / DAY_S == next.at_s / DAY_S);
        of_a_day.map(|reads| Self {
            first_s: reads[0].at_s,
            last_s: reads[reads.len() - 1].at_s,
            requests: reads.iter().map(|read| u64::from(read.requests)).sum(),
            bytes: reads.iter().fold(0, |sum, read| sum.saturating_add(read.bytes)),
        })
    }

    fn sent(self, size_bytes: u64) -> Sent {
        Sent { days: 1, requests: self.requests, sent_q8: times_q8(self.bytes, size_bytes) }
    }

    /// How far this day exceeds a usual one. None: it is no burst.
    fn excess(self, size_bytes: u64) -> Option<Sent> {
        let ranges = size_bytes.div_ceil(RANGE_BYTES).max(1);
        let usual =
            Sent { days: 1, requests: USUAL_READS_MAX * ranges, sent_q8: USUAL_READS_MAX << 8 };

        Some(self.sent(size_bytes).without(usual)).filter(|excess| *excess != Sent::default())
    }
}

/// Sent bytes per byte of the object, in 1/256. Capped, as a log may contain wrong sizes.
pub fn times_q8(bytes: u64, size_bytes: u64) -> u64 {
    let times = (u128::from(bytes) << 8) / u128::from(size_bytes.max(1));
    u64::try_from(times).unwrap_or(u64::MAX).min(1 << 24)
}

impl Statistics {
    /// Also returns the counts that the rates of groups are made of.
    pub fn new(
        source: &dyn ObjectSource,
        window: Window,
    ) -> Result<(Self, counter::Counter), Error> {
        let grid = Grid::new(source.times_s().0, window);
        let prefixes = source.groups()?;
        let parent = |group| prefixes.parent(group);
        let count = |share| -> Result<Counters, Error> {
            let mut counters = Counters::new(grid, window);
            source.visit(share, window.until_s, &mut |object| {
                let group = prefixes.of(object.name.bucket, object.name.key);
                object.lives.iter().for_each(|life| counters.life(life, group));
                if source.is_ordered() { counters.rates.make_room(parent) } else { Ok(()) }
            })?;
            Ok(counters)
        };
        let parts = source::map_shares(source, count)?.into_iter();
        let mut all = parts.reduce(Counters::merged).unwrap_or_else(|| Counters::new(grid, window));
        all.rates.roll_up(parent);
        all.days.roll_up(parent);
        for step in 1..all.points.len() {
            all.points[step] += all.points[step - 1];
        }
        Ok((Self { grid, days: Days::new(all.days), prefixes, points: all.points }, all.rates))
    }

    pub fn points_before(&self, step: usize) -> u64 {
        step.checked_sub(1).map_or(0, |before| self.points[before])
    }
}

struct Counters {
    grid: Grid,
    rates: counter::Counter,
    days: days::Counter,
    points: Vec<u64>,
}

impl Counters {
    fn new(grid: Grid, window: Window) -> Self {
        let (rates, days) = (counter::Counter::new(grid), days::Counter::new(window.from_s));
        Self { grid, rates, days, points: vec![0; grid.steps()] }
    }

    fn merged(mut self, other: Self) -> Self {
        self.rates.merge(other.rates);
        self.days.merge(&other.days);
        self.points.iter_mut().zip(other.points).for_each(|(own, theirs)| *own += theirs);
        self
    }

    /// Counts a life in the smallest group of its object.
    fn life(&mut self, life: &Life, group: u32) {
        let ended = life.until_s < self.grid.until_s;
        let seen_s = life.seen_s;
        self.days.born(group, seen_s);
        let points = points::of(life).into_iter().map(|point| point.at_s);
        for at_s in points.chain([seen_s]).filter(|at_s| *at_s >= seen_s) {
            self.points[self.grid.step(at_s)] += 1;
        }
        // The time before the log shows the object is not counted.
        let created_s = life.from_s;
        let (mut kind, mut since_s, mut from_s) = (Kind::ReadAfterPut, created_s, seen_s);
        let mut lasted = |kind, since_s, from_to_s: (u64, u64), happened| {
            // The first access to an older object is not counted, as the time before it is unknown.
            if from_to_s.0 < from_to_s.1 || life.is_new {
                self.rates.lasted(group, kind, since_s, from_to_s, happened);
            }
        };
        for day in ReadDay::of(&life.reads) {
            lasted(kind, since_s, (from_s, day.first_s), true);
            lasted(Kind::ReadByAge, created_s, (from_s, day.first_s), true);
            (kind, since_s, from_s) = (Kind::ReadAfterRead, day.last_s, day.last_s);
        }
        lasted(kind, since_s, (from_s, life.until_s), false);
        lasted(Kind::ReadByAge, created_s, (from_s, life.until_s), false);
        lasted(Kind::EndByAge, created_s, (seen_s, life.until_s), ended);
        for (before, day) in ReadDay::of(&life.reads).enumerate() {
            self.days.read(group, day.first_s, before as u64, day.sent(life.size_bytes));
            if let Some(excess) = day.excess(life.size_bytes) {
                self.days.burst(group, day.first_s, before as u64, excess);
            }
        }
        if ended {
            self.days.gone(group, life.until_s);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::objects::source::LoggedObjects;
    use crate::traces::options::START_S;

    /// The totals of a folder in which each object of 4 MiB is read so many times on one day.
    fn totals_after(objects: u64, reads: u64) -> Sent {
        let line = |at_s: u64, operation: &str| -> String {
            (0..objects).map(|key| format!("{at_s},b,k{key},{operation},4194304,\n")).collect()
        };
        let mut lines = line(START_S, "PUT");
        for read in 0..reads {
            lines += &line(START_S + 17 * DAY_S + 60 * read, "GET");
        }

        let log = crate::tests::read(&lines);
        let now_s = START_S + 18 * DAY_S;
        let window = Window { from_s: now_s, until_s: now_s };
        let (statistics, _) = Statistics::new(&LoggedObjects::new(&log, 1), window).unwrap();
        statistics.days.sent(statistics.prefixes.of(0, "k0"), now_s, days::habit(0))
    }

    #[test]
    fn a_burst_adds_only_a_few_reads_to_the_forecast_for_unread_objects() {
        assert_eq!(totals_after(1, 2), Sent { days: 1, requests: 2, sent_q8: 2 << 8 });
        assert_eq!(totals_after(1, 1000), Sent { days: 1, requests: 5, sent_q8: 5 << 8 });
    }

    #[test]
    fn repeated_bursts_count_in_full() {
        assert_eq!(totals_after(2, 100), Sent { days: 2, requests: 200, sent_q8: 200 << 8 });
    }

    #[test]
    fn a_download_in_ranges_is_no_burst() {
        let day = ReadDay { first_s: 0, last_s: 0, requests: 128, bytes: 1 << 30 };
        assert_eq!(day.excess(1 << 30), None);
    }
}
