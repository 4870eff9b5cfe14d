//! The ledger is the journal's durable state: the log state of every Raft group, and which segment files hold
//! its live entries. The writer updates it after each sync, and recovery rebuilds it by replaying the records.
//! Readers use `index` instead, which also has queued changes.

use std::collections::BTreeMap;

use bytes::Bytes;
use vaultaire_proto::planted::{self, PlantedFault};

use super::record::{Record, RecordKind};
use super::state::LogState;

/// Live entries `from..=to` of one group that are in one segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentRun {
    pub from: u64,
    pub to: u64,
    pub segment: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct GroupLedger {
    state: LogState,
    /// Sorted by index, without overlaps.
    runs: Vec<SegmentRun>,
}

fn header_state(mut state: LogState) -> LogState {
    if planted::is(PlantedFault::IdleVoteDropped) {
        state.vote = None;
    }
    state
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ledger {
    groups: BTreeMap<u16, GroupLedger>,
}

impl Ledger {
    /// Starts from the states in the oldest segment's header. Replay must find the entries.
    pub fn from_states(states: Vec<(u16, LogState)>) -> Ledger {
        let group = |(id, state)| (id, GroupLedger { state, runs: Vec::new() });
        Ledger { groups: states.into_iter().map(group).collect() }
    }

    /// The states for the header of the next segment.
    pub fn states(&self) -> Vec<(u16, LogState)> {
        let state = |(id, group): (&u16, &GroupLedger)| (*id, header_state(group.state.clone()));
        self.groups.iter().map(state).collect()
    }

    /// Whether a header with these states can follow the records so far.
    pub fn matches_header(&self, states: &[(u16, LogState)]) -> bool {
        let header = states.iter().cloned().map(|(id, state)| (id, header_state(state)));
        self.states().into_iter().eq(header)
    }

    /// Adds a record of `segment`. Fails with the reason if it cannot follow the earlier ones.
    pub fn record(&mut self, segment: u64, record: &Record<'_>) -> Result<(), String> {
        let group = self.groups.entry(record.group).or_default();
        match (record.kind, record.position) {
            (RecordKind::Entry, Some(position)) => {
                group.state.append(position)?;
                group.assign(position.index, segment);
            }
            (RecordKind::Copied, Some(position)) if group.state.is_live(position.index) => {
                group.assign(position.index, segment)
            }
            (RecordKind::Copied, Some(position)) => {
                return Err(format!("entry {} was copied though it is gone", position.index));
            }
            (RecordKind::Vote, _) => {
                group.state.vote = Some(Bytes::copy_from_slice(record.payload))
            }
            (RecordKind::Committed, position) => group.state.committed = position,
            (RecordKind::Truncate, last_kept) => {
                let next = group.state.truncate(last_kept)?;
                group.truncate(next);
            }
            (RecordKind::Purge, Some(upto)) => {
                let next = group.state.purge(upto)?;
                group.purge(next);
            }
            (RecordKind::Entry | RecordKind::Copied | RecordKind::Purge, None) => {
                return Err("a record lacks its position".into());
            }
            (RecordKind::Mark, _) => return Err("a sync marker is inside a batch".into()),
        }
        Ok(())
    }

    /// Whether the segment has live entries.
    pub fn uses(&self, segment: u64) -> bool {
        let uses = |group: &GroupLedger| group.runs.iter().any(|run| run.segment == segment);
        self.groups.values().any(uses)
    }

    /// The live entries of the segment, by group.
    pub fn runs_in(&self, segment: u64) -> Vec<(u16, SegmentRun)> {
        let of_group = |(id, group): (&u16, &GroupLedger)| {
            let runs = group.runs.iter().filter(|run| run.segment == segment);
            runs.map(|run| (*id, *run)).collect::<Vec<_>>()
        };
        self.groups.iter().flat_map(of_group).collect()
    }

    /// The group and index of the first live entry that was not found.
    pub fn missing_entry(&self) -> Option<(u16, u64)> {
        let missing_entry = |(id, group): (&u16, &GroupLedger)| Some((*id, group.missing_entry()?));
        self.groups.iter().find_map(missing_entry)
    }
}

impl GroupLedger {
    fn truncate(&mut self, next: u64) {
        self.runs.retain(|run| run.from < next);
        if let Some(run) = self.runs.last_mut() {
            run.to = run.to.min(next - 1);
        }
    }

    fn purge(&mut self, next: u64) {
        self.runs.retain(|run| run.to >= next);
        if let Some(run) = self.runs.first_mut() {
            run.from = run.from.max(next);
        }
    }

    /// Notes that entry `index` is now in `segment`.
    fn assign(&mut self, index: u64, segment: u64) {
        if let Some(run) = self.runs.last_mut()
            && run.to + 1 == index
            && run.segment == segment
        {
            run.to = index;
            return;
        }
        let at = self.runs.partition_point(|run| run.to < index);
        let mut pieces = vec![SegmentRun { from: index, to: index, segment }];
        let mut replaced = at..at;
        if let Some(run) = self.runs.get(at).copied().filter(|run| run.from <= index) {
            replaced = at..at + 1;
            if run.from < index {
                pieces.insert(0, SegmentRun { to: index - 1, ..run });
            }
            if index < run.to {
                pieces.push(SegmentRun { from: index + 1, ..run });
            }
        }
        self.runs.splice(replaced, pieces);
        self.runs.dedup_by(|next, run| {
            let joins = run.segment == next.segment && run.to + 1 == next.from;
            if joins {
                run.to = next.to;
            }
            joins
        });
    }

    fn missing_entry(&self) -> Option<u64> {
        let (first, last) = self.state.live()?;
        let mut next = first;
        for run in &self.runs {
            if run.from != next {
                return Some(next);
            }
            next = run.to + 1;
        }
        (next != last + 1).then_some(next)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::super::Position;
    use super::*;

    fn write(
        ledger: &mut Ledger,
        segment: u64,
        kind: RecordKind,
        index: u64,
    ) -> Result<(), String> {
        let record =
            Record { kind, group: 1, position: Some(Position { term: 1, index }), payload: b"" };
        ledger.record(segment, &record)
    }

    #[test]
    fn a_copy_moves_an_entry_and_frees_its_segment() {
        let mut ledger = Ledger::default();
        for index in 0..6 {
            write(&mut ledger, 1 + index / 3, RecordKind::Entry, index).unwrap();
        }
        for index in 0..3 {
            assert!(ledger.uses(1));
            write(&mut ledger, 3, RecordKind::Copied, index).unwrap();
        }
        assert!(!ledger.uses(1));
        let run = SegmentRun { from: 0, to: 2, segment: 3 };
        assert_eq!(ledger.runs_in(3), [(1, run)]);
        assert_eq!(ledger.missing_entry(), None);
    }

    #[test]
    fn a_missing_entry_is_a_hole() {
        let mut ledger = Ledger::default();
        for index in 4..9 {
            write(&mut ledger, 1, RecordKind::Entry, index).unwrap();
        }
        let mut replayed = Ledger::from_states(ledger.states());
        assert_eq!(replayed.missing_entry(), Some((1, 4)));
        for index in [4, 5, 7, 8] {
            write(&mut replayed, 2, RecordKind::Copied, index).unwrap();
        }
        assert_eq!(replayed.missing_entry(), Some((1, 6)));
        write(&mut replayed, 2, RecordKind::Purge, 6).unwrap();
        assert_eq!(replayed.missing_entry(), None);
    }

    #[test]
    fn what_cannot_follow_is_refused() {
        let mut ledger = Ledger::default();
        write(&mut ledger, 1, RecordKind::Entry, 5).unwrap();
        assert!(write(&mut ledger, 1, RecordKind::Entry, 7).is_err());
        assert!(write(&mut ledger, 1, RecordKind::Copied, 6).is_err());
        assert!(write(&mut ledger, 1, RecordKind::Truncate, 6).is_err());
        write(&mut ledger, 1, RecordKind::Purge, 9).unwrap();
        assert!(write(&mut ledger, 1, RecordKind::Truncate, 5).is_err());
        assert!(write(&mut ledger, 1, RecordKind::Purge, 9).is_err());
        write(&mut ledger, 1, RecordKind::Entry, 10).unwrap();
    }
}
