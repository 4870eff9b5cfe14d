//! Counts the failure domains that copies are in, and chooses backends in different ones.
//!
//! Domains nest: a zone has nodes, a node has devices, and a device has directories. Two directories of
//! one device are the last resort for a copy. They survive a corrupt file, but not a failed disk.

use vaultaire_proto::row::{CopyPolicy, FailureDomain};

use super::{Candidate, wanted_of};

/// A kind of failure domain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// The one that a bucket names.
    Of(FailureDomain),
    Device,
    Directory,
}

pub const NODE: Level = Level::Of(FailureDomain::Node);

/// The number of failure domains of each kind that hold a copy, up to the bucket's replication factor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Safety {
    /// The failure domains of the kind that the bucket names.
    pub domains: usize,
    pub nodes: usize,
    pub devices: usize,
    pub copies: usize,
}

impl Safety {
    /// Whether it is at least as safe in every respect.
    pub fn covers(self, other: Self) -> bool {
        self.domains >= other.domains && self.covers_disks(other)
    }

    /// The same, whatever the zones and regions are.
    pub fn covers_disks(self, other: Self) -> bool {
        self.nodes >= other.nodes && self.devices >= other.devices && self.copies >= other.copies
    }

    /// The widest level at which `room` has a failure domain more, up to nodes.
    pub fn next_level(self, room: Self) -> Level {
        if room.nodes > self.nodes {
            NODE
        } else if room.devices > self.devices {
            Level::Device
        } else {
            Level::Directory
        }
    }
}

/// The safety that these backends of one tier can give a blob. A store that every node can reach holds one copy.
/// Unreachable nodes count: their absence must not make an object less safe.
pub fn offered(members: &[Candidate], copies: CopyPolicy) -> Safety {
    let count = |level| domains(members, level, wanted_of(copies));

    Safety {
        domains: count(Level::Of(copies.failure_domain)),
        nodes: count(NODE),
        devices: count(Level::Device),
        copies: count(Level::Directory).max(members.len().min(1)),
    }
}

/// The safety of copies on all these backends. A store that keeps its bytes safe by itself counts
/// as the maximum.
pub fn safety_of(members: &[Candidate], copies: CopyPolicy) -> Safety {
    if members.iter().all(|one| one.home.is_some()) {
        return offered(members, copies);
    }

    let most = wanted_of(copies);
    Safety { domains: most, nodes: most, devices: most, copies: most }
}

/// In how many failure domains the backends of nodes are, up to `most`. Every PUT counts these, so
/// it allocates nothing.
pub fn domains(members: &[Candidate], level: Level, most: usize) -> usize {
    let is_first = |(place, one): &(usize, &Candidate)| {
        one.home.is_some() && is_apart(one, &members[..*place], level)
    };
    members.iter().enumerate().filter(is_first).take(most).count()
}

/// Whether none of the others is in the failure domain of the candidate.
pub fn is_apart(candidate: &Candidate, others: &[Candidate], level: Level) -> bool {
    !others.iter().any(|other| is_together(candidate, other, level))
}

fn is_together(one: &Candidate, other: &Candidate, level: Level) -> bool {
    let Some((home, other_home)) = one.home.zip(other.home) else {
        return one.backend == other.backend;
    };

    match level {
        Level::Of(failure_domain) => {
            home.domain(failure_domain) == other_home.domain(failure_domain)
        }
        Level::Device => home.node == other_home.node && one.disk.device == other.disk.device,
        Level::Directory => {
            home.node == other_home.node && one.disk.directory == other.disk.directory
        }
    }
}

/// Chooses the `needed` copies in the order given, but those first that are in a wider failure
/// domain of their own. A second disk of a node does not stand in for a node that is needed, nor a
/// second directory for a disk.
pub fn spread_out(
    ordered: &[Candidate],
    failure_domain: FailureDomain,
    needed: Safety,
) -> Vec<Candidate> {
    let mut chosen: Vec<Candidate> = Vec::new();

    for (level, required) in [
        (Level::Of(failure_domain), 0),
        (NODE, needed.nodes),
        (Level::Device, needed.devices),
        (Level::Directory, needed.copies),
    ] {
        for candidate in ordered {
            if chosen.len() < needed.copies && is_apart(candidate, &chosen, level) {
                chosen.push(*candidate);
            }
        }
        if chosen.len() < required {
            break;
        }
    }
    chosen
}
