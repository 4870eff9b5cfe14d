//! The rows of an adopted bucket that the cluster owns. An object whose bytes are still at the source bucket is an
//! *original*. Every key of which the source bucket has something else than clients see has a [`PendingWriteBack`],
//! so the way home is over when there are none.

use crate::etag::ETag;
use crate::id::RequestId;
use crate::name::ObjectKey;
use crate::object::Version;
use crate::time::TimeMs;

/// What the control group knows of the work on a source bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Migration {
    pub terms: MigrationTerms,
    /// The one that is under way, and the last one that has ended.
    pub audit: Option<Audit>,
    pub last_audit: Option<Audit>,
    /// Why the work does not go on. Empty: it does.
    pub obstacle: String,
    /// Until then the mass-deletion guard lets all deletions go.
    pub released_until: Option<TimeMs>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MigrationTerms {
    /// Nothing is deleted at the source bucket, except on the rollback.
    pub keeps_originals: bool,
    /// Whether the store honours `If-Match` and its kin.
    pub checks_writes: bool,
    pub checks_deletions: bool,
    /// The bucket parts from its source bucket without asking it.
    pub is_store_gone: bool,
    /// The bucket may part from a source bucket that still has objects, and whose listings may omit some.
    pub accepts_unlisted: bool,
    /// An original moves even if only its size can be verified.
    pub accepts_unverified: bool,
}

/// A pass over all keys that compares the source bucket with the rows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Audit {
    /// Changes with every command about it, so that of two workers one goes on.
    pub revision: u64,
    /// 0: it makes the rows, and proves nothing. Then one more for each that has found a difference.
    pub attempt: u32,
    pub began: TimeMs,
    /// The last key that was compared.
    pub after: String,
    pub objects: u64,
    pub differences: u64,
    /// The key of one of them.
    pub example: String,
    /// It has proved the rows. New writes wait, so that those under way get their rows before these are the truth.
    pub holds_writes: bool,
}

/// An object as the source bucket lists it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fingerprint {
    pub etag: ETag,
    pub size_bytes: u64,
    pub modified: TimeMs,
    /// Empty: STANDARD.
    pub storage_class: String,
}

impl Fingerprint {
    /// None: the version is no original.
    pub fn of(version: &Version) -> Option<Self> {
        version.is_original().then(|| Self {
            etag: version.etag,
            size_bytes: version.size_bytes,
            modified: version.modified,
            storage_class: version.attributes.storage_class.clone(),
        })
    }

    /// Whether it was certainly written before a time. Some stores round dates down to seconds.
    pub fn is_older_than(&self, time: TimeMs) -> bool {
        let rounding_ms = if self.modified.0.is_multiple_of(1000) { 999 } else { 0 };
        self.modified.plus_ms(rounding_ms) < time
    }

    /// Rules change the class without a write, and headers tell whole seconds.
    pub fn is_same(&self, other: &Self) -> bool {
        let facts = |one: &Self| (one.etag, one.size_bytes, one.modified.0 / 1000);
        facts(self) == facts(other)
    }
}

/// A key whose object was moved, replaced, deleted or tagged here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingWriteBack {
    pub key: ObjectKey,
    /// Changes with every change of the key.
    pub revision: u64,
    /// What the source bucket still has, and no client sees.
    pub stale_object: Option<Fingerprint>,
    /// The stale object has the bytes and headers of the current object, so deleting it loses nothing.
    pub is_moved: bool,
    /// An object that was sent home, and may have taken the stale object's place.
    pub returning: Option<ETag>,
    /// A worker changes the key at the source bucket, after it saw this revision.
    pub claim: Option<u64>,
    /// When the stale object may be deleted, and when a claim is over at the latest.
    pub due: TimeMs,
}

impl PendingWriteBack {
    /// Whether something of the cluster's may be left to delete at the source bucket.
    pub fn has_remains(&self) -> bool {
        self.stale_object.is_some() || self.returning.is_some()
    }

    pub fn is_claimed(&self, now: TimeMs) -> bool {
        self.claim.is_some() && now < self.due
    }
}

/// Whether the rows of a key explain what the source bucket has under it. If not, somebody else has changed it.
pub fn is_explained(
    head: Option<&Version>,
    pending_write_back: Option<&PendingWriteBack>,
    found: Option<&Fingerprint>,
) -> bool {
    match (head.and_then(Fingerprint::of), found) {
        (Some(original), found) => found.is_some_and(|found| found.is_same(&original)),
        (None, None) => true,
        (None, Some(found)) => pending_write_back.is_some_and(|row| {
            row.returning == Some(found.etag)
                || row.stale_object.as_ref().is_some_and(|stale_object| stale_object.is_same(found))
        }),
    }
}

/// A key that somebody has changed at the source bucket directly. It waits for an operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutOfBandWrite {
    pub key: ObjectKey,
    /// None: it was deleted there.
    pub found: Option<Fingerprint>,
}

/// The record of a write that a node forwards to a source bucket. A cutover waits until no permit is left.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WritePermit {
    pub id: RequestId,
    pub keys: Vec<ObjectKey>,
    pub began: TimeMs,
    /// Unless its node renews it by then, the write counts as abandoned.
    pub due: TimeMs,
}

/// Counts these rows, in one shard or in all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SourceTotals {
    pub originals: u64,
    pub original_bytes: u64,
    pub pending_write_backs: u64,
    pub stale_objects: u64,
    pub out_of_band_writes: u64,
    /// Moves that were given up, and the key and the reason of the last one.
    pub refusals: u64,
    pub refusal: String,
    /// What was imported from a versioned source, and has not been deleted since.
    pub versions: u64,
    pub delete_markers: u64,
    /// When a client first changed a versioned bucket after its cutover.
    pub first_change: Option<TimeMs>,
    /// When the rows of a versioned bucket became authoritative.
    pub cutover: Option<TimeMs>,
}
