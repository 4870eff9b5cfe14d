//! Versions that move to another tier. `SendToTier` only records where a version should go. Its
//! bytes follow later: they are written to the new backends, then `SetPlacement` makes them
//! the version's copies and turns the former ones into garbage. A concurrent overwrite or DELETE
//! wins: it ends the transition, and later commands of it change nothing.

use std::collections::{BTreeMap, BTreeSet};

use crate::command::placement::TierMove;
use crate::command::{MovedBlob, SendToTier, Target};
use crate::object::{Blob, Body, Manifest, TierAssignment, Version};
use crate::planted::{self, PlantedFault};
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::{BlobOwner, MoveFailures, Transition};
use crate::state::context::{ApplyResult, Context};
use crate::state::guard::{self, Intent};
use crate::state::placement::{self, Placement};
use crate::state::{
    blob, copy, key, manifest, move_source, original, rows, tiering, underway, unsent, version,
};

/// Starts a transition, unless another one of the version began since the proposer read it.
pub(crate) fn send(context: &mut Context<'_>, send: &SendToTier) -> ApplyResult {
    guard::bucket(context, &send.target, Intent::Remove)?;
    let Target { bucket, key, .. } = &send.target;
    let mut version = version::by_id(context.tables, *bucket, key, send.version)
        .ok_or(Rejection::NoSuchVersion)?;
    let former = version.tiered.as_ref();
    if former.map(|tiered| tiered.transition) != send.after {
        return match former {
            // This command was applied before, or another one had the same effect.
            Some(TierAssignment { tier, transition, .. }) if *tier == send.tier => {
                Ok(Response::SentToTier { transition: *transition })
            }
            Some(_) | None => Err(Rejection::Superseded),
        };
    }
    if let Some(risk) = send.risk_nano_usd {
        // The version is about to be read for replication, a cost that no tiering plan has included.
        if unsent::waits(context.tables, *bucket, key, version.id) {
            return Err(Rejection::Superseded);
        }
        tiering::charge_risk(context, *bucket, &send.tier, risk)?;
    }
    underway::end(context, &version);
    original::drop_parts(context, *bucket, key, &version);
    let transition = context.position_number();
    let tier = send.tier.clone();
    version.tiered = Some(TierAssignment { tier: tier.clone(), since: context.now, transition });
    version::update(context, *bucket, key, &version);
    let row = Transition {
        bucket: *bucket,
        key: key.clone(),
        version: version.id,
        null: version.null,
        tier,
        size_bytes: version.size_bytes,
        failures: MoveFailures::default(),
    };
    underway::begin(context, transition, &row);
    Ok(Response::SentToTier { transition })
}

/// Changes no copy if it fails.
pub(super) fn apply_moves(
    context: &mut Context<'_>,
    blobs: &[MovedBlob],
    moved: &TierMove,
) -> Result<(), Rejection> {
    let row: Transition = rows::get(context.tables, &key::transition(moved.transition))
        .ok_or(Rejection::Superseded)?;
    let mut version = version::by_id(context.tables, row.bucket, &row.key, row.version)
        .ok_or(Rejection::Superseded)?;
    // The backend of a copy that stays may have been lost meanwhile.
    let mut copies = blobs.iter().flat_map(|one| &one.blob.copies);
    if copies.any(|copy| blob::is_gone(context.tables, copy.backend)) {
        return Err(Rejection::Superseded);
    }
    replace_copies(context, &mut version, blobs)?;
    version.place_epoch = version.place_epoch.saturating_add(1);
    let placement = placement_after(&version, blobs, moved, &row.tier);
    placement::store(context, row.bucket, &row.key, &mut version, placement);
    let owner =
        BlobOwner::Version { bucket: row.bucket, key: row.key.clone(), version: row.version };
    for one in blobs {
        blob::make_live(context, &one.added(), &owner);
        if !planted::is(PlantedFault::MovedKept) {
            let former = one.removed();
            move_source::record(context, &former, &owner, one.place);
            blob::release_copies(context, &former, true);
        }
    }
    if moved.finished {
        underway::end(context, &version);
    }
    Ok(())
}

/// The version needs a restore from its first blob in an archive on, until the last one has left.
fn placement_after<'a>(
    version: &Version,
    blobs: &[MovedBlob],
    moved: &TierMove,
    tier: &'a str,
) -> Placement<'a> {
    let former = version.archived.as_ref().filter(|_| !moved.finished);
    let former = former.map(|archived| archived.storage_class.as_str());

    Placement {
        tier: Some(tier),
        archive: moved.archive.as_deref().or(former).map(str::to_owned),
        // A restore applies only to the former copies.
        keeps_restore: !moved.finished || blobs.is_empty(),
    }
}

/// Writes the new lists of copies to the version and its manifest rows: all of them, or none.
fn replace_copies(
    context: &mut Context<'_>,
    version: &mut Version,
    moved: &[MovedBlob],
) -> Result<(), Rejection> {
    let place = |one: &MovedBlob| usize::try_from(one.place).unwrap_or(usize::MAX);
    match &mut version.body {
        Body::Original { .. } => return Err(Rejection::Malformed),
        Body::Whole(blob) => {
            for one in moved {
                let found = Some(&mut *blob).filter(|_| one.place == 0);
                replace_in_blob(found.ok_or(Rejection::Malformed)?, one)?;
            }
        }
        Body::Parts(parts) => {
            for one in moved {
                let part = parts.get_mut(place(one)).ok_or(Rejection::Malformed)?;
                replace_in_blob(&mut part.blob, one)?;
            }
        }
        Body::Manifest { .. } => {
            manifest::split(context.tables, version.manifest_id());
            let mut changed: BTreeMap<Vec<u8>, Manifest> = BTreeMap::new();
            for one in moved {
                let (row_key, place) =
                    manifest::locate(context.tables, version.manifest_id(), place(one));
                if !changed.contains_key(&row_key) {
                    let row = rows::get(context.tables, &row_key).ok_or(Rejection::Malformed)?;
                    changed.insert(row_key.clone(), row);
                }
                let row = changed.get_mut(&row_key).ok_or(Rejection::Malformed)?;
                replace_in_blob(&mut row.0.get_mut(place).ok_or(Rejection::Malformed)?.blob, one)?;
            }
            for (row_key, row) in changed {
                rows::put(context.tables, row_key, &row);
            }
        }
    }
    Ok(())
}

fn replace_in_blob(blob: &mut Blob, moved: &MovedBlob) -> Result<(), Rejection> {
    copy::compare_and_set(blob, moved)?;

    let copies = &moved.blob.copies;
    let backends: BTreeSet<_> = copies.iter().map(|copy| copy.backend).collect();
    // Two copies on one backend would be lost together.
    if copies.is_empty() || backends.len() != copies.len() {
        return Err(Rejection::Malformed);
    }
    Ok(())
}
