//! Collects the tiering decisions of all simulation threads and sorts them by time, with a bounded number in memory.

use std::io::{self, Read, Write};
use std::sync::{Mutex, PoisonError};

use crate::error::Error;
use crate::logs::Renewal;
use crate::objects::history::TierStep;
use crate::planner::record::Record as PlanRecord;
use crate::spill::sorter::{Sorted, Sorter};
use crate::spill::{Record, read_array};

/// Marks the renewal of a restored copy in a temporary file, in the field where a move has its old tier.
const RENEWAL: u64 = u64::MAX;

/// What a policy does with an object. The decisions of a policy determine its whole bill.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    pub object: u32,
    pub policy: usize,
    pub kind: DecisionKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecisionKind {
    Move(TierMove),
    Renewal(Renewal),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TierMove {
    /// The tier that the object leaves. None: it was created.
    pub from: Option<usize>,
    pub step: TierStep,
}

impl Decision {
    pub fn at_s(&self) -> u64 {
        match self.kind {
            DecisionKind::Move(moved) => moved.step.at_s,
            DecisionKind::Renewal(renewal) => renewal.at_s,
        }
    }

    pub fn as_move(&self) -> Option<TierMove> {
        match self.kind {
            DecisionKind::Move(moved) => Some(moved),
            DecisionKind::Renewal(_) => None,
        }
    }
}

/// Which decisions to keep besides the bills.
#[derive(Clone, Copy, Default)]
pub struct RecordingOptions<'a> {
    /// Keep every decision, for a table.
    pub decisions: bool,
    /// Receives one JSON line for each planned decision, in no particular order.
    pub records: Option<&'a Mutex<dyn Write + Send>>,
}

#[derive(Default)]
pub struct DecisionBatch {
    pub decisions: Vec<Decision>,
    pub records: Vec<PlanRecord>,
}

/// Receives the decisions of all threads.
pub struct DecisionLog<'a> {
    pub keep: RecordingOptions<'a>,
    decisions: Mutex<Sorter<Decision>>,
}

impl<'a> DecisionLog<'a> {
    /// At most `in_memory_max` decisions are held in memory.
    pub fn new(keep: RecordingOptions<'a>, in_memory_max: usize) -> Self {
        Self { keep, decisions: Mutex::new(Sorter::new(in_memory_max)) }
    }

    /// The decisions about one object in one second must arrive in the order in which they are made.
    pub fn add(&self, batch: DecisionBatch) -> Result<(), Error> {
        let mut sorter = self.decisions.lock().unwrap_or_else(PoisonError::into_inner);
        batch.decisions.into_iter().try_for_each(|decision| sorter.push(decision))?;
        drop(sorter);
        self.keep.records.map_or(Ok(()), |out| write_records(out, &batch.records))
    }

    pub fn finish(self) -> Result<Sorted<Decision>, Error> {
        self.decisions.into_inner().unwrap_or_else(PoisonError::into_inner).finish()
    }
}

fn write_records(out: &Mutex<dyn Write + Send>, records: &[PlanRecord]) -> Result<(), Error> {
    let mut lines = Vec::new();
    for record in records {
        serde_json::to_writer(&mut lines, record)
            .map_err(|error| Error::Unwritten { source: error.into() })?;
        lines.push(b'\n');
    }
    let mut out = out.lock().unwrap_or_else(PoisonError::into_inner);
    out.write_all(&lines).map_err(|source| Error::Unwritten { source })
}

impl Record for Decision {
    type Key = (u64, u32, usize);

    fn key(&self) -> Self::Key {
        (self.at_s(), self.object, self.policy)
    }

    fn write(&self, out: &mut Vec<u8>) {
        out.extend(self.at_s().to_le_bytes());
        out.extend(self.object.to_le_bytes());
        let (from, to) = match self.kind {
            // Zero means that there was no tier.
            DecisionKind::Move(TierMove { from, step }) => {
                (from.map_or(0, |tier| tier as u64 + 1), step.tier as u64)
            }
            DecisionKind::Renewal(renewal) => (RENEWAL, renewal.until_s),
        };
        [self.policy as u64, from, to]
            .into_iter()
            .for_each(|number| out.extend(number.to_le_bytes()));
    }

    fn read(from: &mut impl Read) -> io::Result<Self> {
        let at_s = u64::from_le_bytes(read_array(from)?);
        let object = u32::from_le_bytes(read_array(from)?);
        let mut number = || read_array(from).map(u64::from_le_bytes);
        let index = |number: u64| usize::try_from(number).map_err(io::Error::other);
        let policy = index(number()?)?;
        let kind = match (number()?, number()?) {
            (RENEWAL, until_s) => DecisionKind::Renewal(Renewal { at_s, until_s }),
            (from, to) => DecisionKind::Move(TierMove {
                from: index(from)?.checked_sub(1),
                step: TierStep { at_s, tier: index(to)? },
            }),
        };
        Ok(Self { object, policy, kind })
    }
}
