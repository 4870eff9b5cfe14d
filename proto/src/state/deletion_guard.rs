//! The mass-deletion guard of a replication link (one bucket and one destination). Within one hour, only a limited
//! number of the keys that existed at the start of that hour may be deleted at the destination. Further deletions
//! wait for an operator.
//!
//! A key counts once, and only while it stays deleted. Keys that were created during the hour neither count
//! nor make up for others. Each counted key has a row that expires with the hour, so the limit also bounds
//! the rows. A decision takes a few lookups, however many versions the key has.

use std::ops::Bound;

use crate::id::{BucketId, LinkId, VersionId};
use crate::name::ObjectKey;
use crate::object::VersionEntry;
use crate::object::replication_status::ReplicationStatus;
use crate::object::selector::VersionSelector;
use crate::row::ShardBucket;
use crate::row::link::{Contact, Lane, Link, MarkerGuard};
use crate::row::tombstone::{RETENTION_MS, Removal, Tombstone};
use crate::state::context::Context;
use crate::state::key::{self, Prefix};
use crate::state::{rows, tombstone, upgrade, version};
use crate::tables::{Reader, prefix_end};
use crate::time::TimeMs;

pub(crate) const HOUR_MS: u64 = 60 * 60 * 1000;
/// A pass over existing versions counts the deletions of this period. The guard would have admitted older ones.
pub(crate) const LOOKBACK_MS: u64 = 24 * HOUR_MS;
/// This many objects of a bucket may be deleted within an hour, however small the bucket is.
const DELETIONS_MIN: u64 = 1000;
/// Keys are not spread evenly, so each shard gets a quarter more than its share of these, and this many.
const DELETIONS_SLACK: u64 = 30;
/// The allowance while the guard is suspended or switched off.
const UNLIMITED: u64 = u64::MAX;

/// Chooses the queue for a change that deletes a key at the destination. Call it before a marker gets its row.
pub(crate) fn admit(context: &mut Context<'_>, link: &mut Link, key: &ObjectKey) -> Lane {
    admit_if(context, link, key, key::guarded_key, |context, link| {
        existed_at(context, link, key, start_of_hour(link))
    })
}

/// Whether a deletion that a pass has found must wait for an operator. Versions do not record which
/// destinations have them, so a recent deletion counts even if another rule may have sent it.
pub(crate) fn holds_repeated(
    context: &mut Context<'_>,
    link: &mut Link,
    key: &ObjectKey,
    is_unsent: bool,
) -> bool {
    let lane = admit_if(context, link, key, key::guarded_key, |context, link| {
        let earlier = TimeMs(context.now.0.saturating_sub(LOOKBACK_MS));
        existed_at(context, link, key, earlier)
            || is_unsent && existed_at(context, link, key, start_of_hour(link))
    });
    lane == Lane::Held
}

/// The lane for the deletion of a data version in a mirrored bucket. It counts apart from the key's delete
/// marker, because no later write makes up for it.
pub(crate) fn admit_erasure(
    context: &mut Context<'_>,
    link: &mut Link,
    key: &ObjectKey,
    version: VersionId,
) -> Lane {
    admit_if(context, link, key, key::guarded_erasure, |context, link| {
        version.time().is_none_or(|time| time <= start_of_hour(link) || time > context.now)
    })
}

fn start_of_hour(link: &Link) -> TimeMs {
    TimeMs(link.deletion_guard.ends_at.0.saturating_sub(HOUR_MS))
}

fn admit_if(
    context: &mut Context<'_>,
    link: &mut Link,
    key: &ObjectKey,
    row_key_of: fn(BucketId, LinkId, TimeMs, &ObjectKey) -> Vec<u8>,
    counts: impl FnOnce(&Context<'_>, &Link) -> bool,
) -> Lane {
    if link.deletion_guard.ends_at <= context.now {
        let contact: Option<Contact> = rows::get(context.tables, &key::contact(&link.remote));
        let percent = contact.map_or(0, |contact| contact.guard_percent);
        let bucket: Option<ShardBucket> =
            rows::get(context.tables, &key::shard_bucket(link.bucket));
        let left = allowance(context, bucket.map_or(0, |bucket| bucket.objects), percent);
        link.deletion_guard = MarkerGuard { ends_at: context.now.plus_ms(HOUR_MS), left };
    }

    // Nodes of an older release count every marker, and all replicas of a shard must decide alike.
    if !upgrade::is_complete(context.tables) {
        return spend(link);
    }

    let row_key = row_key_of(link.bucket, link.id, link.deletion_guard.ends_at, key);
    let is_free = link.deletion_guard.left == UNLIMITED
        || context.tables.get(&row_key).is_some()
        || !counts(context, link);
    if is_free {
        return Lane::New;
    }

    let lane = spend(link);
    if lane == Lane::New {
        context.tables.put(key::expiry(link.deletion_guard.ends_at, &row_key), Vec::new());
        context.tables.put(row_key, Vec::new());
    }
    lane
}

/// A key that has an object again no longer counts as deleted.
pub(crate) fn note_restored(context: &mut Context<'_>, link: &mut Link, key: &ObjectKey) {
    if link.deletion_guard.ends_at <= context.now {
        return;
    }

    let row_key = key::guarded_key(link.bucket, link.id, link.deletion_guard.ends_at, key);
    if context.tables.get(&row_key).is_some() {
        context.tables.delete(&key::expiry(link.deletion_guard.ends_at, &row_key));
        context.tables.delete(&row_key);
        link.deletion_guard.left = link.deletion_guard.left.saturating_add(1);
    }
}

/// Counts a key again if the write that had restored it was erased before it was sent. If the limit is
/// reached and the key's delete marker is still queued, that marker waits for an operator.
pub(crate) fn note_write_erased(
    context: &mut Context<'_>,
    link: &mut Link,
    key: &ObjectKey,
    erased: VersionId,
) {
    let newest = version::newest(context.tables, link.bucket, key);
    let Some(VersionEntry::DeleteMarker(marker)) = newest.filter(|entry| entry.id() < erased)
    else {
        return;
    };
    let places = rows::unsent::places(context.tables, link.bucket, key, marker.id);
    let queued = places.into_iter().find(|one| one.link == link.id && one.lane == Lane::New);

    if admit(context, link, key) == Lane::Held
        && let Some(place) = queued
        && let Some(row) = rows::unsent::take(context.tables, link, place.lane, place.number)
    {
        rows::unsent::insert(context.tables, link, Lane::Held, &row);
    }
}

/// How many keys of a bucket this shard lets be deleted within an hour.
pub(crate) fn allowance(context: &Context<'_>, objects: u64, percent: u32) -> u64 {
    let share = DELETIONS_MIN.checked_div(context.shards.into()).unwrap_or(DELETIONS_MIN);
    let floor = share.saturating_add(share / 4).saturating_add(DELETIONS_SLACK);
    match percent {
        100.. => UNLIMITED,
        _ => floor.max(objects.saturating_mul(percent.into()) / 100),
    }
}

fn spend(link: &mut Link) -> Lane {
    let Some(left) = link.deletion_guard.left.checked_sub(1) else { return Lane::Held };
    link.deletion_guard.left = left;
    Lane::New
}

/// Whether the destination may have had an object under this key at that time.
fn existed_at(context: &Context<'_>, link: &Link, key: &ObjectKey, start: TimeMs) -> bool {
    // A replica from a clock that is ahead may be of any age.
    let head = version::head(context.tables, link.bucket, key);
    if head.is_some_and(|head| head.modified <= start || head.modified > context.now) {
        return true;
    }

    let last_id = VersionId::last_at(TimeMs(start.0.saturating_sub(1)));
    let entry = newest_until(context.tables, link, key, last_id);
    let removed = tombstone::of_key(context.tables, link.bucket, key, Some(last_id), 1).pop();
    if let Some(removed) =
        removed.filter(|row| Some(row.version) > entry.as_ref().map(VersionEntry::id))
    {
        return !was_deleted_at(&removed, start);
    }

    match entry {
        Some(VersionEntry::Object(_)) => true,
        Some(VersionEntry::DeleteMarker(marker)) => {
            let places = rows::unsent::places(context.tables, link.bucket, key, marker.id);
            let is_held = places.iter().any(|one| one.link == link.id && one.lane == Lane::Held);
            let has_crossed = matches!(
                marker.replication,
                ReplicationStatus::Completed | ReplicationStatus::Replica
            );
            is_held || !has_crossed
        }
        None => false,
    }
}

/// Whether the newest entry of a key, which has been removed since, hid the key at the destination at that time.
/// The destination keeps a data version that is removed here.
fn was_deleted_at(removed: &Tombstone, time: TimeMs) -> bool {
    match removed.removal {
        Removal::Erased | Removal::Expired => false,
        Removal::Purged => true,
        // The guard may have held that marker until it was removed.
        Removal::Cleared => false,
        // A marker that the guard held has never arrived, and cannot be purged.
        Removal::Undeleted => {
            removed.purge_until != TimeMs(0) && removed.expires_at >= time.plus_ms(RETENTION_MS)
        }
    }
}

/// The newest version of a key whose id is at most `last_id`.
fn newest_until(
    reader: &dyn Reader,
    link: &Link,
    key: &ObjectKey,
    last_id: VersionId,
) -> Option<VersionEntry> {
    let from = key::version(link.bucket, key, last_id);
    let end = prefix_end(&key::rows_of_key(Prefix::Version, link.bucket, key.as_str()))?;
    let first = reader.range(Bound::Included(&from), Bound::Excluded(&end)).next();
    let first = first.map(|(row_key, value)| rows::decode::<VersionEntry>(&row_key, &value));

    // The null version has the last row, whatever its age.
    let null = version::find(reader, link.bucket, key, VersionSelector::Null);
    let candidates = first.into_iter().chain(null);
    candidates.filter(|entry| entry.id() <= last_id).max_by_key(VersionEntry::id)
}
