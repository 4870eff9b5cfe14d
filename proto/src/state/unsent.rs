//! The replication queues of a shard. Each queued version is a row that is written in the same commit as its change,
//! so none is lost. A *link* connects a bucket to one destination, and has several queues (*lanes*). A version has at
//! most one row for each link, and only the row of its removal outlives it.

use std::collections::BTreeSet;

use crate::id::{BucketId, VersionId};
use crate::level::REPLICA_LOCKS_LEVEL;
use crate::name::ObjectKey;
use crate::object::guards::Encryption;
use crate::object::replication_status::ReplicationStatus;
use crate::object::{Version, VersionEntry};
use crate::row::link::{Lane, Link, Unsent};
use crate::row::replication::{ReplicationRule, ShardReplication};
use crate::row::tombstone::Revival;
use crate::state::cause::Cause;
use crate::state::context::Context;
use crate::state::{deletion_guard, key, rows, skipped, tombstone, upgrade, version};
use crate::tables::Reader;

/// A version that is queued.
#[derive(Clone, Copy)]
pub(crate) struct Wanted<'a> {
    pub key: &'a ObjectKey,
    pub entry: &'a VersionEntry,
    pub rule: &'a ReplicationRule,
    pub lane: Lane,
    pub is_whole: bool,
}

/// Where the tags or locks of a version were changed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ChangedIn {
    ThisRegion,
    OtherRegion,
}

/// The rules of a bucket, by falling priority.
pub(crate) fn rules(reader: &dyn Reader, bucket: BucketId) -> Vec<ReplicationRule> {
    let row: Option<ShardReplication> = rows::get(reader, &key::shard_replication(bucket));
    row.unwrap_or_default().rules
}

/// For each link, the first of the rules that select something.
pub(crate) fn deciding(
    rules: &[ReplicationRule],
    selects: impl Fn(&ReplicationRule) -> bool,
) -> impl Iterator<Item = &ReplicationRule> {
    let mut decided = BTreeSet::new();
    rules.iter().filter(move |rule| selects(rule) && decided.insert(rule.link()))
}

/// Queues a version that is being written, and returns the status for its row.
pub(crate) fn queue_written(
    context: &mut Context<'_>,
    bucket: BucketId,
    key: &ObjectKey,
    entry: &VersionEntry,
) -> ReplicationStatus {
    if matches!(context.cause, Some(Cause::Lifecycle)) {
        return ReplicationStatus::Local;
    }
    let rules = rules(context.tables, bucket);
    skipped::count_while_disabled(context, bucket, &rules, |rule| {
        let is_marker = matches!(entry, VersionEntry::DeleteMarker(_));
        rule.matches(key, entry.tags())
            && !rule.excludes(entry)
            && (rule.sends_markers || !is_marker)
    });
    let mut status = ReplicationStatus::Unasked;
    for rule in deciding(&rules, |rule| rule.selects(key, entry.tags())) {
        if queue_newest(context, bucket, key, entry, rule) {
            status = ReplicationStatus::Completed;
        }
    }

    let is_queued_marker =
        matches!(entry, VersionEntry::DeleteMarker(_)) && status == ReplicationStatus::Completed;
    if is_queued_marker && rows::mirror::is_held(context.tables, bucket, key, entry.id()) {
        rows::mirror::hold_for_all(context, bucket, key, entry.id());
    }
    status
}

/// Queues a replica that is about to become the newest version of its key, for plain S3 services only. They order
/// writes by arrival, so this region may just have overwritten the object that the replica's region sent there.
pub(crate) fn queue_arrived(
    context: &mut Context<'_>,
    bucket: BucketId,
    key: &ObjectKey,
    entry: &VersionEntry,
) {
    if entry.replication() == ReplicationStatus::Local {
        return;
    }

    let rules = rules(context.tables, bucket);
    for rule in deciding(&rules, |rule| rule.selects(key, entry.tags())) {
        if rows::unsent::is_foreign(context.tables, &rule.remote) {
            queue_newest(context, bucket, key, entry, rule);
        }
    }
}

/// Queues a replica that arrives below a newer version, for plain S3 services and only if it is locked. They get no
/// other noncurrent version. Without a row, the sender would neither send this one nor report that it cannot.
pub(crate) fn queue_noncurrent_arrival(
    context: &mut Context<'_>,
    bucket: BucketId,
    key: &ObjectKey,
    entry: &VersionEntry,
) {
    let is_locked =
        matches!(entry, VersionEntry::Object(version) if version.has_shared_lock(context.now));
    if !is_locked || context.level < REPLICA_LOCKS_LEVEL {
        return;
    }

    let rules = rules(context.tables, bucket);
    for rule in deciding(&rules, |rule| rule.selects(key, entry.tags())) {
        if rule.excludes(entry) || !rows::unsent::is_foreign(context.tables, &rule.remote) {
            continue;
        }

        // Unlike a newest version, it does not undo a deletion that the guard has counted.
        rows::unsent::with_link(context, bucket, rule.link(), |context, link| {
            queue(context, link, Wanted { key, entry, rule, lane: Lane::New, is_whole: true });
        });
    }
}

/// Returns whether the rule sends the version, which must not have its row yet.
fn queue_newest(
    context: &mut Context<'_>,
    bucket: BucketId,
    key: &ObjectKey,
    entry: &VersionEntry,
    rule: &ReplicationRule,
) -> bool {
    let is_marker = matches!(entry, VersionEntry::DeleteMarker(_));
    if is_marker && !rule.sends_markers || rule.excludes(entry) {
        return false;
    }

    let queued = rows::unsent::with_link(context, bucket, rule.link(), |context, link| {
        let lane = if is_marker {
            deletion_guard::admit(context, link, key)
        } else {
            deletion_guard::note_restored(context, link, key);
            Lane::New
        };
        queue(context, link, Wanted { key, entry, rule, lane, is_whole: true });
    });
    queued.is_some()
}

/// Queues new tags or locks of a version. `former_tags` may have been why it was sent.
pub(crate) fn queue_changed(
    context: &mut Context<'_>,
    bucket: BucketId,
    key: &ObjectKey,
    version: &Version,
    former_tags: &[(String, String)],
    changed_in: ChangedIn,
) {
    let is_replica = match version.replication.status {
        ReplicationStatus::Unasked | ReplicationStatus::Local => return,
        ReplicationStatus::Completed | ReplicationStatus::Pending | ReplicationStatus::Failed => {
            false
        }
        ReplicationStatus::Replica => true,
    };
    let (rules, entry) = (rules(context.tables, bucket), &VersionEntry::Object(version.clone()));

    // A plain S3 service gets replicas from this region, so their writer may have no rule for it.
    let remotes = rules.iter().map(|rule| rule.remote.as_str());
    let services: BTreeSet<&str> = remotes
        .filter(|remote| {
            is_replica
                && context.level >= REPLICA_LOCKS_LEVEL
                && rows::unsent::is_foreign(context.tables, remote)
        })
        .collect();

    // A third region may have lacked the version when it was told, so its writer passes every change on.
    let is_sent = |rule: &ReplicationRule| {
        !is_replica
            || rule.sends_replica_changes && changed_in == ChangedIn::ThisRegion
            || services.contains(rule.remote.as_str())
    };

    skipped::count_while_disabled(context, bucket, &rules, |rule| {
        rule.matches(key, entry.tags()) && is_sent(rule)
    });
    let selects =
        |rule: &ReplicationRule| rule.selects(key, entry.tags()) || rule.selects(key, former_tags);
    for rule in deciding(&rules, selects).filter(|rule| is_sent(rule)) {
        if rule.excludes(entry) {
            continue;
        }
        rows::unsent::with_link(context, bucket, rule.link(), |context, link| {
            queue(context, link, Wanted { key, entry, rule, lane: Lane::New, is_whole: false });
        });
    }
}

/// Adds a row, or revises the one that the version has.
pub(crate) fn queue(context: &mut Context<'_>, link: &mut Link, wanted: Wanted<'_>) {
    let Wanted { key, entry, rule, lane, is_whole } = wanted;
    let reports_absence = lane == Lane::Existing && !is_whole;

    // A version that has won over its deletion must return to the other sites without an operator.
    let restores = rule.restores_archives || rule.is_of_site() && entry.mirror().revivals > 0;

    let places = rows::unsent::places(context.tables, link.bucket, key, entry.id());
    if let Some(place) = places.into_iter().find(|place| place.link == link.id) {
        let Some(row) = rows::unsent::take(context.tables, link, place.lane, place.number) else {
            return;
        };
        let (is_whole, revision) = (row.is_whole || is_whole, row.revision.saturating_add(1));
        let reports_absence = reports_absence || row.reports_absence;
        let row = Unsent { is_whole, revision, reports_absence, restores, ..row };
        // The recovery point does not wait for rows in the lane `Existing`, but has to wait for this change.
        if (place.lane, lane) != (Lane::Existing, Lane::New) {
            return rows::unsent::insert(context.tables, link, place.lane, &row);
        }
        let row = Unsent { number: rows::unsent::next_number(link), queued_at: context.now, ..row };
        if let Some(pass) = &mut link.pass {
            pass.awaited = link.next;
        }
        return rows::unsent::insert(context.tables, link, lane, &row);
    }
    let row = Unsent {
        number: rows::unsent::next_number(link),
        key: key.clone(),
        version: entry.id(),
        null: entry.null(),
        size_bytes: entry.size_bytes(),
        queued_at: context.now,
        is_whole,
        revision: 0,
        storage_class: rule.storage_class.clone(),
        restores,
        refusal: String::new(),
        removal: None,
        revival: Revival::Never,
        has_lock_history: upgrade::is_complete(context.tables),
        hides: matches!(entry, VersionEntry::DeleteMarker(_))
            && upgrade::is_complete(context.tables),
        reports_absence,
        erased_in: if lane == Lane::Existing {
            tombstone::erased_in(context.tables, (link.bucket, key, entry.id()))
        } else {
            Vec::new()
        },
    };
    rows::unsent::insert(context.tables, link, lane, &row);
}

/// Whether lifecycle rules must leave a version alone. An SSE-C object that has failed only for plain S3
/// services is not waited for: none can ever take it, and no operator can change that.
pub(crate) fn delays_lifecycle(
    reader: &dyn Reader,
    bucket: BucketId,
    key: &ObjectKey,
    id: VersionId,
) -> bool {
    let places = rows::unsent::places(reader, bucket, key, id);
    if places.is_empty() {
        return false;
    }

    let has_failed = places.iter().all(|place| {
        let link: Option<Link> = rows::get(reader, &key::link(bucket, place.link));
        place.lane == Lane::Failed
            && link.is_some_and(|link| rows::unsent::is_foreign(reader, &link.remote))
    });
    let encryption = version::by_id(reader, bucket, key, id)
        .and_then(|version| version.attributes.guards.encryption);
    let is_sse_c = matches!(encryption, Some(Encryption::Customer(_)));
    !(has_failed && is_sse_c && upgrade::is_complete(reader))
}

/// A version with the status that clients see.
pub fn with_status(
    reader: &dyn Reader,
    bucket: BucketId,
    key: &ObjectKey,
    entry: VersionEntry,
) -> VersionEntry {
    if entry.replication() != ReplicationStatus::Completed {
        return entry;
    }
    let places = rows::unsent::places(reader, bucket, key, entry.id());
    match places.iter().any(|place| place.lane == Lane::Failed) {
        true => entry.with_replication(ReplicationStatus::Failed),
        false if places.is_empty() => entry,
        false => entry.with_replication(ReplicationStatus::Pending),
    }
}
