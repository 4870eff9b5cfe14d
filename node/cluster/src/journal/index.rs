//! The journal's in-memory index, which readers use: the log state of every Raft group and the location of
//! each live entry, including changes that are not written yet. Recent payloads stay in memory, up to a limit.
//! Besides those, each live entry takes one `Slot` of about 72 bytes.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use bytes::Bytes;

use super::record::HEADER_BYTES;
use super::state::LogState;
use super::{Entry, Position};

/// Unused slots that a purge may leave allocated.
const SPARE_SLOTS_MAX: usize = 4096;

/// Where a record is on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Location {
    pub segment: u64,
    pub offset: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryStatus {
    /// Waits to be written, with its payload in memory. The ticket distinguishes it from another entry at
    /// the same index.
    Queued(u64),
    Stored(Location),
}

#[derive(Clone, Debug)]
pub struct Slot {
    pub term: u64,
    pub status: EntryStatus,
    pub payload_bytes: u32,
    pub payload: Option<Bytes>,
}

impl Slot {
    fn record_bytes(&self) -> u64 {
        HEADER_BYTES as u64 + u64::from(self.payload_bytes)
    }
}

/// A live entry that was asked for: in memory, or still to be read from disk.
#[derive(Clone, Debug)]
pub enum FoundEntry {
    Memory(Entry),
    Disk { position: Position, location: Location, payload_bytes: u32 },
}

#[derive(Debug, Default)]
struct GroupIndex {
    state: LogState,
    /// The entries `state.first..=state.last.index`.
    slots: VecDeque<Slot>,
    /// Entries from this index on have their payloads in memory.
    cached_from: u64,
    cached_bytes: u64,
}

#[derive(Debug, Default)]
pub struct Index {
    groups: BTreeMap<u16, GroupIndex>,
    cache_bytes_max: u64,
    cached_bytes: u64,
    live_bytes: u64,
    next_ticket: u64,
}

impl Index {
    pub fn new(cache_bytes_max: u64) -> Index {
        Index { cache_bytes_max, ..Index::default() }
    }

    /// Adds a recovered group. Its slots have no gaps, and all are on disk.
    pub fn restore(&mut self, id: u16, state: LogState, slots: VecDeque<Slot>) {
        self.live_bytes += slots.iter().map(Slot::record_bytes).sum::<u64>();
        let group = GroupIndex {
            cached_from: state.first + slots.len() as u64,
            cached_bytes: 0,
            state,
            slots,
        };
        self.groups.insert(id, group);
    }

    pub fn state(&self, group: u16) -> LogState {
        self.groups.get(&group).map(|group| group.state.clone()).unwrap_or_default()
    }

    pub fn live_bytes(&self) -> u64 {
        self.live_bytes
    }

    /// Adds all entries or none. Returns the ticket of the first; those of the others follow.
    pub fn append(&mut self, id: u16, entries: &[Entry]) -> Result<u64, String> {
        let group = self.groups.entry(id).or_default();
        let mut state = group.state.clone();
        for entry in entries {
            state.append(entry.position)?;
        }
        if group.slots.is_empty() {
            group.cached_from = state.first;
        }
        group.state = state;
        let ticket = self.next_ticket;
        for entry in entries {
            let slot = Slot {
                term: entry.position.term,
                status: EntryStatus::Queued(self.next_ticket),
                payload_bytes: u32::try_from(entry.payload.len()).unwrap_or(u32::MAX),
                payload: Some(entry.payload.clone()),
            };
            self.next_ticket += 1;
            self.live_bytes += slot.record_bytes();
            group.cached_bytes += u64::from(slot.payload_bytes);
            self.cached_bytes += u64::from(slot.payload_bytes);
            group.slots.push_back(slot);
        }
        self.evict();
        Ok(ticket)
    }

    pub fn set_vote(&mut self, id: u16, vote: Bytes) {
        self.groups.entry(id).or_default().state.vote = Some(vote);
    }

    /// Returns whether this changed anything.
    pub fn set_committed(&mut self, id: u16, committed: Option<Position>) -> bool {
        let state = &mut self.groups.entry(id).or_default().state;
        let changed = state.committed != committed;
        state.committed = committed;
        changed
    }

    pub fn truncate(&mut self, id: u16, last_kept: Option<Position>) -> Result<(), String> {
        let group = self.groups.entry(id).or_default();
        if let Some(kept) = last_kept
            && let Some(slot) = group.slot(kept.index)
            && slot.term != kept.term
        {
            return Err(format!("entry {} has term {}, not {}", kept.index, slot.term, kept.term));
        }
        let first = group.state.first;
        let next = group.state.truncate(last_kept)?;
        let keep = usize::try_from(next.saturating_sub(first)).unwrap_or(usize::MAX);
        let gone = group.slots.split_off(keep.min(group.slots.len()));
        group.cached_from = group.cached_from.min(first.max(next));
        self.forget(id, gone);
        Ok(())
    }

    pub fn purge(&mut self, id: u16, upto: Position) -> Result<(), String> {
        let group = self.groups.entry(id).or_default();
        let first = group.state.first;
        let next = group.state.purge(upto)?;
        let count = usize::try_from(next.saturating_sub(first)).unwrap_or(usize::MAX);
        let gone = group.slots.drain(..count.min(group.slots.len())).collect();
        if group.slots.capacity() > SPARE_SLOTS_MAX + 4 * group.slots.len() {
            group.slots.shrink_to_fit();
        }
        group.cached_from = group.cached_from.max(next);
        self.forget(id, gone);
        Ok(())
    }

    /// Called when an entry was written, or copied to another segment, and synced.
    pub fn set_stored(&mut self, id: u16, index: u64, former: EntryStatus, location: Location) {
        let slot = self.groups.get_mut(&id).and_then(|group| group.slot_mut(index));
        // Otherwise the entry was truncated or purged meanwhile, and a later record says so.
        if let Some(slot) = slot.filter(|slot| slot.status == former) {
            slot.status = EntryStatus::Stored(location);
        }
    }

    pub fn slot(&self, id: u16, index: u64) -> Option<&Slot> {
        self.groups.get(&id)?.slot(index)
    }

    /// The first live entries of `range`, up to `max_bytes` of payload but at least one if there is
    /// any.
    pub fn find(&self, id: u16, range: Range<u64>, max_bytes: u64) -> Vec<FoundEntry> {
        let Some(group) = self.groups.get(&id) else { return Vec::new() };
        let first = group.state.first;
        let (mut found, mut bytes) = (Vec::new(), 0);
        let from = usize::try_from(range.start.saturating_sub(first)).unwrap_or(usize::MAX);
        for (slot, index) in group.slots.iter().skip(from).zip(range.start.max(first)..range.end) {
            bytes += u64::from(slot.payload_bytes);
            if bytes > max_bytes && !found.is_empty() {
                break;
            }
            let position = Position { term: slot.term, index };
            found.push(match (&slot.payload, slot.status) {
                (Some(payload), _) => {
                    FoundEntry::Memory(Entry { position, payload: payload.clone() })
                }
                (None, EntryStatus::Stored(location)) => {
                    FoundEntry::Disk { position, location, payload_bytes: slot.payload_bytes }
                }
                (None, EntryStatus::Queued(_)) => unreachable!("a queued entry keeps its payload"),
            });
        }
        found
    }

    pub fn term(&self, id: u16, index: u64) -> Option<u64> {
        self.slot(id, index).map(|slot| slot.term)
    }

    fn forget(&mut self, id: u16, gone: VecDeque<Slot>) {
        let cached = |slot: &Slot| slot.payload.as_ref().map_or(0, |payload| payload.len() as u64);
        let bytes = gone.iter().map(cached).sum::<u64>();
        self.live_bytes -= gone.iter().map(Slot::record_bytes).sum::<u64>();
        self.cached_bytes -= bytes;
        if let Some(group) = self.groups.get_mut(&id) {
            group.cached_bytes -= bytes;
        }
    }

    /// Drops the oldest payloads from memory, first in the group that has the most. It frees an
    /// eighth of the limit at a time, so that this is rare.
    fn evict(&mut self) {
        if self.cached_bytes <= self.cache_bytes_max {
            return;
        }
        let target = self.cache_bytes_max / 8 * 7;
        let mut groups = self.groups.values_mut().collect::<Vec<_>>();
        groups.sort_by_key(|group| std::cmp::Reverse(group.cached_bytes));
        for group in groups {
            while self.cached_bytes > target {
                let Some(freed) = group.evict_one() else { break };
                self.cached_bytes -= freed;
            }
        }
    }
}

impl GroupIndex {
    fn slot(&self, index: u64) -> Option<&Slot> {
        let at = usize::try_from(index.checked_sub(self.state.first)?).ok()?;
        self.slots.get(at)
    }

    fn slot_mut(&mut self, index: u64) -> Option<&mut Slot> {
        let at = usize::try_from(index.checked_sub(self.state.first)?).ok()?;
        self.slots.get_mut(at)
    }

    fn evict_one(&mut self) -> Option<u64> {
        let index = self.cached_from;
        let slot = self.slot_mut(index)?;
        if matches!(slot.status, EntryStatus::Queued(_)) {
            return None;
        }
        let freed = slot.payload.take().map_or(0, |payload| payload.len() as u64);
        self.cached_from += 1;
        self.cached_bytes -= freed;
        Some(freed)
    }
}
