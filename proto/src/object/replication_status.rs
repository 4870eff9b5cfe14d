//! The replication status of a version.

use crate::time::TimeMs;

/// Whether a version goes to other regions, or has come from one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReplicationStatus {
    /// No replication rule has selected the version.
    #[default]
    Unasked,
    /// The version was queued. While it is still queued, queries return `Pending` or `Failed`, but its row keeps this
    /// value.
    Completed,
    Pending,
    /// A destination refuses it, or its rule was removed while it waited.
    Failed,
    Replica,
    /// A delete marker of a lifecycle rule, which travels only between sites that mirror the bucket.
    Local,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MirrorState {
    /// How often the version was restored after a deletion. It wins over deletions with a lower number.
    pub revivals: u32,
    /// When this site has applied the deletion. 0: the version is not in a recovery area.
    pub deleted_at: TimeMs,
}
