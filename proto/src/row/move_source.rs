//! The sources of moves: copies that were released while their blob stayed live.

use crate::id::{BucketId, VersionId};
use crate::name::ObjectKey;
use crate::object::{Blob, Location};
use crate::time::TimeMs;

/// Links a released copy to its version, until garbage collection deletes the copy. A move between
/// tiers leaves sources, and so do a drain, a compaction and the drop of a surplus copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MoveSource {
    /// Garbage, or a former member of a pack that still exists.
    pub location: Location,
    pub bucket: BucketId,
    pub key: ObjectKey,
    pub version: VersionId,
    /// The index of the blob among those of the version.
    pub place: u32,
    pub size_bytes: u64,
    pub crc64nvme: u64,
    pub released: TimeMs,
    /// Live copies of the blob that repair has found to be corrupt.
    pub corrupt_copies: Vec<Location>,
}

/// The live blob that has the bytes of a source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Successor {
    pub source: MoveSource,
    pub blob: Blob,
}
