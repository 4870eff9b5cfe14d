//! Commands about archives, whose blobs must be restored before they can be read.

use crate::command::Target;
use crate::id::VersionId;
use crate::object::archived::RestoreSpeed;
use crate::time::TimeMs;

/// Requests a copy of an archived version that is readable for some days. Concurrent requests share one restore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestRestore {
    pub target: Target,
    pub version: VersionId,
    pub days: u32,
    pub speed: RestoreSpeed,
    /// Whether a copy that can be read already is kept for so many days from now on. Otherwise such
    /// a command changes nothing.
    pub renews: bool,
    /// If set, the command applies only if the version's restore has this number and its copy is readable. A tiering
    /// plan therefore neither shortens a client's later restore, nor pays for a retrieval.
    pub replaces: Option<u64>,
}

/// A restored copy can be read until this time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FinishRestore {
    pub restore: u64,
    pub until: TimeMs,
}
