//! The command that moves small blobs into a pack: one backend object that holds many blobs, its *members*.

use crate::id::BucketId;
use crate::id::form::Extent;
use crate::object::{Blob, Location};

/// Assigns many blobs their extents in a pack that is already on its backends. Each member is a separate
/// compare-and-set: if its blob has changed meanwhile, its extent stays unused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PackBlobs {
    pub bucket: BucketId,
    pub pack: Blob,
    /// In the order of their extents.
    pub members: Vec<PackMember>,
    /// The class of the tier, if that is an archive.
    pub archive: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PackMember {
    pub extent: Extent,
    pub crc64nvme: u64,
    /// The copies that it replaces: all that a moving version has, or else one.
    pub from: Vec<Location>,
    /// The move between tiers that this completes. None: the blob stays in its tier.
    pub transition: Option<u64>,
    /// Whether compaction has copied corrupt bytes into the new pack.
    pub is_corrupt: bool,
}
