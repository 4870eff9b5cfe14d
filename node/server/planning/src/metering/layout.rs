//! The inputs of a scan of stored bytes: the backends of each tier, the copies that `verify` has found missing on them,
//! and the hot tier, against which savings are computed.

use std::collections::BTreeMap;

use vaultaire_cluster::error::Error;
use vaultaire_data::accesses::objects::InternalBucket;
use vaultaire_data::pricing::{book, gather};
use vaultaire_data::verify::missing_copies::MissingCopies;
use vaultaire_learner::live::copies;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::BackendRow;
use vaultaire_proto::{BackendId, BucketId, Consistency};

use super::records::{self, HOT_TIER};

pub struct Layout {
    /// Without removed and lost ones.
    backends: Vec<BackendRow>,
    hot_tier: String,
    pub missing: MissingCopies,
}

impl Layout {
    pub async fn read(objects: &InternalBucket) -> Result<Self, Error> {
        let mut backends =
            queries::backends(objects.proposer.catalog(), Consistency::Stale).await?;
        backends.retain(|row| !row.state.is_gone());

        let planned = records::get(objects, HOT_TIER).await?;
        let hot_tier = planned.unwrap_or_else(|| gather::hot_tier(objects));

        Ok(Self { backends, hot_tier, missing: MissingCopies::read(objects).await? })
    }

    /// Nodes may differ in `write_to`, and scans must use the hot tier of the node that plans.
    pub async fn set_hot_tier(objects: &InternalBucket, tier: &str) -> Result<(), Error> {
        let stored: Option<String> = records::get(objects, HOT_TIER).await?;
        if stored.as_deref() == Some(tier) {
            return Ok(());
        }
        records::put(objects, HOT_TIER, &tier).await
    }

    /// By the name of the tier.
    pub fn cold_disks(&self) -> BTreeMap<&str, Vec<BackendId>> {
        let mut tiers: BTreeMap<&str, Vec<BackendId>> = BTreeMap::new();
        for row in &self.backends {
            if row.node.is_some() && row.tier() != self.hot_tier {
                tiers.entry(row.tier()).or_default().push(row.id);
            }
        }
        tiers
    }

    pub fn has(&self, backend: BackendId) -> bool {
        self.backends.iter().any(|row| row.id == backend)
    }

    /// How many copies the objects of a bucket get in the hot tier.
    pub async fn hot_copies(
        &self,
        objects: &InternalBucket,
        bucket: BucketId,
    ) -> Result<u32, Error> {
        let catalog = objects.proposer.catalog();
        let row = queries::bucket_by_id(catalog, Consistency::Stale, bucket).await?;
        let policy = row.and_then(|row| row.copies).unwrap_or_default();
        Ok(copies::in_tier(&book::copies(&self.backends, policy), &self.hot_tier))
    }
}
