//! Finds the versions whose master key was lost in a restore without the recovery secret. Their metadata
//! equals that of an intact replica, so a comparison of metadata alone would count them as replicated.

use vaultaire_proto::catalog::{ListItem, ListPage, ListedVersion, queries};
use vaultaire_proto::object::{Body, VersionEntry};
use vaultaire_proto::{BucketId, Consistency, ObjectKey};

use crate::call::Context;
use crate::error::Error;

/// The positions of the undecryptable versions in a page.
pub async fn positions(
    ctx: &Context,
    bucket: BucketId,
    page: &ListPage<ListedVersion>,
) -> Result<Vec<u32>, Error> {
    let mut positions = Vec::new();
    if !ctx.keys.has_lost_keys().await {
        return Ok(positions);
    }

    for (position, item) in (0..).zip(&page.items) {
        if let ListItem::Entry(ListedVersion { key, entry, .. }) = item
            && is_undecryptable(ctx, bucket, key, entry).await?
        {
            positions.push(position);
        }
    }
    Ok(positions)
}

/// Checks this cluster's version with the id of `entry`, after a linearizable read has found that version.
pub async fn is_undecryptable(
    ctx: &Context,
    bucket: BucketId,
    key: &ObjectKey,
    entry: &VersionEntry,
) -> Result<bool, Error> {
    let selector = Some(entry.selector());
    let found = queries::version(&*ctx.catalog, Consistency::Stale, bucket, key.clone(), selector);
    let first = found.await?.and_then(VersionEntry::object).and_then(|own| match own.body {
        Body::Whole(blob) => Some(blob),
        Body::Parts(parts) => parts.first().map(|part| part.blob.clone()),
        Body::Manifest { .. } | Body::Original { .. } => None,
    });

    match first.filter(|blob| !blob.has_customer_key()).and_then(|blob| blob.blob_encryption) {
        Some(blob_encryption) => ctx.keys.is_lost(blob_encryption.ring_key).await,
        None => Ok(false),
    }
}
