//! Replicates deletions by version ID to other regions.
//!
//! A removal leaves a tombstone, which makes this region drop later replicas of the version, and a queued row on each
//! replication link. Other regions remove a delete marker too (an *undelete*). They keep a data version, and only
//! record that it must not be sent back. A *purge* removes a marker and then all versions behind it.
//!
//! The removal of a delete marker that uncovers nothing stays local. Its tombstone only delivers the
//! marker to a region that lacks it.
//!
//! Between sites that mirror a bucket, the simpler rules of `mirror/removal.rs` apply instead.

use crate::command::Target;
use crate::command::replication::RemoveReplica;
use crate::id::{BucketId, UserId, VersionId};
use crate::object::replication_status::{MirrorState, ReplicationStatus};
use crate::object::selector::VersionSelector;
use crate::object::{DeleteMarker, Version, VersionEntry};
use crate::response::Response;
use crate::row::ShardBucket;
use crate::row::link::{Lane, Link, Unsent, UnsentPlace};
use crate::row::tombstone::{RETENTION_MS, Removal, Revival, Tombstone};
use crate::state::cause::Cause;
use crate::state::context::{ApplyResult, Context};
use crate::state::removal_queue::{self, SEARCH_MAX};
use crate::state::unsent::{self, Wanted};
use crate::state::{
    deletion_guard, guard, install, key, mirror, rows, tombstone, unlink, upgrade, version,
};
use crate::tables::Reader;
use crate::time::TimeMs;

/// Tools that purge a key remove its delete marker and its versions within this time.
const PURGE_MS: u64 = 60 * 60 * 1000;
/// A delete marker that lifecycle rules remove within this time has hidden no version, unless a client
/// has erased that version: none expires so soon.
const LONE_MARKER_MS: u64 = 24 * 60 * 60 * 1000;
/// Removes an entry for a client or a lifecycle rule, and queues the removal for other regions.
pub(crate) fn remove(context: &mut Context<'_>, target: &Target, entry: &VersionEntry) {
    let Target { bucket, key, .. } = target;
    if !upgrade::is_complete(context.tables) {
        return unlink::remove_version(context, target, entry);
    }
    if !removal_queue::is_replicated(entry) {
        return remove_unreplicated(context, target, entry);
    }

    // A purge deletes the object elsewhere, so it must not replace a marker that the guard holds.
    let places = rows::unsent::places(context.tables, *bucket, key, entry.id());
    let was_held = places.iter().any(|place| place.lane == Lane::Held);
    let undelivered: Vec<(UnsentPlace, Unsent)> = places
        .into_iter()
        .filter(|place| place.lane != Lane::Held)
        .filter_map(|place| Some((place, rows::get(context.tables, &key::unsent(*bucket, place))?)))
        .collect();

    remove_or_keep(context, target, entry);

    let removal = classify(context, target, entry);
    let row = removal_queue::new_tombstone(context, key, (entry.id(), entry.null()), removal);
    if removal == Removal::Cleared {
        let has_passed_guard = !was_held || !undelivered.is_empty();
        if has_passed_guard && version::head(context.tables, *bucket, key).is_none() {
            tombstone::put(context.tables, *bucket, &row);
            keep_deletions(context, *bucket, undelivered);
        }
        return;
    }

    let may_purge = removal == Removal::Undeleted && !was_held;
    let purge_until = if may_purge { context.now.plus_ms(PURGE_MS) } else { TimeMs(0) };
    removal_queue::record(context, *bucket, &Tombstone { purge_until, ..row }, entry.tags());

    if removal == Removal::Erased {
        for (place, _) in undelivered {
            rows::unsent::with_link(context, *bucket, place.link, |context, link| {
                deletion_guard::note_write_erased(context, link, key, entry.id());
            });
        }
        complete_purge(context, target);
    }
}

/// In a mirrored bucket, every site keeps the entries that it has, whether or not others have received them.
fn remove_or_keep(context: &mut Context<'_>, target: &Target, entry: &VersionEntry) {
    if rows::mirror::is_on(context.tables, target.bucket) {
        mirror::recovery::set_aside(context, target, entry);
    } else {
        unlink::remove_version(context, target, entry);
    }
}

/// A client removes a delete marker that a lifecycle rule has just removed. Unless the client only cleans
/// up after removed versions, that is an undelete, and the marker must not return.
pub(crate) fn remove_absent(context: &mut Context<'_>, target: &Target, id: VersionId) {
    let Target { bucket, key, .. } = target;
    let row = tombstone::find(context.tables, *bucket, key, id);
    let Some(row) = row.filter(Tombstone::may_return) else { return };

    let older = tombstone::of_key(context.tables, *bucket, key, Some(id), SEARCH_MAX);
    let is_recent = id.time().is_some_and(|at| context.now.since_ms(at) < LONE_MARKER_MS);
    if is_recent && older.iter().all(|row| row.removal.is_of_marker()) {
        let undelete =
            removal_queue::new_tombstone(context, key, (id, row.null), Removal::Undeleted);
        removal_queue::record(context, *bucket, &undelete, &[]);
    }
}

/// Puts the removal of a marker in the place of that marker's undelivered rows. Those destinations
/// still serve the versions behind it, and add the marker themselves.
fn keep_deletions(
    context: &mut Context<'_>,
    bucket: BucketId,
    undelivered: Vec<(UnsentPlace, Unsent)>,
) {
    for (place, former) in undelivered {
        let row = Unsent {
            is_whole: false,
            revision: former.revision.saturating_add(1),
            removal: Some(Removal::Cleared),
            hides: true,
            ..former
        };
        rows::unsent::with_link(context, bucket, place.link, |context, link| {
            rows::unsent::insert(context.tables, link, place.lane, &row);
        });
    }
}

/// No other region has the entry, but they may have other versions of its key.
fn remove_unreplicated(context: &mut Context<'_>, target: &Target, entry: &VersionEntry) {
    remove_or_keep(context, target, entry);

    match classify(context, target, entry) {
        Removal::Erased => complete_purge(context, target),
        Removal::Cleared if is_unsent_deletion(context, target, entry) => {
            let version = (entry.id(), entry.null());
            let row = removal_queue::new_tombstone(context, &target.key, version, Removal::Cleared);
            tombstone::put(context.tables, target.bucket, &row);
        }
        // Lifecycle rules give their marker the same ID in every region, so others may have it too.
        Removal::Undeleted if is_expiry_of_replicated(context.tables, target, entry) => {
            let version = (entry.id(), entry.null());
            let row =
                removal_queue::new_tombstone(context, &target.key, version, Removal::Undeleted);
            let purge_until = context.now.plus_ms(PURGE_MS);
            removal_queue::record(context, target.bucket, &Tombstone { purge_until, ..row }, &[]);
        }
        Removal::Cleared | Removal::Expired | Removal::Purged | Removal::Undeleted => {}
    }
}

/// Whether an entry is a replicated delete marker between a deleted key's data and a newer marker. Other
/// regions keep it when it expires here, so an undelete would then uncover the data in this region only.
pub(crate) fn is_needed_after_undelete(
    reader: &dyn Reader,
    target: &Target,
    id: VersionId,
) -> bool {
    let Target { bucket, key, .. } = target;
    let entry = version::find(reader, *bucket, key, VersionSelector::Id(id));
    let Some(marker @ VersionEntry::DeleteMarker(_)) = entry else { return false };

    removal_queue::is_replicated(&marker)
        && upgrade::is_complete(reader)
        && version::head(reader, *bucket, key).is_none()
        && removal_queue::has_data_below(reader, target, id)
}

/// Whether a lifecycle rule has created this delete marker above a replicated version.
fn is_expiry_of_replicated(reader: &dyn Reader, target: &Target, marker: &VersionEntry) -> bool {
    marker.replication() == ReplicationStatus::Local
        && removal_queue::data_below(reader, target.bucket, &target.key, marker.id()).is_some_and(
            |below| removal_queue::is_replicated(&below) && below.id().of_expiry() == marker.id(),
        )
}

/// Whether a removed marker was a client's deletion that a later pass would have sent. A bucket that has
/// never replicated may replace a lost one, whose objects clients delete before they have been sent back.
/// It keeps tombstones of such markers only, which are rare in other buckets.
fn is_unsent_deletion(context: &Context<'_>, target: &Target, marker: &VersionEntry) -> bool {
    let Some(created) = marker.id().time() else { return false };
    let bucket: Option<ShardBucket> = rows::get(context.tables, &key::shard_bucket(target.bucket));
    let is_shared = bucket.is_some_and(|bucket| bucket.shared.is_some());
    let hid_nothing = matches!(context.cause, Some(Cause::Lifecycle))
        && context.now.since_ms(created) < LONE_MARKER_MS;

    (is_shared || hid_nothing)
        && marker.replication() == ReplicationStatus::Unasked
        && version::head(context.tables, target.bucket, &target.key).is_none()
}

fn classify(context: &Context<'_>, target: &Target, entry: &VersionEntry) -> Removal {
    let is_by_rule = matches!(context.cause, Some(Cause::Lifecycle));
    match entry {
        VersionEntry::Object(_) if is_by_rule => Removal::Expired,
        VersionEntry::Object(_) => Removal::Erased,
        VersionEntry::DeleteMarker(marker)
            if !is_by_rule && is_undelete(context, target, marker) =>
        {
            Removal::Undeleted
        }
        VersionEntry::DeleteMarker(_) => Removal::Cleared,
    }
}

/// Otherwise the client only cleans up after versions that are gone here, but not elsewhere.
fn is_undelete(context: &Context<'_>, target: &Target, marker: &DeleteMarker) -> bool {
    let Target { bucket, key, .. } = target;
    if removal_queue::has_data_below(context.tables, target, marker.id) {
        return true;
    }

    // The marker may have overtaken its version. Only tombstones tell that from a removed version.
    let older = tombstone::of_key(context.tables, *bucket, key, Some(marker.id), SEARCH_MAX);
    context.now.since_ms(marker.modified) < RETENTION_MS
        && older.iter().all(|row| row.removal.is_of_marker())
}

/// Turns a recent undelete into a purge, once the last version behind the marker is erased.
fn complete_purge(context: &mut Context<'_>, target: &Target) {
    let Target { bucket, key, .. } = target;
    if version::head(context.tables, *bucket, key).is_some() {
        return;
    }

    let recent = tombstone::of_key(context.tables, *bucket, key, None, SEARCH_MAX);
    let Some(undelete) = recent.into_iter().find(|row| row.purge_until > context.now) else {
        return;
    };
    if removal_queue::has_data_below(context.tables, target, undelete.version) {
        return;
    }

    let purge = Tombstone { removal: Removal::Purged, purge_until: TimeMs(0), ..undelete };
    removal_queue::record(context, *bucket, &purge, &[]);
}

/// After an undelete was delivered, offers the version that it uncovered: a lifecycle rule may have
/// removed it at the destination. The offer takes the undelete's place in the queue, so the recovery
/// point does not pass the undelete before the object is there.
pub(crate) fn offer_uncovered(
    context: &mut Context<'_>,
    link: &mut Link,
    lane: Lane,
    undelete: &Unsent,
) {
    let key = &undelete.key;
    let Some(head) = version::head(context.tables, link.bucket, key) else { return };
    let entry = VersionEntry::Object(head);
    if entry.id() > undelete.version || !removal_queue::is_replicated(&entry) {
        return;
    }

    // The destination's own tombstone may have expired.
    let uncovered = (link.bucket, key, entry.id());
    let far = rows::link::destination_of(context, link);
    if far.is_some_and(|far| tombstone::erased_in(context.tables, uncovered).contains(&far)) {
        return;
    }

    let rules = unsent::rules(context.tables, link.bucket);
    let rule = rules.iter().find(|rule| rule.link() == link.id && rule.selects(key, entry.tags()));
    let Some(rule) = rule.filter(|rule| !rule.excludes(&entry)) else { return };

    let places = rows::unsent::places(context.tables, link.bucket, key, entry.id());
    if places.iter().any(|place| place.link == link.id) {
        let wanted = Wanted { key, entry: &entry, rule, lane: Lane::New, is_whole: true };
        unsent::queue(context, link, wanted);
        return removal_queue::allow_revival(context, link, (key, entry.id()), Revival::IfExpired);
    }

    let row = Unsent {
        version: entry.id(),
        null: entry.null(),
        size_bytes: entry.size_bytes(),
        is_whole: true,
        // A repeated delivery of the undelete must not count for this row.
        revision: undelete.revision.saturating_add(1),
        storage_class: rule.storage_class.clone(),
        refusal: String::new(),
        removal: None,
        revival: Revival::IfExpired,
        ..undelete.clone()
    };
    let lane = if lane == Lane::Existing { lane } else { Lane::New };
    rows::unsent::insert(context.tables, link, lane, &row);
}

/// Applies a removal that another region has sent.
pub(crate) fn receive(context: &mut Context<'_>, remove: &RemoveReplica) -> ApplyResult {
    guard::versioned_bucket(context, &remove.target)?;

    match remove.mirrored.clone() {
        Some(sent) => mirror::removal::receive(context, remove, sent),
        None => receive_from_region(context, remove),
    }

    rows::link::note_taken(context, remove.target.bucket, remove.taken);
    Ok(Response::Replicated { index: context.version_id().index, is_newest: false })
}

fn receive_from_region(context: &mut Context<'_>, remove: &RemoveReplica) {
    let Target { bucket, key, .. } = &remove.target;
    let selector = VersionSelector::of(remove.version, remove.null);
    let found = version::find(context.tables, *bucket, key, selector);
    let found = found.filter(|entry| entry.id() == remove.version);

    match (&found, remove.removal.is_of_marker()) {
        _ if remove.removal == Removal::Cleared => {
            if found.is_none() {
                receive_cleared(context, remove);
            }
        }
        (Some(entry @ VersionEntry::Object(_)), false) if removal_queue::is_replicated(entry) => {
            let version = (*bucket, key, remove.version);
            tombstone::set_removed_in(context.tables, version, remove.sender, Some(remove.removal));

            // A region that is still to receive the version has ignored its removal.
            let erased_in = tombstone::erased_in(context.tables, version);
            for place in rows::unsent::places(context.tables, *bucket, key, remove.version) {
                rows::update::<Unsent>(context.tables, key::unsent(*bucket, place), |row| {
                    row.erased_in.clone_from(&erased_in);
                });
            }
        }
        (Some(entry @ VersionEntry::DeleteMarker(_)), true)
            if removal_queue::is_replicated(entry) =>
        {
            receive_undelete(context, remove, Some(entry));
        }
        (Some(entry @ VersionEntry::DeleteMarker(_)), true)
            if remove.removal == Removal::Undeleted
                && is_expiry_of_replicated(context.tables, &remove.target, entry) =>
        {
            unlink::remove_version(context, &remove.target, entry);
            let row = removal_queue::new_tombstone(
                context,
                key,
                (remove.version, remove.null),
                remove.removal,
            );
            let row = of_present_marker(context, row);
            tombstone::put(context.tables, *bucket, &row);
        }
        (None, true) => receive_undelete(context, remove, None),
        // No request of another region removes data, or an entry that was never replicated.
        (Some(_), _) | (None, false) => {}
    }
}

/// Adds the marker, or remembers it for a version that a third region is still to send.
fn receive_cleared(context: &mut Context<'_>, remove: &RemoveReplica) {
    let Target { bucket, key, .. } = &remove.target;
    if removal_queue::has_data_below(context.tables, &remove.target, remove.version) {
        return add_marker(context, remove, remove.version);
    }

    if tombstone::find(context.tables, *bucket, key, remove.version).is_none() {
        let row = removal_queue::new_tombstone(
            context,
            key,
            (remove.version, remove.null),
            remove.removal,
        );
        tombstone::put(context.tables, *bucket, &row);
    }
}

/// Brings back a delete marker that was removed because it hid nothing, before an older version arrives.
/// The tombstone stays, since it may be all that tells other regions of the deletion.
pub(crate) fn restore_cleared_marker(
    context: &mut Context<'_>,
    target: &Target,
    arriving: &Version,
    revival: Revival,
) {
    let Target { bucket, key, .. } = target;
    let removed = tombstone::of_key(context.tables, *bucket, key, None, SEARCH_MAX);
    let cleared = removed.into_iter().find(|row| row.may_return() && !row.null);
    let Some(id) = cleared.map(|row| row.version).filter(|id| *id > arriving.id) else { return };
    if version::find(context.tables, *bucket, key, VersionSelector::Id(id)).is_some() {
        return;
    }

    // An operator recovers the object. If the sender still has the marker, it sends that too.
    if revival == Revival::Always {
        rows::unsent::forget(context, *bucket, key, id);
        return tombstone::delete(context.tables, *bucket, key, id);
    }

    sort_in_marker(context, target, id, arriving.owner);
}

fn receive_undelete(
    context: &mut Context<'_>,
    remove: &RemoveReplica,
    marker: Option<&VersionEntry>,
) {
    let Target { bucket, key, .. } = &remove.target;
    let former = tombstone::find(context.tables, *bucket, key, remove.version);
    let had_marker = former.as_ref().is_some_and(|row| row.purge_until != TimeMs(0));
    if former.is_some_and(|row| row.removal == remove.removal || row.removal == Removal::Purged) {
        return;
    }

    // An expiration stays local, so its purge deletes only an object that had expired here too.
    let below = removal_queue::data_below(context.tables, *bucket, key, remove.version);
    let is_expiry = below.is_some_and(|data| data.id().of_expiry() == remove.version);
    if remove.removal == Removal::Purged && is_expiry && !had_marker {
        let row = removal_queue::new_tombstone(
            context,
            key,
            (remove.version, remove.null),
            remove.removal,
        );
        return tombstone::put(context.tables, *bucket, &row);
    }

    // No ID follows that of a replacement, so a purged replacement stays, or returns after its undelete.
    if remove.removal == Removal::Purged && remove.version == remove.version.of_expiry() {
        if marker.is_none() {
            tombstone::delete(context.tables, *bucket, key, remove.version);
            rows::unsent::forget(context, *bucket, key, remove.version);
            add_marker(context, remove, remove.version);
        }
        let row = removal_queue::new_tombstone(
            context,
            key,
            (remove.version, remove.null),
            remove.removal,
        );
        return tombstone::put(context.tables, *bucket, &row);
    }

    // The replacement has the same ID in all regions, and commutes with the undelete, which may
    // arrive earlier or later. It comes first, so that the object is never current.
    if remove.removal == Removal::Purged {
        add_marker(context, remove, remove.version.of_expiry());
    }
    if let Some(marker) = marker {
        unlink::remove_version(context, &remove.target, marker);
    }

    let row =
        removal_queue::new_tombstone(context, key, (remove.version, remove.null), remove.removal);
    let row = if marker.is_some() { of_present_marker(context, row) } else { row };
    if marker.is_some_and(|marker| marker.replication() != ReplicationStatus::Replica) {
        // The sender may have no link to some region that received the marker from here.
        removal_queue::record(context, *bucket, &row, &[]);
    } else {
        tombstone::put(context.tables, *bucket, &row);
        if marker.is_some() {
            queue_for_services(context, *bucket, &row);
        }
    }
}

/// Records that a marker was here when its removal arrived. The time has passed, so no local erasure purges it.
fn of_present_marker(context: &Context<'_>, row: Tombstone) -> Tombstone {
    Tombstone { purge_until: context.now, ..row }
}

/// Plain S3 services follow the current version, whichever region has changed it.
fn queue_for_services(context: &mut Context<'_>, bucket: BucketId, row: &Tombstone) {
    let rules = unsent::rules(context.tables, bucket);
    for rule in unsent::deciding(&rules, |rule| rule.selects(&row.key, &[])) {
        if rows::unsent::is_foreign(context.tables, &rule.remote) {
            rows::unsent::with_link(context, bucket, rule.link(), |context, link| {
                removal_queue::queue(context, link, rule, Lane::New, row);
            });
        }
    }
}

/// Adds a delete marker that the sender no longer has, unless it exists or was removed here.
fn add_marker(context: &mut Context<'_>, remove: &RemoveReplica, id: VersionId) {
    let Target { bucket, key, .. } = &remove.target;
    let is_known = version::find(context.tables, *bucket, key, VersionSelector::Id(id)).is_some()
        || tombstone::find(context.tables, *bucket, key, id).is_some_and(|row| !row.may_return());
    if !is_known {
        sort_in_marker(context, &remove.target, id, remove.owner);
    }
}

fn sort_in_marker(context: &mut Context<'_>, target: &Target, id: VersionId, owner: UserId) {
    let marker = DeleteMarker {
        id,
        null: false,
        alias: None,
        owner,
        modified: id.time().unwrap_or(context.now),
        replication: ReplicationStatus::Replica,
        mirror: MirrorState::default(),
    };
    install::in_order(context, target, &VersionEntry::DeleteMarker(marker));
}
