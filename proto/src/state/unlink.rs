//! Removes a version from its key, together with the pending work that refers to it.

use crate::command::Target;
use crate::id::order::CLOCK_MAX;
use crate::id::{BucketId, VersionId};
use crate::name::ObjectKey;
use crate::object::VersionEntry;
use crate::object::replication_status::ReplicationStatus;
use crate::state::cause::Happening;
use crate::state::context::Context;
use crate::state::{alias, events, key, migration_changes, release, rows, version};

/// Removes an entry in this region only, and updates the head.
pub(crate) fn remove_version(context: &mut Context<'_>, target: &Target, entry: &VersionEntry) {
    let Target { bucket, key, .. } = target;
    let was_head =
        version::head(context.tables, *bucket, key).is_some_and(|head| head.id == entry.id());
    remove_entry(context, *bucket, key, entry);

    if was_head || matches!(entry, VersionEntry::DeleteMarker(_)) {
        version::reset_head(context, *bucket, key);
    }
    events::report(context, *bucket, key, Happening::Removed, entry);
}

/// Keeps the id of a removed version until the clock has passed it: other regions may still have it.
pub(crate) fn note_removed(
    context: &mut Context<'_>,
    bucket: BucketId,
    key: &ObjectKey,
    id: VersionId,
) {
    let Some(time) = id.time().filter(|time| *time >= context.now.min(CLOCK_MAX)) else { return };
    let row_key = key::removed_ahead(bucket, key);
    let former: Option<VersionId> = rows::get(context.tables, &row_key);
    if former > Some(id) {
        return;
    }
    if let Some(time) = former.and_then(VersionId::time) {
        context.tables.delete(&key::expiry(time, &row_key));
    }
    context.tables.put(key::expiry(time, &row_key), Vec::new());
    rows::put(context.tables, row_key, &id);
}

/// Deletes a version row and releases its bytes. The caller has to update the head.
pub(crate) fn remove_entry(
    context: &mut Context<'_>,
    bucket: BucketId,
    key: &ObjectKey,
    entry: &VersionEntry,
) {
    detach_entry(context, bucket, key, entry);
    if let VersionEntry::Object(version) = entry {
        release::version(context, bucket, version);
    }
}

/// Deletes a version row and all that refers to it. The caller decides on its bytes and their counters.
pub(crate) fn detach_entry(
    context: &mut Context<'_>,
    bucket: BucketId,
    key: &ObjectKey,
    entry: &VersionEntry,
) {
    context.tables.delete(&version::row_key(bucket, key, entry));
    alias::remove(context.tables, bucket, key, entry);
    migration_changes::note_removed(context, bucket, key, entry);
    note_removed(context, bucket, key, entry.id());
    if entry.replication() != ReplicationStatus::Unasked {
        rows::unsent::forget(context, bucket, key, entry.id());
        context.tables.delete(&key::removed_elsewhere(bucket, key, entry.id()));
    }
}
