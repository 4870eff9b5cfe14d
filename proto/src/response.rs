//! The responses of the state machine to commands, which are the same on every replica. A valid refusal is a
//! `Rejection`, which is not an error.

use crate::etag::ETag;
use crate::id::{BucketId, EpochId, UploadId, VersionId};
use crate::object::Checksum;
use crate::rejection::Rejection;
use crate::row::quota::{HeldShare, Quota};
use crate::row::replication::Receipt;
use crate::row::{AccessKey, BackendRow, Bucket, NodeRow, User};
use crate::time::TimeMs;

/// The outcome of one command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    Rejected(Rejection),
    Done,
    Bucket(Bucket),
    Backend(BackendRow),
    User(User),
    AccessKey(AccessKey),
    Node(NodeRow),
    /// `ConfigureBucket` was applied; `empty` says whether this shard holds nothing of the bucket.
    Configured {
        empty: bool,
    },
    EpochOpened {
        epoch: EpochId,
        generation: u32,
    },
    /// Of commands that work in pages: whether rows are left for another page.
    Pruned {
        more: bool,
    },
    Put(PutOutcome),
    Deleted(DeleteOutcome),
    UploadCreated {
        upload: UploadId,
    },
    PartPut {
        modified: TimeMs,
    },
    /// The version is moving now; this is its transition's number.
    SentToTier {
        transition: u64,
    },
    /// The version is being restored, or can be read already.
    RestoreRequested {
        was_readable: bool,
    },
    /// `BeginQuotaRound`: the new round, and the quotas to divide among the shards.
    Sharing {
        round: u64,
        /// The owner's quota for all these buckets together.
        user: Quota,
        buckets: Vec<(BucketId, Quota)>,
    },
    /// `ShareQuota`: the buckets that this shard knows.
    Shares(Vec<HeldShare>),
    /// `PutReplica`: the index of its entry in the log, and whether it has become the newest version.
    Replicated {
        index: u64,
        is_newest: bool,
    },
    /// `NoteRecoveryPoints`: the receipt that the sender must present with its next progress report.
    Noted {
        receipt: Receipt,
    },
    /// `ReserveLinkNumber`.
    NumberReserved {
        number: u64,
    },
}

/// A version became current.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PutOutcome {
    pub version: VersionId,
    /// Whether S3 shows the version id as `null`: versioning is off or suspended.
    pub null: bool,
    pub etag: ETag,
    pub checksum: Option<Checksum>,
    pub size_bytes: u64,
    /// The bytes that compression saves.
    pub compression_saved_bytes: u64,
    pub modified: TimeMs,
}

/// A DELETE was carried out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeleteOutcome {
    /// The marker that was added, or the version that was removed. None in an unversioned bucket.
    pub version: Option<VersionId>,
    /// Whether S3 shows that version id as `null`.
    pub null: bool,
    /// Whether a delete marker was added or removed.
    pub marker: bool,
}

/// The remembered answer to a request id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RememberedAnswer {
    pub digest: [u8; 16],
    pub response: Response,
    pub expires_at: TimeMs,
}

/// The remembered answer to the completion of an upload, for repeats.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CompletedUpload {
    pub digest: [u8; 16],
    pub response: Response,
    pub expires_at: TimeMs,
}
