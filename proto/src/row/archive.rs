//! How the objects of a bucket use archives, whose bytes must be restored before they can be read.

use crate::object::archived::RestoreSpeed;

/// A bucket's settings for reads of archived objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ArchiveRules {
    /// Whether a read starts a restore automatically. Otherwise clients must request it.
    pub restores: bool,
    /// How long restored copies are kept.
    pub days: u32,
    pub speed: RestoreSpeed,
    /// How long a read waits for the restored copy. 0: the client is told to retry later.
    pub wait_s: u32,
}

impl Default for ArchiveRules {
    fn default() -> Self {
        Self { restores: false, days: 7, speed: RestoreSpeed::Standard, wait_s: 0 }
    }
}
