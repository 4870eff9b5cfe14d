//! Selects one version of a key.

use crate::id::VersionId;

/// Selects a version of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VersionSelector {
    Id(VersionId),
    /// S3's `null`.
    Null,
}

impl VersionSelector {
    /// Selects the version of an id. A later version may be `null` too, so compare the id afterwards.
    pub fn of(id: VersionId, null: bool) -> Self {
        if null { Self::Null } else { Self::Id(id) }
    }
}
