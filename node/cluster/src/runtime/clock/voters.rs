//! Tracks the other voters' clocks, to find the time on which a majority agrees. Each Raft message carries the
//! sender's clock, so a new leader knows a majority's clocks from their votes, before its first entry.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use vaultaire_proto::{GroupId, NodeId, TimeMs};

use super::difference::Difference;

/// The clocks of the other members, and which of them vote.
#[derive(Debug, Default)]
pub struct Voters {
    groups: BTreeMap<GroupId, BTreeSet<NodeId>>,
    /// The voters of all groups together. Groups differ while a change of members is in progress.
    all: BTreeSet<NodeId>,
    heard: BTreeMap<NodeId, HeardClock>,
}

/// What a clock said, and this node's steady clock at that moment.
#[derive(Clone, Copy, Debug)]
struct HeardClock {
    /// `None` if the member's release does not send its clock.
    clock: Option<TimeMs>,
    steady: TimeMs,
}

impl HeardClock {
    /// What the clock would say now.
    fn now(&self, steady: TimeMs) -> Option<TimeMs> {
        self.clock.map(|clock| clock.plus_ms(steady.since_ms(self.steady)))
    }
}

impl Voters {
    pub fn elect(&mut self, group: GroupId, voters: BTreeSet<NodeId>) {
        self.groups.insert(group, voters);
        self.all = self.groups.values().flatten().copied().collect();
    }

    /// Records the clock of a member. Zero means that it does not send one.
    pub fn hear(&mut self, from: NodeId, clock: TimeMs, steady: TimeMs) {
        let clock = Some(clock).filter(|clock| *clock > TimeMs(0));
        self.heard.insert(from, HeardClock { clock, steady });
    }

    /// The latest time that a majority of the clocks has reached, including this node's own: the
    /// median if all were heard. `None` without other voters, or if too few were heard.
    pub fn agreed(&self, own: TimeMs, steady: TimeMs) -> Option<TimeMs> {
        let count = self.count();
        if count < 2 {
            return None;
        }
        let mut clocks: Vec<TimeMs> = self.others(steady).chain([own]).collect();
        clocks.sort_unstable_by_key(|clock| Reverse(*clock));
        clocks.get(count / 2).copied()
    }

    /// Whether a majority agrees on this time, with this node's own clock if it is given.
    pub fn is_majority_time(&self, time: TimeMs, own: Option<TimeMs>, steady: TimeMs) -> bool {
        let same = |clock: &TimeMs| !Difference::between(*clock, time).is_large();
        self.others(steady).chain(own).filter(same).count() > self.count() / 2
    }

    /// The number of voters, without those that do not send their clocks.
    fn count(&self) -> usize {
        let is_silent =
            |voter: &&NodeId| self.heard.get(voter).is_some_and(|heard| heard.clock.is_none());
        self.all.len().saturating_sub(self.all.iter().filter(is_silent).count())
    }

    fn others(&self, steady: TimeMs) -> impl Iterator<Item = TimeMs> {
        self.all.iter().filter_map(move |voter| self.heard.get(voter)?.now(steady))
    }

    /// The clocks that were heard since `since`.
    pub fn clocks(&self, since: TimeMs, steady: TimeMs) -> BTreeMap<NodeId, TimeMs> {
        let voters = self.all.iter().filter_map(|voter| Some((*voter, self.heard.get(voter)?)));
        let fresh = voters.filter(|(_, heard)| heard.steady >= since);
        fresh.filter_map(|(voter, heard)| Some((voter, heard.now(steady)?))).collect()
    }
}
