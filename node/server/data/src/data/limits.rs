//! The rate limits that moves between tiers, packs and migrations share.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use vaultaire_cluster::runtime::throttle::Throttle;
use vaultaire_runtime::config::settings::TieringSettings;

/// The default of `pack_quiet`. It exceeds the pause between two steps of any worker that queues moves.
pub const PACK_QUIET: Duration = Duration::from_millis(1500);

/// Rate limits for the node's disks and network, and for commands in the log.
#[derive(Debug)]
pub struct MoveLimits {
    pub bytes: Throttle,
    pub commands: Throttle,
    /// Whether both limits also apply to moves out of a migration's source bucket.
    pub limits_migrations: AtomicBool,
    /// A pack that is not full is written once no member has been added for this long.
    pub pack_quiet: Duration,
}

impl MoveLimits {
    pub fn new(tiering: &TieringSettings) -> Self {
        Self {
            bytes: Throttle::new(tiering.bytes_per_second),
            commands: Throttle::new(tiering.commands_per_second),
            limits_migrations: AtomicBool::new(tiering.limits_migrations),
            pack_quiet: PACK_QUIET,
        }
    }

    /// Applies changed settings.
    pub fn follow(&self, tiering: &TieringSettings) {
        self.bytes.set_per_second(tiering.bytes_per_second);
        self.commands.set_per_second(tiering.commands_per_second);
        self.limits_migrations.store(tiering.limits_migrations, Ordering::Relaxed);
    }

    /// Waits until an object or a part of this size may leave a source bucket.
    pub async fn take_for_migration(&self, size_bytes: u64) {
        if self.limits_migrations.load(Ordering::Relaxed) {
            futures::join!(self.bytes.take(size_bytes), self.commands.take(1));
        }
    }
}
