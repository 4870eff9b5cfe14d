//! What the plans of an adopted bucket have found, and what the cluster has cost at its store. It is one object
//! of the internal bucket, beside the bucket's journal, model and records.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use vaultaire_cluster::error::Error;
use vaultaire_data::accesses::objects::json;
use vaultaire_learner::digest::adopted::Holdback;
use vaultaire_learner::live::savings::Savings;
use vaultaire_proto::BucketId;

use crate::learning::planner::Planner;

const NAME: &str = "ledger.json";

/// Money is in nano-dollars, times are those of the log.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct AdoptionLedger {
    /// The midnight of the last plan, also if that has failed.
    pub tried_s: u64,
    /// What went wrong then, each with its next step.
    pub problems: Vec<String>,
    /// Of the last plan that was completed.
    pub savings: Option<Savings>,
    pub census: Census,
    /// When the inventory was made, and what that has cost.
    pub listed_s: u64,
    pub listing_cost: i64,
    /// The folder of the S3 Inventory configuration that was read. Empty: the bucket was listed.
    pub inventory_folder: String,
    /// What reading the store's log costs in a night, and the transfer to the nodes in the last 30 days.
    pub log_cost: i64,
    pub transfer_month: i64,
    /// Of the reads in the last 30 days of the store's log, the share that did not come through the cluster.
    pub direct_share: Option<f64>,
    /// What the cluster's own requests and tags have cost, by day since 1970.
    pub spent: BTreeMap<u64, i64>,
}

/// What one pass over the inventory and the journal has counted.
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

/// The beginning of the names of all that is kept about a bucket.
pub fn folder(bucket: BucketId) -> String {
    format!("adopted/{}/", bucket.0)
}

impl AdoptionLedger {
    /// A ledger that is lost, or of a format that this release cannot read, begins anew.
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

/// Deletes all that is kept about a bucket.
pub async fn forget(planner: &Planner, bucket: BucketId) -> Result<(), Error> {
    let Some(internal) = planner.objects.bucket().await? else { return Ok(()) };
    for listed in planner.objects.all(&internal, &folder(bucket)).await? {
        planner.objects.delete(&internal, &listed.key).await?;
    }
    Ok(())
}
