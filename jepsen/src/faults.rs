//! Plans which faults hit a cluster, and when, from the seed alone. Faults of processes, links,
//! membership and objects run side by side, so that they overlap. `faults::execution` carries the plans
//! out.

pub mod blobs;
pub mod migration;
pub mod execution;
pub mod injector;
mod damage;
pub mod disasters;
mod lifecycle;
mod links;
mod members;
mod objects;
mod processes;
mod side_bucket;

use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

/// The longest duration of a fault: longer than an election and than a lease.
const LASTS_MAX: Duration = Duration::from_secs(4);
const LASTS_MIN: Duration = Duration::from_millis(500);

/// How long a cluster's only node is down after a kill. Clients notice, and cannot do more.
const SOLE_DOWN: Duration = Duration::from_millis(100);

/// The longest pause between two faults of one group.
const QUIET_MAX: Duration = Duration::from_secs(3);

/// Time that a fault takes beyond its duration, for example to start a node.
const OVERHEAD: Duration = Duration::from_secs(4);

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Nemesis {
    /// SIGKILL to one node, and a start some time later.
    Kill,
    /// SIGKILL to one node, and again during its next starts, or right after it became ready.
    KillStarting,
    /// SIGSTOP and SIGCONT: the node does not notice that time has passed.
    Pause,
    /// SIGTERM, a clean end, and a start some time later.
    Restart,
    /// SIGKILL to all nodes that store objects, and a start of them all.
    KillAll,
    /// SIGKILL to a gateway, and a start some time later.
    KillGateway,
    /// SIGKILL, and a start with a clock that is off or runs at another rate.
    ClockSkew,
    /// A node's file system has no room, for objects or for anything.
    DiskFull,
    /// After a kill, garbage lies where the journal's next write would have gone.
    TornJournal,
    /// One bit of the journal is flipped. The node must refuse it, and a new node replaces it.
    FlippedJournal,
    /// The journal is cut short. The node must refuse it, and a new node replaces it.
    CutJournal,
    /// No packets pass between two parts of the cluster.
    Halves,
    /// The node that leads most groups is cut off.
    IsolateLeader,
    /// Packets between a node and the others arrive in one direction only.
    OneWay,
    /// Two parts of the cluster are connected only through one node.
    Bridge,
    /// Every node reaches a majority, and each a different one.
    MajorityRing,
    /// Some of the packets from and to a node are lost.
    PacketLoss,
    /// Packets from and to a node arrive late.
    Delay,
    /// Connections from and to a node are reset again and again.
    Reset,
    /// Connections from and to a node stay open, but no data passes.
    HalfOpen,
    /// A node is cut off while the others make snapshots and truncate their logs.
    LaggingSnapshot,
    /// Leaders transfer their leadership.
    TransferLeader,
    /// A voter becomes a learner, and a voter again.
    Demote,
    /// A new node joins as a voter or learner, and is removed.
    Guest,
    /// One of two copies of many blobs is deleted, or has a flipped bit.
    Damage,
    /// Buckets want a single copy of each object, and later two again.
    FewerCopies,
    /// A node's disk is emptied, and takes objects again before that is done.
    Drain,
    /// The clients' objects are sent to another tier, which is then evacuated.
    Evacuate,
    /// A lifecycle rule lets objects go by their tag, and some are tagged anew meanwhile.
    Retag,
    /// The clients' bucket is adopted. It is owned, emptied and given back, while somebody writes at its store.
    Migration,
    /// After the load, all nodes start with a clock that is 400 days ahead, and then with the right one.
    YearsAhead,
    /// After the load, the clock of one running node jumps, and then those of all that were paused.
    ClockJump,
    /// After the load, every data directory is rolled back from an older copy, each of another moment.
    Rollback,
    /// After the load, all data directories are rolled back to one moment, and the disks are not.
    Rewind,
    /// After the load, two nodes are told to go on alone. One does, and the others join it.
    Recover,
    /// After the load, all data directories are lost, and a backup is older than moves between tiers.
    Restore,
    /// After the load, the writes of one disk hang, also while its node starts.
    HangingDisk,
    /// After the load, a part of an object cannot be read for a moment while it moves to an archive.
    UnreadablePart,
    /// After the load, the members of packs in a tier are deleted one by one, and the packs are compacted.
    Compaction,
    /// After the load, a large object is read in ranges while one of its copies has a flipped bit.
    CorruptRange,
    /// After the load, a node gets a second disk in its tier, and then loses the first.
    LostDisk,
}

/// What a fault breaks. Faults of one group never overlap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultGroup {
    Process,
    Link,
    Member,
    Object,
    /// These need the whole cluster, and come after the load.
    Disaster,
}

/// The only node that ever loses its disk, because objects have two copies and restoring them takes a
/// while.
const DOOMED_NODE: u32 = 1;

/// With fewer nodes, every node of a ring would reach all others.
const RING_NODES_MIN: u32 = 5;

/// With fewer nodes, the loss of one leaves no majority.
const LINK_NODES_MIN: u32 = 3;

impl Nemesis {
    pub fn name(self) -> &'static str {
        self.name_and_group().0
    }

    pub fn group(self) -> FaultGroup {
        self.name_and_group().1
    }

    fn name_and_group(self) -> (&'static str, FaultGroup) {
        use FaultGroup::{Disaster, Link, Member, Object, Process};
        match self {
            Nemesis::Kill => ("kill", Process),
            Nemesis::KillStarting => ("kill starting", Process),
            Nemesis::Pause => ("pause", Process),
            Nemesis::Restart => ("restart", Process),
            Nemesis::KillAll => ("kill all", Process),
            Nemesis::KillGateway => ("kill gateway", Process),
            Nemesis::ClockSkew => ("clock skew", Process),
            Nemesis::DiskFull => ("disk full", Process),
            Nemesis::TornJournal => ("torn journal", Process),
            Nemesis::FlippedJournal => ("flipped journal", Process),
            Nemesis::CutJournal => ("cut journal", Process),
            Nemesis::Halves => ("halves", Link),
            Nemesis::IsolateLeader => ("isolate leader", Link),
            Nemesis::OneWay => ("one way", Link),
            Nemesis::Bridge => ("bridge", Link),
            Nemesis::MajorityRing => ("majority ring", Link),
            Nemesis::PacketLoss => ("packet loss", Link),
            Nemesis::Delay => ("delay", Link),
            Nemesis::Reset => ("reset", Link),
            Nemesis::HalfOpen => ("half-open", Link),
            Nemesis::LaggingSnapshot => ("lagging snapshot", Link),
            Nemesis::TransferLeader => ("transfer leader", Member),
            Nemesis::Demote => ("demote", Member),
            Nemesis::Guest => ("guest", Member),
            Nemesis::Damage => ("damage", Object),
            Nemesis::FewerCopies => ("fewer copies", Object),
            Nemesis::Drain => ("drain", Object),
            Nemesis::Evacuate => ("evacuate", Object),
            Nemesis::Retag => ("retag", Object),
            Nemesis::Migration => ("migration", Object),
            Nemesis::YearsAhead => ("years ahead", Disaster),
            Nemesis::ClockJump => ("clock jump", Disaster),
            Nemesis::Rollback => ("rollback", Disaster),
            Nemesis::Rewind => ("rewind", Disaster),
            Nemesis::Recover => ("recover", Disaster),
            Nemesis::Restore => ("restore", Disaster),
            Nemesis::HangingDisk => ("hanging disk", Disaster),
            Nemesis::UnreadablePart => ("unreadable part", Disaster),
            Nemesis::Compaction => ("compaction", Disaster),
            Nemesis::CorruptRange => ("corrupt range", Disaster),
            Nemesis::LostDisk => ("lost disk", Disaster),
        }
    }

    /// Whether it hits exactly one of the nodes that store objects.
    pub fn hits_one_storage_node(self) -> bool {
        let hits_others = matches!(self, Nemesis::KillAll | Nemesis::KillGateway);
        self.group() == FaultGroup::Process && !hits_others
    }

    pub fn is_disaster(self) -> bool {
        self.group() == FaultGroup::Disaster
    }

    /// Whether it takes half a minute or so, and comes only on request.
    pub fn is_slow(self) -> bool {
        matches!(self.group(), FaultGroup::Object | FaultGroup::Disaster)
    }

    /// Whether nodes need more than one tier for it.
    pub fn needs_tiers(self) -> bool {
        matches!(
            self,
            Nemesis::Evacuate | Nemesis::Restore | Nemesis::UnreadablePart | Nemesis::Compaction
        )
    }

    /// Whether a cluster of this size can have this fault.
    pub fn fits(self, nodes: u32, gateways: u32) -> bool {
        match (self, self.group()) {
            (Nemesis::KillGateway, _) => gateways > 0,
            (Nemesis::MajorityRing, _) => nodes >= RING_NODES_MIN,
            (Nemesis::FlippedJournal | Nemesis::CutJournal, _)
            | (
                _,
                FaultGroup::Link | FaultGroup::Member | FaultGroup::Object | FaultGroup::Disaster,
            ) => nodes >= LINK_NODES_MIN,
            (_, FaultGroup::Process) => nodes > 0,
        }
    }

    /// The node to hit. Only the last one has a small disk.
    fn node(self, random: u32, nodes: u32) -> u32 {
        match self {
            Nemesis::DiskFull => nodes - 1,
            Nemesis::FlippedJournal | Nemesis::CutJournal => DOOMED_NODE % nodes,
            _ => random,
        }
    }

    /// Whether it needs namespaces.
    pub fn needs_sandbox(self) -> bool {
        self.group() == FaultGroup::Link || matches!(self, Nemesis::DiskFull | Nemesis::HangingDisk)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fault {
    pub after: Duration,
    pub nemesis: Nemesis,
    pub node: u32,
    /// The seed of the fault's random choices.
    pub seed: u64,
    pub duration: Duration,
}

/// An endless sequence of faults of one group. Every kind comes once before any comes twice.
#[derive(Debug)]
pub struct Plan {
    rng: StdRng,
    nodes: u32,
    nemeses: Vec<Nemesis>,
    /// How many kinds have not come yet. They are the first in `nemeses`.
    unseen: usize,
    /// Scales pauses and durations down, so that all kinds fit into the run.
    pace: f64,
}

impl Plan {
    pub fn new(
        seed: u64,
        nodes: u32,
        group: FaultGroup,
        nemeses: &[Nemesis],
        time: Duration,
    ) -> Self {
        let salt = match group {
            FaultGroup::Process => 0xFA17,
            FaultGroup::Link => 0xFA18,
            FaultGroup::Member => 0xFA19,
            FaultGroup::Object | FaultGroup::Disaster => 0xFA1A,
        };
        let mut rng = StdRng::seed_from_u64(seed ^ salt);
        let in_group = nemeses.iter().filter(|nemesis| nemesis.group() == group);
        let mut nemeses: Vec<Nemesis> = in_group.copied().collect();
        nemeses.shuffle(&mut rng);
        let unseen = nemeses.len();
        let each = u32::try_from(unseen.max(1)).unwrap_or(u32::MAX);
        let slot = (time / each).saturating_sub(OVERHEAD);
        let pace = slot.div_duration_f64(LASTS_MAX + QUIET_MAX).clamp(0.1, 1.0);
        Self { rng, nodes, nemeses, unseen, pace }
    }

    /// Whether anybody can serve clients while a node is down.
    pub fn has_others(&self) -> bool {
        self.nodes > 1
    }

    /// Whether some kind has not come yet.
    pub fn is_first_round(&self) -> bool {
        self.unseen > 0
    }

    /// Schedules a fault again that could not be injected.
    pub fn postpone(&mut self, nemesis: Nemesis) {
        if let Some(at) = self.nemeses.iter().position(|one| *one == nemesis)
            && at >= self.unseen
        {
            let nemesis = self.nemeses.remove(at);
            self.nemeses.insert(0, nemesis);
            self.unseen += 1;
        }
    }
}

impl Iterator for Plan {
    type Item = Fault;

    fn next(&mut self) -> Option<Fault> {
        let has_others = self.has_others();
        let rng = &mut self.rng;
        let nemesis = match self.unseen.checked_sub(1) {
            Some(last) => {
                self.unseen = last;
                *self.nemeses.get(last)?
            }
            None => *self.nemeses.get(rng.random_range(0..self.nemeses.len().max(1)))?,
        };
        Some(Fault {
            after: QUIET_MAX.mul_f64(rng.random_range(0.1..1.0) * self.pace),
            nemesis,
            node: nemesis.node(rng.random_range(0..self.nodes), self.nodes),
            seed: rng.random(),
            duration: match nemesis {
                Nemesis::Kill | Nemesis::KillStarting if !has_others => SOLE_DOWN,
                _ => {
                    LASTS_MIN
                        + (LASTS_MAX - LASTS_MIN).mul_f64(rng.random_range(0.0..1.0) * self.pace)
                }
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use clap::ValueEnum;

    use super::*;

    #[test]
    fn the_plan_follows_from_the_seed_and_begins_with_every_kind() {
        let time = Duration::from_secs(60);
        for group in [FaultGroup::Process, FaultGroup::Link, FaultGroup::Member, FaultGroup::Object]
        {
            let all = Nemesis::value_variants();
            let in_group: Vec<_> = all.iter().filter(|one| one.group() == group).collect();
            let plan = |seed| Plan::new(seed, 3, group, all, time).take(50).collect::<Vec<_>>();
            assert_eq!(plan(1), plan(1));
            assert_ne!(plan(1), plan(2));
            let first = &plan(1)[..in_group.len()];
            assert!(in_group.iter().all(|kind| first.iter().any(|fault| fault.nemesis == **kind)));
            let spent: Duration = first.iter().map(|fault| fault.after + fault.duration).sum();
            assert!(spent < time, "{spent:?}");
            assert!(plan(1).iter().all(|fault| fault.node < 3 && fault.duration <= LASTS_MAX));
        }
    }

    #[test]
    fn what_could_not_be_done_comes_again() {
        let (all, time) = (Nemesis::value_variants(), Duration::from_secs(60));
        let mut plan = Plan::new(1, 3, FaultGroup::Member, all, time);
        let mut once: Vec<Nemesis> = plan.by_ref().take(3).map(|fault| fault.nemesis).collect();
        assert!(!plan.is_first_round());
        plan.postpone(once[0]);
        assert!(plan.is_first_round());
        assert_eq!(plan.next().map(|fault| fault.nemesis), once.drain(..1).next());
        assert!(!plan.is_first_round());
    }
}
