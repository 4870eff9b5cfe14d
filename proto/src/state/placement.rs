//! Where a version is: its copies, its tier and its archive state. A command that takes copies to
//! another tier ends in [`store`], which writes the three together.

use crate::command::tiers::{BackendTier, RelinkCopy};
use crate::id::BucketId;
use crate::name::ObjectKey;
use crate::object::archived::Archived;
use crate::object::{Location, TierAssignment, Version};
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::BlobOwner;
use crate::state::context::{Context, Outcome};
use crate::state::{copy, guard, restore, underway, version};

/// What the new copies of a version mean for the rest of its row.
pub(super) struct Placement<'a> {
    /// The tier that the copies went to. None: they stayed in theirs.
    pub tier: Option<&'a str>,
    /// The class of the archive that holds any of its blobs now.
    pub archive: Option<String>,
    /// Whether a restore of the former copies still applies.
    pub keeps_restore: bool,
}

/// Writes a version that has new copies.
pub(super) fn store(
    context: &mut Context<'_>,
    bucket: BucketId,
    key: &ObjectKey,
    version: &mut Version,
    placement: Placement<'_>,
) {
    if let Some(tier) = placement.tier
        && version.tiered.as_ref().is_none_or(|assigned| assigned.tier != tier)
    {
        // A move to another tier was decided for the former location.
        underway::end(context, version);
        version.tiered = Some(TierAssignment {
            tier: tier.to_owned(),
            since: context.now,
            transition: context.position_number(),
        });
    }

    let keeps_restore = placement.keeps_restore && placement.archive.is_some();
    if !keeps_restore {
        restore::forget(context, version);
    }
    let restore = version.archived.take().and_then(|archived| archived.restore);
    let restore = restore.filter(|_| keeps_restore);
    version.archived = placement.archive.map(|storage_class| Archived { storage_class, restore });

    version::update(context, bucket, key, version);
}

/// Replaces a missing copy by one that was found, in any tier. Other copies stay, since nothing here
/// shows that they are missing.
pub(crate) fn relink(context: &mut Context<'_>, relink: &RelinkCopy) -> Outcome {
    let RelinkCopy { found, tiers } = relink;
    let [new] = found.blob.copies.as_slice() else { return Err(Rejection::Malformed) };
    let to = tier_of(tiers, new).ok_or(Rejection::Malformed)?;
    let has_moved = tier_of(tiers, &found.beside).is_none_or(|from| from.tier != to.tier);

    guard::found_bytes(context, new)?;
    let owner = copy::add_copy(context, found, *new)?;

    // The parts of an open upload have no tier.
    if let BlobOwner::Version { bucket, key, version } = owner
        && let Some(mut version) = version::by_id(context.tables, bucket, &key, version)
    {
        // Parts are relinked one by one, and any that is in an archive needs a restore.
        let blobs = version::blobs(context.tables, &version);
        let mut copies = blobs.iter().flat_map(|blob| &blob.copies);
        let archive = copies.find_map(|copy| tier_of(tiers, copy)?.archive.clone());

        let placement = Placement {
            tier: has_moved.then_some(to.tier.as_str()),
            archive: to.archive.clone().or(archive),
            keeps_restore: to.archive.is_none(),
        };
        store(context, bucket, &key, &mut version, placement);
    }
    Ok(Response::Done)
}

fn tier_of<'a>(tiers: &'a [BackendTier], copy: &Location) -> Option<&'a BackendTier> {
    tiers.iter().find(|tier| tier.backend == copy.backend)
}
