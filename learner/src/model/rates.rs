//! Estimates the read and deletion rates of each group of similar keys, as a function of the time that an object has
//! gone without the event: for each duration, the events divided by the time in which they could have happened (a
//! piecewise exponential hazard; Friedman, "Piecewise exponential models for survival data with covariates", 1982). A
//! gap that has not ended counts for as long as it is known to have lasted.
//!
//! The rates in a ten-day step come from earlier events, and older data weighs less. With little data, the rates of a
//! group are close to those of the next larger one, up to the bucket and all buckets together. A group that was less
//! active than its parent is expected to stay so, also for durations that none of its objects has reached.

pub mod counter;

use std::collections::HashMap;
use std::rc::Rc;

use vaultaire_proto::prices::calendar::DAY_S;

use crate::error::Error;
use crate::model::rates::counter::{Counted, Counter, EDGES_DAYS, KINDS, Kind, LENGTHS};
use crate::objects::hazards::{BOUNDS_DAYS, SPANS};

/// The weight of data that is ten days older.
const FADES: f64 = 0.9;

/// The rate of the larger group weighs as much as this many days of one object, times the number of
/// objects to which events happen together. (A data set is read as a whole: a hundred parts that
/// were left alone for a week say no more than one does. But in a group of three objects, no more
/// than three are read together, however busy the rest of the bucket is.)
const DOUBT_DAYS: f64 = 20.0;

/// The prior for a group's activity relative to its parent: it counts as average for this many events, times the number
/// of objects to which they happen together. (Chosen on generated logs, seeds 101 and 102.)
const LEVEL_DOUBT: f64 = 0.5;

/// Without data, the rate of a duration is that of the one before it, times this.
const LONGER: f64 = 0.7;

/// Before the first duration, one event in this many days is assumed.
const SELDOM_DAYS: f64 = 100.0;

/// For one group and step: the expected number of events up to each edge, for each kind.
#[derive(Clone, Copy, Debug)]
pub struct CumulativeHazards([[f32; LENGTHS]; KINDS]);

#[derive(Debug)]
pub struct Rates {
    /// Nothing is kept of earlier steps.
    first_step: usize,
    /// By step. `None` stands for all buckets together.
    groups: HashMap<Option<u32>, Vec<CumulativeHazards>>,
}

/// The totals of one group when a step begins.
#[derive(Clone, Copy, Debug, Default)]
struct Sums {
    /// Events, and observed days summed over objects.
    lengths: [[(f64, f64); LENGTHS]; KINDS],
    /// Days on which there were events.
    days: [f64; KINDS],
    /// Days on which there were objects.
    watched: [f64; KINDS],
}

impl Rates {
    /// `parent` returns the next larger group. None: the group is a bucket.
    ///
    /// All steps of thousands of groups would take hundreds of megabytes, and only samples need the
    /// early ones. So `each` sees them once, a group at a time, and last those of all buckets together.
    pub fn new(
        mut counter: Counter,
        parent: impl Fn(u32) -> Option<u32>,
        first_step: usize,
        mut each: impl FnMut(Option<u32>, &[CumulativeHazards]),
    ) -> Result<Self, Error> {
        let (steps, mut groups) = (counter.grid.steps(), HashMap::new());
        let mut keep = |group, rates: &[GroupRates]| {
            let hazards: Vec<CumulativeHazards> = rates.iter().map(until_edges).collect();
            each(group, &hazards);
            groups.insert(group, hazards[first_step..].to_vec());
        };
        let mut within: HashMap<Option<u32>, Vec<u32>> = HashMap::new();
        for group in counter.groups() {
            within.entry(parent(group)).or_default().push(group);
        }
        let mut everything = vec![Sums::default(); steps];
        // In the order of their numbers, because floating-point sums depend on it.
        let mut buckets = Vec::new();
        for bucket in within.remove(&None).unwrap_or_default() {
            let counted = counter.take(bucket)?;
            let sums = faded(&counted, steps);
            everything.iter_mut().zip(&sums).for_each(|(all, own)| all.add(own));
            buckets.push((bucket, counted));
        }
        let general: Rc<Vec<GroupRates>> = Rc::new(everything.iter().map(in_general).collect());
        // The rates of a group depend on those of the group around it.
        let open =
            buckets.into_iter().map(|(bucket, counted)| (bucket, Some(counted), general.clone()));
        let mut open: Vec<_> = open.collect();
        while let Some((group, taken, around)) = open.pop() {
            let sums = faded(&taken.map_or_else(|| counter.take(group), Ok)?, steps);
            let own: Vec<GroupRates> =
                around.iter().zip(&sums).map(|(around, sums)| doubted(around, sums)).collect();
            keep(Some(group), &own);
            let (own, smaller) = (Rc::new(own), within.remove(&Some(group)).unwrap_or_default());
            open.extend(smaller.into_iter().map(|smaller| (smaller, None, own.clone())));
        }
        keep(None, &general);
        Ok(Self { first_step, groups })
    }

    /// A group in which nothing was counted has those of all buckets.
    pub fn at(&self, group: u32, step: usize) -> &CumulativeHazards {
        let steps = self.groups.get(&Some(group)).or_else(|| self.groups.get(&None));
        let known = steps.and_then(|steps| steps.get(step.checked_sub(self.first_step)?));
        known.unwrap_or(&CumulativeHazards([[0.0; LENGTHS]; KINDS]))
    }
}

impl CumulativeHazards {
    /// The chance of an event in each span from now on, if its duration so far is `seconds`.
    pub fn chances(&self, kind: Kind, seconds: u64) -> [f32; SPANS] {
        let known = &self.0[kind as usize];
        let days = seconds as f32 / DAY_S as f32;
        let bounds = BOUNDS_DAYS.map(|bound| until(known, days + bound as f32));
        std::array::from_fn(|span| 1.0 - (bounds[span] - bounds[span + 1]).exp())
    }
}

/// The expected number of events up to a duration.
fn until(known: &[f32; LENGTHS], days: f32) -> f32 {
    let place = EDGES_DAYS.partition_point(|edge| *edge as f32 <= days).clamp(1, LENGTHS - 1) - 1;
    let (from, to) = (EDGES_DAYS[place] as f32, EDGES_DAYS[place + 1] as f32);
    known[place] + (known[place + 1] - known[place]) * (days - from) / (to - from)
}

/// The totals before each step, older ones with less weight.
fn faded(counted: &[Option<Box<Counted>>], steps: usize) -> Vec<Sums> {
    let mut sums = Sums::default();
    let mut each = Vec::with_capacity(steps);
    for step in 0..steps {
        each.push(sums);
        sums.fade();
        if let Some(counted) = counted.get(step).and_then(Option::as_ref) {
            sums.count(counted);
        }
    }
    each
}

impl Sums {
    fn fade(&mut self) {
        for row in self.lengths.iter_mut().flatten() {
            *row = (row.0 * FADES, row.1 * FADES);
        }
        self.days.iter_mut().chain(&mut self.watched).for_each(|days| *days *= FADES);
    }

    fn count(&mut self, counted: &Counted) {
        for (kind, sums) in self.lengths.iter_mut().enumerate() {
            for (length, (events, days)) in sums.iter_mut().enumerate() {
                *events += f64::from(counted.events[kind][length]);
                *days += counted.seconds[kind][length] as f64 / DAY_S as f64;
            }
            self.days[kind] += f64::from(counted.days[kind].count_ones());
            self.watched[kind] += f64::from(counted.watched[kind].count_ones());
        }
    }

    fn add(&mut self, other: &Self) {
        for (to, from) in self.lengths.iter_mut().flatten().zip(other.lengths.iter().flatten()) {
            *to = (to.0 + from.0, to.1 + from.1);
        }
        self.days.iter_mut().zip(other.days).for_each(|(own, theirs)| *own += theirs);
        self.watched.iter_mut().zip(other.watched).for_each(|(own, theirs)| *own += theirs);
    }
}

/// The event rates of a group.
#[derive(Clone, Debug)]
struct GroupRates {
    /// Events per day and object, for each duration.
    rates: [[f64; LENGTHS]; KINDS],
    /// The number of objects to which events happen on the same day.
    together: [f64; KINDS],
}

/// The rates of all buckets together.
fn in_general(sums: &Sums) -> GroupRates {
    let together = together([1.0; KINDS], sums);
    let rates = std::array::from_fn(|kind| {
        let mut before = 1.0 / SELDOM_DAYS;
        sums.lengths[kind].map(|sums| {
            before = doubt(before * LONGER, sums, together[kind]);
            before
        })
    });
    GroupRates { rates, together }
}

/// The rates of a group, smoothed towards those of its parent.
fn doubted(around: &GroupRates, sums: &Sums) -> GroupRates {
    let together = together(around.together, sums);
    let levels: [f64; KINDS] = std::array::from_fn(|kind| {
        level(&around.rates[kind], &sums.lengths[kind], LEVEL_DOUBT * together[kind])
    });
    let rate = |kind: usize, length: usize| {
        let expected = around.rates[kind][length] * levels[kind];
        doubt(expected, sums.lengths[kind][length], together[kind])
    };
    let rates = std::array::from_fn(|kind| std::array::from_fn(|length| rate(kind, length)));
    GroupRates { rates, together }
}

/// The events of a group, divided by the number that its parent's rates predict.
fn level(around: &[f64; LENGTHS], sums: &[(f64, f64); LENGTHS], doubt: f64) -> f64 {
    let events: f64 = sums.iter().map(|(events, _)| events).sum();
    let expected: f64 = sums.iter().zip(around).map(|((_, days), rate)| days * rate).sum();
    (events + doubt) / (expected + doubt)
}

/// Events per day with events. The value of the larger group counts as one more such day, but no
/// more than the group has objects.
fn together(around: [f64; KINDS], sums: &Sums) -> [f64; KINDS] {
    std::array::from_fn(|kind| {
        let events: f64 = sums.lengths[kind].iter().map(|(events, _)| events).sum();
        let days: f64 = sums.lengths[kind].iter().map(|(_, days)| days).sum();
        let objects = days / sums.watched[kind].max(1.0);
        ((events + around[kind].min(objects)) / (sums.days[kind] + 1.0)).max(1.0)
    })
}

fn doubt(rate: f64, (events, days): (f64, f64), together: f64) -> f64 {
    let doubt = DOUBT_DAYS * together;
    (events + rate * doubt) / (days + doubt)
}

fn until_edges(often: &GroupRates) -> CumulativeHazards {
    CumulativeHazards(often.rates.map(|rates| {
        let mut sum = 0.0;
        std::array::from_fn(|length| {
            let until = sum as f32;
            let next = EDGES_DAYS.get(length + 1).map_or(0, |next| next - EDGES_DAYS[length]);
            sum += rates[length] * next as f64;
            until
        })
    }))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;
    use crate::model::grid::Grid;
    use crate::objects::history::Window;

    const DAYS: u64 = 60;

    /// The chance that an object is read within a week if `left_alone` objects of its group were
    /// not read for ten days, and `at_once` others in the bucket are read together each day.
    fn chance(at_once: u64, left_alone: u64) -> f32 {
        let (bucket, group) = (0, 1);
        let grid = Grid::new(0, Window { from_s: 0, until_s: (DAYS + 10) * DAY_S });
        let mut counter = Counter::new(grid);
        for day in (0..DAYS).flat_map(|day| (0..at_once).map(move |_| day)) {
            counter.lasted(bucket, Kind::ReadAfterPut, 0, (0, day * DAY_S + 1), true);
        }
        let (from_s, to_s) = ((DAYS - 10) * DAY_S, DAYS * DAY_S);
        for _ in 0..left_alone {
            counter.lasted(group, Kind::ReadAfterPut, from_s, (from_s, to_s), false);
        }
        let parent = |own| (own == group).then_some(bucket);
        counter.roll_up(parent);
        let rates = Rates::new(counter, parent, 0, |_, _| ()).unwrap();
        let spans = rates.at(group, grid.step(to_s)).chances(Kind::ReadAfterPut, 0);
        1.0 - spans[..3].iter().map(|chance| 1.0 - chance).product::<f32>()
    }

    #[test]
    fn parts_that_are_read_at_once_say_no_more_than_one() {
        assert!(chance(1, 1) > 0.05, "{}", chance(1, 1));
        assert!(chance(1, 100) < chance(1, 1) / 3.0, "{} {}", chance(1, 100), chance(1, 1));
        assert!(chance(100, 100) > chance(100, 1) * 0.8, "{} {}", chance(100, 100), chance(100, 1));
    }

    /// Objects of a bucket are read after five or fifteen days. Those of a group were not read
    /// after five, so fewer of them will be after fifteen.
    #[test]
    fn a_group_that_is_left_alone_is_expected_to_stay_so() {
        let (bucket, group) = (0, 1);
        let grid = Grid::new(0, Window { from_s: 0, until_s: (DAYS + 10) * DAY_S });
        let mut counter = Counter::new(grid);
        for day in 0..40 {
            let (put_s, read_s) = (day * DAY_S, (day + 5 + day % 2 * 10) * DAY_S);
            counter.lasted(bucket, Kind::ReadAfterPut, put_s, (put_s, read_s), true);
        }
        let (put_s, now_s) = ((DAYS - 10) * DAY_S, DAYS * DAY_S);
        for _ in 0..20 {
            counter.lasted(group, Kind::ReadAfterPut, put_s, (put_s, now_s), false);
        }
        let parent = |own| (own == group).then_some(bucket);
        counter.roll_up(parent);
        let rates = Rates::new(counter, parent, 0, |_, _| ()).unwrap();
        let soon = |group| {
            let spans = rates.at(group, grid.step(now_s)).chances(Kind::ReadAfterPut, 10 * DAY_S);
            1.0 - spans[..3].iter().map(|chance| 1.0 - chance).product::<f32>()
        };
        assert!(soon(bucket) > 0.2, "{}", soon(bucket));
        assert!(soon(group) < soon(bucket) / 2.0, "{} {}", soon(group), soon(bucket));
    }
}
