//! Detects whether the destination bucket at a third-party S3 service was deleted and re-created.
//!
//! The ID of such a bucket is derived from its `CreationDate`, and a new ID makes the shard replicate every version
//! again. But AWS also changes that date when the bucket's policy or lifecycle rules are edited, so a new date is only
//! a hint. The bucket is the same if it holds a replica from this shard that is older than both the new date and the
//! last progress report that confirmed the recorded ID. A later replica may have been written to a new bucket. A
//! replica from another shard proves nothing: that shard may have noticed a new bucket earlier, and filled it. Without
//! proof, the bucket is filled again.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::shard_of;
use vaultaire_proto::row::link::Link;
use vaultaire_proto::{BucketId, Catalog, Consistency, GroupId, LinkId, TimeMs};
use vaultaire_storage::region::RegionError;
use vaultaire_storage::region::foreign::ForeignStore;
use vaultaire_storage::region::foreign::description::Standing;

/// The most objects that are checked with HEAD.
const CANDIDATES_MAX: usize = 8;

#[derive(Debug, Default)]
pub struct Destinations {
    /// For each link, the id that it has recorded, and a later id of the same bucket.
    same: Mutex<BTreeMap<(BucketId, LinkId), (BucketId, BucketId)>>,
}

impl Destinations {
    /// The ID to record for a link's destination, which has just reported the ID `seen`. `confirmed` is the time of the
    /// previous progress report.
    pub async fn id(
        &self,
        (catalog, shard): (&dyn Catalog, GroupId),
        store: &ForeignStore,
        link: &Link,
        seen: BucketId,
        confirmed: TimeMs,
    ) -> Result<BucketId, Error> {
        // The id 0 means that there is no such bucket.
        let recorded = link.destination_id.filter(|id| id.0 != 0 && seen.0 != 0 && *id != seen);
        let Some(recorded) = recorded else { return Ok(seen) };

        let name = (link.bucket, link.id);
        let is_known = self.same.lock().get(&name) == Some(&(recorded, seen));
        if !is_known && !has_older_replica(catalog, shard, store, link, confirmed).await? {
            return Ok(seen);
        }

        self.same.lock().insert(name, (recorded, seen));
        Ok(recorded)
    }
}

async fn has_older_replica(
    catalog: &dyn Catalog,
    shard: GroupId,
    store: &ForeignStore,
    link: &Link,
    confirmed: TimeMs,
) -> Result<bool, Error> {
    let failed = |error: RegionError| Error::Unmet(format!("{} {error}", link.remote));
    let stale = Consistency::Stale;

    let rules = queries::bucket_extras(catalog, stale, link.bucket).await?.replication.rules;
    let rule = rules.into_iter().find(|rule| rule.link() == link.id);
    let prefix = rule.and_then(|rule| rule.filter.prefix).unwrap_or_default();

    let mut keys = store
        .keys_older_than_bucket(&link.destination, &prefix, confirmed)
        .await
        .map_err(failed)?;
    keys.retain(|key| shard_of(link.bucket, key, catalog.cluster().shards) == shard);

    let mut asked = 0;
    for key in keys {
        let entry = queries::version_without_parts(catalog, stale, link.bucket, key.clone(), None);
        let Some(entry) = entry.await? else { continue };

        match async { store.key(&link.destination, &key).await?.head().await }.await {
            Ok(Some(far)) if Standing::of(Some(&far), &entry) == Standing::Same => return Ok(true),
            Ok(_) | Err(RegionError::Refused { .. }) => asked += 1,
            Err(error) => return Err(failed(error)),
        }
        if asked == CANDIDATES_MAX {
            break;
        }
    }

    Ok(false)
}
