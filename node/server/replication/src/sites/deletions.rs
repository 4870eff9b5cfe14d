//! Finds the objects that one site's deletions would affect if the copies of a bucket were combined.
//! Operators empty a copy in order to have it refilled, and its delete markers and tombstones would then
//! empty the other copies instead.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use tokio::time::Instant;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::{ListItem, ListVersions, ListedVersion, queries};
use vaultaire_proto::command::VersionSelector;
use vaultaire_proto::object::VersionEntry;
use vaultaire_proto::object::replication::ReplicationStatus;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::tombstone::{Removal, Tombstone};
use vaultaire_proto::site::call::{
    DatedVersion, Deletion, DeletionPosition, SiteAnswer, SiteRequest,
};
use vaultaire_proto::{BucketName, GroupId, ObjectKey};

use crate::regions::ReplicationContext;
use crate::sites::client::{SiteClient, SiteError};
use crate::sites::entries::{FRESH, STALE};

const ANSWER_MAX: Duration = Duration::from_secs(30);
const DURATION_MAX: Duration = Duration::from_secs(6 * 3600);

/// The rows that one call reads, and so the most keys that it may look up.
const PAGE: usize = 2000;
const LOOKUPS_AT_ONCE: usize = 32;

/// A comparison ends once it has found so many keys.
const FOUND_MAX: usize = 1000;
const NAMED_MAX: usize = 3;

/// One site's copy of a bucket.
#[derive(Clone, Copy)]
pub struct SiteCopy<'a> {
    pub site: &'a str,
    /// None: the copy is this cluster's.
    pub client: Option<&'a SiteClient>,
}

/// Compares the copies of one bucket.
pub struct Comparison<'a> {
    pub ctx: &'a ReplicationContext,
    pub bucket: &'a str,
    /// The option with which the calling command accepts the deletions.
    pub option: &'a str,
}

impl Comparison<'_> {
    /// Why two copies must not be combined without the operator's consent.
    pub async fn conflict(
        &self,
        one: SiteCopy<'_>,
        other: SiteCopy<'_>,
    ) -> Result<Option<String>, Error> {
        for (deleter, holder) in [(one, other), (other, one)] {
            let keys = self.affected_keys(deleter, holder).await.map_err(|why| {
                Error::Unmet(format!(
                    "nothing was changed, because the copies of bucket {} could not be compared: {why}",
                    self.bucket
                ))
            })?;

            if !keys.is_empty() {
                return Ok(Some(self.describe(deleter.site, holder.site, &keys)));
            }
        }
        Ok(None)
    }

    fn describe(&self, deleter: &str, holder: &str, keys: &BTreeSet<ObjectKey>) -> String {
        let Self { bucket, option, .. } = self;
        let at_least = if keys.len() >= FOUND_MAX { "at least " } else { "" };
        let named: Vec<String> =
            keys.iter().take(NAMED_MAX).map(|key| format!("{:?}", key.as_str())).collect();

        format!(
            "site {deleter} has deleted {at_least}{} object(s) of bucket {bucket} that are current at site \
             {holder}, such as {}. Combining the copies would delete these objects at {holder}, or leave \
             them missing at {deleter}. To keep them, upload them again at {holder}, or delete the bucket \
             at {deleter} if you no longer need that copy; to accept the deletions, pass {option}",
            keys.len(),
            named.join(", ")
        )
    }

    /// The keys that `deleter` has deleted, and whose objects are still current at `holder`.
    async fn affected_keys(
        &self,
        deleter: SiteCopy<'_>,
        holder: SiteCopy<'_>,
    ) -> Result<BTreeSet<ObjectKey>, String> {
        let mut found = BTreeSet::new();
        let (_, has_objects) = self.current(holder, Vec::new()).await?;
        let mut next = has_objects.then(DeletionPosition::default);

        let deadline = Instant::now() + DURATION_MAX;
        while let Some(from) = next.take().filter(|_| found.len() < FOUND_MAX) {
            if Instant::now() >= deadline {
                let hours = DURATION_MAX.as_secs() / 3600;
                return Err(format!("the comparison has not ended within {hours} hours"));
            }

            let request = SiteRequest::Deletions {
                bucket: self.bucket.to_owned(),
                from,
                to: holder.site.to_owned(),
            };
            let SiteAnswer::Deleted { deletions, next: following } =
                self.ask(deleter, request).await?
            else {
                return Err(format!("site {} {}", deleter.site, SiteError::unexpected()));
            };
            next = following;
            if deletions.is_empty() {
                continue;
            }

            let keys = deletions.iter().map(|deletion| deletion.key.clone()).collect();
            let (objects, _) = self.current(holder, keys).await?;
            found.extend(affected(deletions, objects));
        }
        Ok(found)
    }

    /// The current objects of these keys, and whether the copy has any object.
    async fn current(
        &self,
        copy: SiteCopy<'_>,
        keys: Vec<ObjectKey>,
    ) -> Result<(Vec<DatedVersion>, bool), String> {
        let request = SiteRequest::Current { bucket: self.bucket.to_owned(), keys };
        let SiteAnswer::Current { objects, has_objects } = self.ask(copy, request).await? else {
            return Err(format!("site {} {}", copy.site, SiteError::unexpected()));
        };
        Ok((objects, has_objects))
    }

    async fn ask(&self, copy: SiteCopy<'_>, request: SiteRequest) -> Result<SiteAnswer, String> {
        let Some(client) = copy.client else {
            return answer(self.ctx, request).await.map_err(|error| error.to_string());
        };
        client.ask(request, ANSWER_MAX).await.map_err(|error| format!("site {} {error}", copy.site))
    }
}

fn affected(deletions: Vec<Deletion>, objects: Vec<DatedVersion>) -> Vec<ObjectKey> {
    let current: BTreeMap<_, _> = objects.into_iter().map(|one| (one.key, one.id)).collect();
    let affects = |deletion: &Deletion| match current.get(&deletion.key) {
        Some(id) if deletion.is_erasure => *id == deletion.id,
        Some(id) => *id < deletion.id,
        None => false,
    };

    deletions.into_iter().filter(affects).map(|deletion| deletion.key).collect()
}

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
async fn find(ctx: &ReplicationContext, name: &str) -> Result<Option<Bucket>, Error> {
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
    let mut rules = queries::bucket_extras(catalog, STALE, bucket.id).await?.replication.rules;
    rules.retain(|rule| rule.remote == to && rule.destination == bucket.name && rule.sends_markers);

    let (key_marker, version_marker) =
        from.after.map(|(key, id)| (key.to_string(), VersionSelector::Id(id))).unzip();
    let list = ListVersions {
        bucket: bucket.id,
        key_marker: key_marker.unwrap_or_default(),
        version_marker,
        limit: PAGE,
        ..ListVersions::default()
    };
    let page = queries::list_versions(catalog, FRESH, list).await?;

    let mut deletions = Vec::new();
    let mut last = None;
    let mut decided_key = None;
    for item in page.items {
        let ListItem::Entry(ListedVersion { key, entry, .. }) = item else { continue };
        last = Some((key.clone(), entry.id()));
        if decided_key.as_ref() == Some(&key) || stays_here(&entry) {
            continue;
        }
        decided_key = Some(key.clone());

        // An existing rule sends such a marker whether or not the copies are combined.
        let is_asked =
            !matches!(entry.replication(), ReplicationStatus::Unasked | ReplicationStatus::Replica);
        let is_sent_anyway = is_asked && rules.iter().any(|rule| rule.selects(&key, &[]));
        if !is_sent_anyway && matches!(entry, VersionEntry::DeleteMarker(_)) {
            deletions.push(Deletion { key, id: entry.id(), is_erasure: false });
        }
    }

    let next = match last {
        Some(last) if page.truncated => DeletionPosition { shard: from.shard, after: Some(last) },
        Some(_) | None => DeletionPosition { shard: GroupId(1), after: None },
    };
    Ok(SiteAnswer::Deleted { deletions, next: Some(next) })
}

/// Sites send neither the markers of lifecycle rules nor existing versions in an archive.
fn stays_here(entry: &VersionEntry) -> bool {
    let is_archived = matches!(entry, VersionEntry::Object(version) if version.archived.is_some());

    entry.replication() == ReplicationStatus::Local
        || is_archived && entry.replication() == ReplicationStatus::Unasked
}

/// A page of one shard's tombstones of keys that have no current object.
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

    let mut deletions: Vec<Deletion> = rows.into_iter().filter_map(deletion_of).collect();
    let keys = deletions.iter().map(|deletion| deletion.key.clone()).collect();
    let objects = current_objects(ctx, bucket, keys).await?;
    let written_again: BTreeSet<ObjectKey> = objects.into_iter().map(|one| one.key).collect();
    deletions.retain(|deletion| !written_again.contains(&deletion.key));

    Ok(SiteAnswer::Deleted { deletions, next })
}

fn deletion_of(row: Tombstone) -> Option<Deletion> {
    let is_erasure = match row.removal {
        Removal::Cleared | Removal::Purged => false,
        Removal::Erased => true,
        // Each site has its own lifecycle rules, so a version that has expired at one site is no conflict.
        Removal::Undeleted | Removal::Expired => return None,
    };
    Some(Deletion { key: row.key, id: row.version, is_erasure })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use vaultaire_proto::{TimeMs, VersionId};

    use super::*;

    #[test]
    fn a_marker_affects_older_objects_and_an_erasure_only_its_own_version() {
        let key = ObjectKey::parse("report").unwrap();
        let id = |at| VersionId::last_at(TimeMs(at));
        let affects = |at, is_erasure| {
            let deletion = Deletion { key: key.clone(), id: id(at), is_erasure };
            let object = DatedVersion { key: key.clone(), id: id(20), modified: TimeMs(20) };
            !affected(vec![deletion], vec![object]).is_empty()
        };

        assert_eq!([10, 30].map(|at| affects(at, false)), [false, true]);
        assert_eq!([10, 20, 30].map(|at| affects(at, true)), [false, true, false]);
    }
}
