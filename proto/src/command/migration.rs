//! The commands that migrate an adopted bucket from its source bucket, at another provider, into the cluster.
//!
//! An *original* is an object whose data is still in the source bucket. An *audit* compares the source bucket with
//! the catalog. A *permit* records a write that a node is forwarding to the source bucket, and a *claim* gives one
//! worker the exclusive right to change a key there.

use crate::command::replication::upload_of_replica;
use crate::etag::ETag;
use crate::id::{BucketId, GroupId, UploadId, VersionId};
use crate::name::ObjectKey;
use crate::object::guards::Retention;
use crate::object::{Attributes, Checksum, Part};
use crate::row::history::{SourceVersion, SourceVersioning};
use crate::row::key_rules::KeyRules;
use crate::row::migration::{Audit, Fingerprint};
use crate::row::source_bucket::AdoptionMode;
use crate::time::TimeMs;

/// A claim lasts for `gc.drain`, and at least this long.
pub const CLAIM_MS_MIN: u64 = 10_000;

/// A write permit lasts this long after it was granted or renewed.
pub const PERMIT_MS: u64 = 10_000;

/// The command level of [`OriginalChange::Revert`].
pub const REVERT_LEVEL: u32 = 21;

/// A change of a migration's state in the control group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MigrationChange {
    /// Switches to another mode, if the bucket still has this generation. None: it becomes an ordinary bucket.
    Mode {
        generation: u64,
        mode: Option<AdoptionMode>,
    },
    /// Records that the source bucket has the ownership marker, and which conditional requests it honours. Like the
    /// next two, this changes only its own fields, so that it does not undo a concurrent operator command.
    Claimed {
        checks_writes: bool,
        checks_deletions: bool,
    },
    KeepOriginals(bool),
    StoreGone(bool),
    AcceptUnlisted,
    AcceptUnverified(bool),
    /// Begins an audit in place of the current one, unless the current one is the initial indexing pass.
    BeginAudit,
    /// Records the progress of the audit with this revision. An audit that ends without a difference verifies the
    /// rows.
    Audited {
        audit: Audit,
        is_over: bool,
    },
    Obstacle(String),
    ReleaseDeletionGuard(TimeMs),
    /// Like `Mode` with `Indexing`. Key normalization rules are set only here, so they hide no existing row.
    BeginIndexing {
        generation: u64,
        keys: KeyRules,
        /// None: the source has never been versioned.
        versions: Option<SourceVersioning>,
    },
    /// Records an audit that has verified the rows, and blocks writes. The bucket gets a new generation, so once all
    /// shards have applied it, none grants a permit to a node that has not seen the block.
    Fence {
        audit: Audit,
    },
}

/// A change of a write permit, in the shard that stores it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PermitChange {
    /// Succeeds only if the shard has this generation of the bucket.
    Grant {
        generation: u64,
        keys: Vec<ObjectKey>,
        mode: PermitMode,
    },
    Renew,
    /// The rows reflect the write, or the write had no effect.
    Release,
    /// The permit ended at this time, and the rows reflect the state of the source bucket after it.
    Expire(TimeMs),
}

/// Says which other permits of a shard may cover the same key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PermitMode {
    Shared,
    /// For a write with a condition that the source bucket may not decide atomically.
    Exclusive,
}

/// A change of one key of a migrating bucket, in the key's shard. Each is a compare-and-set.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(clippy::large_enum_variant, reason = "it is as large as the put beside it in `Operation`")]
pub enum OriginalChange {
    /// Reports the object that the source bucket had after the proposer read this current version and this revision
    /// of the key's pending write-back.
    Observation {
        head: Option<VersionId>,
        revision: Option<u64>,
        found: Option<Fingerprint>,
        occasion: Occasion,
    },
    /// Opens the upload for the parts of a moving original, unless it is open.
    BeginMove { transition: u64, attributes: Attributes },
    /// Completes the move of an original. Its data is on the backends of its tier: `whole`, or else the parts of the
    /// upload that `BeginMove` has opened.
    Move {
        transition: u64,
        attributes: Attributes,
        checksum: Option<Checksum>,
        whole: Option<Part>,
        archive: Option<String>,
        /// Sets `is_migrated` in the version, which older releases cannot store.
        marks_version: bool,
    },
    /// Ends a move that cannot be made.
    Stay { transition: u64, reason: String },
    /// Allows one worker to change the key in the source bucket, where it has seen `found`: to write back an object
    /// with the ETag `returning`, or else to delete. Identical data has the same ETag, so with `If-Match` alone a
    /// delayed DELETE could remove an object that was written back since.
    Claim { revision: u64, found: Option<Fingerprint>, returning: Option<ETag> },
    /// Ends a claim whose outcome is known. `found` is the source bucket's object now, which may be the written-back
    /// version `returned`, with these tags.
    Release {
        claim: u64,
        found: Option<Fingerprint>,
        returned: Option<VersionId>,
        tags: Vec<(String, String)>,
    },
    /// Makes a moved object an original again: its copy here is damaged, and the source bucket still has `found`.
    Revert { revision: u64, found: Fingerprint },
    /// In a versioned bucket, this replaces all other variants except the three for moves.
    Versions(VersionsChange),
}

/// For one key of a versioned bucket. `has_locks` says whether the bucket has Object Lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VersionsChange {
    /// Before the cutover: replaces the key's rows by the source's versions, if the rows still have this digest.
    Replace { digest: u64, found: Vec<SourceVersion>, has_locks: bool },
    /// After the cutover: reports the versions that the source has for the key.
    Compare { found: Vec<SourceVersion>, has_locks: bool, occasion: Occasion },
    /// Records the locks that a version has at the source. Known locks only become stricter.
    SetLocks { version: VersionId, retention: Option<Retention>, legal_hold: bool },
    /// Makes a moved version an original again, because its copy here is damaged.
    Revert { version: VersionId },
}

impl OriginalChange {
    /// The transition number. None: the change is not part of a move.
    pub fn transition(&self) -> Option<u64> {
        match self {
            Self::BeginMove { transition, .. }
            | Self::Move { transition, .. }
            | Self::Stay { transition, .. } => Some(*transition),
            Self::Observation { .. }
            | Self::Claim { .. }
            | Self::Release { .. }
            | Self::Revert { .. }
            | Self::Versions(_) => None,
        }
    }
}

/// The reason why a key of the source bucket was examined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Occasion {
    /// The source object seemed to differ from the rows.
    Doubt,
    /// The write of a client was forwarded, and got this ETag.
    Forwarded {
        etag: Option<ETag>,
    },
    /// An operator has decided about an out-of-band write.
    StoreWins,
    ClusterWins,
    /// The object is older than the last audit, whose listing left it out.
    Unlisted,
}

/// The ID is derived from the transition, so that an interrupted move finds its parts again.
pub fn upload_of_move(
    shard: GroupId,
    bucket: BucketId,
    key: &ObjectKey,
    transition: u64,
) -> UploadId {
    upload_of_replica(shard, bucket, key, VersionId { index: transition, ..VersionId::default() })
}
