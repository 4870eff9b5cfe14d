//! How many blobs have which redundancy, as the scans of repair have counted them.

use std::iter::Sum;

use vaultaire_proto::row::CopyPolicy;
use vaultaire_proto::wire::v1 as wire;
use vaultaire_router::place::Redundancy;

/// From no disk to one for each copy that a bucket can have.
const CLASSES: usize = CopyPolicy::COUNT_MAX as usize + 1;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BlobCounts {
    /// How many shards were scanned completely.
    pub shards: u32,
    /// Element N counts the blobs with a reachable copy on N disks.
    pub by_disks: [u64; CLASSES],
    pub in_stores: u64,
}

impl BlobCounts {
    pub fn count(&mut self, redundancy: Redundancy) {
        match redundancy {
            Redundancy::Disks(disks) => self.by_disks[disks.min(CLASSES - 1)] += 1,
            Redundancy::Store => self.in_stores += 1,
        }
    }

    pub fn to_wire(self) -> wire::BlobRedundancy {
        wire::BlobRedundancy {
            shards: self.shards,
            blobs_by_disks: self.by_disks.to_vec(),
            blobs_in_stores: self.in_stores,
        }
    }

    pub fn from_wire(message: &wire::BlobRedundancy) -> Self {
        Self {
            shards: message.shards,
            by_disks: std::array::from_fn(|disks| {
                message.blobs_by_disks.get(disks).copied().unwrap_or(0)
            }),
            in_stores: message.blobs_in_stores,
        }
    }
}

impl Sum for BlobCounts {
    fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
        all.fold(Self::default(), |sum, one| Self {
            shards: sum.shards.saturating_add(one.shards),
            by_disks: std::array::from_fn(|disks| {
                sum.by_disks[disks].saturating_add(one.by_disks[disks])
            }),
            in_stores: sum.in_stores.saturating_add(one.in_stores),
        })
    }
}
