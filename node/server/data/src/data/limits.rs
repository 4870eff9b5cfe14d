//! The rate limits that moves between tiers, packs and migrations share.

use std::time::Duration;

use vaultaire_cluster::runtime::throttle::Throttle;
use vaultaire_runtime::config::settings::TieringSettings;

/// Longer than the pause between two steps of whoever sends objects.
pub const PACK_QUIET: Duration = Duration::from_millis(1500);

/// Rate limits for the node's disks and network, and for commands in the log.
#[derive(Debug)]
pub struct MoveLimits {
    pub bytes: Throttle,
    pub commands: Throttle,
    /// A pack that is not full leaves when nothing has come for this long.
    pub pack_quiet: Duration,
}

impl MoveLimits {
    pub fn new(tiering: &TieringSettings) -> Self {
        Self {
            bytes: Throttle::new(tiering.bytes_per_second),
            commands: Throttle::new(tiering.commands_per_second),
            pack_quiet: PACK_QUIET,
        }
    }
}
