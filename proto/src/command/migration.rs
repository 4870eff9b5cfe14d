//! Commands about an adopted bucket that the cluster owns, or is about to.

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

/// A claim lasts `gc.drain`, and at least so long.
pub const CLAIM_MS_MIN: u64 = 10_000;

/// A write permit lasts so long after it was granted or renewed.
pub const PERMIT_MS: u64 = 10_000;

/// The command level of [`OriginalChange::Revert`].
pub const REVERT_LEVEL: u32 = 21;

/// For the control group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MigrationChange {
    /// Goes on to another mode, if the bucket still has this generation. None: it is adopted no more.
    Mode {
        generation: u64,
        mode: Option<AdoptionMode>,
    },
    /// The store has taken the ownership marker, and has shown which conditions it honours. Like the next two, this changes
    /// only its own terms, so that it undoes no order that was given meanwhile.
    Claimed {
        checks_writes: bool,
        checks_deletions: bool,
    },
    KeepOriginals(bool),
    StoreGone(bool),
    AcceptUnlisted,
    AcceptUnverified(bool),
    /// Begins an audit in place of the present one, unless that makes the rows.
    BeginAudit,
    /// Records how far the audit of this revision is. One that ends without a difference proves the rows.
    Audited {
        audit: Audit,
        is_over: bool,
    },
    Obstacle(String),
    ReleaseDeletionGuard(TimeMs),
    /// Like `Mode` with `Indexing`. The rules for keys are set only here, so they hide no row.
    BeginIndexing {
        generation: u64,
        keys: KeyRules,
        /// None: the source has never been versioned.
        versions: Option<SourceVersioning>,
    },
    /// Records an audit that has proved the rows, and holds writes. The bucket gets a new generation, so once
    /// that is settled, no shard grants a permit to a node that has not seen the hold.
    Fence {
        audit: Audit,
    },
}

/// For the shard that keeps a write permit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PermitChange {
    /// Succeeds only if the shard has this generation of the bucket.
    Grant {
        generation: u64,
        keys: Vec<ObjectKey>,
        mode: PermitMode,
    },
    Renew,
    /// The rows show the write, or it had no effect.
    Release,
    /// The rows show what the source bucket had after this time, at which the permit ended.
    Expire(TimeMs),
}

/// Says which other permits of a shard may cover the same key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PermitMode {
    Shared,
    /// For a write with a condition that the source bucket may not decide atomically.
    Exclusive,
}

/// For the shard of one key. Each is a compare-and-set.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(clippy::large_enum_variant, reason = "it is as large as the put beside it in `Operation`")]
pub enum OriginalChange {
    /// Tells what the source bucket had after the proposer read this head and this revision of the key's pending
    /// write-back.
    Observation {
        head: Option<VersionId>,
        revision: Option<u64>,
        found: Option<Fingerprint>,
        occasion: Occasion,
    },
    /// Opens the upload for the parts of a moving original, unless it is open.
    BeginMove { transition: u64, attributes: Attributes },
    /// Gives a moving original bytes that are on the backends of its tier: `whole`, or else those of that upload.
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
    /// Lets one worker change the key at the source bucket, where it has `found` this: to send an object of this ETag
    /// home, or else to delete. The same bytes get the same ETag, so `If-Match` alone would let a late DELETE
    /// remove what has come home since.
    Claim { revision: u64, found: Option<Fingerprint>, returning: Option<ETag> },
    /// Ends a claim whose outcome is known. What is `found` now may be a version that has `returned`, with these tags.
    Release {
        claim: u64,
        found: Option<Fingerprint>,
        returned: Option<VersionId>,
        tags: Vec<(String, String)>,
    },
    /// Makes a moved object an original again: its copy here is damaged, and the source bucket still has `found`.
    Revert { revision: u64, found: Fingerprint },
    /// In a versioned bucket, this takes the place of all others but the three about moves.
    Versions(VersionsChange),
}

/// For one key of a versioned bucket. `has_locks` says whether the bucket has Object Lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VersionsChange {
    /// Before the cutover: makes the rows follow the source, if they still have this digest.
    Replace { digest: u64, found: Vec<SourceVersion>, has_locks: bool },
    /// After the cutover: reports the history that the source has.
    Compare { found: Vec<SourceVersion>, has_locks: bool, occasion: Occasion },
    /// Records the locks that a version has at the source. Known locks only become stricter.
    SetLocks { version: VersionId, retention: Option<Retention>, legal_hold: bool },
    /// Makes a moved version an original again, because its copy here is damaged.
    Revert { version: VersionId },
}

impl OriginalChange {
    /// None: it is not about a move.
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

/// Why somebody has looked at a key of the source bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Occasion {
    /// It did not seem to be as the rows say.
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

/// The id follows from the transition, so that a move that was cut finds its parts again.
pub fn upload_of_move(
    shard: GroupId,
    bucket: BucketId,
    key: &ObjectKey,
    transition: u64,
) -> UploadId {
    upload_of_replica(shard, bucket, key, VersionId { index: transition, ..VersionId::default() })
}
