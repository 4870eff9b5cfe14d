//! Three regions that replicate one bucket to each other, in random sequences: writes, deletes, tags,
//! removals and expiries under wrong clocks, and transfers that are late, repeated, refused or lost. In some
//! sequences regions are rolled back to copies of their files.

mod cases;
mod gaps;
mod deletion_guard;
mod locks;
mod mirror;
mod removals;
mod site;

use std::collections::{BTreeMap, BTreeSet};

use self::site::{NAMES, Parcel, Site, with_existing};
use crate::command::replication::{Delivery, LinkChange};
use crate::command::{Expiring, Operation};
use crate::id::VersionId;
use crate::object::VersionEntry;
use crate::object::replication_status::ReplicationStatus;
use crate::row::link::Lane;
use crate::row::{BucketPhase, Versioning};
use crate::state::clock;
use crate::state::tests::{Random, run_seeds};
use crate::time::TimeMs;

const SEQUENCES: u64 = 150;
const STEPS: usize = 120;
const KEYS: [&str; 2] = ["a", "b"];
/// From each region to each other one.
const WAYS: [(usize, usize); 6] = [(0, 1), (0, 2), (1, 0), (1, 2), (2, 0), (2, 1)];
/// A change reaches its version's region and is passed on from there, after a refill.
const ROUNDS_MAX: usize = 6;

type Named = (&'static str, VersionId);

/// A region, and what the test knows of its past. That is rolled back with it.
#[derive(Clone)]
struct Region {
    site: Site,
    wrote: BTreeSet<Named>,
    /// All that it has or had.
    seen: BTreeSet<Named>,
    removed: BTreeSet<Named>,
}

/// What is on its way from one region to another.
#[derive(Default)]
struct Way {
    parcels: Vec<Parcel>,
    deliveries: Vec<Delivery>,
    /// The command of a former leader, which may still come.
    late: Option<Operation>,
    /// One end was rolled back, and they have not spoken since.
    is_unaware: bool,
}

struct World {
    random: Random,
    regions: [Region; 3],
    copies: [Region; 3],
    ways: BTreeMap<(usize, usize), Way>,
    removes: bool,
    puts_back: bool,
    /// Keys of which something was removed or has expired, which no other region learns.
    local: BTreeSet<&'static str>,
    /// The markers of lifecycle rules, each with the version that it was made for.
    expired: Vec<(Named, VersionId)>,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut random = Random::new(seed);
        let regions = [0, 1, 2].map(|number| found(number, &mut random));
        Self {
            copies: regions.clone(),
            regions,
            ways: WAYS.map(|way| (way, Way::default())).into(),
            removes: random.one_in(2),
            puts_back: random.one_in(3),
            local: BTreeSet::new(),
            expired: Vec::new(),
            random,
        }
    }

    fn step(&mut self) {
        let (from, to) = *self.random.pick(&WAYS).unwrap();
        let key = *self.random.pick(&KEYS).unwrap();
        match self.random.below(40) {
            0..=4 => self.write(from, key),
            5..=7 => self.tag(from, key),
            8..=10 if self.removes => self.remove(from, key),
            11..=13 => self.set_clock(from),
            14 if self.puts_back => self.copies[from] = self.regions[from].clone(),
            15 if self.puts_back && self.random.one_in(2) => self.rollback(from),
            16 => {
                let change =
                    *self.random.pick(&[LinkChange::BeginPass, LinkChange::Retry]).unwrap();
                self.regions[from].site.change(NAMES[to], change);
            }
            17..=19 => _ = self.regions[from].site.change(NAMES[to], LinkChange::ContinuePass),
            20..=26 => self.note(from, to),
            _ => self.transfer(from, to),
        }
        for number in [from, to] {
            self.regions[number].check();
        }
        WAYS.into_iter().for_each(|(from, to)| self.check_recovery_points(from, to));
    }

    fn write(&mut self, number: usize, key: &'static str) {
        let Region { site, wrote, seen, .. } = &mut self.regions[number];
        let id = if self.random.one_in(4) { site.hide(key) } else { site.put(key) };
        let above = seen.iter().find(|(of, former)| *of == key && *former >= id);
        assert_eq!(above, None, "{} has written {id} below what it had seen", site.name);
        wrote.insert((key, id));
        seen.insert((key, id));
    }

    fn tag(&mut self, number: usize, key: &str) {
        let site = &mut self.regions[number].site;
        if let Some(entry @ VersionEntry::Object(_)) = self.random.pick(&site.versions(key)) {
            site.tag(key, Some(entry.selector()), &self.random.next().to_string());
        }
    }

    fn remove(&mut self, number: usize, key: &'static str) {
        let Region { site, seen, removed, .. } = &mut self.regions[number];
        let Some(entry) = self.random.pick(&site.versions(key)).cloned() else { return };
        let id = entry.id();
        let gone = match self.random.below(5) {
            0 => Ok(site.delete(key, Some(entry.selector()))),
            1 => site.expire(key, Expiring::Noncurrent(id)),
            2 => site.expire(key, Expiring::Marker(id)),
            _ => {
                let Some(head) = site.head(key) else { return };
                let Ok(marker) = site.expire(key, Expiring::Current(head)) else { return };
                seen.insert((key, marker));
                self.expired.push(((key, marker), head));
                self.local.insert(key);
                return;
            }
        };
        if gone.is_ok() {
            removed.insert((key, id));
            self.local.insert(key);
        }
    }

    /// Mostly by so little that ids agree in their time.
    fn set_clock(&mut self, number: usize) {
        let now = &mut self.regions[number].site.shard.now;
        *now = match self.random.below(8) {
            0 => TimeMs(now.0.saturating_sub(self.random.below(300_000))),
            1 => now.plus_ms(self.random.below(300_000)),
            _ => now.plus_ms(1 + self.random.below(2)),
        };
    }

    /// That breaks its connections, and takes some time.
    fn rollback(&mut self, number: usize) {
        let mut site = self.regions[number].site.clone();
        site.shard.now = site.shard.now.max(clock::get(&site.shard.tables).0).plus_ms(1000);
        site.rollback(&self.copies[number].site);
        self.regions[number] = Region { site, ..self.copies[number].clone() };
        for ((from, to), way) in &mut self.ways {
            if number == *from || number == *to {
                *way = Way { is_unaware: true, ..Way::default() };
            }
        }
    }

    fn note(&mut self, from: usize, to: usize) {
        let way = self.ways.get_mut(&(from, to)).unwrap();
        let [sender, receiver] = self.regions.get_disjoint_mut([from, to]).unwrap();
        let sent = sender.site.exchange(&mut receiver.site, std::mem::take(&mut way.deliveries));
        if self.random.one_in(5) {
            way.late = Some(sent);
            return;
        }
        sender.site.shard.done(sent);
        if let Some(late) = way.late.take_if(|_| self.random.one_in(2)) {
            sender.site.shard.done(late);
        }
        if std::mem::take(&mut way.is_unaware) {
            sender.site.make_contact(&mut receiver.site);
        }
    }

    /// Reads a row, and lets one arrive that was read at any time.
    fn transfer(&mut self, from: usize, to: usize) {
        let way = self.ways.get_mut(&(from, to)).unwrap();
        let [sender, receiver] = self.regions.get_disjoint_mut([from, to]).unwrap();
        // A shipment begins with a note.
        if way.is_unaware || sender.site.link(NAMES[to]).destination_id.is_none() {
            return self.note(from, to);
        }
        let lanes = [Lane::New, Lane::Existing, Lane::Failed];
        let waiting = lanes.map(|lane| sender.site.parcels(NAMES[to], lane)).concat();
        way.parcels.extend(self.random.pick(&waiting).cloned());
        if way.parcels.is_empty() || self.random.one_in(4) {
            return;
        }
        let place = self.random.below(way.parcels.len() as u64) as usize;
        let parcel = way.parcels.swap_remove(place);
        match self.random.below(10) {
            0 => way.deliveries.push(parcel.refused()),
            1 => {
                receiver.accept(&parcel);
                way.parcels.push(parcel);
            }
            _ => way.deliveries.push(receiver.accept(&parcel)),
        }
    }

    /// How many versions that one region wrote until a time have never reached another.
    fn missing(&self, from: usize, to: usize, counts: impl Fn(&VersionEntry) -> bool) -> u64 {
        let (sender, receiver) = (&self.regions[from], &self.regions[to]);
        let missing_of = |key| {
            let is_missing = |entry: &&VersionEntry| {
                let named = (key, entry.id());
                // What it has removed may come back from the third region, as a replica.
                let is_owed = sender.wrote.contains(&named) && !sender.removed.contains(&named);
                is_owed && !receiver.seen.contains(&named) && counts(entry)
            };
            sender.site.versions(key).iter().filter(is_missing).count() as u64
        };
        KEYS.into_iter().map(missing_of).sum()
    }

    fn check_recovery_points(&self, from: usize, to: usize) {
        let (sender, receiver) = (&self.regions[from].site, &self.regions[to].site);
        if self.ways[&(from, to)].is_unaware {
            return;
        }
        if let Some(until) = sender.recovery_point(receiver.name) {
            // The sender's mark does not wait for versions from before the rule.
            let counts =
                |entry: &VersionEntry| entry.modified() <= until && entry.id().time().is_some();
            let link = sender.link(receiver.name);
            assert!(
                self.missing(from, to, counts) <= link.except(),
                "{until} is too late: {link:?}"
            );
        }
        if let Some(recovery_point) = receiver.recovery_point_from(sender.name) {
            let missing =
                self.missing(from, to, |entry| Some(entry.modified()) <= recovery_point.until);
            assert!(
                missing <= recovery_point.except,
                "{} lacks {missing} despite {recovery_point:?}",
                receiver.name
            );
        }
    }

    fn heal(&mut self) {
        for (from, to) in WAYS {
            self.regions[from].site.change(NAMES[to], LinkChange::Retry);
        }
        self.send_all();
        if self.puts_back {
            // What a region had sent to only one other before it lost it, an operator has to ask for.
            for (from, to) in WAYS {
                self.regions[from].site.change(NAMES[to], LinkChange::BeginPass);
            }
            self.send_all();
        }
    }

    fn send_all(&mut self) {
        let is_quiet = (0..ROUNDS_MAX).any(|_| {
            let sent = WAYS.map(|(from, to)| {
                let [sender, receiver] = self.regions.get_disjoint_mut([from, to]).unwrap();
                sender.site.send_all(&mut receiver.site)
            });
            sent == [0; WAYS.len()]
        });
        assert!(is_quiet, "the regions never stop sending");
    }

    fn check_end(&self) {
        for (from, to) in WAYS {
            let (sender, receiver) = (&self.regions[from], &self.regions[to]);
            for (key, id) in sender.wrote.difference(&sender.removed) {
                let has_had =
                    receiver.site.ids(key).contains(id) || receiver.removed.contains(&(*key, *id));
                assert!(
                    has_had,
                    "{id} of {} never reached {}",
                    sender.site.name, receiver.site.name
                );
            }
            let until = receiver
                .site
                .recovery_point_from(sender.site.name)
                .and_then(|recovery_point| recovery_point.until);
            assert!(until.is_some(), "the mark of {} does not return", sender.site.name);
        }
        for key in KEYS {
            let lists = self.regions.each_ref().map(|region| self.shared(&region.site, key));
            assert!(lists.iter().all(|list| *list == lists[0]), "{key}: {lists:#?}");
            let heads = self.regions.each_ref().map(|region| region.site.head(key));
            assert!(self.local.contains(key) || heads == [heads[0]; 3], "{key}: {heads:?}");
        }
        for ((key, marker), hidden) in &self.expired {
            let mut written = self.regions.iter().flat_map(|region| &region.wrote);
            let between = written.find(|(of, id)| of == key && hidden < id && id <= marker);
            assert_eq!(between, None, "the marker {marker} was made for {hidden}");
        }
    }

    /// The versions of a key that travel and that no region has removed, with what they must agree in.
    fn shared(&self, site: &Site, key: &'static str) -> Vec<(VersionId, TimeMs, String)> {
        let mut versions = site.versions(key);
        versions.retain(|entry| {
            let is_removed = |region: &Region| region.removed.contains(&(key, entry.id()));
            entry.replication() != ReplicationStatus::Local && !self.regions.iter().any(is_removed)
        });
        let facts =
            |entry: &VersionEntry| (entry.id(), entry.modified(), format!("{:?}", entry.tags()));
        versions.iter().map(facts).collect()
    }
}

/// The first region has versions from before its rules, and from before its bucket had versions.
fn found(number: usize, random: &mut Random) -> Region {
    let mut site = Site::new(NAMES[number], Versioning::Off);
    let had_versions = number == 0 && random.one_in(2);
    if had_versions {
        site.put(KEYS[0]);
    }
    site.shard.configure(BucketPhase::Open, Versioning::Enabled);
    if had_versions {
        [KEYS[0], KEYS[1], KEYS[1]].into_iter().for_each(|key| _ = site.put(key));
    }
    let others = NAMES.into_iter().filter(|name| *name != NAMES[number]);
    site.set_rules(others.map(with_existing).collect());
    site.wait_ms(random.below(3));
    let named = |key| site.ids(key).into_iter().map(move |id| (key, id));
    let wrote: BTreeSet<Named> = KEYS.into_iter().flat_map(named).collect();
    Region { site, seen: wrote.clone(), wrote, removed: BTreeSet::new() }
}

impl Region {
    fn accept(&mut self, parcel: &Parcel) -> Delivery {
        let key = KEYS.into_iter().find(|key| *key == parcel.row.key.as_str()).unwrap();
        let delivery = self.site.accept(parcel);
        if parcel.row.is_whole {
            self.seen.insert((key, parcel.entry.id()));
        }
        delivery
    }

    /// It has all that it has seen and not removed, in the order of the ids, and reads find the first.
    fn check(&self) {
        self.site.check();
        for key in KEYS {
            let (versions, ids) = (self.site.versions(key), self.site.ids(key));
            assert!(ids.is_sorted_by(|one, next| one > next), "{ids:?}");
            let newest = versions.into_iter().next().and_then(VersionEntry::object);
            assert_eq!(self.site.head(key), newest.map(|version| version.id));
            let mut kept = self.seen.difference(&self.removed);
            let lost = kept.find(|(of, id)| *of == key && !ids.contains(id));
            assert_eq!(lost, None, "{} has lost a version", self.site.name);
        }
    }
}

#[test]
fn three_regions_agree_and_no_recovery_point_is_ahead_of_the_truth() {
    run_seeds(SEQUENCES, |seed| {
        let mut world = World::new(seed);
        (0..STEPS).for_each(|_| world.step());
        world.heal();
        world.check_end();
    });
}
