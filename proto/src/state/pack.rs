//! Packs. Each is a write-once blob of an epoch like any other, so sweeps and the collector treat it so. Its
//! row counts the members that are live, and it becomes garbage when the last one leaves (I12).

use crate::command::packs::{PackBlobs, PackMember};
use crate::command::{MoveBlobs, MovedBlob, PutCopy};
use crate::id::BucketId;
use crate::id::form::{BlobForm, Extent, MEMBERS_MAX};
use crate::object::{Blob, Location};
use crate::planted::{self, PlantedFault};
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::pack::PackUsage;
use crate::row::{BlobRow, BlobState};
use crate::state::context::{Context, Outcome};
use crate::state::{blob, copy, guard, key, move_source, rows, transition};

pub(crate) fn fill(context: &mut Context<'_>, packed: &PackBlobs) -> Outcome {
    let PackBlobs { bucket, pack, members, .. } = packed;
    if !is_well_formed(packed) {
        return Err(Rejection::Malformed);
    }
    guard::new_bytes_of_form(context, pack, BlobForm::Pack)?;
    for copy in &pack.copies {
        let state = BlobState::Pack(unused(context, *bucket));
        rows::put(
            context.tables,
            key::blob(*copy),
            &BlobRow { size_bytes: pack.size_bytes, crc64nvme: pack.crc64nvme, state },
        );
    }
    let (seated, now) = (
        members.iter().filter(|member| seat(context, packed, member).is_ok()).count(),
        context.now,
    );
    if seated == 0 {
        blob::discard_new(context, pack);
        return Err(Rejection::Superseded);
    }
    if seated < members.len() {
        for copy in &pack.copies {
            update(context, *copy, |usage| usage.shrunk = Some(now));
        }
    }
    Ok(Response::Done)
}

fn is_well_formed(PackBlobs { pack, members, .. }: &PackBlobs) -> bool {
    let mut ranges = members.iter().map(|member| member.extent.range());
    let end = ranges.try_fold(0, |end, range| (range.start > end).then_some(range.end));
    members.len() <= MEMBERS_MAX && end.is_some_and(|end| end <= pack.size_bytes)
}

/// Gives one blob its copies in the pack. Changes nothing if it fails.
fn seat(
    context: &mut Context<'_>,
    packed: &PackBlobs,
    member: &PackMember,
) -> Result<(), Rejection> {
    let PackMember { extent, crc64nvme, .. } = *member;
    let copies =
        packed.pack.copies.iter().map(|copy| copy.with_form(BlobForm::Member(extent))).collect();
    let blob = Blob { size_bytes: extent.size_bytes.into(), crc64nvme, copies, ..Blob::default() };
    match (member.transition, member.from.as_slice(), blob.copies.as_slice()) {
        (Some(transition), ..) => {
            let blobs = vec![MovedBlob { blob, from: member.from.clone(), place: 0 }];
            transition::apply_moves(
                context,
                &MoveBlobs { transition, blobs, finished: true },
                packed.archive.as_deref(),
            )
        }
        (None, &[beside], &[new]) => {
            copy::add_copy(context, &PutCopy { blob, beside, replaces: true }, new)?;
            if member.is_corrupt {
                move_source::carry_corruption(context, beside, new);
            }
            Ok(())
        }
        (None, ..) => Err(Rejection::Malformed),
    }
}

/// Counts a member that has become live. A pack without a row was found after the rows were put back.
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

/// Counts a member that is no longer live. After the last one, the pack becomes this `garbage`. One that was
/// found waits for [`drop_empty`] instead, since more of its members may be found.
pub(super) fn leave(
    context: &mut Context<'_>,
    (pack, extent): (Location, Extent),
    garbage: BlobState,
) {
    let now = context.now;
    let left = update(context, pack, |usage| {
        usage.live_members = usage.live_members.saturating_sub(1);
        usage.live_bytes = usage.live_bytes.saturating_sub(extent.size_bytes.into());
        usage.shrunk.get_or_insert(now);
    });
    let is_dead = |usage: &PackUsage| {
        usage.live_members <= u32::from(planted::is(PlantedFault::PackCollectedEarly))
    };
    if let Some((whole, _)) = left.filter(|(_, usage)| is_dead(usage) && !usage.is_found) {
        blob::make_garbage(context.tables, pack, &whole, garbage);
    }
}

pub(crate) fn drop_empty(context: &mut Context<'_>, pack: Location) -> Outcome {
    let (whole, _) = find(context, pack)
        .filter(|(_, usage)| usage.live_members == 0)
        .ok_or(Rejection::Superseded)?;
    let ready_at = context.now.plus_ms(context.settings.drain_ms);
    blob::make_garbage(context.tables, pack, &whole, BlobState::Garbage { ready_at, moved: false });
    Ok(Response::Done)
}

/// Whether a member of this pack may be adopted: no row knows the pack, or none did. Members of any other
/// one have been live before (I2).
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
