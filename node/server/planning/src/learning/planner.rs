//! Makes all plans of a night, one after the other, and reads what they have stored.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::Mutex;
use vaultaire_cluster::error::Error;
use vaultaire_data::accesses::digests::{self, Digests};
use vaultaire_data::accesses::objects::InternalBucket;
use vaultaire_data::functions::calls::FunctionCaller;
use vaultaire_data::pricing::gather;
use vaultaire_learner::live::savings::{OfBucket, Savings};
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::ConfigureTiering;
use vaultaire_proto::prices::calendar::DAY_S;
use vaultaire_proto::row::{Tiering, TransitionTotals};
use vaultaire_proto::{BucketId, Consistency, GroupId, NodeId, Operation, TimeMs};
use vaultaire_runtime::access_buffer::AccessLogBuffer;

use super::budgets::Share;
use super::nightly::NightlyPlan;
use crate::learning::adopted::ledger::AdoptionLedger;
use crate::learning::adopted::night::AdoptedNight;
use crate::learning::adopted::{journal, store_log};
use crate::metering::StoreMeter;

/// The ledger of the cluster's own buckets, in the internal bucket.
pub const SAVINGS: &str = "learner/savings.json";

#[derive(Debug)]
pub struct Planner {
    pub node: NodeId,
    pub objects: InternalBucket,
    pub notes: Arc<AccessLogBuffer>,
    pub digests: Digests,
    pub functions: Arc<FunctionCaller>,
    pub meter: Arc<StoreMeter>,
    /// Held while a plan is made or the log is tidied up.
    pub lock: Arc<Mutex<()>>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PlanOptions {
    /// Also compute the cost of simple rules and the lowest possible cost, as is done each month.
    pub compare: bool,
    /// Consider all objects, not only those that have changed since the last plan.
    pub all: bool,
    /// The midnight to plan for, where no plan has reached it. `None` is the next one, for all buckets.
    pub until_s: Option<u64>,
}

impl Planner {
    pub async fn own_savings(&self) -> Result<Option<Savings>, Error> {
        let Some(bytes) = self.read(SAVINGS).await? else { return Ok(None) };
        // A later release may have written a format that this one cannot read.
        Ok(serde_json::from_slice(&bytes).ok())
    }

    /// The ledger of all buckets, adopted ones included. None: nothing was planned yet.
    pub async fn savings(&self) -> Result<Option<Savings>, Error> {
        let mut all = self.own_savings().await?;
        for bucket in
            gather::planned_buckets(&self.objects, Consistency::Stale).await?.1.into_keys()
        {
            match (AdoptionLedger::read(self, bucket).await?.savings, &mut all) {
                (Some(more), Some(all)) => all.merge(more),
                (Some(first), None) => all = Some(first),
                (None, _) => {}
            }
        }
        Ok(all)
    }

    /// The midnight of the last plan for the cluster's own buckets if there are any, and for each adopted one.
    pub async fn midnights(&self) -> Result<Vec<u64>, Error> {
        let ((own, adopted), mut midnights) =
            (gather::planned_buckets(&self.objects, Consistency::Stale).await?, Vec::new());
        if !own.is_empty() {
            midnights.push(self.own_savings().await?.map_or(0, |savings| savings.until));
        }
        for bucket in adopted.into_keys() {
            midnights.push(AdoptionLedger::read(self, bucket).await?.tried_s);
        }
        Ok(midnights)
    }

    /// Sums up the objects on their way between tiers.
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

    /// Makes and carries out the plans. `now` is the cluster's time, the midnights are those of the
    /// log.
    pub async fn run(&self, now: TimeMs, wanted: PlanOptions) -> Result<Savings, Error> {
        let _one_at_a_time = self.lock.lock().await;
        let (own, adopted) =
            gather::planned_buckets(&self.objects, Consistency::Linearizable).await?;
        if own.is_empty() && adopted.is_empty() {
            gather::cluster_book(&self.objects).await?;
            return Err(Error::Unmet(
                "no bucket uses tiering: `vaultaire tier bucket BUCKET` enables shadow mode, \
                 which moves nothing"
                    .to_owned(),
            ));
        }
        let of_adopted =
            adopted.keys().flat_map(|id| [journal::digest_name(*id), store_log::digest_name(*id)]);
        self.digests.keep_only(&of_adopted.chain([digests::OF_CLUSTER.to_owned()]).collect());
        let digest = self.digests.of_cluster(&self.objects).await?;
        let in_log = |time| self.notes.clock.of(time).0 / 1000;
        let next_s = (in_log(now) + 1).next_multiple_of(DAY_S);
        let now_s = wanted.until_s.unwrap_or(next_s);
        // A plan from the future was made with a wrong clock.
        let is_due = |planned_s| wanted.until_s.is_none() || !(now_s..=next_s).contains(&planned_s);
        let mut outcome = Ok(());
        if !own.is_empty() && is_due(self.own_savings().await?.map_or(0, |savings| savings.until)) {
            outcome = NightlyPlan { planner: self, buckets: own, digest: digest.clone(), now_s }
                .run(now, wanted)
                .await;
        }
        for (bucket, tiering) in adopted.values() {
            if is_due(AdoptionLedger::read(self, bucket.id).await?.tried_s) {
                // A store's log comes hours late, and a day without its reads would mislead the forecasts.
                let now_s = now_s.min(next_s - DAY_S);
                AdoptedNight { planner: self, bucket, tiering, digest: &digest, now_s }
                    .run()
                    .await?;
            }
        }
        outcome?;
        self.savings().await?.ok_or_else(|| {
            Error::Unmet("no plan was completed: `vaultaire adopt status` says why".to_owned())
        })
    }

    /// Reads what moves of a bucket have risked and may risk in each shard.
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

    /// Sends the tiering of a bucket and the shares of its budget to all shards.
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

/// The savings of a bucket that may be risked again.
pub fn saved(savings: &Savings, bucket: &str) -> u64 {
    let credit = savings.buckets.get(bucket).map_or(0, OfBucket::credit);
    u64::try_from(credit).unwrap_or(0)
}

pub fn to_i64(amount: u64) -> i64 {
    i64::try_from(amount).unwrap_or(i64::MAX)
}
