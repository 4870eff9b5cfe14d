//! Applies PUT, DELETE and tag changes to the objects of a shard, according to the bucket's versioning.

use crate::command::profile::CommandScope;
use crate::command::{DeleteMode, DeleteVersion, Operation, PutVersion, Target};
use crate::object::replication::ReplicationState;
use crate::object::replication_status::{MirrorState, ReplicationStatus};
use crate::object::selector::VersionSelector;
use crate::object::{Body, DeleteMarker, Version, VersionEntry, access};
use crate::rejection::Rejection;
use crate::response::{DeleteOutcome, Response};
use crate::row::{BlobOwner, ShardBucket, Versioning};
use crate::state::cause::Happening;
use crate::state::context::{ApplyResult, Context};
use crate::state::guard::{self, Intent};
use crate::state::{
    blob, events, garbage, install, key, migration_changes, mirror, order, pending_write_back,
    quota, release, removal, rows, unsent, version,
};

/// Makes bytes that are already on their backends the current version.
pub(crate) fn put(context: &mut Context<'_>, put: &PutVersion) -> ApplyResult {
    let bucket = guard::bucket(context, &put.target, Intent::Add)?;
    guard::new_bytes(context, &put.blob)?;
    let head = version::head(context.tables, put.target.bucket, &put.target.key);
    guard::condition(&put.condition, head.as_ref())
        .and_then(|()| {
            guard::check_overwrite(context, &put.target, bucket.versioning, head.as_ref())
        })
        .inspect_err(|_| garbage::discard_new(context, &put.blob))?;
    quota::check(context, &put.target, &bucket, head.as_ref(), put.blob.content_bytes())?;
    let id = order::next_id(context, &bucket, &put.target);
    let owner =
        BlobOwner::Version { bucket: put.target.bucket, key: put.target.key.clone(), version: id };
    blob::make_live(context, &put.blob, &owner);
    let new = Version {
        id,
        null: bucket.versioning != Versioning::Enabled,
        owner: put.owner,
        size_bytes: put.blob.content_bytes(),
        etag: put.etag,
        checksum: put.checksum.clone(),
        modified: context.now,
        compression_saved_bytes: put.blob.compression_saved_bytes(),
        place_epoch: 1,
        is_migrated: false,
        alias: None,
        tiered: None,
        archived: None,
        replication: ReplicationState::default(),
        attributes: put.attributes.clone(),
        body: Body::Whole(put.blob.clone()),
    };
    Ok(install::newest(context, &put.target, &bucket, new))
}

/// Removes an object or one of its versions, or adds a delete marker.
pub(crate) fn delete(
    context: &mut Context<'_>,
    delete: &DeleteVersion,
    mode: DeleteMode,
) -> ApplyResult {
    let intent = if delete.version.is_some() { Intent::Remove } else { Intent::Hide };
    let bucket = guard::bucket(context, &delete.target, intent)?;
    let Target { bucket: bucket_id, key, .. } = &delete.target;
    let concerned = match delete.version {
        None => version::head(context.tables, *bucket_id, key),
        Some(selector) => {
            version::find(context.tables, *bucket_id, key, selector).and_then(VersionEntry::object)
        }
    };
    if concerned.is_some() || mode != DeleteMode::Plain {
        guard::condition(&delete.condition, concerned.as_ref())?;
    }
    match (delete.version, &concerned) {
        (Some(_), Some(version)) => {
            guard::check_removal(version, context.now, mode == DeleteMode::Governed)?;
        }
        (Some(_), None) => {}
        (None, head) => {
            guard::check_overwrite(context, &delete.target, bucket.versioning, head.as_ref())?;
        }
    }
    let owned = concerned.as_ref().filter(|_| bucket.adoption.is_some()).cloned();
    let response = match (delete.version, bucket.versioning) {
        (Some(selector), _) => delete_one(context, &delete.target, selector),
        (None, Versioning::Off) => {
            if let Some(head) = concerned {
                release::version(context, *bucket_id, &head);
                version::set_head(context, *bucket_id, key, None);
                let entry = VersionEntry::Object(head);
                events::report(context, *bucket_id, key, Happening::Removed, &entry);
            }
            Response::Deleted(DeleteOutcome { version: None, null: false, marker: false })
        }
        (None, Versioning::Enabled | Versioning::Suspended) => add_marker(context, delete, &bucket),
    };
    if owned.is_some() {
        pending_write_back::note_write(context, &delete.target, &bucket, owned.as_ref());
    }
    Ok(response)
}

fn add_marker(context: &mut Context<'_>, delete: &DeleteVersion, row: &ShardBucket) -> Response {
    let Target { bucket, key, .. } = &delete.target;
    let (id, null) =
        (order::next_id(context, row, &delete.target), row.versioning != Versioning::Enabled);
    let replication = ReplicationStatus::Unasked;
    let (owner, modified) = (delete.owner, context.now);
    let mirror = MirrorState::default();
    let marker = DeleteMarker { id, null, alias: None, owner, modified, replication, mirror };
    let mut entry = VersionEntry::DeleteMarker(marker);
    if row.shared.is_some() {
        let status = unsent::queue_written(context, *bucket, key, &entry);
        entry = entry.with_replication(status);
    }
    if entry.replication() == ReplicationStatus::Local {
        entry = mirror::queue_expiry_marker(context, &delete.target, entry);
    }
    if null {
        install::replace_null(context, &delete.target, &entry);
    } else {
        version::adopt_null_head(context, *bucket, key);
        rows::put(context.tables, key::version(*bucket, key, id), &entry);
    }
    version::set_head(context, *bucket, key, None);
    migration_changes::note_change(context, *bucket, row);
    events::report(context, *bucket, key, Happening::MarkerCreated, &entry);
    Response::Deleted(DeleteOutcome { version: Some(id), null, marker: true })
}

/// Removes one version or delete marker for good.
fn delete_one(context: &mut Context<'_>, target: &Target, selector: VersionSelector) -> Response {
    let Target { bucket, key, .. } = target;
    let Some(entry) = version::find(context.tables, *bucket, key, selector) else {
        let (version, null) = match selector {
            VersionSelector::Id(id) => (Some(id), false),
            VersionSelector::Null => (None, true),
        };
        if let Some(id) = version {
            removal::remove_absent(context, target, id);
        }
        return Response::Deleted(DeleteOutcome { version, null, marker: false });
    };

    removal::remove(context, target, &entry);
    mirror::removal::queue(context, target, &entry);

    let marker = matches!(entry, VersionEntry::DeleteMarker(_));
    Response::Deleted(DeleteOutcome { version: Some(entry.id()), null: entry.null(), marker })
}

/// Replaces the tags of a version; nothing else of it changes.
pub(crate) fn set_tags(
    context: &mut Context<'_>,
    target: &Target,
    selector: Option<VersionSelector>,
    tags: &[(String, String)],
    if_source: Option<u64>,
) -> ApplyResult {
    let bucket = guard::bucket(context, target, Intent::Add)?;
    let mut tagged = version::selected(context, target, selector)?;
    if if_source.is_some_and(|digest| digest != access::source_digest(&tagged)) {
        return Err(Rejection::PreconditionFailed);
    }

    let former_tags = std::mem::replace(&mut tagged.attributes.tags, tags.to_vec());
    if bucket.shared.is_some() {
        let changed = &mut tagged.replication.tags_changed;
        *changed = Some(context.writer().id_after(*changed));
        unsent::queue_changed(
            context,
            target.bucket,
            &target.key,
            &tagged,
            &former_tags,
            unsent::ChangedIn::ThisRegion,
        );
    }
    if let Body::Original { is_retagged, .. } = &mut tagged.body {
        *is_retagged = true;
    }
    version::update(context, target.bucket, &target.key, &tagged);
    migration_changes::note_change(context, target.bucket, &bucket);
    if tagged.is_original() && bucket.versioning == Versioning::Off {
        pending_write_back::update(context, target.bucket, &target.key, |_| {});
    }
    let entry = VersionEntry::Object(tagged);
    events::report(context, target.bucket, &target.key, Happening::Tagged, &entry);
    Ok(Response::Done)
}

/// Checks that the object of `operation` is as its proposer saw it when it decided access.
pub(crate) fn check_unchanged(
    context: &Context<'_>,
    operation: &Operation,
    selector: Option<VersionSelector>,
    access_digest: &[u8; 16],
) -> Result<(), Rejection> {
    let CommandScope::ShardOf(target) = operation.profile().scope else {
        return Err(Rejection::Malformed);
    };

    let existing = version::selected(context, target, selector).ok();
    match access::digest(existing.as_ref()) == *access_digest {
        true => Ok(()),
        false => Err(Rejection::StaleConfig),
    }
}
