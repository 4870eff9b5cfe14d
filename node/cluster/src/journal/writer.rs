//! The journal's group commit: encodes all queued changes as one batch, writes and syncs once, and then runs
//! the completions in order. Each batch opens with a mark, a record that proves that everything before it was
//! synced. After recovery, nothing else writes to segment files. `rotation` switches to new ones.

use std::collections::VecDeque;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use vaultaire_proto::planted::{self, PlantedFault};
use vaultaire_proto::steps::{self, CrashPoint};

use super::disk::{Disk, File, Lock};
use super::index::{EntryStatus, Location};
use super::ledger::Ledger;
use super::mirror::{Mirror, MirrorBatch};
use super::queue::{Change, DrainedChanges, QueuedChange, Shared};
use super::record::{
    BLOCK_BYTES, Checksum, Flavor, MARK_BYTES, Mark, Record, RecordKind, align_up,
};
use super::segment::{capacity, file_name};
use super::supply::Supply;
use super::{Completion, Error, Options, Position};

/// The size at which a batch is written even if more changes wait.
const BATCH_BYTES_MAX: u64 = 4 << 20;

/// Gets each completion with its result, and decides on which stack it runs.
pub type CompletionRunner<'a> = &'a mut dyn FnMut(Completion, io::Result<()>);

pub struct ActiveSegment {
    pub number: u64,
    pub file: Arc<dyn File>,
    pub checksum: Checksum,
    pub segment_bytes: u64,
    /// The exact end of the last synced batch.
    pub end: u64,
    /// The sequence number of the next batch.
    pub sequence: u64,
}

/// A record of the batch, kept for ledger and index until the sync.
struct WrittenRecord {
    kind: RecordKind,
    group: u16,
    position: Option<Position>,
    /// Set for votes only; the ledger reads no other payload.
    payload: Bytes,
    offset: u64,
    /// The status that an entry has in the index until the sync.
    former: Option<EntryStatus>,
}

#[derive(Default)]
pub(super) struct Batch {
    /// Offset of the mark in the segment.
    start: u64,
    /// The mark, then the records.
    bytes: Vec<u8>,
    written: Vec<WrittenRecord>,
    new_entries: MirrorBatch,
    completions: Vec<Completion>,
}

pub struct Writer {
    pub(super) shared: Arc<Shared>,
    pub(super) disk: Arc<dyn Disk>,
    pub(super) directory: PathBuf,
    pub(super) options: Options,
    pub(super) supply: Supply,
    pub(super) active: ActiveSegment,
    /// The size of new segments. Never smaller than the existing ones, so that copied records fit.
    pub(super) segment_bytes: u64,
    pub(super) ledger: Ledger,
    /// Numbers of all segments, the active one last.
    pub(super) segments: VecDeque<u64>,
    /// Bytes that may be copied forward. It grows with what is appended, so that copies are at most
    /// half of the writes.
    pub(super) copy_credit_bytes: u64,
    /// Whether a mark covers everything that was written.
    pub(super) marked: bool,
    pub(super) batch: Batch,
    /// Locked while a batch is synced, so that a mirror is replaced only between batches.
    pub(super) mirror: Arc<Mutex<Option<Mirror>>>,
    pub(super) todo: VecDeque<QueuedChange>,
    /// Released after the last byte is written, so that the next owner can open the directory.
    pub(super) _lock: Lock,
}

impl Writer {
    /// Whether the last batch still needs a mark, which is written when the journal is idle.
    pub fn wants_mark(&self) -> bool {
        !self.marked
    }

    pub fn drain(&self) -> DrainedChanges {
        self.shared.drain()
    }

    /// Writes and completes everything that was drained.
    pub fn turn(&mut self, drained: DrainedChanges, finish: CompletionRunner<'_>) {
        self.todo = drained.changes;
        let result = self.while_busy(|writer| writer.commit(drained.committed, finish));
        self.fail_pending(result, finish);
    }

    /// Sets `busy` while it waits for the disk.
    fn while_busy(
        &mut self,
        work: impl FnOnce(&mut Self) -> Result<(), Error>,
    ) -> Result<(), Error> {
        self.shared.counters.busy.store(true, Ordering::Relaxed);
        let result = work(self);
        self.shared.counters.busy.store(false, Ordering::Relaxed);
        result
    }

    /// Called when the journal is idle: writes a mark, which proves the last sync.
    pub fn idle(&mut self, finish: CompletionRunner<'_>) {
        let drained = self.shared.drain();
        self.turn(drained, finish);
        if self.marked || self.shared.lock().failure().is_some() {
            return;
        }
        let result = self.while_busy(|writer| writer.mark(Flavor::Idle, finish));
        self.fail_pending(result, finish);
    }

    /// Writes the rest and the mark of a clean close. A failed journal is left as it is.
    pub fn close(&mut self, drained: DrainedChanges, finish: CompletionRunner<'_>) {
        self.turn(drained, finish);
        if self.shared.lock().failure().is_none() {
            let result = self.mark(Flavor::Close, finish);
            self.fail_pending(result, finish);
        }
        self.supply.stop();
    }

    fn fail_pending(&mut self, result: Result<(), Error>, finish: CompletionRunner<'_>) {
        let Err(error) = result else { return };
        let reason = error.to_string();
        let waiting = self.shared.fail(&reason, &self.options.on_fatal);
        // After a failure nothing more is written, not even a mark.
        self.marked = true;
        let rest = self.todo.drain(..).chain(waiting).map(|queued| queued.done);
        for done in self.batch.completions.drain(..).chain(rest) {
            finish(done, Err(io::Error::other(Error::Failed(reason.clone()))));
        }
    }

    fn commit(
        &mut self,
        committed: Vec<(u16, Option<Position>)>,
        finish: CompletionRunner<'_>,
    ) -> Result<(), Error> {
        if let Some(reason) = self.shared.lock().failure() {
            return Err(Error::Failed(reason.to_owned()));
        }
        while let Some(queued) = self.todo.pop_front() {
            let result = self.encode(queued.change, finish);
            // Before the error is returned, so that no completion is dropped.
            self.batch.completions.push(queued.done);
            result?;
        }
        for (group, position) in committed {
            self.put(record(RecordKind::Committed, group, position, b""), None, finish)?;
        }
        self.copy_forward(finish)?;
        self.flush(Flavor::Batch, finish)?;
        self.release()
    }

    fn encode(&mut self, change: Change, finish: CompletionRunner<'_>) -> Result<(), Error> {
        match change {
            Change::Entries { group, entries, ticket } => {
                for (entry, ticket) in entries.into_iter().zip(ticket..) {
                    let position = Some(entry.position);
                    let record = record(RecordKind::Entry, group, position, &entry.payload);
                    self.put(record, Some(EntryStatus::Queued(ticket)), finish)?;
                    self.batch.new_entries.push((group, entry));
                }
                Ok(())
            }
            Change::Vote { group, vote } => {
                self.put(record(RecordKind::Vote, group, None, &vote), None, finish)
            }
            Change::Truncate { group, last_kept } => {
                self.put(record(RecordKind::Truncate, group, last_kept, b""), None, finish)
            }
            Change::Purge { group, upto } => {
                self.put(record(RecordKind::Purge, group, Some(upto), b""), None, finish)
            }
            Change::Nothing => Ok(()),
        }
    }

    /// Adds a record to the batch. If there is no room, flushes the batch or begins a new segment.
    pub(super) fn put(
        &mut self,
        record: Record<'_>,
        former: Option<EntryStatus>,
        finish: CompletionRunner<'_>,
    ) -> Result<(), Error> {
        let size = record.size() as u64;
        if !self.batch.bytes.is_empty()
            && (!self.fits(size) || self.batch.bytes.len() as u64 + size > BATCH_BYTES_MAX)
        {
            self.flush(Flavor::Batch, finish)?;
        }
        if !self.fits(size) {
            self.rotate()?;
        }
        self.begin();
        let offset = self.batch.start + self.batch.bytes.len() as u64;
        self.active.checksum.encode(&mut self.batch.bytes, offset, record);
        let is_vote = record.kind == RecordKind::Vote;
        self.batch.written.push(WrittenRecord {
            kind: record.kind,
            group: record.group,
            position: record.position,
            payload: if is_vote { Bytes::copy_from_slice(record.payload) } else { Bytes::new() },
            offset,
            former,
        });
        Ok(())
    }

    fn fits(&self, size: u64) -> bool {
        let end = match self.batch.bytes.len() as u64 {
            0 => align_up(self.active.end) + MARK_BYTES as u64,
            len => self.batch.start + len,
        };
        end + size <= capacity(self.active.segment_bytes)
    }

    /// Reserves space for the mark, which is encoded when the batch is complete.
    fn begin(&mut self) {
        if self.batch.bytes.is_empty() {
            self.batch.start = align_up(self.active.end);
            self.batch.bytes.resize(MARK_BYTES, 0);
        }
    }

    /// Writes a batch with only a mark. A segment without room for it is sealed, which proves the
    /// same.
    fn mark(&mut self, flavor: Flavor, finish: CompletionRunner<'_>) -> Result<(), Error> {
        if align_up(self.active.end) + BLOCK_BYTES > capacity(self.active.segment_bytes) {
            self.rotate()?;
        }
        self.begin();
        self.flush(flavor, finish)
    }

    /// Writes and syncs the batch, then updates the ledger and the index and runs the completions.
    fn flush(&mut self, flavor: Flavor, finish: CompletionRunner<'_>) -> Result<(), Error> {
        if !self.batch.bytes.is_empty() {
            self.write_batch(flavor)?;
            self.apply_written()?;
            self.batch.bytes.clear();
        }
        for done in self.batch.completions.drain(..) {
            finish(done, Ok(()));
        }
        Ok(())
    }

    fn write_batch(&mut self, flavor: Flavor) -> Result<(), Error> {
        let batch = &mut self.batch;
        let len = batch.bytes.len();
        let mark = Mark {
            flavor,
            sequence: self.active.sequence,
            synced_to: self.active.end,
            batch_bytes: (len - MARK_BYTES) as u64,
        };
        batch.bytes[..MARK_BYTES]
            .copy_from_slice(&self.active.checksum.encode_mark(batch.start, mark));
        // Whole blocks, or the disk would have to read the last one first.
        batch.bytes.resize(align_up(len as u64) as usize, 0);
        let path = || self.directory.join(file_name(self.active.number));
        let written = self.active.file.write_at(&batch.bytes, batch.start);
        written.map_err(|error| Error::io("write", path())(error))?;
        steps::reach(CrashPoint::BatchWritten);

        let mut mirror = self.mirror.lock();
        let entries = std::mem::take(&mut batch.new_entries);
        let mirroring = mirror.as_ref().filter(|_| !entries.is_empty());
        if let Some(mirror) = mirroring {
            mirror.send(entries);
        }

        if !is_sync_left_out(&batch.written) {
            let synced = self.shared.counters.timed_sync(&*self.active.file);
            synced.map_err(|error| Error::io("sync", path())(error))?;
        }

        if let Some(Err(error)) = mirroring.map(Mirror::wait) {
            tracing::warn!(%error, "the log mirror has failed; new metadata has one copy until a data disk accepts the mirror");
            *mirror = None;
        }
        // A busy writer would otherwise keep a new mirror waiting.
        MutexGuard::unlock_fair(mirror);

        let has_vote = batch.written.iter().any(|written| written.kind == RecordKind::Vote);
        steps::reach(if has_vote { CrashPoint::VoteSynced } else { CrashPoint::BatchSynced });
        self.active.end = batch.start + len as u64;
        self.active.sequence += 1;
        self.marked = mark.batch_bytes == 0;
        let counters = &self.shared.counters;
        counters.bytes.fetch_add(batch.bytes.len() as u64, Ordering::Relaxed);
        counters.records.fetch_add(batch.written.len() as u64, Ordering::Relaxed);
        counters.batches.fetch_add(u64::from(!self.marked), Ordering::Relaxed);
        let credit = self.copy_credit_bytes + batch.bytes.len() as u64;
        self.copy_credit_bytes = credit.min(self.active.segment_bytes);
        Ok(())
    }

    fn apply_written(&mut self) -> Result<(), Error> {
        let number = self.active.number;
        let mut state = self.shared.lock();
        for written in self.batch.written.drain(..) {
            let record = record(written.kind, written.group, written.position, &written.payload);
            // The index accepted this change by the same rules before it was queued.
            self.ledger
                .record(number, &record)
                .map_err(|reason| Error::Refused { group: written.group, reason })?;
            if let (Some(position), Some(former)) = (written.position, written.former) {
                let location = Location { segment: number, offset: written.offset };
                state.index.set_stored(written.group, position.index, former, location);
            }
        }
        Ok(())
    }
}

/// True only if a test has injected this fault.
fn is_sync_left_out(batch: &[WrittenRecord]) -> bool {
    let is_vote = |written: &WrittenRecord| written.kind == RecordKind::Vote;
    let is_hint = |written: &WrittenRecord| written.kind == RecordKind::Committed;
    let votes_alone = || batch.iter().all(|written| is_vote(written) || is_hint(written));
    planted::is(PlantedFault::AckBeforeSync)
        || (planted::is(PlantedFault::VoteUnsynced) && batch.iter().any(is_vote) && votes_alone())
}

/// After a panic, callers would wait for ever. That must not look like a slow disk.
impl Drop for Writer {
    fn drop(&mut self) {
        if std::thread::panicking() {
            (self.options.on_fatal)("the journal's thread panicked");
        }
    }
}

pub(super) fn record(
    kind: RecordKind,
    group: u16,
    position: Option<Position>,
    payload: &[u8],
) -> Record<'_> {
    Record { kind, group, position, payload }
}
