//! Finds the versions that a former site would bring back by joining again. A deletion is remembered only for a limited
//! time, after which the version looks like one that the other sites have never received.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::{ListedVersion, queries};
use vaultaire_proto::command::shard_of;
use vaultaire_proto::object::VersionEntry;
use vaultaire_proto::object::replication_status::ReplicationStatus;
use vaultaire_proto::object::selector::VersionSelector;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::tombstone::RETENTION_MS;
use vaultaire_proto::site::call::{DatedVersion, SiteAnswer, SiteRequest};
use vaultaire_proto::{CatalogError, ObjectKey};

use super::listing::{self, LOOKUPS_AT_ONCE, PAGE};
use crate::regions::ReplicationContext;
use crate::regions::listing::LocalListing;
use crate::sites::client::{SiteClient, SiteError};
use crate::sites::entries::FRESH;

const ANSWER_MAX: Duration = Duration::from_secs(30);

/// A tombstone that expires within this time may be gone before the join sends it.
const JOIN_MS_MAX: u64 = 24 * 60 * 60 * 1000;

/// Some keys whose old, replicated versions this cluster has, and of which no site has a trace.
pub async fn find(
    ctx: &ReplicationContext,
    name: &str,
    clients: &[(String, SiteClient)],
) -> Result<BTreeSet<ObjectKey>, Error> {
    let bucket = listing::find(ctx, name).await?.filter(|row| row.rules.has_site_replicas);
    let Some(bucket) = bucket else { return Ok(BTreeSet::new()) };

    let now = ctx.proposer.clock().now();
    let may_be_forgotten = |listed: &&ListedVersion| {
        let entry = &listed.entry;
        matches!(entry, VersionEntry::Object(_))
            && matches!(
                entry.replication(),
                ReplicationStatus::Completed | ReplicationStatus::Replica
            )
            && now.since_ms(entry.modified()) > RETENTION_MS
    };

    let listing = LocalListing { catalog: ctx.proposer.catalog(), bucket: bucket.id, reader: None };
    let mut after = None;
    loop {
        let page = listing.versions("", after, PAGE).await?;
        let dated = page.versions.iter().filter(may_be_forgotten).map(|listed| DatedVersion {
            key: listed.key.clone(),
            id: listed.entry.id(),
            modified: listed.entry.modified(),
        });

        let mut unknown = Vec::from_iter(dated);
        for (site, client) in clients {
            unknown = unknown_at(client, name, unknown).await.map_err(|error| {
                Error::Unmet(format!("nothing was changed: site {site} {error}"))
            })?;
        }

        after = page.next();
        if after.is_none() || !unknown.is_empty() {
            return Ok(unknown.into_iter().map(|version| version.key).collect());
        }
    }
}

async fn unknown_at(
    client: &SiteClient,
    bucket: &str,
    versions: Vec<DatedVersion>,
) -> Result<Vec<DatedVersion>, SiteError> {
    if versions.is_empty() {
        return Ok(versions);
    }

    let request = SiteRequest::Unknown { bucket: bucket.to_owned(), versions };
    match client.ask(request, ANSWER_MAX).await? {
        SiteAnswer::Listed { versions, .. } => Ok(versions),
        _ => Err(SiteError::unexpected()),
    }
}

/// Answers `SiteRequest::Unknown`.
pub async fn answer(
    ctx: &ReplicationContext,
    name: &str,
    mut versions: Vec<DatedVersion>,
) -> Result<SiteAnswer, Error> {
    if versions.len() > PAGE {
        return Err(Error::Usage("the call names too many versions".to_owned()));
    }

    if let Some(bucket) = &listing::find(ctx, name).await? {
        let lookups = stream::iter(versions).map(|version| async move {
            let is_known = is_known(ctx, bucket, &version).await?;
            Ok::<_, Error>((!is_known).then_some(version))
        });
        let found: Vec<_> = lookups.buffered(LOOKUPS_AT_ONCE).try_collect().await?;
        versions = found.into_iter().flatten().collect();
    }
    Ok(SiteAnswer::Listed { versions, has_more: false, has_unordered_versions: false })
}

async fn is_known(
    ctx: &ReplicationContext,
    bucket: &Bucket,
    DatedVersion { key, id, .. }: &DatedVersion,
) -> Result<bool, CatalogError> {
    let catalog = ctx.proposer.catalog();

    for selector in [VersionSelector::Id(*id), VersionSelector::Null] {
        let entry =
            queries::version_without_parts(catalog, FRESH, bucket.id, key.clone(), Some(selector));
        if entry.await?.is_some_and(|entry| entry.id() == *id) {
            return Ok(true);
        }
    }

    let shard = shard_of(bucket.id, key, catalog.cluster().shards);
    let tombstone = queries::tombstone(catalog, FRESH, shard, bucket.id, key.clone(), *id).await?;

    let joined_by = ctx.proposer.clock().now().plus_ms(JOIN_MS_MAX);
    Ok(tombstone.is_some_and(|row| row.expires_at > joined_by))
}
