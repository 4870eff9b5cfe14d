//! The rows of a bucket that is migrating from a source bucket at another provider. An *original* is an object whose
//! data is still in the source bucket. Every key for which the source bucket differs from what clients see has a
//! [`PendingWriteBack`], so a rollback is complete when none is left.

use crate::etag::ETag;
use crate::id::RequestId;
use crate::name::ObjectKey;
use crate::object::Version;
use crate::time::TimeMs;

/// The state of a migration in the control group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Migration {
    pub terms: MigrationTerms,
    /// The running audit, and the last completed one.
    pub audit: Option<Audit>,
    pub last_audit: Option<Audit>,
    /// Why the migration is blocked. Empty: it is not.
    pub obstacle: String,
    /// Until this time the mass-deletion guard permits all deletions.
    pub released_until: Option<TimeMs>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MigrationTerms {
    /// Nothing is deleted at the source bucket, except on the rollback.
    pub keeps_originals: bool,
    /// Whether the source honours `If-Match` and similar conditions.
    pub checks_writes: bool,
    pub checks_deletions: bool,
    /// The source is gone, so the migration finishes without contacting it.
    pub is_store_gone: bool,
    /// The migration may finish although the source bucket still has objects, and its listings may omit some.
    pub accepts_unlisted: bool,
    /// An original moves even if only its size can be verified.
    pub accepts_unverified: bool,
}

/// A pass over all keys that compares the source bucket with the rows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Audit {
    /// Changes with every command for this audit, so that only one of two concurrent workers continues.
    pub revision: u64,
    /// 0: the initial pass, which creates the rows and verifies nothing. Each audit that finds a difference adds one.
    pub attempt: u32,
    pub began: TimeMs,
    /// The last key that was compared.
    pub after: String,
    pub objects: u64,
    pub differences: u64,
    /// The key of one of the differences.
    pub example: String,
    /// The audit has verified the rows. New writes wait, so that writes in progress get their rows before the rows
    /// become authoritative.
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

    /// Ignores the storage class, which lifecycle rules change without a write, and compares times in whole seconds,
    /// as headers do.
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
    /// The object that the source bucket still has, and that no client sees.
    pub stale_object: Option<Fingerprint>,
    /// The stale object has the bytes and headers of the current object, so deleting it loses nothing.
    pub is_moved: bool,
    /// An object that was written back, and may have replaced the stale object.
    pub returning: Option<ETag>,
    /// Set while a worker changes the key in the source bucket: the revision that the worker saw.
    pub claim: Option<u64>,
    /// When the stale object may be deleted, and when a claim is over at the latest.
    pub due: TimeMs,
}

impl PendingWriteBack {
    /// Whether the source bucket may still hold a stale or written-back object for this key.
    pub fn has_remains(&self) -> bool {
        self.stale_object.is_some() || self.returning.is_some()
    }

    pub fn is_claimed(&self, now: TimeMs) -> bool {
        self.claim.is_some() && now < self.due
    }
}

/// Whether the rows of a key account for the object in the source bucket. If not, there was an out-of-band write.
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

/// The counters of a migrating bucket, in one shard or in all.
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
    /// The versions that were imported from a versioned source, and have not been deleted since.
    pub versions: u64,
    pub delete_markers: u64,
    /// When a client first changed a versioned bucket after its cutover.
    pub first_change: Option<TimeMs>,
    /// When the rows of a versioned bucket became authoritative.
    pub cutover: Option<TimeMs>,
}
