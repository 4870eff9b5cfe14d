//! Applies migration commands to *originals*: objects of a migrating bucket whose data is still in the source bucket.
//! The commands index them, move them to a tier, and write changes back in a rollback. Nothing is deleted or replaced
//! in the source bucket unless the rows account for it (I11).

mod observation;
mod moves;
mod claims;
pub(crate) mod import;
mod versions;

use crate::command::migration::OriginalChange;
use crate::command::shard_of;
use crate::id::{BucketId, UserId};
use crate::name::ObjectKey;
use crate::object::replication::ReplicationState;
use crate::object::{Attributes, Body, Version};
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::migration::{Fingerprint, OutOfBandWrite, PendingWriteBack};
use crate::row::source_bucket::AdoptionMode;
use crate::row::{Transition, Versioning};
use crate::state::context::{ApplyResult, Context};
use crate::state::key::{self, Prefix};
use crate::state::{migration_changes, pending_write_back, release, rows, version};
use crate::tables::scan;

const PURGED_ROWS_MAX: usize = 1000;

/// A key with its rows, as a command finds them.
struct KeyRows<'a> {
    bucket: BucketId,
    owner: UserId,
    mode: AdoptionMode,
    key: &'a ObjectKey,
    is_versioned: bool,
    /// In a versioned bucket, this is the version that a move is about.
    head: Option<Version>,
    pending_write_back: Option<PendingWriteBack>,
}

pub(crate) fn add(
    context: &mut Context<'_>,
    (bucket, owner): (BucketId, UserId),
    listed: &[(ObjectKey, Fingerprint)],
) -> ApplyResult {
    let row = migration_changes::shard_bucket(context, bucket)?;
    if row.adoption != Some(AdoptionMode::Indexing) || row.versioning != Versioning::Off {
        return Err(Rejection::Superseded);
    }
    listed.iter().try_for_each(|(key, _)| check_shard(context, bucket, key))?;
    let (mut objects, mut size_bytes) = (0_u64, 0_u64);
    for (key, found) in listed {
        let row_key = key::head(bucket, key.as_str());
        if context.tables.get(&row_key).is_none()
            && pending_write_back::find(context.tables, bucket, key).is_none()
        {
            let row = row_of(context, owner, found);
            rows::put(context.tables, row_key, &row);
            (objects, size_bytes) =
                (objects.saturating_add(1), size_bytes.saturating_add(found.size_bytes));
        }
    }
    version::update_counters(context, bucket, |row| {
        row.objects = row.objects.saturating_add(objects)
    });
    count_new(context, bucket, objects, size_bytes);
    Ok(Response::Done)
}

pub(crate) fn change(
    context: &mut Context<'_>,
    (bucket, owner): (BucketId, UserId),
    key: &ObjectKey,
    change: &OriginalChange,
) -> ApplyResult {
    check_shard(context, bucket, key)?;
    let row = migration_changes::shard_bucket(context, bucket)?;
    let mode = row.adoption.filter(|mode| mode.tracks_source()).ok_or(Rejection::Superseded)?;
    let is_versioned = row.versioning != Versioning::Off;
    let is_about_versions = matches!(change, OriginalChange::Versions(_));
    if change.transition().is_none() && is_about_versions != is_versioned {
        return Err(Rejection::Superseded);
    }

    let head = match change.transition().filter(|_| is_versioned) {
        Some(transition) => rows::get::<Transition>(context.tables, &key::transition(transition))
            .and_then(|moving| version::by_id(context.tables, bucket, key, moving.version)),
        None => version::head(context.tables, bucket, key),
    };
    let pending_write_back = pending_write_back::find(context.tables, bucket, key);
    let rows = KeyRows { bucket, owner, mode, key, is_versioned, head, pending_write_back };

    match change {
        OriginalChange::Versions(change) => rows.change_versions(context, change)?,
        OriginalChange::Observation { head, revision, found, occasion } => {
            rows.check_unchanged(*head, *revision)?;
            rows.observe(context, found.as_ref(), *occasion)?;
        }
        OriginalChange::BeginMove { transition, attributes } => {
            rows.begin_move(context, *transition, attributes)?
        }
        OriginalChange::Move {
            transition,
            attributes,
            checksum,
            whole,
            archive,
            marks_version,
        } => {
            let described = rows
                .described(*transition, attributes, checksum.as_ref(), archive.as_deref())
                .map(|version| Version { is_migrated: *marks_version, ..version });
            rows.finish_move(context, described, whole.as_ref())?;
        }
        OriginalChange::Stay { transition, reason } => rows.stay(context, *transition, reason)?,
        OriginalChange::Revert { revision, found } => rows.revert(context, *revision, found)?,
        OriginalChange::Claim { revision, found, returning } => {
            rows.claim(context, *revision, found.as_ref(), *returning)?
        }
        OriginalChange::Release { claim, found, returned, tags } => {
            rows.release(
                context,
                *claim,
                found.as_ref(),
                returned.map(|id| (id, tags.as_slice())),
            )?;
        }
    }
    Ok(Response::Done)
}

/// Deletes a page of a migration's rows. Refuses while an object would be lost with its row, or with the connection
/// to its source bucket.
pub(crate) fn purge(context: &mut Context<'_>, bucket: BucketId) -> ApplyResult {
    let (row, totals) = (
        migration_changes::shard_bucket(context, bucket)?,
        rows::pending_write_back::totals(context.tables, bucket),
    );
    let is_versioned = row.versioning != Versioning::Off;
    let heads_max = match row.adoption {
        Some(AdoptionMode::Clearing) if is_versioned && totals.first_change.is_none() => 0,
        Some(AdoptionMode::Clearing)
            if !is_versioned
                && totals.pending_write_backs == 0
                && totals.originals == row.objects =>
        {
            PURGED_ROWS_MAX
        }
        Some(AdoptionMode::Finished) if totals.originals == 0 => 0,
        Some(_) | None => return Err(Rejection::Superseded),
    };
    let heads = scan(context.tables, &key::rows_of_bucket(Prefix::Head, bucket)).take(heads_max);
    let heads = heads.filter_map(|(row_key, value)| {
        Some((ObjectKey::parse(key::split_head(&row_key)?.1).ok()?, rows::decode(&row_key, &value)))
    });
    let heads: Vec<(ObjectKey, Version)> = heads.collect();
    for (key, head) in &heads {
        migration_changes::forget_original(context, bucket, key, head);
        release::version(context, bucket, head);
        version::set_head(context, bucket, key, None);
    }
    let pending_write_backs: Vec<PendingWriteBack> = pending_write_back::page(
        context.tables,
        (Prefix::PendingWriteBack, bucket),
        "",
        PURGED_ROWS_MAX,
    );
    pending_write_backs
        .iter()
        .for_each(|row| _ = pending_write_back::remove(context, bucket, &row.key));
    let out_of_band_writes: Vec<OutOfBandWrite> = pending_write_back::page(
        context.tables,
        (Prefix::OutOfBandWrite, bucket),
        "",
        PURGED_ROWS_MAX,
    );
    out_of_band_writes
        .iter()
        .for_each(|row| pending_write_back::remove_out_of_band_write(context, bucket, &row.key));

    let is_rollback = row.adoption == Some(AdoptionMode::Clearing);
    let versions =
        if is_versioned && is_rollback { import::purge_versions(context, bucket) } else { 0 };
    let removals = import::purge_removals(context, bucket);

    let more =
        [heads.len(), pending_write_backs.len(), out_of_band_writes.len(), versions, removals]
            .contains(&PURGED_ROWS_MAX);
    if !more {
        context.tables.delete(&key::source_totals(bucket));
    }
    Ok(Response::Pruned { more })
}

impl KeyRows<'_> {
    fn is_original(&self) -> bool {
        self.head.as_ref().is_some_and(Version::is_original)
    }

    /// Makes the key's rows match the source bucket. `moved` says whether the source bucket has the data of the
    /// current object.
    fn follow(&self, context: &mut Context<'_>, found: Option<&Fingerprint>, moved: bool) {
        let Self { bucket, owner, key, .. } = *self;
        if let Some(former) = &self.head {
            migration_changes::forget_original(context, bucket, key, former);
            release::version_as(context, bucket, former, moved);
        }
        let row = found.map(|found| row_of(context, owner, found));
        version::set_head(context, bucket, key, row.as_ref());
        if let Some(found) = found {
            count_new(context, bucket, 1, found.size_bytes);
        }
        pending_write_back::remove(context, bucket, key);
    }
}

fn row_of(context: &Context<'_>, owner: UserId, found: &Fingerprint) -> Version {
    Version {
        id: context.version_id(),
        null: true,
        owner,
        size_bytes: found.size_bytes,
        etag: found.etag,
        checksum: None,
        modified: found.modified,
        compression_saved_bytes: 0,
        place_epoch: 1,
        is_migrated: false,
        alias: None,
        attributes: Attributes {
            storage_class: found.storage_class.clone(),
            ..Attributes::default()
        },
        body: Body::Original { is_retagged: false, has_unread_locks: false },
        tiered: None,
        archived: None,
        replication: ReplicationState::default(),
    }
}

fn count_new(context: &mut Context<'_>, bucket: BucketId, objects: u64, size_bytes: u64) {
    version::update_counters(context, bucket, |row| {
        row.size_bytes = row.size_bytes.saturating_add(size_bytes)
    });
    rows::pending_write_back::count(context, bucket, |all| {
        all.originals = all.originals.saturating_add(objects);
        all.original_bytes = all.original_bytes.saturating_add(size_bytes);
    });
}

fn check_shard(context: &Context<'_>, bucket: BucketId, key: &ObjectKey) -> Result<(), Rejection> {
    (shard_of(bucket, key, context.shards) == context.group)
        .then_some(())
        .ok_or(Rejection::Malformed)
}
