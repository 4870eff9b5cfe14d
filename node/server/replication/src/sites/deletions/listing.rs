//! Lists the deletions and the current objects of this site's copy of a bucket, so that `deletions` can compare them
//! with another site's before the copies are combined.

use std::collections::BTreeMap;

use futures::{StreamExt, TryStreamExt, stream};
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::{ListedVersion, queries};
use vaultaire_proto::object::VersionEntry;
use vaultaire_proto::object::replication_status::ReplicationStatus;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::link::Lane;
use vaultaire_proto::row::replication::{RULE_PREFIX, ReplicationRule};
use vaultaire_proto::row::tombstone::{Removal, Tombstone};
use vaultaire_proto::site::call::{
    DatedVersion, Deletion, DeletionPosition, SiteAnswer, SiteRequest,
};
use vaultaire_proto::{BucketName, GroupId, LinkId, ObjectKey, VersionId};

use crate::regions::ReplicationContext;
use crate::regions::listing::LocalListing;
use crate::sites::entries::{FRESH, STALE};

/// The rows that one call reads, and so the most keys that it may look up.
pub(super) const PAGE: usize = 2000;
pub(super) const LOOKUPS_AT_ONCE: usize = 32;

/// Answers `SiteRequest::Deletions` and `SiteRequest::Current`.
pub async fn answer(ctx: &ReplicationContext, request: SiteRequest) -> Result<SiteAnswer, Error> {
    match request {
        SiteRequest::Deletions { bucket, from, to } => match find(ctx, &bucket).await? {
            None => Ok(SiteAnswer::Deleted { deletions: Vec::new(), next: None }),
            Some(bucket) if from.shard == GroupId::CONTROL => {
                markers(ctx, &bucket, from, &to).await
            }
            Some(bucket) => tombstones(ctx, &bucket, from).await,
        },
        SiteRequest::Current { bucket, keys } if keys.len() <= PAGE => {
            let Some(bucket) = find(ctx, &bucket).await? else {
                return Ok(SiteAnswer::Current { objects: Vec::new(), has_objects: false });
            };

            let objects = current_objects(ctx, &bucket, keys).await?;
            Ok(SiteAnswer::Current { objects, has_objects: has_objects(ctx, &bucket).await? })
        }
        _ => Err(Error::Usage("the call is not a valid comparison of deletions".to_owned())),
    }
}

/// Adopted buckets do not replicate.
pub(super) async fn find(ctx: &ReplicationContext, name: &str) -> Result<Option<Bucket>, Error> {
    let name =
        BucketName::parse_stored(name).map_err(|invalid| Error::Usage(invalid.to_string()))?;
    let row = queries::bucket(ctx.proposer.catalog(), FRESH, name).await?;

    Ok(row.filter(|row| row.rules.adoption.is_none()))
}

async fn has_objects(ctx: &ReplicationContext, bucket: &Bucket) -> Result<bool, Error> {
    for shard in ctx.proposer.shards() {
        let row = queries::shard_bucket(ctx.proposer.catalog(), FRESH, shard, bucket.id).await?;
        if row.is_some_and(|row| row.objects > 0) {
            return Ok(true);
        }
    }
    Ok(false)
}

async fn current_objects(
    ctx: &ReplicationContext,
    bucket: &Bucket,
    keys: Vec<ObjectKey>,
) -> Result<Vec<DatedVersion>, Error> {
    let catalog = ctx.proposer.catalog();
    let bucket = bucket.id;
    let lookups = stream::iter(keys).map(|key| async move {
        let entry = queries::version_without_parts(catalog, FRESH, bucket, key.clone(), None);
        let object = entry.await?.filter(|entry| matches!(entry, VersionEntry::Object(_)));
        let dated = object.map(|one| DatedVersion { key, id: one.id(), modified: one.modified() });
        Ok::<_, Error>(dated)
    });

    let found: Vec<_> = lookups.buffered(LOOKUPS_AT_ONCE).try_collect().await?;
    Ok(found.into_iter().flatten().collect())
}

/// A page of the delete markers that would begin to replicate to the site `to`, and become current there.
/// A key that continues from the page before may add a noncurrent marker, which can only cause a refusal.
async fn markers(
    ctx: &ReplicationContext,
    bucket: &Bucket,
    from: DeletionPosition,
    to: &str,
) -> Result<SiteAnswer, Error> {
    let catalog = ctx.proposer.catalog();
    let links = working_links(ctx, bucket, to).await?;

    let listing = LocalListing { catalog, bucket: bucket.id, reader: None };
    let page = listing.versions("", from.after, PAGE).await?;
    let next = match page.next() {
        after @ Some(_) => DeletionPosition { shard: from.shard, after },
        None => DeletionPosition { shard: GroupId(1), after: None },
    };

    let mut deletions = Vec::new();
    let mut decided_key = None;
    for ListedVersion { key, entry, .. } in page.versions {
        let id = entry.id();
        if decided_key.as_ref() == Some(&key) {
            continue;
        }

        let is_marker = matches!(entry, VersionEntry::DeleteMarker(_));
        let is_conflict = if stays_here(&entry) {
            is_marker
        } else {
            decided_key = Some(key.clone());
            is_marker && !is_queued(ctx, bucket, &links, (&key, id)).await?
        };
        if is_conflict {
            deletions.push(Deletion { key, id, is_erasure: false });
        }
    }

    Ok(SiteAnswer::Deleted { deletions, next: Some(next) })
}

/// The replication links that deliver to the copy at the site `to` whether or not the copies are combined. If the
/// bucket has a site replication rule, the other copy was kept after a deletion, and refuses all replicas.
async fn working_links(
    ctx: &ReplicationContext,
    bucket: &Bucket,
    to: &str,
) -> Result<Vec<LinkId>, Error> {
    let extras = queries::bucket_extras(ctx.proposer.catalog(), STALE, bucket.id).await?;
    let mut rules = extras.replication.rules;
    rules.retain(|rule| rule.remote == to && rule.destination == bucket.name && rule.is_enabled);

    if rules.iter().any(|rule| rule.id.starts_with(RULE_PREFIX)) {
        return Ok(Vec::new());
    }
    Ok(rules.iter().map(ReplicationRule::link).collect())
}

/// Whether a marker is about to be sent on one of these links.
async fn is_queued(
    ctx: &ReplicationContext,
    bucket: &Bucket,
    links: &[LinkId],
    (key, id): (&ObjectKey, VersionId),
) -> Result<bool, Error> {
    if links.is_empty() {
        return Ok(false);
    }

    let catalog = ctx.proposer.catalog();
    let places = queries::places_of(catalog, STALE, bucket.id, key.clone(), id).await?;
    Ok(places.iter().any(|place| {
        links.contains(&place.link) && matches!(place.lane, Lane::New | Lane::Existing)
    }))
}

/// Whether no rule sends the entry now: the marker of a lifecycle rule, or an existing version in an archive.
fn stays_here(entry: &VersionEntry) -> bool {
    let is_archived = matches!(entry, VersionEntry::Object(version) if version.archived.is_some());

    entry.replication() == ReplicationStatus::Local
        || is_archived && entry.replication() == ReplicationStatus::Unasked
}

/// A page of one shard's tombstones of keys that have not been written since.
async fn tombstones(
    ctx: &ReplicationContext,
    bucket: &Bucket,
    from: DeletionPosition,
) -> Result<SiteAnswer, Error> {
    let DeletionPosition { shard, after } = from;
    let catalog = ctx.proposer.catalog();
    let rows = queries::tombstones(catalog, FRESH, shard, bucket.id, after, PAGE).await?;

    let next = match rows.last() {
        Some(last) if rows.len() == PAGE => {
            Some(DeletionPosition { shard, after: Some((last.key.clone(), last.version)) })
        }
        Some(_) | None => {
            let following = ctx.proposer.shards().find(|other| *other > shard);
            following.map(|shard| DeletionPosition { shard, after: None })
        }
    };

    let mut deletions = Vec::from_iter(rows.into_iter().filter_map(deletion_of));

    let keys = deletions.iter().map(|deletion| deletion.key.clone()).collect();
    let objects = current_objects(ctx, bucket, keys).await?;
    let current: BTreeMap<_, _> = objects.into_iter().map(|one| (one.key, one.id)).collect();
    deletions.retain(|deletion| current.get(&deletion.key).is_none_or(|id| *id < deletion.id));

    Ok(SiteAnswer::Deleted { deletions, next })
}

fn deletion_of(row: Tombstone) -> Option<Deletion> {
    let is_erasure = match row.removal {
        Removal::Cleared | Removal::Purged => false,
        Removal::Erased | Removal::Expired => true,
        Removal::Undeleted => return None,
    };
    Some(Deletion { key: row.key, id: row.version, is_erasure })
}
