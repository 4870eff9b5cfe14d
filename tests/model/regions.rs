//! A second model: regions that replicate one key to each other, each with the real `apply` (`site.rs`).
//!
//! Clients write and delete anywhere, clocks differ and tick apart, and versions arrive in any order. A
//! transfer whose answer is lost is sent again. The newest version may be removed by its id, or expire.
//!
//! A transfer is one step, since a version that nobody tags is the same whenever it is read. Tags and notes
//! are left to the random sequences of `vaultaire-proto`, and undeletes, locks and disasters to `changes.rs`.

pub mod changes;
mod site;

use std::collections::BTreeSet;
use std::sync::Arc;

use stateright::{Model, Property};
use vaultaire_proto::VersionId;
use vaultaire_proto::planted::PlantedFault;

use self::site::{Change, Log, Site};

const INVARIANTS: &str = "the invariants of every shard hold";
const NEWEST: &str = "a read finds the newest version";
const KEPT: &str = "only its own region removes a version, and only an undelete a marker elsewhere";
const CAUSE: &str = "a write is above all that its region has seen";
const EXPIRY: &str = "the marker of a rule hides no newer write";
const AGREED: &str = "when nothing waits, all regions have the same versions in the same order";
const RECOVERY_POINT: &str = "all that was written until the mark has arrived";

/// The planted faults that the first size finds, and by which property.
pub const MUTANTS: [(PlantedFault, &str); 2] =
    [(PlantedFault::LastArrivalWins, NEWEST), (PlantedFault::MarkerRemovesVersion, KEPT)];

/// How often each thing may happen, in all regions together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Budget {
    /// PUTs and DELETEs.
    writes: u8,
    /// One clock goes on by a millisecond.
    ticks: u8,
    lost_answers: u8,
    /// Removals by id, and expiries.
    removals: u8,
}

#[derive(Clone, Copy, Debug)]
pub struct Size {
    pub name: &'static str,
    pub about: &'static str,
    /// The clock of each region at the start.
    clocks_ms: &'static [u64],
    budget: Budget,
}

pub const SMALL: [Size; 2] = [
    Size {
        name: "regions",
        about: "two regions write one key twice, with a tick, a lost answer and a removal",
        clocks_ms: &[1000, 1000],
        budget: Budget { writes: 2, ticks: 1, lost_answers: 1, removals: 1 },
    },
    Size {
        name: "three-regions",
        about: "three regions, one of them five minutes ahead, write one key twice",
        clocks_ms: &[1000, 1000, 301_000],
        budget: Budget { writes: 2, ticks: 1, lost_answers: 0, removals: 0 },
    },
];

pub const FULL: [Size; 2] = [
    Size {
        name: "regions-full",
        about: "two regions write one key three times, with a tick, a lost answer and a removal",
        clocks_ms: &[1000, 1000],
        budget: Budget { writes: 3, ticks: 1, lost_answers: 1, removals: 1 },
    },
    Size {
        name: "three-regions-full",
        about: "three regions, one of them five minutes ahead, write one key three times",
        clocks_ms: &[1000, 1000, 301_000],
        budget: Budget { writes: 3, ticks: 1, lost_answers: 0, removals: 0 },
    },
];

pub fn named(name: &str) -> Option<Size> {
    SMALL.into_iter().chain(FULL).find(|size| size.name == name)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Put { at: usize },
    Delete { at: usize },
    RemoveNewest { at: usize },
    Expire { at: usize },
    Tick { at: usize },
    Send { from: usize, to: usize, version: VersionId, heard: bool },
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct World {
    regions: Vec<Region>,
    left: Budget,
    /// The markers of rules, each after the version that it was made for.
    expired: Vec<(VersionId, VersionId)>,
    /// The delete markers that a client has removed in any region.
    undeleted: BTreeSet<VersionId>,
    has_written_below: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Region {
    site: Arc<Site>,
    now_ms: u64,
    wrote: BTreeSet<VersionId>,
    /// All that it has or had.
    seen: BTreeSet<VersionId>,
    removed: BTreeSet<VersionId>,
}

#[derive(Clone, Debug)]
pub struct Regions {
    size: Size,
    log: Arc<Log>,
}

impl Model for Regions {
    type State = World;
    type Action = Action;

    fn init_states(&self) -> Vec<World> {
        let clocks_ms = self.size.clocks_ms;
        let region = |(at, now_ms): (usize, &u64)| Region {
            site: Arc::new(Site::founded(at, clocks_ms.len())),
            now_ms: *now_ms,
            wrote: BTreeSet::new(),
            seen: BTreeSet::new(),
            removed: BTreeSet::new(),
        };
        let regions = clocks_ms.iter().enumerate().map(region).collect();
        vec![World {
            regions,
            left: self.size.budget,
            expired: Vec::new(),
            undeleted: BTreeSet::new(),
            has_written_below: false,
        }]
    }

    fn actions(&self, world: &World, actions: &mut Vec<Action>) {
        let left = world.left;
        for (at, Region { site, .. }) in world.regions.iter().enumerate() {
            let possible = [
                (left.writes > 0, Action::Put { at }),
                (left.writes > 0, Action::Delete { at }),
                (left.removals > 0 && !site.versions.is_empty(), Action::RemoveNewest { at }),
                (left.removals > 0 && site.head.is_some(), Action::Expire { at }),
                (left.ticks > 0, Action::Tick { at }),
            ];
            actions.extend(possible.into_iter().filter_map(|(may, action)| may.then_some(action)));
            for (to, _, row) in &site.unsent {
                let send = |heard| Action::Send { from: at, to: *to, version: row.version, heard };
                actions.push(send(true));
                actions.extend((left.lost_answers > 0).then(|| send(false)));
            }
        }
    }

    fn next_state(&self, last: &World, action: Action) -> Option<World> {
        let mut world = last.clone();
        match action {
            Action::Put { at } => self.write(&mut world, at, Change::Put),
            Action::Delete { at } => self.write(&mut world, at, Change::Delete),
            Action::RemoveNewest { at } => {
                let newest = world.regions[at].site.ids().next()?;
                if world.regions[at].site.head.is_none() {
                    world.undeleted.insert(newest);
                }
                self.change(&mut world, at, Change::Remove(newest));
                world.regions[at].removed.insert(newest);
                world.left.removals -= 1;
            }
            Action::Expire { at } => {
                let head = world.regions[at].site.head?;
                let marker = self.change(&mut world, at, Change::Expire(head))?;
                world.regions[at].seen.insert(marker);
                world.expired.push((head, marker));
                world.left.removals -= 1;
            }
            Action::Tick { at } => {
                world.regions[at].now_ms += 1;
                world.left.ticks -= 1;
            }
            Action::Send { from, to, version, heard } => {
                let (take, sent) = last.regions[from].site.transfer(to, version)?;
                if matches!(take, Change::Take { .. }) {
                    world.regions[to].seen.insert(version);
                }
                self.change(&mut world, to, take);
                match heard {
                    true => _ = self.change(&mut world, from, sent),
                    false => world.left.lost_answers -= 1,
                }
            }
        }
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(INVARIANTS, |_, world: &World| world.each(|one| one.site.is_sound)),
            Property::always(NEWEST, |_, world: &World| world.each(Region::reads_newest)),
            Property::always(KEPT, |_, world: &World| {
                world.each(|one| one.has_kept_all(&world.undeleted))
            }),
            Property::always(CAUSE, |_, world: &World| !world.has_written_below),
            Property::always(EXPIRY, |_, world: &World| !world.hides_newer()),
            Property::always(AGREED, |_, world: &World| !world.is_quiet() || world.agrees()),
            Property::always(RECOVERY_POINT, |_, world: &World| world.recovery_points_are_true()),
            Property::sometimes("a replica is sorted in below a write", |_, world: &World| {
                !world.each(|one| one.site.crossed == 0)
            }),
            Property::sometimes("a write is ahead of its clock", |_, world: &World| {
                let is_ahead = |one: &Region, id: &VersionId| {
                    id.time().is_some_and(|time| time.0 > one.now_ms)
                };
                !world.each(|one| !one.wrote.iter().any(|id| is_ahead(one, id)))
            }),
            Property::sometimes("a mark has passed a write", |_, world: &World| {
                !world.each(|one| one.marked().next().is_none())
            }),
            Property::sometimes("all was written and has arrived", |_, world: &World| {
                world.left.writes == 0 && world.is_quiet()
            }),
        ]
    }
}

impl Regions {
    pub fn new(size: Size, planted: Option<PlantedFault>) -> Self {
        Self { size, log: Arc::new(Log::new(planted)) }
    }

    fn write(&self, world: &mut World, at: usize, change: Change) {
        let id = self.change(world, at, change).expect("a write makes a version");
        let region = &mut world.regions[at];
        world.has_written_below |= region.seen.last() >= Some(&id);
        region.wrote.insert(id);
        region.seen.insert(id);
        world.left.writes -= 1;
    }

    /// Returns the version that was made or removed.
    fn change(&self, world: &mut World, at: usize, change: Change) -> Option<VersionId> {
        let region = &mut world.regions[at];
        let (site, version) = self.log.append(&region.site, change, region.now_ms);
        region.site = site;
        version
    }
}

impl World {
    fn each(&self, holds: impl Fn(&Region) -> bool) -> bool {
        self.regions.iter().all(holds)
    }

    fn is_quiet(&self) -> bool {
        self.each(|one| one.site.unsent.is_empty())
    }

    fn written(&self) -> impl Iterator<Item = &VersionId> {
        self.regions.iter().flat_map(|one| &one.wrote)
    }

    fn agrees(&self) -> bool {
        let stays = |id: &&VersionId| self.each(|one| !one.removed.contains(id));
        let shared: BTreeSet<VersionId> = self.written().filter(stays).copied().collect();
        self.each(|one| {
            one.site.ids().filter(|id| shared.contains(id)).eq(shared.iter().rev().copied())
        })
    }

    fn hides_newer(&self) -> bool {
        self.expired
            .iter()
            .any(|(hidden, marker)| self.written().any(|id| hidden < id && id <= marker))
    }

    fn recovery_points_are_true(&self) -> bool {
        self.each(|one| one.marked().all(|(to, id)| self.regions[to].seen.contains(&id)))
    }
}

impl Region {
    fn reads_newest(&self) -> bool {
        let newest = self.site.versions.iter().max_by_key(|entry| entry.id());
        self.site.head == newest.cloned().and_then(|entry| entry.object()).map(|version| version.id)
    }

    fn has_kept_all(&self, undeleted: &BTreeSet<VersionId>) -> bool {
        let mut kept = self.seen.difference(&self.removed).filter(|id| !undeleted.contains(id));

        kept.all(|id| self.site.ids().any(|own| own == *id))
    }

    /// Its own versions that a recovery point has passed, each with the region that the recovery point is about.
    fn marked(&self) -> impl Iterator<Item = (usize, VersionId)> {
        let own = self.site.versions.iter().filter(|entry| self.wrote.contains(&entry.id()));
        own.flat_map(|entry| {
            let passed = self
                .site
                .recovery_points
                .iter()
                .filter(move |(_, until)| entry.modified() <= *until);
            passed.map(move |(to, _)| (*to, entry.id()))
        })
    }
}
