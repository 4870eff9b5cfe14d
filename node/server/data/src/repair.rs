//! Repairs copies: replaces those on drained or lost backends, and adds, moves or drops copies
//! until each bucket has the number and spread that it wants. The shard's leader does this. It
//! walks over the live blobs of each backend that must be emptied and, again and again, over all
//! others. Every change is a compare-and-set (`state/copy.rs`), so nothing is lost if the worker
//! restarts or if two of them do the same.
//!
//! R1: read a remaining copy and check it. R2: write it under a fresh key of this node's own epoch,
//! and sync. R3: `PutCopy` makes it a copy, usually in place of another one. After a crash between
//! R2 and R3 the sweep of the epoch deletes the new bytes. Surplus copies are dropped. Where no
//! copy is good, R1 reads from another region. `rebalance` takes the same steps to even out disks.

mod blob_repair;
mod damaged;
pub mod lost_copies;
mod lost_garbage;
pub mod move_sources;
mod fetch;
mod originals;
pub mod scrub;
pub mod suspects;
pub mod rebalance;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, stream};
use tokio::time::Instant;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::runtime::throttle::Throttle;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::id::form::BlobForm;
use vaultaire_proto::object::Location;
use vaultaire_proto::row::{BackendState, BlobState, ShardBackend};
use vaultaire_proto::settle::settle_backend;
use vaultaire_proto::{BackendId, BlobKey, Consistency, EpochId, GroupId, NodeId, Operation};
use vaultaire_router::custody::Custodian;
use vaultaire_router::encryption::ring::KeyRing;
use vaultaire_runtime::blob_counts::BlobCounts;
use vaultaire_storage::backoff::Backoff;

use crate::data::DataContext;
use crate::packs::compaction::Compactor;
use crate::region_clients::RegionClients;
use crate::region_clients::holders::Rests;
use crate::repair::blob_repair::{BackendStates, BlobRepair, RepairOutcome};
use crate::repair::damaged::DamagedCopyQueue;
use crate::repair::fetch::Fetcher;
use crate::repair::lost_garbage::LostGarbage;

pub const PAUSE: Duration = Duration::from_secs(1);

/// Blobs per step of a walk, so that no walk waits until another is finished.
const PAGE: usize = 512;

const COPIES_IN_FLIGHT: usize = 8;

/// Pause of a walk after a pass that changed nothing, doubled each time.
const REST_MIN: Duration = Duration::from_secs(5);
const REST_MAX: Duration = Duration::from_secs(300);
const BACKOFF: Backoff = Backoff::new(REST_MIN, REST_MAX);

/// Repairs the copies of every shard that this node leads.
#[derive(Debug)]
pub struct Repairer {
    throttle: Arc<Throttle>,
    /// `None`: other regions are not asked.
    fetcher: Option<Fetcher>,
    walks: BTreeMap<(GroupId, Walk), WalkProgress>,
    /// The backends of each shard when it was looked at last.
    backends: BTreeMap<GroupId, BTreeMap<BackendId, BackendState>>,
    damaged: DamagedCopyQueue,
    lost_garbage: LostGarbage,
    paid_drops: Rests<Location>,
    /// The backends that new objects had to do without when this looked last.
    out: BTreeSet<BackendId>,
}

/// The blobs that a walk covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Walk {
    /// Blobs with a copy on a backend that must be emptied.
    Leave(BackendId),
    Census,
}

/// The position of a walk, and the results of the current pass.
#[derive(Debug)]
struct WalkProgress {
    after: Option<Location>,
    tally: Tally,
    /// The results of the pass before.
    last: Tally,
    /// When the next pass may begin, and how long this pause is. `None` after a pass with changes.
    rest: Option<(Instant, Duration)>,
    compactor: Compactor,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Tally {
    moved: u64,
    /// Blobs without any readable copy.
    unreadable: u64,
    /// Blobs for which no backend can take a copy.
    without_target: u64,
    failed: u64,
    blobs: BlobCounts,
}

impl Repairer {
    /// The throttle limits the bytes that are copied.
    pub fn new(throttle: Arc<Throttle>) -> Self {
        Self {
            throttle,
            fetcher: None,
            walks: BTreeMap::new(),
            backends: BTreeMap::new(),
            damaged: DamagedCopyQueue::default(),
            lost_garbage: LostGarbage::default(),
            paid_drops: Rests::new(damaged::PAID_RETRY_AFTER_MAX),
            out: BTreeSet::new(),
        }
    }

    /// Lets other regions give what has no good copy here.
    pub fn with_regions(self, clients: Arc<RegionClients>, keys: Arc<KeyRing>) -> Self {
        Self { fetcher: Some(Fetcher::new(clients, keys, Arc::clone(&self.throttle))), ..self }
    }

    /// Lets a migrated object without an intact copy revert to its original.
    pub fn with_origins(mut self, custodian: Custodian) -> Self {
        self.damaged.custodian = Some(custodian);
        self
    }

    /// Repairs one page of every walk, and what was reported as damaged.
    pub async fn step(&mut self, context: &DataContext) {
        self.damaged.step(context, &self.throttle, self.fetcher.as_ref()).await;
        let out = context.targets.out();
        // One that is back can take the copies that new objects lack, and one that is out lowers the
        // redundancy that the census reports.
        if self.out != out {
            for (_, census) in self.walks.iter_mut().filter(|((_, walk), _)| *walk == Walk::Census)
            {
                census.rest = None;
            }
        }
        self.out = out;
        for shard in context.proposer.shards() {
            if !(context.leads)(shard) {
                self.walks.retain(|(of, _), _| *of != shard);
                continue;
            }
            if let Err(error) = self.repair_shard(context, shard).await {
                tracing::warn!(%shard, %error, "repair failed; will retry");
            }
        }
        let found =
            |count: fn(&Tally) -> u64| self.walks.values().map(|walk| count(&walk.last)).sum();
        context
            .metrics
            .copies_missing(found(|last| last.without_target), found(|last| last.unreadable));
        context.metrics.blobs_counted(self.walks.values().map(|walk| walk.last.blobs).sum());
        if (context.leads)(GroupId::CONTROL)
            && let Err(error) = remove_lost_backends(context).await
        {
            tracing::warn!(%error, "lost backends could not be processed; will retry");
        }
    }

    async fn repair_shard(&mut self, context: &DataContext, shard: GroupId) -> Result<(), Error> {
        let catalog = context.proposer.catalog();
        let rows = queries::shard_backends(catalog, Consistency::Stale, shard).await?;
        let states = backend_states(&rows);
        let mut walks = vec![Walk::Census];
        for (backend, row) in &rows {
            if row.state.is_gone() {
                self.lost_garbage.forget(context, &self.throttle, shard, *backend).await?;
            }
            if states.leaving.contains(backend) && row.live_blobs > 0 {
                walks.push(Walk::Leave(*backend));
            }
        }
        self.walks.retain(|(of, walk), _| *of != shard || walks.contains(walk));
        // A backend that came or went may leave blobs short of copies, or have room for them.
        let backends: BTreeMap<_, _> = rows.iter().map(|(id, row)| (*id, row.state)).collect();
        if self.backends.get(&shard) != Some(&backends) {
            if let Some(census) = self.walks.get_mut(&(shard, Walk::Census)) {
                census.rest = None;
            }
            self.backends.insert(shard, backends);
        }
        for walk in walks {
            self.repair_page(context, shard, walk, &states).await?;
        }
        Ok(())
    }

    async fn repair_page(
        &mut self,
        context: &DataContext,
        shard: GroupId,
        walk: Walk,
        states: &BackendStates,
    ) -> Result<(), Error> {
        let progress = self.walks.entry((shard, walk)).or_insert_with(|| WalkProgress::new(walk));
        if progress.rest.is_some_and(|(until, _)| until > Instant::now()) {
            return Ok(());
        }
        let catalog = context.proposer.catalog();
        let page = queries::blobs(catalog, Consistency::Stale, shard, progress.after, PAGE).await?;
        let in_walk: Vec<_> =
            page.into_iter().take_while(|(location, _)| walk.covers(*location)).collect();
        let last = in_walk.last().map(|(location, _)| *location);
        let (throttle, fetcher) = (&self.throttle, self.fetcher.as_ref());
        let paid_drops = Some(&self.paid_drops);
        if walk == Walk::Census {
            progress.compactor.visit(context, throttle, &in_walk).await;
        }
        let repairs = in_walk.into_iter().filter_map(|(copy, row)| {
            let leaves = states.leaving.contains(&copy.backend);
            match row.state {
                BlobState::Live(owner) if leaves == (walk != Walk::Census) => Some(BlobRepair {
                    context,
                    throttle,
                    fetcher,
                    paid_drops,
                    shard,
                    copy,
                    owner,
                    states,
                }),
                BlobState::Live(_)
                | BlobState::Pack(_)
                | BlobState::Garbage { .. }
                | BlobState::Spent => None,
            }
        });
        let sources = &self.damaged.move_sources;
        let runs = repairs.map(|repair| async move {
            let (mut outcome, redundancy) = repair.run().await;
            if outcome == RepairOutcome::Unreadable {
                outcome = Box::pin(sources.repair(&repair)).await.unwrap_or(outcome);
            }
            (outcome, redundancy)
        });
        let runs: Vec<_> = runs.collect();
        let outcomes: Vec<_> =
            stream::iter(runs).buffer_unordered(COPIES_IN_FLIGHT).collect().await;

        for (outcome, redundancy) in outcomes {
            progress.tally.count(outcome);
            if let Some(redundancy) = redundancy {
                progress.tally.blobs.count(redundancy);
            }
        }
        match last {
            Some(last) => progress.after = Some(last),
            None => {
                let has_moved = progress.tally.moved > 0;
                progress.end(shard, walk);
                // If a copy went to another pool, the next census moves the others after it.
                if has_moved && let Some(census) = self.walks.get_mut(&(shard, Walk::Census)) {
                    census.rest = None;
                }
            }
        }
        Ok(())
    }
}

/// Sorts backends by what their state in the shard means for copies.
fn backend_states(rows: &[(BackendId, ShardBackend)]) -> BackendStates {
    let of = |matches: fn(BackendState) -> bool| -> BTreeSet<BackendId> {
        rows.iter().filter(|(_, row)| matches(row.state)).map(|(id, _)| *id).collect()
    };
    BackendStates {
        leaving: of(|state| state != BackendState::Active),
        gone: of(BackendState::is_gone),
    }
}

impl Walk {
    fn covers(self, location: Location) -> bool {
        match self {
            Self::Leave(backend) => location.backend == backend,
            Self::Census => true,
        }
    }

    fn start(self) -> Option<Location> {
        match self {
            Self::Leave(backend) => Some(first_location(backend)),
            Self::Census => None,
        }
    }
}

impl WalkProgress {
    fn new(walk: Walk) -> Self {
        Self {
            after: walk.start(),
            tally: Tally::default(),
            last: Tally::default(),
            rest: None,
            compactor: Compactor::default(),
        }
    }

    /// Ends a pass. The next one begins at once if this one had effects, or else after a pause.
    fn end(&mut self, shard: GroupId, walk: Walk) {
        self.last = std::mem::take(&mut self.tally);
        self.last.blobs.shards = u32::from(walk == Walk::Census);
        let Tally { moved, unreadable, without_target, failed, .. } = self.last;
        self.after = walk.start();
        if moved > 0 {
            tracing::info!(%shard, ?walk, moved, "copies were created, moved or released");
            self.rest = None;
            return;
        }
        let pause = self.rest.map_or(REST_MIN, |(_, pause)| BACKOFF.after(pause));
        self.rest = Some((Instant::now() + pause, pause));
        if unreadable > 0 {
            tracing::error!(%shard, ?walk, blobs = unreadable,
                "the last copy of these blobs was on a lost backend; `vaultaire backend losses` lists them");
        }
        if without_target > 0 {
            tracing::warn!(%shard, ?walk, blobs = without_target,
                "these blobs need another copy, and no backend can store it: their tier, or one \
                 that accepts new objects, needs a node without a copy, in a separate failure \
                 domain if the bucket requires that; or a node with a copy is unreachable: start \
                 it, or remove its disk as lost");
        }
        if failed > 0 {
            tracing::warn!(%shard, ?walk, failed, "some copies could not be moved; will retry");
        }
    }
}

impl Tally {
    fn count(&mut self, outcome: RepairOutcome) {
        let count = match outcome {
            RepairOutcome::NothingToDo => return,
            // A change by somebody else is progress as well.
            RepairOutcome::Moved | RepairOutcome::Superseded => &mut self.moved,
            RepairOutcome::Unreadable => &mut self.unreadable,
            RepairOutcome::WithoutTarget => &mut self.without_target,
            RepairOutcome::Failed => &mut self.failed,
        };
        *count = count.saturating_add(1);
    }
}

/// A location below every blob of a backend: epochs are log indexes, which begin at one.
pub fn first_location(backend: BackendId) -> Location {
    let (shard, node, epoch) = (GroupId(0), NodeId(0), EpochId(0));
    Location {
        backend,
        key: BlobKey { generation: 0, shard, node, epoch, seq: 0, form: BlobForm::Single },
    }
}

/// Removes lost backends without live blobs or needed garbage. As every shard knows their state, they stay empty.
async fn remove_lost_backends(context: &DataContext) -> Result<(), Error> {
    let (catalog, fresh) = (context.proposer.catalog(), Consistency::Linearizable);
    let rows = queries::backends(catalog, Consistency::Stale).await?;
    for row in rows.into_iter().filter(|row| row.state == BackendState::Lost && row.settled) {
        let (live_blobs, _) = queries::live_data_of(catalog, fresh, row.id).await?;
        if live_blobs == 0 && !lost_garbage::remains(context, &row).await? {
            let set = Operation::SetBackendState { backend: row.id, state: BackendState::Removed };
            context.proposer.commit_accepted("a lost backend", GroupId::CONTROL, set).await?;
            let rows = queries::backends(catalog, fresh).await?;
            if let Some(removed) = rows.into_iter().find(|found| found.id == row.id) {
                settle_backend(catalog, removed).await?;
            }
            tracing::info!(backend = row.name, id = %row.id, "everything that this lost backend held has copies elsewhere");
        }
    }
    Ok(())
}
