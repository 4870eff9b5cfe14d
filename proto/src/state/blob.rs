//! Makes a blob live when a version refers to it, and releases its copies when none does any more. A pack counts its
//! live members (I12). A blob that has a row never becomes live a second time (I2).

use crate::id::BucketId;
use crate::id::form::Extent;
use crate::object::{Blob, Location};
use crate::planted::{self, PlantedFault};
use crate::row::pack::PackUsage;
use crate::row::{BlobOwner, BlobRow, BlobState, ShardBackend};
use crate::state::context::Context;
use crate::state::{garbage, key, pack, rows};
use crate::time::TimeMs;

/// Records the first reference to new bytes.
pub(crate) fn make_live(context: &mut Context<'_>, blob: &Blob, owner: &BlobOwner) {
    for location in &blob.copies {
        let state = BlobState::Live(owner.clone());
        let row = BlobRow { size_bytes: blob.size_bytes, crc64nvme: blob.crc64nvme, state };
        rows::put(context.tables, key::blob(*location), &row);
        if let Some(place) = location.in_pack() {
            enter_pack(context, place, owner.bucket());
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
                leave_pack(context, place, garbage);
            }
            None => garbage::add(context.tables, *location, blob, garbage),
        }
        let row_key = key::shard_backend(location.backend);
        rows::update::<ShardBackend>(context.tables, row_key, |backend| {
            backend.live_blobs = backend.live_blobs.saturating_sub(1);
            backend.live_bytes = backend.live_bytes.saturating_sub(blob.size_bytes);
        });
    }
}

/// Changes which version or part live bytes belong to.
pub(crate) fn set_owner(context: &mut Context<'_>, blob: &Blob, owner: &BlobOwner) {
    for location in &blob.copies {
        rows::update::<BlobRow>(context.tables, key::blob(*location), |row| {
            row.state = BlobState::Live(owner.clone());
        });
    }
}

/// Counts a member that has become live. A pack without a row was found on its backend after a catalog rollback.
pub(super) fn enter_pack(
    context: &mut Context<'_>,
    (pack, extent): (Location, Extent),
    bucket: BucketId,
) {
    let found =
        PackUsage { shrunk: Some(context.now), is_found: true, ..pack::unused(context, bucket) };
    let found = BlobRow { size_bytes: 0, crc64nvme: 0, state: BlobState::Pack(found) };
    let mut row = rows::get(context.tables, &key::blob(pack)).unwrap_or(found);
    row.size_bytes = row.size_bytes.max(extent.range().end);
    if let BlobState::Pack(usage) = &mut row.state {
        usage.live_members = usage.live_members.saturating_add(1);
        usage.live_bytes = usage.live_bytes.saturating_add(extent.size_bytes.into());
    }
    rows::put(context.tables, key::blob(pack), &row);
}

/// Counts a member that is no longer live. After the last one, the pack gets the state `garbage`. A pack that was
/// found after a rollback waits for [`drop_empty`] instead, since more of its members may be found.
pub(super) fn leave_pack(
    context: &mut Context<'_>,
    (pack, extent): (Location, Extent),
    mut garbage: BlobState,
) {
    let now = context.now;
    let is_recorded_move = matches!(garbage, BlobState::Garbage { moved: true, .. })
        && rows::retention::is_tracked(context.tables);

    let left = rows::pack::update(context, pack, |usage| {
        usage.has_only_moves = is_recorded_move && !usage.may_have_deleted_members();
        usage.live_members = usage.live_members.saturating_sub(1);
        usage.live_bytes = usage.live_bytes.saturating_sub(extent.size_bytes.into());
        usage.shrunk.get_or_insert(now);
    });
    let is_dead = |usage: &PackUsage| {
        usage.live_members <= u32::from(planted::is(PlantedFault::PackCollectedEarly))
    };
    let Some((whole, usage)) = left.filter(|(_, usage)| is_dead(usage) && !usage.is_found) else {
        return;
    };

    if let BlobState::Garbage { bucket, .. } = &mut garbage {
        *bucket = usage.has_only_moves.then_some(usage.bucket);
    }
    garbage::add(context.tables, pack, &whole, garbage);
}
