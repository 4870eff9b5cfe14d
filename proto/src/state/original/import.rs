//! Creates and removes the rows of the versions that a migration imports from a versioned source bucket.
//!
//! Such a source is never changed after the cutover, so there are no pending write-backs. The shard only records
//! that clients have changed something, which ends the possibility of a rollback, and which imported
//! versions they have removed, so that those do not come back.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{PURGED_ROWS_MAX, check_shard, count_new, row_of};
use crate::id::order::CLOCK_MAX;
use crate::id::{BucketId, UserId, VersionId};
use crate::name::ObjectKey;
use crate::object::replication_status::{MirrorState, ReplicationStatus};
use crate::object::{Body, DeleteMarker, Version, VersionEntry};
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::Versioning;
use crate::row::history::{HISTORY_VERSIONS_MAX, History, SourceVersion};
use crate::row::source_bucket::AdoptionMode;
use crate::state::context::{ApplyResult, Context};
use crate::state::key::{self, Prefix};
use crate::state::{alias, migration_changes, release, rows, shard, version};
use crate::tables::{Reader, scan};
use crate::time::TimeMs;

/// Imports versions of one key.
pub(super) struct Import<'a> {
    pub bucket: BucketId,
    pub owner: UserId,
    pub key: &'a ObjectKey,
    pub has_locks: bool,
}

/// Gives rows to those keys that have none.
pub(crate) fn add(
    context: &mut Context<'_>,
    (bucket, owner): (BucketId, UserId),
    has_locks: bool,
    histories: &[History],
) -> ApplyResult {
    let row = migration_changes::shard_bucket(context, bucket)?;
    if row.adoption != Some(AdoptionMode::Indexing) || row.versioning == Versioning::Off {
        return Err(Rejection::Superseded);
    }
    for history in histories {
        check_shard(context, bucket, &history.key)?;
        check_history(&history.versions)?;
    }

    if !shard::has_versions(context.tables, bucket) {
        version::update_counters(context, bucket, |row| row.has_only_timed_ids = true);
    }
    for History { key, versions } in histories {
        if version::newest(context.tables, bucket, key).is_none() {
            Import { bucket, owner, key, has_locks }.replace(context, &[], versions);
        }
    }
    Ok(Response::Done)
}

pub(super) fn check_history(versions: &[SourceVersion]) -> Result<(), Rejection> {
    let ids = BTreeSet::from_iter(versions.iter().map(SourceVersion::lookup_id));
    let is_valid = versions.len() <= HISTORY_VERSIONS_MAX
        && versions.len() == ids.len()
        && versions.iter().all(SourceVersion::has_valid_id);
    is_valid.then_some(()).ok_or(Rejection::Malformed)
}

impl Import<'_> {
    /// Replaces the key's entries by the source's list of versions. The oldest entries stay as far as they agree with
    /// it.
    pub fn replace(
        &self,
        context: &mut Context<'_>,
        present: &[VersionEntry],
        found: &[SourceVersion],
    ) {
        let mut time = TimeMs(0);
        let mut kept = 0_usize;
        for (entry, listed) in present.iter().rev().zip(found.iter().rev()) {
            if SourceVersion::of(entry).as_ref() != Some(listed) {
                break;
            }
            time = entry.id().time().unwrap_or_default();
            kept = kept.saturating_add(1);
        }

        for entry in present.iter().rev().skip(kept) {
            discard(context, self.bucket, self.key, entry);
        }

        let latest = latest_time(context, self.bucket);
        for (rank, listed) in (1_u64..).zip(found.iter().rev()).skip(kept) {
            time = time.max(listed.modified.min(latest));
            self.put(context, time, rank, listed);
        }
        update_head(context, self.bucket, self.key);
    }

    /// Adds one entry. The caller has to update the head.
    pub fn put(&self, context: &mut Context<'_>, time: TimeMs, rank: u64, found: &SourceVersion) {
        let Self { bucket, owner, key, has_locks } = *self;
        let hash = xxh3_64_with_seed(key.as_str().as_bytes(), found.lookup_id().index);
        let id = VersionId::imported(time, rank, hash);
        let null = found.id.is_none();

        let entry = match found.fingerprint() {
            Some(object) => {
                count_new(context, bucket, 1, object.size_bytes);
                VersionEntry::Object(Version {
                    id,
                    null,
                    alias: found.id.clone(),
                    body: Body::Original { is_retagged: false, has_unread_locks: has_locks },
                    ..row_of(context, owner, &object)
                })
            }
            None => VersionEntry::DeleteMarker(DeleteMarker {
                mirror: MirrorState::default(),
                id,
                null,
                alias: found.id.clone(),
                owner,
                modified: found.modified,
                replication: ReplicationStatus::Unasked,
            }),
        };

        rows::put(context.tables, version::row_key(bucket, key, &entry), &entry);
        alias::add(context.tables, bucket, key, &entry);
        migration_changes::count(context, bucket, &entry, 1);
    }

    /// Records that the source has a version which clients must not see.
    pub fn ignore(&self, context: &mut Context<'_>, found: &SourceVersion) {
        let row_key = key::removed_import(self.bucket, self.key, found.lookup_id());
        rows::put(context.tables, row_key, found);
    }
}

/// The imported entries of a key, the newest first.
pub(super) fn entries(reader: &dyn Reader, bucket: BucketId, key: &ObjectKey) -> Vec<VersionEntry> {
    let prefix = key::rows_of_key(Prefix::Version, bucket, key.as_str());
    let all = scan(reader, &prefix)
        .map(|(row_key, value)| rows::decode::<VersionEntry>(&row_key, &value));

    let mut imported = Vec::from_iter(all.filter(|entry| entry.id().is_imported()));
    imported.sort_by_key(|entry| Reverse(entry.id()));
    imported
}

/// The latest time at which an imported version sorts below every write, whatever the source's clock says.
pub(super) fn latest_time(context: &Context<'_>, bucket: BucketId) -> TimeMs {
    let first_write = rows::pending_write_back::totals(context.tables, bucket)
        .first_change
        .unwrap_or(context.now);
    TimeMs(first_write.min(CLOCK_MAX).0.saturating_sub(1))
}

pub(super) fn update_head(context: &mut Context<'_>, bucket: BucketId, key: &ObjectKey) {
    let head = version::newest(context.tables, bucket, key).and_then(VersionEntry::object);
    version::set_head(context, bucket, key, head.as_ref());
}

/// Removes an imported entry because the source is authoritative for it. This is no client's change.
pub(super) fn discard(
    context: &mut Context<'_>,
    bucket: BucketId,
    key: &ObjectKey,
    entry: &VersionEntry,
) {
    context.tables.delete(&version::row_key(bucket, key, entry));
    alias::remove(context.tables, bucket, key, entry);
    migration_changes::count(context, bucket, entry, -1);

    if let VersionEntry::Object(object) = entry {
        migration_changes::forget_original(context, bucket, key, object);
        release::version_as(context, bucket, object, true);
    }
    update_head(context, bucket, key);
}

/// Removes a page of versions in a rollback, and returns their number.
pub(super) fn purge_versions(context: &mut Context<'_>, bucket: BucketId) -> usize {
    let prefix = key::rows_of_bucket(Prefix::Version, bucket);
    let page: Vec<(ObjectKey, VersionEntry)> = scan(context.tables, &prefix)
        .take(PURGED_ROWS_MAX)
        .filter_map(|(row_key, value)| {
            Some((key::split_version(&row_key)?.1, rows::decode(&row_key, &value)))
        })
        .collect();

    for (key, entry) in &page {
        discard(context, bucket, key, entry);
    }
    page.len()
}

/// Removes a page of the records of removed versions, and returns their number.
pub(super) fn purge_removals(context: &mut Context<'_>, bucket: BucketId) -> usize {
    let prefix = key::rows_of_bucket(Prefix::RemovedImport, bucket);
    let page: Vec<_> =
        scan(context.tables, &prefix).take(PURGED_ROWS_MAX).map(|(row_key, _)| row_key).collect();

    for row_key in &page {
        context.tables.delete(row_key);
    }
    page.len()
}
