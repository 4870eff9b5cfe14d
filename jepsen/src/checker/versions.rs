//! Checks whether the server's order of writes fits the answers that clients got. Writes report
//! their log position, and reads that of the object returned. Apart from sorting this takes linear
//! time, so it works for millions of operations, and for keys with too many clients for the search.
//!
//! Deletes need not report a position. For them, only what holds at any position is checked, and
//! `linearizable` covers the rest.

use std::collections::{BTreeMap, BTreeSet};

use super::explain::describe;
use super::register::{ABSENT, Constraint, Content, NEVER_NS, Op, OpKind, Register};
use super::spans::Spans;
use super::{Violation, ViolationKind};

/// Checks one key. Reports at most the first violation of each rule.
pub fn check(key: &str, register: &Register) -> Vec<Violation> {
    let order = match WriteOrder::new(key, register) {
        Ok(order) => order,
        Err(violation) => return vec![violation],
    };
    let found = [
        order.real_time(),
        order.shared_positions(),
        order.conditions(),
        order.absences(),
        order.refusals(),
    ];
    found.into_iter().flatten().collect()
}

/// The writes of a key in the order of their log positions.
struct WriteOrder<'a> {
    key: &'a str,
    register: &'a Register,
    contents: BTreeMap<u128, Content>,
    /// Writes except deletes. If the outcome is unknown, the position comes from reads.
    writes: BTreeMap<Content, Vec<&'a Op>>,
    positions: BTreeMap<Content, BTreeSet<u128>>,
    deletes: Spans,
}

impl<'a> WriteOrder<'a> {
    /// Fails if a position has two contents, or a content more positions than writes.
    fn new(key: &'a str, register: &'a Register) -> Result<Self, Violation> {
        let (contents, writes, positions) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        let deletes = register.deletes();
        let mut order = Self { key, register, contents, writes, positions, deletes };
        for op in &register.ops {
            if let Some(content) = op.written().filter(|content| *content != ABSENT) {
                order.writes.entry(content).or_default().push(op);
            }
        }

        for op in &register.ops {
            let content = match op.kind {
                OpKind::Write { content, .. } | OpKind::Read(Constraint::Is(content)) => content,
                OpKind::Read(Constraint::Not(_) | Constraint::IsOrAbsent(_)) => continue,
            };
            order.place(op, content)?;
        }
        Ok(order)
    }

    fn place(&mut self, op: &Op, content: Content) -> Result<(), Violation> {
        let Some(position) = op.position else {
            return Ok(());
        };
        let there = *self.contents.entry(position).or_insert(content);
        if there != content {
            let (one, other) = (self.register.name(there), self.register.name(content));
            let detail = format!("position {} holds {one} and {other}", format_position(position));
            return Err(Violation::new(ViolationKind::WrongBytes, self.key, detail));
        }
        if content == ABSENT {
            return Ok(());
        }

        // `refusals` reports a content that nobody wrote.
        let positions_max = self.writes_of(content).len().max(1);
        let positions = self.positions.entry(content).or_default();
        positions.insert(position);
        if positions.len() > positions_max {
            let name = self.register.name(content);
            let all: Vec<String> = positions.iter().copied().map(format_position).collect();
            let detail =
                format!("{name} is at positions {}: a write was applied twice", all.join(" and "));
            return Err(Violation::new(ViolationKind::Phantom, self.key, detail));
        }
        Ok(())
    }

    fn writes_of(&self, content: Content) -> &[&'a Op] {
        self.writes.get(&content).map_or(&[], Vec::as_slice)
    }

    /// Two writes with one position mean that one got the other's response and was not executed.
    fn shared_positions(&self) -> Option<Violation> {
        let mut writers = BTreeMap::new();
        self.writes.values().flatten().find_map(|op| {
            let position = op.position?;
            let other = writers.insert(position, op)?;
            let detail = format!(
                "{} and {} were both acknowledged at position {}",
                describe(self.register, other),
                describe(self.register, op),
                format_position(position),
            );
            Some(Violation::new(ViolationKind::Lost, self.key, detail))
        })
    }

    /// An operation after the end of another must not have a lower position, and a write must have
    /// a higher one.
    fn real_time(&self) -> Option<Violation> {
        let placed = self.register.ops.iter().filter_map(|op| Some((op, op.position?)));
        let mut starts: Vec<(&Op, u128)> = placed.collect();
        let mut ends = starts.clone();
        starts.sort_unstable_by_key(|(op, _)| op.start_ns);
        ends.retain(|(op, _)| !op.is_unknown);
        ends.sort_unstable_by_key(|(op, _)| op.end_ns);
        let mut ends = ends.into_iter().peekable();
        let mut newest: Option<(&Op, u128)> = None;
        for (op, position) in starts {
            while let Some(ended) = ends.next_if(|(ended, _)| ended.end_ns < op.start_ns) {
                if newest.is_none_or(|(_, newest)| newest < ended.1) {
                    newest = Some(ended);
                }
            }
            let Some((before, floor)) = newest else { continue };
            let (kind, is_wrong) = match op.kind {
                OpKind::Write { .. } => (ViolationKind::Order, position <= floor),
                OpKind::Read(_) => (ViolationKind::Stale, position < floor),
            };
            if is_wrong {
                let detail = format!(
                    "{} is at position {}, but {} had ended before at position {}",
                    describe(self.register, op),
                    format_position(position),
                    describe(self.register, before),
                    format_position(floor),
                );
                return Some(Violation::new(kind, self.key, detail));
            }
        }
        None
    }

    /// A conditional write must directly follow the content that it required.
    fn conditions(&self) -> Option<Violation> {
        let mut before: Option<(u128, Content)> = None;
        for (position, content) in &self.contents {
            let replaced = before.replace((*position, *content));
            let writer = match self.writes_of(*content) {
                [only] => Some(only),
                several => several.iter().find(|op| op.position == Some(*position)),
            };
            let Some(op) = writer else { continue };
            let OpKind::Write { needs: Some(needs), .. } = op.kind else { continue };
            let replaced = replaced.map_or(ABSENT, |(_, content)| content);
            let may_be_absent = replaced == ABSENT || self.may_be_deleted(replaced, op.end_ns);
            let is_lawful = match needs {
                Constraint::Is(ABSENT) => may_be_absent,
                Constraint::Is(wanted) if !self.has_all_positions(wanted) => true,
                Constraint::Is(wanted) => wanted == replaced && !self.is_deleted(wanted, op),
                Constraint::Not(_) | Constraint::IsOrAbsent(_) => true,
            };
            if !is_lawful {
                let (written, over) = (describe(self.register, op), self.register.name(replaced));
                let detail = format!("{written} was acknowledged over {over}");
                return Some(Violation::new(ViolationKind::Precondition, self.key, detail));
            }
        }
        None
    }

    /// Whether every write of a content has a reported position. Otherwise it can be anywhere.
    fn has_all_positions(&self, content: Content) -> bool {
        let positions = self.positions.get(&content);
        positions.is_some_and(|positions| positions.len() >= self.writes_of(content).len())
    }

    fn may_be_deleted(&self, content: Content, by_ns: u64) -> bool {
        let written_ns = self.writes_of(content).iter().map(|op| op.start_ns).min().unwrap_or(0);
        self.deletes.latest_end(by_ns).is_some_and(|end_ns| end_ns >= written_ns)
    }

    /// Whether a delete certainly came after every write of the content and before `op` began.
    fn is_deleted(&self, content: Content, op: &Op) -> bool {
        let written_ns = self.writes_of(content).iter().map(|write| write.end_ns).max();
        let deleted_ns = self.deletes.latest_start(op.start_ns);
        written_ns.is_some() && written_ns < deleted_ns
    }

    /// A key may only be missing before its first write, or if a delete can have come last. A
    /// content must not be read after a later delete.
    fn absences(&self) -> Option<Violation> {
        let mut reads: Vec<&Op> =
            self.register.ops.iter().filter(|op| matches!(op.kind, OpKind::Read(_))).collect();
        reads.sort_unstable_by_key(|op| op.start_ns);
        let mut puts: Vec<&Op> = self.writes.values().flatten().copied().collect();
        puts.retain(|op| !op.is_unknown);
        puts.sort_unstable_by_key(|op| op.end_ns);
        let mut puts = puts.into_iter().peekable();
        let mut written_ns = None;
        for read in reads {
            while let Some(put) = puts.next_if(|put| put.end_ns < read.start_ns) {
                written_ns = written_ns.max(Some(put.start_ns));
            }
            let wrong = match read.kind {
                OpKind::Read(Constraint::Is(ABSENT)) if read.position.is_none() => (self
                    .deletes
                    .latest_end(read.end_ns)
                    < written_ns)
                    .then_some((ViolationKind::Lost, "after an acknowledged write and no delete")),
                OpKind::Read(Constraint::Is(content)) => self
                    .is_deleted(content, read)
                    .then_some((ViolationKind::Resurrected, "after a delete that came later")),
                OpKind::Read(Constraint::Not(_) | Constraint::IsOrAbsent(_))
                | OpKind::Write { .. } => None,
            };
            if let Some((kind, why)) = wrong {
                let detail = format!("{} {why}", describe(self.register, read));
                return Some(Violation::new(kind, self.key, detail));
            }
        }
        None
    }

    /// A create must not be refused before any write, and every content that was read must have
    /// been written.
    fn refusals(&self) -> Option<Violation> {
        let first_ns =
            self.writes.values().flatten().map(|op| op.start_ns).min().unwrap_or(NEVER_NS);
        self.register.ops.iter().find_map(|op| match op.kind {
            OpKind::Read(Constraint::Not(ABSENT)) if op.end_ns < first_ns => {
                let detail = format!("{} before anything was written", describe(self.register, op));
                Some(Violation::new(ViolationKind::Precondition, self.key, detail))
            }
            OpKind::Read(Constraint::Is(content)) if content != ABSENT => {
                let writes = self.writes_of(content);
                let is_lawful = writes.iter().any(|write| write.start_ns <= op.end_ns);
                (!is_lawful).then(|| {
                    let detail =
                        format!("{}, which no write can have made", describe(self.register, op));
                    Violation::new(ViolationKind::Phantom, self.key, detail)
                })
            }
            OpKind::Read(_) | OpKind::Write { .. } => None,
        })
    }
}

/// Formats a position. Its 128 bits are generation, log index, and place in the log entry.
fn format_position(position: u128) -> String {
    let (generation, index, place) =
        (position >> 96, (position >> 32) & u128::from(u64::MAX), position & 0xFFFF_FFFF);
    format!("{generation}/{index}.{place}")
}

#[cfg(test)]
mod tests;
