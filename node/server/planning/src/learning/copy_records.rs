//! Stores, in the internal bucket, how many copies the objects of each tiered bucket had on past days. Plans price past
//! days with these numbers, so that a change of the replication factor does not alter past savings.

use std::collections::BTreeMap;

use vaultaire_cluster::error::Error;
use vaultaire_data::accesses::objects::{InternalBucket, json};
use vaultaire_data::pricing::gather;
use vaultaire_learner::live::copies::{Copies, CopyHistory};
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::{BucketId, Consistency};

const NAME: &str = "learner/copies.json";

/// By the ID of the bucket.
#[derive(Debug, Default)]
pub struct CopyRecords(BTreeMap<u64, CopyHistory>);

impl CopyRecords {
    /// A bucket keeps its record while its tiering is off.
    pub async fn read(objects: &InternalBucket) -> Result<Self, Error> {
        let Some(bytes) = objects.get_derived(NAME).await? else { return Ok(Self::default()) };
        let stored: BTreeMap<u64, CopyHistory> =
            serde_json::from_slice(&bytes).unwrap_or_else(|error| {
                tracing::warn!(%error, "past days are priced with the present number of copies");
                BTreeMap::new()
            });

        let catalog = objects.proposer.catalog();
        let mut kept = BTreeMap::new();
        for (id, history) in stored {
            let row =
                queries::bucket_by_id(catalog, Consistency::Linearizable, BucketId(id)).await?;
            if row.is_some_and(|row| gather::exists(&row)) {
                kept.insert(id, history);
            }
        }
        Ok(Self(kept))
    }

    /// Sets the copies of a bucket from `day` on, and returns its whole history.
    pub fn record(
        &mut self,
        bucket: BucketId,
        day: u64,
        copies: &Copies,
        hot: &str,
    ) -> CopyHistory {
        let history = self.0.entry(bucket.0).or_default();
        history.record(day, copies, hot);
        history.clone()
    }

    pub async fn store(&self, objects: &InternalBucket, internal: &Bucket) -> Result<(), Error> {
        objects.put(internal, NAME, json(&self.0)?).await
    }
}
