//! The ownership marker: a file in a source bucket that names the cluster that is migrating the bucket. It
//! keeps other clusters from claiming the bucket, and superseded copies of this cluster from deleting there.

use http::{Method, StatusCode};
use serde::{Deserialize, Serialize};
use vaultaire_proto::row::ClusterRow;
use vaultaire_proto::row::migration::MigrationTerms;
use vaultaire_proto::{BucketId, ETag};

use super::refusal::SourceError;
use super::tags::{Original, found};
use super::writes::Expected;
use super::{Payload, SourceClient, SourceRequest};

pub const KEY: &str = ".vaultaire/origin.json";

const FORMAT: u32 = 1;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnershipMarker {
    format: u32,
    pub cluster: String,
    bucket: u64,
    generation: u32,
    #[serde(rename = "survivor")]
    recovered_node: Option<u64>,
}

impl OwnershipMarker {
    pub fn new(cluster: &ClusterRow, bucket: BucketId) -> Self {
        Self {
            format: FORMAT,
            cluster: cluster.cluster.to_string(),
            bucket: bucket.0,
            generation: cluster.generation,
            recovered_node: cluster.recovered_node.map(|node| node.0),
        }
    }

    /// A file that cannot be parsed counts as another cluster's marker.
    pub async fn read(client: &SourceClient) -> Result<Option<Self>, SourceError> {
        Ok(found(client.read(KEY, &[]).await)?
            .map(|text| serde_json::from_slice(&text).unwrap_or_default()))
    }

    /// Whether this marker equals `former`, or is the same cluster's after a recovery.
    pub fn succeeds(&self, former: &Self) -> bool {
        let is_same_bucket = (&self.cluster, self.bucket) == (&former.cluster, former.bucket);
        self == former || is_same_bucket && self.generation > former.generation
    }

    /// Writes the marker, and uses it to test which conditions the store honours. `None`: another cluster owns it.
    pub async fn claim(
        &self,
        client: &SourceClient,
    ) -> Result<Option<MigrationTerms>, SourceError> {
        // If two clusters claim the bucket at once, the conditional write lets only one succeed.
        if Self::read(client).await?.is_none() {
            is_refused(self.write(client, Expected::Nothing).await)?;
        }
        if Self::read(client).await?.is_some_and(|former| !self.succeeds(&former)) {
            return Ok(None);
        }
        let other = Expected::Object(ETag::whole([0; 16]));
        let checks_writes = is_refused(self.write(client, Expected::Nothing).await)?
            && is_refused(self.write(client, other).await)?;
        self.write(client, Expected::Anything).await?;
        let checks_deletions = is_refused(delete(client, other).await)?;
        if !checks_deletions {
            self.write(client, Expected::Anything).await?;
        }
        Ok(Some(MigrationTerms { checks_writes, checks_deletions, ..MigrationTerms::default() }))
    }

    /// Deletes the marker, unless it belongs to another cluster.
    pub async fn remove(&self, client: &SourceClient) -> Result<(), SourceError> {
        match Self::read(client).await?.is_some_and(|found| self.succeeds(&found)) {
            true => delete(client, Expected::Anything).await,
            false => Ok(()),
        }
    }

    async fn write(&self, client: &SourceClient, expected: Expected) -> Result<(), SourceError> {
        let payload = Payload::Document(serde_json::to_vec(self).unwrap_or_default().into());
        let request = SourceRequest { payload, ..file(client).request(Method::PUT, None) };
        client.send_idempotent(expected.added_to(request)?).await.map(drop)
    }
}

async fn delete(client: &SourceClient, expected: Expected) -> Result<(), SourceError> {
    let request = expected.added_to(file(client).request(Method::DELETE, None))?;
    found(client.send_idempotent(request).await).map(drop)
}

fn file(client: &SourceClient) -> Original<'_> {
    Original { client, key: KEY, version: None }
}

/// Whether a request failed its precondition. Other stores ignore conditions, or reject them as unsupported.
fn is_refused(outcome: Result<(), SourceError>) -> Result<bool, SourceError> {
    match outcome {
        Err(error) if error.has_status(StatusCode::PRECONDITION_FAILED) => Ok(true),
        Err(error)
            if error.has_status(StatusCode::NOT_IMPLEMENTED)
                || error.has_status(StatusCode::BAD_REQUEST) =>
        {
            Ok(false)
        }
        outcome => outcome.map(|()| false),
    }
}
