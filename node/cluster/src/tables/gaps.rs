//! Lets range scans skip gaps: key ranges that are known to hold only deleted rows. The LSM engine fjall keeps
//! tombstones until a compaction reaches them, and a scan reads all those in its range. After a large deletion,
//! each page of a listing and each scan by a worker would otherwise cost as much as that deletion.
//!
//! When a reader is slow between two rows, a trial checks that this range is empty in the newest rows, and
//! records it as a gap. The writer splits a gap before it writes into it. A gap is therefore valid for every
//! view taken since its trial. Timing affects only which gaps are recorded, never the result of a read.

mod rewritten;

use std::collections::BTreeMap;
use std::ops::{Bound, Range};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::RwLock;
use vaultaire_proto::tables::TableRow;

use self::rewritten::RewrittenRows;
use super::view::{Snapshot, SnapshotRows};

/// The time to scan a few hundred deleted rows. Skipping fewer would save little.
pub const SLOW_STEP: Duration = Duration::from_micros(200);

const GAPS_MAX: usize = 4096;

/// Limits the splits of a gap, since rows that are appended to a queue would split it for ever.
const SPLITS_MAX: u8 = 4;

/// No row's key begins with this byte.
const END: &[u8] = &[0xff];

type Keys = Range<Vec<u8>>;
type Snapshots = Box<dyn Fn() -> Arc<dyn Snapshot> + Send + Sync>;

/// The rows of one group, with their gaps.
pub struct GappedRows {
    newest: Snapshots,
    slow_step: Duration,
    known: RwLock<KnownGaps>,
    rewritten: RewrittenRows,
}

#[derive(Default)]
struct KnownGaps {
    /// Rises before and after each write, so it is odd during one.
    turn: u64,
    /// By their first key. None overlap.
    gaps: BTreeMap<Vec<u8>, Gap>,
    trial: Option<Trial>,
}

#[derive(Clone)]
struct Gap {
    end: Vec<u8>,
    /// Views from this turn on have no row in it.
    since: u64,
    splits: u8,
}

struct Trial {
    keys: Keys,
    /// Whether a row was written there meanwhile.
    is_spoiled: bool,
}

/// A write that is under way. It ends when this is dropped.
pub struct Writing(Arc<GappedRows>);

impl GappedRows {
    pub fn new(newest: Snapshots, slow_step: Duration) -> Arc<Self> {
        let rewritten = RewrittenRows::default();
        Arc::new(Self { newest, slow_step, known: RwLock::default(), rewritten })
    }

    pub fn snapshot(self: &Arc<Self>) -> Arc<dyn Snapshot> {
        Arc::new(self.view())
    }

    /// Call it before rows with these keys are written, and keep the result until they are.
    pub fn begin_write<'a>(self: &Arc<Self>, keys: impl Iterator<Item = &'a [u8]>) -> Writing {
        let mut known = self.known.write();
        known.turn += 1;
        keys.for_each(|key| known.split(key));
        Writing(Arc::clone(self))
    }

    fn view(self: &Arc<Self>) -> GappedView {
        // Read first, so that the rows are at least as new.
        let turn = self.known.read().turn;
        GappedView { rows: (self.newest)(), all: Arc::clone(self), turn }
    }

    /// Records a gap if the range is empty and still slow to scan. The first scan may only have waited for the disk.
    fn try_gap(self: &Arc<Self>, keys: Keys) {
        {
            let mut known = self.known.write();
            if known.trial.is_some() || known.turn % 2 == 1 {
                return;
            }
            known.trial = Some(Trial { keys: keys.clone(), is_spoiled: false });
        }
        let (view, began) = (self.view(), Instant::now());
        let since = self.known.read().turn.next_multiple_of(2);
        let is_empty = Cursor { view, left: keys, piece: None }.next().is_none();
        let is_slow = began.elapsed() >= self.slow_step / 2;
        let mut known = self.known.write();
        if let Some(trial) = known.trial.take().filter(|trial| !trial.is_spoiled)
            && is_empty
            && is_slow
        {
            known.add(trial.keys, since);
        }
    }
}

impl Drop for Writing {
    fn drop(&mut self) {
        self.0.known.write().turn += 1;
    }
}

impl KnownGaps {
    /// The last gap that begins within a bound.
    fn last(&self, until: Bound<&[u8]>) -> Option<(&Vec<u8>, &Gap)> {
        self.gaps.range::<[u8], _>((Bound::Unbounded, until)).next_back()
    }

    /// The gaps that overlap a range and hold for a view, in their order.
    fn within(&self, keys: &Keys, turn: u64) -> impl DoubleEndedIterator<Item = (&Vec<u8>, &Gap)> {
        let first = self.last(Bound::Included(&keys.start)).map_or(&keys.start, |(start, _)| start);
        let gaps = self.gaps.range::<Vec<u8>, _>(first..&keys.end);
        gaps.filter(move |(_, gap)| gap.end > keys.start && gap.since <= turn)
    }

    /// Adds a gap, and merges it with those that it touches.
    fn add(&mut self, Range { mut start, mut end }: Keys, mut since: u64) {
        while let Some((first, gap)) =
            self.last(Bound::Included(&end)).filter(|(_, gap)| gap.end >= start)
        {
            let first = first.clone();
            (end, since) = (end.max(gap.end.clone()), since.max(gap.since));
            self.gaps.remove(&first);
            start = start.min(first);
        }
        self.put(start, Gap { end, since, splits: 0 });
    }

    fn split(&mut self, key: &[u8]) {
        if let Some(Trial { keys, is_spoiled }) = &mut self.trial {
            *is_spoiled |= keys.start.as_slice() <= key && key < keys.end.as_slice();
        }
        let around = self.last(Bound::Included(key)).filter(|(_, gap)| key < gap.end.as_slice());
        let Some((start, gap)) = around.map(|(start, gap)| (start.clone(), gap.clone())) else {
            return;
        };
        self.gaps.remove(&start);
        if gap.splits < SPLITS_MAX {
            let part = |end| Gap { end, since: gap.since, splits: gap.splits + 1 };
            self.put(start, part(key.to_vec()));
            self.put(after(key), part(gap.end.clone()));
        }
    }

    /// The oldest gap makes room: its deleted rows are the likeliest to be gone.
    fn put(&mut self, start: Vec<u8>, gap: Gap) {
        if self.gaps.len() >= GAPS_MAX
            && let Some((oldest, _)) = self.gaps.iter().min_by_key(|(_, gap)| gap.since)
        {
            self.gaps.remove(&oldest.clone());
        }
        if start < gap.end {
            self.gaps.insert(start, gap);
        }
    }
}

/// The smallest key after another.
fn after(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

#[derive(Clone)]
struct GappedView {
    rows: Arc<dyn Snapshot>,
    all: Arc<GappedRows>,
    turn: u64,
}

impl Snapshot for GappedView {
    fn get(&self, key: &[u8]) -> Option<Bytes> {
        self.rows.get(key)
    }

    fn range(&self, from: Bound<&[u8]>, to: Bound<&[u8]>) -> SnapshotRows {
        let start = match from {
            Bound::Included(key) => key.to_vec(),
            Bound::Excluded(key) => after(key),
            Bound::Unbounded => Vec::new(),
        };
        let end = match to {
            Bound::Included(key) => after(key),
            Bound::Excluded(key) => key.to_vec(),
            Bound::Unbounded => END.to_vec(),
        };
        Box::new(Cursor { view: self.clone(), left: start..end, piece: None })
    }
}

/// Reads a range in pieces, from one gap to the next.
struct Cursor {
    view: GappedView,
    /// What was not read yet, from either side.
    left: Keys,
    piece: Option<Piece>,
}

struct Piece {
    side: Side,
    keys: Keys,
    rows: SnapshotRows,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Side {
    Front,
    Back,
}

impl Cursor {
    fn step(&mut self, side: Side) -> Option<TableRow> {
        loop {
            let piece = self.piece.take().filter(|piece| piece.side == side);
            let mut piece = piece.or_else(|| self.open(side))?;
            let began = Instant::now();
            let row = if side == Side::Front { piece.rows.next() } else { piece.rows.next_back() };
            let key = row.as_ref().map(|(key, _)| key.as_ref());
            if began.elapsed() >= self.view.all.slow_step {
                let Range { start, end } = self.left.clone();
                let passed = match side {
                    Side::Front => start..key.unwrap_or(&piece.keys.end).to_vec(),
                    Side::Back => key.map_or_else(|| piece.keys.start.clone(), after)..end,
                };
                let GappedView { rows, all, .. } = &self.view;
                all.try_gap(passed);
                if let Some(key) = key {
                    all.rewritten.add_if_slow(&**rows, key, all.slow_step / 2);
                }
            }
            match (side, key) {
                (Side::Front, None) => self.left.start = piece.keys.end,
                (Side::Back, None) => self.left.end = piece.keys.start,
                (_, Some(key)) => {
                    self.leave_out(side, key);
                    self.piece = Some(piece);
                    return row;
                }
            }
        }
    }

    /// Removes a row that was read from the remaining range, without allocating.
    fn leave_out(&mut self, side: Side, key: &[u8]) {
        match side {
            Side::Front => {
                key.clone_into(&mut self.left.start);
                self.left.start.push(0);
            }
            Side::Back => key.clone_into(&mut self.left.end),
        }
    }

    /// Jumps over the gaps at one side, and opens what follows up to the next gap or rewritten row.
    fn open(&mut self, side: Side) -> Option<Piece> {
        let keys = loop {
            if self.left.is_empty() {
                return None;
            }
            let (known, mut keys) = (self.view.all.known.read(), self.left.clone());
            let nearest = {
                let mut gaps = known.within(&keys, self.view.turn);
                let nearest = if side == Side::Front { gaps.next() } else { gaps.next_back() };
                nearest.map(|(start, gap)| start.clone()..gap.end.clone())
            };
            match (side, nearest) {
                (_, None) => break keys,
                (Side::Front, Some(gap)) if gap.start <= keys.start => self.left.start = gap.end,
                (Side::Back, Some(gap)) if gap.end >= keys.end => self.left.end = gap.start,
                (Side::Front, Some(gap)) => {
                    keys.end = gap.start;
                    break keys;
                }
                (Side::Back, Some(gap)) => {
                    keys.start = gap.end;
                    break keys;
                }
            }
        };
        Some(self.view.all.rewritten.open(&*self.view.rows, keys, side))
    }
}

impl Iterator for Cursor {
    type Item = TableRow;

    fn next(&mut self) -> Option<TableRow> {
        self.step(Side::Front)
    }
}

impl DoubleEndedIterator for Cursor {
    fn next_back(&mut self) -> Option<TableRow> {
        self.step(Side::Back)
    }
}

#[cfg(test)]
mod tests;
