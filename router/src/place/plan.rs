//! Plans the next change to a blob's copies, from their current placement towards the desired one. Like all placement,
//! it is pure. Redundancy comes first (`upkeep`), and an even fill of the disks last (`balance`).

use std::collections::BTreeSet;

use vaultaire_proto::BackendId;
use vaultaire_proto::object::{Blob, Location};
use vaultaire_proto::row::{BackendState, CopyPolicy, ShardBackend};

use super::balance::Balance;
use super::tier::{self, TierError};
use super::upkeep::{self, HeldCopies, UpkeepStep};
use super::{Candidate, Health};

/// The backends of the cluster, as one node sees them.
#[derive(Clone, Copy)]
pub struct Topology<'node> {
    pub candidates: &'node [Candidate],
    /// The names of the pools, by number.
    pub tiers: &'node [String],
    pub health: &'node dyn Fn(BackendId) -> Health,
    /// Varies the choice among equally good backends.
    pub seed: usize,
}

#[derive(Debug, Default)]
pub struct Desired<'step> {
    pub copies: CopyPolicy,
    /// The tier that the blob is moving to. `None`: it stays in its tier.
    pub tier: Option<&'step str>,
    /// The tiers whose disks are to be evened out. A planned move is counted in them.
    pub balances: &'step mut [Balance],
}

/// The backends that must not keep copies, as a shard knows them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BackendStates {
    /// Every backend that is not active.
    pub leaving: BTreeSet<BackendId>,
    /// The lost and removed ones among them, which cannot be read.
    pub gone: BTreeSet<BackendId>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    Keep,
    /// A change that redundancy, a drain or a move between tiers needs.
    Change(Change),
    /// A change that only evens out disks.
    Rebalance(Change),
    Wait(Obstacle),
}

/// Copies that are added and removed together.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Change {
    pub add: Vec<BackendId>,
    pub remove: Vec<Location>,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    #[error("no backend can store another copy")]
    NoBackend,
    #[error(transparent)]
    Tier(#[from] TierError),
}

impl BackendStates {
    pub fn of(rows: &[(BackendId, ShardBackend)]) -> Self {
        let select = |matches: fn(BackendState) -> bool| {
            rows.iter().filter(|(_, row)| matches(row.state)).map(|(id, _)| *id).collect()
        };
        Self {
            leaving: select(|state| state != BackendState::Active),
            gone: select(BackendState::is_gone),
        }
    }

    /// The copies that are not on lost backends.
    pub fn remaining(&self, blob: &Blob) -> Vec<Location> {
        blob.copies.iter().copied().filter(|copy| !self.gone.contains(&copy.backend)).collect()
    }
}

impl Change {
    pub fn new(add: Option<BackendId>, remove: Option<Location>) -> Self {
        Self { add: Vec::from_iter(add), remove: Vec::from_iter(remove) }
    }
}

pub fn next(
    topology: Topology<'_>,
    blob: &Blob,
    states: &BackendStates,
    desired: Desired<'_>,
) -> Step {
    let Desired { copies, tier, balances } = desired;
    if let Some(tier) = tier {
        return move_to_tier(topology, blob, tier, copies)
            .unwrap_or_else(|error| Step::Wait(error.into()));
    }

    match restore_redundancy(topology, blob, states, copies) {
        Step::Keep => rebalance(blob, copies, balances).map_or(Step::Keep, Step::Rebalance),
        step => step,
    }
}

impl Topology<'_> {
    /// The backends of a tier that are to hold a blob with copies on `held`.
    pub fn in_tier(
        self,
        name: &str,
        held: &[BackendId],
        copies: CopyPolicy,
    ) -> Result<Vec<BackendId>, TierError> {
        let Some(pool) = self.tiers.iter().position(|tier| tier == name) else {
            return Err(TierError::Unknown { tier: name.to_owned(), known: self.tiers.join(", ") });
        };
        tier::choose(self.candidates, (name, pool), held, copies, self.health, self.seed)
    }
}

/// All copies move in one step, so that a blob never has too few in either tier.
fn move_to_tier(
    topology: Topology<'_>,
    blob: &Blob,
    tier: &str,
    copies: CopyPolicy,
) -> Result<Step, TierError> {
    let held = backends_of(&blob.copies);
    let chosen = topology.in_tier(tier, &held, copies)?;
    let kept = Vec::from_iter(chosen.iter().filter_map(|id| copy_on(blob, *id)));

    let change = Change {
        add: chosen.into_iter().filter(|id| !held.contains(id)).collect(),
        remove: blob.copies.iter().copied().filter(|copy| !kept.contains(copy)).collect(),
    };
    Ok(if change == Change::default() { Step::Keep } else { Step::Change(change) })
}

fn restore_redundancy(
    topology: Topology<'_>,
    blob: &Blob,
    states: &BackendStates,
    copies: CopyPolicy,
) -> Step {
    let remaining = backends_of(&states.remaining(blob));
    let lost = blob.copies.iter().copied().find(|copy| states.gone.contains(&copy.backend));
    let (leaving, kept): (Vec<_>, Vec<_>) =
        remaining.iter().partition(|id| states.leaving.contains(id));
    let held =
        HeldCopies { kept: &kept, leaving: &leaving, lost: blob.copies.len() - remaining.len() };

    let change = |add, remove| Step::Change(Change::new(add, remove));
    match upkeep::next(topology.candidates, held, copies, topology.health, topology.seed) {
        UpkeepStep::Add(to) => change(Some(to), lost),
        UpkeepStep::Move(from, to) => change(Some(to), copy_on(blob, from)),
        UpkeepStep::Keep if remaining.is_empty() => Step::Wait(Obstacle::NoBackend),
        // A copy that cannot be read is the first to be removed.
        UpkeepStep::Keep | UpkeepStep::Drop(_) if lost.is_some() => change(None, lost),
        UpkeepStep::Drop(from)
            if kept.contains(&from) && is_needed(topology, &remaining, from, copies) =>
        {
            Step::Keep
        }
        UpkeepStep::Drop(from) => change(None, copy_on(blob, from)),
        UpkeepStep::Keep if leaving.is_empty() => Step::Keep,
        UpkeepStep::Keep | UpkeepStep::Wait => Step::Wait(Obstacle::NoBackend),
    }
}

/// A surplus copy stays while too few of the others can be verified.
fn is_needed(
    topology: Topology<'_>,
    held: &[BackendId],
    surplus: BackendId,
    copies: CopyPolicy,
) -> bool {
    let others = held.iter().filter(|id| **id != surplus);
    let reachable = others.clone().filter(|id| (topology.health)(**id).is_reachable());
    reachable.count() < others.count().min(copies.count as usize)
}

fn rebalance(blob: &Blob, copies: CopyPolicy, balances: &mut [Balance]) -> Option<Change> {
    // Moving one blob out of a pack file would not make the file smaller, so packs move whole.
    let frees_space = |copy: &&Location| blob.size_bytes > 0 && copy.in_pack().is_none();

    balances.iter_mut().find_map(|balance| {
        let movable =
            Vec::from_iter(blob.copies.iter().filter(frees_space).map(|copy| copy.backend));
        let (from, to) = balance.plan(
            &movable,
            &backends_of(&blob.copies),
            copies.failure_domain,
            blob.size_bytes,
        )?;
        Some(Change::new(Some(to), copy_on(blob, from)))
    })
}

pub fn backends_of(copies: &[Location]) -> Vec<BackendId> {
    copies.iter().map(|copy| copy.backend).collect()
}

fn copy_on(blob: &Blob, backend: BackendId) -> Option<Location> {
    blob.copies.iter().copied().find(|copy| copy.backend == backend)
}
