//! The rows of *move sources*: the old copies of a blob that was moved and is still live. Until an old copy is
//! deleted, repair can use it if the new copies are damaged.

use crate::id::{BucketId, VersionId};
use crate::name::ObjectKey;
use crate::object::{Blob, Location};
use crate::time::TimeMs;

/// Links an old copy to its version, until garbage collection deletes the copy. Moves between tiers, drains,
/// compaction and the removal of a surplus copy all leave move sources.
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

/// The live blob that has the same bytes as a move source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Successor {
    pub source: MoveSource,
    pub blob: Blob,
}
