//! Lists and changes the versions of a mirrored bucket, or of its recovery area.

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
    let commits = stream::iter(changes).map(|(key, change)| {
        let shard = shard_of(bucket.id, &key, proposer.catalog().cluster().shards);
        let target = Target { bucket: bucket.id, bucket_generation: bucket.generation, key };
        proposer.commit(shard, Operation::ChangeMirror(ChangeMirror { target, change }))
    });
    let responses: Vec<Response> = commits.buffer_unordered(COMMITS_AT_ONCE).try_collect().await?;

    let rejections = responses.into_iter().filter_map(|response| match response {
        Response::Rejected(rejection) => Some(rejection),
        _ => None,
    });
    Ok(rejections.collect())
}
