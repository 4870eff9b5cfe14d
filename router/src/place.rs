//! Placement: which backends get a new blob, and in which order copies are read. A *pool* is the set of backends of
//! one tier. All functions are pure: backends, health and locality are arguments. `place/safety.rs` counts failure
//! domains, and `place/order.rs` prefers disks with room. `place/plan.rs` plans every change to existing copies,
//! with the rules for redundancy in `upkeep`, for other tiers in `tier`, and for even disks in `balance`.

mod safety;
mod order;
pub mod plan;
pub mod tier;
mod upkeep;
pub mod balance;

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use vaultaire_proto::object::{Blob, Location};
use vaultaire_proto::row::{BackendRow, CopyPolicy, FailureDomain};
use vaultaire_proto::{BackendId, NodeId};
use vaultaire_storage::space::Space;

use self::order::preferred;
use self::safety::{Safety, offered, spread_out};

/// A backend that is not lost, and what it accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Candidate {
    pub backend: BackendId,
    /// The backend's pool, by preference: the first is zero. The backends of one tier are a pool.
    pub pool: usize,
    pub takes: Accepts,
    /// The location of its node. `None` for a store that every node can reach, such as a cloud bucket, which
    /// provides its own redundancy.
    pub home: Option<NodeLocation>,
    /// Whether it is on this node.
    pub local: bool,
    pub disk: Disk,
}

/// Where a backend is on its node. By default, the whole node counts as one disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Disk {
    /// Directories of one node with the same number fail together.
    pub device: u32,
    /// Its own id, if its node has a list of paths and so may hold several copies of a blob.
    pub directory: Option<BackendId>,
    /// The last measurement.
    pub space: Option<Space>,
    /// The fill up to which it takes the copies of other tiers, if its tier has a watermark.
    pub overflow_percent: Option<u32>,
}

impl Disk {
    pub fn of(row: &BackendRow) -> Self {
        let Some(listed) = &row.disk else { return Self::default() };
        Self { device: listed.device, directory: Some(row.id), ..Self::default() }
    }

    /// Whether its remaining space is reserved for new objects.
    fn is_reserved(&self) -> bool {
        self.overflow_percent.is_some_and(|percent| self.is_filled_to(percent))
    }

    fn is_filled_to(&self, percent: u32) -> bool {
        self.space.is_some_and(|space| {
            u128::from(space.used_bytes()) * 100
                >= u128::from(space.total_bytes) * u128::from(percent)
        })
    }
}

impl Candidate {
    /// How far its bytes travel to this node. Without a known location, all other nodes are alike.
    pub fn distance(self, here: Option<NodeLocation>) -> usize {
        match (self.local, here.zip(self.home)) {
            (true, _) => 0,
            (false, Some((here, home))) => here.distance(home),
            (false, None) => usize::MAX,
        }
    }
}

/// The kinds of copies that a backend accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Accepts {
    /// The backend is being drained, or its node is leaving.
    Nothing,
    /// Only more copies of objects that are in its pool already.
    Copies,
    NewObjects,
}

/// The location of a node. Zones and regions are numbers here, since only equality matters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct NodeLocation {
    pub node: NodeId,
    pub zone: u32,
    pub region: u32,
}

/// A failure domain: a node, a zone or a region.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Domain {
    Node(NodeId),
    Zone(u32, u32),
    Region(u32),
}

impl NodeLocation {
    pub fn domain(self, failure_domain: FailureDomain) -> Domain {
        match failure_domain {
            FailureDomain::Node => Domain::Node(self.node),
            FailureDomain::Zone => Domain::Zone(self.region, self.zone),
            FailureDomain::Region => Domain::Region(self.region),
        }
    }

    /// The distance between the two: 0 on one node, 1 in one zone, 2 in one region, else 3.
    pub fn distance(self, other: Self) -> usize {
        let differs = |failure_domain: &FailureDomain| {
            self.domain(*failure_domain) != other.domain(*failure_domain)
        };
        [FailureDomain::Node, FailureDomain::Zone, FailureDomain::Region]
            .into_iter()
            .filter(differs)
            .count()
    }
}

/// The health of a backend, as this node sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Health {
    Well,
    /// It failed a moment ago, or does not keep data intact.
    Suspect,
    /// There is little room left on it.
    Low,
    /// The blob that is to be written does not fit.
    Full,
    /// Its writes hang or fail again and again, while it still serves what it holds.
    Unwritable,
    /// The cluster counts its node as away, or it can neither be written nor read.
    Away,
    /// It is not open on this node.
    Absent,
    /// It can be read, but repair replaces its copies. Only plans for existing blobs see this.
    Failing,
    /// It has been unreachable for so long that repair replaces its copies.
    Down,
}

impl Health {
    pub fn is_reachable(self) -> bool {
        !matches!(self, Self::Away | Self::Absent | Self::Down)
    }

    /// Whether the backend can be read.
    fn serves(self) -> bool {
        match self {
            Self::Well | Self::Low | Self::Full | Self::Unwritable => true,
            Self::Suspect | Self::Away | Self::Absent | Self::Failing | Self::Down => false,
        }
    }

    /// Whether it may take a copy now.
    fn takes_copies(self) -> bool {
        match self {
            Self::Well | Self::Suspect | Self::Low => true,
            Self::Full
            | Self::Unwritable
            | Self::Away
            | Self::Absent
            | Self::Failing
            | Self::Down => false,
        }
    }

    /// Whether new objects are written without this backend until it is back. One that has just failed does not
    /// count, since an object with fewer copies is less safe.
    fn is_out(self) -> bool {
        match self {
            Self::Unwritable | Self::Away | Self::Failing | Self::Down => true,
            Self::Well | Self::Suspect | Self::Low | Self::Full | Self::Absent => false,
        }
    }
}

/// Why there is no place for a new object. The numbers are those of the pool that came closest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "an object needs {wanted} copies on different nodes or disks, in as many failure domains as \
     there are, and the tier can store only {found} ({full} backend(s) are full); check \
     `vaultaire backend list` and `vaultaire cluster members`"
)]
pub struct NotEnoughBackends {
    pub wanted: usize,
    pub found: usize,
    /// How many have no room for it.
    pub full: usize,
}

/// Whether a new blob needs all of its copies before the write is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Needs {
    All,
    /// Copies on unavailable backends may be made later. A majority is needed in any case, which is
    /// never fewer than two where two are wanted.
    Majority,
}

/// Chooses the backends for a new blob from the first pool that has enough of them: in as many
/// failure domains as there are, then on as many nodes, and then on as many disks. A small pool
/// gets fewer copies. Backends that failed a moment ago, and then those with little room, are used
/// only if the others do not suffice. If no pool has enough because nodes are away, a majority of the
/// copies will do, and the repair worker makes the others once the nodes are back.
pub fn choose(
    candidates: &[Candidate],
    copies: CopyPolicy,
    health: impl Fn(BackendId) -> Health,
    seed: usize,
) -> Result<Vec<BackendId>, NotEnoughBackends> {
    let candidates: Vec<Candidate> = written(candidates).collect();
    let pools: BTreeSet<usize> = candidates.iter().map(|candidate| candidate.pool).collect();
    let mut short = NotEnoughBackends { wanted: wanted_of(copies), found: 0, full: 0 };
    let worst = [Health::Well, Health::Suspect, Health::Low];
    let ways =
        [Needs::All, Needs::Majority].into_iter().flat_map(|needs| worst.map(|one| (needs, one)));
    for (needs, worst) in ways {
        for pool in &pools {
            let members: Vec<Candidate> =
                candidates.iter().copied().filter(|candidate| candidate.pool == *pool).collect();
            let needed = needed(&members, copies, needs, &health);
            let usable = members.iter().copied().filter(|member| health(member.backend) <= worst);
            let chosen = spread_out(&preferred(usable, seed), copies.failure_domain, needed);
            if needed.copies > 0 && offered(&chosen, copies).covers(needed) {
                return Ok(chosen.iter().map(|candidate| candidate.backend).collect());
            }
            if chosen.len() >= short.found {
                let full = members.iter().filter(|one| health(one.backend) == Health::Full).count();
                short = NotEnoughBackends { wanted: needed.copies, found: chosen.len(), full };
            }
        }
    }
    Err(short)
}

/// How safe a new blob in a pool must be before its write is acknowledged.
fn needed(
    members: &[Candidate],
    copies: CopyPolicy,
    needs: Needs,
    health: impl Fn(BackendId) -> Health,
) -> Safety {
    let all = offered(members, copies);
    if needs == Needs::All {
        return all;
    }

    let is_there = |one: &&Candidate| !health(one.backend).is_out();
    let there: Vec<Candidate> = members.iter().filter(is_there).copied().collect();
    let there = offered(&there, copies);
    let at_least = |all: usize, there: usize| all.min(there.max(all / 2 + 1));

    // The copy for a node that is away waits for that node, and does not go to a second disk of another.
    let nodes = at_least(all.nodes, there.nodes);
    let count = at_least(all.copies, there.copies).min(all.copies - (all.nodes - nodes));
    Safety {
        nodes,
        domains: at_least(all.domains, there.domains),
        devices: at_least(all.devices, there.devices).min(count),
        copies: count,
    }
}

/// The backends that take new objects.
fn written(candidates: &[Candidate]) -> impl Iterator<Item = Candidate> {
    candidates.iter().copied().filter(|one| one.takes == Accepts::NewObjects)
}

fn wanted_of(copies: CopyPolicy) -> usize {
    usize::try_from(copies.count).unwrap_or(usize::MAX)
}

/// How many failure domains have a reachable copy of a blob.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Redundancy {
    pub devices: usize,
    pub nodes: usize,
    pub regions: usize,
    /// A cloud backend, which provides its own redundancy, has a copy.
    pub is_in_cloud: bool,
}

/// The redundancy of a blob with copies on these backends.
pub fn redundancy(
    candidates: &[Candidate],
    held: &[BackendId],
    health: impl Fn(BackendId) -> Health,
) -> Redundancy {
    let is_reachable =
        |one: &&Candidate| held.contains(&one.backend) && health(one.backend).is_reachable();
    let reachable: Vec<Candidate> = candidates.iter().filter(is_reachable).copied().collect();

    let safety = offered(
        &reachable,
        CopyPolicy { count: CopyPolicy::COUNT_MAX, failure_domain: FailureDomain::Region },
    );
    Redundancy {
        devices: safety.devices,
        nodes: safety.nodes,
        regions: safety.domains,
        is_in_cloud: reachable.iter().any(|one| one.home.is_none()),
    }
}

/// The copies of a blob in the order to try them: healthy backends first, then the nearest.
pub fn read_order(
    blob: &Blob,
    health: impl Fn(BackendId) -> Health,
    distance: impl Fn(BackendId) -> usize,
) -> Vec<Location> {
    let mut copies = blob.copies.clone();
    copies.sort_by_key(|copy| {
        let health = health(copy.backend);
        (!health.serves(), !health.is_reachable(), distance(copy.backend))
    });
    copies
}
