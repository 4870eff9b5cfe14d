//! The rows that say how the origin of an owned bucket differs from what clients see, and their totals. They are
//! written together with the change itself, so no crash can lose what is owed to the origin.

use std::ops::Bound;

use crate::command::Target;
use crate::id::BucketId;
use crate::name::ObjectKey;
use crate::object::{Body, Version};
use crate::row::custody::{Deviation, Fingerprint, OriginTotals, Stray};
use crate::row::origin::AdoptionMode;
use crate::row::{ShardBucket, Versioning};
use crate::state::context::Context;
use crate::state::key::{self, Prefix};
use crate::state::{original, rows, version};
use crate::stored::Stored;
use crate::tables::{Reader, prefix_end};
use crate::time::TimeMs;

pub fn totals(reader: &dyn Reader, bucket: BucketId) -> OriginTotals {
    rows::get(reader, &key::origin_totals(bucket)).unwrap_or_default()
}

pub fn find(reader: &dyn Reader, bucket: BucketId, key: &ObjectKey) -> Option<Deviation> {
    rows::get(reader, &key::at_origin(Prefix::Deviation, bucket, key.as_str()))
}

pub fn stray(reader: &dyn Reader, bucket: BucketId, key: &ObjectKey) -> Option<Stray> {
    rows::get(reader, &key::at_origin(Prefix::Stray, bucket, key.as_str()))
}

/// Deviations, strays or write permits, from a key on.
pub fn page<T: Stored>(
    reader: &dyn Reader,
    (prefix, bucket): (Prefix, BucketId),
    from: &str,
    limit: usize,
) -> Vec<T> {
    let end = prefix_end(&key::rows_of_bucket(prefix, bucket)).unwrap_or_default();
    let found =
        reader.range(Bound::Included(&key::at_origin(prefix, bucket, from)), Bound::Excluded(&end));
    found.take(limit).map(|(row_key, value)| rows::decode(&row_key, &value)).collect()
}

/// The deviations whose remains may be deleted at a time, the oldest first.
pub fn due(reader: &dyn Reader, bucket: BucketId, until: TimeMs, limit: usize) -> Vec<Deviation> {
    let (first, end) =
        (key::rows_of_bucket(Prefix::Remnant, bucket), key::remnant(bucket, until, ""));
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
    if !row.adoption.is_some_and(AdoptionMode::tracks_origin) {
        return;
    }
    let Target { bucket, key, .. } = target;
    if row.versioning != Versioning::Off {
        return original::import::note_change(context, *bucket, row);
    }

    let remnant = former.and_then(|former| original::forget(context, *bucket, key, former));
    if let Some(remnant) = remnant {
        leave(context, *bucket, key, remnant);
    }
    update(context, *bucket, key, |row| row.is_moved = false);
}

/// Records that the origin has an object which no client sees. It stays for `drain_ms`, like garbage.
pub(crate) fn leave(
    context: &mut Context<'_>,
    bucket: BucketId,
    key: &ObjectKey,
    remnant: Fingerprint,
) {
    let due = context.now.plus_ms(context.settings.drain_ms);
    update(context, bucket, key, |row| {
        (row.remnant, row.is_moved, row.due) = (Some(remnant), false, due.max(row.due));
    });
}

/// Changes the deviation of a key whose head is up to date. The row is kept only while there is one.
pub(crate) fn update(
    context: &mut Context<'_>,
    bucket: BucketId,
    key: &ObjectKey,
    change: impl FnOnce(&mut Deviation),
) {
    let mut row = remove(context, bucket, key).unwrap_or_else(|| Deviation {
        key: key.clone(),
        revision: 0,
        remnant: None,
        is_moved: false,
        returning: None,
        claim: None,
        due: TimeMs(0),
    });
    change(&mut row);
    row.revision = context.position_number();
    let head = version::head(context.tables, bucket, key);
    if !row.has_remains() && !head.as_ref().is_some_and(deviates) {
        return;
    }
    let row_key = key::at_origin(Prefix::Deviation, bucket, key.as_str());
    if row.has_remains() {
        context.tables.put(key::remnant(bucket, row.due, key.as_str()), row_key.clone());
    }
    rows::put(context.tables, row_key, &row);
    count(context, bucket, |all| {
        all.deviations = all.deviations.saturating_add(1);
        all.remnants = all.remnants.saturating_add(row.has_remains().into());
    });
}

/// Whether the origin lacks the bytes or the tags of an object.
pub fn deviates(head: &Version) -> bool {
    !matches!(head.body, Body::Original { is_retagged: false, .. })
}

pub(crate) fn remove(
    context: &mut Context<'_>,
    bucket: BucketId,
    key: &ObjectKey,
) -> Option<Deviation> {
    let row = find(context.tables, bucket, key)?;
    context.tables.delete(&key::at_origin(Prefix::Deviation, bucket, key.as_str()));
    if row.has_remains() {
        context.tables.delete(&key::remnant(bucket, row.due, key.as_str()));
    }
    count(context, bucket, |all| {
        all.deviations = all.deviations.saturating_sub(1);
        all.remnants = all.remnants.saturating_sub(row.has_remains().into());
    });
    Some(row)
}

pub(crate) fn put_stray(context: &mut Context<'_>, bucket: BucketId, row: &Stray) {
    remove_stray(context, bucket, &row.key);
    rows::put(context.tables, key::at_origin(Prefix::Stray, bucket, row.key.as_str()), row);
    count(context, bucket, |all| all.strays = all.strays.saturating_add(1));
}

pub(crate) fn remove_stray(context: &mut Context<'_>, bucket: BucketId, key: &ObjectKey) {
    if stray(context.tables, bucket, key).is_some() {
        context.tables.delete(&key::at_origin(Prefix::Stray, bucket, key.as_str()));
        count(context, bucket, |all| all.strays = all.strays.saturating_sub(1));
    }
}

pub(crate) fn count(
    context: &mut Context<'_>,
    bucket: BucketId,
    change: impl FnOnce(&mut OriginTotals),
) {
    let mut all = totals(context.tables, bucket);
    change(&mut all);
    rows::put(context.tables, key::origin_totals(bucket), &all);
}
