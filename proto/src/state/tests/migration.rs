//! The fence of a cutover, and what else a migration decides in `apply`.

use crate::command::changes::BucketChange;
use crate::command::migration::{
    MigrationChange, Occasion, OriginalChange, PERMIT_MS, PermitChange, PermitMode,
};
use crate::command::{ConfigureBucket, Operation};
use crate::etag::ETag;
use crate::id::{BucketId, RequestId};
use crate::name::{BucketName, ObjectKey};
use crate::object::Version;
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::key_rules::KeyRules;
use crate::row::migration::{Audit, Fingerprint, WritePermit};
use crate::row::source_bucket::{AdoptionMode, SourceBucket};
use crate::row::{Bucket, BucketPhase, Versioning};
use crate::state::key::Prefix;
use crate::state::tests::control::Control;
use crate::state::tests::shard::{BUCKET, Shard, USER};
use crate::state::{invariants, pending_write_back, rows, version};
use crate::time::TimeMs;

fn key() -> ObjectKey {
    ObjectKey::parse("photo/thumb").unwrap()
}

fn configure(shard: &mut Shard, mode: AdoptionMode) {
    shard.generation += 1;
    shard.apply(Operation::ConfigureBucket(ConfigureBucket {
        bucket: BUCKET,
        generation: shard.generation,
        phase: BucketPhase::Open,
        versioning: Versioning::Off,
        adoption: Some(mode),
    }));
}

fn shard_in(mode: AdoptionMode) -> Shard {
    let mut shard = Shard::new(Versioning::Off);
    configure(&mut shard, mode);
    shard
}

fn permit(number: u8, change: PermitChange) -> Operation {
    Operation::ChangePermit { bucket: BUCKET, id: RequestId([number; 16]), change }
}

fn grant(number: u8, generation: u64) -> Operation {
    permit(number, PermitChange::Grant { generation, keys: vec![key()], mode: PermitMode::Shared })
}

fn permits(shard: &Shard) -> Vec<WritePermit> {
    pending_write_back::page(&shard.tables, (Prefix::WritePermit, BUCKET), "", usize::MAX)
}

fn settled(control: &mut Control, operation: Operation) -> Bucket {
    let Response::Bucket(row) = control.run(operation) else { panic!("it was rejected") };
    if row.settled {
        return row;
    }
    let Bucket { id: bucket, generation, .. } = row;
    settled(control, Operation::SettleBucket { bucket, generation, empty: true })
}

fn migration(bucket: BucketId, change: MigrationChange) -> Operation {
    Operation::ChangeMigration { bucket, change }
}

/// A bucket that is being indexed, and an audit of it that has found no difference.
fn indexed() -> (Control, Bucket, Audit) {
    let mut control = Control::new();
    control.run(Operation::CreateUser { name: "ann".into() });
    let adopt = Operation::AdoptBucket {
        name: BucketName::parse("photos").unwrap(),
        owner: rows::user::by_name(&control.tables, "ann").unwrap().id,
        source_bucket: SourceBucket::default(),
        mode: AdoptionMode::Shared,
    };
    let row = settled(&mut control, adopt);

    let index = MigrationChange::BeginIndexing {
        generation: row.generation,
        keys: KeyRules::ALL,
        versions: None,
    };
    let row = settled(&mut control, migration(row.id, index));

    let audit = rows::bucket::extras(&control.tables, row.id).migration.audit.unwrap();
    (control, row, Audit { attempt: 1, ..audit })
}

#[test]
fn a_fence_holds_writes_under_a_new_generation() {
    let (mut control, row, audit) = indexed();
    let fence = migration(row.id, MigrationChange::Fence { audit });

    let fenced = settled(&mut control, fence.clone());
    assert!(fenced.generation > row.generation);
    assert!(rows::bucket::extras(&control.tables, row.id).migration.audit.unwrap().holds_writes);

    assert_eq!(control.run(fence), Response::Rejected(Rejection::Superseded), "a twin's fence");
}

#[test]
fn a_new_generation_stops_new_permits_and_keeps_the_granted_ones() {
    let mut shard = shard_in(AdoptionMode::Indexing);
    let seen = shard.generation;
    shard.done(grant(1, seen));

    configure(&mut shard, AdoptionMode::Indexing);
    assert_eq!(shard.apply(grant(2, seen)), Response::Rejected(Rejection::StaleConfig));
    shard.done(permit(1, PermitChange::Renew));
    assert_eq!(permits(&shard).len(), 1);

    shard.done(permit(1, PermitChange::Release));
    let late = shard.apply(permit(1, PermitChange::Renew));
    assert_eq!(late, Response::Rejected(Rejection::Superseded));
    assert_eq!(permits(&shard), []);

    configure(&mut shard, AdoptionMode::Owned);
    let owned = shard.apply(grant(3, shard.generation));
    assert_eq!(owned, Response::Rejected(Rejection::StaleConfig));
}

#[test]
fn a_permit_expires_only_if_it_is_due_and_was_not_renewed() {
    let mut shard = shard_in(AdoptionMode::Indexing);
    shard.done(grant(1, shard.generation));
    let first = permit(1, PermitChange::Expire(permits(&shard)[0].due));
    assert_eq!(shard.apply(first.clone()), Response::Rejected(Rejection::NotDue));

    shard.now = shard.now.plus_ms(PERMIT_MS);
    shard.done(permit(1, PermitChange::Renew));
    shard.now = shard.now.plus_ms(PERMIT_MS);
    assert_eq!(shard.apply(first), Response::Rejected(Rejection::NotDue));

    shard.done(permit(1, PermitChange::Expire(permits(&shard)[0].due)));
    assert_eq!(permits(&shard), []);
}

#[test]
fn key_rules_are_fixed_while_there_are_rows_and_end_with_a_rollback() {
    let (mut control, mut row, _) = indexed();
    assert_eq!(row.rules.keys, KeyRules::ALL);

    let keys = KeyRules::default();
    let change =
        MigrationChange::BeginIndexing { generation: row.generation, keys, versions: None };
    assert_eq!(control.run(migration(row.id, change)), Response::Rejected(Rejection::StaleConfig));

    for mode in [AdoptionMode::Clearing, AdoptionMode::Shared] {
        let change = MigrationChange::Mode { generation: row.generation, mode: Some(mode) };
        row = settled(&mut control, migration(row.id, change));
    }
    assert!(row.rules.keys.is_exact());
}

fn hidden() -> Fingerprint {
    let etag = ETag::whole([7; 16]);
    Fingerprint { etag, size_bytes: 5, modified: TimeMs(6), storage_class: String::new() }
}

fn head(shard: &Shard) -> Option<Version> {
    version::head(&shard.tables, BUCKET, &key())
}

fn report_unlisted(shard: &mut Shard) -> Response {
    let change = OriginalChange::Observation {
        head: head(shard).map(|head| head.id),
        revision: pending_write_back::find(&shard.tables, BUCKET, &key()).map(|row| row.revision),
        found: Some(hidden()),
        occasion: Occasion::Unlisted,
    };
    let response =
        shard.apply(Operation::ChangeOriginal { bucket: BUCKET, owner: USER, key: key(), change });

    invariants::i11_pending_write_backs_are_exact(&shard.tables).unwrap();
    response
}

#[test]
fn an_unlisted_object_is_indexed_and_stays_deleted() {
    let mut shard = shard_in(AdoptionMode::Owned);
    assert_eq!(report_unlisted(&mut shard), Response::Done);
    assert_eq!(Fingerprint::of(&head(&shard).unwrap()), Some(hidden()));
    assert_eq!(rows::pending_write_back::totals(&shard.tables, BUCKET).out_of_band_writes, 0);

    shard.apply(shard.delete(key().as_str(), None));
    assert_eq!(report_unlisted(&mut shard), Response::Done);
    assert_eq!(head(&shard), None);
}

#[test]
fn an_unlisted_object_does_not_replace_what_a_client_wrote() {
    let mut shard = shard_in(AdoptionMode::Owned);
    let put = shard.put_of(key().as_str());
    shard.apply(Operation::PutVersion(put));
    let written = head(&shard).unwrap();

    assert_eq!(report_unlisted(&mut shard), Response::Done);
    assert_eq!(head(&shard), Some(written));
    assert_eq!(
        pending_write_back::find(&shard.tables, BUCKET, &key()).unwrap().stale_object,
        Some(hidden())
    );
}

#[test]
fn a_finishing_bucket_takes_no_unlisted_object() {
    let mut shard = shard_in(AdoptionMode::Finishing);
    assert_eq!(report_unlisted(&mut shard), Response::Rejected(Rejection::NotDue));
    assert_eq!(head(&shard), None);
}

#[test]
fn a_date_in_whole_seconds_may_be_up_to_a_second_later() {
    let written = |ms| Fingerprint { modified: TimeMs(ms), ..hidden() };
    assert!(written(5001).is_older_than(TimeMs(5500)));
    assert!(!written(5000).is_older_than(TimeMs(5500)));
    assert!(written(5000).is_older_than(TimeMs(6000)));
}

#[test]
fn an_owned_bucket_takes_settings_once_every_node_does() {
    let (mut control, row, audit) = indexed();
    let change = |change| Operation::ChangeBucket { bucket: row.id, change };
    let refused = Response::Rejected(Rejection::Adopted);
    let events = change(BucketChange::Events(Vec::new()));

    let mut indexing = control.clone();
    indexing.run(Operation::RaiseCommandLevel { command_level: 22 });
    assert_eq!(indexing.run(events.clone()), refused);

    settled(&mut control, migration(row.id, MigrationChange::Audited { audit, is_over: true }));
    assert_eq!(control.run(events.clone()), refused);

    control.run(Operation::RaiseCommandLevel { command_level: 22 });
    settled(&mut control, events);
    assert!(settled(&mut control, change(BucketChange::Compression(true))).rules.compresses);
    assert_eq!(control.run(change(BucketChange::Lifecycle(Vec::new()))), refused);
}

#[test]
fn an_exclusive_permit_shares_no_key_with_another() {
    let mut shard = shard_in(AdoptionMode::Shared);
    let generation = shard.generation;
    let exclusive = |number, key| {
        permit(
            number,
            PermitChange::Grant { generation, keys: vec![key], mode: PermitMode::Exclusive },
        )
    };
    let refused = Response::Rejected(Rejection::OperationAborted);

    shard.done(grant(1, generation));
    assert_eq!(shard.apply(exclusive(2, key())), refused);
    shard.done(exclusive(3, ObjectKey::parse("other").unwrap()));

    shard.done(permit(1, PermitChange::Release));
    shard.done(exclusive(2, key()));
    shard.done(exclusive(2, key()));
    shard.done(permit(2, PermitChange::Renew));
    assert_eq!(shard.apply(grant(1, generation)), refused);

    shard.done(permit(2, PermitChange::Release));
    shard.done(grant(1, generation));

    shard.now = shard.now.plus_ms(PERMIT_MS);
    shard.done(exclusive(2, key()));
}
