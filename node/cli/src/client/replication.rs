//! Finds the other regions that replicate into a destination bucket.

use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::names::BUCKETS;

use crate::client::Client;

pub async fn ask(
    client: &Client,
    bucket: Option<&str>,
) -> Result<admin::GetReplicationStatusResponse, Error> {
    let bucket = bucket.map(|name| format!("{BUCKETS}{name}")).unwrap_or_default();
    client.call(admin::GetReplicationStatusRequest { bucket }).await
}

/// The regions besides the destination that replicate to a bucket. Their writes are not forwarded.
pub async fn other_sources(
    client: &Client,
    bucket: &str,
    to: Option<&str>,
) -> Result<Vec<String>, Error> {
    let admin::GetReplicationStatusResponse { links, received, .. } =
        ask(client, Some(bucket)).await?;
    let destinations = links.iter().filter(|link| to.is_none_or(|to| link.remote == to));

    let is_other = |sender: &String| destinations.clone().any(|link| link.remote != *sender);
    Ok(received.into_iter().map(|recovery_point| recovery_point.sender).filter(is_other).collect())
}
