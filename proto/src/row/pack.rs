//! The settings and usage counters of packs. A pack is one backend object that holds many small blobs, its *members*,
//! which thus share the per-object fees and the minimum billed size of a tier.

use crate::id::BucketId;
use crate::id::form::MEMBER_OVERHEAD_BYTES;
use crate::time::TimeMs;

/// How long deleted bytes stay in a pack outside archives, unless its bucket says otherwise.
pub const ERASE_WITHIN_MS: u64 = 90 * 24 * 60 * 60 * 1000;

/// Whether the small objects of a bucket move to other tiers in packs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Packing {
    /// None: they move one by one.
    pub since: Option<TimeMs>,
    /// How long deleted bytes may stay in a pack. Archives could not keep that promise, so they get no packs
    /// of such a bucket. None: the default.
    pub erase_within_ms: Option<u64>,
}

/// The live members of one copy of a pack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PackUsage {
    pub bucket: BucketId,
    pub live_members: u32,
    pub live_bytes: u64,
    pub written: TimeMs,
    /// When a member was first deleted or moved. None: none was.
    pub shrunk: Option<TimeMs>,
    /// The pack was found on its backend after a rollback, so it may have members that have no row yet. Its row has
    /// no checksum, and its size ends with the last member that was found.
    pub is_found: bool,
    /// Every member that has left was moved. Recorded from `TrackRetention` on.
    pub has_only_moves: bool,
}

impl PackUsage {
    pub fn may_have_deleted_members(self) -> bool {
        self.shrunk.is_some() && !self.has_only_moves
    }

    /// The approximate size of a pack with only the live members of this one.
    pub fn needed_bytes(self) -> u64 {
        self.live_bytes + u64::from(self.live_members) * MEMBER_OVERHEAD_BYTES
    }
}
