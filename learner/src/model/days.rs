//! Daily statistics of each group of similar keys, as inputs for read forecasts: how many objects it has, and how many
//! are read. Thousands of groups have hundreds of days each, so a day takes few bytes. A *burst* is a day on which one
//! object is read unusually often. A group is *crawled* on a day on which a large share of its objects is read.

use vaultaire_proto::prices::calendar::DAY_S;

use crate::model::by_group::ByGroup;

/// Values by day, in order. Days without one take no room.
#[derive(Debug, Default)]
struct ByDay<T>(Vec<(u32, T)>);

impl<T: Default> ByDay<T> {
    fn on(&mut self, day: u32) -> &mut T {
        let place = self.0.binary_search_by_key(&day, |(day, _)| *day).unwrap_or_else(|place| {
            if self.0.len() == self.0.capacity() {
                self.0.reserve_exact(self.0.len() / 8 + 1);
            }
            self.0.insert(place, (day, T::default()));
            place
        });
        &mut self.0[place].1
    }
}

fn day_of(at_s: u64) -> u32 {
    u32::try_from(at_s / DAY_S).unwrap_or(u32::MAX)
}

/// The changes in a group on one day.
#[derive(Clone, Copy, Debug, Default)]
struct Change {
    born: u32,
    gone: u32,
    read: u32,
}

/// The first two bursts of a group. A single burst says little about the other objects, and would
/// dominate their mean. Once there is another, bursts count in full.
#[derive(Debug, Default)]
struct Bursts(Vec<Burst>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Burst {
    day: u32,
    habit: usize,
    excess: Sent,
}

impl Bursts {
    fn add(&mut self, burst: Burst) {
        self.0.push(burst);
        self.0.sort_unstable();
        self.0.truncate(2);
    }

    /// The excess of the only burst before this day, if its object had this habit.
    fn only_before(&self, today: u32, habit: usize) -> Sent {
        match self.0[..self.0.partition_point(|burst| burst.day < today)] {
            [burst] if burst.habit == habit => burst.excess,
            _ => Sent::default(),
        }
    }
}

#[derive(Debug, Default)]
struct Counted {
    changes: ByDay<Change>,
    sent: ByDay<[Sent; HABITS]>,
    bursts: Bursts,
}

impl Counted {
    fn add(&mut self, other: &Self) {
        for (day, change) in &other.changes.0 {
            let own = self.changes.on(*day);
            own.born = own.born.saturating_add(change.born);
            own.gone = own.gone.saturating_add(change.gone);
            own.read = own.read.saturating_add(change.read);
        }
        other.sent.0.iter().for_each(|(day, sent)| add_sent(self.sent.on(*day), sent));

        for burst in &other.bursts.0 {
            self.bursts.add(*burst);
        }
    }
}

fn add_sent(own: &mut [Sent; HABITS], other: &[Sent; HABITS]) {
    own.iter_mut().zip(other).for_each(|(own, other)| *own = own.and(*other));
}

/// A group at the end of a day.
#[derive(Clone, Copy, Debug, Default)]
struct Until {
    day: u32,
    live: u32,
    /// Sums of all days. Only differences are used, so the first one may wrap around.
    born: u32,
    read: u64,
    /// Days since any object was read, and since the group was crawled, up to [`LONG_AGO_DAYS`].
    idle_days: u16,
    crawl_days: u16,
}

/// Counts what changes in each group, day by day.
#[derive(Debug)]
pub struct Counter {
    /// Sent bytes are needed only for forecasts, so all days before the first forecast are summed as one.
    sent_day_min: u32,
    groups: ByGroup<Counted>,
}

impl Counter {
    /// For forecasts from this time on.
    pub fn new(from_s: u64) -> Self {
        Self { sent_day_min: day_of(from_s).saturating_sub(1), groups: ByGroup::default() }
    }

    /// An object exists from this time on.
    pub fn born(&mut self, group: u32, at_s: u64) {
        self.of(group, at_s).born += 1;
    }

    pub fn gone(&mut self, group: u32, at_s: u64) {
        self.of(group, at_s).gone += 1;
    }

    /// An object is read on this day, after `days_before` earlier days with reads.
    pub fn read(&mut self, group: u32, at_s: u64, days_before: u64, sent: Sent) {
        self.of(group, at_s).read += 1;
        let day = self.groups.get_or_default(group).sent.on(day_of(at_s).max(self.sent_day_min));
        day[habit(days_before)] = day[habit(days_before)].and(sent);
    }

    /// Records that day as a burst, which exceeded the maximum of a usual day by `excess`.
    pub fn burst(&mut self, group: u32, at_s: u64, days_before: u64, excess: Sent) {
        let day = day_of(at_s).max(self.sent_day_min);
        let burst = Burst { day, habit: habit(days_before), excess };
        self.groups.get_or_default(group).bursts.add(burst);
    }

    fn of(&mut self, group: u32, at_s: u64) -> &mut Change {
        self.groups.get_or_default(group).changes.on(day_of(at_s))
    }

    pub fn merge(&mut self, other: &Self) {
        for (group, counted) in other.groups.iter() {
            self.groups.get_or_default(group).add(counted);
        }
    }

    /// Adds the changes in each group to the larger groups around it, too.
    pub fn roll_up(&mut self, parent: impl Fn(u32) -> Option<u32>) {
        self.groups.roll_up(parent, Counted::add);
    }
}

#[derive(Debug, Default)]
pub struct Days {
    groups: ByGroup<Summed>,
}

#[derive(Debug, Default)]
struct Summed {
    days: Vec<Until>,
    /// The totals at the end of each day.
    sent: ByDay<[Sent; HABITS]>,
    bursts: Bursts,
}

/// The statistics of a group at a midnight.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Glance {
    pub live: f32,
    /// Days with reads, summed over objects, per live object, within the last 1, 7, 30 and 90 days.
    pub read: [f32; 4],
    /// Days since any object was read, and since the group was crawled.
    pub idle_days: f32,
    pub crawl_days: f32,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Sent {
    /// Days with reads, summed over objects.
    pub days: u64,
    pub requests: u64,
    /// Sent bytes per byte of the object, in 1/256.
    pub sent_q8: u64,
}

impl Sent {
    fn and(self, other: Self) -> Self {
        Self {
            days: self.days + other.days,
            requests: self.requests + other.requests,
            sent_q8: self.sent_q8 + other.sent_q8,
        }
    }

    /// Subtracts another total. Each quantity saturates at zero.
    pub fn without(self, other: Self) -> Self {
        Self {
            days: self.days.saturating_sub(other.days),
            requests: self.requests.saturating_sub(other.requests),
            sent_q8: self.sent_q8.saturating_sub(other.sent_q8),
        }
    }
}

/// The number of habits: classes of objects by their number of earlier days with reads. They are counted separately,
/// because objects that are seldom read are also read less on each day with reads.
pub const HABITS: usize = 4;

/// The habit of an object by its earlier days with reads: none, one, two or three, and more.
pub fn habit(days_before: u64) -> usize {
    match days_before {
        0 => 0,
        1 => 1,
        2..=3 => 2,
        _ => 3,
    }
}

/// The periods for which recent reads are counted.
const BACK_DAYS: [u32; 4] = [1, 7, 30, 90];

/// The highest `idle_days` and `crawl_days`, also if there was no such day.
const LONG_AGO_DAYS: u16 = 540;

/// A group is crawled on a day if at least this share of its objects is read.
const CRAWLED: f32 = 0.3;

impl Days {
    pub fn new(counter: Counter) -> Self {
        Self { groups: counter.groups.map(Summed::of) }
    }

    /// Objects created between the days of two times, per live object.
    pub fn born(&self, group: u32, (from_s, to_s): (u64, u64)) -> f32 {
        let before = |at_s| self.before(group, at_s).last().copied().unwrap_or_default();
        let (from, to) = (before(from_s + DAY_S), before(to_s));
        let born = if from.day <= to.day { to.born.wrapping_sub(from.born) } else { 0 };
        born as f32 / to.live.max(1) as f32
    }

    /// The statistics at the last midnight up to this time.
    pub fn at(&self, group: u32, at_s: u64) -> Glance {
        let (today, known) = (day_of(at_s), self.before(group, at_s));
        let Some(last) = known.last() else { return Glance::default() };
        let live = last.live as f32;
        let before = |days: u32| {
            let place = known.partition_point(|until| until.day + days < today);
            place.checked_sub(1).map_or(0, |place| known[place].read)
        };
        let read = BACK_DAYS.map(|back| (last.read - before(back)) as f32 / live.max(1.0));
        let ago = |days| f32::from(later(days, today - 1 - last.day));
        Glance { live, read, idle_days: ago(last.idle_days), crawl_days: ago(last.crawl_days) }
    }

    /// Totals over all days with reads of objects that had this [`habit`] then, until the last midnight.
    pub fn sent(&self, group: u32, at_s: u64, habit: usize) -> Sent {
        let Some(summed) = self.groups.get(group) else { return Sent::default() };
        let days = &summed.sent.0;
        let known = &days[..days.partition_point(|(day, _)| *day < day_of(at_s))];

        let total = known.last().map(|(_, sent)| sent[habit]).unwrap_or_default();
        total.without(summed.bursts.only_before(day_of(at_s), habit))
    }

    fn before(&self, group: u32, at_s: u64) -> &[Until] {
        let days = self.groups.get(group).map_or(&[][..], |summed| &summed.days);
        &days[..days.partition_point(|until| until.day < day_of(at_s))]
    }
}

impl Summed {
    fn of(Counted { changes, mut sent, bursts }: Counted) -> Self {
        let mut until =
            Until { idle_days: LONG_AGO_DAYS, crawl_days: LONG_AGO_DAYS, ..Until::default() };
        let mut live = 0_i64;
        let days = changes.0.iter().map(|&(day, Change { born, gone, read })| {
            live += i64::from(born) - i64::from(gone);
            let live = u32::try_from(live.max(0)).unwrap_or(u32::MAX);
            let ago = |is_today, days| if is_today { 0 } else { later(days, day - until.day) };
            until = Until {
                day,
                live,
                born: until.born.wrapping_add(born),
                read: until.read + u64::from(read),
                idle_days: ago(read > 0, until.idle_days),
                crawl_days: ago(read as f32 >= CRAWLED * live.max(1) as f32, until.crawl_days),
            };
            until
        });
        let mut total = [Sent::default(); HABITS];
        for (_, of_day) in &mut sent.0 {
            add_sent(&mut total, of_day);
            *of_day = total;
        }
        Self { days: days.collect(), sent, bursts }
    }
}

fn later(days: u16, more: u32) -> u16 {
    days.saturating_add(u16::try_from(more).unwrap_or(u16::MAX)).min(LONG_AGO_DAYS)
}
