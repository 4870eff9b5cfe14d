//! Finds a live blob by one of its copies, and edits it in the rows of its version or upload.

use std::collections::BTreeSet;

use crate::command::MovedBlob;
use crate::object::{Blob, Body, Location, Part, Version};
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::{BlobOwner, BlobRow, BlobState, UploadPart};
use crate::state::context::{ApplyResult, Context};
use crate::state::{key, manifest, rows, version};
use crate::tables::Reader;

/// Gives a blob its new copies, if it still has exactly those that the proposer saw.
pub(crate) fn compare_and_set(blob: &mut Blob, moved: &MovedBlob) -> Result<(), Rejection> {
    if BTreeSet::from_iter(&blob.copies) != BTreeSet::from_iter(&moved.from) {
        return Err(Rejection::Superseded);
    }
    if (blob.size_bytes, blob.crc64nvme) != (moved.blob.size_bytes, moved.blob.crc64nvme) {
        return Err(Rejection::BadDigest);
    }

    blob.copies = moved.blob.copies.clone();
    Ok(())
}

/// A key is written once, so the copy still has the bytes that the proposer read.
pub(crate) fn set_block_checksums(
    context: &mut Context<'_>,
    copy: Location,
    block_checksums: &[u8],
) -> ApplyResult {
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

/// An edit of one blob's list of copies. It is discarded if it fails.
type CopyEdit<'a> = &'a dyn Fn(&mut Blob) -> Result<(), Rejection>;

/// Edits the live blob that has this copy, in every row that lists it, and returns the owner.
pub(super) fn edit_copies(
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

/// Edits the blob in the version or in its manifest rows, and raises the placement epoch (I9).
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
