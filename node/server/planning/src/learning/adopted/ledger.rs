//! The ledger of an adopted bucket: the results of its tiering plans, and the cost of the cluster's own requests to the
//! source bucket. It is one object in the internal bucket, next to the bucket's tag journal, model and move records.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use vaultaire_cluster::error::Error;
use vaultaire_data::accesses::objects::json;
use vaultaire_learner::digest::adopted::Holdback;
use vaultaire_learner::live::savings::Savings;
use vaultaire_proto::BucketId;

use crate::learning::planner::Planner;

const NAME: &str = "ledger.json";

/// Money is in nano-dollars. Times are by the access log's clock.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct AdoptionLedger {
    /// The midnight of the last plan, even if that plan failed.
    pub tried_s: u64,
    /// The problems of that plan, each with the operator's next step.
    pub problems: Vec<String>,
    /// The savings of the last completed plan.
    pub savings: Option<Savings>,
    pub census: Census,
    /// When the inventory was made, and its cost.
    pub listed_s: u64,
    pub listing_cost: i64,
    /// The folder of the S3 Inventory configuration that was read. Empty: the bucket was listed.
    pub inventory_folder: String,
    /// The cost per night of reading the provider's access log, and of the transfer to the nodes in the last 30 days.
    pub log_cost: i64,
    pub transfer_month: i64,
    /// The share of reads that bypassed the cluster, in the last 30 days of the provider's access log.
    pub direct_share: Option<f64>,
    /// The cost of the cluster's own requests and tags, by day since 1970.
    pub spent: BTreeMap<u64, i64>,
}

/// The totals of one pass over the inventory and the tag journal.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Census {
    pub objects: u64,
    pub size_bytes: u64,
    pub staying: BTreeMap<Holdback, u64>,
    /// Objects that are in a class to which the cluster has moved them.
    pub moved: BTreeMap<String, u64>,
    pub risked: i64,
    /// Keys that divide the next listing into ranges.
    pub cuts: Vec<String>,
}

/// The key prefix of all planning state of a bucket in the internal bucket.
pub fn folder(bucket: BucketId) -> String {
    format!("adopted/{}/", bucket.0)
}

impl AdoptionLedger {
    /// Returns an empty ledger if the stored one is lost, or has a format that this release cannot read.
    pub async fn read(planner: &Planner, bucket: BucketId) -> Result<Self, Error> {
        let bytes = planner.read(&(folder(bucket) + NAME)).await?.unwrap_or_default();
        Ok(serde_json::from_slice(&bytes).unwrap_or_default())
    }

    pub async fn store(&self, planner: &Planner, bucket: BucketId) -> Result<(), Error> {
        let internal = planner.objects.make_bucket().await?;
        planner.objects.put(&internal, &(folder(bucket) + NAME), json(self)?).await
    }

    pub fn open_tags(&self) -> u64 {
        self.census.staying.get(&Holdback::Tagged).copied().unwrap_or(0)
    }
}

/// Deletes all planning state of a bucket.
pub async fn forget(planner: &Planner, bucket: BucketId) -> Result<(), Error> {
    let Some(internal) = planner.objects.bucket().await? else { return Ok(()) };
    for listed in planner.objects.all(&internal, &folder(bucket)).await? {
        planner.objects.delete(&internal, &listed.key).await?;
    }
    Ok(())
}
