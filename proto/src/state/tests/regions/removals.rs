//! Removals by version ID between upgraded regions: undeletes, erasures, expiry and purges.

use crate::command::replication::LinkChange;
use crate::command::{Expiring, Operation};
use crate::id::VersionId;
use crate::object::VersionEntry;
use crate::object::selector::VersionSelector;
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::link::Lane;
use crate::row::replication::ReplicationRule;
use crate::row::tombstone::RETENTION_MS;
use crate::row::{BucketPhase, Versioning};
use crate::state::key::{self, Prefix};
use crate::state::tests::regions::site::{Site, rule, with_existing};
use crate::state::{dedupe, link, rows};
use crate::tables::scan;

const K: &str = "k";

pub fn upgraded(name: &'static str, remotes: &[&str]) -> Site {
    let mut site = Site::new(name, Versioning::Enabled);
    site.shard.done(Operation::TrackMoveSources);
    if !remotes.is_empty() {
        site.set_rules(remotes.iter().map(|remote| rule(remote)).collect());
    }
    site
}

pub fn exchange(eu: &mut Site, us: &mut Site) {
    for _ in 0..2 {
        eu.send_all(us);
        us.send_all(eu);
    }
}

fn pair() -> (Site, Site) {
    let mut eu = upgraded("eu", &["us"]);
    let mut us = upgraded("us", &["eu"]);
    exchange(&mut eu, &mut us);
    (eu, us)
}

/// Both regions have a version behind a delete marker.
fn deleted() -> (Site, Site, VersionId, VersionId) {
    let (mut eu, mut us) = pair();
    let version = eu.put(K);
    let marker = eu.hide(K);
    exchange(&mut eu, &mut us);
    (eu, us, version, marker)
}

fn remove(site: &mut Site, id: VersionId) {
    site.delete(K, Some(VersionSelector::Id(id)));
}

fn resynchronize(from: &mut Site, to: &mut Site, change: LinkChange) {
    from.change(to.name, change);
    from.send_all(to);
}

/// Lets time pass, and returns how many tombstones remain.
fn tombstones_after(site: &mut Site, ms: u64) -> usize {
    site.wait_ms(ms);
    site.put("clock");
    dedupe::delete_expired(&mut site.shard.tables, 1000);
    site.check();
    scan(&site.shard.tables, &key::all(Prefix::Tombstone)).count()
}

#[test]
fn an_undelete_replicates_from_either_region() {
    for is_in_eu in [true, false] {
        let (mut eu, mut us, version, marker) = deleted();

        remove(if is_in_eu { &mut eu } else { &mut us }, marker);
        exchange(&mut eu, &mut us);

        assert_eq!((eu.ids(K), us.ids(K)), (vec![version], vec![version]));
        assert_eq!((eu.head(K), us.head(K)), (Some(version), Some(version)));
    }
}

#[test]
fn a_marker_that_arrives_after_its_undelete_is_dropped() {
    let (mut eu, mut us) = pair();
    let version = eu.put(K);
    let marker = eu.hide(K);
    let late = eu.parcels("us", Lane::New).remove(1);

    remove(&mut eu, marker);
    eu.send_all(&mut us);
    us.accept(&late);

    assert_eq!(us.head(K), Some(version));
}

#[test]
fn an_undelete_restores_a_version_that_expired_in_the_other_region() {
    let (mut eu, mut us, version, marker) = deleted();
    us.expire(K, Expiring::Noncurrent(version)).unwrap();

    remove(&mut eu, marker);
    eu.send_all(&mut us);
    assert_eq!(us.head(K), Some(version));

    exchange(&mut eu, &mut us);
    assert_eq!((eu.ids(K), us.ids(K)), (vec![version], vec![version]));
}

#[test]
fn an_undelete_does_not_restore_a_version_that_a_client_erased() {
    let (mut eu, mut us, version, marker) = deleted();
    remove(&mut us, version);

    remove(&mut eu, marker);
    exchange(&mut eu, &mut us);

    assert_eq!((eu.ids(K), us.ids(K)), (vec![version], Vec::new()));
}

#[test]
fn a_region_that_was_rolled_back_receives_the_undelete_again() {
    let (mut eu, mut us, version, marker) = deleted();
    let backup = eu.clone();
    remove(&mut eu, marker);
    exchange(&mut eu, &mut us);

    eu.rollback(&backup);
    resynchronize(&mut eu, &mut us, LinkChange::BeginPass);
    exchange(&mut eu, &mut us);

    assert_eq!((eu.head(K), us.head(K)), (Some(version), Some(version)));
}

#[test]
fn an_erased_version_returns_only_on_request_even_after_its_tombstone_expired() {
    for waited_ms in [0, RETENTION_MS + 1] {
        let (mut eu, mut us) = pair();
        let version = eu.put(K);
        exchange(&mut eu, &mut us);

        remove(&mut eu, version);
        exchange(&mut eu, &mut us);
        assert_eq!(tombstones_after(&mut eu, waited_ms), usize::from(waited_ms == 0));

        resynchronize(&mut us, &mut eu, LinkChange::BeginPass);
        assert_eq!((eu.head(K), us.head(K)), (None, Some(version)));

        resynchronize(&mut us, &mut eu, LinkChange::BeginRestoringPass);
        assert_eq!(eu.head(K), Some(version));
    }
}

#[test]
fn a_tombstone_stays_until_it_is_delivered() {
    let (mut eu, mut us, version, marker) = deleted();
    remove(&mut eu, marker);

    assert_eq!(tombstones_after(&mut eu, 2 * RETENTION_MS), 1);
    eu.send_all(&mut us);

    assert_eq!(us.head(K), Some(version));
    eu.put(K);
    assert_eq!(tombstones_after(&mut eu, RETENTION_MS), 0);
}

#[test]
fn an_undelete_without_a_rule_survives_a_resynchronization_at_any_later_time() {
    let (mut eu, mut us, version, marker) = deleted();
    eu.set_rules(Vec::new());
    remove(&mut eu, marker);
    for _ in 0..3 {
        assert_eq!(tombstones_after(&mut eu, RETENTION_MS + 1), 1);
    }

    resynchronize(&mut us, &mut eu, LinkChange::BeginPass);
    eu.set_rules(vec![with_existing("us")]);
    exchange(&mut eu, &mut us);

    assert_eq!((eu.head(K), us.head(K)), (Some(version), Some(version)));
}

#[test]
fn a_purged_key_stays_deleted_in_the_other_region_in_every_order() {
    for order in ["version first", "quick", "slow", "undelete is late"] {
        let (mut eu, mut us, version, marker) = deleted();
        let [first, second] =
            if order == "version first" { [version, marker] } else { [marker, version] };

        remove(&mut eu, first);
        let early = eu.parcels("us", Lane::New);
        if order == "slow" {
            eu.send_all(&mut us);
        }
        remove(&mut eu, second);
        exchange(&mut eu, &mut us);
        if order == "undelete is late" {
            us.accept(&early[0]);
        }

        assert_eq!((eu.ids(K), us.head(K)), (Vec::new(), None), "{order}");
        assert!(us.ids(K).contains(&version), "{order}");
    }
}

#[test]
fn the_expiry_of_a_marker_stays_local() {
    let (mut eu, mut us, version, marker) = deleted();

    eu.expire(K, Expiring::Noncurrent(version)).unwrap();
    exchange(&mut eu, &mut us);
    eu.expire(K, Expiring::Marker(marker)).unwrap();
    exchange(&mut eu, &mut us);
    resynchronize(&mut us, &mut eu, LinkChange::BeginPass);

    assert_eq!((eu.head(K), us.ids(K)), (None, vec![marker, version]));
}

#[test]
fn a_deleted_object_stays_deleted_after_a_rollback_although_its_marker_has_expired() {
    let (mut eu, mut us) = pair();
    let version = eu.put(K);
    exchange(&mut eu, &mut us);
    let backup = eu.clone();
    let marker = eu.hide(K);
    exchange(&mut eu, &mut us);
    us.expire(K, Expiring::Noncurrent(version)).unwrap();
    us.expire(K, Expiring::Marker(marker)).unwrap();
    exchange(&mut eu, &mut us);

    eu.rollback(&backup);
    exchange(&mut eu, &mut us);

    assert_eq!((eu.ids(K), us.head(K)), (vec![marker, version], None));
}

#[test]
fn the_removals_of_a_deleted_bucket_are_purged() {
    let (mut eu, mut us) = pair();
    let version = eu.put(K);
    exchange(&mut eu, &mut us);
    remove(&mut eu, version);

    eu.shard.configure(BucketPhase::Deleted, Versioning::Enabled);
    eu.check();
    while eu.change("us", LinkChange::Purge) {}

    assert_eq!(scan(&eu.shard.tables, &key::all(Prefix::Unsent)).count(), 0);
    assert_eq!(rows::link::of_bucket(&eu.shard.tables, None), []);
}

#[test]
fn a_write_in_a_new_region_sorts_above_older_replicas() {
    let mut us = upgraded("us", &[]);
    us.put(K);
    us.set_rules(vec![with_existing("eu")]);
    us.put(K);

    let mut eu = upgraded("eu", &[]);
    eu.shard.now = us.shard.now.plus_ms(1000);
    let newer = eu.put(K);
    us.send_all(&mut eu);

    assert_eq!((eu.head(K), eu.ids(K).len()), (Some(newer), 3));
}

#[test]
fn only_a_region_that_made_no_attempt_must_rejoin() {
    let must_rejoin = |site: &Site| {
        let links = link::progress(&site.shard.tables, None);
        links.contacts[0].presence.must_rejoin
    };
    let (mut eu, mut us) = pair();

    for _ in 0..3 {
        us.wait_ms(RETENTION_MS / 2);
        us.fail_to_reach("eu");
    }
    eu.wait_ms(RETENTION_MS + 1);
    eu.fail_to_reach("us");
    eu.fail_to_reach("us");
    assert_eq!((must_rejoin(&eu), must_rejoin(&us)), (true, false));

    eu.shard.done(Operation::RejoinRemote { remote: "us".to_owned() });
    eu.fail_to_reach("us");
    assert!(!must_rejoin(&eu));
}

#[test]
fn a_known_marker_with_another_time_is_accepted_only_after_the_upgrade() {
    let mut eu = upgraded("eu", &["us"]);
    let mut us = Site::new("us", Versioning::Enabled);
    eu.hide(K);
    let mut parcel = eu.parcels("us", Lane::New).remove(0);
    parcel.row.has_lock_history = false;
    us.accept(&parcel);

    let VersionEntry::DeleteMarker(marker) = &mut parcel.entry else { panic!("{parcel:?}") };
    marker.modified = marker.modified.plus_ms(1);
    assert_eq!(us.take(&parcel), Response::Rejected(Rejection::OtherVersion));

    us.shard.done(Operation::TrackMoveSources);
    us.accept(&parcel);
}

#[test]
fn a_purged_key_stays_deleted_although_its_oldest_version_predates_the_rule() {
    let mut eu = upgraded("eu", &[]);
    let mut us = upgraded("us", &[]);
    let unreplicated = eu.put(K);
    eu.set_rules(vec![rule("us")]);
    let version = eu.put(K);
    let marker = eu.hide(K);
    eu.send_all(&mut us);

    for id in [marker, version, unreplicated] {
        remove(&mut eu, id);
    }
    eu.send_all(&mut us);

    assert_eq!((us.head(K), us.ids(K)), (None, vec![marker.of_expiry(), version]));
}

#[test]
fn a_purge_keeps_a_deletion_that_is_still_queued() {
    let (mut eu, mut us) = pair();
    let version = eu.put(K);
    exchange(&mut eu, &mut us);

    let marker = eu.hide(K);
    remove(&mut eu, version);
    remove(&mut eu, marker);
    eu.check();
    exchange(&mut eu, &mut us);

    assert_eq!((eu.ids(K), us.ids(K)), (Vec::new(), vec![marker, version]));
}

#[test]
fn a_deletion_reaches_the_other_region_although_its_marker_expired_before_the_rule() {
    let mut eu = upgraded("eu", &["us"]);
    let mut us = upgraded("us", &[]);
    let version = eu.put(K);
    us.shard.now = eu.shard.now.plus_ms(1000);
    let marker = us.hide(K);
    eu.send_all(&mut us);

    us.expire(K, Expiring::Noncurrent(version)).unwrap();
    us.expire(K, Expiring::Marker(marker)).unwrap();
    us.set_rules(vec![with_existing("eu")]);
    exchange(&mut eu, &mut us);

    assert_eq!((eu.ids(K), us.head(K)), (vec![marker, version], None));
}

#[test]
fn a_key_that_is_purged_in_two_regions_stays_deleted_in_the_third() {
    for order in ["quick", "slow", "undelete is late"] {
        let mut eu = upgraded("eu", &["us", "ap"]);
        let mut us = upgraded("us", &["ap"]);
        let mut ap = upgraded("ap", &[]);
        let version = eu.put(K);
        let marker = eu.hide(K);
        for removed in [Vec::new(), vec![marker, version]] {
            for id in removed {
                remove(&mut eu, id);
            }
            eu.send_all(&mut us);
            eu.send_all(&mut ap);
        }

        let replacement = marker.of_expiry();
        remove(&mut us, replacement);
        let early = us.parcels("ap", Lane::New);
        if order == "slow" {
            us.send_all(&mut ap);
        }
        remove(&mut us, version);
        us.send_all(&mut ap);
        if order == "undelete is late" {
            ap.accept(&early[0]);
        }

        assert_eq!((ap.head(K), ap.ids(K)), (None, vec![replacement, version]), "{order}");
    }
}

#[test]
fn an_undelete_does_not_restore_an_erased_version_after_its_tombstone_expired() {
    let (mut eu, mut us, version, marker) = deleted();
    remove(&mut us, version);
    exchange(&mut eu, &mut us);
    assert_eq!(tombstones_after(&mut us, RETENTION_MS + 1), 0);

    remove(&mut eu, marker);
    exchange(&mut eu, &mut us);

    assert_eq!((eu.ids(K), us.ids(K)), (vec![version], Vec::new()));
}

#[test]
fn the_tombstone_of_a_skipped_undelete_stays_until_a_pass_delivers_it() {
    let (mut eu, mut us, version, marker) = deleted();
    eu.set_rules(vec![ReplicationRule { is_enabled: false, ..rule("us") }]);
    remove(&mut eu, marker);
    assert_eq!(tombstones_after(&mut eu, 2 * RETENTION_MS), 1);

    eu.set_rules(vec![with_existing("us")]);
    eu.send_all(&mut us);

    assert_eq!(us.head(K), Some(version));
    eu.put(K);
    assert_eq!(tombstones_after(&mut eu, RETENTION_MS), 0);
}

#[test]
fn an_undelete_after_expiry_reaches_a_region_that_has_expired_the_object_too() {
    let (mut eu, mut us) = pair();
    let version = eu.put(K);
    exchange(&mut eu, &mut us);

    for _ in 0..2 {
        for site in [&mut eu, &mut us] {
            site.expire(K, Expiring::Current(version)).unwrap();
        }
        remove(&mut eu, version.of_expiry());
        exchange(&mut eu, &mut us);

        assert_eq!((eu.head(K), us.head(K)), (Some(version), Some(version)));
    }
    eu.check();
}

#[test]
fn a_recent_pass_brings_back_no_version_whose_tombstone_has_expired() {
    let mut eu = upgraded("eu", &[]);
    let mut us = upgraded("us", &["eu"]);
    let old = us.put(K);
    us.send_all(&mut eu);
    remove(&mut eu, old);

    us.wait_ms(RETENTION_MS - 1);
    us.send_all(&mut eu);
    assert_eq!(tombstones_after(&mut eu, RETENTION_MS + 1), 0);
    let recent = us.put("recent");
    us.send_all(&mut eu);

    us.change("eu", LinkChange::BeginRecentPass);
    while us.change("eu", LinkChange::ContinuePass) {}
    us.send_all(&mut eu);
    assert_eq!((eu.head(K), eu.head("recent")), (None, Some(recent)));
    assert_eq!(us.link("eu").skipped, 1, "the old version is reported");
}

#[test]
fn a_recent_pass_sends_old_deletions_and_tags() {
    let mut eu = upgraded("eu", &["us"]);
    let mut us = upgraded("us", &["eu"]);
    let mut ap = upgraded("ap", &["eu", "us"]);
    ap.put(K);
    ap.put("tagged");
    ap.send_all(&mut us);
    ap.hide(K);
    ap.tag("tagged", None, "last");
    ap.send_all(&mut eu);

    eu.wait_ms(RETENTION_MS - 1);
    eu.change("us", LinkChange::BeginRecentPass);
    eu.send_all(&mut us);
    assert_eq!(us.head(K), None);
    assert_eq!(us.versions("tagged")[0].tags(), eu.versions("tagged")[0].tags());
    assert_eq!(eu.link("us").skipped, 0);
}

#[test]
fn an_expired_key_that_is_purged_stays_deleted_in_the_other_region() {
    for is_undelete_delivered in [false, true] {
        let (mut eu, mut us) = pair();
        let version = eu.put(K);
        exchange(&mut eu, &mut us);
        for site in [&mut eu, &mut us] {
            site.expire(K, Expiring::Current(version)).unwrap();
        }

        remove(&mut eu, version.of_expiry());
        if is_undelete_delivered {
            exchange(&mut eu, &mut us);
        }
        remove(&mut eu, version);
        exchange(&mut eu, &mut us);

        assert_eq!((eu.head(K), us.head(K)), (None, None));
    }
}

#[test]
fn a_noncurrent_marker_expires_only_after_the_data_behind_it() {
    let (mut eu, mut us, version, marker) = deleted();
    eu.hide(K);
    exchange(&mut eu, &mut us);

    assert_eq!(eu.expire(K, Expiring::Noncurrent(marker)), Err(Rejection::Superseded));
    eu.expire(K, Expiring::Noncurrent(version)).unwrap();
    eu.expire(K, Expiring::Noncurrent(marker)).unwrap();
}

#[test]
fn purging_a_key_that_has_expired_in_one_region_leaves_it_in_the_other() {
    for is_undelete_delivered in [false, true] {
        let (mut eu, mut us) = pair();
        let version = eu.put(K);
        exchange(&mut eu, &mut us);
        eu.expire(K, Expiring::Current(version)).unwrap();

        remove(&mut eu, version.of_expiry());
        if is_undelete_delivered {
            exchange(&mut eu, &mut us);
        }
        remove(&mut eu, version);
        exchange(&mut eu, &mut us);

        assert_eq!((eu.head(K), us.head(K)), (None, Some(version)));
    }
}

#[test]
fn a_later_region_learns_where_a_version_was_erased() {
    for is_queued_first in [false, true] {
        let (mut eu, mut us) = pair();
        let mut ap = upgraded("ap", &["eu"]);
        let version = us.put(K);
        exchange(&mut eu, &mut us);

        let add_ap = |us: &mut Site| {
            us.set_rules(vec![rule("eu"), with_existing("ap")]);
            us.change("ap", LinkChange::ContinuePass);
        };
        if is_queued_first {
            add_ap(&mut us);
        }
        remove(&mut eu, version);
        eu.send_all(&mut us);
        add_ap(&mut us);
        us.send_all(&mut ap);
        assert_eq!(tombstones_after(&mut eu, RETENTION_MS + 1), 0);

        ap.send_all(&mut eu);
        ap.change("eu", LinkChange::BeginPass);
        ap.send_all(&mut eu);
        assert_eq!((eu.head(K), ap.head(K)), (None, Some(version)));
    }
}

#[test]
fn a_deletion_in_a_bucket_that_replaces_a_lost_one_outlasts_its_lone_marker() {
    let mut us = upgraded("us", &["eu"]);
    let mut eu = upgraded("eu", &[]);
    us.put(K);

    eu.wait_ms(10);
    let marker = eu.hide(K);
    eu.expire(K, Expiring::Marker(marker)).unwrap();
    eu.set_rules(vec![with_existing("us")]);
    exchange(&mut eu, &mut us);

    assert_eq!((eu.head(K), us.head(K)), (None, None));
}

#[test]
fn a_third_region_applies_the_deletion_of_a_lone_marker_unless_it_was_undeleted() {
    for is_undeleted in [false, true] {
        let mut us = upgraded("us", &["eu", "ap"]);
        let mut ap = upgraded("ap", &[]);
        let mut eu = upgraded("eu", &[]);
        let version = us.put(K);

        eu.wait_ms(10);
        let marker = eu.hide(K);
        eu.expire(K, Expiring::Marker(marker)).unwrap();
        if is_undeleted {
            remove(&mut eu, marker);
        }
        eu.set_rules(vec![with_existing("us"), with_existing("ap")]);
        eu.send_all(&mut ap);
        us.send_all(&mut ap);
        exchange(&mut eu, &mut us);

        let expected = is_undeleted.then_some(version);
        assert_eq!([&eu, &us, &ap].map(|site| site.head(K)), [expected; 3]);
    }
}

#[test]
fn a_restoring_pass_recovers_a_key_whose_deletion_has_not_replicated() {
    let mut eu = upgraded("eu", &[]);
    eu.set_rules(vec![ReplicationRule { sends_markers: false, ..rule("us") }]);
    let mut us = upgraded("us", &["eu"]);
    let version = eu.put(K);
    exchange(&mut eu, &mut us);
    let marker = eu.hide(K);
    for id in [version, marker] {
        remove(&mut eu, id);
    }
    exchange(&mut eu, &mut us);

    resynchronize(&mut us, &mut eu, LinkChange::BeginRestoringPass);
    assert_eq!((eu.head(K), us.head(K)), (Some(version), Some(version)));
}
