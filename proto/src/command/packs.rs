//! The command that puts blobs into a pack.

use crate::id::BucketId;
use crate::id::form::Extent;
use crate::object::{Blob, Location};

/// Gives many blobs their places in a pack that is on its backends already. Each is a compare-and-set of its
/// own: one that has changed meanwhile is dead from the start.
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
    /// None: it stays in its tier.
    pub transition: Option<u64>,
    /// Compaction has carried its corrupt bytes over.
    pub is_corrupt: bool,
}
