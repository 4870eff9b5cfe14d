//! Reads the catalog rows of switchovers (planned moves of clients to another region), and propagates changes of their
//! write blocks to the shards.

use futures::{StreamExt, TryStreamExt, stream};
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_data::buckets;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::level::SWITCHOVER_LEVEL;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::switchover::Switchover;
use vaultaire_proto::settle::settle_bucket;
use vaultaire_proto::{BucketId, Consistency};

/// Concurrent changes share their syncs, which shortens the write block of a site with many buckets.
const SETTLED_AT_ONCE: usize = 32;

pub async fn all(proposer: &Proposer, consistency: Consistency) -> Result<Vec<Switchover>, Error> {
    let catalog = proposer.catalog();
    if queries::cluster_status(catalog, consistency).await?.command_level < SWITCHOVER_LEVEL {
        return Ok(Vec::new());
    }
    Ok(queries::switchovers(catalog, consistency).await?)
}

/// The last switchover of a bucket, or of the whole site.
pub async fn find(
    proposer: &Proposer,
    consistency: Consistency,
    bucket: Option<BucketId>,
) -> Result<Option<Switchover>, Error> {
    Ok(all(proposer, consistency).await?.into_iter().find(|row| row.bucket == bucket))
}

/// The switchover that has moved this site's clients away, while it blocks their writes.
pub async fn holding_site(
    proposer: &Proposer,
    consistency: Consistency,
) -> Result<Option<Switchover>, Error> {
    let now = proposer.clock().now();
    Ok(find(proposer, consistency, None).await?.filter(|row| row.held_until > Some(now)))
}

pub async fn settle_buckets(proposer: &Proposer) -> Result<(), Error> {
    settle(proposer, buckets::all(proposer).await?).await.map(drop)
}

/// Propagates bucket rows to all shards, and returns whether all have applied them. The shards then commit no write
/// that was admitted under an older row.
pub async fn settle(proposer: &Proposer, rows: Vec<Bucket>) -> Result<bool, Error> {
    let pushes = stream::iter(rows).map(|row| settle_bucket(proposer.catalog(), row));
    let pushed: Vec<Bucket> = pushes.buffer_unordered(SETTLED_AT_ONCE).try_collect().await?;
    Ok(pushed.iter().all(|row| row.settled))
}
