//! Samples of the rows and commands of adopted buckets.

use super::golden::Golden;
use super::samples::{BUCKET, USER, entry};
use crate::command::changes::BucketChange;
use crate::command::migration::{
    MigrationChange, Occasion, OriginalChange, PermitChange, PermitMode, VersionsChange,
};
use crate::command::{ConfigureBucket, Operation};
use crate::etag::ETag;
use crate::id::{RequestId, VersionId};
use crate::name::{BucketName, ObjectKey};
use crate::object::Attributes;
use crate::row::history::{History, SourceVersion, SourceVersioning};
use crate::row::key_rules::KeyRules;
use crate::row::migration::{
    Audit, Fingerprint, Migration, MigrationTerms, OutOfBandWrite, PendingWriteBack, SourceTotals,
    WritePermit,
};
use crate::row::rules::{BucketRules, ObjectLock};
use crate::row::source_bucket::{AdoptionMode, SourceBucket};
use crate::row::{Bucket, BucketExtras, BucketPhase, Versioning};
use crate::time::TimeMs;

const TERMS: MigrationTerms = MigrationTerms {
    keeps_originals: true,
    checks_writes: true,
    checks_deletions: true,
    is_store_gone: true,
    accepts_unlisted: false,
    accepts_unverified: false,
};

pub fn check(golden: &mut Golden, bucket: Bucket) {
    for (name, operation) in commands().into_iter().chain(commands_of_migration()) {
        golden.check(&format!("entry.{name}"), &entry(operation));
    }
    for (name, operation) in commands_of_level_22().into_iter().chain(commands_of_versions()) {
        golden.check(&format!("entry.{name}"), &entry(operation));
    }
    let permit =
        WritePermit { id: RequestId([3; 16]), keys: vec![key()], began: TimeMs(4), due: TimeMs(9) };
    golden.check("write_permit", &permit);

    let rules = BucketRules { adoption: Some(AdoptionMode::Shared), ..BucketRules::default() };
    golden.check("bucket.adopted", &Bucket { rules, ..bucket });
    let extras = BucketExtras { source_bucket: Some(source_bucket()), ..BucketExtras::default() };
    golden.check("bucket_extras.origin", &extras);
    let planned = SourceBucket {
        prices: "builtin/wasabi".into(),
        log: "logs/a/".into(),
        inventory: "lists/".into(),
        sees_all_reads: true,
        copies_up: true,
        nodes_in: "internet".into(),
        azure_account: "company".into(),
        ..source_bucket()
    };
    golden.check(
        "bucket_extras.planned_origin",
        &BucketExtras { source_bucket: Some(planned), ..extras },
    );
    let (audit, last_audit, released_until) = (Some(audit()), Some(audit()), Some(TimeMs(9)));
    let migration =
        Migration { terms: TERMS, audit, last_audit, obstacle: "down".into(), released_until };
    golden.check("bucket_extras.custody", &BucketExtras { migration, ..BucketExtras::default() });
    let (stale_object, returning) = (Some(found()), Some(found().etag));
    golden.check(
        "deviation",
        &PendingWriteBack {
            key: key(),
            revision: 3,
            stale_object,
            is_moved: true,
            returning,
            claim: Some(2),
            due: TimeMs(9),
        },
    );
    golden.check("stray", &OutOfBandWrite { key: key(), found: Some(found()) });
    golden.check(
        "origin_totals",
        &SourceTotals {
            originals: 1,
            original_bytes: 2,
            pending_write_backs: 3,
            stale_objects: 4,
            out_of_band_writes: 5,
            refusals: 6,
            refusal: "cold".into(),
            ..SourceTotals::default()
        },
    );
}

#[test]
fn no_older_release_is_sent_these_commands() {
    for (name, operation) in commands() {
        assert_eq!(operation.profile().level, 15, "{name}");
    }
    for (name, operation) in commands_of_migration() {
        let level = if name == "original.revert" { 21 } else { 16 };
        assert_eq!(operation.profile().level, level, "{name}");
    }
    for (name, operation) in commands_of_level_22().into_iter().chain(commands_of_versions()) {
        assert_eq!(operation.profile().level, 22, "{name}");
    }
}

fn commands() -> [(&'static str, Operation); 3] {
    let (name, mode) = (BucketName::parse("photos").unwrap(), AdoptionMode::ReadOnly);
    let change =
        BucketChange::SourceBucket { source_bucket: source_bucket(), mode: AdoptionMode::Shared };
    [
        (
            "adopt_bucket",
            Operation::AdoptBucket { name, owner: USER, source_bucket: source_bucket(), mode },
        ),
        ("change_origin", Operation::ChangeBucket { bucket: BUCKET, change }),
        ("forget_origin", Operation::ForgetSource { bucket: BUCKET }),
    ]
}

fn commands_of_migration() -> Vec<(&'static str, Operation)> {
    let (bucket, owner, transition, mode) = (BUCKET, USER, 7, Some(AdoptionMode::Returning));
    let migration = |change| Operation::ChangeMigration { bucket, change };
    let original = |change| Operation::ChangeOriginal { bucket, owner, key: key(), change };
    let (head, etag) = (Some(VersionId { generation: 1, index: 2, sub: 3 }), Some(found().etag));
    let (phase, versioning, tags) =
        (BucketPhase::Open, Versioning::Off, vec![("a".into(), "b".into())]);
    let (attributes, archive) =
        (Attributes { tags: tags.clone(), ..Attributes::default() }, Some("GLACIER".into()));
    vec![
        (
            "configure_owned_bucket",
            Operation::ConfigureBucket(ConfigureBucket {
                bucket,
                generation: 2,
                phase,
                versioning,
                adoption: mode,
            }),
        ),
        ("custody.mode", migration(MigrationChange::Mode { generation: 2, mode })),
        (
            "custody.claimed",
            migration(MigrationChange::Claimed { checks_writes: true, checks_deletions: true }),
        ),
        ("custody.keep_originals", migration(MigrationChange::KeepOriginals(true))),
        ("custody.store_gone", migration(MigrationChange::StoreGone(true))),
        ("custody.audited", migration(MigrationChange::Audited { audit: audit(), is_over: true })),
        ("add_originals", Operation::AddOriginals { bucket, owner, rows: vec![(key(), found())] }),
        (
            "original.sighting",
            original(OriginalChange::Observation {
                head,
                revision: Some(3),
                found: Some(found()),
                occasion: Occasion::Forwarded { etag },
            }),
        ),
        (
            "original.move",
            original(OriginalChange::Move {
                transition,
                attributes,
                checksum: None,
                whole: None,
                archive,
                marks_version: false,
            }),
        ),
        ("original.stay", original(OriginalChange::Stay { transition, reason: "cold".into() })),
        (
            "original.claim",
            original(OriginalChange::Claim { revision: 3, found: Some(found()), returning: etag }),
        ),
        (
            "original.release",
            original(OriginalChange::Release {
                claim: 3,
                found: Some(found()),
                returned: head,
                tags,
            }),
        ),
        ("original.revert", original(OriginalChange::Revert { revision: 3, found: found() })),
        ("purge_origin", Operation::PurgeSource { bucket }),
    ]
}

fn commands_of_level_22() -> Vec<(&'static str, Operation)> {
    let migration = |change| Operation::ChangeMigration { bucket: BUCKET, change };
    let permit =
        |change| Operation::ChangePermit { bucket: BUCKET, id: RequestId([3; 16]), change };
    vec![
        ("custody.fence", migration(MigrationChange::Fence { audit: audit() })),
        (
            "custody.begin_indexing",
            migration(MigrationChange::BeginIndexing {
                generation: 2,
                keys: KeyRules::ALL,
                versions: None,
            }),
        ),
        ("custody.accept_unlisted", migration(MigrationChange::AcceptUnlisted)),
        (
            "original.unlisted",
            Operation::ChangeOriginal {
                bucket: BUCKET,
                owner: USER,
                key: key(),
                change: OriginalChange::Observation {
                    head: None,
                    revision: None,
                    found: Some(found()),
                    occasion: Occasion::Unlisted,
                },
            },
        ),
        ("custody.accept_unverified", migration(MigrationChange::AcceptUnverified(true))),
        (
            "permit.grant",
            permit(PermitChange::Grant {
                generation: 2,
                keys: vec![key()],
                mode: PermitMode::Shared,
            }),
        ),
        ("permit.expire", permit(PermitChange::Expire(TimeMs(9)))),
    ]
}

fn commands_of_versions() -> Vec<(&'static str, Operation)> {
    let (bucket, owner, has_locks) = (BUCKET, USER, true);
    let of_key = |change| Operation::ChangeOriginal {
        bucket,
        owner,
        key: key(),
        change: OriginalChange::Versions(change),
    };
    let history = || {
        let id = "5687a876-08d1-4a1f-8310-53c74c9d8462".to_owned();
        vec![SourceVersion::marker(Some(id), TimeMs(9)), SourceVersion::object(None, found())]
    };

    let lock = Some(ObjectLock::default());
    let versions = Some(SourceVersioning { versioning: Versioning::Enabled, lock });
    let change = MigrationChange::BeginIndexing { generation: 2, keys: KeyRules::ALL, versions };
    let histories = vec![History { key: key(), versions: history() }];
    let version = VersionId::imported(TimeMs(9), 1, 2);
    let occasion = Occasion::Doubt;

    vec![
        ("custody.begin_indexing_versions", Operation::ChangeMigration { bucket, change }),
        ("add_histories", Operation::AddHistories { bucket, owner, has_locks, histories }),
        (
            "versions.replace",
            of_key(VersionsChange::Replace { digest: 7, found: history(), has_locks }),
        ),
        (
            "versions.compare",
            of_key(VersionsChange::Compare { found: history(), has_locks, occasion }),
        ),
        (
            "versions.set_locks",
            of_key(VersionsChange::SetLocks { version, retention: None, legal_hold: true }),
        ),
        ("versions.revert", of_key(VersionsChange::Revert { version })),
    ]
}

fn key() -> ObjectKey {
    ObjectKey::parse("a/b").unwrap()
}

fn found() -> Fingerprint {
    Fingerprint {
        etag: ETag::whole([7; 16]),
        size_bytes: 5,
        modified: TimeMs(6),
        storage_class: "GLACIER".into(),
    }
}

fn audit() -> Audit {
    Audit {
        revision: 1,
        attempt: 2,
        began: TimeMs(3),
        after: "b".into(),
        objects: 4,
        differences: 5,
        example: "a".into(),
        holds_writes: true,
    }
}

fn source_bucket() -> SourceBucket {
    SourceBucket {
        url: "https://s3.example.com".into(),
        region: "eu-central-1".into(),
        name: "Photos".into(),
        access_key: "AK".into(),
        encrypted_secret: vec![1, 2],
        authority: "PEM".into(),
        requester_pays: true,
        ..SourceBucket::default()
    }
}
