//! Retention and legal holds between upgraded regions.

use crate::command::Operation;
use crate::command::changes::{Guard, SetGuard};
use crate::id::VersionId;
use crate::object::guards::{Retention, RetentionMode};
use crate::object::lock_history::LockHistory;
use crate::object::selector::VersionSelector;
use crate::object::{Version, VersionEntry};
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::link::Lane;
use crate::state::tests::regions::removals::{exchange, upgraded};
use crate::state::tests::regions::site::{NAMES, Site};
use crate::state::tests::{Random, run_seeds};

const K: &str = "k";
const DAY_MS: u64 = 24 * 60 * 60 * 1000;

fn pair() -> (Site, Site) {
    let mut eu = upgraded("eu", &["us"]);
    let mut us = upgraded("us", &["eu"]);
    eu.put(K);
    exchange(&mut eu, &mut us);
    (eu, us)
}

fn set(site: &mut Site, guard: Guard) -> Response {
    let target = site.shard.target(K);
    let set = SetGuard { target, version: None, guard, bypasses_governance: true };
    site.shard.apply(Operation::SetGuard(set))
}

fn retention(site: &Site, mode: RetentionMode, ms: u64) -> Option<Retention> {
    Some(Retention { mode, until: site.shard.now.plus_ms(ms) })
}

fn version(site: &Site) -> Version {
    site.versions(K).remove(0).object().unwrap()
}

fn locks(site: &Site) -> (Option<Retention>, bool) {
    let guards = version(site).attributes.guards;
    (guards.retention, guards.legal_hold)
}

#[test]
fn a_lifted_hold_replicates_and_a_tag_does_not_restore_it() {
    let (mut eu, mut us) = pair();
    set(&mut eu, Guard::LegalHold(true));
    exchange(&mut eu, &mut us);

    set(&mut eu, Guard::LegalHold(false));
    us.tag(K, None, "scanned");
    us.send_all(&mut eu);
    assert!(!locks(&eu).1);

    eu.send_all(&mut us);
    assert!(!locks(&us).1);
}

#[test]
fn governance_follows_expired_compliance_but_not_before_it_expired_at_the_destination() {
    let (mut eu, mut us) = pair();
    let compliance = retention(&eu, RetentionMode::Compliance, DAY_MS);
    set(&mut eu, Guard::Retention(compliance));
    exchange(&mut eu, &mut us);

    eu.wait_ms(2 * DAY_MS);
    let governance = retention(&eu, RetentionMode::Governance, DAY_MS);
    set(&mut eu, Guard::Retention(governance));
    let change = eu.parcels("us", Lane::New).remove(0);
    assert_eq!(us.take(&change), Response::Rejected(Rejection::ObjectLocked));
    assert_eq!(locks(&us).0, compliance);

    us.wait_ms(2 * DAY_MS);
    us.accept(&change);
    assert_eq!(locks(&us).0, governance);
}

#[test]
fn a_default_retention_protects_the_replica_and_stays_local() {
    let mut eu = upgraded("eu", &["us"]);
    let mut us = upgraded("us", &["eu"]);
    let id = eu.put(K);

    let default = retention(&us, RetentionMode::Compliance, DAY_MS);
    let mut parcel = eu.parcels("us", Lane::New).remove(0);
    let VersionEntry::Object(stored) = &mut parcel.entry else { panic!("{parcel:?}") };
    stored.attributes.guards.retention = default;
    stored.set_lock_history(LockHistory { local_retention: default, ..LockHistory::default() });
    us.accept(&parcel);

    us.tag(K, None, "scanned");
    exchange(&mut eu, &mut us);
    assert_eq!((locks(&eu).0, locks(&us).0), (None, default));

    // The longer retention applies after the default, although clients see the default.
    let longer = retention(&eu, RetentionMode::Governance, 3 * DAY_MS);
    set(&mut eu, Guard::Retention(longer));
    exchange(&mut eu, &mut us);
    assert_eq!((locks(&eu).0, locks(&us).0), (longer, default));

    us.wait_ms(2 * DAY_MS);
    let removal = us.shard.delete(K, Some(VersionSelector::Id(id)));
    assert_eq!(us.shard.apply(removal), Response::Rejected(Rejection::ObjectLocked));
}

#[test]
fn a_hold_from_an_earlier_release_counts_without_a_change_id() {
    let (mut eu, mut us) = pair();
    set(&mut eu, Guard::LegalHold(false));
    exchange(&mut eu, &mut us);

    set(&mut us, Guard::LegalHold(true));
    let mut parcel = us.parcels("eu", Lane::New).remove(0);
    let VersionEntry::Object(sent) = &mut parcel.entry else { panic!("{parcel:?}") };
    sent.replication.locks = None;
    parcel.row.has_lock_history = false;
    eu.accept(&parcel);

    assert!(locks(&eu).1);
}

#[test]
fn no_replica_weakens_the_locks_of_a_version_that_was_never_replicated() {
    let mut us = upgraded("us", &[]);
    us.put(K);
    let governance = retention(&us, RetentionMode::Governance, DAY_MS);
    set(&mut us, Guard::Retention(governance));
    set(&mut us, Guard::LegalHold(true));

    let mut unlocked = version(&us);
    unlocked.attributes.guards.retention = None;
    unlocked.attributes.guards.legal_hold = false;
    let changed = Some(VersionId::last_at(us.shard.now.plus_ms(DAY_MS)));
    unlocked.set_lock_history(LockHistory {
        retention_changed: changed,
        hold_changed: changed,
        ..LockHistory::default()
    });

    let mut eu = upgraded("eu", &["us"]);
    eu.put(K);
    let mut parcel = eu.parcels("us", Lane::New).remove(0);
    parcel.row.is_whole = false;
    parcel.entry = VersionEntry::Object(unlocked);
    us.accept(&parcel);

    assert_eq!(locks(&us), (governance, true));
}

#[test]
fn a_destination_that_keeps_its_locks_accepts_only_stronger_ones() {
    for weaker in [Guard::LegalHold(false), Guard::Retention(None)] {
        let (mut eu, mut us) = pair();
        us.keeps_locks = true;
        let governance = retention(&eu, RetentionMode::Governance, DAY_MS);
        set(&mut eu, Guard::Retention(governance));
        set(&mut eu, Guard::LegalHold(true));
        exchange(&mut eu, &mut us);

        set(&mut eu, weaker);
        let change = eu.parcels("us", Lane::New).remove(0);
        assert_eq!(us.take(&change), Response::Rejected(Rejection::ObjectLocked));
        assert_eq!(locks(&us), (governance, true));

        us.keeps_locks = false;
        us.accept(&change);
        assert_eq!(locks(&us), locks(&eu));
    }
}

#[test]
fn locks_converge_and_active_compliance_is_never_shortened() {
    run_seeds(200, |seed| {
        let mut random = Random::new(seed);
        let mut sites = NAMES.map(|name| {
            let others: Vec<&str> = NAMES.into_iter().filter(|other| *other != name).collect();
            upgraded(name, &others)
        });
        sites[0].put(K);
        settle(&mut sites);

        let mut promised = None;
        for _ in 0..30 {
            let step_ms = random.below(DAY_MS / 2);
            let now = sites.iter().map(|site| site.shard.now).max().unwrap().plus_ms(step_ms);
            sites.iter_mut().for_each(|site| site.shard.now = now);

            let from = random.below(3) as usize;
            let to = (from + 1 + random.below(2) as usize) % 3;
            let [sender, receiver] = sites.get_disjoint_mut([from, to]).unwrap();
            let length_ms = DAY_MS / 4 * (1 + random.below(8));
            let guard = match random.below(6) {
                0 => Guard::LegalHold(random.one_in(2)),
                1 => Guard::Retention(None),
                2 => Guard::Retention(retention(sender, RetentionMode::Governance, length_ms)),
                3 => Guard::Retention(retention(sender, RetentionMode::Compliance, length_ms)),
                _ => {
                    sender.send_all(receiver);
                    continue;
                }
            };

            if set(sender, guard) == Response::Done {
                let set = locks(sender).0.filter(|one| one.mode == RetentionMode::Compliance);
                promised = promised.max(set.map(|one| one.until));
            }
        }
        settle(&mut sites);

        let [eu, us, ap] = sites.each_ref().map(locks);
        assert_eq!((us, ap), (eu, eu));
        if let Some(until) = promised.filter(|until| *until > sites[0].shard.now) {
            assert_eq!(eu.0, Some(Retention { mode: RetentionMode::Compliance, until }));
        }
    });
}

fn settle(sites: &mut [Site; 3]) {
    for pair in [[0, 1], [0, 2], [1, 2], [0, 1], [0, 2]] {
        let [one, other] = sites.get_disjoint_mut(pair).unwrap();
        exchange(one, other);
    }
}
