//! What a link reports when rules are disabled or removed, and when its own shard loses writes.

use crate::command::replication::{LinkChange, ReplicasSent};
use crate::command::{Expiring, Operation};
use crate::object::VersionEntry;
use crate::object::guards::{Encryption, KeyProof};
use crate::object::selector::VersionSelector;
use crate::row::Versioning;
use crate::row::link::{Contact, Lane};
use crate::row::replication::ReplicationRule;
use crate::row::tombstone::Removal;
use crate::state::rows;
use crate::state::tests::regions::site::{Site, rule, with_existing};
use crate::time::TimeMs;

fn eu_and_us() -> (Site, Site) {
    let mut eu = Site::with_rules("eu", vec![rule("us")]);
    let mut us = Site::new("us", Versioning::Enabled);
    eu.shard.done(Operation::TrackMoveSources);
    eu.send_all(&mut us);
    (eu, us)
}

fn disabled() -> ReplicationRule {
    ReplicationRule { is_enabled: false, ..rule("us") }
}

#[test]
fn a_disabled_rule_keeps_its_backlog_and_counts_what_is_written_meanwhile() {
    let (mut eu, mut us) = eu_and_us();
    let queued = eu.put("queued");
    eu.set_rules(vec![disabled()]);
    eu.change("us", LinkChange::Purge);
    let skipped = eu.put("skipped");

    eu.set_rules(vec![rule("us")]);
    eu.send_all(&mut us);
    assert_eq!((us.head("queued"), us.head("skipped")), (Some(queued), None));
    assert_eq!(us.recovery_point_from("eu").unwrap().except, 1);

    eu.set_rules(vec![with_existing("us")]);
    eu.send_all(&mut us);
    assert_eq!((us.head("skipped"), eu.link("us").except()), (Some(skipped), 0));
}

#[test]
fn a_rule_that_was_never_enabled_has_no_link() {
    let mut eu = Site::with_rules("eu", vec![disabled()]);
    eu.put("a");
    assert_eq!(rows::link::of_bucket(&eu.shard.tables, None), []);
}

#[test]
fn a_dropped_backlog_is_reported_to_the_next_rule_until_it_is_acknowledged() {
    let (mut eu, _) = eu_and_us();
    eu.put("dropped");
    eu.set_rules(Vec::new());
    while eu.change("us", LinkChange::Purge) {}
    assert!(!eu.link("us").needs_purge());

    eu.set_rules(vec![rule("us")]);
    assert_eq!((eu.parcels("us", Lane::New).len(), eu.link("us").except()), (0, 1));

    eu.change("us", LinkChange::Acknowledge);
    assert_eq!(eu.link("us").except(), 0);
    eu.check();
}

#[test]
fn a_shard_that_was_rolled_back_records_the_loss_in_its_link() {
    let (mut eu, mut us) = eu_and_us();
    let copy = eu.clone();
    eu.put("lost");
    eu.send_all(&mut us);
    assert_eq!(eu.link("us").lost_at, TimeMs(0));

    eu.rollback(&copy);
    eu.make_contact(&mut us);
    assert!(eu.link("us").lost_at > TimeMs(0));
}

#[test]
fn a_failed_sse_c_version_expires_only_if_its_destination_is_a_plain_service() {
    for is_foreign in [false, true] {
        let (mut eu, mut us) = eu_and_us();
        let mut put = eu.shard.put_of("sealed");
        let proof = KeyProof { salt: vec![1; 8], digest: vec![2; 8] };
        put.attributes.guards.encryption = Some(Encryption::Customer(proof));
        eu.shard.apply(Operation::PutVersion(put));
        let version = eu.head("sealed").unwrap();

        let refusal = eu.parcels("us", Lane::New)[0].refused();
        eu.note(&mut us, vec![refusal]);
        let contact = Contact { remote: "us".to_owned(), is_foreign, ..Contact::default() };
        eu.shard.done(Operation::ReplicasSent(ReplicasSent { contact, links: Vec::new() }));

        assert_eq!(eu.expire("sealed", Expiring::Current(version)).is_ok(), is_foreign);
    }
}

#[test]
fn the_recovery_point_is_withdrawn_until_skipped_versions_have_arrived() {
    let (mut eu, mut us) = eu_and_us();
    eu.set_rules(vec![disabled()]);
    eu.put("skipped");

    eu.set_rules(vec![with_existing("us")]);
    eu.change("us", LinkChange::ContinuePass);
    assert_eq!((eu.link("us").except(), eu.recovery_point("us")), (0, None));

    eu.send_all(&mut us);
    assert!(eu.recovery_point("us").is_some());
}

#[test]
fn an_erasure_that_a_plain_service_misses_is_skipped_until_a_pass_queues_it() {
    for (is_foreign, is_rule_removed) in [(false, false), (true, false), (true, true)] {
        let (mut eu, mut us) = eu_and_us();
        let version = eu.put("erased");
        eu.send_all(&mut us);
        let contact = Contact { remote: "us".to_owned(), is_foreign, ..Contact::default() };
        eu.shard.done(Operation::ReplicasSent(ReplicasSent { contact, links: Vec::new() }));

        if !is_rule_removed {
            eu.set_rules(vec![disabled()]);
        }
        eu.delete("erased", Some(VersionSelector::Id(version)));
        if is_rule_removed {
            eu.set_rules(Vec::new());
            while eu.change("us", LinkChange::Purge) {}
        }
        assert_eq!(eu.link("us").except(), u64::from(is_foreign));

        eu.set_rules(vec![with_existing("us")]);
        while eu.change("us", LinkChange::ContinuePass) {}
        let queued = eu.parcels("us", Lane::Existing);
        let erasures = queued.iter().filter(|one| one.row.removal == Some(Removal::Erased));
        assert_eq!(erasures.filter(|one| one.row.hides).count(), usize::from(is_foreign));
    }
}

#[test]
fn a_locked_version_that_arrives_below_a_newer_one_is_queued_for_a_plain_service() {
    let is_queued = |is_locked: bool, is_foreign: bool, is_upgraded: bool| {
        let (mut eu, mut us) = eu_and_us();
        us.set_rules(vec![rule("s3")]);
        us.scopes_retries = is_upgraded;
        let contact = Contact { remote: "s3".to_owned(), is_foreign, ..Contact::default() };
        us.shard.done(Operation::ReplicasSent(ReplicasSent { contact, links: Vec::new() }));

        let older = eu.put("ledger");
        let newer = eu.put("ledger");
        for mut parcel in eu.parcels("us", Lane::New).into_iter().rev() {
            if let VersionEntry::Object(version) = &mut parcel.entry {
                version.attributes.guards.legal_hold = is_locked;
            }
            us.take(&parcel);
        }

        us.check();
        assert_eq!(us.ids("ledger"), [newer, older]);
        us.parcels("s3", Lane::New).iter().any(|parcel| parcel.row.version == older)
    };

    assert!(is_queued(true, true, true));
    assert!(!is_queued(false, true, true));
    assert!(!is_queued(true, false, true));
    assert!(!is_queued(true, true, false), "nodes of an earlier release would not add the row");
}

#[test]
fn a_change_from_the_writing_region_is_passed_on_only_to_a_plain_service() {
    let is_queued = |is_foreign: bool, is_upgraded: bool| {
        let (mut eu, mut us) = eu_and_us();
        eu.put("ledger");
        eu.send_all(&mut us);

        us.set_rules(vec![ReplicationRule { sends_replica_changes: true, ..rule("s3") }]);
        us.scopes_retries = is_upgraded;
        let contact = Contact { remote: "s3".to_owned(), is_foreign, ..Contact::default() };
        us.shard.done(Operation::ReplicasSent(ReplicasSent { contact, links: Vec::new() }));

        eu.wait_ms(1);
        eu.tag("ledger", None, "audited");
        eu.send_all(&mut us);

        us.check();
        !us.parcels("s3", Lane::New).is_empty()
    };

    assert!(is_queued(true, true));
    assert!(!is_queued(false, true));
    assert!(!is_queued(true, false), "nodes of an earlier release would not add the row");
}
