//! The rows of storage quotas. The crate's top-level `quota.rs` divides each quota into shares for the shards.

use crate::id::BucketId;

/// The most that a bucket may have, or all buckets of a user together. None: no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Quota {
    /// Of all versions.
    pub size_bytes: Option<u64>,
    /// Keys with a current object.
    pub objects: Option<u64>,
}

/// A shard's share of the quota for one bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuotaShare {
    /// Rises whenever quotas are divided again, so that a late command of an earlier round is refused.
    pub round: u64,
    pub size_bytes: u64,
    pub objects: u64,
}

/// A shard's usage and share for one bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeldShare {
    pub bucket: BucketId,
    pub size_bytes: u64,
    pub objects: u64,
    pub size_bytes_max: u64,
    pub objects_max: u64,
}
