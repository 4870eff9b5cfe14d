//! Pending write-backs: the rows that record how the source bucket of a migrating bucket differs from what clients
//! see, and their totals. They are written in the same commit as the change, so no crash can lose a write-back.

use std::ops::Bound;

use crate::command::Target;
use crate::id::BucketId;
use crate::name::ObjectKey;
use crate::object::{Body, Version};
use crate::row::migration::{Fingerprint, OutOfBandWrite, PendingWriteBack};
use crate::row::source_bucket::AdoptionMode;
use crate::row::{ShardBucket, Versioning};
use crate::state::context::Context;
use crate::state::key::{self, Prefix};
use crate::state::{migration_changes, rows, version};
use crate::stored::Stored;
use crate::tables::{Reader, prefix_end};
use crate::time::TimeMs;

pub fn find(reader: &dyn Reader, bucket: BucketId, key: &ObjectKey) -> Option<PendingWriteBack> {
    rows::get(reader, &key::at_source(Prefix::PendingWriteBack, bucket, key.as_str()))
}

pub fn out_of_band_write(
    reader: &dyn Reader,
    bucket: BucketId,
    key: &ObjectKey,
) -> Option<OutOfBandWrite> {
    rows::get(reader, &key::at_source(Prefix::OutOfBandWrite, bucket, key.as_str()))
}

/// Pending write-backs, out-of-band writes or write permits, from a key on.
pub fn page<T: Stored>(
    reader: &dyn Reader,
    (prefix, bucket): (Prefix, BucketId),
    from: &str,
    limit: usize,
) -> Vec<T> {
    let end = prefix_end(&key::rows_of_bucket(prefix, bucket)).unwrap_or_default();
    let found =
        reader.range(Bound::Included(&key::at_source(prefix, bucket, from)), Bound::Excluded(&end));
    found.take(limit).map(|(row_key, value)| rows::decode(&row_key, &value)).collect()
}

/// The pending write-backs whose stale source objects may be deleted at a time, the oldest first.
pub fn due(
    reader: &dyn Reader,
    bucket: BucketId,
    until: TimeMs,
    limit: usize,
) -> Vec<PendingWriteBack> {
    let (first, end) =
        (key::rows_of_bucket(Prefix::StaleObject, bucket), key::stale_object(bucket, until, ""));
    let found = reader.range(Bound::Included(&first), Bound::Excluded(&end));
    found.take(limit).filter_map(|(_, row_key)| rows::get(reader, &row_key)).collect()
}

/// Records that a client has written or deleted a key, which had the object `former`.
pub(crate) fn note_write(
    context: &mut Context<'_>,
    target: &Target,
    row: &ShardBucket,
    former: Option<&Version>,
) {
    if !row.adoption.is_some_and(AdoptionMode::tracks_source) {
        return;
    }
    let Target { bucket, key, .. } = target;
    if row.versioning != Versioning::Off {
        return migration_changes::note_change(context, *bucket, row);
    }

    let stale_object =
        former.and_then(|former| migration_changes::forget_original(context, *bucket, key, former));
    if let Some(stale_object) = stale_object {
        leave(context, *bucket, key, stale_object);
    }
    update(context, *bucket, key, |row| row.is_moved = false);
}

/// Records that the source bucket has an object which no client sees. It stays for `drain_ms`, like garbage.
pub(crate) fn leave(
    context: &mut Context<'_>,
    bucket: BucketId,
    key: &ObjectKey,
    stale_object: Fingerprint,
) {
    let due = context.now.plus_ms(context.settings.drain_ms);
    update(context, bucket, key, |row| {
        (row.stale_object, row.is_moved, row.due) = (Some(stale_object), false, due.max(row.due));
    });
}

/// Changes the pending write-back of a key whose head is up to date. The row is kept only while there is one.
pub(crate) fn update(
    context: &mut Context<'_>,
    bucket: BucketId,
    key: &ObjectKey,
    change: impl FnOnce(&mut PendingWriteBack),
) {
    let mut row = remove(context, bucket, key).unwrap_or_else(|| PendingWriteBack {
        key: key.clone(),
        revision: 0,
        stale_object: None,
        is_moved: false,
        returning: None,
        claim: None,
        due: TimeMs(0),
    });
    change(&mut row);
    row.revision = context.position_number();
    let head = version::head(context.tables, bucket, key);
    if !row.has_remains() && !head.as_ref().is_some_and(needs_write_back) {
        return;
    }
    let row_key = key::at_source(Prefix::PendingWriteBack, bucket, key.as_str());
    if row.has_remains() {
        context.tables.put(key::stale_object(bucket, row.due, key.as_str()), row_key.clone());
    }
    rows::put(context.tables, row_key, &row);
    rows::pending_write_back::count(context, bucket, |all| {
        all.pending_write_backs = all.pending_write_backs.saturating_add(1);
        all.stale_objects = all.stale_objects.saturating_add(row.has_remains().into());
    });
}

/// Whether the source bucket lacks the bytes or the tags of an object.
pub fn needs_write_back(head: &Version) -> bool {
    !matches!(head.body, Body::Original { is_retagged: false, .. })
}

pub(crate) fn remove(
    context: &mut Context<'_>,
    bucket: BucketId,
    key: &ObjectKey,
) -> Option<PendingWriteBack> {
    let row = find(context.tables, bucket, key)?;
    context.tables.delete(&key::at_source(Prefix::PendingWriteBack, bucket, key.as_str()));
    if row.has_remains() {
        context.tables.delete(&key::stale_object(bucket, row.due, key.as_str()));
    }
    rows::pending_write_back::count(context, bucket, |all| {
        all.pending_write_backs = all.pending_write_backs.saturating_sub(1);
        all.stale_objects = all.stale_objects.saturating_sub(row.has_remains().into());
    });
    Some(row)
}

pub(crate) fn put_out_of_band_write(
    context: &mut Context<'_>,
    bucket: BucketId,
    row: &OutOfBandWrite,
) {
    remove_out_of_band_write(context, bucket, &row.key);
    rows::put(
        context.tables,
        key::at_source(Prefix::OutOfBandWrite, bucket, row.key.as_str()),
        row,
    );
    rows::pending_write_back::count(context, bucket, |all| {
        all.out_of_band_writes = all.out_of_band_writes.saturating_add(1)
    });
}

pub(crate) fn remove_out_of_band_write(
    context: &mut Context<'_>,
    bucket: BucketId,
    key: &ObjectKey,
) {
    if out_of_band_write(context.tables, bucket, key).is_some() {
        context.tables.delete(&key::at_source(Prefix::OutOfBandWrite, bucket, key.as_str()));
        rows::pending_write_back::count(context, bucket, |all| {
            all.out_of_band_writes = all.out_of_band_writes.saturating_sub(1)
        });
    }
}
