//! The public API of the journal, the write-ahead log that a node's Raft groups share. Each change takes
//! effect in memory at once, and is queued for the writer, which completes it after the sync.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use super::disk::Disk;
use super::disk::read_only::ReadOnlyDisk;
use super::drive::Driver;
use super::index::{EntryStatus, FoundEntry, Index};
use super::mirror::Mirror;
use super::queue::{Change, OpenSegment, QueuedChange, Shared};
use super::record::{BLOCK_BYTES, HEADER_BYTES};
use super::segment::{SEGMENT_BYTES_MIN, record_bytes_max};
use super::state::LogState;
use super::supply::{self, Supply};
use super::writer::{Batch, Writer};
use super::{
    Completion, Entry, Error, Identity, Options, Position, Report, Stats, WriterMode, recovery,
};

/// A vote is a term and a node id. It is small, since every segment repeats it for every group.
const VOTE_BYTES_MAX: usize = 256;

/// The most payload of one group that a new log mirror (a copy on a second disk) may have to catch up on.
const MIRROR_BACKLOG_BYTES_MAX: u64 = 16 << 20;

pub struct Journal {
    shared: Arc<Shared>,
    on_fatal: super::OnFatal,
    payload_bytes_max: usize,
    mirror: Arc<Mutex<Option<Mirror>>>,
    driver: Option<Driver>,
}

impl Journal {
    /// Opens the journal in `directory`, or creates it. Refuses a damaged one and that of another
    /// node.
    pub fn open(
        disk: Arc<dyn Disk>,
        directory: &Path,
        options: Options,
    ) -> Result<(Journal, Report), Error> {
        Self::load(disk, directory, options).inspect(|(_, report)| log_report(directory, report))
    }

    /// Opens the journal as [`Self::open`] would find it, and changes no file.
    pub fn inspect(directory: &Path, identity: Identity) -> Result<Journal, Error> {
        let options = Options {
            drive: WriterMode::Manual,
            on_fatal: Arc::new(|_| ()),
            ..Options::new(identity)
        };
        Self::load(Arc::new(ReadOnlyDisk), directory, options).map(|(journal, _)| journal)
    }

    fn load(
        disk: Arc<dyn Disk>,
        directory: &Path,
        options: Options,
    ) -> Result<(Journal, Report), Error> {
        check(&options)?;
        disk.create_directory(directory).map_err(Error::io("create", directory))?;
        let lock = disk.lock(directory).map_err(Error::io("lock", directory))?;
        let recovered = recovery::recover(&*disk, directory, &options)?;
        let report = recovered.report;
        let segment_bytes = recovered.active.segment_bytes.max(options.segment_bytes);
        let segments = recovered.segments.keys().copied().collect();
        let shared = Arc::new(Shared::new(recovered.index, recovered.segments));
        let on_fatal = options.on_fatal.clone();
        let supply = {
            let (shared, on_fatal) = (shared.clone(), on_fatal.clone());
            let fail: super::OnFatal = Arc::new(move |reason| shared.fail_all(reason, &on_fatal));
            Supply::start(
                disk.clone(),
                directory.to_owned(),
                segment_bytes,
                supply::PACE,
                options.drive,
                fail,
            )
        };
        let supply = supply.map_err(Error::io("start the file thread of", directory))?;
        let (drive, latency) = (options.drive, options.latency.clone());
        let mirror = Arc::default();
        let writer = Writer {
            mirror: Arc::clone(&mirror),
            shared: shared.clone(),
            disk,
            directory: directory.to_owned(),
            options,
            supply,
            active: recovered.active,
            segment_bytes,
            ledger: recovered.ledger,
            segments,
            copy_credit_bytes: 0,
            marked: recovered.marked,
            batch: Batch::default(),
            todo: VecDeque::new(),
            _lock: lock,
        };
        let driver = Driver::start(writer, shared.clone(), drive, latency)
            .map_err(Error::io("start the thread of", directory))?;
        let journal = Journal {
            shared,
            on_fatal,
            payload_bytes_max: record_bytes_max(segment_bytes) as usize - HEADER_BYTES,
            mirror,
            driver: Some(driver),
        };
        Ok((journal, report))
    }

    /// The state of the group, including queued changes. An unknown group is empty.
    pub fn state(&self, group: u16) -> LogState {
        self.shared.lock().index.state(group)
    }

    /// The log id of a live entry, without reading its payload.
    pub fn position(&self, group: u16, index: u64) -> Option<Position> {
        let term = self.shared.lock().index.term(group, index)?;
        Some(Position { term, index })
    }

    pub fn payload_bytes_max(&self) -> usize {
        self.payload_bytes_max
    }

    /// Appends entries that follow the group's last one; an empty log may start at any index.
    /// Either all are taken or none. They can be read at once, and are durable when `done` gets
    /// `Ok`. Blocks while the queue is full.
    pub fn append(&self, group: u16, entries: Vec<Entry>, done: Completion) {
        let bytes_max = self.payload_bytes_max;
        if let Some(entry) = entries.iter().find(|entry| entry.payload.len() > bytes_max) {
            let reason = format!("entry {} has more than {bytes_max} bytes", entry.position.index);
            return refuse(group, reason, done);
        }
        self.submit(group, done, |index| {
            let ticket = index.append(group, &entries)?;
            Ok(Change::Entries { group, entries, ticket })
        });
    }

    pub fn save_vote(&self, group: u16, vote: Bytes, done: Completion) {
        if vote.len() > VOTE_BYTES_MAX {
            return refuse(group, format!("a vote has more than {VOTE_BYTES_MAX} bytes"), done);
        }
        self.submit(group, done, |index| {
            index.set_vote(group, vote.clone());
            Ok(Change::Vote { group, vote })
        });
    }

    /// Drops every entry after `last_kept`, or all for `None`. Purged entries cannot come back.
    pub fn truncate_after(&self, group: u16, last_kept: Option<Position>, done: Completion) {
        let next = |position: Option<Position>| position.map_or(0, |position| position.index + 1);
        self.submit(group, done, |index| {
            let last = index.state(group).last;
            if last == last_kept || next(last_kept) > next(last) {
                return Ok(Change::Nothing);
            }
            index.truncate(group, last_kept)?;
            Ok(Change::Truncate { group, last_kept })
        });
    }

    /// Drops every entry up to `upto`, which may be after the last one if a snapshot was installed.
    /// Repeating an older purge does nothing.
    pub fn purge(&self, group: u16, upto: Position, done: Completion) {
        self.submit(group, done, |index| {
            if index.state(group).purged.is_some_and(|purged| upto.index <= purged.index) {
                return Ok(Change::Nothing);
            }
            index.purge(group, upto)?;
            Ok(Change::Purge { group, upto })
        });
    }

    /// Whether the entry is not waiting for a sync. Also true for an entry that is not in the log.
    pub fn is_durable(&self, group: u16, index: u64) -> bool {
        let state = self.shared.lock();
        let slot = state.index.slot(group, index);
        !slot.is_some_and(|slot| matches!(slot.status, EntryStatus::Queued(_)))
    }

    /// Completes when everything that was queued before is durable.
    pub fn flush(&self, group: u16, done: Completion) {
        self.submit(group, done, |_| Ok(Change::Nothing));
    }

    /// Saves the committed position with the next batch, without a sync of its own: after a crash
    /// it may be an older one.
    pub fn save_committed(&self, group: u16, committed: Option<Position>) {
        let mut state = self.shared.lock();
        if state.index.set_committed(group, committed) {
            state.committed_changed.insert(group);
        }
    }

    /// Announces about how many entries will arrive now, so that one sync can serve them.
    pub fn announce(&self, entries: u32) {
        self.shared.announce(entries);
    }

    /// The first live entries of `range`, up to `max_bytes` of payload but at least one if there is
    /// any. A failed read or a wrong checksum is fatal.
    pub fn read(&self, group: u16, range: Range<u64>, max_bytes: u64) -> Result<Vec<Entry>, Error> {
        let found = {
            let state = self.shared.lock();
            if let Some(reason) = state.failure() {
                return Err(Error::Failed(reason.to_owned()));
            }
            let found = state.index.find(group, range, max_bytes).into_iter();
            let with_segment = |found| match found {
                FoundEntry::Disk { location, .. } => {
                    (found, state.segments.get(&location.segment).cloned())
                }
                FoundEntry::Memory(_) => (found, None),
            };
            found.map(with_segment).collect::<Vec<_>>()
        };
        let entries = found.into_iter().map(|(found, segment)| fetch(group, found, segment));
        let entries = entries.collect::<Result<Vec<_>, Error>>();
        entries.inspect_err(|error| self.shared.fail_all(&error.to_string(), &self.on_fatal))
    }

    /// Replaces the mirror. Its first batch has each group's entries after the given index, so the mirror
    /// misses none from there on. Blocks, and holds up the writer meanwhile.
    pub fn attach_mirror(&self, mirror: Mirror, after: &[(u16, u64)]) -> io::Result<()> {
        let mut attached = self.mirror.lock();

        let mut batch = Vec::new();
        for &(group, index) in after {
            let last = self.state(group).last.map_or(0, |last| last.index);
            let entries = self.read(group, index + 1..last + 1, MIRROR_BACKLOG_BYTES_MAX);
            let entries = entries.map_err(io::Error::other)?;
            if index + entries.len() as u64 != last {
                return Err(io::Error::other("the backups are too far behind the log"));
            }
            batch.extend(entries.into_iter().map(|entry| (group, entry)));
        }

        mirror.send(batch);
        mirror.wait()?;
        *attached = Some(mirror);
        Ok(())
    }

    /// Blocks until the current batch is synced.
    pub fn detach_mirror(&self) {
        *self.mirror.lock() = None;
    }

    pub fn stats(&self) -> Stats {
        self.shared.stats()
    }

    /// With `Drive::Manual`: writes everything queued, as one batch or several large ones, and
    /// completes it.
    pub fn turn(&self) {
        self.drive(Driver::turn);
    }

    /// With `Drive::Manual` or `Inline`: does what the thread does when it is idle.
    pub fn idle(&self) {
        self.drive(Driver::idle);
    }

    fn submit(
        &self,
        group: u16,
        done: Completion,
        change: impl FnOnce(&mut Index) -> Result<Change, String>,
    ) {
        self.drive(|driver| driver.make_room(&self.shared));
        let mut state = self.shared.wait_for_space();
        if let Some(refusal) = state.refusal() {
            drop(state);
            return done(Err(refusal));
        }
        match change(&mut state.index) {
            Ok(change) => state.push(QueuedChange::new(change, done)),
            Err(reason) => {
                drop(state);
                return refuse(group, reason, done);
            }
        }
        self.drive(|driver| driver.wake(&self.shared, &state));
        drop(state);
        self.drive(Driver::submitted);
    }

    fn drive(&self, run: impl FnOnce(&Driver)) {
        if let Some(driver) = &self.driver {
            run(driver);
        }
    }
}

impl Drop for Journal {
    /// Writes what is queued and the mark of a clean close.
    fn drop(&mut self) {
        if let Some(driver) = self.driver.take() {
            self.shared.start_closing();
            driver.close(&self.shared);
        }
    }
}

fn check(options: &Options) -> Result<(), Error> {
    let bytes = options.segment_bytes;
    if bytes < SEGMENT_BYTES_MIN || !bytes.is_multiple_of(BLOCK_BYTES) {
        let wanted = format!("a multiple of {BLOCK_BYTES}, at least {SEGMENT_BYTES_MIN}");
        let reason = format!("a segment of {bytes} bytes does not work; it must be {wanted}");
        return Err(Error::Options(reason));
    }
    Ok(())
}

fn fetch(group: u16, found: FoundEntry, segment: Option<OpenSegment>) -> Result<Entry, Error> {
    let (position, location, payload_bytes) = match found {
        FoundEntry::Memory(entry) => return Ok(entry),
        FoundEntry::Disk { position, location, payload_bytes } => {
            (position, location, payload_bytes)
        }
    };
    let segment = segment.ok_or_else(|| {
        Error::Failed(format!("segment {} is gone, though entries need it", location.segment))
    })?;
    let payload = segment.fetch(group, position, location.offset, payload_bytes)?;
    Ok(Entry { position, payload })
}

fn refuse(group: u16, reason: String, done: Completion) {
    let error = Error::Refused { group, reason };
    tracing::error!(%error, "a change contradicts the journal");
    done(Err(std::io::Error::new(std::io::ErrorKind::InvalidInput, error)));
}

fn log_report(directory: &Path, report: &Report) {
    let directory = directory.display();
    match report.cut {
        Some(cut) => tracing::warn!(
            %directory, segment = cut.segment, offset = cut.offset, cut_bytes = cut.bytes,
            last = ?report.last, "journal opened; a torn tail was truncated. This is usually an \
                incomplete write that was never acknowledged, but corruption of the last batch \
                looks the same: if this machine did not lose power and the process was not \
                killed, check the disk"
        ),
        None => tracing::info!(
            %directory, segments = report.segments, records = report.records, clean = report.clean,
            created = report.created, "journal opened"
        ),
    }
}
