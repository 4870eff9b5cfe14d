//! Assigns IDs to new versions. In a versioned bucket, an ID contains a time and is greater than that of every
//! version that the key has or had here, so all regions see the same causal order.

use crate::command::Target;
use crate::id::order::CLOCK_MAX;
use crate::id::{BucketId, VersionId};
use crate::row::replication::SharedBucket;
use crate::row::{ShardBucket, Versioning};
use crate::state::cause::Cause;
use crate::state::context::Context;
use crate::state::{key, rows, shard, upgrade, version};

/// The id of the version that this command writes.
pub(crate) fn next_id(
    context: &mut Context<'_>,
    bucket: &ShardBucket,
    target: &Target,
) -> VersionId {
    let Some(shared) = bucket.shared else { return unreplicated_id(context, bucket, target) };
    if matches!(context.cause, Some(Cause::Lifecycle))
        && let Some(hidden) = version::head(context.tables, target.bucket, &target.key)
    {
        return hidden.id.of_expiry();
    }
    if shared.latest < context.now && context.now < CLOCK_MAX {
        return context.writer().id_after(None);
    }
    let removed = rows::get(context.tables, &key::removed_ahead(target.bucket, &target.key));
    let newest = version::newest_id(context.tables, target.bucket, &target.key).max(removed);
    let id = context.writer().id_after(newest);
    note_seen(context, target.bucket, id);
    id
}

/// A versioned bucket can receive older replicas at any time, for example in a rebuilt region.
/// Its own writes need a time to sort above those.
fn unreplicated_id(context: &mut Context<'_>, bucket: &ShardBucket, target: &Target) -> VersionId {
    if bucket.versioning == Versioning::Off || !upgrade::is_complete(context.tables) {
        return context.version_id();
    }

    let may_be_first = !bucket.has_only_timed_ids && bucket.objects == 0;
    if may_be_first && !shard::has_versions(context.tables, target.bucket) {
        version::update_counters(context, target.bucket, |row| row.has_only_timed_ids = true);
    }

    // Until the clock reaches its limit, the time alone orders the versions of one shard.
    if context.now < CLOCK_MAX {
        return context.writer().id_after(None);
    }
    context.writer().id_after(version::newest_id(context.tables, target.bucket, &target.key))
}

/// From now on, the bucket's version IDs are ordered across regions.
pub(crate) fn share(context: &mut Context<'_>, bucket: BucketId) {
    let row: Option<ShardBucket> = rows::get(context.tables, &key::shard_bucket(bucket));
    let Some(row) = row.filter(|row| row.shared.is_none()) else { return };
    let had_versions = !row.has_only_timed_ids && shard::has_versions(context.tables, bucket);
    let shared = Some(SharedBucket { had_versions, ..SharedBucket::default() });
    rows::put(context.tables, key::shard_bucket(bucket), &ShardBucket { shared, ..row });
}

/// Records an ID whose time is not behind the shard's clock, so that later writes sort after it.
pub(crate) fn note_seen(context: &mut Context<'_>, bucket: BucketId, id: VersionId) {
    let Some(time) = id.time().filter(|time| *time >= context.now.min(CLOCK_MAX)) else { return };
    change_shared(context, bucket, |shared| shared.latest = shared.latest.max(time));
}

pub(crate) fn change_shared(
    context: &mut Context<'_>,
    bucket: BucketId,
    change: impl FnOnce(&mut SharedBucket),
) {
    version::update_counters(context, bucket, |row| {
        if let Some(shared) = &mut row.shared {
            change(shared);
        }
    });
}
