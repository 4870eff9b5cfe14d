//! Stores the versions that arrive from other regions. Each keeps its ID, which determines its position among the
//! key's versions, so replicas may arrive in any order and any number of times. A version with a tombstone is
//! dropped.

use crate::command::replication::{BeginReplica, PutReplica, ReplicaBytes, upload_of_replica};
use crate::command::{SendToTier, Target};
use crate::id::{UploadId, VersionId};
use crate::object::replication::{LockRule, ReplicationState};
use crate::object::replication_status::ReplicationStatus;
use crate::object::selector::VersionSelector;
use crate::object::{Body, Version, VersionEntry};
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::tombstone::{Removal, Revival};
use crate::row::{BlobOwner, ShardBucket};
use crate::state::context::{ApplyResult, Context};
use crate::state::{
    blob, garbage, guard, install, mirror, order, quota, removal, rows, tombstone, transition,
    unsent, upgrade, upload, upload_parts, version,
};

pub(crate) fn put(context: &mut Context<'_>, put: &PutReplica) -> ApplyResult {
    let bucket = guard::versioned_bucket(context, &put.target)?;
    if let ReplicaBytes::Whole(blob) = &put.bytes {
        guard::new_bytes(context, blob)?;
    }
    if !put.entry.id().is_of_version() {
        return Err(Rejection::Malformed);
    }
    let is_newest = match known(context, put)? {
        Some(known) => {
            merge(context, put, known)?;
            false
        }
        None if is_removed(context, put) => {
            discard_bytes(context, put);
            false
        }
        None => add(context, put, &bucket)?,
    };
    rows::link::note_taken(context, put.target.bucket, put.taken);
    Ok(Response::Replicated { index: context.version_id().index, is_newest })
}

fn is_removed(context: &Context<'_>, put: &PutReplica) -> bool {
    let Target { bucket, key, .. } = &put.target;
    let row = tombstone::find(context.tables, *bucket, key, put.entry.id());
    row.is_some_and(|row| row.blocks(&put.entry, put.revival))
}

pub(crate) fn begin(context: &mut Context<'_>, begin: &BeginReplica) -> ApplyResult {
    let create = &begin.upload;
    guard::versioned_bucket(context, &create.target)?;
    let upload = upload_id(context, &create.target, begin.version);
    if upload::find(context.tables, &create.target, upload).is_err() {
        upload::open(context, create, upload);
    }
    Ok(Response::UploadCreated { upload })
}

fn upload_id(context: &Context<'_>, target: &Target, version: VersionId) -> UploadId {
    upload_of_replica(context.group, target.bucket, &target.key, version)
}

/// The version, if it has arrived before. IDs without a timestamp can collide between clusters, and a key has only
/// one null version: an existing version is never replaced by a different one.
fn known(context: &Context<'_>, put: &PutReplica) -> Result<Option<VersionEntry>, Rejection> {
    let find =
        |selector| version::find(context.tables, put.target.bucket, &put.target.key, selector);
    let id = put.entry.id();
    let null = find(VersionSelector::Null).filter(|null| put.entry.null() || null.id() == id);
    let Some(found) = find(VersionSelector::Id(id)).or(null) else { return Ok(None) };
    let is_same = match (&found, &put.entry) {
        (VersionEntry::Object(own), VersionEntry::Object(other)) => own.is_same(other),
        (VersionEntry::DeleteMarker(own), VersionEntry::DeleteMarker(other)) => {
            // Nodes of an older release compare the times, and all replicas of a shard must decide alike.
            let is_unique = own.id.identifies_marker() && upgrade::is_complete(context.tables);
            own.id == other.id && (is_unique || own.modified == other.modified)
        }
        (VersionEntry::Object(_) | VersionEntry::DeleteMarker(_), _) => false,
    };
    is_same.then_some(Some(found)).ok_or(Rejection::OtherVersion)
}

fn discard_bytes(context: &mut Context<'_>, put: &PutReplica) {
    match &put.bytes {
        ReplicaBytes::Absent => {}
        ReplicaBytes::Whole(blob) => garbage::discard_new(context, blob),
        ReplicaBytes::Uploaded { .. } => {
            let upload = upload_id(context, &put.target, put.entry.id());
            upload_parts::remove_upload(context, &put.target, upload, &[]);
        }
    }
}

/// Takes newer tags and locks of a known version, and discards its second copy of the data.
fn merge(
    context: &mut Context<'_>,
    put: &PutReplica,
    known: VersionEntry,
) -> Result<(), Rejection> {
    let (VersionEntry::Object(own), VersionEntry::Object(other)) = (&known, &put.entry) else {
        mirror::merge_marker(context, &put.target, &known, &put.entry);
        discard_bytes(context, put);
        return Ok(());
    };

    let rule = if put.has_lock_history {
        LockRule::WithHistory
    } else if other.replication.locks.is_some() || upgrade::is_complete(context.tables) {
        LockRule::WithoutHistory
    } else {
        LockRule::Released
    };
    // Data that is sent twice has received this region's default retention again.
    let mut other = other.clone();
    other.strip_local_retention();
    let merged = own.merged_with(&other, rule, context.now)?;
    let is_weakened =
        merged.as_ref().is_some_and(|new| new.has_weaker_locks_than(own, context.now));
    if is_weakened && put.keeps_locks {
        return Err(Rejection::ObjectLocked);
    }
    discard_bytes(context, put);

    let Target { bucket, key, .. } = &put.target;
    if let Some(merged) = merged {
        version::update(context, *bucket, key, &merged);

        let former_tags = &own.attributes.tags;
        unsent::queue_changed(
            context,
            *bucket,
            key,
            &merged,
            former_tags,
            unsent::ChangedIn::OtherRegion,
        );
    }
    Ok(())
}

/// Adds a new version, and returns whether it is the newest.
fn add(context: &mut Context<'_>, put: &PutReplica, row: &ShardBucket) -> Result<bool, Rejection> {
    let Target { bucket, key, .. } = &put.target;
    let head = version::head(context.tables, *bucket, key);
    let entry = match &put.entry {
        VersionEntry::Object(version) => {
            if !put.ignores_quota {
                quota::check(context, &put.target, row, head.as_ref(), version.size_bytes)?;
            }
            VersionEntry::Object(with_bytes(context, put, version)?)
        }
        marker @ VersionEntry::DeleteMarker(_) => marker.clone(),
    };
    let is_mirrored = rows::mirror::is_on(context.tables, *bucket);
    let is_expiry = is_mirrored
        && matches!(entry, VersionEntry::DeleteMarker(_))
        && entry.replication() == ReplicationStatus::Local;
    let mut entry =
        if is_expiry { entry } else { entry.with_replication(ReplicationStatus::Replica) };

    // An operator has overridden the deletion, which the other sites must not repeat.
    let overridden = tombstone::find(context.tables, *bucket, key, entry.id())
        .filter(|row| row.mirrored.is_some() && row.revivals() >= entry.mirror().revivals);
    if let Some(row) = &overridden {
        entry = entry.with_revivals(row.revivals().saturating_add(1));
    }
    let entry = mirror::recovery::merge_kept(context, &put.target, entry);
    let has_own_tags = entry.tags() != put.entry.tags();

    if upgrade::is_complete(context.tables) || put.revival != Revival::Never {
        // This replica has overridden any tombstone that it has.
        tombstone::delete(context.tables, *bucket, key, entry.id());
        rows::unsent::forget(context, *bucket, key, entry.id());
    }

    if let VersionEntry::Object(version) = &entry {
        removal::restore_cleared_marker(context, &put.target, version, put.revival);
    }

    // Their tombstones expire, and this region must not send the version back afterwards.
    for far in &put.erased_in {
        let version = (*bucket, key, entry.id());
        tombstone::set_removed_in(context.tables, version, *far, Some(Removal::Erased));
    }

    let newer = install::in_order(context, &put.target, &entry);
    if overridden.is_some() || has_own_tags {
        mirror::queue_for_sites(context, &put.target, &entry);
    }
    if put.is_new
        && newer.as_ref().is_some_and(|own| own.replication() == ReplicationStatus::Completed)
    {
        order::change_shared(context, *bucket, |shared| {
            shared.crossed = shared.crossed.saturating_add(1)
        });
    }

    if let (Some(tier), VersionEntry::Object(version)) = (&put.tier, &entry) {
        let (target, tier) = (put.target.clone(), tier.clone());
        let send =
            SendToTier { target, version: version.id, tier, after: None, risk_nano_usd: None };
        transition::send(context, &send)?;
    }
    Ok(newer.is_none())
}

/// The version with its local blobs, which become live. Changes nothing if it fails.
fn with_bytes(
    context: &mut Context<'_>,
    put: &PutReplica,
    sent: &Version,
) -> Result<Version, Rejection> {
    let Target { bucket, key, .. } = &put.target;
    let owner = BlobOwner::Version { bucket: *bucket, key: key.clone(), version: sent.id };
    let mut attributes = sent.attributes.clone();
    let (compression_saved_bytes, body) = match &put.bytes {
        ReplicaBytes::Absent => return Err(Rejection::NoSuchVersion),
        ReplicaBytes::Whole(blob) if blob.content_bytes() != sent.size_bytes => {
            return Err(Rejection::BadDigest);
        }
        ReplicaBytes::Whole(blob) => {
            blob::make_live(context, blob, &owner);
            (blob.compression_saved_bytes(), Body::Whole(blob.clone()))
        }
        ReplicaBytes::Uploaded { parts } => {
            let id = upload_id(context, &put.target, sent.id);
            let (upload, parts) =
                upload::take_parts(context, &put.target, id, *parts, sent.size_bytes)?;
            // The upload has decided whether its parts are encrypted.
            attributes.guards.encryption = upload.attributes.guards.encryption;
            parts.iter().for_each(|part| blob::set_owner(context, &part.blob, &owner));
            (upload::spared_by(&parts), version::body_of_parts(context, parts))
        }
    };
    let manifest = version::manifest_name(context, sent.id, &body);
    let replication = ReplicationState { manifest, ..sent.replication.clone() };
    Ok(Version {
        attributes,
        body,
        compression_saved_bytes,
        place_epoch: 1,
        is_migrated: false,
        tiered: None,
        archived: None,
        replication,
        ..sent.clone()
    })
}
