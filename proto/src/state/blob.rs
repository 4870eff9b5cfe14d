//! The state transitions of a blob's row: live (referenced), garbage (to be deleted) and spent (deleted from its
//! backend). Workers delete the blobs that these rows mark as garbage (I3). A blob that has a row never becomes live
//! a second time (I2).

use crate::id::BackendId;
use crate::object::{Blob, Location};
use crate::planted::{self, PlantedFault};
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::{BlobOwner, BlobRow, BlobState, ShardBackend};
use crate::state::context::Context;
use crate::state::{epoch, key, move_source, pack, retention, rows};
use crate::tables::{Reader, Tables};
use crate::time::TimeMs;

/// Whether any copy of these bytes has a row: then the same command was applied before.
pub fn is_known(reader: &(impl Reader + ?Sized), blob: &Blob) -> bool {
    blob.copies.iter().any(|location| reader.get(&key::blob(*location)).is_some())
}

/// Records the first reference to new bytes.
pub(crate) fn make_live(context: &mut Context<'_>, blob: &Blob, owner: &BlobOwner) {
    for location in &blob.copies {
        let state = BlobState::Live(owner.clone());
        let row = BlobRow { size_bytes: blob.size_bytes, crc64nvme: blob.crc64nvme, state };
        rows::put(context.tables, key::blob(*location), &row);
        if let Some(place) = location.in_pack() {
            pack::enter(context, place, owner.bucket());
        }
        let row_key = key::shard_backend(location.backend);
        rows::update::<ShardBackend>(context.tables, row_key, |backend| {
            backend.live_blobs = backend.live_blobs.saturating_add(1);
            backend.live_bytes = backend.live_bytes.saturating_add(blob.size_bytes);
        });
    }
}

/// Turns copies into garbage that stays readable for `drain_ms`, since a GET may be reading them.
/// `moved` says whether the bytes were copied to another tier or disk first.
pub(crate) fn release_copies(context: &mut Context<'_>, blob: &Blob, moved: bool) {
    let garbage = BlobState::garbage(drained_at(context), moved);
    release_into(context, blob, &garbage);
}

pub(super) fn drained_at(context: &Context<'_>) -> TimeMs {
    let drain_ms = match planted::is(PlantedFault::CollectedUndrained) {
        true => 0,
        false => context.settings.drain_ms,
    };
    context.now.plus_ms(drain_ms)
}

pub(super) fn release_into(context: &mut Context<'_>, blob: &Blob, state: &BlobState) {
    for location in &blob.copies {
        let garbage = state.clone();
        match location.in_pack() {
            Some(place) => {
                context.tables.delete(&key::blob(*location));
                pack::leave(context, place, garbage);
            }
            None => make_garbage(context.tables, *location, blob, garbage),
        }
        let row_key = key::shard_backend(location.backend);
        rows::update::<ShardBackend>(context.tables, row_key, |backend| {
            backend.live_blobs = backend.live_blobs.saturating_sub(1);
            backend.live_bytes = backend.live_bytes.saturating_sub(blob.size_bytes);
        });
    }
}

/// Turns bytes that were never visible into garbage that can be deleted at once. If their write epoch is closed, they
/// get no row: the epoch's sweep deletes them, and a blob row could outlive the epoch's row.
pub(crate) fn discard_new(context: &mut Context<'_>, blob: &Blob) {
    let ready_at = retention::due_time_of_unused(context, context.now);
    discard(context, blob, ready_at);
}

fn discard(context: &mut Context<'_>, blob: &Blob, ready_at: TimeMs) {
    for location in &blob.copies {
        if epoch::is_open(context.tables, &location.key) {
            let state = BlobState::garbage(ready_at, false);
            make_garbage(context.tables, *location, blob, state);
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

/// Changes which version or part live bytes belong to.
pub(crate) fn set_owner(context: &mut Context<'_>, blob: &Blob, owner: &BlobOwner) {
    for location in &blob.copies {
        rows::update::<BlobRow>(context.tables, key::blob(*location), |row| {
            row.state = BlobState::Live(owner.clone());
        });
    }
}

/// Whether a backend is lost or removed. Nothing can be read or deleted there, and no new bytes are
/// accepted for it. So a blob's row can be dropped without its key being taken for a new one (I2).
pub(crate) fn is_gone(reader: &dyn Reader, backend: BackendId) -> bool {
    rows::get::<ShardBackend>(reader, &key::shard_backend(backend))
        .is_some_and(|row| row.state.is_gone())
}

pub(super) fn make_garbage(
    tables: &mut dyn Tables,
    location: Location,
    blob: &Blob,
    state: BlobState,
) {
    let BlobState::Garbage { ready_at, .. } = state else {
        return;
    };
    if is_gone(tables, location.backend) {
        tables.delete(&key::blob(location));
        move_source::forget(tables, location);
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
        move_source::forget(context.tables, *location);

        let gone = is_gone(context.tables, location.backend);
        if gone || epoch::is_swept(context.tables, &location.key) {
            context.tables.delete(&row_key);
        } else {
            rows::put(context.tables, row_key, &BlobRow { state: BlobState::Spent, ..row });
        }
    }
    Response::Done
}
