//! Lists and changes the versions of a mirrored bucket (one in which all deletions replicate between sites), or of its
//! recovery area, which holds its deleted versions.

use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::{ListVersions, ListedVersion, queries};
use vaultaire_proto::command::replication::{ChangeMirror, MirrorChange};
use vaultaire_proto::command::{Target, shard_of};
use vaultaire_proto::row::Bucket;
use vaultaire_proto::site::digest::Position;
use vaultaire_proto::{BucketId, ObjectKey, Operation, Rejection, Response};

use crate::regions::listing::LocalListing;
use crate::sites::entries::FRESH;

const COMMITS_AT_ONCE: usize = 32;
const ATTEMPTS_MAX: u32 = 20;
const RETRY_PAUSE: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub struct VersionPage {
    pub versions: Vec<ListedVersion>,
    /// None: this is the last page.
    pub next: Option<Position>,
}

pub async fn page(
    proposer: &Proposer,
    bucket: BucketId,
    prefix: &str,
    after: Option<Position>,
) -> Result<VersionPage, Error> {
    let listing = LocalListing { catalog: proposer.catalog(), bucket, reader: None };
    let page = listing.versions(prefix, after, queries::PAGE).await?;

    Ok(VersionPage { next: page.next(), versions: page.versions })
}

pub async fn exist(proposer: &Proposer, bucket: BucketId) -> Result<bool, Error> {
    let list = ListVersions { bucket, limit: 1, ..ListVersions::default() };

    Ok(!queries::list_versions(proposer.catalog(), FRESH, list).await?.items.is_empty())
}

/// Commits all changes, and returns the rejections.
pub async fn change(
    proposer: &Proposer,
    bucket: &Bucket,
    changes: Vec<(ObjectKey, MirrorChange)>,
) -> Result<Vec<Rejection>, Error> {
    let commits = stream::iter(changes).map(|(key, change)| commit(proposer, bucket, key, change));
    let responses: Vec<Response> = commits.buffer_unordered(COMMITS_AT_ONCE).try_collect().await?;

    let rejections = responses.into_iter().filter_map(|response| match response {
        Response::Rejected(rejection) => Some(rejection),
        _ => None,
    });
    Ok(rejections.collect())
}

/// Commits a change, and retries it if it collides with a change of the bucket's settings, such as the end of a write
/// block.
async fn commit(
    proposer: &Proposer,
    bucket: &Bucket,
    key: ObjectKey,
    change: MirrorChange,
) -> Result<Response, Error> {
    let catalog = proposer.catalog();
    let shard = shard_of(bucket.id, &key, catalog.cluster().shards);
    let mut target = Target { bucket: bucket.id, bucket_generation: bucket.generation, key };
    let mut attempts = 1;

    loop {
        let command = ChangeMirror { target: target.clone(), change };
        let response = proposer.commit(shard, Operation::ChangeMirror(command)).await?;
        let is_outdated =
            matches!(response, Response::Rejected(Rejection::StaleConfig | Rejection::ConfigAhead));
        if !is_outdated || attempts == ATTEMPTS_MAX {
            return Ok(response);
        }

        attempts += 1;
        tokio::time::sleep(RETRY_PAUSE).await;
        match queries::bucket_by_id(catalog, FRESH, bucket.id).await? {
            Some(current) if current.phase == bucket.phase => {
                target.bucket_generation = current.generation
            }
            Some(_) | None => return Ok(response),
        }
    }
}
