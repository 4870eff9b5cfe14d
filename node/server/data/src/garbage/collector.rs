//! Deletes garbage: blobs that the catalog marks as unreferenced. A node does this only for shards that it leads, at a
//! limited rate, and within the limit of the mass-deletion guard (`deletion_guard.rs`). A linearizable read finds the
//! garbage that is due. Garbage never becomes live again, so the result still holds at the time of deletion.
//!
//! A move source is the old copy of a moved blob. Its deletion is postponed while it may be the last intact copy
//! (`successors.rs`). Backups retain deleted data but not move sources, because a restore relinks the new copy.
//!
//! Each backend has its own rounds and its own rate limit, so a slow or unresponsive one delays no other.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio_util::task::AbortOnDropHandle;
use vaultaire_cluster::catalog::bulk::first_location;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::runtime::throttle::Throttle;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::level::PLACEMENT_LEVEL;
use vaultaire_proto::object::Location;
use vaultaire_proto::row::Garbage;
use vaultaire_proto::steps::{self, CrashPoint};
use vaultaire_proto::{BackendId, Consistency, GroupId, Operation, TimeMs};
use vaultaire_storage::backend::Backend;
use vaultaire_storage::metering::{self, Event, EventKind};

use crate::backends::condition::archive_backends;
use crate::data::DataContext;
use crate::garbage::deletions::{DELETES_IN_FLIGHT, Unreferenced, delete_all};
use crate::garbage::failed_deletions::FailedDeletions;
use crate::garbage::successors::{Dispensable, SuccessorCheck, track_sources};

pub const PAUSE: Duration = Duration::from_secs(1);

const PAGE: usize = 500;

/// How long a step waits for running rounds before backends that are done start a new one.
const ROUND_WAIT_MAX: Duration = Duration::from_secs(1);

/// Time limit for a batch of deletions. After it the round ends; the rows remain.
const BATCH_TIMEOUT: Duration = Duration::from_secs(60);

/// Deletes due garbage on every backend, in every shard that this node leads.
#[derive(Debug)]
pub struct Collector {
    deletes_per_second: u32,
    /// The rate limit of each backend, kept between rounds.
    throttles: BTreeMap<BackendId, Arc<Throttle>>,
    /// Limits the bytes that are read to check moved blobs.
    reads: Option<Arc<Throttle>>,
    cursors: Arc<RetainedCursors>,
    failures: Arc<FailedDeletions>,
    /// The running round of each backend. Dropping the collector aborts them.
    rounds: BTreeMap<BackendId, AbortOnDropHandle<()>>,
}

/// How far the garbage that backups retain was searched for sources of moves.
type RetainedCursors = Mutex<BTreeMap<(GroupId, BackendId), Garbage>>;

impl Collector {
    /// `deletes_per_second` applies to each backend separately.
    pub fn new(deletes_per_second: u32) -> Self {
        Self {
            deletes_per_second,
            throttles: BTreeMap::new(),
            reads: None,
            cursors: Arc::default(),
            failures: Arc::default(),
            rounds: BTreeMap::new(),
        }
    }

    pub fn with_read_limit(self, reads: Arc<Throttle>) -> Self {
        Self { reads: Some(reads), ..self }
    }

    /// Starts a round on every backend without one, then waits up to `ROUND_WAIT_MAX` for all.
    pub async fn step(&mut self, context: &DataContext) {
        for backend in context.registry.all() {
            let id = backend.id();
            if self.rounds.contains_key(&id) {
                continue;
            }
            let fresh = || Arc::new(Throttle::new(self.deletes_per_second.into()));
            let throttle = Arc::clone(self.throttles.entry(id).or_insert_with(fresh));
            let round =
                Round { deletes: throttle, reads: self.reads.clone(), failure: Mutex::default() };
            let context = context.clone();
            let cursors = Arc::clone(&self.cursors);
            let failures = Arc::clone(&self.failures);
            let task = tokio::spawn(async move {
                collect_backend(&context, &backend, &round, &cursors).await;
                failures.record(&context, id, round.failure.into_inner()).await;
            });
            self.rounds.insert(id, AbortOnDropHandle::new(task));
        }
        let all = futures::future::join_all(self.rounds.values_mut());
        // Longer rounds continue in the background. The panic hook has logged any panic.
        let work = futures::future::join(all, track_led_shards(context));
        let _ = tokio::time::timeout(ROUND_WAIT_MAX, work).await;
        self.rounds.retain(|_, round| !round.is_finished());

        let is_held =
            |id| context.deletion_guard.hold(id, |shard| (context.leads)(shard)).is_some();
        let backends = context.registry.all();
        context
            .metrics
            .deletions_held(backends.iter().map(|one| (one.name(), is_held(one.id()))).collect());
        self.failures.publish(context);
    }
}

/// The rate limits and the outcome of one backend's round.
struct Round {
    deletes: Arc<Throttle>,
    reads: Option<Arc<Throttle>>,
    /// A blob that the backend has not deleted, and why.
    failure: Mutex<Option<(Location, String)>>,
}

async fn track_led_shards(context: &DataContext) {
    for shard in context.proposer.shards().filter(|shard| (context.leads)(*shard)) {
        if let Err(error) = track_sources(context, shard).await {
            tracing::debug!(%shard, %error, "the sources of moves are not recorded yet");
        }
    }
}

/// Runs one round on a backend, over all shards that this node leads.
async fn collect_backend(
    context: &DataContext,
    backend: &Arc<dyn Backend>,
    round: &Round,
    cursors: &RetainedCursors,
) {
    for shard in context.proposer.shards().filter(|shard| (context.leads)(*shard)) {
        let work = async {
            collect_shard(context, backend, round, shard).await?;
            collect_move_sources(context, backend, round, shard, cursors).await
        };
        match work.await {
            Ok(()) => {}
            // `vaultaire info` and the metrics show a pause, so it is not logged every second.
            Err(Error::DeletionsPaused) => return,
            Err(error) => {
                tracing::warn!(%shard, backend = backend.name(), %error, "garbage collection failed; will retry");
            }
        }
    }
}

/// Deletes pages of garbage until a page is not full or makes no progress, or the mass-deletion guard refuses.
async fn collect_shard(
    context: &DataContext,
    backend: &Arc<dyn Backend>,
    round: &Round,
    shard: GroupId,
) -> Result<(), Error> {
    while !context.deletion_guard.is_held(shard, backend.id()) {
        let until = context.collected_until().await?;
        let catalog = context.proposer.catalog();
        // Usually no garbage is due, which a stale read shows without contacting other nodes.
        let stale = Consistency::Stale;
        if queries::garbage(catalog, stale, shard, backend.id(), until, 1).await?.is_empty() {
            break;
        }
        let fresh = Consistency::Linearizable;
        let due = queries::garbage(catalog, fresh, shard, backend.id(), until, PAGE).await?;
        if !due.is_empty() {
            steps::reach(CrashPoint::GarbageFound);
        }

        let handled = collect_page(context, backend, round, shard, &due, until).await?;
        if due.len() < PAGE || handled == 0 {
            break;
        }
    }
    Ok(())
}

/// Deletes move sources among the garbage that backups retain. Packs are kept, since they may also contain deleted
/// objects. Sources of moves to an archive are kept too, since a restore cannot examine archived blobs.
async fn collect_move_sources(
    context: &DataContext,
    backend: &Arc<dyn Backend>,
    round: &Round,
    shard: GroupId,
    cursors: &RetainedCursors,
) -> Result<(), Error> {
    let catalog = context.proposer.catalog();
    let status = queries::cluster_status(catalog, Consistency::Stale).await?;
    if status.kept_for_backups_ms == 0 || !catalog.supports(PLACEMENT_LEVEL) {
        return Ok(());
    }

    let now = context.proposer.clock().now();
    let start = Garbage {
        ready_at: TimeMs(0),
        location: first_location(backend.id()),
        size_bytes: 0,
        moved: false,
    };
    while !context.deletion_guard.is_held(shard, backend.id()) {
        // Garbage never becomes live again, so a stale read is safe.
        let after = cursors.lock().get(&(shard, backend.id())).copied().unwrap_or(start);
        let mut page =
            queries::garbage_after(catalog, Consistency::Stale, shard, after, now, PAGE).await?;
        let Some(&last) = page.last() else { return Ok(()) };

        let locations = page.iter().map(|row| row.location).collect();
        let (_, successors) =
            queries::successors(catalog, Consistency::Stale, shard, locations).await?;
        let archives = archive_backends(catalog).await?;
        let readable = successors
            .iter()
            .filter(|one| one.blob.copies.iter().any(|copy| !archives.contains(&copy.backend)));
        let sources = BTreeSet::from_iter(readable.map(|one| one.source.location));
        page.retain(|row| sources.contains(&row.location));

        if collect_page(context, backend, round, shard, &page, now).await? < page.len() {
            return Ok(());
        }
        cursors.lock().insert((shard, backend.id()), last);
    }
    Ok(())
}

/// Returns how many blobs were deleted, or postponed to a time after `until`.
async fn collect_page(
    context: &DataContext,
    backend: &Arc<dyn Backend>,
    round: &Round,
    shard: GroupId,
    due: &[Garbage],
    until: TimeMs,
) -> Result<usize, Error> {
    let began = context.proposer.clock().now();
    let mut check = SuccessorCheck::new(context, round.reads.as_ref(), shard);
    let (deleted, result) = delete_page(context, backend, round, shard, due, &mut check).await;

    if !deleted.is_empty() {
        steps::reach(CrashPoint::GarbageDeleted);
        let operation = Operation::Collected { blobs: deleted.clone() };
        context.proposer.commit_accepted("garbage", shard, operation).await?;
        steps::reach(CrashPoint::GarbageCollected);
        context.metrics.garbage_collected(deleted.len());
        meter_deletions(backend.as_ref(), due, &deleted);
    }

    let elapsed_ms = context.proposer.clock().now().since_ms(began);
    let postponed = check.postpone_rest(&deleted, until.plus_ms(elapsed_ms)).await?;
    result.map(|()| deleted.len() + postponed)
}

/// Records deletions for billing, since a cloud may charge for an early one. Call this after the commit, which happens
/// once per blob.
fn meter_deletions(backend: &dyn Backend, due: &[Garbage], deleted: &[Location]) {
    if backend.kind().is_of_node() {
        return;
    }
    let name: Arc<str> = Arc::from(backend.name());
    for row in due.iter().filter(|row| deleted.contains(&row.location)) {
        let kind = EventKind::Deletion { size_bytes: row.size_bytes };
        metering::record(Event { backend: Arc::clone(&name), blob: row.location.key, kind });
    }
}

/// Deletes the bytes of a page of garbage. Returns the blobs that are certainly deleted, and an
/// error if an operator has paused deletions.
async fn delete_page(
    context: &DataContext,
    backend: &Arc<dyn Backend>,
    round: &Round,
    shard: GroupId,
    due: &[Garbage],
    check: &mut SuccessorCheck<'_>,
) -> (Vec<Location>, Result<(), Error>) {
    let catalog = context.proposer.catalog();
    let cluster = catalog.cluster().cluster;
    let mut deleted = Vec::new();
    for chunk in due.chunks(DELETES_IN_FLIGHT) {
        let chunk = match check.dispensable(chunk).await {
            Ok(dispensable) if dispensable.is_empty() => continue,
            Ok(dispensable) => dispensable,
            Err(error) => return (deleted, Err(error)),
        };

        // The data of a moved blob still exists in another tier, so the mass-deletion guard does not count it.
        let charged_bytes = |row: &Garbage| if row.moved { 0 } else { row.size_bytes };
        let sizes: Vec<u64> = chunk.iter().map(Dispensable::row).map(charged_bytes).collect();
        let admitted = match context
            .deletion_guard
            .admit(catalog, shard, backend.as_ref(), &sizes)
            .await
        {
            Ok(admitted) => admitted,
            Err(error) => {
                tracing::warn!(%shard, backend = backend.name(), %error, "garbage collection is postponed: the deletion limit is not known");
                break;
            }
        };
        let (sizes, chunk) = (&sizes[..admitted.count], &chunk[..admitted.count]);
        for _ in chunk {
            round.deletes.take(1).await;
        }
        // Checked last, because waiting for the mass-deletion guard and the rate limit can take long.
        if let Err(paused) = context.may_collect(backend.id()).await {
            context.deletion_guard.give_back(&admitted, sizes);
            return (deleted, Err(paused));
        }
        let keyed = chunk.iter().map(|one| (*one.row(), Unreferenced::garbage(one, cluster)));
        let fail_batch =
            |why| *round.failure.lock() = chunk.first().map(|one| (one.row().location, why));
        let batch = delete_all(backend, keyed.collect());
        let Ok(outcomes) = tokio::time::timeout(BATCH_TIMEOUT, batch).await else {
            // Some blobs may be deleted already. The retry counts them again, as their rows remain.
            context.deletion_guard.give_back(&admitted, sizes);
            fail_batch("deletions time out".to_owned());
            tracing::warn!(
                backend = backend.name(),
                "garbage collection is postponed: the backend does not answer"
            );
            break;
        };
        let outcomes = match outcomes {
            Ok(outcomes) => outcomes,
            Err(error) => {
                context.deletion_guard.give_back(&admitted, sizes);
                fail_batch(error.to_string());
                return (deleted, Err(error.into()));
            }
        };
        let before = deleted.len();
        let mut failed = Vec::new();
        for (row, outcome) in outcomes {
            match outcome {
                Ok(()) => deleted.push(row.location),
                Err(error) => {
                    failed.push(charged_bytes(&row));
                    *round.failure.lock() = Some((row.location, error.to_string()));
                    tracing::warn!(backend = backend.name(), %error, "garbage could not be deleted");
                }
            }
        }
        context.deletion_guard.give_back(&admitted, &failed);
        // If a whole batch failed, leave the backend alone until the next round.
        if deleted.len() == before {
            break;
        }
    }
    (deleted, Ok(()))
}
