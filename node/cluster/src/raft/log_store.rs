//! openraft's log storage for one group, over the journal that all groups share. Entries are only
//! translated here; the journal writes them.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures::{Stream, stream};
use openraft::OptionalSend;
use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use tokio::sync::oneshot;
use vaultaire_proto::GroupId;
use vaultaire_proto::planted::{self, PlantedFault};
use vaultaire_proto::steps::{self, CrashPoint};

use super::codec;
use super::positions::OwnPosition;
use super::types::{Entry, LogId, TypeConfig, Vote};
use crate::data_dir::recovery_hints;
use crate::exclusion::AHEAD;
use crate::journal::handle::Journal;
use crate::journal::{Completion, Entry as Record};

/// Payload bytes in one page of entries.
const PAGE_BYTES_MAX: u64 = 4 << 20;

/// A group's log. Clones share it.
#[derive(Clone)]
pub struct LogStore {
    journal: Arc<Journal>,
    group: GroupId,
    /// Payload bytes appended since the start, for the purge policy.
    appended_bytes: Arc<AtomicU64>,
    /// Up to where this node has applied the log.
    applied: Arc<AtomicU64>,
    /// The last index of the last installed snapshot. Earlier entries in this log may come from a former leader,
    /// and are about to be purged.
    installed: Arc<AtomicU64>,
    position: Arc<OwnPosition>,
}

impl LogStore {
    pub fn new(journal: Arc<Journal>, group: GroupId) -> Self {
        let (appended_bytes, applied, installed) = Default::default();
        Self { journal, group, appended_bytes, applied, installed, position: Arc::default() }
    }

    pub fn position(&self) -> Arc<OwnPosition> {
        Arc::clone(&self.position)
    }

    pub fn appended_bytes(&self) -> u64 {
        self.appended_bytes.load(Ordering::Relaxed)
    }

    /// The size of the entries of all groups.
    pub fn journal_bytes(&self) -> u64 {
        self.journal.stats().live_bytes
    }

    pub fn group(&self) -> GroupId {
        self.group
    }

    /// Up to where this node has applied the log, or is about to.
    pub fn applied(&self) -> u64 {
        self.applied.load(Ordering::Acquire)
    }

    /// Notes that entries up to this one are about to be applied.
    pub fn applies(&self, index: u64) {
        self.applied.store(index, Ordering::Release);
        self.position.raise_committed(index);
    }

    /// Notes that a snapshot took the place of all entries up to this one.
    pub fn installs(&self, index: u64) {
        self.installed.store(index, Ordering::Release);
        self.applies(index);
    }

    /// Whether this log shows which entry was applied at an index. It does not if a snapshot covers the index.
    pub fn knows_applied_entry(&self, index: u64) -> bool {
        index > self.installed.load(Ordering::Acquire)
    }

    /// The error message for a leader that has another entry at an index that this node has applied.
    pub fn ahead_from(&self, index: u64) -> String {
        let applied = self.applied();
        format!(
            "the other nodes have a log of group {} that differs from entry {index} on, and this node has applied up to {applied}: there \
             are {} changes {AHEAD}; {}",
            self.group,
            applied.saturating_add(1).saturating_sub(index),
            recovery_hints::AHEAD
        )
    }

    /// The index of the last entry, or of the last one that was purged.
    pub fn last_index(&self) -> u64 {
        self.journal.state(self.group.0).last.map_or(0, |last| last.index)
    }

    /// The term of an entry. `None`: it is not in this log.
    pub fn term_at(&self, index: u64) -> Option<u64> {
        self.journal.position(self.group.0, index).map(|position| position.term)
    }

    /// Runs a change of the journal and waits until it is durable.
    async fn durably(&self, change: impl FnOnce(&Journal, u16, Completion)) -> io::Result<()> {
        let (done, durable) = oneshot::channel();
        // A failed send is ignored: openraft stops waiting only when it is dropped.
        let done: Completion = Box::new(move |result| _ = done.send(result));
        change(&self.journal, self.group.0, done);
        durable.await.map_err(|_| io::Error::other("the journal was closed"))?
    }

    /// Returns once the entry at `index` is durable here. An entry that was purged already was.
    pub async fn wait_durable(&self, index: u64) -> io::Result<()> {
        if self.journal.is_durable(self.group.0, index) {
            return Ok(());
        }
        self.durably(|journal, group, done| journal.flush(group, done)).await
    }

    /// Appends an entry while no group runs, and returns once it is durable.
    pub async fn append_durably(&self, entry: Entry) -> io::Result<()> {
        let records = vec![record(entry)];
        self.durably(|journal, group, done| journal.append(group, records, done)).await
    }

    /// The index of the last entry that was purged.
    pub fn purged(&self) -> u64 {
        self.journal.state(self.group.0).purged.map_or(0, |purged| purged.index)
    }

    fn read(&self, from: u64, to: u64, bytes_max: u64) -> io::Result<Vec<Entry>> {
        let records =
            self.journal.read(self.group.0, from..to, bytes_max).map_err(io::Error::other)?;
        records.into_iter().map(entry).collect()
    }
}

/// An entry from its stored form.
pub fn entry(record: Record) -> io::Result<Entry> {
    let payload = codec::decode_payload(record.payload).map_err(io::Error::other)?;
    Ok(Entry::new(codec::log_id(record.position), payload))
}

fn record(entry: Entry) -> Record {
    let position = codec::position(&entry.log_id);
    Record { position, payload: codec::encode_payload(entry.payload) }
}

/// Any range of indexes as `from..to`.
fn bounds(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let from = match range.start_bound() {
        Bound::Included(index) => *index,
        Bound::Excluded(index) => index.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let to = match range.end_bound() {
        Bound::Included(index) => index.saturating_add(1),
        Bound::Excluded(index) => *index,
        Bound::Unbounded => u64::MAX,
    };
    (from, to)
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<Entry>> {
        let (from, to) = bounds(&range);
        // No limit: openraft reads a few entries by index this way and needs every one of them.
        // Long ranges are read in pages, by `limited_get_log_entries` and `entries_stream`.
        self.read(from, to, u64::MAX)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.read(start, end, PAGE_BYTES_MAX)
    }

    /// Page by page, so that the stored and the decoded form of a long range are never both in memory.
    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = io::Result<Entry>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (from, to) = bounds(&range);
        let pages = Pages { store: self.clone(), next: from, to, page: Vec::new().into_iter() };
        stream::iter(pages)
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        let vote = self.journal.state(self.group.0).vote;
        let vote =
            vote.map(|bytes| codec::decode_vote(&bytes).map_err(io::Error::other)).transpose()?;

        // openraft reads the vote once, when the group starts.
        self.position.raise_term(vote.as_ref().map_or(0, |vote| vote.leader_id.term));
        Ok(vote)
    }
}

/// Entries of a range, read ahead by one page.
struct Pages {
    store: LogStore,
    next: u64,
    to: u64,
    page: std::vec::IntoIter<Entry>,
}

impl Iterator for Pages {
    type Item = io::Result<Entry>;

    fn next(&mut self) -> Option<Self::Item> {
        if let Some(entry) = self.page.next() {
            return Some(Ok(entry));
        }
        if self.next >= self.to {
            return None;
        }
        match self.store.read(self.next, self.to, PAGE_BYTES_MAX) {
            Ok(page) => {
                self.next = page.last().map_or(self.to, |last| last.log_id.index() + 1);
                self.page = page.into_iter();
                self.page.next().map(Ok)
            }
            Err(error) => {
                self.next = self.to;
                Some(Err(error))
            }
        }
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let state = self.journal.state(self.group.0);
        Ok(LogState {
            last_purged_log_id: state.purged.map(codec::log_id),
            last_log_id: state.last.map(codec::log_id),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.position.raise_term(vote.leader_id.term);

        let vote = codec::encode_vote(vote);
        self.durably(|journal, group, done| journal.save_vote(group, vote, done)).await
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        self.journal.save_committed(self.group.0, committed.as_ref().map(codec::position));
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.journal.state(self.group.0).committed.map(codec::log_id))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let records: Vec<Record> = entries.into_iter().map(record).collect();
        let bytes: usize = records.iter().map(|record| record.payload.len()).sum();
        self.appended_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        let done: Completion = Box::new(move |result| callback.io_completed(result));
        self.journal.append(self.group.0, records, done);
        Ok(())
    }

    /// Applied entries are never truncated, because they were committed. If a leader has others in their place,
    /// it or this node was rolled back to an earlier moment. If this node continued, it would skip the new
    /// entries at these indexes.
    async fn truncate_after(&mut self, last_kept: Option<LogId>) -> io::Result<()> {
        let kept = last_kept.as_ref().map_or(0, LogId::index);
        if kept < self.applied() && !planted::is(PlantedFault::AheadGoesOn) {
            return Err(io::Error::other(self.ahead_from(kept.saturating_add(1))));
        }
        let last_kept = last_kept.as_ref().map(codec::position);
        self.durably(|journal, group, done| journal.truncate_after(group, last_kept, done)).await
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        let upto = codec::position(&upto);
        self.durably(|journal, group, done| journal.purge(group, upto, done)).await?;
        steps::reach(CrashPoint::LogPurged);
        Ok(())
    }
}
