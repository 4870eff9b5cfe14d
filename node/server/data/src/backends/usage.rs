//! Computes how full the disks of a tier are. Directories on the same device count once.

use std::collections::{BTreeMap, BTreeSet};

use vaultaire_proto::BackendId;
use vaultaire_proto::row::{BackendRow, BackendState};
use vaultaire_router::targets::BackendSelector;
use vaultaire_storage::registry::Registry;
use vaultaire_storage::space::Space;

/// The active disks of a tier that could be measured.
#[derive(Clone, Debug, Default)]
pub struct TierUsage {
    pub backends: BTreeSet<BackendId>,
    pub space: Space,
}

impl TierUsage {
    /// Sums the last measurements, without failed disks: their free space must not hide that the others are full.
    pub fn of_working_disks(
        rows: &[BackendRow],
        tier: &str,
        targets: &BackendSelector,
        registry: &Registry,
    ) -> Self {
        Self::of(rows, tier, |id| {
            targets.condition(id).space.filter(|_| targets.is_reachable(registry, id))
        })
    }

    pub fn of(
        rows: &[BackendRow],
        tier: &str,
        space_of: impl Fn(BackendId) -> Option<Space>,
    ) -> Self {
        let mut backends = BTreeSet::new();
        let mut devices = BTreeMap::new();

        for row in rows.iter().filter(|row| row.tier() == tier && row.state == BackendState::Active)
        {
            let Some((device, space)) = row.device().zip(space_of(row.id)) else { continue };
            backends.insert(row.id);
            devices.insert(device, space);
        }

        let space = devices.values().fold(Space::default(), |sum, one| Space {
            free_bytes: sum.free_bytes.saturating_add(one.free_bytes),
            total_bytes: sum.total_bytes.saturating_add(one.total_bytes),
        });
        Self { backends, space }
    }

    /// The given percentage of the tier's capacity, in bytes.
    pub fn bytes_at(&self, percent: u32) -> u64 {
        (self.space.total_bytes / 100).saturating_mul(percent.into())
    }

    pub fn is_above(&self, percent: u32) -> bool {
        self.space.used_bytes() > self.bytes_at(percent)
    }
}
