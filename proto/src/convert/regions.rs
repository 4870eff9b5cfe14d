//! Converts the rows and commands of cross-region replication, and the calls between regions, to and from protobuf.

use super::shape::{Choice, ConversionError, Field, Wire};
use crate::command::replication::{
    BeginReplica, ChangeMirror, Delivery, LinkNews, MirrorChange, PutReplica, RemoveReplica,
    ReplicaBytes, ReplicasSent,
};
use crate::id::VersionId;
use crate::name::ObjectKey;
use crate::object::lock_changes::LockChange;
use crate::object::lock_history::LockHistory;
use crate::object::replication::ReplicationState;
use crate::object::replication_status::MirrorState;
use crate::region::{
    ProgressReport, ReceivedWrites, RegionAnswer, RegionCall, RegionRequest, RemoteBucket,
    RemoteLag, RemoteRecoveryPoint, RemoteRemoval, Replica, ShardReceipt, TierPrice, Verdict,
};
use crate::row::link::{
    Backlog, Contact, Heard, Link, LinkProgress, Links, MarkerGuard, Pass, Presence, Taken, Unsent,
    UnsentPlace, UnsentPlaces,
};
use crate::row::mirror::MirroredRemoval;
use crate::row::replication::{
    Receipt, RecoveryPoint, RecoveryPointNote, Remote, Replication, ReplicationRule,
    ShardReplication, SharedBucket,
};
use crate::row::tombstone::{RemovedElsewhere, Tombstone};
use crate::wire::v1 as wire;
use crate::wire::v1::change_mirror::{self, Change as MirrorOneof};
use crate::wire::v1::put_replica::{self, Bytes as BytesOneof};
use crate::wire::v1::region_answer::{self, Answer as AnswerOneof};
use crate::wire::v1::region_call::{self, Request as RequestOneof};

record!(
    ReplicationState, "replication of a version", { status, tags_changed, manifest, locks, mirror },
    absent Some(Self::default())
);
record!(
    MirrorState, "mirroring of a version", { revivals }, renamed { deleted_at: deleted_at_ms },
    absent Some(Self::default())
);
record!(MirroredRemoval, "mirrored removal", { revivals, is_by_rule, hold_changed, retention_changed, hold_changes, retention_changes, newest });
record!(LockHistory, "lock history", { retention_changed, hold_changed, local_retention, shared_retention, hold_changes, retention_changes });
record!(LockChange, "lock change", { id, is_active, retention });

impl Field for Option<Box<LockHistory>> {
    type Wire = Option<wire::LockHistory>;

    fn to_field(&self) -> Self::Wire {
        self.as_deref().map(Wire::to_wire)
    }

    fn from_field(field: Self::Wire, _name: &'static str) -> Result<Self, ConversionError> {
        Ok(field.map(LockHistory::from_wire).transpose()?.map(Box::new))
    }

    #[cfg(test)]
    fn values() -> proptest::strategy::BoxedStrategy<Self> {
        use proptest::strategy::Strategy;

        <Option<LockHistory>>::values().prop_map(|history| history.map(Box::new)).boxed()
    }
}

record!(Remote, "remote", { name, url, access_key, encrypted_secret, authority, endpoint, is_paused, is_restored, awaits_refill, foreign_region, omits_encryption, omits_tags });
record!(Replication, "replication of a bucket", { role, rules }, absent Some(Self::default()));
record!(
    ReplicationRule, "replication rule",
    {
        id, is_enabled, priority, filter, remote, destination, storage_class, sends_markers,
        sends_existing, restores_archives, sends_replica_changes, xml, key_id, skips_kms, is_delegated,
    }
);
record!(ShardReplication, "replication rules of a shard", { generation, rules, is_mirrored });
record!(SharedBucket, "shared bucket", { had_versions, crossed, was_mirrored }, renamed { latest: latest_ms });
record!(Receipt, "receipt", { history, round }, absent Some(Self::default()));
record!(RecoveryPoint, "mark", { bucket, except }, renamed { until: until_ms });
record!(
    RecoveryPointNote, "note of marks", { sender, cluster, shard, shards, receipt, recovery_points },
    renamed {
        sent_at: sent_at_ms, noted_at: noted_at_ms, lost_at: lost_at_ms, rolled_back_at: rolled_back_at_ms,
        silent_from: silent_from_ms, silent_until: silent_until_ms
    }
);

record!(
    Link, "link",
    {
        bucket, id, remote, destination, destination_id, is_removed, next, new, existing, failed,
        held, pass, deletion_guard, problem, is_disabled, skipped,
    },
    renamed { lost_at: lost_at_ms, skipped_at: skipped_at_ms }
);
record!(Backlog, "backlog", { count, size_bytes, first }, absent Some(Self::default()));
record!(Pass, "pass over a bucket", { is_refill, has_ended, after, seen_bytes, awaited, is_at_tombstones, restores_removed, sends_skipped, omits_old });
record!(
    MarkerGuard, "brake for markers", { left }, renamed { ends_at: ends_at_ms },
    absent Some(Self::default())
);
record!(
    Unsent, "unsent version",
    {
        number, key, version, null, size_bytes, is_whole, revision, storage_class, restores, refusal,
        removal, revival, has_lock_history, hides, reports_absence, erased_in,
    },
    renamed { queued_at: queued_at_ms }
);
record!(UnsentPlace, "place of an unsent version", { link, lane, number });
record!(UnsentPlaces, "places of an unsent version", {}, renamed { 0: places });
record!(Contact, "contact with a remote", { remote, heard, problem, guard_percent, presence, is_foreign }, renamed { lost_at: lost_at_ms });
record!(
    Presence, "presence", { must_rejoin }, renamed { tried_at: tried_at_ms },
    absent Some(Self::default())
);
record!(
    Tombstone, "tombstone", { key, version, null, removal, mirrored, is_missed, unmirrored },
    renamed { expires_at: expires_at_ms, purge_until: purge_until_ms }
);
record!(RemovedElsewhere, "removals in other regions", { buckets, erased_in });
record!(Taken, "taken row", { source, number, version });
record!(Heard, "answer of a remote", { cluster, receipt, is_repairing }, renamed { at: at_ms, rolled_back_at: rolled_back_at_ms });
record!(
    LinkProgress,
    "progress of a link",
    { link },
    renamed { oldest: oldest_ms, newest_failed: newest_failed_ms }
);
record!(Links, "links", { contacts, links }, renamed { clock: clock_ms });
tuple! {
    (ObjectKey: key, VersionId: version) => wire::VersionOfKey, "version of a key";
}

record!(PutReplica, "put of a replica", { target, entry, bytes, tier, is_new, digest, taken, revival, has_lock_history, keeps_locks, erased_in, ignores_quota });
record!(RemoveReplica, "removal of a replica", { target, version, null, removal, sender, owner, taken, mirrored });
record!(ChangeMirror, "change of a mirrored bucket", { target, change });
choice!(
    MirrorChange => MirrorOneof in change_mirror, "change of a mirrored version",
    records {
        Offer { version, null, link },
        Recover { version, null, is_forced },
        Destroy { version, null, is_forced },
        DiscardUpload { upload },
    },
);
embedded!(MirrorChange);
choice!(
    ReplicaBytes => BytesOneof in put_replica, "bytes of a replica",
    units [Absent],
    messages [Whole],
    records { Uploaded { parts } },
);
embedded!(ReplicaBytes);
record!(BeginReplica, "start of a replica", { upload, version });
record!(ReplicasSent, "sent replicas", { contact, links });
record!(LinkNews, "news of a link", { bucket, link, destination_id, problem, deliveries, taken });
record!(Delivery, "delivery", { lane, number, revision, refusal, is_missing });

record!(RegionCall, "call of a region", { from, request });
choice!(
    RegionRequest => RequestOneof in region_call, "request of a region",
    units [Greet, Lag],
    messages [Note],
    records {
        Inspect { to, storage_classes, needs_lock },
        Site { encrypted },
        Offer { to, replicas },
        Put { to, replica },
        Begin { to, replica },
        PutPart { to, key, version, part },
        Complete { to, replica },
        CatchUp { destination },
        List { of, after },
        Fetch { of, key, version, null, place },
        Remove { to, removal },
    },
);
embedded!(RegionRequest);
choice!(
    RegionAnswer => AnswerOneof in region_answer, "answer of a region",
    units [Done],
    records {
        Site { encrypted },
        Verdicts { verdicts },
        Begun { parts },
        Noted { cluster, receipt, is_repairing, buckets, taken },
        Listed { page, has_attributes, archived, undecryptable },
        Lagging { receipts, buckets, idle_ms, site_sequence, has_paused_deletions, is_degraded },
    },
    renamed {
        Greeting in Greeting {
            cluster: cluster, now: now_ms, sends_back: sends_back, had_versions: had_versions,
            prices: prices
        },
    },
);
wrapped!(RegionAnswer in wire::RegionAnswer, answer);
record!(ShardReceipt, "receipt of a shard", { shard, receipt });
record!(RemoteLag, "lag of a bucket", { bucket, lag_ms, is_refilling, problem, failed_ms, is_resynchronizing, received });
record!(
    ReceivedWrites,
    "writes of a third site",
    { site },
    renamed { until: until_ms, noted_at: noted_at_ms }
);
record!(RemoteBucket, "bucket of a region", { name, owner, site_epoch, acts_as_owner });
record!(Replica, "replica", { key, entry, number, storage_class, is_new, source, key_id, revival, has_lock_history, erased_in });
record!(RemoteRemoval, "removal in a region", { key, row, null, removal, bucket, mirrored });
record!(
    TierPrice, "price of a tier",
    { tier, gibibyte_month, object_month, billed_bytes_min, put, multipart_start, part }
);
record!(Verdict, "verdict", { is_wanted, refusal });
record!(
    ProgressReport => region_call::Note, "note of a region", { shard, shards, receipt, recovery_points, sources },
    renamed { sent_at: sent_at_ms, lost_at: lost_at_ms }
);
record!(RemoteRecoveryPoint, "mark of a region", { bucket, id, except }, renamed { until: until_ms });
