//! Maintains the rows of packs, which each hold many small blobs, their *members*. A pack is a write-once blob of a
//! write epoch, so sweeps and garbage collection treat it like any other. Its row counts the live members, and it
//! becomes garbage when none is left (I12).

use crate::command::placement::PlacementChange;
use crate::id::BucketId;
use crate::id::form::{BlobForm, Extent, MEMBERS_MAX};
use crate::object::{Blob, Location};
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::pack::PackUsage;
use crate::row::{BlobRow, BlobState};
use crate::state::context::{ApplyResult, Context};
use crate::state::{garbage, guard, key, rows};

/// Records a new pack, which has no live member yet.
pub(super) fn create(
    context: &mut Context<'_>,
    bucket: BucketId,
    pack: &Blob,
    members: &[PlacementChange],
) -> Result<(), Rejection> {
    if garbage::is_known(context.tables, pack) {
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
        rows::pack::update(context, *copy, |usage| usage.shrunk = Some(now));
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

pub(crate) fn drop_empty(context: &mut Context<'_>, pack: Location) -> ApplyResult {
    let (whole, _) = rows::pack::find(context, pack)
        .filter(|(_, usage)| usage.live_members == 0)
        .ok_or(Rejection::Superseded)?;
    let ready_at = context.now.plus_ms(context.settings.drain_ms);
    garbage::add(context.tables, pack, &whole, BlobState::garbage(ready_at, false));
    Ok(Response::Done)
}

pub(crate) fn unused(context: &Context<'_>, bucket: BucketId) -> PackUsage {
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
