//! Consistency checks on the rows of one group, which property tests, the model checker and the simulation run. They
//! read whole tables, so they are for small states only.
//!
//! The numbered functions check row-level consequences of the invariants in `.github/ARCHITECTURE.md`, not their full
//! statements, so passing a check does not prove its invariant. For example, `i2_…` checks that a live blob has one
//! owner, `i4_…` that the garbage index is exact, and `i7_…` that no row of a deleted blob outlives its write epoch.
//! Only I12 is entirely about rows. The other functions check indexes, counters and relations between rows.
//!
//! I5 (linearizable per key) and I6 (exactly once) concern sequences of operations: the model in the property tests
//! and the harness check them. I8 is checked by comparing `snapshot::state_hash` at equal log indexes.

use std::collections::{BTreeMap, BTreeSet};

use crate::id::{BackendId, BlobKey, BucketId};
use crate::name::ObjectKey;
use crate::object::selector::VersionSelector;
use crate::object::{Blob, Location, Version, VersionEntry};
use crate::row::link::{LANES, Unsent, UnsentPlace, UnsentPlaces};
use crate::row::migration::{PendingWriteBack, SourceTotals};
use crate::row::move_source::MoveSource;
use crate::row::{
    BlobOwner, BlobRow, BlobState, Epoch, EpochState, ShardBucket, TransitionTotals, UploadPart,
    Versioning,
};
use crate::state::key::{self, Prefix};
use crate::state::query::scans;
use crate::state::{
    backend, pending_write_back, restore, rows, tombstone, underway, upload_parts, version,
};
use crate::tables::{Reader, scan};
use crate::time::TimeMs;

/// An invariant that does not hold, with the row that shows it.
pub type Violation = String;

/// Runs every check, and returns the first violation of each.
pub fn check(reader: &dyn Reader) -> Vec<Violation> {
    [
        i1_references_are_live(reader),
        i2_one_owner_per_blob(reader),
        copies_are_on_different_backends(reader),
        i3_garbage_is_unreferenced(reader),
        i4_garbage_index_is_exact(reader),
        i7_swept_epochs_own_nothing_spent(reader),
        i9_place_epochs_are_positive(reader),
        i10_objects_have_their_bucket(reader),
        i11_pending_write_backs_are_exact(reader),
        i12_packs_count_their_members(reader),
        move_sources_are_stored_and_indexed(reader),
        heads_are_the_newest(reader),
        counters_are_exact(reader),
        bucket_counters_are_exact(reader),
        backends_are_told_apart(reader),
        transitions_are_of_versions(reader),
        restores_are_of_versions(reader),
        unsent_rows_are_of_versions(reader),
    ]
    .into_iter()
    .filter_map(Result::err)
    .collect()
}

fn blob_rows(reader: &dyn Reader) -> BTreeMap<Location, BlobRow> {
    scans::blobs(reader, None, usize::MAX).into_iter().collect()
}

/// Every version once, though it may have a head row, a version row, or both.
fn versions(reader: &dyn Reader) -> Vec<(BucketId, ObjectKey, Version)> {
    let mut found: BTreeMap<_, (BucketId, ObjectKey, Version)> = BTreeMap::new();
    for (row_key, value) in scan(reader, &key::all(Prefix::Head)) {
        if let Some((bucket, text)) = key::split_head(&row_key)
            && let Ok(key) = ObjectKey::parse(text)
        {
            let head: Version = rows::decode(&row_key, &value);
            found.insert((bucket, key.clone(), head.id), (bucket, key, head));
        }
    }
    for (row_key, value) in scan(reader, &key::all(Prefix::Version)) {
        if let Some((bucket, key, _)) = key::split_version(&row_key)
            && let VersionEntry::Object(version) = rows::decode(&row_key, &value)
        {
            found.insert((bucket, key.clone(), version.id), (bucket, key, version));
        }
    }
    found.into_values().collect()
}

/// Every referenced copy of a blob, with the versions and parts that refer to it.
fn references(reader: &dyn Reader) -> BTreeMap<Location, Vec<BlobOwner>> {
    let mut found: BTreeMap<Location, Vec<BlobOwner>> = BTreeMap::new();
    let mut add = |blob: Blob, owner: &BlobOwner| {
        for location in blob.copies {
            found.entry(location).or_default().push(owner.clone());
        }
    };
    for (bucket, key, version) in versions(reader) {
        let owner = BlobOwner::Version { bucket, key, version: version.id };
        for blob in version::blobs(reader, &version) {
            add(blob, &owner);
        }
    }
    for (row_key, _) in scan(reader, &key::all(Prefix::Upload)) {
        if let Some((bucket, key, upload)) = key::split_upload(&row_key) {
            for UploadPart { part, .. } in upload_parts::list(reader, upload) {
                let (key, number) = (key.clone(), part.number);
                add(part.blob, &BlobOwner::Part { bucket, key, upload, number });
            }
        }
    }
    found
}

/// I1: every blob that a version or an open upload refers to is live.
pub fn i1_references_are_live(reader: &dyn Reader) -> Result<(), Violation> {
    let blobs = blob_rows(reader);
    for location in references(reader).keys() {
        match blobs.get(location).map(|row| &row.state) {
            Some(BlobState::Live(_)) => {}
            other => return Err(format!("I1: {location:?} is referenced but {other:?}")),
        }
    }
    Ok(())
}

/// I2: a live blob belongs to exactly one version or part, and its row says which: repair relies on
/// that.
pub fn i2_one_owner_per_blob(reader: &dyn Reader) -> Result<(), Violation> {
    let references = references(reader);
    for (location, row) in blob_rows(reader) {
        let owners = references.get(&location).map_or(&[][..], Vec::as_slice);
        if let BlobState::Live(owner) = row.state
            && owners != [owner.clone()]
        {
            return Err(format!("I2: live {location:?} of {owner:?} is referred to by {owners:?}"));
        }
    }
    Ok(())
}

/// Copies of one blob on one backend would be lost together.
pub fn copies_are_on_different_backends(reader: &dyn Reader) -> Result<(), Violation> {
    for (_, key, version) in versions(reader) {
        for blob in version::blobs(reader, &version) {
            let backends: BTreeSet<_> = blob.copies.iter().map(|copy| copy.backend).collect();
            if backends.len() != blob.copies.len() {
                return Err(format!("{key}: two of {:?} are on one backend", blob.copies));
            }
        }
    }
    Ok(())
}

/// I3: nothing refers to bytes that may be deleted.
pub fn i3_garbage_is_unreferenced(reader: &dyn Reader) -> Result<(), Violation> {
    let references = references(reader);
    for (location, row) in blob_rows(reader) {
        if !matches!(row.state, BlobState::Live(_)) && references.contains_key(&location) {
            return Err(format!("I3: {location:?} is {:?} and referenced", row.state));
        }
    }
    Ok(())
}

/// I4: the garbage index has exactly the blob rows that are garbage, so none is forgotten.
pub fn i4_garbage_index_is_exact(reader: &dyn Reader) -> Result<(), Violation> {
    let indexed: BTreeSet<_> = scan(reader, &key::all(Prefix::Garbage))
        .filter_map(|(row_key, _)| key::split_garbage(&row_key))
        .map(|(ready_at, location)| (location, ready_at))
        .collect();
    let stated: BTreeSet<_> = blob_rows(reader)
        .into_iter()
        .filter_map(|(location, row)| match row.state {
            BlobState::Garbage { ready_at, .. } => Some((location, ready_at)),
            BlobState::Live(_) | BlobState::Pack(_) | BlobState::Spent => None,
        })
        .collect();
    match indexed.symmetric_difference(&stated).next() {
        Some(odd) => Err(format!("I4: garbage index and blob rows differ at {odd:?}")),
        None => Ok(()),
    }
}

/// A move source (the old copy of a moved blob) is garbage or part of a live pack, so its rows are deleted with those
/// bytes. The index of move sources matches their rows.
pub fn move_sources_are_stored_and_indexed(reader: &dyn Reader) -> Result<(), Violation> {
    let sources: Vec<MoveSource> = rows::all(reader, &key::all(Prefix::MoveSource));
    for source in &sources {
        let stored: Option<BlobRow> = rows::get(reader, &key::blob(source.location.stored()));
        let state = stored.map(|row| row.state);
        if !matches!(state, Some(BlobState::Garbage { .. } | BlobState::Pack(_))) {
            return Err(format!("the source {:?} is stored as {state:?}", source.location));
        }
    }

    let expected: BTreeSet<Vec<u8>> = sources.iter().map(key::move_source_by_blob).collect();
    let index = scan(reader, &key::all(Prefix::MoveSourceByBlob));
    let indexed: BTreeSet<Vec<u8>> = index.map(|(row_key, _)| row_key.to_vec()).collect();
    if indexed != expected {
        return Err("the index of the sources of moves differs from their rows".to_owned());
    }
    Ok(())
}

/// I7: when a write epoch's row is gone, so are the rows of its deleted (`Spent`) blobs, which nothing else would
/// remove.
pub fn i7_swept_epochs_own_nothing_spent(reader: &dyn Reader) -> Result<(), Violation> {
    let epochs: Vec<Epoch> = rows::all(reader, &key::all(Prefix::Epoch));
    let known = |blob: &BlobKey| {
        let name = (blob.generation, blob.node, blob.epoch);
        epochs.iter().any(|epoch| (epoch.generation, epoch.node, epoch.id) == name)
    };
    for (location, row) in blob_rows(reader) {
        if row.state == BlobState::Spent && !known(&location.key) {
            return Err(format!("I7: spent {location:?} of a forgotten epoch"));
        }
    }
    for epoch in &epochs {
        if let EpochState::Closed { sweeps, .. } = &epoch.state
            && sweeps.iter().any(|sweep| sweep.done == 0)
        {
            return Err(format!("I7: epoch {} records a sweep that was not done", epoch.id));
        }
    }
    Ok(())
}

/// I9: placement epochs start at 1. Rows alone cannot show that they only rise.
pub fn i9_place_epochs_are_positive(reader: &dyn Reader) -> Result<(), Violation> {
    match versions(reader).iter().find(|(_, _, version)| version.place_epoch == 0) {
        Some((_, key, version)) => Err(format!("I9: {key} {} has no place epoch", version.id)),
        None => Ok(()),
    }
}

/// I10: a shard has objects only in buckets whose configuration it was given.
pub fn i10_objects_have_their_bucket(reader: &dyn Reader) -> Result<(), Violation> {
    for (bucket, key, _) in versions(reader) {
        if rows::get::<ShardBucket>(reader, &key::shard_bucket(bucket)).is_none() {
            return Err(format!("I10: {key} in unknown bucket {bucket}"));
        }
    }
    Ok(())
}

/// I11: no original (an object whose data is in the source bucket) waits to be deleted there, every object that the
/// source bucket lacks has a pending write-back, and the totals are exact.
pub fn i11_pending_write_backs_are_exact(reader: &dyn Reader) -> Result<(), Violation> {
    for (bucket, row) in shard_buckets(reader) {
        let Some(mode) = row.adoption else { continue };
        let is_versioned = row.versioning != Versioning::Off;
        let rows_of = |prefix| scan(reader, &key::rows_of_bucket(prefix, bucket)).count() as u64;
        let counted = rows::pending_write_back::totals(reader, bucket);
        let mut held = SourceTotals {
            originals: 0,
            original_bytes: 0,
            pending_write_backs: rows_of(Prefix::PendingWriteBack),
            stale_objects: rows_of(Prefix::StaleObject),
            out_of_band_writes: rows_of(Prefix::OutOfBandWrite),
            ..counted.clone()
        };
        for (_, key, head) in versions(reader).iter().filter(|(of, ..)| *of == bucket) {
            let row = pending_write_back::find(reader, bucket, key);
            let is_doomed =
                head.is_original() && row.as_ref().is_some_and(PendingWriteBack::has_remains);
            let needs_row = !is_versioned && pending_write_back::needs_write_back(head);
            if is_doomed || mode.tracks_source() && row.is_some() != needs_row {
                return Err(format!("I11: {key} is {:?} and has {row:?}", head.body));
            }
            if head.is_original() {
                held.originals = held.originals.saturating_add(1);
                held.original_bytes = held.original_bytes.saturating_add(head.size_bytes);
            }
        }
        if counted != held {
            return Err(format!("I11: bucket {bucket}: counted {counted:?}, holds {held:?}"));
        }
    }
    Ok(())
}

/// I12: every packed blob is live, and its pack counts it. Only a pack that was found on a backend after a rollback
/// may have no live members without being garbage.
pub fn i12_packs_count_their_members(reader: &dyn Reader) -> Result<(), Violation> {
    let mut uncounted: BTreeMap<Location, (u32, u64)> = BTreeMap::new();
    for (location, row) in blob_rows(reader) {
        if let Some((pack, _)) = location.in_pack() {
            let left = uncounted.get_mut(&pack).filter(|_| matches!(row.state, BlobState::Live(_)));
            let (members, bytes) =
                left.ok_or_else(|| format!("I12: {location:?} is not live in a pack"))?;
            (*members, *bytes) = (members.wrapping_sub(1), bytes.wrapping_sub(row.size_bytes));
        } else if let BlobState::Pack(usage) = row.state {
            if usage.live_members == 0 && !usage.is_found {
                return Err(format!("I12: {location:?} is empty and no garbage"));
            }
            uncounted.insert(location, (usage.live_members, usage.live_bytes));
        }
    }
    let odd = uncounted.iter().find(|(_, left)| **left != (0, 0));
    odd.map_or(Ok(()), |(pack, _)| Err(format!("I12: {pack:?} miscounts its members")))
}

fn shard_buckets(reader: &dyn Reader) -> impl Iterator<Item = (BucketId, ShardBucket)> {
    scan(reader, &key::all(Prefix::ShardBucket)).map(|(row_key, value)| {
        let id = row_key.get(1..).and_then(|id| id.try_into().ok()).map(u64::from_be_bytes);
        (BucketId(id.unwrap_or_default()), rows::decode(&row_key, &value))
    })
}

/// The head of a versioned key is its newest version. There is none if that is a delete marker.
pub fn heads_are_the_newest(reader: &dyn Reader) -> Result<(), Violation> {
    for (row_key, _) in scan(reader, &key::all(Prefix::Version)) {
        let Some((bucket, key, _)) = key::split_version(&row_key) else {
            return Err(format!("unreadable version row {}", hex::encode(&row_key)));
        };
        let head = version::head(reader, bucket, &key).map(|head| head.id);
        let newest = version::newest(reader, bucket, &key).and_then(VersionEntry::object);
        let newest = newest.map(|version| version.id);
        if head != newest {
            return Err(format!("head of {key} is {head:?}, its newest version {newest:?}"));
        }
    }
    Ok(())
}

/// A shard's counters of live blobs match its blob rows: removing a backend relies on them.
pub fn counters_are_exact(reader: &dyn Reader) -> Result<(), Violation> {
    let mut live: BTreeMap<BackendId, (u64, u64)> = BTreeMap::new();
    for (location, row) in blob_rows(reader) {
        if matches!(row.state, BlobState::Live(_)) {
            let (count, bytes) = live.entry(location.backend).or_default();
            *count = count.saturating_add(1);
            *bytes = bytes.saturating_add(row.size_bytes);
        }
    }
    for (id, row) in rows::shard_backends(reader) {
        // Removed from the map, so that what remains belongs to backends without a row.
        let held = live.remove(&id).unwrap_or_default();
        let stated = (row.live_blobs, row.live_bytes);
        if stated != held {
            return Err(format!("backend {id}: counted {stated:?}, holds {held:?}"));
        }
    }
    if let Some((id, held)) = live.first_key_value() {
        return Err(format!("backend {id} has no row and holds {held:?}"));
    }
    Ok(())
}

/// A shard's counters of objects and bytes match its versions: billing relies on them.
pub fn bucket_counters_are_exact(reader: &dyn Reader) -> Result<(), Violation> {
    let mut sizes: BTreeMap<BucketId, (u64, u64)> = BTreeMap::new();
    for (bucket, _, version) in versions(reader) {
        let (size, spared) = sizes.entry(bucket).or_default();
        *size = size.saturating_add(version.size_bytes);
        *spared = version::blobs(reader, &version)
            .iter()
            .map(Blob::compression_saved_bytes)
            .fold(*spared, u64::saturating_add);
    }
    for (bucket, row) in shard_buckets(reader) {
        let heads = scan(reader, &key::rows_of_bucket(Prefix::Head, bucket)).count();
        let size = sizes.get(&bucket).copied().unwrap_or_default();
        let held = (u64::try_from(heads).unwrap_or(u64::MAX), size);
        let stated = (row.objects, (row.size_bytes, row.compression_saved_bytes));
        if stated != held {
            return Err(format!("bucket {bucket}: counted {stated:?}, holds {held:?}"));
        }
    }
    Ok(())
}

/// Every transition's version exists and names that transition: `underway::end` finds the row
/// only by that number.
pub fn transitions_are_of_versions(reader: &dyn Reader) -> Result<(), Violation> {
    let mut held = TransitionTotals::default();
    for (number, row) in underway::page(reader, 0, usize::MAX) {
        let version = version::by_id(reader, row.bucket, &row.key, row.version);
        let sent = version.and_then(|version| version.tiered);
        if sent.is_none_or(|sent| (sent.transition, &sent.tier) != (number, &row.tier)) {
            return Err(format!("transition {number} of {} is of no version", row.key));
        }
        held.objects = held.objects.saturating_add(1);
        held.suspended = held.suspended.saturating_add(row.failures.is_suspended.into());
        held.size_bytes = held.size_bytes.saturating_add(row.size_bytes);
    }
    match underway::totals(reader) {
        counted if counted == held => Ok(()),
        counted => Err(format!("transitions: counted {counted:?}, there are {held:?}")),
    }
}

/// Every restore's version exists and names that restore, in the state that the row says.
pub fn restores_are_of_versions(reader: &dyn Reader) -> Result<(), Violation> {
    let never = TimeMs(u64::MAX);
    let done = restore::expired(reader, never, usize::MAX);
    for row in restore::underway(reader, 0, usize::MAX).into_iter().chain(done) {
        let version = version::by_id(reader, row.bucket, &row.key, row.version);
        let found = version.and_then(|version| version.archived?.restore);
        let fits = found.is_some_and(|restore| {
            restore.number == row.number
                && restore.is_underway == row.until.is_none()
                && (restore.is_underway || restore.readable_until == row.until)
        });
        if !fits {
            return Err(format!("restore {} of {} is {found:?}", row.number, row.key));
        }
    }
    Ok(())
}

/// Each row in a replication queue has its version or tombstone, and is indexed under it. The counts of its link are
/// exact, and changes are queued in time order: the recovery point relies on both.
pub fn unsent_rows_are_of_versions(reader: &dyn Reader) -> Result<(), Violation> {
    let mut found = 0_usize;
    for link in rows::link::of_bucket(reader, None) {
        for lane in LANES {
            let waiting = rows::unsent::page(reader, (link.bucket, link.id), lane, 0, usize::MAX);
            let size_bytes =
                waiting.iter().map(rows::unsent::bytes_of).fold(0, u64::saturating_add);
            let counted = link.backlog(lane);
            let is_exact = (usize::try_from(counted.count), counted.size_bytes)
                == (Ok(waiting.len()), size_bytes)
                && waiting.first().is_none_or(|row| row.number == counted.first)
                && waiting.is_sorted_by_key(|row| row.queued_at);
            if !is_exact {
                return Err(format!(
                    "link to {}: counted {counted:?}, has {waiting:?}",
                    link.remote
                ));
            }
            for Unsent { number, key, version: id, null, removal, .. } in &waiting {
                let entry =
                    version::find(reader, link.bucket, key, VersionSelector::of(*id, *null));
                let place = UnsentPlace { link: link.id, lane, number: *number };
                let mut places = rows::unsent::places(reader, link.bucket, key, *id);
                places.retain(|other| other.link == link.id);
                let has_subject = match removal {
                    Some(_) => tombstone::find(reader, link.bucket, key, *id).is_some(),
                    None => entry.is_some_and(|entry| entry.id() == *id),
                };
                if !has_subject || places != [place] {
                    return Err(format!(
                        "{place:?} of {key} {id} has no version, or is at {places:?}"
                    ));
                }
            }
            found = found.saturating_add(waiting.len());
        }
    }
    let places: Vec<UnsentPlaces> = rows::all(reader, &key::all(Prefix::UnsentPlaces));
    let indexed = places.iter().flat_map(|places| &places.0).count();
    match (indexed, scan(reader, &key::all(Prefix::Unsent)).count()) == (found, found) {
        true => Ok(()),
        false => Err(format!("links have {found} rows, and {indexed} are known by their versions")),
    }
}

/// A name and a node identify one backend, and all backends of one name have the same kind: a starting node relies on
/// that to find its disks.
pub fn backends_are_told_apart(reader: &dyn Reader) -> Result<(), Violation> {
    let mut known = BTreeSet::new();
    let mut kinds = BTreeMap::new();
    let named = backend::all(reader).into_iter().filter(|row| !row.state.is_gone());
    for row in named {
        if !known.insert((row.name.clone(), row.node)) {
            return Err(format!("backend {}: two rows of node {:?}", row.name, row.node));
        }
        let kind = kinds.entry(row.name.clone()).or_insert_with(|| row.kind.clone());
        if *kind != row.kind {
            return Err(format!("backend {}: is {kind} and {}", row.name, row.kind));
        }
    }
    Ok(())
}
