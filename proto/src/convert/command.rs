//! Converts log entries and their commands to and from protobuf.

#[cfg(test)]
use proptest::prelude::{BoxedStrategy, Just, Strategy, prop_oneof};
use prost::Message;

use super::shape::{Choice, ConversionError, Field, Wire};
use super::twins;
use crate::command::archives::{FinishRestore, RequestRestore};
use crate::command::disks::{MoveCopy, PutDisk};
use crate::command::members::MemberChange;
use crate::command::placement::{NewCopies, PlacementChange, SetPlacement, TierMove};
use crate::command::retries::{Attempt, LatestRetry, RetryScope};
use crate::command::tiers::{BackendTier, FailedMove, RelinkCopy};
use crate::command::{
    BucketShare, Command, CompleteUpload, ConfigureBucket, ConfigureTiering, CreateUpload,
    DeleteMode, DeleteVersion, ETagCondition, Entry, Expire, Expiring, InitCluster, ListedPart,
    MoveBlobs, MovedBlob, Operation, Preconditions, PutCopy, PutPart, PutVersion, ReplaceMetadata,
    SendToTier, SetTiering, ShareQuota, Target,
};
use crate::level::{COMMAND_LEVEL, NAMED_LEVEL};
use crate::object::selector::VersionSelector;
use crate::wire::v1 as wire;
use crate::wire::v1::change_members::{self, Change as ChangeOneof};
use crate::wire::v1::command::Operation as Kind;
use crate::wire::v1::deduplicated::{self, Scope as ScopeOneof};
use crate::wire::v1::etag_match::{Any, Kind as MatchOneof, Never};
use crate::wire::v1::expire::What as ExpiringOneof;
use crate::wire::v1::set_placement::{self, NewCopies as NewCopiesOneof};
use crate::wire::v1::version_selector::{self, Selector as SelectorOneof};

record!(Entry, "log entry", { commands }, renamed { stamped_at: stamped_at_ms });
record!(Command, "command", { group, request, operation }, renamed { not_after: not_after_ms });

choice!(
    Operation => Kind in wire, "operation",
    units [
        CompareRows, CreateLogBucket, EndReconciliation, RequireReconciliation, TrackMoveSources, NoteRetry,
        TrackRetention
    ],
    messages [
        InitCluster, PutSettings, ConfigureBucket, CompleteUpload, ChangeMembers, PutCopy, PutTier,
        PutWebhook, SetTiering, ConfigureTiering, SetGuard, ChangeUserRules, Expire, ShareQuota,
        Reported, RequestRestore, FinishRestore, EndRestore, AdoptCopy, PutRemote, NoteRecoveryPoints,
        PutReplica, BeginReplica, ReplicasSent, PutNamedKey, NoteChange, PutShare, PutInventory,
        PackBlobs, RelinkCopy, ChangeIdentity, RemoveReplica, ChangeSites, PutDisk, MoveCopy,
        SetWatermark, ReplaceMetadata, SetPlacement, ChangeMirror,
    ],
    records {
        ChangeBucket { bucket, change },
        ChangeStoredOperation { id, change },
        ChangeSwitchover { bucket, id, change },
        AdoptBucket { name, owner, source_bucket, mode },
        ForgetSource { bucket },
        ChangeMigration { bucket, change },
        AddOriginals { bucket, owner, rows },
        AddHistories { bucket, owner, has_locks, histories },
        ChangeOriginal { bucket, owner, key, change },
        PurgeSource { bucket },
        ChangePermit { bucket, id, change },
        RejoinRemote { remote },
        BeginQuotaRound { bucket },
        ConfigureEvents { bucket, events },
        EventsSent { webhook, until },
        DeleteWebhook { name },
        AddRingKey { number, encrypted_key },
        NoteKeyExport { number },
        SetCors { bucket, rules },
        SetBucketTags { bucket, tags },
        SetPolicy { bucket, policy },
        SetPublicAccess { bucket, block },
        SetVersioning { bucket, versioning },
        SetCopies { bucket, copies },
        DeleteBucket { bucket },
        SettleBucket { bucket, generation, empty },
        CreateUser { name },
        CreateAccessKey { user, access_key, encrypted_secret },
        DeleteAccessKey { access_key },
        PutRole { role, policy },
        DeleteRole { name },
        CreateSession { key, role },
        RevokeSessions { user },
        Attributed { attribution, operation },
        DeleteShare { user, id },
        DeleteInventory { bucket, id },
        NoteInventory { bucket, id, attempt },
        NoteLoad { name, attempt },
        NoteDelivery { name, problem },
        EnrolAccount { issuer, subject, name },
        DeleteNamedKey { name },
        PutBackend { name, kind, state, node },
        SettleBackend { backend, generation },
        SetBackendState { backend, state },
        KeepGarbage { backend, kept },
        SetDiskFailing { backend, is_failing },
        NoteDiskDamage { backend },
        RestoreBucket { bucket, name, owner },
        ForgetDeletedBucket { bucket },
        MoveBackend { backend, node },
        KeepForBackups { kept_ms },
        BeginGeneration { generation, recovered_node },
        RegisterNode { node, incarnation, name, address, zone, region },
        ConfigureBackend { backend, generation, state },
        OpenEpoch { node, incarnation },
        CloseEpoch { generation, node, epoch },
        AdoptEpoch { generation, node, epoch, is_forgotten },
        EpochSwept { generation, node, epoch, backend, round, last },
        PruneEpoch { generation, node, epoch, limit },
        Collected { blobs },
        DropCopy { copy },
        NoteCopyCondition { copy, is_corrupt },
        SetBlockChecksums { copy, block_checksums },
        SetTags { target, version, tags, if_source },
        IfUnchanged { version, access_digest, operation },
        AbortUpload { target, upload },
        RaiseCommandLevel { command_level },
        PauseDeletions { paused },
        PauseTransitions { paused },
        PutPriceBook { text },
        DeleteRemote { name },
        PauseRemote { name, paused },
        AwaitRefill { name, is_awaited },
        ConfigureReplication { bucket, replication },
        ChangeLink { bucket, link, change },
        ReserveLinkNumber { bucket, link },
        SetMoveFailures { moves },
        IfRevision { entity, revision, operation },
        Deduplicated { scope, operation },
        NoteDamage { copies, is_damaged },
        CopyGarbage { source, copy, damaged },
        DiscardRefused { blob },
        SetMaintenance { duration_ms },
        SetCloudBackups { enabled },
        NoteRecoverySecret { saved },
        CompleteCall { call, encrypted_response },
        NoteKeyUses { uses },
        RewrapNamedKey { number, former, encrypted_key },
        RecoverBackend { backend, name, kind, node },
        RemoveWatermark { tier },
    },
    renamed {
        ReleaseRetained in ReleaseRetained { until: until_ms },
        ConfirmTime in ConfirmTime { since: since_ms, now: now_ms },
        PostponeGarbage in PostponeGarbage { blobs: blobs, ready_at: ready_at_ms },
    },
    envelopes [Leveled],
    twins {
        write {
            Self::CreateBucket(new) => twins::of_new_bucket(new),
            Self::PutVersion(put) => twins::of_put(put),
            Self::DeleteVersion { delete, mode } => twins::of_delete(delete, *mode),
            Self::CreateUpload(create) => twins::of_upload(create),
            Self::PutPart(part) => twins::of_part(part),
            Self::SendToTier { send, rule } => twins::of_send(send, rule.as_ref()),
            Self::MoveBlobs { moved, archive } => twins::of_move(moved, archive.as_deref()),
        },
        read {
            Kind::CreateBucket(new) => twins::plain_bucket(new)?,
            Kind::CreateTaggedBucket(new) => twins::tagged_bucket(new)?,
            Kind::CreateRuledBucket(new) => twins::ruled_bucket(new)?,
            Kind::PutVersion(put) | Kind::PutGuardedVersion(put)
                => Self::PutVersion(Wire::from_wire(put)?),
            Kind::DeleteVersion(delete) => twins::delete(delete, DeleteMode::Plain)?,
            Kind::DeleteExisting(delete) => twins::delete(delete, DeleteMode::Existing)?,
            Kind::DeleteGoverned(delete) => twins::delete(delete, DeleteMode::Governed)?,
            Kind::CreateUpload(create) | Kind::CreateGuardedUpload(create)
                => Self::CreateUpload(Wire::from_wire(create)?),
            Kind::PutPart(part) | Kind::PutEncryptedPart(part)
                => Self::PutPart(Wire::from_wire(part)?),
            Kind::SendToTier(send) => Self::SendToTier { send: Wire::from_wire(send)?, rule: None },
            Kind::SendWhenDue(send) => twins::send_when_due(send)?,
            Kind::MoveBlobs(moved)
                => Self::MoveBlobs { moved: Wire::from_wire(moved)?, archive: None },
            Kind::ArchiveBlobs(moved) => twins::archive_blobs(moved)?,
        },
        values twins::values(),
    },
);

/// From `NAMED_LEVEL` on, a command is written together with the command level that it requires. A release with a
/// lower level refuses the whole command, instead of skipping the fields that it does not know.
impl Field for Operation {
    type Wire = Option<Kind>;

    fn to_field(&self) -> Self::Wire {
        let (level, operation) = (self.profile().level, Some(self.to_oneof()));
        if level < NAMED_LEVEL {
            return operation;
        }
        let operation = wire::Command { operation, ..wire::Command::default() }.encode_to_vec();
        Some(Kind::Leveled(wire::Leveled { level, operation }))
    }

    fn from_field(field: Self::Wire, _name: &'static str) -> Result<Self, ConversionError> {
        let Some(Kind::Leveled(wire::Leveled { level, operation })) = field else {
            return Self::from_present(field);
        };
        if level > COMMAND_LEVEL {
            return Err(ConversionError(format!(
                "it needs a release that can apply commands of level {level}, and this one knows {COMMAND_LEVEL}: upgrade this node"
            )));
        }
        let inner = wire::Command::decode(operation.as_slice())
            .map_err(|error| ConversionError(error.to_string()))?;
        Self::from_present(inner.operation)
    }

    #[cfg(test)]
    fn values() -> BoxedStrategy<Self> {
        Choice::values()
    }
}

choice!(
    MemberChange => ChangeOneof in change_members, "change of members",
    units [RevokeTokens],
    records {
        Join { hash, name, address, role },
        SetRole { node, role },
        Remove { node },
        Settle { node, phase },
    },
    renamed {
        Invite in Invite { hash: hash, expires_at: expires_at_ms },
        InviteMany in InviteMany { hash: hash, expires_at: expires_at_ms },
        Admit in Join { hash: hash, name: name, address: address, role: role },
    },
);
wrapped!(MemberChange in wire::ChangeMembers, change);

choice!(
    RetryScope => ScopeOneof in deduplicated, "scope of retries",
    units [IdempotencyKey],
    records { Proposal { attempt } },
);
embedded!(RetryScope);
record!(Attempt, "attempt", { call, number }, renamed { signed_at: signed_at_ms });
record!(
    LatestRetry,
    "latest retry",
    { number },
    renamed { signed_at: signed_at_ms, expires_at: expires_at_ms }
);

record!(InitCluster, "cluster foundation", { cluster, generation, shards, region, token_key });
record!(ConfigureBucket, "bucket configuration", { bucket, generation, phase, versioning, adoption });
record!(BucketShare, "share of a bucket", { bucket, size_bytes, objects });
record!(ShareQuota, "shares of a quota", { round, raises, shares });
record!(Target, "target", { bucket, bucket_generation, key });
record!(
    Preconditions => wire::Condition, "condition",
    { if_match, if_none_match, if_size_bytes, if_source },
    renamed { if_modified_at: if_modified_at_ms },
    absent Some(Self::default())
);
record!(
    PutVersion, "put of a version",
    { target, owner, etag, checksum, attributes, blob, condition, digest }
);
record!(
    ReplaceMetadata, "replacement of metadata", { target, source, owner, attributes, condition }
);
record!(DeleteVersion, "delete of a version", { target, owner, version, condition });
choice!(
    Expiring => ExpiringOneof in wire, "what expires",
    messages [Current, Noncurrent, Marker, Upload],
);
embedded!(Expiring);
record!(Expire, "expiry", { target, owner, what, tags }, renamed { due: due_ms });
record!(CreateUpload, "start of an upload", { target, owner, attributes, checksum, policy_facts });
record!(PutPart, "put of a part", { target, upload, number, md5, checksum, blob, digest, ignores_quota });
choice!(
    NewCopies => NewCopiesOneof in set_placement, "kind of new copies",
    units [Written],
    records { Packed { bucket, pack }, Found { tiers } },
);
embedded!(NewCopies);
record!(SetPlacement, "placement", { changes, new_copies });
record!(PlacementChange, "change of a placement", { blobs, tier_move, is_corrupt });
record!(TierMove, "move between tiers", { transition, finished, archive });
record!(RelinkCopy, "relinking of a copy", { found, tiers });
record!(PutDisk, "disk", { name, node, disk, recovered });
record!(MoveCopy, "move of a copy", { put, from });
record!(BackendTier, "tier of a backend", { backend, tier, archive });
record!(FailedMove, "failed move", { transition, failures });
record!(PutCopy, "put of a copy", { blob, beside, replaces });
record!(SendToTier, "sending to a tier", { target, version, tier, after, risk_nano_usd });
record!(SetTiering, "tiering of a bucket", { bucket, live, tiers, budget_nano_usd });
record!(
    ConfigureTiering, "tiering for a shard", { bucket, generation, live, tiers, allowed_nano_usd }
);
record!(MovedBlob, "moved blob", { blob, from, place });
record!(MoveBlobs, "move of blobs", { transition, blobs, finished });
record!(
    RequestRestore, "request for a restore", { target, version, days, speed, renews, replaces }
);
record!(FinishRestore, "end of a restore", { restore }, renamed { until: until_ms });
record!(ListedPart, "listed part", { number, md5, checksum });
record!(
    CompleteUpload, "completion of an upload",
    { target, upload, parts, condition, checksum, size_bytes }
);

choice!(
    VersionSelector => SelectorOneof in version_selector, "version selector",
    units [Null],
    messages [Id],
);
wrapped!(VersionSelector in wire::VersionSelector, selector);

impl Choice for ETagCondition {
    type Oneof = MatchOneof;
    const WHAT: &'static str = "ETag condition";

    fn to_oneof(&self) -> MatchOneof {
        match self {
            Self::Any => MatchOneof::Any(Any {}),
            Self::ETag(etag) => MatchOneof::Etag(etag.to_wire()),
            Self::Never => MatchOneof::Never(Never {}),
        }
    }

    fn from_oneof(oneof: MatchOneof) -> Result<Self, ConversionError> {
        Ok(match oneof {
            MatchOneof::Any(Any {}) => Self::Any,
            MatchOneof::Etag(etag) => Self::ETag(Wire::from_wire(etag)?),
            MatchOneof::Never(Never {}) => Self::Never,
        })
    }

    #[cfg(test)]
    fn values() -> BoxedStrategy<Self> {
        let etags = Wire::values().prop_map(Self::ETag);
        prop_oneof![Just(Self::Any), Just(Self::Never), etags].boxed()
    }
}
wrapped!(ETagCondition in wire::EtagMatch, kind);
