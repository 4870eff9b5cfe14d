//! Decides whether the operations on one key are linearizable: whether some order of them respects
//! real time and explains every answer. It uses the search of Wing and Gong with Lowe's
//! just-in-time linearization, and does not rely on the log positions that the server reports.
//!
//! The search walks through starts and ends of operations and keeps every possible configuration:
//! the content of the key, and which open operations have taken effect. An operation takes effect
//! at the latest when it ends. These rules keep the search small without losing any order:
//! - a read that matches the content takes effect at once;
//! - a content that some read has yet to return is not replaced, unless another write can bring it
//!   back;
//! - a write whose content was never read may take effect right before an unconditional write that
//!   hides it;
//! - a write of unknown outcome that may take effect at any time does so only when some operation
//!   depends on it;
//! - contents that no operation distinguishes are equal, and so are open writes of unknown outcome
//!   with the same effect;
//! - of two configurations that differ only in the writes of unknown outcome that they used, the
//!   one that used fewer can reach everything that the other can;
//! - a write of unknown outcome whose content was never read is ignored if no condition was
//!   refused.

use std::collections::{HashMap, HashSet};

use super::register::{ABSENT, Constraint, Content, NEVER_NS, Op, OpKind};

/// How many operations of one key may be open at the same time. Those of unknown outcome stay open.
const OPEN_MAX: usize = 128;

/// How many configurations the search of one key may visit before it gives up.
pub const CONFIGURATIONS_MAX: usize = 4_000_000;

/// How many configurations of a group are compared with each new one to find redundant ones.
const COMPARED_MAX: usize = 512;

/// Stands for all contents that no operation refers to.
const NAMELESS: Content = Content(u32::MAX);

/// The result of the search. `Unknown` is never a pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Linearizable,
    Violation,
    /// The search gave up.
    Unknown(Reason),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    TooManyConfigurations,
    TooManyOpen,
}

/// One possible state of the register and its open operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Configuration {
    content: Content,
    /// The open operations that have taken effect, as a bit for each slot.
    done: u128,
}

/// Checks the operations of one key, given in any order.
pub fn check(ops: &[Op], configurations_max: usize) -> Verdict {
    let mut search = Search::new(ops, configurations_max);
    for event in events(ops, &search.facts) {
        let stepped = match event {
            Event::Start(at) => search.start(at),
            Event::End(at) => search.end(at),
        };
        if let Err(verdict) = stepped {
            return verdict;
        }
    }
    Verdict::Linearizable
}

#[derive(Clone, Copy, Debug)]
enum Event {
    Start(usize),
    End(usize),
}

/// All starts and ends in order of time. At equal times, starts come before ends.
fn events(ops: &[Op], facts: &Facts) -> Vec<Event> {
    let mut events = Vec::with_capacity(ops.len() * 2);
    for (at, op) in ops.iter().enumerate() {
        if op.is_unknown && !facts.is_useful(op) {
            continue;
        }
        events.push((op.start_ns, 0_u8, at, Event::Start(at)));
        if op.end_ns < NEVER_NS {
            events.push((op.end_ns, 1, at, Event::End(at)));
        }
    }
    events.sort_unstable_by_key(|(time, order, at, _)| (*time, *order, *at));
    events.into_iter().map(|(_, _, _, event)| event).collect()
}

/// Properties of contents that follow from the whole history.
#[derive(Debug, Default)]
struct Facts {
    seen: HashSet<Content>,
    /// Contents that the key was known not to hold at some moment. With any, every write may be
    /// needed to explain an answer.
    denied: HashSet<Content>,
    /// Contents that several operations write.
    repeated: HashSet<Content>,
}

impl Facts {
    fn new(ops: &[Op]) -> Self {
        let mut facts = Self::default();
        for constraint in ops.iter().filter_map(Op::constraint) {
            match constraint {
                Constraint::Is(content) => facts.seen.extend([content]),
                Constraint::IsOrAbsent(content) => facts.seen.extend([content, ABSENT]),
                Constraint::Not(content) => facts.denied.extend([content]),
            }
        }

        let mut written = HashSet::new();
        let contents = ops.iter().filter_map(Op::written);
        facts.repeated = contents.filter(|content| !written.insert(*content)).collect();
        facts
    }

    fn canonical(&self, content: Content) -> Content {
        let is_named = self.seen.contains(&content) || self.denied.contains(&content);
        if is_named || content == ABSENT { content } else { NAMELESS }
    }

    fn is_seen(&self, content: Content) -> bool {
        !self.denied.is_empty() || self.seen.contains(&content)
    }

    /// Whether an operation of unknown outcome can explain any answer.
    fn is_useful(&self, op: &Op) -> bool {
        op.written().is_some_and(|content| self.is_seen(content))
    }

    /// Whether this write may take effect at any time, provided that another write hides it.
    fn is_hideable(&self, op: &Op) -> bool {
        match op.kind {
            OpKind::Write { content, needs: None } => !op.is_unknown && !self.is_seen(content),
            OpKind::Write { needs: Some(_), .. } | OpKind::Read(_) => false,
        }
    }
}

struct Search<'a> {
    ops: &'a [Op],
    facts: Facts,
    /// Open operations by slot.
    open: Vec<Option<usize>>,
    /// Slots of operations of unknown outcome that may take effect at any time.
    unknown: u128,
    /// For each slot in `unknown`, earlier ones with the same effect. They are used in order.
    twins: [u128; OPEN_MAX],
    hideable: u128,
    /// For each content, how many acknowledged operations that depend on it have not ended.
    awaited: HashMap<Content, usize>,
    possible: Vec<Configuration>,
    visited: usize,
    visited_max: usize,
}

impl<'a> Search<'a> {
    fn new(ops: &'a [Op], visited_max: usize) -> Self {
        let mut awaited = HashMap::new();
        for content in ops.iter().filter(|op| !op.is_unknown).filter_map(Op::depends_on) {
            *awaited.entry(content).or_default() += 1;
        }
        Self {
            ops,
            awaited,
            facts: Facts::new(ops),
            open: Vec::new(),
            unknown: 0,
            twins: [0; OPEN_MAX],
            hideable: 0,
            possible: vec![Configuration { content: ABSENT, done: 0 }],
            visited: 0,
            visited_max,
        }
    }

    fn start(&mut self, at: usize) -> Result<(), Verdict> {
        let free = self.open.iter().position(Option::is_none);
        let slot = free.unwrap_or(self.open.len());
        if slot >= OPEN_MAX {
            return Err(Verdict::Unknown(Reason::TooManyOpen));
        }
        if slot == self.open.len() {
            self.open.push(None);
        }
        self.open[slot] = Some(at);
        let op = &self.ops[at];
        if op.end_ns == NEVER_NS {
            let (unknown, kind) = (self.unknown, self.canonical(op.kind));
            let is_twin = |(slot, at): &(usize, usize)| {
                unknown & bit(*slot) != 0 && self.canonical(self.ops[*at].kind) == kind
            };
            let twins = open_ops(&self.open).filter(is_twin);
            self.twins[slot] = twins.fold(0, |twins, (slot, _)| twins | bit(slot));
            self.unknown |= bit(slot);
        }
        if self.facts.is_hideable(op) {
            self.hideable |= bit(slot);
        }
        if let OpKind::Read(constraint) = op.kind {
            for one in self.possible.iter_mut().filter(|one| constraint.holds(one.content)) {
                one.done |= bit(slot);
            }
        }
        Ok(())
    }

    fn canonical(&self, kind: OpKind) -> OpKind {
        match kind {
            OpKind::Write { content, needs } => {
                OpKind::Write { content: self.facts.canonical(content), needs }
            }
            OpKind::Read(constraint) => OpKind::Read(constraint),
        }
    }

    fn end(&mut self, at: usize) -> Result<(), Verdict> {
        let Some(slot) = self.open.iter().position(|open| *open == Some(at)) else {
            return Ok(());
        };
        let (wanted, is_unknown) = (bit(slot), self.ops[at].is_unknown);
        // It may also never take effect.
        let without = self.possible.iter().filter(|one| is_unknown && one.done & wanted == 0);
        let mut without: Vec<Configuration> = without.copied().collect();
        if self.possible.iter().any(|one| one.done & wanted == 0) {
            self.force(wanted)?;
        }
        self.possible.append(&mut without);
        if self.possible.is_empty() {
            return Err(Verdict::Violation);
        }
        for one in &mut self.possible {
            one.done &= !wanted;
        }
        self.open[slot] = None;
        self.hideable &= !wanted;
        let awaited = self.ops[at].depends_on().and_then(|content| self.awaited.get_mut(&content));
        if let Some(awaited) = awaited.filter(|_| !is_unknown) {
            *awaited -= 1;
        }
        self.prune();
        Ok(())
    }

    /// Extends every configuration until the operation in slot `wanted` has taken effect.
    fn force(&mut self, wanted: u128) -> Result<(), Verdict> {
        let mut seen = HashSet::new();
        let mut ready = Vec::new();
        let mut work = std::mem::take(&mut self.possible);
        while let Some(one) = work.pop() {
            if !seen.insert(one) {
                continue;
            }
            self.visited += 1;
            if self.visited > self.visited_max {
                return Err(Verdict::Unknown(Reason::TooManyConfigurations));
            }
            if one.done & wanted != 0 {
                ready.push(one);
                continue;
            }
            for (slot, at) in open_ops(&self.open) {
                if one.done & bit(slot) == 0
                    && let Some(next) = self.apply(one, slot, at)
                {
                    work.push(next);
                }
            }
        }
        self.possible = ready;
        Ok(())
    }

    /// Applies an open write to a configuration, if its condition holds and it can be useful.
    fn apply(&self, mut one: Configuration, slot: usize, at: usize) -> Option<Configuration> {
        let OpKind::Write { content, needs } = self.canonical(self.ops[at].kind) else {
            return None;
        };
        let twins = if self.unknown & bit(slot) == 0 { 0 } else { self.twins[slot] };
        if one.done & twins != twins {
            return None;
        }
        match needs {
            Some(constraint) if !constraint.holds(one.content) => return None,
            Some(_) => {}
            None => one.done |= self.hideable,
        }
        one.done |= bit(slot);
        if self.is_awaited(one) {
            return None;
        }
        let before = one.done;
        one.content = content;
        for (slot, at) in open_ops(&self.open) {
            if let OpKind::Read(constraint) = self.ops[at].kind
                && constraint.holds(content)
            {
                one.done |= bit(slot);
            }
        }
        let is_lazy = self.unknown & bit(slot) != 0 && one.done == before;
        (!is_lazy || self.enables(one)).then_some(one)
    }

    /// Whether an unfinished operation still depends on the content, which cannot come back.
    fn is_awaited(&self, one: Configuration) -> bool {
        let awaited = self.awaited.get(&one.content).copied().unwrap_or(0);
        if one.content == ABSENT || awaited == 0 || self.facts.repeated.contains(&one.content) {
            return false;
        }
        let is_done = |(slot, at): &(usize, usize)| {
            !self.ops[*at].is_unknown
                && one.done & bit(*slot) != 0
                && self.ops[*at].depends_on() == Some(one.content)
        };
        awaited > open_ops(&self.open).filter(is_done).count()
    }

    /// Whether an open conditional write can take effect on this content.
    fn enables(&self, one: Configuration) -> bool {
        open_ops(&self.open).any(|(slot, at)| {
            let OpKind::Write { needs: Some(constraint), .. } = self.ops[at].kind else {
                return false;
            };
            one.done & bit(slot) == 0 && constraint.holds(one.content)
        })
    }

    /// Removes duplicates, and configurations that another one makes redundant.
    fn prune(&mut self) {
        let unknown = self.unknown;
        let group = |one: &Configuration| (one.content, one.done & !unknown);
        self.possible
            .sort_unstable_by_key(|one| (group(one), (one.done & unknown).count_ones(), one.done));
        self.possible.dedup();
        if unknown == 0 {
            return;
        }
        let mut kept: Vec<Configuration> = Vec::with_capacity(self.possible.len());
        let mut group_start = 0;
        for one in &self.possible {
            if kept.get(group_start).is_some_and(|first| group(first) != group(one)) {
                group_start = kept.len();
            }
            let compared = kept[group_start..].iter().take(COMPARED_MAX);
            let is_redundant = compared.into_iter().any(|other| other.done & !one.done == 0);
            if !is_redundant {
                kept.push(*one);
            }
        }
        self.possible = kept;
    }
}

fn open_ops(open: &[Option<usize>]) -> impl Iterator<Item = (usize, usize)> {
    open.iter().enumerate().filter_map(|(slot, at)| at.map(|at| (slot, at)))
}

fn bit(slot: usize) -> u128 {
    1 << slot
}

#[cfg(test)]
mod tests;
