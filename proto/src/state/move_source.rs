//! Tracks *move sources*: the old copies of a moved blob, until they are deleted. Garbage collection checks the live
//! blob before it deletes a source, and repair copies the source if the blob has no intact copy.
//!
//! Sources are recorded from `TrackMoveSources` on, so replicas of all releases apply the entries
//! before it alike.

use crate::command::Target;
use crate::id::VersionId;
use crate::object::{Blob, Location};
use crate::response::Response;
use crate::row::move_source::{MoveSource, Successor};
use crate::row::{BlobOwner, BlobRow, BlobState};
use crate::state::context::Context;
use crate::state::{garbage, key, rows, version};
use crate::tables::{Reader, scan};

/// Records the copies of `former` as sources of the blob at `place`. Call this before they are
/// released, because the release of a pack's last member can forget the sources in that pack.
pub(crate) fn record(context: &mut Context<'_>, former: &Blob, owner: &BlobOwner, place: u32) {
    let BlobOwner::Version { bucket, key, version } = owner else { return };
    if !rows::move_source::is_tracked(context.tables) {
        return;
    }

    for location in former.copies.iter().copied() {
        if garbage::is_gone(context.tables, location.backend) {
            continue;
        }

        // A member of a pack that was found after a recovery can be released twice.
        if let Some(earlier) = rows::get(context.tables, &key::move_source(location)) {
            rows::move_source::remove(context.tables, &earlier);
        }

        let source = MoveSource {
            location,
            bucket: *bucket,
            key: key.clone(),
            version: *version,
            place,
            size_bytes: former.size_bytes,
            crc64nvme: former.crc64nvme,
            released: context.now,
            corrupt_copies: Vec::new(),
        };
        context.tables.put(key::move_source_by_blob(&source), Vec::new());
        rows::put(context.tables, key::move_source(location), &source);
    }
}

/// Gives the sources of a version to the version that takes over its blobs.
pub(super) fn transfer(context: &mut Context<'_>, target: &Target, from: VersionId, to: VersionId) {
    let prefix = key::move_sources_of_version(target.bucket, from);
    let source_key_start = key::move_sources_of(target.bucket, from, 0).len();
    let sources: Vec<MoveSource> = scan(&*context.tables, &prefix)
        .filter_map(|(index_key, _)| rows::get(context.tables, index_key.get(source_key_start..)?))
        .filter(|source: &MoveSource| source.key == target.key)
        .collect();

    for source in sources {
        context.tables.delete(&key::move_source_by_blob(&source));

        let source = MoveSource { version: to, ..source };
        context.tables.put(key::move_source_by_blob(&source), Vec::new());
        rows::put(context.tables, key::move_source(source.location), &source);
    }
}

/// The version of a live copy, and the index of its blob there. `None` also if sources are not
/// recorded, and for the parts of an open upload.
pub(super) fn position(reader: &dyn Reader, copy: Location) -> Option<(BlobOwner, u32)> {
    if !rows::move_source::is_tracked(reader) {
        return None;
    }

    let row: BlobRow = rows::get(reader, &key::blob(copy))?;
    let BlobState::Live(owner) = row.state else { return None };
    let BlobOwner::Version { bucket, key, version } = &owner else { return None };

    let blobs = version::blobs(reader, &version::by_id(reader, *bucket, key, *version)?);
    let place = blobs.iter().position(|blob| blob.copies.contains(&copy))?;
    Some((owner, u32::try_from(place).ok()?))
}

/// The live blobs that were moved away from these garbage copies. A source of a deleted version has none.
pub fn successors(reader: &dyn Reader, garbage: &[Location]) -> Vec<Successor> {
    let sources_in = |stored: &Location| rows::all(reader, &key::move_sources_in(*stored));
    let with_blob = |source| Some(Successor { blob: live_blob(reader, &source)?, source });

    garbage.iter().flat_map(sources_in).filter_map(with_blob).collect()
}

fn live_blob(reader: &dyn Reader, source: &MoveSource) -> Option<Blob> {
    let version = version::by_id(reader, source.bucket, &source.key, source.version)?;
    let blob = version::blob_at(reader, &version, usize::try_from(source.place).ok()?)?;

    let is_same = (blob.size_bytes, blob.crc64nvme) == (source.size_bytes, source.crc64nvme);
    is_same.then_some(blob)
}

/// The sources of the blob that has this live copy, except those on lost backends.
pub fn of_copy(reader: &dyn Reader, copy: Location) -> Vec<MoveSource> {
    let Some((BlobOwner::Version { bucket, key, version }, place)) = position(reader, copy) else {
        return Vec::new();
    };

    let prefix = key::move_sources_of(bucket, version, place);
    scan(reader, &prefix)
        .filter_map(|(index_key, _)| {
            rows::get::<MoveSource>(reader, index_key.get(prefix.len()..)?)
        })
        .filter(|source| source.key == key && !garbage::is_gone(reader, source.location.backend))
        .filter(|source| live_blob(reader, source).is_some())
        .collect()
}

/// The former copy is no source, so it does not keep its pack. Earlier sources are still needed.
pub(super) fn carry_corruption(context: &mut Context<'_>, former: Location, new: Location) {
    if let Some(source) = rows::get(context.tables, &key::move_source(former)) {
        rows::move_source::remove(context.tables, &source);
    }
    note_condition(context, new, true);
}

pub(crate) fn note_condition(
    context: &mut Context<'_>,
    copy: Location,
    is_corrupt: bool,
) -> Response {
    for mut source in of_copy(context.tables, copy) {
        let live = live_blob(context.tables, &source).unwrap_or_default().copies;
        source.corrupt_copies.retain(|other| *other != copy && live.contains(other));
        if is_corrupt {
            source.corrupt_copies.push(copy);
        }

        rows::put(context.tables, key::move_source(source.location), &source);
    }
    Response::Done
}
