//! Tests of the whole journal, on the simulated disk and on real files. Each fault test prints its
//! seed.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod announced;
mod damage;
mod faults;
mod killed;
mod model;
mod rotation;
mod threads;

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use super::disk::simulated::{Image, SimulatedDisk};
use super::handle::Journal;
use super::state::LogState;
use super::{Completion, Entry, Error, Identity, Options, Position, Report, WriterMode};

const DIRECTORY: &str = "/journal";
const SEGMENT_BYTES: u64 = 16 << 10;
const IDENTITY: Identity = Identity { cluster: [0xc1; 16], node: 3 };

/// The results of completions, in order, and the reasons passed to `on_fatal`.
#[derive(Clone, Default)]
struct Outcomes {
    done: Arc<Mutex<Vec<(usize, bool)>>>,
    fatal: Arc<Mutex<Vec<String>>>,
}

impl Outcomes {
    fn completion(&self, id: usize) -> Completion {
        let done = self.done.clone();
        Box::new(move |result| done.lock().push((id, result.is_ok())))
    }

    fn acknowledged(&self) -> usize {
        self.done.lock().iter().filter(|(_, ok)| *ok).count()
    }
}

fn options(drive: WriterMode, segment_bytes: u64, outcomes: &Outcomes) -> Options {
    let fatal = outcomes.fatal.clone();
    Options {
        segment_bytes,
        drive,
        on_fatal: Arc::new(move |reason: &str| fatal.lock().push(reason.to_owned())),
        ..Options::new(IDENTITY)
    }
}

fn open(
    disk: &SimulatedDisk,
    drive: WriterMode,
    segment_bytes: u64,
) -> Result<(Journal, Report), Error> {
    open_with(disk, options(drive, segment_bytes, &Outcomes::default()))
}

fn open_with(disk: &SimulatedDisk, options: Options) -> Result<(Journal, Report), Error> {
    Journal::open(Arc::new(disk.clone()), Path::new(DIRECTORY), options)
}

fn open_image(image: &Image) -> Result<(Journal, Report), Error> {
    open(&SimulatedDisk::from_image(0, image), WriterMode::Inline, SEGMENT_BYTES)
}

fn reopen(disk: &SimulatedDisk) -> Journal {
    reopen_with(disk, &Outcomes::default())
}

fn reopen_with(disk: &SimulatedDisk, outcomes: &Outcomes) -> Journal {
    open_with(disk, options(WriterMode::Inline, SEGMENT_BYTES, outcomes)).unwrap().0
}

fn at(term: u64, index: u64) -> Position {
    Position { term, index }
}

fn entry(term: u64, index: u64, len: usize) -> Entry {
    let seed = (term * 31 + index * 7) as u8;
    Entry {
        position: at(term, index),
        payload: (0..len).map(|byte| seed.wrapping_add(byte as u8)).collect(),
    }
}

fn entries(term: u64, indexes: std::ops::Range<u64>, len: usize) -> Vec<Entry> {
    indexes.map(|index| entry(term, index, len)).collect()
}

/// A completion for calls that must succeed.
fn must() -> Completion {
    Box::new(|result| result.unwrap())
}

/// Makes `rounds` calls of four entries each, and purges all but the last few meanwhile.
fn busy(journal: &Journal, group: u16, rounds: u64, mut done: impl FnMut() -> Completion) {
    for round in 0..rounds {
        journal.append(group, entries(1, round * 4..round * 4 + 4, 400), done());
        if round > 2 {
            journal.purge(group, at(1, round * 4 - 8), done());
        }
    }
}

fn all(journal: &Journal, group: u16) -> Vec<Entry> {
    journal.read(group, 0..u64::MAX, u64::MAX).unwrap()
}

/// Everything that the journal keeps of a group, for comparison.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct GroupContents {
    vote: Option<Bytes>,
    purged: Option<Position>,
    last: Option<Position>,
    entries: Vec<Entry>,
}

fn group_contents(journal: &Journal, group: u16) -> GroupContents {
    let LogState { vote, purged, last, .. } = journal.state(group);
    GroupContents { vote, purged, last, entries: all(journal, group) }
}
