//! The command that changes where blobs are stored. Repair, rebalancing, moves between tiers, packs and
//! relinking all use it.

use crate::command::packs::{PackBlobs, PackMember};
use crate::command::tiers::{BackendTier, RelinkCopy};
use crate::command::{MoveBlobs, MovedBlob, Operation, PutCopy};
use crate::id::BucketId;
use crate::object::{Blob, Location};

/// Each change is a compare-and-set of its own. The command is rejected if none succeeds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetPlacement {
    pub changes: Vec<PlacementChange>,
    pub new_copies: NewCopies,
}

/// How the new copies came to their backends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NewCopies {
    /// Each has its own key in an open write epoch.
    Written,
    /// They are the members of a new pack, in the order of their extents.
    Packed { bucket: BucketId, pack: Blob },
    /// They were found after a recovery, and the proposer has proved their content. `tiers` describes
    /// every backend, or is empty if neither the tier nor the archive state can change.
    Found { tiers: Vec<BackendTier> },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlacementChange {
    /// One blob. In a move between tiers, any number of the version's blobs, which change together.
    pub blobs: Vec<MovedBlob>,
    pub tier_move: Option<TierMove>,
    /// Compaction has carried corrupt bytes over to the new copy.
    pub is_corrupt: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TierMove {
    pub transition: u64,
    /// Whether all blobs of the version are then in the tier.
    pub finished: bool,
    /// The storage class of the tier, if that is an archive.
    pub archive: Option<String>,
}

impl SetPlacement {
    pub fn written(change: PlacementChange) -> Self {
        Self { changes: vec![change], new_copies: NewCopies::Written }
    }

    pub fn blobs(&self) -> impl Iterator<Item = &MovedBlob> {
        self.changes.iter().flat_map(|change| &change.blobs)
    }

    pub(crate) fn for_earlier_releases(self) -> Vec<Operation> {
        match &self.new_copies {
            NewCopies::Written => self.changes.into_iter().filter_map(as_single_command).collect(),
            NewCopies::Packed { bucket, pack } => vec![Operation::PackBlobs(PackBlobs {
                bucket: *bucket,
                pack: pack.clone(),
                members: self.changes.iter().filter_map(as_member).collect(),
                archive: self
                    .changes
                    .iter()
                    .find_map(|one| one.tier_move.as_ref()?.archive.clone()),
            })],
            NewCopies::Found { tiers } if tiers.is_empty() => {
                self.blobs().filter_map(as_put).map(Operation::AdoptCopy).collect()
            }
            NewCopies::Found { tiers } => {
                let relink =
                    |found| Operation::RelinkCopy(RelinkCopy { found, tiers: tiers.clone() });
                self.blobs().filter_map(as_put).map(relink).collect()
            }
        }
    }
}

impl PlacementChange {
    /// Outside a move between tiers, a change adds at most one copy.
    pub fn of(blob: MovedBlob) -> Self {
        Self { blobs: vec![blob], tier_move: None, is_corrupt: false }
    }

    pub fn in_move(blobs: Vec<MovedBlob>, tier_move: TierMove) -> Self {
        Self { blobs, tier_move: Some(tier_move), is_corrupt: false }
    }
}

impl MovedBlob {
    /// `blob` must list all its current copies. An added copy takes the position of a removed one.
    pub fn new(blob: &Blob, added: &[Location], removed: &[Location]) -> Self {
        let mut added = added.iter().copied();
        let successor =
            |copy: &Location| if removed.contains(copy) { added.next() } else { Some(*copy) };
        let mut copies = Vec::from_iter(blob.copies.iter().filter_map(successor));
        copies.extend(added);

        let Blob { size_bytes, crc64nvme, .. } = *blob;
        Self {
            blob: Blob { size_bytes, crc64nvme, copies, ..Blob::default() },
            from: blob.copies.clone(),
            place: 0,
        }
    }

    /// The blob with only the copies that are added.
    pub fn added(&self) -> Blob {
        Blob { copies: self.new_copies().collect(), ..self.blob.clone() }
    }

    /// The blob with only the copies that are removed.
    pub fn removed(&self) -> Blob {
        Blob { copies: self.former_copies().collect(), ..self.blob.clone() }
    }
}

fn as_single_command(change: PlacementChange) -> Option<Operation> {
    if let Some(TierMove { transition, finished, archive }) = change.tier_move {
        let moved = MoveBlobs { transition, blobs: change.blobs, finished };
        return Some(Operation::MoveBlobs { moved, archive });
    }

    // Further removals would not depend on the success of the first command, so they are left to repair.
    let blob = change.blobs.first()?;
    let drop = || Some(Operation::DropCopy { copy: blob.former_copies().next()? });
    as_put(blob).map(Operation::PutCopy).or_else(drop)
}

fn as_put(moved: &MovedBlob) -> Option<PutCopy> {
    let new = moved.new_copies().next()?;
    let replaced = moved.former_copies().min_by_key(|former| former.backend != new.backend);

    let beside = replaced.or(moved.from.first().copied())?;
    Some(PutCopy { blob: moved.added(), beside, replaces: replaced.is_some() })
}

fn as_member(change: &PlacementChange) -> Option<PackMember> {
    let moved = change.blobs.first()?;
    let (_, extent) = moved.new_copies().next()?.in_pack()?;

    Some(PackMember {
        extent,
        crc64nvme: moved.blob.crc64nvme,
        from: moved.former_copies().collect(),
        transition: change.tier_move.as_ref().map(|one| one.transition),
        is_corrupt: change.is_corrupt,
    })
}
