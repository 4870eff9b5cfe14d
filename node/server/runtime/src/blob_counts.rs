//! Counts of blobs by their redundancy (disks, nodes and regions with a reachable copy), from the repair scans.

use std::collections::BTreeSet;
use std::iter::Sum;

use vaultaire_proto::BackendId;
use vaultaire_proto::row::CopyPolicy;
use vaultaire_proto::wire::v1 as wire;
use vaultaire_router::place::Redundancy;

/// One class for each number of disks, from zero to the largest replication factor.
const CLASSES: usize = CopyPolicy::COUNT_MAX as usize + 1;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BlobCounts {
    /// How many shards were scanned completely.
    pub shards: u32,
    /// Element N counts the blobs with a reachable copy on N disks.
    pub by_disks: [u64; CLASSES],
    pub in_stores: u64,
    /// Blobs outside clouds whose reachable copies are all on one node, and all in one region.
    pub on_one_node: u64,
    pub in_one_region: u64,
    /// How many shards were scanned since a backend last failed or returned.
    pub current_shards: u32,
}

impl BlobCounts {
    pub fn count(&mut self, redundancy: Redundancy) {
        if redundancy.is_in_cloud {
            self.in_stores += 1;
            return;
        }

        self.by_disks[redundancy.devices.min(CLASSES - 1)] += 1;
        self.on_one_node += u64::from(redundancy.nodes <= 1);
        self.in_one_region += u64::from(redundancy.regions <= 1);
    }

    pub fn to_wire(self, reachable: &BTreeSet<BackendId>) -> wire::BlobRedundancy {
        wire::BlobRedundancy {
            shards: self.shards,
            blobs_by_disks: self.by_disks.to_vec(),
            blobs_in_stores: self.in_stores,
            blobs_on_one_node: self.on_one_node,
            blobs_in_one_region: self.in_one_region,
            current_shards: self.current_shards,
            reachable_backends: reachable.iter().map(|id| id.0).collect(),
        }
    }

    pub fn from_wire(message: &wire::BlobRedundancy) -> Self {
        Self {
            shards: message.shards,
            by_disks: std::array::from_fn(|disks| {
                message.blobs_by_disks.get(disks).copied().unwrap_or(0)
            }),
            in_stores: message.blobs_in_stores,
            on_one_node: message.blobs_on_one_node,
            in_one_region: message.blobs_in_one_region,
            current_shards: message.current_shards,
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
            on_one_node: sum.on_one_node.saturating_add(one.on_one_node),
            in_one_region: sum.in_one_region.saturating_add(one.in_one_region),
            current_shards: sum.current_shards.saturating_add(one.current_shards),
        })
    }
}
