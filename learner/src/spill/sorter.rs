//! Sorts more records than fit into memory. Full buffers are sorted and written as runs, which are
//! merged in the end. The sort is stable, so the result does not depend on the size of the memory.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::ops::Range;
use std::sync::Arc;
use std::vec;

use crate::error::Error;
use crate::spill::Record;
use crate::spill::file::{EncryptedFile, Reader, Writer};

/// The most runs to merge at once, as each needs a buffer. Further runs are merged before.
pub const RUNS_MAX: usize = 256;

#[derive(Debug)]
pub struct Sorter<R> {
    /// How many records are held in memory. Sorting them takes half as much again.
    in_memory_max: usize,
    /// Records that are not in a run yet.
    recent: Vec<R>,
    /// None: all records are in memory.
    spilled: Option<Runs>,
}

/// Sorted runs in one file, the oldest first.
#[derive(Debug)]
struct Runs {
    writer: Writer,
    runs: Vec<Range<u64>>,
}

impl<R: Record> Sorter<R> {
    /// `in_memory_max` is at least one.
    pub fn new(in_memory_max: usize) -> Self {
        Self { in_memory_max: in_memory_max.max(1), recent: Vec::new(), spilled: None }
    }

    pub fn push(&mut self, record: R) -> Result<(), Error> {
        if self.recent.len() >= self.in_memory_max {
            self.spill()?;
        }
        self.recent.push(record);
        Ok(())
    }

    /// All records in order.
    pub fn finish(mut self) -> Result<Sorted<R>, Error> {
        if self.spilled.is_some() {
            self.spill()?;
        }
        match self.spilled {
            Some(runs) => Merge::new(&runs.writer.file, &runs.runs).map(Sorted::Spilled),
            None => {
                self.recent.sort_by(Record::order);
                Ok(Sorted::Memory(self.recent.into_iter()))
            }
        }
    }

    fn spill(&mut self) -> Result<(), Error> {
        let mut runs = match self.spilled.take() {
            Some(runs) if runs.runs.len() >= RUNS_MAX => runs.merge_all::<R>()?,
            Some(runs) => runs,
            None => Runs { writer: Writer::new()?, runs: Vec::new() },
        };
        self.recent.sort_by(Record::order);
        runs.add(self.recent.drain(..).map(Ok))?;
        self.spilled = Some(runs);
        Ok(())
    }
}

impl Runs {
    fn add<R: Record>(&mut self, run: impl Iterator<Item = Result<R, Error>>) -> Result<(), Error> {
        let begins = self.writer.position();
        for record in run {
            self.writer.write(&record?)?;
        }
        self.runs.push(begins..self.writer.flush()?);
        Ok(())
    }

    /// Merges all runs into one, in a new file.
    fn merge_all<R: Record>(self) -> Result<Self, Error> {
        let mut merged = Self { writer: Writer::new()?, runs: Vec::new() };
        merged.add(Merge::<R>::new(&self.writer.file, &self.runs)?)?;
        Ok(merged)
    }
}

/// All records in order.
#[derive(Debug)]
pub enum Sorted<R: Record> {
    Memory(vec::IntoIter<R>),
    Spilled(Merge<R>),
}

impl<R: Record> Iterator for Sorted<R> {
    type Item = Result<R, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        match self {
            Self::Memory(records) => records.next().map(Ok),
            Self::Spilled(merge) => merge.next(),
        }
    }
}

/// Merges runs while they are read.
#[derive(Debug)]
pub struct Merge<R: Record> {
    runs: Vec<Run<R>>,
    /// The key of each run's next record, with the number of the run. For equal keys the oldest run
    /// comes first, which keeps the sort stable.
    next: BinaryHeap<Reverse<(R::Key, usize)>>,
}

#[derive(Debug)]
struct Run<R> {
    reader: Reader,
    next: Option<R>,
}

impl<R: Record> Merge<R> {
    fn new(file: &Arc<EncryptedFile>, runs: &[Range<u64>]) -> Result<Self, Error> {
        let mut merge = Self { runs: Vec::new(), next: BinaryHeap::new() };
        for (index, bytes) in runs.iter().enumerate() {
            let mut reader = Reader::new(file, bytes.clone());
            let next: Option<R> = reader.next_record()?;
            merge.next.extend(next.as_ref().map(|record| Reverse((record.key(), index))));
            merge.runs.push(Run { reader, next });
        }
        Ok(merge)
    }

    fn take_first(&mut self) -> Result<Option<R>, Error> {
        let Some(mut first) = self.next.peek_mut() else { return Ok(None) };
        let index = first.0.1;
        let run = &mut self.runs[index];
        let following = run.reader.next_record()?;
        let taken = std::mem::replace(&mut run.next, following);
        match &run.next {
            Some(record) => first.0.0 = record.key(),
            None => drop(PeekMut::pop(first)),
        }
        Ok(taken)
    }
}

impl<R: Record> Iterator for Merge<R> {
    type Item = Result<R, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        self.take_first().transpose()
    }
}
