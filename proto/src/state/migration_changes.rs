//! Keeps the progress of a migration correct when clients change or remove the objects of its bucket.

use crate::command::Target;
use crate::command::migration::upload_of_move;
use crate::id::BucketId;
use crate::name::ObjectKey;
use crate::object::{Version, VersionEntry};
use crate::rejection::Rejection;
use crate::row::history::SourceVersion;
use crate::row::migration::Fingerprint;
use crate::row::source_bucket::AdoptionMode;
use crate::row::{ShardBucket, Versioning};
use crate::state::context::Context;
use crate::state::{key, rows, upload_parts};

/// Removes a version from the count of originals, and returns its fingerprint in the source bucket. None: it was not
/// an original.
pub(crate) fn forget_original(
    context: &mut Context<'_>,
    bucket: BucketId,
    key: &ObjectKey,
    version: &Version,
) -> Option<Fingerprint> {
    let original = Fingerprint::of(version)?;
    drop_parts(context, bucket, key, version);
    rows::pending_write_back::count(context, bucket, |all| {
        all.originals = all.originals.saturating_sub(1);
        all.original_bytes = all.original_bytes.saturating_sub(version.size_bytes);
    });
    Some(original)
}

/// Turns the parts that the move of an original has copied so far into garbage.
pub(crate) fn drop_parts(
    context: &mut Context<'_>,
    bucket: BucketId,
    key: &ObjectKey,
    version: &Version,
) {
    if let Some(sent) =
        version.tiered.as_ref().filter(|_| version.is_original() && version.etag.parts > 0)
    {
        let id = upload_of_move(context.group, bucket, key, sent.transition);
        upload_parts::remove_upload(context, &target(bucket, key), id, &[]);
    }
}

pub(crate) fn shard_bucket(
    context: &Context<'_>,
    bucket: BucketId,
) -> Result<ShardBucket, Rejection> {
    rows::get(context.tables, &key::shard_bucket(bucket)).ok_or(Rejection::ConfigAhead)
}

/// These commands are validated against the migration mode, and not against the bucket's generation.
pub(crate) fn target(bucket: BucketId, key: &ObjectKey) -> Target {
    Target { bucket, bucket_generation: 0, key: key.clone() }
}

/// Records that a client has changed the bucket, if that is versioned and migrating.
pub(crate) fn note_change(context: &mut Context<'_>, bucket: BucketId, row: &ShardBucket) {
    if is_migrating(row)
        && rows::pending_write_back::totals(context.tables, bucket).first_change.is_none()
    {
        let now = context.now;
        rows::pending_write_back::count(context, bucket, |all| all.first_change = Some(now));
    }
}

/// Records that a client has deleted or replaced an entry, if the source still has it.
pub(crate) fn note_removed(
    context: &mut Context<'_>,
    bucket: BucketId,
    key: &ObjectKey,
    entry: &VersionEntry,
) {
    let Some(removed) = SourceVersion::of(entry) else { return };
    let Some(row) = shard_bucket(context, bucket).ok().filter(is_migrating) else { return };

    rows::put(context.tables, key::removed_import(bucket, key, removed.lookup_id()), &removed);
    count(context, bucket, entry, -1);
    if let VersionEntry::Object(object) = entry {
        forget_original(context, bucket, key, object);
    }
    note_change(context, bucket, &row);
}

fn is_migrating(row: &ShardBucket) -> bool {
    row.versioning != Versioning::Off && row.adoption.is_some_and(AdoptionMode::tracks_source)
}

pub(crate) fn count(
    context: &mut Context<'_>,
    bucket: BucketId,
    entry: &VersionEntry,
    change: i64,
) {
    rows::pending_write_back::count(context, bucket, |all| {
        let counter = match entry {
            VersionEntry::Object(_) => &mut all.versions,
            VersionEntry::DeleteMarker(_) => &mut all.delete_markers,
        };
        *counter = counter.saturating_add_signed(change);
    });
}
