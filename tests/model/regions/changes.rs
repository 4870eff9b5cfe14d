//! A third model: undeletes, locks, lifecycle rules, edited replication rules and lost regions, each
//! region with the real `apply` (`site.rs`).
//!
//! All regions start with one version of one key, and their backups are from that moment. They share a
//! clock that ticks with every request, so the order of requests says what clients must see once nothing
//! is pending. A partition is any time during which nothing is sent.
//!
//! Two steps are assumptions about workers. A lone delete marker expires only while no other region has
//! pending changes for its region. A region is lost only while it has no pending changes itself.

pub mod sizes;

use std::collections::BTreeSet;
use std::sync::Arc;

use stateright::{Model, Property};
use vaultaire_proto::object::guards::{Retention, RetentionMode};
use vaultaire_proto::object::{Version, VersionEntry};
use vaultaire_proto::{BucketId, TimeMs, VersionId};

use self::sizes::{Budget, Size};
use super::site::{BUCKET, Change, Log, Site};

const INVARIANTS: &str = "the invariants of every shard hold";
const CONVERGED: &str =
    "when nothing is pending, all regions have the same current object and locks";
const LAST_WRITE: &str = "when nothing is pending, the last write that was not undone is current";
const LAST_LOCKS: &str = "when nothing is pending, the current object has its last locks";
const COMPLIANCE: &str = "active COMPLIANCE retention is never shortened";

/// How other regions know a bucket that was created again.
const NEW_BUCKET: BucketId = BucketId(BUCKET.0 + 1);

const START_MS: u64 = 1_000;
/// A brief retention is still active at the next request, and has ended at the one after it.
const TICK_MS: u64 = 10;
const BRIEF_MS: u64 = 15;
const LONG_UNTIL_MS: u64 = 1_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Put {
        at: usize,
    },
    Delete {
        at: usize,
    },
    Undelete {
        at: usize,
    },
    ToggleHold {
        at: usize,
    },
    Retain {
        at: usize,
        term: Term,
    },
    ExpireOldest {
        at: usize,
    },
    ExpireLoneMarker {
        at: usize,
    },
    EditRules {
        at: usize,
    },
    DisableRules {
        at: usize,
    },
    /// Also gives a new bucket its first rules.
    EnableRules {
        at: usize,
    },
    Lose {
        at: usize,
        disaster: Disaster,
    },
    Send {
        from: usize,
        to: usize,
        version: VersionId,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Term {
    /// Each such retention is shorter than the one before it.
    Governance,
    BriefCompliance,
    LongCompliance,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disaster {
    Restore,
    RecreateBucket,
    Rebuild,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct World {
    regions: Vec<Region>,
    left: Budget,
    now_ms: u64,
    /// The acknowledged requests, in their order.
    requests: Vec<Request>,
    has_shortened_compliance: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Region {
    site: Arc<Site>,
    rules_generation: u64,
    is_replicating: bool,
    /// The data versions that it has expired or lost at some time.
    dropped: BTreeSet<VersionId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Request {
    Put(VersionId),
    Delete(VersionId),
    Undelete(VersionId),
    Hold(VersionId, bool),
    Retain { version: VersionId, is_compliance: bool, until_ms: u64, at_ms: u64 },
}

#[derive(Clone, Debug)]
pub struct Changes {
    log: Arc<Log>,
    start: World,
}

impl Model for Changes {
    type State = World;
    type Action = Action;

    fn init_states(&self) -> Vec<World> {
        vec![self.start.clone()]
    }

    fn actions(&self, world: &World, actions: &mut Vec<Action>) {
        let left = world.left;

        for (at, Region { site, is_replicating, .. }) in world.regions.iter().enumerate() {
            let has_data = site.versions.iter().any(|one| matches!(one, VersionEntry::Object(_)));
            let is_deleted = site.head.is_none() && !site.versions.is_empty();
            let may_lock = left.locks > 0 && site.head.is_some();
            let is_lone = is_deleted && site.versions.len() == 1 && world.has_received_all(at);
            let may_edit = left.edits > 0 && *is_replicating;
            let has_sent_all = *is_replicating && site.unsent.is_empty();
            let may_lose = left.disasters > 0 && has_sent_all;
            let may_restore = may_lose || left.restores > 0 && has_sent_all;

            let possible = [
                (left.writes > 0, Action::Put { at }),
                (left.writes > 0, Action::Delete { at }),
                (left.undeletes > 0 && is_deleted && has_data, Action::Undelete { at }),
                (may_lock, Action::ToggleHold { at }),
                (may_lock, Action::Retain { at, term: Term::Governance }),
                (may_lock, Action::Retain { at, term: Term::BriefCompliance }),
                (may_lock, Action::Retain { at, term: Term::LongCompliance }),
                (left.expiries > 0 && site.versions.len() > 1, Action::ExpireOldest { at }),
                (left.expiries > 0 && is_lone, Action::ExpireLoneMarker { at }),
                (may_edit, Action::EditRules { at }),
                (may_edit, Action::DisableRules { at }),
                (!is_replicating, Action::EnableRules { at }),
                (may_restore, Action::Lose { at, disaster: Disaster::Restore }),
                (may_lose, Action::Lose { at, disaster: Disaster::RecreateBucket }),
                (may_lose, Action::Lose { at, disaster: Disaster::Rebuild }),
            ];
            actions.extend(possible.into_iter().filter_map(|(may, action)| may.then_some(action)));

            for (to, _, row) in site.unsent.iter().filter(|_| *is_replicating) {
                actions.push(Action::Send { from: at, to: *to, version: row.version });
            }
        }
    }

    fn next_state(&self, last: &World, action: Action) -> Option<World> {
        let mut world = last.clone();
        self.act(&mut world, action)?;

        if !matches!(action, Action::Lose { .. }) {
            let mut pairs = last.regions.iter().zip(&world.regions);
            world.has_shortened_compliance |=
                pairs.any(|(before, after)| shortens(&before.site, &after.site, world.now_ms));
        }
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(INVARIANTS, |_, world: &World| {
                world.regions.iter().all(|region| region.site.is_sound)
            }),
            Property::always(CONVERGED, |_, world: &World| !world.is_quiet() || world.agrees()),
            Property::always(LAST_WRITE, |_, world: &World| {
                !world.is_quiet() || world.regions.iter().all(|one| world.shows_last_write(one))
            }),
            Property::always(LAST_LOCKS, |_, world: &World| {
                !world.is_quiet() || world.regions.iter().all(|one| world.shows_last_locks(one))
            }),
            Property::always(COMPLIANCE, |_, world: &World| !world.has_shortened_compliance),
            Property::sometimes("everything has happened and is replicated", |_, world: &World| {
                world.left == sizes::NOTHING && world.is_quiet()
            }),
        ]
    }
}

impl Changes {
    pub fn new(size: Size) -> Self {
        let region = |at| Region {
            site: Arc::new(Site::founded(at, size.regions)),
            rules_generation: 1,
            is_replicating: true,
            dropped: BTreeSet::new(),
        };
        let mut world = World {
            regions: (0..size.regions).map(region).collect(),
            left: Budget { writes: size.budget.writes + 1, ..size.budget },
            now_ms: START_MS,
            requests: Vec::new(),
            has_shortened_compliance: false,
        };
        let model = Self { log: Arc::new(Log::new(None)), start: world.clone() };

        model.act(&mut world, Action::Put { at: 0 }).expect("the first PUT succeeds");
        let version = world.regions[0].site.head.expect("it has made a version");
        for to in 1..size.regions {
            model.act(&mut world, Action::Send { from: 0, to, version }).expect("it is pending");
        }
        Self { start: world, ..model }
    }

    /// None: the step is refused.
    fn act(&self, world: &mut World, action: Action) -> Option<()> {
        match action {
            Action::Put { at } => {
                let id = self.request(world, at, Change::Put)?;
                world.requests.push(Request::Put(id));
                world.left.writes -= 1;
            }
            Action::Delete { at } => {
                let id = self.request(world, at, Change::Delete)?;
                world.requests.push(Request::Delete(id));
                world.left.writes -= 1;
            }
            Action::Undelete { at } => {
                let marker = world.regions[at].site.ids().next()?;
                self.request(world, at, Change::Remove(marker))?;
                world.requests.push(Request::Undelete(marker));
                world.left.undeletes -= 1;
            }
            Action::ToggleHold { at } => {
                let current = current(&world.regions[at].site)?;
                let (id, is_on) = (current.id, !current.attributes.guards.legal_hold);
                self.request(world, at, Change::Hold(id, is_on));
                world.requests.push(Request::Hold(id, is_on));
                world.left.locks -= 1;
            }
            Action::Retain { at, term } => self.retain(world, at, term)?,
            Action::ExpireOldest { at } => {
                let oldest = world.regions[at].site.ids().last()?;
                self.change(world, at, Change::ExpireNoncurrent(oldest))?;
                world.regions[at].dropped.insert(oldest);
                world.left.expiries -= 1;
            }
            Action::ExpireLoneMarker { at } => {
                let marker = world.regions[at].site.ids().next()?;
                self.change(world, at, Change::ExpireMarker(marker))?;
                world.left.expiries -= 1;
            }
            Action::EditRules { at } | Action::DisableRules { at } => {
                world.regions[at].is_replicating = matches!(action, Action::EditRules { .. });
                self.set_rules(world, at);
                world.left.edits -= 1;
            }
            Action::EnableRules { at } => {
                world.regions[at].is_replicating = true;
                self.set_rules(world, at);
            }
            Action::Lose { at, disaster } => self.lose(world, at, disaster),
            Action::Send { from, to, version } => {
                let (take, sent) = world.regions[from].site.transfer(to, version)?;
                self.change(world, to, take);
                self.change(world, from, sent);
            }
        }
        Some(())
    }

    fn retain(&self, world: &mut World, at: usize, term: Term) -> Option<()> {
        let version = world.regions[at].site.head?;
        let at_ms = world.now_ms + TICK_MS;
        let (is_compliance, until_ms) = match term {
            Term::Governance => (false, 2 * LONG_UNTIL_MS - at_ms),
            Term::BriefCompliance => (true, at_ms + BRIEF_MS),
            Term::LongCompliance => (true, LONG_UNTIL_MS),
        };

        let before = retention(&world.regions[at].site, version);
        self.request(world, at, Change::Retain { version, is_compliance, until_ms });
        if retention(&world.regions[at].site, version) == before {
            return None;
        }

        world.requests.push(Request::Retain { version, is_compliance, until_ms, at_ms });
        world.left.locks -= 1;
        Some(())
    }

    fn set_rules(&self, world: &mut World, at: usize) {
        let region = &mut world.regions[at];
        region.rules_generation += 1;

        let generation = region.rules_generation;
        let is_enabled = region.is_replicating;
        self.change(world, at, Change::Rules { generation, is_enabled });
    }

    /// The other regions notice at once.
    fn lose(&self, world: &mut World, at: usize, disaster: Disaster) {
        let count = world.regions.len();
        let mut dropped = world.regions[at].dropped.clone();
        dropped.extend(world.regions[at].site.ids());

        world.regions[at] = match disaster {
            Disaster::Restore => Region { dropped, ..self.start.regions[at].clone() },
            Disaster::RecreateBucket | Disaster::Rebuild => Region {
                site: Arc::new(Site::without_rules(at, count)),
                rules_generation: 0,
                is_replicating: false,
                dropped,
            },
        };

        let (losses, bucket) = match disaster {
            Disaster::Restore => (1, BUCKET),
            Disaster::RecreateBucket => (0, NEW_BUCKET),
            Disaster::Rebuild => (1, NEW_BUCKET),
        };
        for other in (0..count).filter(|other| *other != at) {
            self.change(world, other, Change::Heard { to: at, losses, bucket });
        }

        if world.left.disasters > 0 {
            world.left.disasters -= 1;
        } else {
            world.left.restores -= 1;
        }
    }

    fn request(&self, world: &mut World, at: usize, change: Change) -> Option<VersionId> {
        world.now_ms += TICK_MS;
        self.change(world, at, change)
    }

    /// Returns the version that was made or removed. A pass that begins queues all its versions at once.
    fn change(&self, world: &mut World, at: usize, change: Change) -> Option<VersionId> {
        let region = &mut world.regions[at];
        let (mut site, version) = self.log.append(&region.site, change, world.now_ms);

        // One page has all versions of the key, and a second all its tombstones.
        for to in site.passes.repeat(2) {
            site = self.log.append(&site, Change::ContinuePass { to }, world.now_ms).0;
        }
        region.site = site;
        version
    }
}

impl World {
    fn is_quiet(&self) -> bool {
        (0..self.regions.len()).all(|at| self.has_received_all(at))
    }

    fn has_received_all(&self, at: usize) -> bool {
        let mut others = self.regions.iter().enumerate().filter(|(other, _)| *other != at);

        others.all(|(_, Region { site, is_replicating, .. })| {
            *is_replicating
                && !site.passes.contains(&at)
                && site.unsent.iter().all(|row| row.0 != at)
        })
    }

    fn agrees(&self) -> bool {
        let shown = |region: &Region| {
            let Version { id, attributes, .. } = current(&region.site)?;
            Some((*id, attributes.guards.legal_hold, attributes.guards.retention))
        };

        self.regions.iter().all(|region| shown(region) == shown(&self.regions[0]))
    }

    /// A version that every region has expired or lost may be gone.
    fn shows_last_write(&self, region: &Region) -> bool {
        for request in self.requests.iter().rev() {
            match *request {
                Request::Put(id) if region.site.head == Some(id) => return true,
                Request::Put(id) if self.regions.iter().any(|one| !one.dropped.contains(&id)) => {
                    return false;
                }
                Request::Delete(id) if !self.requests.contains(&Request::Undelete(id)) => break,
                _ => {}
            }
        }
        region.site.head.is_none()
    }

    /// The last change wins, unless COMPLIANCE retention was still active when that change was made.
    fn shows_last_locks(&self, region: &Region) -> bool {
        let Some(current) = current(&region.site) else { return true };
        let mut is_held = false;
        let mut last = None;
        let mut compliance_ms = 0;

        for request in &self.requests {
            match *request {
                Request::Hold(version, is_on) if version == current.id => is_held = is_on,
                Request::Retain { version, is_compliance, until_ms, at_ms }
                    if version == current.id =>
                {
                    if is_compliance {
                        compliance_ms = compliance_ms.max(until_ms);
                    }
                    let (mode, until_ms) = if compliance_ms > at_ms {
                        (RetentionMode::Compliance, compliance_ms)
                    } else {
                        (RetentionMode::Governance, until_ms)
                    };
                    last = Some(Retention { mode, until: TimeMs(until_ms) });
                }
                _ => {}
            }
        }

        let guards = &current.attributes.guards;
        (guards.legal_hold, guards.retention) == (is_held, last)
    }
}

fn current(site: &Site) -> Option<&Version> {
    match site.versions.first()? {
        VersionEntry::Object(version) => Some(version),
        VersionEntry::DeleteMarker(_) => None,
    }
}

fn retention(site: &Site, id: VersionId) -> Option<Retention> {
    let entry = site.versions.iter().find(|entry| entry.id() == id)?;

    entry.clone().object()?.attributes.guards.retention
}

fn shortens(before: &Site, after: &Site, now_ms: u64) -> bool {
    let active_until = |site, id| {
        let compliance = retention(site, id).filter(|one| one.mode == RetentionMode::Compliance);
        compliance.map(|one| one.until).filter(|until| until.0 > now_ms)
    };

    before.ids().any(|id| active_until(after, id) < active_until(before, id))
}
