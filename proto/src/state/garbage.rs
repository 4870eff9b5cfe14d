//! The rows of blobs that nothing refers to: garbage (to be deleted), and then spent (deleted from the backend).
//! Workers delete only the blobs that these rows mark as garbage (I3).

use crate::id::BackendId;
use crate::object::{Blob, Location};
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::{BlobRow, BlobState, ShardBackend};
use crate::state::context::Context;
use crate::state::{epoch, key, rows};
use crate::tables::{Reader, Tables};
use crate::time::TimeMs;

/// Whether any copy of these bytes has a row: then the same command was applied before.
pub fn is_known(reader: &(impl Reader + ?Sized), blob: &Blob) -> bool {
    blob.copies.iter().any(|location| reader.get(&key::blob(*location)).is_some())
}

/// Removes the row of a deleted blob whose bytes a rolled-back store has again, as the pruning of its closed epoch
/// would later.
pub(crate) fn forget_spent(context: &mut Context<'_>, copy: Location) {
    let row: Option<BlobRow> = rows::get(context.tables, &key::blob(copy));
    let is_spent = row.is_some_and(|row| row.state == BlobState::Spent);

    // Earlier releases refuse such a blob, and have no command that starts this tracking.
    let is_known = rows::retention::is_tracked(context.tables);
    if is_spent && is_known && !epoch::is_open(context.tables, &copy.key) {
        context.tables.delete(&key::blob(copy));
    }
}

/// Turns bytes that were never visible into garbage that can be deleted at once. If their write epoch is closed, they
/// get no row: the epoch's sweep deletes them, and a blob row could outlive the epoch's row.
pub(crate) fn discard_new(context: &mut Context<'_>, blob: &Blob) {
    let ready_at = rows::retention::due_time_of_unused(context, context.now);
    discard(context, blob, ready_at);
}

fn discard(context: &mut Context<'_>, blob: &Blob, ready_at: TimeMs) {
    for location in &blob.copies {
        if epoch::is_open(context.tables, &location.key) {
            let state = BlobState::garbage(ready_at, false);
            add(context.tables, *location, blob, state);
        }
    }
}

/// `Done` confirms that nothing refers to the bytes, so that their writer may delete them.
pub(crate) fn discard_refused(context: &mut Context<'_>, blob: &Blob) -> Response {
    for location in &blob.copies {
        match rows::get::<BlobRow>(context.tables, &key::blob(*location)).map(|row| row.state) {
            None | Some(BlobState::Spent) => {}
            Some(BlobState::Garbage { ready_at, moved: false, .. }) if ready_at <= context.now => {}
            // A delayed duplicate of the refused command was accepted.
            Some(BlobState::Live(_) | BlobState::Pack(_) | BlobState::Garbage { .. }) => {
                return Response::Rejected(Rejection::Unknown);
            }
        }
    }

    if !is_known(context.tables, blob) {
        // No backup refers to these bytes, so their retention has always expired.
        discard(context, blob, TimeMs(0));
    }
    Response::Done
}

/// Whether a backend is lost or removed. Nothing can be read or deleted there, and no new bytes are
/// accepted for it. So a blob's row can be dropped without its key being taken for a new one (I2).
pub(crate) fn is_gone(reader: &dyn Reader, backend: BackendId) -> bool {
    rows::get::<ShardBackend>(reader, &key::shard_backend(backend))
        .is_some_and(|row| row.state.is_gone())
}

pub(crate) fn add(tables: &mut dyn Tables, location: Location, blob: &Blob, state: BlobState) {
    let BlobState::Garbage { ready_at, .. } = state else {
        return;
    };
    if is_gone(tables, location.backend) {
        tables.delete(&key::blob(location));
        rows::move_source::forget(tables, location);
        return;
    }
    let row = BlobRow { size_bytes: blob.size_bytes, crc64nvme: blob.crc64nvme, state };
    rows::put(tables, key::blob(location), &row);
    tables.put(key::garbage(ready_at, location), Vec::new());
}

/// Delays the deletion of garbage, and never advances it. Other locations are skipped.
pub(crate) fn postpone(
    context: &mut Context<'_>,
    locations: &[Location],
    until: TimeMs,
) -> Response {
    for location in locations {
        let row_key = key::blob(*location);
        let Some(mut row) = rows::get::<BlobRow>(context.tables, &row_key) else { continue };
        let BlobState::Garbage { ready_at, .. } = &mut row.state else { continue };

        context.tables.delete(&key::garbage(*ready_at, *location));
        *ready_at = until.max(*ready_at);
        context.tables.put(key::garbage(*ready_at, *location), Vec::new());
        rows::put(context.tables, row_key, &row);
    }
    Response::Done
}

/// Records that garbage was deleted from its backend, or that the backend is gone. Locations that
/// are not garbage are skipped.
pub(crate) fn collected(context: &mut Context<'_>, locations: &[Location]) -> Response {
    for location in locations {
        let row_key = key::blob(*location);
        let Some(row) = rows::get::<BlobRow>(context.tables, &row_key) else {
            continue;
        };
        let BlobState::Garbage { ready_at, .. } = row.state else {
            continue;
        };
        context.tables.delete(&key::garbage(ready_at, *location));
        rows::move_source::forget(context.tables, *location);

        let gone = is_gone(context.tables, location.backend);
        if gone || epoch::is_swept(context.tables, &location.key) {
            context.tables.delete(&row_key);
        } else {
            rows::put(context.tables, row_key, &BlobRow { state: BlobState::Spent, ..row });
        }
    }
    Response::Done
}
