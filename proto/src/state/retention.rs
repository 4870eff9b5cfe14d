//! Records which garbage is retained for scheduled backups; Object Lock retention is in `lock.rs`. The copies of a
//! deleted version name each other and their bucket, so that repair can maintain them. Bytes that never belonged to a
//! version are not retained.
//!
//! Both apply from `TrackRetention` on, so replicas of all releases apply the entries before it alike.

use crate::id::BucketId;
use crate::object::{Blob, Location};
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::{BlobRow, BlobState};
use crate::state::context::{ApplyResult, Context};
use crate::state::rows::retention::EXPIRED;
use crate::state::{blob, garbage, guard, key, rows};
use crate::time::TimeMs;

/// Releases a part of an open upload. No quota counts such parts, so they could fill the disks if retained.
pub(crate) fn release_part(context: &mut Context<'_>, part: &Blob) {
    let ready_at = rows::retention::due_time_of_unused(context, blob::drained_at(context));
    blob::release_into(context, part, &BlobState::garbage(ready_at, false));
}

/// Releases a blob of a deleted or overwritten version.
pub(crate) fn release_deleted(context: &mut Context<'_>, bucket: BucketId, deleted: &Blob) {
    // A pack is retained as a whole, and has other copies than its last member.
    let is_packed = deleted.copies.iter().any(|copy| copy.in_pack().is_some());
    if is_packed || !rows::retention::is_tracked(context.tables) {
        return blob::release_copies(context, deleted, false);
    }

    let garbage = BlobState::Garbage {
        ready_at: blob::drained_at(context),
        moved: false,
        bucket: Some(bucket),
        copies: deleted.copies.clone(),
    };
    blob::release_into(context, deleted, &garbage);
}

/// After a rejection, the sweep of their epoch deletes the new bytes.
pub(super) fn add_copy(
    context: &mut Context<'_>,
    source: Location,
    copy: Location,
    damaged: &[Location],
) -> ApplyResult {
    let row: BlobRow =
        rows::get(context.tables, &key::blob(source)).ok_or(Rejection::Superseded)?;
    let BlobState::Garbage { copies: known, ready_at: TimeMs(1..), .. } = &row.state else {
        return Err(Rejection::Superseded);
    };

    let new = blob_at(copy, &row);
    if garbage::is_known(context.tables, &new) {
        return Err(Rejection::Unknown);
    }
    guard::new_bytes_of_form(context, &new, source.key.form)?;

    let mut all = known.clone();
    all.retain(|one| *one != source && !damaged.contains(one));
    all.extend([source, copy]);

    garbage::add(context.tables, copy, &new, row.state);
    for one in &all {
        set_copies(context, *one, &all);
    }
    for one in damaged {
        expire(context, *one);
    }
    Ok(Response::Done)
}

fn set_copies(context: &mut Context<'_>, copy: Location, all: &[Location]) {
    let Some(mut row) = rows::get::<BlobRow>(context.tables, &key::blob(copy)) else { return };
    let BlobState::Garbage { copies, .. } = &mut row.state else { return };

    *copies = all.to_vec();
    rows::put(context.tables, key::blob(copy), &row);
}

fn expire(context: &mut Context<'_>, copy: Location) {
    let Some(row) = rows::get::<BlobRow>(context.tables, &key::blob(copy)) else { return };
    let BlobState::Garbage { ready_at, .. } = row.state else { return };

    let replaced = BlobState::garbage(EXPIRED, true);
    context.tables.delete(&key::garbage(ready_at, copy));
    garbage::add(context.tables, copy, &blob_at(copy, &row), replaced);
}

fn blob_at(copy: Location, row: &BlobRow) -> Blob {
    let BlobRow { size_bytes, crc64nvme, .. } = *row;
    Blob { size_bytes, crc64nvme, copies: vec![copy], ..Blob::default() }
}
