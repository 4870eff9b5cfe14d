//! Bytes that are on disks already must stay readable: `golden.txt` has the bytes of each sample.
//! Its lines never change. A new format version adds lines, and the old ones still decode.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{Debug, Write};

use super::samples::{
    BACKEND, BUCKET, EPOCH, NODE, NOW, USER, acl, archive_rules, attributes, blob, bucket_name,
    bucket_rules, checksum, cors_rule, delete_marker, encrypted_blob, entry, etag, event_rule,
    guards, initiator, key, lifecycle_rule, location, operations, part, policy, public_access,
    quota, settings, shard_events, tier, tiering_rule, upload_id, version, version_id, webhook,
};
use crate::convert::shape::Field;
use crate::id::ClusterId;
use crate::object::access::source_digest;
use crate::object::archived::{Archived, Restore, RestoreSpeed};
use crate::object::guards::{Retention, RetentionMode};
use crate::object::{
    Attributes, Body, ChecksumAlgorithm, ChecksumScope, Manifest, TierAssignment, Version,
    VersionEntry,
};
use crate::rejection::Rejection;
use crate::response::{CompletedUpload, DeleteOutcome, PutOutcome, RememberedAnswer, Response};
use crate::row::events::{Outbox, PendingEvent};
use crate::row::quota::{HeldShare, Quota, QuotaShare};
use crate::row::rules::{BucketRules, UserGroup, UserRules};
use crate::row::share::ShareSettings;
use crate::row::time_gap::TimeGap;
use crate::row::{
    AccessKey, BackendRow, BackendState, BlobOwner, BlobRow, BlobState, Bucket, BucketExtras,
    BucketPhase, ClusterRow, ClusterStatus, CopyPolicy, Epoch, EpochState, FailureDomain,
    JoinToken, MoveFailures, NodePhase, NodeRole, NodeRow, RestoreRow, RingKey, ShardBackend,
    ShardBucket, ShardTiering, Sweep, Tiering, Transition, TransitionTotals, Upload, UploadPart,
    User, Versioning,
};
use crate::stored::{DecodeError, Stored};
use crate::time::TimeMs;

/// Lines of the form `name hex`.
const GOLDEN: &str = include_str!("golden.txt");

/// Compares samples with their lines, and collects all differences for one report.
pub struct Golden {
    lines: BTreeMap<&'static str, &'static str>,
    wrong: String,
}

impl Golden {
    pub fn check<T: Stored + PartialEq + Debug>(&mut self, name: &str, value: &T) {
        let written = hex::encode(value.encode());
        match self.lines.remove(name) {
            Some(line) if line == written => {}
            Some(line) => {
                writeln!(self.wrong, "changed: {name}\n  was {line}\n  now {written}").unwrap()
            }
            None => writeln!(self.wrong, "{name} {written}").unwrap(),
        }
        let read: Result<T, DecodeError> = T::decode(&hex::decode(written).unwrap());
        assert_eq!(read.as_ref(), Ok(value), "{name}");
    }
}

#[test]
fn the_digest_of_a_source_covers_its_locks() {
    let retained = |mode, until_ms| Some(Retention { mode, until: crate::TimeMs(until_ms) });
    let locks = [
        (false, None),
        (true, None),
        (false, retained(RetentionMode::Governance, 1)),
        (false, retained(RetentionMode::Governance, 2)),
        (false, retained(RetentionMode::Compliance, 1)),
    ];

    let digests = BTreeSet::from(locks.map(|(legal_hold, retention)| {
        let mut source = version();
        source.attributes.guards.legal_hold = legal_hold;
        source.attributes.guards.retention = retention;
        source_digest(&source)
    }));
    assert_eq!(digests.len(), locks.len());
}

#[test]
fn stored_bytes_never_change() {
    let lines: Vec<(&str, &str)> = GOLDEN.lines().filter_map(|line| line.split_once(' ')).collect();
    let mut golden = Golden { lines: lines.iter().copied().collect(), wrong: String::new() };
    assert_eq!(golden.lines.len(), lines.len(), "golden.txt names a sample twice");

    for (name, operation) in operations() {
        golden.check(&format!("entry.{name}"), &entry(operation));
    }
    responses(&mut golden);
    versions(&mut golden);
    control_rows(&mut golden);
    shard_rows(&mut golden);
    upload_rows(&mut golden);
    super::regions::check(&mut golden);
    super::sites::check(&mut golden);
    super::stored_operation::check(&mut golden);
    super::switchover::check(&mut golden);
    super::imports::check(&mut golden);
    super::roles::check(&mut golden);
    super::people::check(&mut golden);
    super::identity::check(&mut golden);
    super::inventory::check(&mut golden);
    super::compression::check(&mut golden);
    super::blocks::check(&mut golden);
    super::move_sources::check(&mut golden);
    super::mirror::check(&mut golden);
    super::packs::check(&mut golden);
    super::retries::check(&mut golden);
    super::source_buckets::check(&mut golden, bucket());

    let Golden { lines, wrong } = golden;
    assert!(wrong.is_empty(), "golden.txt differs; only new names may be added:\n{wrong}");
    assert!(lines.is_empty(), "lines without a sample: {:?}", lines.keys());
}

fn responses(golden: &mut Golden) {
    let rejections = (1..).map_while(|number| Rejection::from_field(number, "rejection").ok());
    for rejection in rejections {
        let name = format!("response.rejected.{rejection:?}");
        golden.check(&name, &Response::Rejected(rejection));
    }
    let deleted = DeleteOutcome { version: Some(version_id()), null: true, marker: true };
    let held =
        HeldShare { bucket: BUCKET, size_bytes: 1, objects: 2, size_bytes_max: 3, objects_max: 4 };
    let named = [
        ("done", Response::Done),
        ("bucket", Response::Bucket(bucket())),
        ("backend", Response::Backend(backend())),
        ("user", Response::User(user())),
        ("access_key", Response::AccessKey(access_key())),
        ("node", Response::Node(node())),
        ("configured", Response::Configured { empty: true }),
        ("epoch_opened", Response::EpochOpened { epoch: EPOCH, generation: 1 }),
        ("pruned", Response::Pruned { more: true }),
        ("put", Response::Put(put())),
        ("deleted", Response::Deleted(deleted)),
        ("upload_created", Response::UploadCreated { upload: upload_id() }),
        ("part_put", Response::PartPut { modified: NOW }),
        ("sent_to_tier", Response::SentToTier { transition: 8192 }),
        ("restore_requested", Response::RestoreRequested { was_readable: true }),
        (
            "sharing",
            Response::Sharing { round: 8192, user: quota(), buckets: vec![(BUCKET, quota())] },
        ),
        ("shares", Response::Shares(vec![held])),
    ];
    for (name, response) in &named {
        golden.check(&format!("response.{name}"), response);
    }
    golden.check("responses", &vec![Response::Done, Response::Rejected(Rejection::NoSuchKey)]);
}

fn put() -> PutOutcome {
    PutOutcome {
        compression_saved_bytes: 0,
        version: version_id(),
        null: true,
        etag: etag(),
        checksum: Some(checksum()),
        size_bytes: 1_048_576,
        modified: NOW,
    }
}

fn versions(golden: &mut Golden) {
    golden.check("version", &version());
    let whole = Version { body: Body::Whole(blob()), ..version() };
    golden.check("version.whole", &whole);
    let guarded = Attributes { guards: guards(), ..attributes() };
    let body = Body::Whole(encrypted_blob());
    golden.check("version.guarded", &Version { attributes: guarded, body, ..version() });
    let tiered = TierAssignment { tier: "cold".to_owned(), since: NOW, transition: 8192 };
    golden.check("version.tiered", &Version { tiered: Some(tiered), ..version() });
    let restore = Restore {
        number: 8192,
        requested: NOW,
        days: 7,
        speed: RestoreSpeed::Bulk,
        is_underway: true,
        readable_until: Some(NOW),
    };
    let archived = Archived { storage_class: "GLACIER".to_owned(), restore: Some(restore) };
    golden.check("version.archived", &Version { archived: Some(archived), ..version() });
    let many = Version { body: Body::Manifest { parts: 10_000 }, ..version() };
    golden.check("version.manifest", &many);
    golden.check("delete_marker", &delete_marker());
    golden.check("version_entry.object", &VersionEntry::Object(version()));
    golden.check("version_entry.delete_marker", &VersionEntry::DeleteMarker(delete_marker()));
    golden.check("manifest", &Manifest(vec![part(1), part(2)]));
}

fn bucket() -> Bucket {
    Bucket {
        id: BUCKET,
        name: bucket_name(),
        owner: USER,
        region: "eu-north-1".to_owned(),
        created: NOW,
        generation: 4,
        phase: BucketPhase::Open,
        versioning: Versioning::Enabled,
        settled: true,
        copies: None,
        has_policy: false,
        rules: BucketRules::default(),
    }
}

fn backend() -> BackendRow {
    BackendRow {
        node: None,
        id: BACKEND,
        name: "local".to_owned(),
        kind: "disk".to_owned(),
        generation: 6,
        state: BackendState::Removed,
        settled: true,
        keeps_garbage: false,
        is_failing: false,
        damage_reported_at: None,
        disk: None,
    }
}

fn user() -> User {
    User { id: USER, name: "alice".to_owned(), created: NOW }
}

fn node() -> NodeRow {
    NodeRow {
        id: NODE,
        name: "one".to_owned(),
        incarnation: 8,
        address: String::new(),
        role: NodeRole::Voter,
        phase: NodePhase::Member,
        zone: String::new(),
        region: String::new(),
    }
}

fn access_key() -> AccessKey {
    AccessKey {
        access_key: "AKEXAMPLE".to_owned(),
        user: USER,
        encrypted_secret: vec![0x5e; 8],
        created: NOW,
        policies_changed: 0,
        session: None,
        ..AccessKey::default()
    }
}

fn control_rows(golden: &mut Golden) {
    golden.check("bucket", &bucket());
    let copies = Some(CopyPolicy { count: 3, failure_domain: FailureDomain::Zone });
    golden.check("bucket.with_copies", &Bucket { copies, ..bucket() });
    golden.check("bucket.with_policy", &Bucket { has_policy: true, ..bucket() });
    let extras = BucketExtras {
        former_owners: Vec::new(),
        functions: Vec::new(),
        sharing: ShareSettings::default(),
        import: None,
        cors: vec![cors_rule()],
        tags: attributes().tags,
        policy: policy(),
        public_access: Some(public_access()),
        acl: None,
        lifecycle: Vec::new(),
        quota: Quota::default(),
        events: Vec::new(),
        archive: None,
        replication: Default::default(),
        encryption: Default::default(),
        website: None,
        switched_off: Default::default(),
        source_bucket: None,
        migration: Default::default(),
    };
    golden.check("bucket_extras", &extras);
    let transferred = BucketExtras { former_owners: vec![USER], ..BucketExtras::default() };
    golden.check("bucket_extras.transferred", &transferred);
    golden.check("bucket_extras.with_acl", &BucketExtras { acl: Some(acl()), ..extras.clone() });
    let lifecycle = vec![lifecycle_rule()];
    golden.check("bucket_extras.with_lifecycle", &BucketExtras { lifecycle, ..extras.clone() });
    let lifecycle = vec![tiering_rule()];
    golden.check(
        "bucket_extras.with_quota",
        &BucketExtras { lifecycle, quota: quota(), ..extras.clone() },
    );
    let events = vec![event_rule()];
    golden.check("bucket_extras.with_events", &BucketExtras { events, ..extras.clone() });
    let archive = Some(archive_rules());
    golden.check("bucket_extras.with_archive", &BucketExtras { archive, ..extras });
    golden.check("webhook", &webhook());
    let rules = BucketRules { has_quota: true, ..bucket_rules() };
    golden.check("bucket.with_quota", &Bucket { rules, ..bucket() });
    golden.check("bucket.with_rules", &Bucket { rules: bucket_rules(), ..bucket() });
    let key = RingKey { number: 2, encrypted_key: vec![0x5e; 8], created: NOW };
    golden.check("ring_key", &key);
    let (name, policy, changed) = ("readers".to_owned(), policy(), 8192);
    let rules = UserRules {
        policy: policy.clone(),
        groups: vec![name.clone()],
        changed,
        ..UserRules::default()
    };
    golden.check("user_rules", &rules);
    golden.check("user_rules.with_quota", &UserRules { quota: quota(), ..rules });
    golden.check("user_group", &UserGroup { name, policy, changed });
    golden.check("backend", &backend());
    golden.check("user", &user());
    golden.check("access_key", &access_key());
    golden.check("node", &node());
    let address = "one:9003".to_owned();
    let (role, phase) = (NodeRole::Learner, NodePhase::Leaving);
    golden.check("node.of_cluster", &NodeRow { address, role, phase, ..node() });
    let (zone, region) = ("a".to_owned(), "eu-north-1".to_owned());
    golden.check("node.of_zone", &NodeRow { zone, region, ..node() });
    golden.check("backend.failing", &BackendRow { is_failing: true, ..backend() });
    golden.check("backend.keeping", &BackendRow { keeps_garbage: true, ..backend() });
    super::tiers::check_disks(golden, backend());
    golden.check("backend.of_node", &BackendRow { node: Some(NODE), ..backend() });
    let token =
        JoinToken { expires_at: NOW, used: true, many: false, admitted: None, creator: None };
    golden.check("join_token", &token);
    golden.check("join_token.for_many", &JoinToken { used: false, many: true, ..token });
    let cluster = ClusterRow {
        cluster: ClusterId([0xc1; 16]),
        generation: 1,
        shards: 4,
        region: "eu-north-1".to_owned(),
        token_key: vec![0x70; 8],
        recovered_node: None,
    };
    golden.check("cluster", &cluster);
    golden.check(
        "cluster.survived",
        &ClusterRow { generation: 2, recovered_node: Some(NODE), ..cluster },
    );
    golden.check("settings", &settings());
    let status = ClusterStatus {
        command_level: 4,
        deletions_paused_at: Some(NOW),
        ..ClusterStatus::default()
    };
    golden.check("cluster_status", &status);
    let paused = ClusterStatus { transitions_paused_at: Some(NOW), ..status };
    golden.check("cluster_status.transitions_paused", &paused);
    let status = ClusterStatus { log_bucket: Some(BUCKET), ..ClusterStatus::default() };
    golden.check("cluster_status.log_bucket", &status);
    let status = ClusterStatus { exported_ring_key: 2, ..ClusterStatus::default() };
    golden.check("cluster_status.exported_ring_key", &status);
    let status = ClusterStatus {
        unreconciled_since: Some(NOW),
        kept_for_backups_ms: 604_800_000,
        ..ClusterStatus::default()
    };
    golden.check("cluster_status.unknown_since", &status);
    // The field once told only that there are unknown bytes, and reads as long ago.
    let untimed = ClusterStatus { unreconciled_since: Some(TimeMs(1)), ..status };
    golden.check("cluster_status.has_unknown", &untimed);
    let gap = TimeGap { since: TimeMs(5), until: NOW, behind_ms: 604_800_000 };
    let status = ClusterStatus { time_gaps: vec![gap], ..ClusterStatus::default() };
    golden.check("cluster_status.time_gaps", &status);
    golden.check("tier", &tier());
}

fn shard_rows(golden: &mut Golden) {
    let shard_bucket = ShardBucket {
        compression_saved_bytes: 0,
        generation: 4,
        phase: BucketPhase::Deleted,
        versioning: Versioning::Off,
        objects: 1_000,
        size_bytes: 123_456_789,
        share: None,
        shared: None,
        has_only_timed_ids: false,
        has_aliases: false,
        adoption: None,
    };
    golden.check("shard_bucket", &shard_bucket);
    let share = Some(QuotaShare { round: 8192, size_bytes: 1 << 30, objects: 250_000 });
    golden.check("shard_bucket.with_share", &ShardBucket { share, ..shard_bucket });
    let shard_backend = ShardBackend {
        generation: 6,
        state: BackendState::Active,
        live_blobs: 1_001,
        live_bytes: 123_456_790,
    };
    golden.check("shard_backend", &shard_backend);

    let sweeps = vec![Sweep { backend: BACKEND, done: 4, finished: true }];
    let states = [
        ("open", EpochState::Open),
        ("closed", EpochState::Closed { at: NOW, sweeps }),
        ("swept", EpochState::Swept),
    ];
    for (name, state) in states {
        let (node, id, opened) = (NODE, EPOCH, NOW);
        let (generation, incarnation, pruned) = (1, 8, None);
        let epoch = Epoch { node, id, generation, incarnation, opened, state, pruned };
        golden.check(&format!("epoch.{name}"), &epoch);
        if epoch.state == EpochState::Swept {
            golden.check("epoch.pruned", &Epoch { pruned: Some(location()), ..epoch });
        }
    }

    let transition = Transition {
        bucket: BUCKET,
        key: key(),
        version: version_id(),
        null: true,
        tier: "cold".to_owned(),
        size_bytes: 1_048_576,
        failures: MoveFailures::default(),
    };
    golden.check("transition", &transition);
    super::tiers::check(golden, transition);
    let restore = RestoreRow {
        number: 8192,
        requested: NOW,
        until: Some(NOW),
        bucket: BUCKET,
        key: key(),
        version: version_id(),
        null: true,
    };
    golden.check("restore", &restore);
    golden.check("shard_events", &shard_events());
    golden.check("outbox", &Outbox { waiting: 2, lost: 1 });
    let event = PendingEvent {
        rule: "pictures".to_owned(),
        name: "ObjectCreated:Copy".to_owned(),
        at: NOW,
        bucket: bucket_name(),
        owner: USER,
        key: key(),
        version: version_id(),
        null: true,
        alias: None,
        size_bytes: 1_048_576,
        etag: Some(etag()),
        change: version_id(),
        initiator: initiator(),
    };
    golden.check("pending_event", &event);
    let tiers = vec!["hot".to_owned(), "cold".to_owned()];
    let tiering = Tiering { generation: 3, live: true, tiers, budget_nano_usd: 2_000_000_000 };
    let shard_tiering = ShardTiering {
        generation: 3,
        live: true,
        tiers: tiering.tiers.clone(),
        allowed_nano_usd: 500_000_000,
        risked_nano_usd: 400_000_000,
    };
    golden.check("tiering", &tiering);
    golden.check("shard_tiering", &shard_tiering);
    golden.check("underway", &TransitionTotals { objects: 2, size_bytes: 2_097_152, suspended: 0 });

    let of_version = BlobOwner::Version { bucket: BUCKET, key: key(), version: version_id() };
    let of_part =
        BlobOwner::Part { bucket: BUCKET, key: key(), upload: upload_id(), number: 10_000 };
    let states = [
        ("version", BlobState::Live(of_version)),
        ("part", BlobState::Live(of_part)),
        ("garbage", BlobState::garbage(NOW, false)),
        ("garbage.moved", BlobState::garbage(NOW, true)),
        (
            "garbage.retained",
            BlobState::Garbage {
                ready_at: NOW,
                moved: false,
                bucket: Some(crate::BucketId(7)),
                copies: vec![location()],
            },
        ),
        ("spent", BlobState::Spent),
    ];
    for (name, state) in states {
        let row = BlobRow { size_bytes: 1_048_576, crc64nvme: 0x0123_4567_89ab_cdef, state };
        golden.check(&format!("blob.{name}"), &row);
    }
}

fn upload_rows(golden: &mut Golden) {
    let kinds = [
        ("crc32", ChecksumAlgorithm::Crc32, ChecksumScope::FullObject),
        ("crc64nvme", ChecksumAlgorithm::Crc64Nvme, ChecksumScope::FullObject),
        ("sha1", ChecksumAlgorithm::Sha1, ChecksumScope::Composite),
    ];
    for (name, algorithm, scope) in kinds {
        let checksum = Some((algorithm, scope));
        let upload = Upload {
            owner: USER,
            created: NOW,
            attributes: attributes(),
            checksum,
            policy_facts: String::new(),
        };
        golden.check(&format!("upload.{name}"), &upload);
    }
    golden.check("upload_part", &UploadPart { part: part(7), modified: NOW });
    let response = Response::Put(put());
    let expires_at = NOW;
    let answered = RememberedAnswer { digest: [0xd3; 16], response: response.clone(), expires_at };
    golden.check("answered", &answered);
    golden.check("completed", &CompletedUpload { digest: [0xd4; 16], response, expires_at });
}
