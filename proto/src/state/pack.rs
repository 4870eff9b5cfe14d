//! Maintains the rows of packs, which each hold many small blobs, their *members*. A pack is a write-once blob of a
//! write epoch, so sweeps and garbage collection treat it like any other. Its row counts the live members, and it
//! becomes garbage when none is left (I12).

use crate::command::placement::PlacementChange;
use crate::id::BucketId;
use crate::id::form::{BlobForm, Extent, MEMBERS_MAX};
use crate::object::{Blob, Location};
use crate::planted::{self, PlantedFault};
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::pack::PackUsage;
use crate::row::{BlobRow, BlobState};
use crate::state::context::{ApplyResult, Context};
use crate::state::{blob, guard, key, retention, rows};

/// Records a new pack, which has no live member yet.
pub(super) fn create(
    context: &mut Context<'_>,
    bucket: BucketId,
    pack: &Blob,
    members: &[PlacementChange],
) -> Result<(), Rejection> {
    if blob::is_known(context.tables, pack) {
        return Err(Rejection::Unknown);
    }
    if !is_well_formed(pack, members) {
        return Err(Rejection::Malformed);
    }
    guard::new_bytes_of_form(context, pack, BlobForm::Pack)?;

    for copy in &pack.copies {
        let state = BlobState::Pack(unused(context, bucket));
        let row = BlobRow { size_bytes: pack.size_bytes, crc64nvme: pack.crc64nvme, state };
        rows::put(context.tables, key::blob(*copy), &row);
    }
    Ok(())
}

/// For a new pack with a member that never became live.
pub(super) fn note_unused_space(context: &mut Context<'_>, pack: &Blob) {
    let now = context.now;
    for copy in &pack.copies {
        update(context, *copy, |usage| usage.shrunk = Some(now));
    }
}

fn is_well_formed(pack: &Blob, members: &[PlacementChange]) -> bool {
    let end = members.iter().try_fold(0, |end, member| {
        let range = extent_in(pack, member)?.range();
        (range.start > end).then_some(range.end)
    });
    members.len() <= MEMBERS_MAX && end.is_some_and(|end| end <= pack.size_bytes)
}

/// `None` unless the new copies are the same extent in every copy of the pack.
fn extent_in(pack: &Blob, member: &PlacementChange) -> Option<Extent> {
    let [moved] = member.blobs.as_slice() else { return None };
    let (_, extent) = moved.new_copies().next()?.in_pack()?;

    let expected = pack.copies.iter().map(|copy| copy.with_form(BlobForm::Member(extent)));
    moved.new_copies().eq(expected).then_some(extent)
}

/// Counts a member that has become live. A pack without a row was found on its backend after a catalog rollback.
pub(super) fn enter(
    context: &mut Context<'_>,
    (pack, extent): (Location, Extent),
    bucket: BucketId,
) {
    let found = PackUsage { shrunk: Some(context.now), is_found: true, ..unused(context, bucket) };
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
pub(super) fn leave(
    context: &mut Context<'_>,
    (pack, extent): (Location, Extent),
    mut garbage: BlobState,
) {
    let now = context.now;
    let is_recorded_move = matches!(garbage, BlobState::Garbage { moved: true, .. })
        && retention::is_tracked(context.tables);

    let left = update(context, pack, |usage| {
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
    blob::make_garbage(context.tables, pack, &whole, garbage);
}

pub(crate) fn drop_empty(context: &mut Context<'_>, pack: Location) -> ApplyResult {
    let (whole, _) = find(context, pack)
        .filter(|(_, usage)| usage.live_members == 0)
        .ok_or(Rejection::Superseded)?;
    let ready_at = context.now.plus_ms(context.settings.drain_ms);
    blob::make_garbage(context.tables, pack, &whole, BlobState::garbage(ready_at, false));
    Ok(Response::Done)
}

/// Whether a member that was found on a backend may become live: its pack has no row, or was itself found after a
/// rollback. Members of any other pack have been live before (I2).
pub(super) fn takes_found(context: &Context<'_>, pack: Location) -> bool {
    context.tables.get(&key::blob(pack)).is_none()
        || find(context, pack).is_some_and(|(_, usage)| usage.is_found)
}

fn unused(context: &Context<'_>, bucket: BucketId) -> PackUsage {
    PackUsage {
        bucket,
        live_members: 0,
        live_bytes: 0,
        written: context.now,
        shrunk: None,
        is_found: false,
        has_only_moves: false,
    }
}

/// The size, the checksum and the usage of a pack that is in use.
fn find(context: &Context<'_>, pack: Location) -> Option<(Blob, PackUsage)> {
    let BlobRow { size_bytes, crc64nvme, state: BlobState::Pack(usage) } =
        rows::get(context.tables, &key::blob(pack))?
    else {
        return None;
    };
    Some((Blob { size_bytes, crc64nvme, ..Blob::default() }, usage))
}

fn update(
    context: &mut Context<'_>,
    pack: Location,
    change: impl FnOnce(&mut PackUsage),
) -> Option<(Blob, PackUsage)> {
    let (whole, mut usage) = find(context, pack)?;
    change(&mut usage);
    let row = BlobRow {
        size_bytes: whole.size_bytes,
        crc64nvme: whole.crc64nvme,
        state: BlobState::Pack(usage),
    };
    rows::put(context.tables, key::blob(pack), &row);
    Some((whole, usage))
}
