//! Runs the tiering plans of a night, for the cluster's own buckets and for each adopted one, and combines their
//! savings into one report (the ledger).

use vaultaire_cluster::error::Error;
use vaultaire_data::accesses::digests;
use vaultaire_data::pricing::gather;
use vaultaire_learner::live::savings::Savings;
use vaultaire_proto::prices::calendar::DAY_S;
use vaultaire_proto::{Consistency, TimeMs};

use crate::learning::adopted::ledger::AdoptionLedger;
use crate::learning::adopted::night::AdoptedNight;
use crate::learning::adopted::{journal, store_log};
use crate::learning::nightly::NightlyPlan;
use crate::learning::planner::{PlanOptions, Planner};

impl Planner {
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

    /// Computes and carries out the plans. `now` is the cluster's time. Midnights are by the access log's clock, which
    /// skips ahead in the demo.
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
                // A provider's log arrives hours late, and a day without its reads would mislead the forecasts.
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
}
