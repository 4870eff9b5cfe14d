//! Commands that relink a copy in another tier, and that record failed moves.

use crate::command::PutCopy;
use crate::id::BackendId;
use crate::row::MoveFailures;

/// Like `AdoptCopy`, but the version's tier and archive state follow the copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RelinkCopy {
    pub found: PutCopy,
    /// Every backend, lost ones included: a shard does not know their tiers.
    pub tiers: Vec<BackendTier>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackendTier {
    pub backend: BackendId,
    pub tier: String,
    /// The class of the tier, if that is an archive.
    pub archive: Option<String>,
}

/// Replaces the failures of one transition. The default value resumes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedMove {
    pub transition: u64,
    pub failures: MoveFailures,
}
