//! Plans the moves that even out the disks of a pool (the backends of one tier). Like all placement, it is pure.
//!
//! A device's *load* is its live bytes as a share of its size. Unlike free space, it falls as soon as a
//! move is committed, so moves do not overshoot while the old copies wait for garbage collection. Copies
//! leave the fullest device of their blob, for the emptiest one that is clearly lower.

use std::collections::BTreeMap;

use vaultaire_proto::row::{CopyPolicy, FailureDomain};
use vaultaire_proto::{BackendId, NodeId};
use vaultaire_storage::space::Space;

use super::safety::offered;
use super::{Accepts, Candidate, Health};

/// Loads that differ by no more than this are even.
const TOLERANCE: f64 = 0.05;

/// The devices of one pool, with the moves that were planned so far.
#[derive(Clone, Debug, Default)]
pub struct Balance {
    devices: Vec<Device>,
    /// A device gives up copies only above this load.
    source_load_min: f64,
}

#[derive(Clone, Debug)]
struct Device {
    directories: Vec<Candidate>,
    space: Space,
    live_bytes: u64,
    has_room: bool,
}

impl Balance {
    /// Leaves out disks that are drained, unhealthy or not measured.
    pub fn new(
        members: &[Candidate],
        health: impl Fn(BackendId) -> Health,
        live_bytes: impl Fn(BackendId) -> u64,
    ) -> Self {
        let mut devices: BTreeMap<(NodeId, u32), Device> = BTreeMap::new();
        for one in members.iter().filter(|one| one.takes != Accepts::Nothing) {
            let Some((home, space)) = one.home.zip(one.disk.space) else { continue };
            let health = health(one.backend);
            if !matches!(health, Health::Well | Health::Low | Health::Full)
                || space.total_bytes == 0
            {
                continue;
            }

            let empty = Device { directories: Vec::new(), space, live_bytes: 0, has_room: true };
            let device = devices.entry((home.node, one.disk.device)).or_insert(empty);
            device.directories.push(*one);
            device.live_bytes = device.live_bytes.saturating_add(live_bytes(one.backend));
            device.has_room &= health == Health::Well;
        }
        Self { devices: devices.into_values().collect(), source_load_min: 0.0 }
    }

    /// Lets only disks above the average load give up copies, for a first pass. Otherwise the disks whose copies
    /// move most easily would give up too many, and later receive others. Where copies must stay apart, a second
    /// pass must do without this.
    pub fn spare_disks_below_average(&mut self) {
        self.source_load_min = self.average_load();
    }

    /// Chooses a move for one of a blob's `movable` copies, as its source and its destination.
    pub fn plan(
        &mut self,
        movable: &[BackendId],
        held: &[BackendId],
        failure_domain: FailureDomain,
        size_bytes: u64,
    ) -> Option<(BackendId, BackendId)> {
        let with_load =
            |id: &BackendId| Some((self.devices.iter().find(|one| one.has(*id))?.load(), *id));
        let mut sources = Vec::from_iter(movable.iter().filter_map(with_load));
        sources.retain(|(load, _)| *load > self.source_load_min);
        sources.sort_by(|one, other| other.0.total_cmp(&one.0));

        sources.into_iter().find_map(|(_, from)| {
            Some((from, self.move_from(from, held, failure_domain, size_bytes)?))
        })
    }

    /// Chooses the new backend for a blob's copy on `from`, and counts the move. The copies stay as far
    /// apart as they are. A blob with a copy that is not on a healthy disk of the pool is left to repair.
    fn move_from(
        &mut self,
        from: BackendId,
        held: &[BackendId],
        failure_domain: FailureDomain,
        size_bytes: u64,
    ) -> Option<BackendId> {
        let before: Vec<Candidate> =
            held.iter().map(|id| self.candidate(*id)).collect::<Option<_>>()?;
        let policy = CopyPolicy { count: u32::try_from(held.len()).ok()?, failure_domain };
        let is_as_safe = |new: &&Candidate| {
            let others = before.iter().filter(|one| one.backend != from);
            let after: Vec<Candidate> = others.chain([*new]).copied().collect();
            !held.contains(&new.backend) && offered(&after, policy).covers(offered(&before, policy))
        };

        let source = self.devices.iter().find(|device| device.has(from))?;
        let emptier = self.devices.iter().filter(|to| source.relieves_to(to, size_bytes));
        let fitting = emptier
            .filter_map(|to| Some((to.load(), to.directories.iter().find(is_as_safe)?.backend)));
        let (_, to) = fitting.min_by(|one, other| one.0.total_cmp(&other.0))?;

        for device in &mut self.devices {
            if device.has(from) {
                device.live_bytes = device.live_bytes.saturating_sub(size_bytes);
            } else if device.has(to) {
                device.live_bytes = device.live_bytes.saturating_add(size_bytes);
                device.space.free_bytes = device.space.free_bytes.saturating_sub(size_bytes);
            }
        }
        Some(to)
    }

    /// At most so many bytes are still to move. Zero: the pool is even.
    pub fn uneven_bytes(&self) -> u64 {
        let is_uneven = |from: &Device| self.devices.iter().any(|to| from.relieves_to(to, 0));
        if !self.devices.iter().any(is_uneven) {
            return 0;
        }

        let average = self.average_load();
        let lacking = self
            .devices
            .iter()
            .map(|one| (average - one.load()).max(0.0) * one.space.total_bytes as f64);
        lacking.sum::<f64>().ceil() as u64
    }

    fn average_load(&self) -> f64 {
        let live_bytes: f64 = self.devices.iter().map(|one| one.live_bytes as f64).sum();
        let total_bytes: f64 = self.devices.iter().map(|one| one.space.total_bytes as f64).sum();
        live_bytes / total_bytes
    }

    fn candidate(&self, id: BackendId) -> Option<Candidate> {
        let mut all = self.devices.iter().flat_map(|device| &device.directories);
        all.find(|one| one.backend == id).copied()
    }
}

impl Device {
    fn has(&self, backend: BackendId) -> bool {
        self.directories.iter().any(|one| one.backend == backend)
    }

    fn share(&self, bytes: u64) -> f64 {
        bytes as f64 / self.space.total_bytes as f64
    }

    fn load(&self) -> f64 {
        self.share(self.live_bytes)
    }

    /// Whether so many bytes should move from here to another device. That one must remain the emptier
    /// of the two, so nothing moves back, also where other files take up its space.
    fn relieves_to(&self, to: &Self, size_bytes: u64) -> bool {
        let load_here = self.share(self.live_bytes.saturating_sub(size_bytes));
        let load_there = to.share(to.live_bytes.saturating_add(size_bytes));
        let fill_there = to.share(to.space.used_bytes().saturating_add(size_bytes));

        to.has_room
            && self.load() - to.load() > TOLERANCE
            && load_there <= load_here
            && fill_there < self.share(self.space.used_bytes())
    }
}
