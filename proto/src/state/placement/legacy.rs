//! Applies the older commands that `SetPlacement` supersedes, by converting them to it. The resulting rows must equal
//! those of earlier releases.

use super::{Removal, apply};
use crate::command::disks::MoveCopy;
use crate::command::packs::{PackBlobs, PackMember};
use crate::command::placement::{NewCopies, PlacementChange, SetPlacement, TierMove};
use crate::command::tiers::RelinkCopy;
use crate::command::{MoveBlobs, MovedBlob, PutCopy};
use crate::id::form::BlobForm;
use crate::object::{Blob, Location};
use crate::rejection::Rejection;
use crate::state::context::{ApplyResult, Context};
use crate::state::copy;

pub(crate) fn put_copy(context: &mut Context<'_>, put: &PutCopy) -> ApplyResult {
    add_one(context, put, NewCopies::Written)
}

pub(crate) fn adopt_copy(context: &mut Context<'_>, found: &PutCopy) -> ApplyResult {
    add_one(context, found, NewCopies::Found { tiers: Vec::new() })
}

pub(crate) fn relink_copy(context: &mut Context<'_>, relink: &RelinkCopy) -> ApplyResult {
    if relink.tiers.is_empty() {
        return Err(Rejection::Malformed);
    }
    add_one(context, &relink.found, NewCopies::Found { tiers: relink.tiers.clone() })
}

pub(crate) fn move_copy(
    context: &mut Context<'_>,
    MoveCopy { put, from }: &MoveCopy,
) -> ApplyResult {
    if put.blob.copies.len() != 1 || !put.replaces {
        return Err(Rejection::Malformed);
    }

    let current = with_current_copies(context, put);
    let moved = if current.from == *from { current } else { superseded(put.blob.clone()) };
    apply(context, &SetPlacement::written(PlacementChange::of(moved)), Removal::Move)
}

pub(crate) fn drop_copy(context: &mut Context<'_>, dropped: Location) -> ApplyResult {
    let blob = copy::blob_of(context.tables, dropped).ok_or(Rejection::Superseded)?;
    let change = PlacementChange::of(MovedBlob::new(&blob, &[], &[dropped]));
    apply(context, &SetPlacement::written(change), Removal::Deletion)
}

pub(crate) fn move_blobs(
    context: &mut Context<'_>,
    moved: &MoveBlobs,
    archive: Option<&str>,
) -> ApplyResult {
    let MoveBlobs { transition, finished, .. } = *moved;
    let tier_move = TierMove { transition, finished, archive: archive.map(str::to_owned) };
    let change = PlacementChange::in_move(moved.blobs.clone(), tier_move);
    apply(context, &SetPlacement::written(change), Removal::Move)
}

pub(crate) fn pack_blobs(context: &mut Context<'_>, packed: &PackBlobs) -> ApplyResult {
    let changes = packed.members.iter().map(|member| of_member(context, packed, member)).collect();
    let new_copies = NewCopies::Packed { bucket: packed.bucket, pack: packed.pack.clone() };
    apply(context, &SetPlacement { changes, new_copies }, Removal::Deletion)
}

fn of_member(context: &Context<'_>, packed: &PackBlobs, member: &PackMember) -> PlacementChange {
    let PackMember { extent, crc64nvme, is_corrupt, .. } = *member;
    let copies = packed.pack.copies.iter().map(|copy| copy.with_form(BlobForm::Member(extent)));
    let size_bytes = extent.size_bytes.into();
    let blob = Blob { size_bytes, crc64nvme, copies: copies.collect(), ..Blob::default() };

    match (member.transition, member.from.as_slice(), blob.copies.len()) {
        (Some(transition), ..) => {
            let moved = MovedBlob { blob, from: member.from.clone(), place: 0 };
            let archive = packed.archive.clone();
            PlacementChange::in_move(vec![moved], TierMove { transition, finished: true, archive })
        }
        (None, &[beside], 1) => {
            let moved = with_current_copies(context, &PutCopy { blob, beside, replaces: true });
            PlacementChange { is_corrupt, ..PlacementChange::of(moved) }
        }
        (None, ..) => PlacementChange::of(superseded(blob)),
    }
}

fn add_one(context: &mut Context<'_>, put: &PutCopy, new_copies: NewCopies) -> ApplyResult {
    if put.blob.copies.len() != 1 {
        return Err(Rejection::Malformed);
    }

    let changes = vec![PlacementChange::of(with_current_copies(context, put))];
    apply(context, &SetPlacement { changes, new_copies }, Removal::Deletion)
}

/// `PutCopy` compares only the copy `beside`.
fn with_current_copies(context: &Context<'_>, put: &PutCopy) -> MovedBlob {
    let Some(current) = copy::blob_of(context.tables, put.beside) else {
        return superseded(put.blob.clone());
    };

    let expected = Blob { copies: current.copies, ..put.blob.clone() };
    MovedBlob::new(&expected, &put.blob.copies, put.replaces.then_some(put.beside).as_slice())
}

/// A change that fails only after its new copies were checked, so that they become garbage.
fn superseded(new: Blob) -> MovedBlob {
    MovedBlob { blob: new, from: Vec::new(), place: 0 }
}
