//! The state that all tiering plans on a node share, with helpers that read stored results and distribute a bucket's
//! risk budget to the shards. `plans` runs the plans.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::Mutex;
use vaultaire_cluster::error::Error;
use vaultaire_data::accesses::digests::Digests;
use vaultaire_data::accesses::objects::InternalBucket;
use vaultaire_data::functions::calls::FunctionCaller;
use vaultaire_learner::live::savings::{OfBucket, Savings};
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::ConfigureTiering;
use vaultaire_proto::row::{Tiering, TransitionTotals};
use vaultaire_proto::{BucketId, Consistency, GroupId, NodeId, Operation};
use vaultaire_runtime::access_buffer::AccessLogBuffer;

use super::budgets::Share;
use crate::metering::StoreMeter;

/// The key, in the internal bucket, of the savings report (the ledger) of the cluster's own buckets.
pub const SAVINGS: &str = "learner/savings.json";

#[derive(Debug)]
pub struct Planner {
    pub node: NodeId,
    pub objects: InternalBucket,
    pub notes: Arc<AccessLogBuffer>,
    pub digests: Digests,
    pub functions: Arc<FunctionCaller>,
    pub meter: Arc<StoreMeter>,
    /// Held while a plan runs or the access log is cleaned up.
    pub lock: Arc<Mutex<()>>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PlanOptions {
    /// Also compute the cost of simple rules and the lowest possible cost, as is done each month.
    pub compare: bool,
    /// Consider all objects, not only those that have changed since the last plan.
    pub all: bool,
    /// The midnight to plan for, in buckets that have no plan for it yet. `None`: the next midnight, for all buckets.
    pub until_s: Option<u64>,
}

impl Planner {
    pub async fn own_savings(&self) -> Result<Option<Savings>, Error> {
        let Some(bytes) = self.read(SAVINGS).await? else { return Ok(None) };
        // A later release may have written a format that this one cannot read.
        Ok(serde_json::from_slice(&bytes).ok())
    }

    /// Returns the totals of the moves that are in progress.
    pub async fn underway(&self) -> Result<TransitionTotals, Error> {
        let proposer = &self.objects.proposer;
        let mut all = TransitionTotals::default();
        for shard in proposer.shards() {
            let stale = Consistency::Stale;
            let found = queries::transitions(proposer.catalog(), stale, shard, 0, 0).await?;
            all.objects = all.objects.saturating_add(found.underway.objects);
            all.size_bytes = all.size_bytes.saturating_add(found.underway.size_bytes);
        }
        Ok(all)
    }

    pub async fn is_paused(&self) -> Result<bool, Error> {
        let catalog = self.objects.proposer.catalog();
        let status = queries::cluster_status(catalog, Consistency::Stale).await?;
        Ok(status.transitions_paused_at.is_some())
    }

    pub async fn read(&self, name: &str) -> Result<Option<Bytes>, Error> {
        self.objects.get_derived(name).await
    }

    /// Reads each shard's share of a bucket's risk budget, and how much of it is used.
    pub async fn shares(&self, bucket: BucketId) -> Result<BTreeMap<GroupId, Share>, Error> {
        let proposer = &self.objects.proposer;
        let mut shares = BTreeMap::new();
        for shard in proposer.shards() {
            let fresh = Consistency::Linearizable;
            let row = queries::shard_tiering(proposer.catalog(), fresh, shard, bucket).await?;
            let row = row.unwrap_or_default();
            let (risked, allowed) = (row.risked_nano_usd, row.allowed_nano_usd);
            shares.insert(shard, Share { risked, allowed });
        }
        Ok(shares)
    }

    /// Sends a bucket's tiering settings and the shares of its risk budget to all shards.
    pub async fn configure(
        &self,
        bucket: BucketId,
        tiering: &Tiering,
        shares: &BTreeMap<GroupId, Share>,
    ) -> Result<(), Error> {
        for (shard, share) in shares {
            let configure = Operation::ConfigureTiering(ConfigureTiering {
                bucket,
                generation: tiering.generation,
                live: tiering.live,
                tiers: tiering.tiers.clone(),
                allowed_nano_usd: share.allowed,
            });
            let proposer = &self.objects.proposer;
            proposer.commit_accepted("the tiering of a bucket", *shard, configure).await?;
        }
        Ok(())
    }
}

/// The part of a bucket's savings that adds to its risk budget.
pub fn saved(savings: &Savings, bucket: &str) -> u64 {
    let credit = savings.buckets.get(bucket).map_or(0, OfBucket::credit);
    u64::try_from(credit).unwrap_or(0)
}

pub fn to_i64(amount: u64) -> i64 {
    i64::try_from(amount).unwrap_or(i64::MAX)
}
