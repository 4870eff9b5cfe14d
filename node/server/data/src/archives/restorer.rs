//! Restores archived versions. The command `RequestRestore` only records the request. The shard's leader sends it to
//! the archive's provider, polls until the blobs are readable, and then commits the expiry time of the restored copy.
//! Requests are idempotent, so nothing is lost or billed twice if the worker restarts or two workers overlap.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, stream};
use tokio::time::Instant;
use vaultaire_cluster::catalog::commands::unexpected;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::archives::FinishRestore;
use vaultaire_proto::object::selector::VersionSelector;
use vaultaire_proto::object::{Blob, Location, VersionEntry};
use vaultaire_proto::row::RestoreRow;
use vaultaire_proto::{Consistency, GroupId, Operation, Rejection, Response, TimeMs};
use vaultaire_storage::backend::{RestoreOrder, RestoreStatus};
use vaultaire_storage::error::Error as StorageError;

use crate::data::DataContext;
use crate::data::suspension::is_store;
use crate::tiers::mover::version_move::blobs_of;

pub const PAUSE: Duration = Duration::from_secs(1);

const PAGE: usize = 500;

const VERSIONS_IN_FLIGHT: usize = 16;
const BLOBS_IN_FLIGHT: usize = 8;

/// After a pass, the worker pauses one second for every this many restores that it has read.
const ROWS_PER_SECOND: u32 = 5000;
const REST_MAX: Duration = Duration::from_secs(10 * 60);

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// Drives the pending restores of every shard that this node leads.
#[derive(Debug, Default)]
pub struct Restorer {
    passes: BTreeMap<GroupId, Pass>,
}

/// The last pass over the restores of a shard.
#[derive(Clone, Copy, Debug)]
struct Pass {
    began: TimeMs,
    next: Instant,
}

/// The restore status of each pack in this pass, so that one request serves all its members.
#[derive(Debug, Default)]
struct PackStatuses(parking_lot::Mutex<BTreeMap<Location, SharedStatus>>);

/// Members hold this lock in turn, because a request for fewer days would shorten another member's restore.
type SharedStatus = Arc<tokio::sync::Mutex<Option<RestoreStatus>>>;

impl PackStatuses {
    async fn restore(
        &self,
        context: &DataContext,
        blob: &Blob,
        order: RestoreOrder,
    ) -> Result<RestoreStatus, StorageError> {
        let Some((pack, _)) = blob.copies.first().and_then(|copy| copy.in_pack()) else {
            return restore_blob(context, blob, order).await;
        };
        let shared = Arc::clone(self.0.lock().entry(pack).or_default());
        let mut known = shared.lock().await;
        let suffices = |status: &RestoreStatus| match status {
            RestoreStatus::Underway => true,
            RestoreStatus::Readable { until } => until.is_none_or(|until| until >= order.until),
        };
        match known.filter(suffices) {
            Some(status) => Ok(status),
            None => Ok(*known.insert(restore_blob(context, blob, order).await?)),
        }
    }
}

impl Restorer {
    pub async fn step(&mut self, context: &DataContext) {
        self.passes.retain(|shard, _| (context.leads)(*shard));
        for shard in context.proposer.shards().filter(|shard| (context.leads)(*shard)) {
            let last = self.passes.get(&shard).copied();
            if last.is_some_and(|last| Instant::now() < last.next) {
                continue;
            }
            let began = context.proposer.clock().now();
            match pass(context, shard, last.map(|last| last.began), began).await {
                Ok(rest) => {
                    self.passes.insert(shard, Pass { began, next: Instant::now() + rest });
                }
                Err(error) => {
                    tracing::warn!(%shard, %error, "restores could not be processed; will retry");
                }
            }
        }
    }
}

/// Ends the restores whose copies have expired, then polls the pending ones that are due. The two steps never overlap,
/// so that ending a restore cannot undo a new request. Returns the pause before the next pass.
async fn pass(
    context: &DataContext,
    shard: GroupId,
    last: Option<TimeMs>,
    now: TimeMs,
) -> Result<Duration, Error> {
    let (catalog, stale) = (context.proposer.catalog(), Consistency::Stale);
    loop {
        let expired = queries::expired_restores(catalog, stale, shard, now, PAGE).await?;
        let count = expired.len();
        let ended = stream::iter(expired.into_iter().map(|row| end(context, shard, row)))
            .buffer_unordered(VERSIONS_IN_FLIGHT)
            .filter(|ended| std::future::ready(*ended))
            .count()
            .await;
        if count < PAGE || ended == 0 {
            break;
        }
    }
    let (mut after, mut seen, packs) = (0, 0_u32, &PackStatuses::default());
    loop {
        let rows = queries::restores(catalog, stale, shard, after, PAGE).await?;
        let Some(last_row) = rows.last() else { break };
        after = last_row.number;
        seen = seen.saturating_add(u32::try_from(rows.len()).unwrap_or(u32::MAX));
        let is_due = |row: &RestoreRow| is_due(row.requested, last, now);
        let due = rows.into_iter().filter(is_due).map(|row| async move {
            let number = row.number;
            if let Err(error) = follow(context, packs, shard, row, last).await {
                tracing::warn!(%shard, restore = number, %error, "an archived object cannot be restored yet");
            }
        });
        let due: Vec<_> = due.collect();
        stream::iter(due).buffer_unordered(VERSIONS_IN_FLIGHT).collect::<()>().await;
    }
    Ok(Duration::from_secs(u64::from(seen / ROWS_PER_SECOND)).min(REST_MAX))
}

/// Whether this pass polls a restore. Providers charge for each poll.
fn is_due(requested: TimeMs, last: Option<TimeMs>, now: TimeMs) -> bool {
    let looks = |at: TimeMs| looks_within(at.0.saturating_sub(requested.0) / 1000);
    last.is_none_or(|last| last < requested || looks(last) < looks(now))
}

/// The number of polls within `seconds` after a request. Polls are at first a second apart, then a quarter of the
/// elapsed time, and at most half an hour.
fn looks_within(seconds: u64) -> u32 {
    const PAUSE_MAX_S: u64 = 1800;
    let next = |at: &u64| Some(at + (at / 4).clamp(1, PAUSE_MAX_S));
    let looks = std::iter::successors(Some(1_u64), next).take_while(|at| *at <= seconds);
    u32::try_from(looks.count()).unwrap_or(u32::MAX)
}

/// The restore state and the blobs of the row's version. `None`: the version is gone, or no longer has this restore.
async fn version_of(
    context: &DataContext,
    row: &RestoreRow,
) -> Result<Option<(vaultaire_proto::object::archived::Restore, Vec<Blob>)>, Error> {
    let selector = match row.null {
        true => VersionSelector::Null,
        false => VersionSelector::Id(row.version),
    };
    let (catalog, stale) = (context.proposer.catalog(), Consistency::Stale);
    let key = row.key.clone();
    let found = queries::version(catalog, stale, row.bucket, key, Some(selector)).await?;
    let Some(version) = found.and_then(VersionEntry::object) else { return Ok(None) };
    let restore = version.archived.as_ref().and_then(|archived| archived.restore);
    let restore = restore.filter(|restore| restore.number == row.number);
    Ok(restore.map(|restore| (restore, blobs_of(version))))
}

/// Requests the blobs that are not yet restored, and marks the restore as finished once all are readable.
async fn follow(
    context: &DataContext,
    packs: &PackStatuses,
    shard: GroupId,
    row: RestoreRow,
    last: Option<TimeMs>,
) -> Result<(), Error> {
    let Some((restore, blobs)) = version_of(context, &row).await? else { return Ok(()) };
    let days_ms = u64::from(restore.days).saturating_mul(DAY_MS);
    let until = restore.requested.plus_ms(days_ms);
    let order = RestoreOrder { speed: restore.speed, days: restore.days, until };
    // Once all blobs were requested, polling can stop at the first unreadable one.
    let is_asked = last.is_some_and(|last| last > restore.requested);
    let asked = blobs.iter().map(|blob| packs.restore(context, blob, order));
    let asked: Vec<_> = asked.collect();
    let mut statuses = stream::iter(asked).buffered(if is_asked { 1 } else { BLOBS_IN_FLIGHT });
    let (mut is_readable, mut first_end) = (true, None::<TimeMs>);
    while let Some(status) = statuses.next().await {
        match status? {
            RestoreStatus::Underway if is_asked => return Ok(()),
            RestoreStatus::Underway => is_readable = false,
            RestoreStatus::Readable { until: Some(until) } => {
                first_end = Some(first_end.map_or(until, |first| first.min(until)));
            }
            RestoreStatus::Readable { until: None } => {}
        }
    }
    if !is_readable {
        return Ok(());
    }
    let now = context.proposer.clock().now();
    let until = first_end.unwrap_or_else(|| now.plus_ms(days_ms));
    let finish = Operation::FinishRestore(FinishRestore { restore: row.number, until });
    if commit(context, shard, &row, finish).await? {
        note(context, &row, restore.requested..until).await?;
    }
    Ok(())
}

/// Records a restore in the access log, for cost accounting. The log identifies objects by key, so only current
/// versions are recorded.
async fn note(context: &DataContext, row: &RestoreRow, time: Range<TimeMs>) -> Result<(), Error> {
    let Some(notes) = &context.notes else { return Ok(()) };
    let (catalog, stale) = (context.proposer.catalog(), Consistency::Stale);
    let current = queries::version(catalog, stale, row.bucket, row.key.clone(), None).await?;
    if current.and_then(VersionEntry::object).is_some_and(|version| version.id == row.version)
        && let Some(bucket) = queries::bucket_by_id(catalog, stale, row.bucket).await?
    {
        notes.restored(time, bucket.name.as_str(), row.key.as_str());
    }
    Ok(())
}

/// Requests the restore of one copy of a blob. If its backend does not respond, another copy is tried.
async fn restore_blob(
    context: &DataContext,
    blob: &Blob,
    order: RestoreOrder,
) -> Result<RestoreStatus, StorageError> {
    let cluster = context.proposer.catalog().cluster().cluster;

    // A relinked blob may still list a missing copy on a disk, which would report that it needs no restore.
    let mut copies = Vec::from_iter(context.targets.read_order(&context.registry, blob));
    copies.sort_by_key(|copy| !is_store(context, copy.backend));

    let mut failed = None;
    for copy in copies {
        let key = copy.key.backend_key(cluster);
        let asked = async { context.registry.get(copy.backend)?.restore(&key, order).await };
        match asked.await {
            Ok(status) => return Ok(status),
            Err(error) => failed = Some(error),
        }
    }
    Err(failed.unwrap_or(StorageError::Stopped { operation: "a restore without copies" }))
}

/// Ends an expired restore, so that the version is archived again. Returns whether that succeeded.
async fn end(context: &DataContext, shard: GroupId, row: RestoreRow) -> bool {
    let ended = async {
        let Some(until) = row.until else { return Ok(()) };
        let cluster = context.proposer.catalog().cluster().cluster;
        let blobs = version_of(context, &row).await?.map(|(_, blobs)| blobs).unwrap_or_default();
        for copy in blobs.iter().flat_map(|blob| &blob.copies) {
            let backend = context.registry.get(copy.backend)?;
            backend.end_restore(&copy.key.backend_key(cluster)).await?;
        }
        let expired = Operation::EndRestore(FinishRestore { restore: row.number, until });
        commit(context, shard, &row, expired).await.map(drop)
    };
    let ended: Result<(), Error> = ended.await;
    if let Err(error) = &ended {
        tracing::warn!(%shard, key = %row.key, %error, "an expired restored copy could not be released yet");
    }
    ended.is_ok()
}

/// Returns whether the command had an effect.
async fn commit(
    context: &DataContext,
    shard: GroupId,
    row: &RestoreRow,
    operation: Operation,
) -> Result<bool, Error> {
    match context.proposer.commit(shard, operation).await? {
        Response::Done => Ok(true),
        // The version was deleted or moved, or a new restore was requested.
        Response::Rejected(Rejection::Superseded | Rejection::NotDue) => Ok(false),
        other => Err(unexpected(&format!("the restore of {}", row.key), "restore", other)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_archive_is_asked_often_at_first_and_seldom_later() {
        assert_eq!((looks_within(0), looks_within(1), looks_within(4)), (0, 1, 4));
        let (hour, half_a_day) = (looks_within(3600), looks_within(12 * 3600));
        assert!(hour < 40 && half_a_day < hour + 30, "{hour} and {half_a_day}");
        let at = |seconds: u64| TimeMs(1_000_000 + seconds * 1000);
        assert!(is_due(at(0), None, at(0)), "nobody knows what a former leader did");
        assert!(is_due(at(5), Some(at(4)), at(5)));
        assert!(is_due(at(0), Some(at(1)), at(2)));
        assert!(!is_due(at(0), Some(at(4000)), at(4001)));
        assert!(is_due(at(0), Some(at(4000)), at(6000)));
    }
}
