//! The state of one Raft group's log, and the rules by which journal records change it. The writer, readers
//! and recovery share these rules, so they cannot disagree about what a record means.

use bytes::Bytes;

use super::Position;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogState {
    pub vote: Option<Bytes>,
    pub committed: Option<Position>,
    pub purged: Option<Position>,
    /// The last entry; the purged position when no entry is left.
    pub last: Option<Position>,
    /// The index of the first live entry, if `last` is not before it.
    pub first: u64,
}

impl LogState {
    /// First and last index of the live entries, if there are any.
    pub fn live(&self) -> Option<(u64, u64)> {
        let last = self.last?;
        (self.first <= last.index).then_some((self.first, last.index))
    }

    pub fn is_live(&self, index: u64) -> bool {
        self.live().is_some_and(|(first, last)| (first..=last).contains(&index))
    }

    /// Adds an entry, which must follow the last one. An empty log may start at any index.
    pub fn append(&mut self, position: Position) -> Result<(), String> {
        match self.last {
            Some(last) if position.index != last.index + 1 => {
                return Err(format!("entry {} cannot follow entry {}", position.index, last.index));
            }
            Some(last) if position.term < last.term => {
                return Err(format!(
                    "entry {} of term {} cannot follow term {}",
                    position.index, position.term, last.term
                ));
            }
            Some(_) => {}
            None => self.first = position.index,
        }
        self.last = Some(position);
        Ok(())
    }

    /// Returns the first index that was removed.
    pub fn truncate(&mut self, last_kept: Option<Position>) -> Result<u64, String> {
        let next = last_kept.map_or(0, |kept| kept.index + 1);
        let end = self.last.map_or(0, |last| last.index + 1);
        let after_purged = self.purged.map_or(0, |purged| purged.index + 1);
        let floor = if last_kept.is_some() { self.first } else { after_purged };
        if next > end || next < floor {
            return Err(format!("a log of {floor}..{end} cannot be truncated to {next}"));
        }
        if next == end && self.last != last_kept {
            return Err(format!("entry {} has another term than the last to be kept", next - 1));
        }
        self.last = last_kept;
        Ok(next)
    }

    /// Returns the first index that is kept.
    pub fn purge(&mut self, upto: Position) -> Result<u64, String> {
        let next = upto.index + 1;
        if self.purged.is_some_and(|purged| upto.index <= purged.index) {
            return Err(format!("purge up to {} goes back", upto.index));
        }
        if self.live().is_some_and(|(first, _)| next < first) {
            let (upto, first) = (upto.index, self.first);
            return Err(format!("purge up to {upto} would leave a hole before {first}"));
        }
        self.purged = Some(upto);
        self.first = next;
        if self.last.is_none_or(|last| last.index <= upto.index) {
            self.last = Some(upto);
        }
        Ok(next)
    }
}
