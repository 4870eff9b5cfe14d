//! Replaces the metadata of an object without copying its data.
//!
//! The result is a new version that takes over the blobs. Workers compare version IDs to detect an
//! overwrite, so with the former ID a lifecycle rule could expire an object that was just renewed.

use crate::command::{ReplaceMetadata, Target};
use crate::object::replication::ReplicationState;
use crate::object::{Body, Version};
use crate::rejection::Rejection;
use crate::row::{BlobOwner, Versioning};
use crate::state::context::{ApplyResult, Context};
use crate::state::guard::{self, Intent};
use crate::state::{blob, install, move_source, order, underway, version};

pub(super) fn replace(context: &mut Context<'_>, replace: &ReplaceMetadata) -> ApplyResult {
    let target = &replace.target;
    let bucket = guard::bucket(context, target, Intent::Add)?;
    let head = version::head(context.tables, target.bucket, &target.key);
    guard::condition(&replace.condition, head.as_ref())?;
    guard::check_overwrite(context, target, bucket.versioning, head.as_ref())?;

    let source = head
        .filter(|head| head.id == replace.source && can_take_over(context, head, bucket.versioning))
        .ok_or(Rejection::Superseded)?;

    let id = order::next_id(context, &bucket, target);
    let owner = BlobOwner::Version { bucket: target.bucket, key: target.key.clone(), version: id };
    for blob in version::blobs(context.tables, &source) {
        blob::set_owner(context, &blob, &owner);
    }
    move_source::transfer(context, target, source.id, id);
    detach_blobs(context, target, &source);

    let manifest = matches!(source.body, Body::Manifest { .. }).then(|| source.manifest_id());
    let new = Version {
        id,
        owner: replace.owner,
        attributes: replace.attributes.clone(),
        modified: context.now,
        alias: None,
        is_migrated: false,
        replication: ReplicationState { manifest, ..ReplicationState::default() },
        ..source
    };
    Ok(install::newest(context, target, &bucket, new))
}

/// A blob has one owner, so the source must not remain as a noncurrent version. A move and a restore
/// refer to the source by its ID.
fn can_take_over(context: &Context<'_>, source: &Version, versioning: Versioning) -> bool {
    let is_replaced = source.null && versioning != Versioning::Enabled;
    let is_at_rest = source.archived.is_none() && !underway::is_moving(context.tables, source);

    is_replaced && is_at_rest && !source.is_original()
}

/// Keeps the removal of the source from releasing its blobs and its manifest.
fn detach_blobs(context: &mut Context<'_>, target: &Target, source: &Version) {
    let empty = Version { body: Body::Parts(Vec::new()), ..source.clone() };
    version::update(context, target.bucket, &target.key, &empty);
}
