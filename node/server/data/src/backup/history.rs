//! History points: log positions that also identify the timeline of the log.
//!
//! After a rollback, new entries reuse the terms and indexes of abandoned ones. A point therefore includes the time of
//! the last command. The log and the tables both record that time, so any full backup, incremental backup or log can be
//! checked against any other.

use std::sync::Arc;

use vaultaire_cluster::error::Error;
use vaultaire_cluster::journal::Entry;
use vaultaire_cluster::journal::handle::Journal;
use vaultaire_cluster::raft::rebuild::stamp_of;
use vaultaire_cluster::tables::table::Table;
use vaultaire_proto::state::clock;
use vaultaire_proto::wire::v1::{GroupChanges, HistoryPoint, LogEntry, LogId};

/// How many of Raft's own entries, which have no time, may precede a point in the log.
pub const UNSTAMPED_ENTRIES_MAX: u64 = 4;

/// The maximum payload of one group in an incremental backup.
const GROUP_BYTES_MAX: u64 = 8 << 20;

/// One point for each group, the control group first.
pub type Points = Vec<HistoryPoint>;

pub fn of_table(table: &Table) -> Result<HistoryPoint, Error> {
    let view = table.view();
    let applied = table.meta_of(&view)?.applied.unwrap_or_default();
    let stamped_at_ms = clock::get(&view).0.0;
    Ok(HistoryPoint { term: applied.term, index: applied.index, stamped_at_ms })
}

pub fn of_tables(tables: &[Arc<Table>]) -> Result<Points, Error> {
    tables.iter().map(|table| of_table(table)).collect()
}

/// The point at a log index. `None` if the log lacks the entry, or has no command shortly before it.
pub fn in_log(journal: &Journal, group: u16, index: u64) -> Option<HistoryPoint> {
    let range = index.saturating_sub(UNSTAMPED_ENTRIES_MAX - 1)..index.saturating_add(1);
    let entries = journal.read(group, range, u64::MAX).ok()?;

    let point = after(HistoryPoint::default(), &Vec::from_iter(entries.into_iter().map(to_wire)));
    (point.index == index && point.stamped_at_ms > 0).then_some(point)
}

/// The point that consecutive entries lead to.
pub fn after(start: HistoryPoint, entries: &[LogEntry]) -> HistoryPoint {
    let Some(LogId { term, index }) = entries.last().and_then(|last| last.id) else { return start };
    let stamp = entries.iter().rev().find_map(|entry| stamp_of(&entry.payload));
    HistoryPoint {
        term,
        index,
        stamped_at_ms: start.stamped_at_ms.max(stamp.unwrap_or_default().0),
    }
}

pub fn end_of(changes: &GroupChanges) -> HistoryPoint {
    after(changes.predecessor.unwrap_or_default(), &changes.entries)
}

/// The entries of each group after its point, up to its index in `until` or to a size limit. `None` if
/// some were purged. Blocks.
pub fn read_log(
    journal: &Journal,
    points: &[HistoryPoint],
    until: &[u64],
) -> Result<Option<Vec<GroupChanges>>, Error> {
    let mut groups = Vec::new();

    for (group, (point, until)) in (0..).zip(points.iter().zip(until)) {
        let wanted = point.index + 1..point.index.max(*until) + 1;
        let entries = journal.read(group, wanted.clone(), GROUP_BYTES_MAX);
        let entries = entries.map_err(|error| Error::engine("the log", error))?;
        if !wanted.is_empty()
            && entries.first().is_none_or(|first| first.position.index != wanted.start)
        {
            return Ok(None);
        }

        groups.push(GroupChanges {
            group: group.into(),
            next_index: wanted.start + entries.len() as u64,
            entries: entries.into_iter().map(to_wire).collect(),
            predecessor: Some(*point),
        });
    }
    Ok(Some(groups))
}

pub fn to_wire(Entry { position, payload }: Entry) -> LogEntry {
    LogEntry { id: Some(LogId { term: position.term, index: position.index }), payload }
}

pub fn index_of(entry: &LogEntry) -> u64 {
    entry.id.unwrap_or_default().index
}
