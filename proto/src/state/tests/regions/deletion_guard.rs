//! Which deletions the mass-deletion guard counts.

use super::removals::upgraded;
use super::site::{Site, rule, with_existing};
use crate::command::Operation;
use crate::command::replication::{LinkChange, ReplicasSent};
use crate::object::selector::VersionSelector;
use crate::row::link::{Contact, Lane};
use crate::row::replication::ReplicationRule;
use crate::state::deletion_guard::{HOUR_MS, LOOKBACK_MS};
use crate::state::key::{self, Prefix};
use crate::tables::scan;

/// Deletions per hour in a small bucket of one shard.
const ALLOWED: usize = 1280;
const MANY: usize = ALLOWED + 20;

fn keys(prefix: &str) -> Vec<String> {
    (0..MANY).map(|number| format!("{prefix}/{number}")).collect()
}

/// A region with the objects `old/*` and `lock`, in which an hour of the guard has just begun.
fn guarded() -> Site {
    let mut eu = Site::with_rules("eu", vec![rule("us")]);
    eu.shard.done(Operation::TrackMoveSources);
    for key in keys("old") {
        eu.put(&key);
    }
    eu.put("lock");
    eu.wait_ms(10);
    eu.hide("never written");
    eu.wait_ms(10);
    eu
}

fn delete_old(site: &mut Site) {
    for key in keys("old") {
        site.hide(&key);
    }
}

fn held(site: &Site) -> usize {
    site.link("us").held.count as usize
}

fn counted(site: &Site) -> usize {
    scan(&site.shard.tables, &key::all(Prefix::GuardedKey)).count()
}

#[test]
fn a_key_counts_once_and_only_while_it_is_deleted() {
    let mut eu = guarded();
    for _ in 0..MANY {
        eu.put("lock");
        eu.hide("lock");
        eu.hide("lock");
    }
    for key in keys("old") {
        eu.hide(&key);
        eu.put(&key);
    }
    assert_eq!((held(&eu), counted(&eu)), (0, 1));

    // They existed before, although their current versions are new.
    delete_old(&mut eu);
    assert_eq!((held(&eu), counted(&eu)), (MANY + 1 - ALLOWED, ALLOWED));
    eu.check();
}

#[test]
fn new_keys_neither_count_nor_offset_deletions() {
    let mut eu = guarded();
    for key in keys("temporary") {
        eu.put(&key);
        eu.hide(&key);
    }
    assert_eq!((held(&eu), counted(&eu)), (0, 0));

    for (old, new) in keys("old").iter().zip(keys("new")) {
        eu.put(&new);
        eu.hide(old);
    }
    assert_eq!(held(&eu), MANY - ALLOWED);

    eu.hide("new/0");
    assert_eq!(held(&eu), MANY - ALLOWED, "a new key passes a guard that has tripped");
}

#[test]
fn the_next_hour_counts_only_keys_that_the_destination_still_has() {
    let mut eu = guarded();
    delete_old(&mut eu);
    eu.wait_ms(HOUR_MS + 1);

    delete_old(&mut eu);
    assert_eq!(
        counted(&eu),
        MANY - ALLOWED,
        "those with held markers; the other rows have expired"
    );
}

#[test]
fn a_plain_service_gets_replicas_under_the_same_guard() {
    let mut eu = guarded();
    let mut us = Site::with_rules("us", vec![rule("s3"), rule("ap")]);
    us.shard.done(Operation::TrackMoveSources);
    let contact = Contact { remote: "s3".to_owned(), is_foreign: true, ..Contact::default() };
    us.shard.done(Operation::ReplicasSent(ReplicasSent { contact, links: Vec::new() }));
    eu.send_all(&mut us);

    // The deletions fall into the next hour for us, and an operator allows them in eu only.
    eu.wait_ms(HOUR_MS);
    us.wait_ms(2 * HOUR_MS);
    eu.change("us", LinkChange::Release);
    delete_old(&mut eu);
    eu.send_all(&mut us);

    assert_eq!(us.parcels("s3", Lane::Held).len(), MANY - ALLOWED);
    assert_eq!(us.parcels("ap", Lane::New).len(), 0, "clusters get no replicas");
}

#[test]
fn an_undelete_frees_its_count_and_a_purge_takes_it_again() {
    let mut eu = guarded();
    let version = eu.head("lock").unwrap();
    let marker = eu.hide("lock");
    assert_eq!(counted(&eu), 1);

    eu.delete("lock", Some(VersionSelector::Id(marker)));
    assert_eq!(counted(&eu), 0);

    delete_old(&mut eu);
    eu.delete("lock", Some(VersionSelector::Id(version)));
    assert_eq!(held(&eu), MANY + 1 - ALLOWED);
    eu.check();
}

#[test]
fn a_key_counts_although_its_old_versions_were_erased_first() {
    let mut eu = guarded();
    let version = eu.head("lock").unwrap();
    eu.delete("lock", Some(VersionSelector::Id(version)));
    eu.put("lock");
    eu.hide("lock");
    assert_eq!(counted(&eu), 1);
}

#[test]
fn purging_keys_that_were_deleted_long_ago_counts_nothing() {
    let mut eu = guarded();
    let version = eu.head("lock").unwrap();
    let marker = eu.hide("lock");
    eu.wait_ms(HOUR_MS + 1);

    for id in [marker, version] {
        eu.delete("lock", Some(VersionSelector::Id(id)));
    }
    assert_eq!(eu.link("us").deletion_guard.left, ALLOWED as u64);
}

#[test]
fn a_write_that_is_erased_before_it_was_sent_frees_no_count() {
    let mut eu = guarded();
    let mut written = Vec::new();
    for key in keys("old") {
        eu.hide(&key);
        written.push((eu.put(&key), key));
    }
    assert_eq!(held(&eu), 0);

    for (version, key) in written {
        eu.delete(&key, Some(VersionSelector::Id(version)));
    }
    assert_eq!(held(&eu), MANY - ALLOWED);
    eu.check();
}

#[test]
fn an_erased_write_frees_no_count_after_the_marker_was_delivered() {
    let mut eu = guarded();
    let mut us = upgraded("us", &[]);
    eu.hide("lock");
    eu.send_all(&mut us);

    let version = eu.put("lock");
    assert_eq!(counted(&eu), 0);
    eu.delete("lock", Some(VersionSelector::Id(version)));
    assert_eq!(counted(&eu), 1);
}

#[test]
fn a_new_rule_for_existing_versions_does_not_pass_the_guard() {
    let mut eu = guarded();
    eu.set_rules(vec![ReplicationRule { is_enabled: false, ..rule("us") }]);
    delete_old(&mut eu);
    delete_old(&mut eu);

    eu.set_rules(vec![with_existing("us")]);
    while eu.change("us", LinkChange::ContinuePass) {}

    assert_eq!(held(&eu), 2 * (MANY - ALLOWED), "both markers of each key wait");
    eu.check();
}

/// Removes the rule for us, deletes day-old objects, and sends the existing versions with a new rule.
fn held_after_new_rule(others: &[ReplicationRule], delete: impl Fn(&mut Site, &str)) -> usize {
    let mut eu = guarded();
    eu.set_rules(others.to_vec());
    while eu.change("us", LinkChange::Purge) {}
    eu.wait_ms(LOOKBACK_MS);
    for key in keys("old") {
        delete(&mut eu, &key);
    }

    eu.wait_ms(2 * HOUR_MS);
    eu.set_rules([others, &[with_existing("us")]].concat());
    while eu.change("us", LinkChange::ContinuePass) {}
    eu.check();
    held(&eu)
}

#[test]
fn deletions_that_only_another_destination_has_received_count() {
    let held = held_after_new_rule(&[rule("ap")], |eu, key| {
        eu.change("ap", LinkChange::Release);
        eu.hide(key);
    });
    assert_eq!(held, MANY - ALLOWED);
}

#[test]
fn keys_that_were_purged_without_a_rule_count() {
    let held = held_after_new_rule(&[], |eu, key| {
        for id in [eu.head(key).unwrap(), eu.hide(key)] {
            eu.delete(key, Some(VersionSelector::Id(id)));
        }
    });
    assert_eq!(held, MANY - ALLOWED);
}
