//! Paged scans of a shard's rows for workers and `verify`: write epochs, garbage, blobs and versions.

use std::ops::Bound;

use crate::catalog::{Answer, ScanPosition};
use crate::id::{BackendId, BlobKey, BucketId, EpochId, GroupId, NodeId};
use crate::name::ObjectKey;
use crate::object::{Location, Version, VersionEntry};
use crate::row::{BlobRow, BlobState, Garbage};
use crate::state::key::{self, Prefix};
use crate::state::rows;
use crate::state::version::with_parts;
use crate::tables::{Reader, TableRow};
use crate::time::TimeMs;

/// A version or delete marker, and where a scan that ends with it continues.
type Scanned = (ScanPosition, VersionEntry);

/// What identifies an epoch within a shard.
pub type EpochName = (u32, NodeId, EpochId);

/// Garbage of one backend that may be deleted at `until`, oldest first. The index only finds it;
/// the blob's own row decides.
pub fn garbage(
    reader: &dyn Reader,
    backend: BackendId,
    until: TimeMs,
    limit: usize,
) -> Vec<Garbage> {
    let from = key::garbage_from(backend, TimeMs(0));
    let to = key::garbage_from(backend, until.plus_ms(1));
    garbage_between(reader, &from, &to, limit)
}

pub fn garbage_after(
    reader: &dyn Reader,
    after: &Garbage,
    until: TimeMs,
    limit: usize,
) -> Vec<Garbage> {
    if until < after.ready_at {
        return Vec::new();
    }

    let from = key::garbage(after.ready_at, after.location);
    let to = key::garbage_from(after.location.backend, until.plus_ms(1));
    garbage_between(reader, &from, &to, limit)
}

fn garbage_between(reader: &dyn Reader, after: &[u8], before: &[u8], limit: usize) -> Vec<Garbage> {
    reader
        .range(Bound::Excluded(after), Bound::Excluded(before))
        .filter_map(|(row_key, _)| key::split_garbage(&row_key))
        .filter_map(|(_, location)| {
            let row: BlobRow = rows::get(reader, &key::blob(location))?;
            match row.state {
                BlobState::Garbage { ready_at, moved, .. } => {
                    Some(Garbage { ready_at, location, size_bytes: row.size_bytes, moved })
                }
                BlobState::Live(_) | BlobState::Pack(_) | BlobState::Spent => None,
            }
        })
        .take(limit)
        .collect()
}

/// Blob rows in key order.
pub fn blobs(
    reader: &dyn Reader,
    after: Option<Location>,
    limit: usize,
) -> Vec<(Location, BlobRow)> {
    let prefix = key::all(Prefix::Blob);
    rows::after_row(reader, &prefix, after.map(key::blob))
        .filter_map(|(row_key, value)| {
            Some((key::split_blob(&row_key)?, rows::decode(&row_key, &value)))
        })
        .take(limit)
        .collect()
}

/// A sweep's view of an epoch: its row, and which of `blobs` must be kept, both from one snapshot.
pub fn sweep_view(
    reader: &dyn Reader,
    shard: GroupId,
    backend: BackendId,
    (generation, node, epoch): EpochName,
    blobs: &[BlobKey],
) -> Answer {
    let mut garbage = false;
    let mut keeps = |blob: &&BlobKey| {
        let name = (blob.generation, blob.node, blob.epoch);
        // This sweep knows nothing of other epochs, so it must keep their blobs.
        if blob.shard != shard || name != (generation, node, epoch) {
            return true;
        }
        let row: Option<BlobRow> = rows::get(reader, &key::blob(Location { backend, key: **blob }));
        match row.map(|row| row.state) {
            Some(BlobState::Live(_) | BlobState::Pack(_)) => true,
            Some(BlobState::Garbage { .. }) => {
                garbage = true;
                true
            }
            Some(BlobState::Spent) | None => false,
        }
    };
    let kept = blobs.iter().filter(&mut keeps).copied().collect();
    let epoch = rows::get(reader, &key::epoch(generation, node, epoch));
    Answer::SweepView { epoch, kept, garbage }
}

/// All head rows first, then all version rows, so the current object of a versioned key comes
/// twice.
pub fn versions(reader: &dyn Reader, after: Option<&ScanPosition>, limit: usize) -> Vec<Scanned> {
    let mut found = Vec::new();
    let in_heads = after.is_none_or(|position| position.version.is_none());
    if in_heads {
        let after = after.map(|position| key::head(position.bucket, position.key.as_str()));
        let heads = rows::after_row(reader, &key::all(Prefix::Head), after);
        found.extend(heads.filter_map(|row| head_of(reader, &row)).take(limit));
    }
    let after = match after {
        Some(position) if !in_heads => position.version.map(|id| version_row(reader, position, id)),
        Some(_) | None => None,
    };
    let room = limit.saturating_sub(found.len());
    let rest = rows::after_row(reader, &key::all(Prefix::Version), after);
    found.extend(rest.filter_map(|row| version_of(reader, &row)).take(room));
    found
}

/// The key of the version row at which a scan stopped.
fn version_row(reader: &dyn Reader, position: &ScanPosition, id: crate::id::VersionId) -> Vec<u8> {
    let null = key::null_version(position.bucket, &position.key);
    let null_id = rows::get::<VersionEntry>(reader, &null).map(|entry| entry.id());
    if null_id == Some(id) { null } else { key::version(position.bucket, &position.key, id) }
}

fn head_of(reader: &dyn Reader, (row_key, value): &TableRow) -> Option<Scanned> {
    let (bucket, text) = key::split_head(row_key)?;
    let version: Version = rows::decode(row_key, value);
    let position = ScanPosition { bucket, key: ObjectKey::parse(text).ok()?, version: None };
    Some((position, VersionEntry::Object(with_parts(reader, version))))
}

fn version_of(reader: &dyn Reader, (row_key, value): &TableRow) -> Option<Scanned> {
    let (bucket, key, _): (BucketId, _, _) = key::split_version(row_key)?;
    let entry = match rows::decode::<VersionEntry>(row_key, value) {
        VersionEntry::Object(version) => VersionEntry::Object(with_parts(reader, version)),
        VersionEntry::DeleteMarker(marker) => VersionEntry::DeleteMarker(marker),
    };
    let position = ScanPosition { bucket, key, version: Some(entry.id()) };
    Some((position, entry))
}
