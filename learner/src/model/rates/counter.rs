//! Counts reads and deletions, and the time in which they could have happened, for each group of similar keys and each
//! ten-day step. `rates` turns the counts into hazard rates. Thousands of groups over a long log do not fit into
//! memory, so if objects arrive in key order, the counts of finished groups are written to a temporary file.

use std::collections::HashMap;
use std::io::{self, Read};

use vaultaire_proto::prices::calendar::DAY_S;

use crate::error::Error;
use crate::model::by_group::ByGroup;
use crate::model::grid::Grid;
use crate::spill::Record;
use crate::spill::fields::{read_number, write_number};
use crate::spill::file::Writer;
use crate::spill::spool::Spool;

/// The bounds of the durations: those of a forecast's spans, except 30 days, and days around common
/// expiry times.
pub(super) const EDGES_DAYS: [u64; LENGTHS] = [
    0, 1, 2, 3, 4, 5, 6, 7, 8, 10, 14, 16, 21, 28, 31, 35, 45, 60, 75, 90, 93, 120, 180, 270, 365,
    540,
];
pub(super) const LENGTHS: usize = 26;

/// Counts of so many steps and groups are kept in memory, which is 40 MiB.
const CELLS_MAX: usize = if cfg!(test) { 256 } else { 32 << 10 };

/// The maximum number of spills. Afterwards counts stay in memory, since recurring groups would make the file grow with
/// the objects.
const SHELVINGS_MAX: usize = 32;

/// An event, and what its duration is measured from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The first read after a PUT.
    ReadAfterPut,
    /// The first read on a later day than the last one.
    ReadAfterRead,
    /// Any day with reads, by age.
    ReadByAge,
    /// A DELETE or an overwriting PUT, by age.
    EndByAge,
}

pub(super) const KINDS: usize = 4;

/// What was counted in one step.
#[derive(Clone, Debug, Default)]
pub(super) struct Counted {
    pub events: [[u32; LENGTHS]; KINDS],
    pub seconds: [[u64; LENGTHS]; KINDS],
    /// The days of the step with events, one bit each.
    pub days: [u16; KINDS],
    /// The days on which an event could have happened to some object, one bit each.
    pub watched: [u16; KINDS],
}

/// None: nothing was counted in the step.
pub(super) type Steps = Vec<Option<Box<Counted>>>;

/// Counts the events of each group, step by step.
#[derive(Debug)]
pub struct Counter {
    pub(super) grid: Grid,
    groups: ByGroup<Steps>,
    cells: usize,
    /// The spilled counts of each group, which include those of its subgroups.
    shelved: HashMap<u32, Vec<Spool<Shelved>>>,
    shelvings: usize,
}

impl Counter {
    pub fn new(grid: Grid) -> Self {
        Self { grid, groups: ByGroup::default(), cells: 0, shelved: HashMap::new(), shelvings: 0 }
    }

    /// Counts the time in which an event could have happened to an object of this group, and the
    /// event, if it happened at the end of that time.
    pub fn lasted(
        &mut self,
        group: u32,
        kind: Kind,
        since_s: u64,
        from_to_s: (u64, u64),
        happened: bool,
    ) {
        let grid = self.grid;
        let (from_s, to_s) = (from_to_s.0, from_to_s.1.min(grid.until_s));
        let mut now = from_s;
        while now < to_s {
            let step = grid.step(now);
            let length = length(now - since_s);
            let edge = EDGES_DAYS.get(length + 1).map_or(u64::MAX, |days| since_s + days * DAY_S);
            let next = to_s.min(edge).min(grid.begins(step + 1));
            let day = |at_s: u64| (at_s - grid.begins(step)) / DAY_S;
            let counted = self.of(group, step);
            counted.seconds[kind as usize][length] += next - now;
            counted.watched[kind as usize] |= (2 << day(next - 1)) - (1 << day(now));
            now = next;
        }
        if happened && from_to_s.1 < grid.until_s {
            let (step, length) = (grid.step(to_s), length((to_s - since_s).saturating_sub(1)));
            let day = to_s.saturating_sub(grid.begins(step)) / DAY_S;
            let counted = self.of(group, step);
            counted.events[kind as usize][length] += 1;
            counted.days[kind as usize] |= 1 << day;
        }
    }

    fn of(&mut self, group: u32, step: usize) -> &mut Counted {
        let steps = self.groups.get_or_default(group);
        self.cells += usize::from(steps.get(step).is_none_or(Option::is_none));
        counted_in(steps, step)
    }

    pub fn merge(&mut self, other: Self) {
        for (group, steps) in other.groups.iter() {
            add(self.groups.get_or_default(group), steps);
        }
        for (group, shelved) in other.shelved {
            self.shelved.entry(group).or_default().extend(shelved);
        }
    }

    /// Moves the counts to a file if they are too many.
    pub fn make_room(&mut self, parent: impl Fn(u32) -> Option<u32>) -> Result<(), Error> {
        if self.cells < CELLS_MAX || self.shelvings >= SHELVINGS_MAX {
            return Ok(());
        }
        self.roll_up(parent);
        let (groups, mut writer) = (std::mem::take(&mut self.groups), Writer::new()?);
        for (group, steps) in groups.into_groups().filter(|(_, steps)| !steps.is_empty()) {
            let begins = writer.position();
            writer.write(&Shelved(steps))?;
            let piece = Spool::within(&writer.file, begins..writer.position());
            self.shelved.entry(group).or_default().push(piece);
        }
        (self.cells, self.shelvings) = (0, self.shelvings + 1);
        writer.flush().map(drop)
    }

    /// The groups in which something was counted, in order.
    pub(super) fn groups(&self) -> Vec<u32> {
        let counted = self.groups.iter().filter(|(_, steps)| !steps.is_empty());
        let mut all: Vec<u32> =
            counted.map(|(group, _)| group).chain(self.shelved.keys().copied()).collect();
        all.sort_unstable();
        all.dedup();
        all
    }

    /// Takes all counts of a group out.
    pub(super) fn take(&mut self, group: u32) -> Result<Steps, Error> {
        let mut steps = std::mem::take(self.groups.get_or_default(group));
        for piece in self.shelved.remove(&group).iter().flatten().flat_map(Spool::records) {
            add(&mut steps, &piece?.0);
        }
        Ok(steps)
    }

    /// Also adds the counts of each group to the larger groups around it.
    pub fn roll_up(&mut self, parent: impl Fn(u32) -> Option<u32>) {
        self.groups.roll_up(parent, add);
    }
}

fn counted_in(steps: &mut Steps, step: usize) -> &mut Counted {
    if steps.len() <= step {
        steps.resize(step + 1, None);
    }
    steps[step].get_or_insert_default()
}

fn add(steps: &mut Steps, others: &Steps) {
    for (step, other) in others.iter().enumerate() {
        let Some(other) = other else { continue };
        let own = counted_in(steps, step);
        for kind in 0..KINDS {
            own.days[kind] |= other.days[kind];
            own.watched[kind] |= other.watched[kind];
            for length in 0..LENGTHS {
                own.events[kind][length] += other.events[kind][length];
                own.seconds[kind][length] += other.seconds[kind][length];
            }
        }
    }
}

fn length(seconds: u64) -> usize {
    EDGES_DAYS.partition_point(|days| days * DAY_S <= seconds) - 1
}

#[derive(Debug)]
struct Shelved(Steps);

impl Record for Shelved {
    type Key = ();

    fn key(&self) {}

    fn write(&self, out: &mut Vec<u8>) {
        write_number(out, self.0.len() as u64);
        for step in &self.0 {
            write_number(out, step.is_some().into());
            let Some(Counted { events, seconds, days, watched }) = step.as_deref() else {
                continue;
            };
            events.as_flattened().iter().for_each(|count| write_number(out, (*count).into()));
            seconds.as_flattened().iter().for_each(|sum| write_number(out, *sum));
            days.iter().chain(watched).for_each(|bits| write_number(out, (*bits).into()));
        }
    }

    fn read(from: &mut impl Read) -> io::Result<Self> {
        let mut steps: Steps = vec![None; read_number(from)?];
        for step in &mut steps {
            if read_number::<u8>(from)? == 1 {
                let Counted { events, seconds, days, watched } = &mut **step.insert(Box::default());
                fill(events.as_flattened_mut(), from)?;
                fill(seconds.as_flattened_mut(), from)?;
                fill(days, from)?;
                fill(watched, from)?;
            }
        }
        Ok(Self(steps))
    }
}

fn fill<N: TryFrom<u64>>(numbers: &mut [N], from: &mut impl Read) -> io::Result<()> {
    numbers.iter_mut().try_for_each(|number| read_number(from).map(|read| *number = read))
}
