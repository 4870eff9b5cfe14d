//! The state that the journal's callers, readers and writer share: queued changes, the index, open files,
//! counters and any failure. Its one lock is held only for work in memory, never during disk I/O.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::sync::Arc;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::ThreadId;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::{Condvar, Mutex, MutexGuard};

use super::disk::File;
use super::index::Index;
use super::record::{Checksum, HEADER_BYTES, RecordKind};
use super::{Completion, Entry, Error, OnFatal, Position, Stats};

/// The most bytes of queued changes before callers have to wait.
pub const QUEUE_BYTES_MAX: u64 = 64 << 20;

/// What a queued change counts besides its payloads.
const CHANGE_BYTES: u64 = 64;

/// How long the writer waits for announced entries. They arrive sooner, even on a busy core, unless their
/// group has just lost its leader. 1 ms would be too short for every third batch on a busy core.
const ANNOUNCED_WAIT_MAX: Duration = Duration::from_millis(6);

/// A change that waits to be written; the index already has it. The ticket is that of the first
/// entry; those of the others follow. `Nothing` only completes after the changes before it.
pub enum Change {
    Entries { group: u16, entries: Vec<Entry>, ticket: u64 },
    Vote { group: u16, vote: Bytes },
    Truncate { group: u16, last_kept: Option<Position> },
    Purge { group: u16, upto: Position },
    Nothing,
}

pub struct QueuedChange {
    pub change: Change,
    pub bytes: u64,
    pub done: Completion,
}

impl QueuedChange {
    pub fn new(change: Change, done: Completion) -> QueuedChange {
        let bytes = match &change {
            Change::Entries { entries, .. } => {
                let entry = |entry: &Entry| entry.payload.len() as u64 + HEADER_BYTES as u64;
                entries.iter().map(entry).sum()
            }
            Change::Vote { vote, .. } => vote.len() as u64,
            Change::Truncate { .. } | Change::Purge { .. } | Change::Nothing => 0,
        };
        QueuedChange { change, bytes: bytes + CHANGE_BYTES, done }
    }
}

#[derive(Default)]
pub struct DrainedChanges {
    pub changes: VecDeque<QueuedChange>,
    /// Committed positions that changed since the last drain. Their entries are never queued later.
    pub committed: Vec<(u16, Option<Position>)>,
}

pub enum Wake {
    Work(DrainedChanges),
    Idle,
    Close(DrainedChanges),
}

#[derive(Clone)]
pub struct OpenSegment {
    pub number: u64,
    pub file: Arc<dyn File>,
    pub checksum: Checksum,
}

impl OpenSegment {
    /// Reads the payload of an entry. Fails if another record is at that offset.
    pub fn fetch(
        &self,
        group: u16,
        position: Position,
        offset: u64,
        payload_bytes: u32,
    ) -> Result<Bytes, Error> {
        let failed = |reason: String| {
            let (index, segment) = (position.index, self.number);
            let place =
                format!("entry {index} of group {group}, segment {segment} offset {offset}");
            Error::Failed(format!("cannot read back {place}: {reason}"))
        };
        let mut bytes = vec![0; HEADER_BYTES + payload_bytes as usize];
        self.file.read_at(&mut bytes, offset).map_err(|error| failed(error.to_string()))?;
        let record = self.checksum.decode(&bytes, offset);
        let right = record.is_some_and(|record| {
            let entry = matches!(record.kind, RecordKind::Entry | RecordKind::Copied);
            entry
                && record.group == group
                && record.position == Some(position)
                && record.size() == bytes.len()
        });
        match right {
            true => Ok(Bytes::from(bytes).slice(HEADER_BYTES..)),
            false => Err(failed("the bytes there fail their checksum".into())),
        }
    }
}

#[derive(Default)]
pub struct SharedState {
    pub index: Index,
    pub segments: BTreeMap<u64, OpenSegment>,
    pub committed_changed: BTreeSet<u16>,
    queue: VecDeque<QueuedChange>,
    queued_bytes: u64,
    /// How many announced entries have not arrived yet.
    announced: u32,
    closing: bool,
    failed: Option<String>,
}

pub struct Shared {
    state: Mutex<SharedState>,
    work: Condvar,
    space: Condvar,
    pub counters: Counters,
    pub announced_wait_max: Duration,
    writer_thread: OnceLock<ThreadId>,
}

impl Shared {
    pub fn new(index: Index, segments: BTreeMap<u64, OpenSegment>) -> Shared {
        Shared {
            state: Mutex::new(SharedState { index, segments, ..SharedState::default() }),
            work: Condvar::new(),
            space: Condvar::new(),
            counters: Counters::default(),
            announced_wait_max: ANNOUNCED_WAIT_MAX,
            writer_thread: OnceLock::new(),
        }
    }

    pub fn lock(&self) -> MutexGuard<'_, SharedState> {
        self.state.lock()
    }

    /// Marks the calling thread as the writer's. Calls that its completions make must not wait for
    /// space in the queue, which only this thread can free.
    pub fn this_thread_writes(&self) {
        self.writer_thread.get_or_init(|| std::thread::current().id());
    }

    pub fn is_writer_thread(&self) -> bool {
        self.writer_thread.get() == Some(&std::thread::current().id())
    }

    pub fn is_full(&self) -> bool {
        self.lock().queued_bytes > QUEUE_BYTES_MAX
    }

    pub fn wait_for_space(&self) -> MutexGuard<'_, SharedState> {
        let mut state = self.lock();
        let writes_itself = self.is_writer_thread();
        while !writes_itself && state.queued_bytes > QUEUE_BYTES_MAX && state.failed.is_none() {
            self.space.wait(&mut state);
        }
        state
    }

    /// Announces entries that will arrive at nearly the same time, so that they share a sync.
    pub fn announce(&self, entries: u32) {
        self.lock().announced = entries;
    }

    /// Wakes the writer at the first change, when its wait begins, and at the last announced entry.
    pub fn wake_writer(&self, state: &SharedState) {
        if state.queue.len() == 1 || state.announced == 0 {
            self.work.notify_one();
        }
    }

    /// Waits for changes, for the close, or until nothing has happened for `idle_after`.
    pub fn wait_for_work(&self, idle_after: Option<Duration>) -> Wake {
        let mut state = self.lock();
        while state.queue.is_empty() && !state.closing {
            match idle_after {
                None => self.work.wait(&mut state),
                Some(patience) if self.work.wait_for(&mut state, patience).timed_out() => {
                    return Wake::Idle;
                }
                Some(_) => {}
            }
        }
        while state.announced > 0 && !state.closing {
            if self.work.wait_for(&mut state, self.announced_wait_max).timed_out() {
                state.announced = 0;
            }
        }
        let closing = state.closing;
        let drained = state.drain();
        drop(state);
        self.space.notify_all();
        if closing { Wake::Close(drained) } else { Wake::Work(drained) }
    }

    pub fn drain(&self) -> DrainedChanges {
        self.lock().drain()
    }

    pub fn start_closing(&self) {
        self.lock().closing = true;
        self.work.notify_one();
    }

    /// Refuses all changes from now on. The first failure is reported to `on_fatal`, which usually
    /// does not return. Returns the queued changes, to be completed with an error.
    pub fn fail(&self, reason: &str, on_fatal: &OnFatal) -> VecDeque<QueuedChange> {
        let mut state = self.lock();
        let first = state.failed.is_none();
        state.failed.get_or_insert_with(|| reason.to_owned());
        let drained = state.drain();
        drop(state);
        if first {
            on_fatal(reason);
        }
        self.space.notify_all();
        drained.changes
    }

    /// Like `fail`, but completes the queued changes itself.
    pub fn fail_all(&self, reason: &str, on_fatal: &OnFatal) {
        for queued in self.fail(reason, on_fatal) {
            (queued.done)(Err(io::Error::other(Error::Failed(reason.to_owned()))));
        }
    }

    pub fn stats(&self) -> Stats {
        let mut stats = self.counters.stats();
        let state = self.lock();
        stats.segments = state.segments.len() as u64;
        stats.live_bytes = state.index.live_bytes();
        stats.queued_bytes = state.queued_bytes;
        stats.is_waiting = !state.queue.is_empty() || self.counters.busy.load(Ordering::Relaxed);
        stats
    }
}

impl SharedState {
    /// Why no more changes are accepted, if so.
    pub fn refusal(&self) -> Option<io::Error> {
        match (&self.failed, self.closing) {
            (Some(reason), _) => Some(io::Error::other(Error::Failed(reason.clone()))),
            (None, true) => Some(io::Error::other("the journal is closed")),
            (None, false) => None,
        }
    }

    pub fn failure(&self) -> Option<&str> {
        self.failed.as_deref()
    }

    pub fn push(&mut self, queued: QueuedChange) {
        self.queued_bytes += queued.bytes;
        if let Change::Entries { entries, .. } = &queued.change {
            let came = u32::try_from(entries.len()).unwrap_or(u32::MAX);
            self.announced = self.announced.saturating_sub(came);
        }
        self.queue.push_back(queued);
    }

    fn drain(&mut self) -> DrainedChanges {
        self.queued_bytes = 0;
        let index = &self.index;
        let groups = std::mem::take(&mut self.committed_changed);
        let committed = groups.into_iter().map(|group| (group, index.state(group).committed));
        DrainedChanges { committed: committed.collect(), changes: std::mem::take(&mut self.queue) }
    }
}

/// Counters that do not need the lock of the state.
#[derive(Default)]
pub struct Counters {
    pub syncs: AtomicU64,
    pub batches: AtomicU64,
    pub records: AtomicU64,
    pub bytes: AtomicU64,
    pub copied: AtomicU64,
    last_sync_nanos: AtomicU64,
    slowest_sync_nanos: AtomicU64,
    /// When the current sync began, if there is one.
    sync_began: Mutex<Option<Instant>>,
    pub busy: AtomicBool,
}

impl Counters {
    pub fn timed_sync(&self, file: &dyn File) -> io::Result<()> {
        let began = Instant::now();
        *self.sync_began.lock() = Some(began);
        let result = file.sync();
        let nanos = began.elapsed().as_nanos() as u64;
        *self.sync_began.lock() = None;
        self.last_sync_nanos.store(nanos, Ordering::Relaxed);
        self.slowest_sync_nanos.fetch_max(nanos, Ordering::Relaxed);
        self.syncs.fetch_add(1, Ordering::Relaxed);
        result
    }

    fn stats(&self) -> Stats {
        let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let sync_began = *self.sync_began.lock();
        Stats {
            syncs: load(&self.syncs),
            batches: load(&self.batches),
            records: load(&self.records),
            bytes: load(&self.bytes),
            copied: load(&self.copied),
            last_sync: Duration::from_nanos(load(&self.last_sync_nanos)),
            slowest_sync: Duration::from_nanos(load(&self.slowest_sync_nanos)),
            sync_under_way: sync_began.map(|began| began.elapsed()),
            ..Stats::default()
        }
    }
}
