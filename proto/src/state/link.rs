//! Maintains a shard's replication links. A *link* holds the queues (*lanes*) from one bucket to one destination.
//! Replication rules create links, and the sending worker reports which queued rows were delivered or refused.

use crate::command::replication::{Delivery, LinkChange, ReplicasSent};
use crate::id::{BucketId, LinkId};
use crate::object::replication_status::ReplicationStatus;
use crate::object::selector::VersionSelector;
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::link::{
    Backlog, Contact, LANES, Lane, Link, LinkProgress, Links, MarkerGuard, Taken, Unsent,
    UnsentPlace,
};
use crate::row::replication::{ReplicationRule, ShardReplication};
use crate::row::tombstone::{Removal, Revival};
use crate::row::{BucketPhase, ShardBucket};
use crate::state::cause::{Cause, Happening};
use crate::state::context::{ApplyResult, Context};
use crate::state::key::{self, Prefix};
use crate::state::{
    clock, deletion_guard, events, order, pass, rejoin, removal, rows, shard, skipped, upgrade,
    version,
};
use crate::tables::Reader;
use crate::time::TimeMs;

/// The most rows that one command moves or deletes.
const PAGE: usize = 500;

/// Stores the rules of a bucket, and makes their links. Older rules are ignored, as in `shard.rs`.
pub(crate) fn configure(
    context: &mut Context<'_>,
    bucket: BucketId,
    new: &ShardReplication,
) -> Response {
    let row_key = key::shard_replication(bucket);
    let former: ShardReplication = rows::get(context.tables, &row_key).unwrap_or_default();
    let row: Option<ShardBucket> = rows::get(context.tables, &key::shard_bucket(bucket));
    if former.generation > new.generation || row.is_none_or(|row| row.phase == BucketPhase::Deleted)
    {
        return Response::Done;
    }
    rows::put(context.tables, row_key, new);
    order::share(context, bucket);
    if new.is_mirrored {
        order::change_shared(context, bucket, |shared| shared.was_mirrored = true);
    }
    if !shard::has_versions(context.tables, bucket) {
        order::change_shared(context, bucket, |shared| shared.had_versions = false);
    }
    for mut link in rows::link::of_bucket(context.tables, Some(bucket)) {
        link.is_removed = new.rules.iter().all(|rule| rule.link() != link.id);
        link.is_disabled = !link.is_removed
            && new.rules.iter().all(|rule| rule.link() != link.id || !rule.is_enabled);
        rows::put(context.tables, key::link(bucket, link.id), &link);
    }
    for rule in new.rules.iter().filter(|rule| rule.is_enabled) {
        let row_key = key::link(bucket, rule.link());
        let mut link =
            rows::get(context.tables, &row_key).unwrap_or_else(|| of_rule(context, bucket, rule));
        if rule.sends_existing && !former.rules.contains(rule) {
            pass::begin(&mut link);
        }
        rows::put(context.tables, row_key, &link);
    }
    Response::Done
}

fn of_rule(context: &Context<'_>, bucket: BucketId, rule: &ReplicationRule) -> Link {
    Link {
        bucket,
        id: rule.link(),
        remote: rule.remote.clone(),
        destination: rule.destination.clone(),
        destination_id: None,
        is_removed: false,
        // Above the numbers of a former link to the same destination, whose delivery results may still arrive.
        next: context.position_number(),
        new: Backlog::default(),
        existing: Backlog::default(),
        failed: Backlog::default(),
        held: Backlog::default(),
        pass: None,
        deletion_guard: MarkerGuard::default(),
        problem: String::new(),
        is_disabled: false,
        skipped: 0,
        skipped_at: TimeMs(0),
        lost_at: TimeMs(0),
    }
}

/// Records the remote's response to a progress report, and the deliveries before it.
pub(crate) fn sent(context: &mut Context<'_>, sent: &ReplicasSent) -> Response {
    let row_key = key::contact(&sent.contact.remote);
    let known: Option<Contact> = rows::get(context.tables, &row_key);
    if known.is_none() {
        widen_deletion_guards(context, &sent.contact);
    }
    let Contact { heard: former, mut lost_at, presence, .. } = known.unwrap_or_default();
    let presence = rejoin::after_attempt(context, &sent.contact.remote, presence);
    let mut heard = sent.contact.heard.or(former);
    if let (Some(new), Some(former)) = (&mut heard, former) {
        let has_lost_own = new.rolled_back_at > former.rolled_back_at;
        new.rolled_back_at = new.rolled_back_at.max(former.rolled_back_at);
        match new.receipt.history == former.receipt.history && !has_lost_own {
            // The result from a former leader may arrive late.
            true if new.receipt.round < former.receipt.round => *new = former,
            true => {}
            false => refill_all(context, &sent.contact.remote),
        }
    }
    for news in &sent.links {
        rows::unsent::with_link(context, news.bucket, news.link, |context, link| {
            let former = link.destination_id.replace(news.destination_id);
            if former.is_some_and(|former| former != news.destination_id) {
                pass::begin_refill(link);
            }
            link.problem.clone_from(&news.problem);
            news.deliveries.iter().for_each(|delivery| deliver(context, link, delivery));
            let last = news.taken.iter().max_by_key(|taken| taken.number);
            if let Some(last) = last.filter(|last| is_forgotten(context.tables, link, last)) {
                lost_at = context.now.max(lost_at.plus_ms(1));
                if upgrade::is_complete(context.tables) {
                    link.lost_at = lost_at;
                }
                // Otherwise the next contact would find the same loss again.
                link.next = link.next.max(last.number.saturating_add(1));
            }
        });
    }
    rows::put(
        context.tables,
        row_key,
        &Contact { heard, lost_at, presence, ..sent.contact.clone() },
    );
    Response::Done
}

/// Whether the destination has received a row that this link never had, which shows that the shard was rolled back.
/// All writes since the rollback are still queued, so that number is either unused or another version's.
fn is_forgotten(reader: &dyn Reader, link: &Link, taken: &Taken) -> bool {
    let row = |lane| {
        let place = UnsentPlace { link: link.id, lane, number: taken.number };
        rows::get::<Unsent>(reader, &key::unsent(link.bucket, place))
    };
    // The offer that follows an undelete has the number of that undelete.
    let is_another = |row: Unsent| row.version != taken.version && row.revival == Revival::Never;
    taken.number >= link.next || LANES.into_iter().find_map(row).is_some_and(is_another)
}

/// A version that changes while it waits keeps its row, whose number cannot tell [`is_forgotten`] that
/// the change was lost. So it is sent under a number that was reserved after the change.
pub(crate) fn reserve_number(
    context: &mut Context<'_>,
    bucket: BucketId,
    id: LinkId,
) -> ApplyResult {
    let number =
        rows::unsent::with_link(context, bucket, id, |_, link| rows::unsent::next_number(link));
    Ok(Response::NumberReserved { number: number.ok_or(Rejection::Superseded)? })
}

/// The guard's configured percentage arrives only with a contact. An hour that began before the first contact had the
/// minimum allowance, so this raises it.
fn widen_deletion_guards(context: &mut Context<'_>, contact: &Contact) {
    for mut link in rows::link::of_bucket(context.tables, None) {
        let bucket = rows::get::<ShardBucket>(context.tables, &key::shard_bucket(link.bucket));
        if let Some(bucket) = bucket.filter(|_| link.remote == contact.remote) {
            let [least, most] = [0, contact.guard_percent]
                .map(|percent| deletion_guard::allowance(context, bucket.objects, percent));
            link.deletion_guard.left =
                link.deletion_guard.left.saturating_add(most.saturating_sub(least));
            rows::put(context.tables, key::link(link.bucket, link.id), &link);
        }
    }
}

fn refill_all(context: &mut Context<'_>, remote: &str) {
    for mut link in rows::link::of_bucket(context.tables, None) {
        if link.remote == remote && link.destination_id.is_some() {
            pass::begin_refill(&mut link);
            rows::put(context.tables, key::link(link.bucket, link.id), &link);
        }
    }
}

/// Removes a delivered row, or moves a refused one to the lane `Failed`, unless its version has changed since it was
/// read.
fn deliver(context: &mut Context<'_>, link: &mut Link, delivery: &Delivery) {
    let place = UnsentPlace { link: link.id, lane: delivery.lane, number: delivery.number };
    let row: Option<Unsent> = rows::get(context.tables, &key::unsent(link.bucket, place));
    let Some(row) = row.filter(|row| row.revision == delivery.revision) else { return };
    rows::unsent::take(context.tables, link, place.lane, place.number);
    if delivery.is_missing {
        skipped::count(context, link);
    }
    if delivery.refusal.is_none() && row.removal == Some(Removal::Undeleted) {
        removal::offer_uncovered(context, link, place.lane, &row);
    }
    let Some(refusal) = &delivery.refusal else { return };
    let selector = VersionSelector::of(row.version, row.null);
    if place.lane != Lane::Failed
        && let Some(entry) = version::find(context.tables, link.bucket, &row.key, selector)
    {
        context.cause = Some(Cause::Replication);
        events::report(context, link.bucket, &row.key, Happening::ReplicationFailed, &entry);
    }
    rows::unsent::insert(
        context.tables,
        link,
        Lane::Failed,
        &Unsent { refusal: refusal.clone(), ..row },
    );
}

pub(crate) fn change(
    context: &mut Context<'_>,
    bucket: BucketId,
    id: LinkId,
    change: LinkChange,
) -> Response {
    let changed = rows::unsent::with_link(context, bucket, id, |context, link| {
        let more = match change {
            LinkChange::BeginPass => {
                pass::begin(link);
                false
            }
            LinkChange::BeginRestoringPass => {
                pass::begin_restoring(link);
                false
            }
            LinkChange::BeginRecentPass => {
                // Only mirrored buckets are known to have no node that would end a restoring pass here.
                let keeps_restoring = rows::mirror::is_on(context.tables, bucket);
                pass::begin_recent(link, keeps_restoring);
                false
            }
            LinkChange::ContinuePass => pass::proceed(context, link),
            LinkChange::Release => {
                link.deletion_guard = MarkerGuard {
                    ends_at: context.now.plus_ms(deletion_guard::HOUR_MS),
                    left: u64::MAX,
                };
                requeue(context, link, Lane::Held)
            }
            LinkChange::Retry => requeue(context, link, Lane::Failed),
            LinkChange::Purge => link.is_removed && purge(context, link),
            LinkChange::Acknowledge => {
                link.skipped = 0;
                link.lost_at = TimeMs(0);
                false
            }
            LinkChange::ForgetLoss => {
                link.lost_at = TimeMs(0);
                false
            }
        };
        (more, link.is_removed && link.skipped == 0)
    });
    if change == LinkChange::Purge && changed == Some((false, true)) {
        context.tables.delete(&key::link(bucket, id));
    }
    Response::Pruned { more: changed.is_some_and(|(more, _)| more) }
}

/// Takes a page of rows out of a lane.
fn take_page(context: &mut Context<'_>, link: &mut Link, lane: Lane) -> Vec<Unsent> {
    let Backlog { count: 1.., first, .. } = link.backlog(lane) else { return Vec::new() };
    let page = rows::unsent::page(context.tables, (link.bucket, link.id), lane, first, PAGE);
    page.iter()
        .filter_map(|row| rows::unsent::take(context.tables, link, lane, row.number))
        .collect()
}

/// The rows keep their numbers and times, so the recovery point goes back to them.
fn requeue(context: &mut Context<'_>, link: &mut Link, lane: Lane) -> bool {
    for row in take_page(context, link, lane) {
        rows::unsent::insert(
            context.tables,
            link,
            Lane::New,
            &Unsent { refusal: String::new(), ..row },
        );
    }
    link.backlog(lane).count > 0
}

/// Deletes a page of rows. Their versions must not look as if they had arrived.
fn purge(context: &mut Context<'_>, link: &mut Link) -> bool {
    let Some(lane) = LANES.into_iter().find(|lane| link.backlog(*lane).count > 0) else {
        return false;
    };
    if upgrade::is_complete(context.tables) {
        // The link stays, and a later rule must not continue the pass of this one.
        link.pass = None;
    }
    let has_bucket = context.tables.get(&key::shard_replication(link.bucket)).is_some();
    for row in take_page(context, link, lane) {
        let is_visible = row
            .removal
            .is_none_or(|removal| skipped::is_visible_there(context.tables, &link.remote, removal));
        if has_bucket && is_visible {
            skipped::count(context, link);
        }
        let selector = VersionSelector::of(row.version, row.null);
        let entry = version::find(context.tables, link.bucket, &row.key, selector);
        if let Some(entry) =
            entry.filter(|entry| entry.replication() == ReplicationStatus::Completed)
        {
            let failed = entry.with_replication(ReplicationStatus::Failed);
            version::update_entry(context, link.bucket, &row.key, &failed);
        }
    }
    true
}

/// The same, with the progress of each link.
pub fn progress(reader: &dyn Reader, bucket: Option<BucketId>) -> Links {
    let with_oldest = |link: Link| {
        let queued_at = |lane| {
            let first = UnsentPlace { link: link.id, lane, number: link.backlog(lane).first };
            rows::get::<Unsent>(reader, &key::unsent(link.bucket, first)).map(|row| row.queued_at)
        };
        let of_refill = link.is_refilling().then(|| queued_at(Lane::Existing)).flatten();
        let oldest = queued_at(Lane::New).into_iter().chain(of_refill).min();
        let newest_failed =
            rows::unsent::last(reader, &link, Lane::Failed).map(|row| row.queued_at);
        LinkProgress { link, oldest, newest_failed }
    };
    Links {
        clock: clock::get(reader).0,
        contacts: rows::all(reader, &key::all(Prefix::Contact)),
        links: rows::link::of_bucket(reader, bucket).into_iter().map(with_oldest).collect(),
    }
}
