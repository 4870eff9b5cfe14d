//! The digests with which two sites compare the versions of a mirrored bucket.
//!
//! The versions of a range are hashed into a fixed number of slots by key. Sites exchange the sums of the
//! slots, and list only the versions of the slots that differ.

use xxhash_rust::xxh3::{Xxh3, xxh3_64};

use crate::id::VersionId;
use crate::name::ObjectKey;
use crate::object::VersionEntry;
use crate::time::TimeMs;

pub const SLOTS: usize = 64;

/// The hash of a version that a site lacks.
pub const ABSENT: u64 = 0;

/// A position in the listing of a bucket's versions.
pub type Position = (ObjectKey, VersionId);

/// The result of the background comparison with another site.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Agreement {
    /// When a comparison last found all mirrored buckets equal.
    pub agreed_at: Option<TimeMs>,
    /// The versions that differed after the last repair.
    pub differences: u64,
    /// The bucket and the key of one of them.
    pub bucket: String,
    pub key: String,
}

/// Identifies a bucket, and distinguishes it from earlier or later buckets with its name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SharedName {
    pub name: String,
    pub lineage: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VersionRange {
    pub bucket: SharedName,
    pub after: Option<Position>,
    /// Inclusive. None: the end of the bucket.
    pub until: Option<Position>,
    /// Later versions may still be in transit, and are left out.
    pub cutoff: TimeMs,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VersionDigest {
    pub key: ObjectKey,
    pub id: VersionId,
    pub null: bool,
    pub hash: u64,
}

impl VersionDigest {
    /// Covers all that replicates of a version. Sites run different releases, so the hash never changes.
    pub fn of(key: ObjectKey, entry: &VersionEntry) -> Self {
        let mut hasher = Xxh3::new();
        let mut add = |bytes: &[u8]| {
            hasher.update(&(bytes.len() as u64).to_be_bytes());
            hasher.update(bytes);
        };
        add(key.as_str().as_bytes());
        add(&entry.id().to_bytes());

        if let VersionEntry::Object(version) = entry {
            add(&version.etag.md5);
            add(&version.size_bytes.to_be_bytes());
            add(&[u8::from(version.attributes.guards.legal_hold)]);

            // An earlier release may have stored a site's default retention as that of the replica.
            let is_changed = version.lock_history().retention_changed.is_some();
            let retention_end = version.shared_retention_end().filter(|_| is_changed);
            add(&retention_end.unwrap_or_default().0.to_be_bytes());
            let compliance_end = version.shared_compliance_end().filter(|_| is_changed);
            add(&compliance_end.unwrap_or_default().0.to_be_bytes());

            for (name, value) in &version.attributes.tags {
                add(name.as_bytes());
                add(value.as_bytes());
            }
        }

        Self { key, id: entry.id(), null: entry.null(), hash: hasher.digest().max(ABSENT + 1) }
    }

    pub fn slot(&self) -> usize {
        (xxh3_64(self.key.as_str().as_bytes()) % SLOTS as u64) as usize
    }

    /// Whether a listing has the version after this position. The newest version of a key comes first.
    pub fn is_after(&self, (key, id): &Position) -> bool {
        (&self.key, id) > (key, &self.id)
    }
}

pub fn sums(versions: &[VersionDigest]) -> Vec<u64> {
    let mut sums = vec![0_u64; SLOTS];
    for version in versions {
        let sum = &mut sums[version.slot()];
        *sum = sum.wrapping_add(version.hash);
    }
    sums
}
