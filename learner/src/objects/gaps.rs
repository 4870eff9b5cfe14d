//! Collects, for the adaptive TTL policy, how long the objects of each prefix and size stay idle: the gaps between an
//! access and the next one, by length, as known at the beginning of each 30-day period. A gap that has not ended by
//! then counts with its length so far.

use std::collections::HashMap;

use vaultaire_proto::prices::calendar::DAY_S;

use crate::error::Error;
use crate::logs::access::LoggedOperation;
use crate::objects::history::Window;
use crate::objects::points::IDLE_DAYS;
use crate::objects::prefixes::PrefixGroups;
use crate::objects::source::{KnownObject, ObjectSource};

/// How often the statistics are updated.
pub const PERIOD_S: u64 = 30 * DAY_S;

/// The bounds of the size classes, in bytes.
const SIZES_MAX: [u64; 2] = [128 << 10, 8 << 20];

/// Objects of one size class in one prefix group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Group {
    /// A bucket, or one of its prefixes.
    pub prefix: u32,
    pub size: u8,
}

/// The properties by which gaps are counted together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Shape {
    /// The gap began with a read, not with a PUT.
    pub after_read: bool,
    /// The gap ended with a read. Otherwise it goes on, or the object ended.
    pub before_read: bool,
    /// How many of the idle ages it reached.
    pub length: u8,
}

/// Totals of gaps that are counted together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sum {
    pub count: u64,
    pub bytes: u128,
    pub seconds: u128,
}

impl Sum {
    fn add(&mut self, other: Self) {
        self.count += other.count;
        self.bytes += other.bytes;
        self.seconds += other.seconds;
    }
}

/// Gaps by group and period, as known at the beginning of the period.
type Counted = HashMap<(Group, u32), HashMap<Shape, Sum>>;

#[derive(Debug, Default)]
pub struct Gaps {
    /// Gaps that have ended, in the first period that begins after their end.
    ended: Counted,
    /// Gaps that go on, in each period that begins during them.
    lasting: Counted,
}

#[derive(Clone, Copy)]
struct Gap {
    /// The smallest group.
    prefix: u32,
    size_bytes: u64,
    from_s: u64,
    after_read: bool,
}

impl Group {
    pub fn of(prefix: u32, size_bytes: u64) -> Self {
        let size = SIZES_MAX.iter().filter(|max| size_bytes >= **max).count();
        Self { prefix, size: u8::try_from(size).unwrap_or(u8::MAX) }
    }
}

/// The period that contains a time.
pub fn period(window: Window, at_s: u64) -> u32 {
    u32::try_from(at_s.saturating_sub(window.from_s) / PERIOD_S).unwrap_or(u32::MAX)
}

impl Gaps {
    pub fn new(
        source: &dyn ObjectSource,
        window: Window,
        prefixes: &PrefixGroups,
    ) -> Result<Self, Error> {
        let mut gaps = Self::default();
        for share in 0..source.shares() {
            source.visit(share, window.until_s, &mut |object| {
                gaps.object(window, prefixes, &object);
                Ok(())
            })?;
        }
        Ok(gaps)
    }

    /// All that is known of a group when a period begins.
    pub fn known(&self, group: Group, period: u32) -> HashMap<Shape, Sum> {
        let mut known: HashMap<Shape, Sum> = HashMap::new();
        let ended = (0..=period).filter_map(|past| self.ended.get(&(group, past)));
        for (shape, sum) in ended.chain(self.lasting.get(&(group, period))).flatten() {
            known.entry(*shape).or_default().add(*sum);
        }
        known
    }

    pub fn groups(&self) -> impl Iterator<Item = Group> {
        let mut groups: Vec<Group> =
            self.ended.keys().chain(self.lasting.keys()).map(|(group, _)| *group).collect();
        groups.sort_unstable();
        groups.dedup();
        groups.into_iter()
    }

    fn object(&mut self, window: Window, prefixes: &PrefixGroups, object: &KnownObject<'_>) {
        let prefix = prefixes.of(object.name.bucket, object.name.key);
        let mut open: Option<Gap> = None;
        for access in object.accesses {
            let former = open.take();
            let is_read = access.operation == LoggedOperation::Get;
            if let Some(gap) = former {
                self.count(window, prefixes, gap, (access.at_s(), is_read));
            }
            let size_bytes = access.size_bytes().or(former.map(|gap| gap.size_bytes)).unwrap_or(0);
            if access.operation != LoggedOperation::Delete {
                open = Some(Gap { prefix, size_bytes, from_s: access.at_s(), after_read: is_read });
            }
        }
        if let Some(gap) = open {
            self.count(window, prefixes, gap, (u64::MAX, false));
        }
    }

    fn count(
        &mut self,
        window: Window,
        prefixes: &PrefixGroups,
        gap: Gap,
        (to_s, before_read): (u64, bool),
    ) {
        let add = |counted: &mut Counted, period: u32, length_s: u64, before_read: bool| {
            let shape = Shape { after_read: gap.after_read, before_read, length: length(length_s) };
            let one = Sum { count: 1, bytes: gap.size_bytes.into(), seconds: length_s.into() };
            for prefix in prefixes.around(gap.prefix) {
                let sums = counted.entry((Group::of(prefix, gap.size_bytes), period)).or_default();
                sums.entry(shape).or_default().add(one);
            }
        };
        let begins = |period: u32| window.from_s + u64::from(period) * PERIOD_S;
        // The gap goes on at the beginning of these periods.
        let mut next = period(window, gap.from_s) + u32::from(gap.from_s >= window.from_s);
        while begins(next) < to_s.min(window.until_s) {
            add(&mut self.lasting, next, begins(next) - gap.from_s, false);
            next += 1;
        }
        if to_s < window.until_s {
            add(&mut self.ended, next, to_s - gap.from_s, before_read);
        }
    }
}

fn length(length_s: u64) -> u8 {
    let lasted = IDLE_DAYS.iter().filter(|days| length_s >= **days * DAY_S).count();
    u8::try_from(lasted).unwrap_or(u8::MAX)
}
