//! Releases the blobs and manifest of a version that no longer exists, and updates the bucket's counters.

use crate::id::BucketId;
use crate::object::{Body, Version};
use crate::state::context::Context;
use crate::state::{blob, manifest, retention, rows, underway, version};

/// Releases a version's bytes, ends its transition and its restore, and subtracts its size from the
/// bucket's.
pub(crate) fn version(context: &mut Context<'_>, bucket: BucketId, version: &Version) {
    version_as(context, bucket, version, false);
}

/// Like [`release`]. `moved` says whether the bytes were copied elsewhere first.
pub(crate) fn version_as(
    context: &mut Context<'_>,
    bucket: BucketId,
    version: &Version,
    moved: bool,
) {
    for blob in version::blobs(context.tables, version) {
        if moved {
            blob::release_copies(context, &blob, moved);
        } else {
            retention::release_deleted(context, bucket, &blob);
        }
    }
    underway::end(context, version);
    rows::restore::forget(context, version);
    if let Body::Manifest { .. } = version.body {
        manifest::delete(context.tables, version.manifest_id());
    }
    version::update_counters(context, bucket, |row| {
        row.size_bytes = row.size_bytes.saturating_sub(version.size_bytes);
        row.compression_saved_bytes =
            row.compression_saved_bytes.saturating_sub(version.compression_saved_bytes);
    });
}
