//! Plans the repair of an existing blob's redundancy: which copy to add, move or drop next. Like all placement, it is
//! pure. A *pool* is the set of backends of one tier. A *rebuild* replaces the copies of a failed disk.
//!
//! Copies stay in their pool, whichever pool new objects go to. If it lacks nodes, the missing copies go to the pool
//! of new objects, and come back once it has room. No copy is dropped before the others are as safe as all of them
//! were.

use std::collections::BTreeSet;

use vaultaire_proto::BackendId;
use vaultaire_proto::row::CopyPolicy;

use super::order::shuffled;
use super::safety::{Level, NODE, Safety, domains, is_apart, offered, safety_of};
use super::{Accepts, Candidate, Health, written};

/// A rebuild leaves the rest of each disk to new objects.
const REBUILD_FILL_PERCENT_MAX: u32 = 90;

/// The copies that a blob has.
#[derive(Clone, Copy, Debug)]
pub struct HeldCopies<'held> {
    /// The copies that may stay where they are.
    pub kept: &'held [BackendId],
    /// Those on backends that are being drained. The first is moved first.
    pub leaving: &'held [BackendId],
    /// How many copies were on lost backends.
    pub lost: usize,
}

/// The next step towards the copies that the bucket wants. After each step, a new one is planned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpkeepStep {
    /// Nothing can be improved.
    Keep,
    /// A copy is missing.
    Add(BackendId),
    /// Moves a copy from the first backend to the second. The first is being drained, or shares its
    /// failure domain with another copy.
    Move(BackendId, BackendId),
    /// There is a copy too many.
    Drop(BackendId),
    /// Something should be done, but no backend can take a copy at the moment.
    Wait,
}

/// Plans the next step for the copies of a blob.
pub fn next(
    candidates: &[Candidate],
    held: HeldCopies<'_>,
    copies: CopyPolicy,
    health: impl Fn(BackendId) -> Health,
    seed: usize,
) -> UpkeepStep {
    if let Some(doubled) = doubled(held.kept) {
        return UpkeepStep::Drop(doubled);
    }
    let known = |ids: &[BackendId]| -> Option<Vec<Candidate>> {
        let of = |id: &BackendId| candidates.iter().copied().find(|known| known.backend == *id);
        ids.iter().map(of).collect()
    };
    let (Some(kept), Some(leaving)) = (known(held.kept), known(held.leaving)) else {
        // This node does not know the backends yet.
        return if held.lost == 0 { UpkeepStep::Keep } else { UpkeepStep::Wait };
    };
    let pool = pool(candidates, &kept, &leaving);
    let has_room = |one: &Candidate| one.takes != Accepts::Nothing || kept.contains(one);
    let in_pool = |one: &Candidate| Some(one.pool) == pool;
    let own: Vec<Candidate> =
        candidates.iter().copied().filter(|one| in_pool(one) && has_room(one)).collect();
    let wanted = offered(&own, copies).copies;
    let (inside, outside) = kept.into_iter().partition(in_pool);
    let blob = Planner {
        candidates,
        own,
        inside,
        outside,
        leaving,
        copies_before: held.kept.len() + held.leaving.len() + held.lost,
        wanted,
        copies,
        health,
        seed,
    };
    blob.next()
}

/// A backend that holds two copies. They would be lost together, so they count as one.
fn doubled(kept: &[BackendId]) -> Option<BackendId> {
    let mut seen = BTreeSet::new();
    kept.iter().copied().find(|id| !seen.insert(*id))
}

/// The pool that a blob belongs to. Copies that may stay decide, preferably in a pool without new
/// objects, since a copy elsewhere may only be there for lack of nodes. Next come pools that copies
/// are leaving, if they still take any, and then the pool for new objects.
fn pool(candidates: &[Candidate], kept: &[Candidate], leaving: &[Candidate]) -> Option<usize> {
    let takes = |one: &&Candidate| {
        candidates.iter().any(|other| other.pool == one.pool && other.takes != Accepts::Nothing)
    };
    let stays = kept.iter().min_by_key(|one| (one.takes == Accepts::NewObjects, one.pool));
    let stays = stays.map(|one| one.pool);
    let left = leaving.iter().filter(takes).map(|one| one.pool).min();
    stays.or(left).or_else(|| written(candidates).map(|one| one.pool).min())
}

/// The input for planning one blob.
struct Planner<'all, H> {
    candidates: &'all [Candidate],
    /// The backends of the blob's pool that have a copy or can take one.
    own: Vec<Candidate>,
    /// The copies that may stay: those in the pool, and those elsewhere.
    inside: Vec<Candidate>,
    outside: Vec<Candidate>,
    leaving: Vec<Candidate>,
    /// How many copies there were before any was lost.
    copies_before: usize,
    /// How many copies the pool is to hold.
    wanted: usize,
    copies: CopyPolicy,
    health: H,
    seed: usize,
}

impl<H: Fn(BackendId) -> Health> Planner<'_, H> {
    fn next(&self) -> UpkeepStep {
        match self.with_all_disks() {
            step @ (UpkeepStep::Keep | UpkeepStep::Wait) => self.rebuild().unwrap_or(step),
            step => step,
        }
    }

    /// Adds a copy in place of one that is, or should be, on a disk that is down or failing. That disk keeps its copy.
    fn rebuild(&self) -> Option<UpkeepStep> {
        let is_up = |one: &Candidate| (self.health)(one.backend) < Health::Failing;
        let has_source = self.all().any(|one| (self.health)(one.backend) != Health::Down);
        if self.own.iter().chain(&self.outside).all(is_up) || !has_source {
            return None;
        }

        let held = Vec::from_iter(self.inside.iter().copied().filter(is_up));
        let disks = Vec::from_iter(self.own.iter().copied().filter(is_up));
        let has = offered(&held, self.copies);
        let possible = offered(&disks, self.copies);
        if has.covers_disks(possible) {
            return self.rebuild_outside(is_up);
        }

        // Another node's disk in a hotter tier is safer than a second disk of the same node in this one.
        if possible.nodes < offered(&self.own, self.copies).nodes {
            if let step @ Some(UpkeepStep::Add(_)) = self.rebuild_outside(is_up) {
                return step;
            }

            let reachable = Vec::from_iter(self.kept().into_iter().filter(is_up));
            if self.safety(&reachable).covers_disks(possible) {
                return None;
            }
        }

        let target = self.place_with_room(&disks, &held);
        Some(target.map_or(UpkeepStep::Wait, |target| UpkeepStep::Add(target.backend)))
    }

    /// A colder tier with too few disks or nodes left uses the disks for new objects. A cloud is not used, since
    /// that would incur costs that nobody has approved.
    fn rebuild_outside(&self, is_up: impl Fn(&Candidate) -> bool) -> Option<UpkeepStep> {
        if !self.own.iter().any(|one| one.takes == Accepts::Copies) {
            return None;
        }

        let held = Vec::from_iter(self.kept().into_iter().filter(&is_up));
        let disks = written(self.candidates).filter(|one| one.home.is_some() && is_up(one));
        let disks = Vec::from_iter(disks);
        let has = self.safety(&held);
        let possible = self.safety(&[held.as_slice(), disks.as_slice()].concat());

        // A copy that already stands in for a lost disk of the tier is rebuilt too.
        let wanted = offered(&self.own, self.copies);
        let had = self.safety(&self.kept());
        if has.copies >= wanted.copies.max(had.copies).min(possible.copies)
            && has.nodes >= wanted.nodes.max(had.nodes).min(possible.nodes)
        {
            return None;
        }

        let with_room =
            disks.into_iter().filter(|one| !one.disk.is_reserved() && has_room_to_rebuild(one));
        let target = self.place(with_room, &held, has.next_level(possible));
        Some(target.map_or(UpkeepStep::Wait, |target| UpkeepStep::Add(target.backend)))
    }

    /// The step for a cluster whose unreachable disks will all return.
    fn with_all_disks(&self) -> UpkeepStep {
        let step = self.fill().or_else(|| self.failure_domain()).or_else(|| self.overflow());
        match step {
            None => self.drop_surplus(true).unwrap_or(UpkeepStep::Keep),
            // Copies on drained backends can go in the meantime, if nothing is lost by it.
            Some(UpkeepStep::Wait) => self.drop_surplus(false).unwrap_or(UpkeepStep::Wait),
            Some(step) => step,
        }
    }

    /// Adds a copy to the pool if one is missing. If a node without one is away, the copy waits for it.
    fn fill(&self) -> Option<UpkeepStep> {
        if self.inside.len() >= self.wanted {
            return None;
        }

        // The copies of a lost disk are a rebuild too, whether or not an operator has declared the loss.
        if self.copies_before > self.all().count() {
            return Some(self.add_copy(self.place_with_room(&self.own, &self.inside)));
        }

        let level = offered(&self.inside, self.copies).next_level(offered(&self.own, self.copies));
        Some(self.add_copy(self.place(self.own.iter().copied(), &self.inside, level)))
    }

    /// The target of a rebuild. If the missing failure domain is full, a second disk in the same one is still
    /// worth having.
    fn place_with_room(&self, disks: &[Candidate], held: &[Candidate]) -> Option<Candidate> {
        let open =
            disks.iter().copied().filter(|one| held.contains(one) || has_room_to_rebuild(one));
        let open = Vec::from_iter(open);

        let has = offered(held, self.copies);
        let best = offered(disks, self.copies);
        let with_room = Some(offered(&open, self.copies)).filter(|goal| !has.covers_disks(*goal));

        let place = |goal| self.place(open.iter().copied(), held, has.next_level(goal));
        place(best).or_else(|| with_room.and_then(place))
    }

    /// Moves one of two copies that share a failure domain, if another domain has none.
    fn failure_domain(&self) -> Option<UpkeepStep> {
        let levels = [Level::Of(self.copies.failure_domain), NODE, Level::Device];
        levels.into_iter().find_map(|level| self.spread_at(level))
    }

    fn spread_at(&self, level: Level) -> Option<UpkeepStep> {
        if domains(&self.inside, level, self.wanted) >= domains(&self.own, level, self.wanted) {
            return None;
        }

        let crowded = crowded(&self.inside, level)?;
        let rest = without(&self.inside, crowded);
        let place = self.place(self.own.iter().copied().filter(has_room_to_rebuild), &rest, level);
        Some(match place.filter(|found| (self.health)(found.backend) == Health::Well) {
            Some(found) => UpkeepStep::Move(crowded.backend, found.backend),
            None => UpkeepStep::Wait,
        })
    }

    /// Adds a copy in the pool of new objects, if the copies that stay are fewer or less safe than all were. A
    /// blob that always had fewer stays as it was written.
    fn overflow(&self) -> Option<UpkeepStep> {
        let kept = self.kept();
        let room: Vec<Candidate> = written(self.candidates).chain(kept.iter().copied()).collect();
        let all: Vec<Candidate> = self.all().collect();

        let has = self.safety(&kept);
        let had = self.safety(&all);
        let room = self.safety(&room);
        let lacks = has.copies < self.copies_before.min(room.copies)
            || has.nodes < had.nodes.min(room.nodes)
            || has.devices < had.devices.min(room.devices);

        let level = has.next_level(room);

        // A colder tier is usually larger, and its copies must not take the space for new objects.
        let is_cold = self.own.iter().any(|one| one.takes == Accepts::Copies);
        let open = written(self.candidates).filter(|one| !is_cold || !one.disk.is_reserved());
        lacks.then(|| self.add_copy(self.place(open, &kept, level)))
    }

    /// Drops a copy that is not needed: first one on a drained backend. If `is_settled`, nothing
    /// else is left to do, and copies outside the pool or beyond its number can go too.
    fn drop_surplus(&self, is_settled: bool) -> Option<UpkeepStep> {
        let (all, kept) = (self.all().collect::<Vec<_>>(), self.kept());
        let is_surplus = is_settled && self.inside.len() > self.wanted;
        let outside = self.outside.iter().rev().filter(|_| is_settled);

        // Otherwise a short failure of its disk would cost the copy that a rebuild has added.
        let surplus = self
            .inside
            .iter()
            .rev()
            .filter(|one| is_surplus && (self.health)(one.backend).serves());
        let mut spare = outside.chain(surplus);

        let leaves = self.leaving.iter().find(|one| self.is_as_safe(&all, **one, None));
        // Copies that have to go anyway must not make a copy that may stay look redundant.
        let goes = leaves.or_else(|| spare.find(|one| self.is_as_safe(&kept, **one, None)))?;
        Some(UpkeepStep::Drop(goes.backend))
    }

    /// Adds a copy: instead of one on a drained backend, or beside it if both together are safer.
    fn add_copy(&self, new: Option<Candidate>) -> UpkeepStep {
        let Some(new) = new else {
            return UpkeepStep::Wait;
        };
        let all: Vec<Candidate> = self.all().collect();
        let goes = self.leaving.iter().find(|one| self.is_as_safe(&all, **one, Some(new)));
        goes.map_or(UpkeepStep::Add(new.backend), |one| UpkeepStep::Move(one.backend, new.backend))
    }

    /// The best backend for another copy, in a failure domain of this level that has none of `others`.
    fn place(
        &self,
        among: impl Iterator<Item = Candidate>,
        others: &[Candidate],
        level: Level,
    ) -> Option<Candidate> {
        let held = |one: &Candidate| self.all().any(|held| held.backend == one.backend);
        let fits = |one: &Candidate| {
            one.takes != Accepts::Nothing
                && !held(one)
                && (self.health)(one.backend).takes_copies()
                && is_apart(one, others, level)
        };
        let rank = |one: &Candidate| {
            let crowds = !is_apart(one, others, Level::Of(self.copies.failure_domain));
            ((self.health)(one.backend), one.pool, crowds)
        };
        shuffled(among.filter(fits).collect(), self.seed).into_iter().min_by_key(rank)
    }

    /// Whether dropping a copy, or replacing it by `new`, loses no safety: no node or disk that
    /// counts, none that answers at the moment, and no failure domain that the pool has.
    fn is_as_safe(&self, before: &[Candidate], goes: Candidate, new: Option<Candidate>) -> bool {
        let after: Vec<Candidate> = without(before, goes).into_iter().chain(new).collect();
        let is_well = |one: &Candidate| Some(*one) == new || (self.health)(one.backend).serves();
        let well =
            |all: &[Candidate]| -> Vec<Candidate> { all.iter().copied().filter(is_well).collect() };
        let (was, is) = (self.safety(before), self.safety(&after));
        is.covers_disks(was)
            && self.safety(&well(&after)).covers_disks(self.safety(&well(before)))
            && is.domains >= was.domains.min(self.safety(&self.own).domains)
    }

    fn safety(&self, all: &[Candidate]) -> Safety {
        safety_of(all, self.copies)
    }

    fn kept(&self) -> Vec<Candidate> {
        self.inside.iter().chain(&self.outside).copied().collect()
    }

    fn all(&self) -> impl Iterator<Item = Candidate> {
        self.inside.iter().chain(&self.outside).chain(&self.leaving).copied()
    }
}

fn has_room_to_rebuild(candidate: &Candidate) -> bool {
    !candidate.disk.is_filled_to(REBUILD_FILL_PERCENT_MAX)
}

/// The last copy that shares its failure domain with another.
fn crowded(held: &[Candidate], level: Level) -> Option<Candidate> {
    held.iter().rev().copied().find(|one| !is_apart(one, &without(held, *one), level))
}

fn without(all: &[Candidate], one: Candidate) -> Vec<Candidate> {
    all.iter().copied().filter(|other| other.backend != one.backend).collect()
}
