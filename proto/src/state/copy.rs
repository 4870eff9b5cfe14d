//! Adds and drops copies of a version that itself stays the same: this repairs lost copies and
//! empties backends. Bytes are written before metadata here too, and a concurrent overwrite or
//! DELETE wins.

use crate::command::PutCopy;
use crate::command::disks::MoveCopy;
use crate::object::{Blob, Body, Location, Part, Version};
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::{BlobOwner, BlobRow, BlobState, UploadPart};
use crate::state::context::{Context, Outcome};
use crate::state::{blob, guard, key, manifest, move_source, rows, version};
use crate::tables::Reader;

/// Adds a copy to the blob that has the copy `beside`, or replaces `beside`.
pub(crate) fn put(context: &mut Context<'_>, put: &PutCopy) -> Outcome {
    let [new] = put.blob.copies.as_slice() else {
        return Err(Rejection::Malformed);
    };
    guard::new_bytes(context, &put.blob)?;
    add_copy(context, put, *new).inspect_err(|_| blob::discard_new(context, &put.blob))?;
    Ok(Response::Done)
}

/// Moves a copy to another backend, unless the blob's copies have changed since the proposer read them.
pub(crate) fn relocate(context: &mut Context<'_>, moved: &MoveCopy) -> Outcome {
    let MoveCopy { put, from } = moved;
    let ([new], true) = (put.blob.copies.as_slice(), put.replaces) else {
        return Err(Rejection::Malformed);
    };
    guard::new_bytes(context, &put.blob)?;

    replace_unchanged(context, put, from, *new)
        .inspect_err(|_| blob::discard_new(context, &put.blob))?;
    Ok(Response::Done)
}

/// Changes nothing if it fails.
fn replace_unchanged(
    context: &mut Context<'_>,
    put: &PutCopy,
    from: &[Location],
    new: Location,
) -> Result<(), Rejection> {
    let position = move_source::position(context.tables, put.beside);
    let replace = |blob: &mut Blob| {
        if blob.copies != from {
            return Err(Rejection::Superseded);
        }
        if (blob.size_bytes, blob.crc64nvme) != (put.blob.size_bytes, put.blob.crc64nvme) {
            return Err(Rejection::BadDigest);
        }
        add_or_replace(blob, put, new)
    };
    let owner = edit_copies(context, put.beside, &replace)?;
    blob::make_live(context, &put.blob, &owner);

    let former = Blob { copies: vec![put.beside], ..put.blob.clone() };
    if let Some((owner, place)) = position {
        move_source::record(context, &former, &owner, place);
    }
    blob::release_copies(context, &former, true);
    Ok(())
}

/// Puts bytes that no row knew in the place of a copy that is missing. The proposer has proved that they
/// are the same. For bytes in another tier or in an archive, see `placement::relink`.
pub(crate) fn adopt(context: &mut Context<'_>, found: &PutCopy) -> Outcome {
    let [copy] = found.blob.copies.as_slice() else {
        return Err(Rejection::Malformed);
    };
    guard::found_bytes(context, copy)?;
    add_copy(context, found, *copy)?;
    Ok(Response::Done)
}

/// Returns the owner of the blob. Changes nothing if it fails.
pub(super) fn add_copy(
    context: &mut Context<'_>,
    put: &PutCopy,
    new: Location,
) -> Result<BlobOwner, Rejection> {
    let row: BlobRow =
        rows::get(context.tables, &key::blob(put.beside)).ok_or(Rejection::Superseded)?;
    let known = (row.size_bytes, row.crc64nvme);
    if matches!(row.state, BlobState::Live(_)) && known != (put.blob.size_bytes, put.blob.crc64nvme)
    {
        return Err(Rejection::BadDigest);
    }
    let position = move_source::position(context.tables, put.beside).filter(|_| put.replaces);
    let owner = edit_copies(context, put.beside, &|blob| add_or_replace(blob, put, new))?;
    blob::make_live(context, &put.blob, &owner);
    if put.replaces {
        release_source(context, &Blob { copies: vec![put.beside], ..put.blob.clone() }, position);
    }
    Ok(owner)
}

/// Drops one of several copies. The last one that can be read stays until its version releases it.
pub(crate) fn drop_copy(context: &mut Context<'_>, copy: Location) -> Outcome {
    let blob = blob_of(context.tables, copy).ok_or(Rejection::Superseded)?;
    let is_left =
        |other: &Location| *other != copy && !blob::is_gone(context.tables, other.backend);
    if !blob.copies.iter().any(is_left) {
        return Err(Rejection::Superseded);
    }
    let without = |blob: &mut Blob| {
        blob.copies.retain(|other| *other != copy);
        Ok(())
    };
    let position = move_source::position(context.tables, copy);
    edit_copies(context, copy, &without)?;
    release_source(context, &Blob { copies: vec![copy], ..blob }, position);
    Ok(Response::Done)
}

/// Releases a copy of a blob that stays live, at this position in its version.
fn release_source(context: &mut Context<'_>, former: &Blob, position: Option<(BlobOwner, u32)>) {
    if let Some((owner, place)) = position {
        move_source::record(context, former, &owner, place);
    }
    blob::release(context, former);
}

/// A key is written once, so the copy still has the bytes that the proposer read.
pub(crate) fn set_block_checksums(
    context: &mut Context<'_>,
    copy: Location,
    block_checksums: &[u8],
) -> Outcome {
    let set = |blob: &mut Blob| {
        if !blob.block_checksums.is_empty() {
            return Err(Rejection::Superseded);
        }
        blob.block_checksums = block_checksums.to_vec();
        Ok(())
    };

    edit_copies(context, copy, &set)?;
    Ok(Response::Done)
}

/// The live blob that `copy` belongs to, with all its copies.
pub fn blob_of(reader: &dyn Reader, copy: Location) -> Option<Blob> {
    let row: BlobRow = rows::get(reader, &key::blob(copy))?;
    let BlobState::Live(owner) = row.state else {
        return None;
    };
    let blobs = match &owner {
        BlobOwner::Version { bucket, key, version } => {
            version::blobs(reader, &version::by_id(reader, *bucket, key, *version)?)
        }
        BlobOwner::Part { upload, number, .. } => {
            let row: UploadPart = rows::get(reader, &key::part(*upload, *number))?;
            vec![row.part.blob]
        }
    };
    blobs.into_iter().find(|blob| blob.copies.contains(&copy))
}

/// Adds the new copy, or puts it in the place of `beside`. Refuses a second copy on one backend,
/// since both would be lost together.
fn add_or_replace(blob: &mut Blob, put: &PutCopy, new: Location) -> Result<(), Rejection> {
    let given_up = |copy: &Location| put.replaces && *copy == put.beside;
    let doubles = |copy: &Location| copy.backend == new.backend && !given_up(copy);
    if blob.copies.iter().any(doubles) {
        return Err(Rejection::Superseded);
    }
    match blob.copies.iter_mut().find(|copy| given_up(copy)) {
        Some(copy) => *copy = new,
        None => blob.copies.push(new),
    }
    Ok(())
}

/// An edit of one blob's list of copies. It changes nothing if it fails.
type CopyEdit<'a> = &'a dyn Fn(&mut Blob) -> Result<(), Rejection>;

/// Edits the live blob that has this copy, in every row that lists it, and returns the owner.
fn edit_copies(
    context: &mut Context<'_>,
    copy: Location,
    edit: CopyEdit<'_>,
) -> Result<BlobOwner, Rejection> {
    let row: BlobRow = rows::get(context.tables, &key::blob(copy)).ok_or(Rejection::Superseded)?;
    let BlobState::Live(owner) = row.state else {
        return Err(Rejection::Superseded);
    };
    match &owner {
        BlobOwner::Version { bucket, key, version } => {
            let found = version::by_id(context.tables, *bucket, key, *version);
            let changed =
                edit_in_version(context, found.ok_or(Rejection::Superseded)?, copy, edit)?;
            version::update(context, *bucket, key, &changed);
        }
        BlobOwner::Part { upload, number, .. } => {
            let row_key = key::part(*upload, *number);
            let mut row: UploadPart =
                rows::get(context.tables, &row_key).ok_or(Rejection::Superseded)?;
            edit_in_blob(&mut row.part.blob, copy, edit)?;
            rows::put(context.tables, row_key, &row);
        }
    }
    Ok(owner)
}

fn edit_in_blob(blob: &mut Blob, copy: Location, edit: CopyEdit<'_>) -> Result<(), Rejection> {
    match blob.copies.contains(&copy) {
        true => edit(blob),
        false => Err(Rejection::Superseded),
    }
}

fn edit_in_parts(parts: &mut [Part], copy: Location, edit: CopyEdit<'_>) -> Result<(), Rejection> {
    let part = parts.iter_mut().find(|part| part.blob.copies.contains(&copy));
    edit_in_blob(&mut part.ok_or(Rejection::Superseded)?.blob, copy, edit)
}

/// Edits the blob in the version or in its manifest rows, and raises the place epoch (I9).
fn edit_in_version(
    context: &mut Context<'_>,
    mut version: Version,
    copy: Location,
    edit: CopyEdit<'_>,
) -> Result<Version, Rejection> {
    match &mut version.body {
        Body::Original { .. } => return Err(Rejection::Superseded),
        Body::Whole(blob) => edit_in_blob(blob, copy, edit)?,
        Body::Parts(parts) => edit_in_parts(parts, copy, edit)?,
        Body::Manifest { .. } => {
            let rows = manifest::rows_of(context.tables, version.manifest_id());
            let has_it = |part: &Part| part.blob.copies.contains(&copy);
            let found = rows.into_iter().find(|(_, row)| row.0.iter().any(has_it));
            let (row_key, mut row) = found.ok_or(Rejection::Superseded)?;
            edit_in_parts(&mut row.0, copy, edit)?;
            rows::put(context.tables, row_key, &row);
        }
    }
    version.place_epoch = version.place_epoch.saturating_add(1);
    Ok(version)
}
