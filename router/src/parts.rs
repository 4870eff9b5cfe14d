//! Loads only those parts of a multipart object that a read needs, so that its cost does not grow with the object. A
//! version with many parts stores their list in separate rows, its *manifest*.

use vaultaire_proto::catalog::queries;
use vaultaire_proto::level::MANIFEST_INDEX_LEVEL;
use vaultaire_proto::object::parts::{PartRange, PartSelection};
use vaultaire_proto::object::{Body, Version};
use vaultaire_proto::{BucketId, Consistency, ObjectKey};

use crate::call::Context;
use crate::error::Error;
use crate::lookup::PinnedVersion;

/// If the version refers to a manifest, gives it the selected parts instead. Returns the offset in the
/// object at which its body now begins. None: the version was overwritten or deleted.
pub async fn load(
    ctx: &Context,
    bucket: BucketId,
    key: &ObjectKey,
    version: &mut Version,
    selection: PartSelection,
) -> Result<Option<u64>, Error> {
    if !matches!(version.body, Body::Manifest { .. }) {
        return Ok(Some(0));
    }

    let selected = Box::pin(select(ctx, bucket, key, version, selection)).await?;
    let Some(PartRange { offset, parts }) = selected else { return Ok(None) };

    version.body = Body::Parts(parts);
    Ok(Some(offset))
}

/// The error for a version that disappeared between its lookup and that of its parts.
pub fn overwritten() -> Error {
    Error::slow_down("The object was overwritten during the request; try again.")
}

async fn select(
    ctx: &Context,
    bucket: BucketId,
    key: &ObjectKey,
    version: &Version,
    selection: PartSelection,
) -> Result<Option<PartRange>, Error> {
    if !ctx.catalog.supports(MANIFEST_INDEX_LEVEL) {
        let found = PinnedVersion::new(bucket, key, version).find(ctx).await?;
        let Some(Version { body: Body::Parts(parts), .. }) = found else { return Ok(None) };
        return Ok(Some(PartRange { offset: 0, parts }));
    }

    // The content of a version never changes, so any replica that has the version will do. A gateway
    // may ask one that does not have it yet.
    for consistency in [Consistency::Stale, Consistency::Linearizable] {
        let key = key.clone();
        let catalog = &*ctx.catalog;
        let found =
            queries::selected_parts(catalog, consistency, bucket, key, version.id, selection);
        if let Some(found) = found.await? {
            return Ok(Some(found));
        }
    }
    Ok(None)
}
