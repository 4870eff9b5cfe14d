//! Limits how many bytes a plan moves into a tier with a capacity watermark. A plan fills the tier no further than the
//! level to which the watermark empties it, so it does not bring back objects that the watermark would move out again.

use std::collections::BTreeMap;

use vaultaire_cluster::error::Error;
use vaultaire_data::accesses::objects::InternalBucket;
use vaultaire_data::backends::redundancy::DiskCount;
use vaultaire_data::backends::usage::TierUsage;
use vaultaire_proto::Consistency;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::CopyPolicy;

const FRESH: Consistency = Consistency::Linearizable;

/// The remaining space by tier. Tiers without a watermark have no limit.
#[derive(Debug, Default)]
pub struct Headroom(BTreeMap<String, Room>);

#[derive(Debug)]
struct Room {
    bytes: u64,
    /// The most copies that the tier holds of an object.
    copies_max: u32,
}

impl Headroom {
    /// A tier that could not be measured has no room.
    pub async fn measure(objects: &InternalBucket) -> Result<Self, Error> {
        let catalog = objects.proposer.catalog();
        let mut headroom = Self::default();

        for watermark in queries::cluster_status(catalog, FRESH).await?.watermarks {
            let rows = queries::backends(catalog, FRESH).await?;
            let usage = TierUsage::of_working_disks(
                &rows,
                &watermark.tier,
                &objects.targets,
                &objects.registry,
            );
            let bytes = usage
                .bytes_at(watermark.relieved_percent())
                .saturating_sub(usage.space.used_bytes());
            let copies_max = DiskCount::of_tier(&rows, &watermark.tier).directories;
            headroom.0.insert(watermark.tier, Room { bytes, copies_max });
        }

        if !headroom.0.is_empty() {
            headroom.subtract_pending(objects).await?;
        }
        Ok(headroom)
    }

    /// Reserves space for an object. Returns false if there is not enough.
    pub fn take(&mut self, tier: &str, size_bytes: u64, copies: CopyPolicy) -> bool {
        let Some(room) = self.0.get_mut(tier) else { return true };
        let left = room.bytes.checked_sub(room.needed_bytes(size_bytes, copies));

        room.bytes = left.unwrap_or(room.bytes);
        left.is_some()
    }

    /// Subtracts the space for moves of earlier plans that have not finished yet.
    async fn subtract_pending(&mut self, objects: &InternalBucket) -> Result<(), Error> {
        let catalog = objects.proposer.catalog();

        for shard in objects.proposer.shards() {
            let mut after = 0;
            loop {
                let page =
                    queries::transitions(catalog, FRESH, shard, after, queries::PAGE).await?;
                let Some(&(last, _)) = page.rows.last() else { break };
                after = last;

                for (_, pending) in page.rows {
                    let Some(room) = self.0.get_mut(&pending.tier) else { continue };
                    let bucket =
                        queries::bucket_by_id(catalog, Consistency::Stale, pending.bucket).await?;
                    let copies = bucket.and_then(|row| row.copies).unwrap_or_default();
                    room.bytes =
                        room.bytes.saturating_sub(room.needed_bytes(pending.size_bytes, copies));
                }
            }
        }
        Ok(())
    }
}

impl Room {
    fn needed_bytes(&self, size_bytes: u64, copies: CopyPolicy) -> u64 {
        size_bytes.saturating_mul(copies.count.min(self.copies_max).max(1).into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_fills_a_tier_with_a_watermark_only_as_far_as_all_copies_fit() {
        let mut headroom =
            Headroom([("hot".to_owned(), Room { bytes: 100, copies_max: 4 })].into());
        let two = CopyPolicy::default();

        assert!(headroom.take("hot", 30, two));
        assert!(!headroom.take("hot", 30, two));
        assert!(headroom.take("hot", 20, two));
        assert!(!headroom.take("hot", 1, two));
        assert!(headroom.take("cold", u64::MAX, two));
    }
}
