//! Mirrored buckets: sites apply each other's deletions, and keep the deleted versions for recovery.

use crate::id::{BucketId, VersionId};
use crate::object::VersionEntry;
use crate::object::lock_changes::LockChange;
use crate::object::replication_status::MirrorState;

/// An operator can recover a version for this long after its deletion.
pub const RECOVERY_DAYS: u64 = 7;
pub const RECOVERY_MS: u64 = RECOVERY_DAYS * 24 * 60 * 60 * 1000;

/// The generation of every recovery area, whose configuration never changes.
pub const RECOVERY_GENERATION: u64 = 1;

/// No log position reaches this bit.
const RECOVERY_BIT: u64 = 1 << 63;

/// What a site knew of a version when it deleted it. Other sites keep a version that has a lock that it did not know.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MirroredRemoval {
    pub revivals: u32,
    /// Whether a lifecycle rule has deleted it.
    pub is_by_rule: bool,
    pub hold_changed: Option<VersionId>,
    pub retention_changed: Option<VersionId>,
    pub hold_changes: Vec<LockChange>,
    pub retention_changes: Vec<LockChange>,
    /// The newest entry that the key had at that site after the removal.
    pub newest: Option<VersionId>,
}

impl BucketId {
    /// The *recovery area* of a bucket holds its deleted versions. They keep their
    /// rows under this ID, so repair, backups and verification treat them like all others.
    pub fn recovery_area(self) -> Self {
        Self(self.0 | RECOVERY_BIT)
    }

    pub fn is_recovery_area(self) -> bool {
        self.0 & RECOVERY_BIT != 0
    }

    /// The bucket itself, or the one to which this recovery area belongs.
    pub fn original(self) -> Self {
        Self(self.0 & !RECOVERY_BIT)
    }
}

impl VersionEntry {
    pub fn mirror(&self) -> MirrorState {
        match self {
            Self::Object(version) => version.replication.mirror,
            Self::DeleteMarker(marker) => marker.mirror,
        }
    }

    pub fn with_mirror(mut self, state: MirrorState) -> Self {
        match &mut self {
            Self::Object(version) => version.replication.mirror = state,
            Self::DeleteMarker(marker) => marker.mirror = state,
        }
        self
    }

    pub fn with_revivals(self, revivals: u32) -> Self {
        self.with_mirror(MirrorState { revivals, ..MirrorState::default() })
    }
}
