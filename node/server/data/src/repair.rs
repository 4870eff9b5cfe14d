//! The repair worker, which runs on each shard's leader. It replaces the copies on drained, lost or long unreachable
//! backends, applies changed replication factors, and rebalances disks.
//!
//! A `scan` reads all blobs, the `assessment` of each page selects those that need a change, and a `batch` executes the
//! changes through `placement`. Every change is a compare-and-set, so the worker can restart, and two can overlap.
//! `damaged` handles the corrupt or missing copies that reads or the `scrub` report.

mod scan;
mod checkpoints;
mod assessment;
mod batch;
mod blob_repair;
pub mod rebalance;
pub mod copy_policies;
mod damaged;
mod damaged_packs;
pub(crate) mod failing_disks;
mod read_back;
mod replacement;
pub mod damage_records;
pub mod lost_copies;
mod lost_garbage;
mod lost_logs;
pub mod move_sources;
mod fetch;
mod originals;
mod pack_moves;
pub mod retained;
pub mod scrub;
pub mod suspects;
mod tier_notes;
pub mod copy_checks;
pub mod fetcher;
pub mod retries;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::runtime::throttle::Throttle;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::object::Location;
use vaultaire_proto::row::{BackendState, ShardBackend};
use vaultaire_proto::settle::settle_backend;
use vaultaire_proto::{BackendId, Consistency, GroupId, Operation, TimeMs};
use vaultaire_router::key_ring::KeyRing;
use vaultaire_router::migration::Migrator;
use vaultaire_router::place::plan::BackendStates;
use vaultaire_router::reader::ObjectReader;
use vaultaire_runtime::health::repair::RepairCounts;

use crate::data::DataContext;
use crate::region_clients::RegionClients;
use crate::region_clients::holders::RetryDelays;
use crate::repair::batch::ShardRepair;
use crate::repair::checkpoints::CheckpointFile;
use crate::repair::copy_policies::CopyPolicies;
use crate::repair::damage_records::DamageReview;
use crate::repair::damaged::DamagedCopyQueue;
use crate::repair::fetcher::Fetcher;
use crate::repair::lost_garbage::LostGarbage;
use crate::repair::scan::Scan;

pub const PAUSE: Duration = Duration::from_secs(1);

/// While copies change, rounds follow each other without the worker's pause, within these limits.
const STEP_MAX: Duration = Duration::from_secs(30);
const ROUNDS_MAX: usize = 64;

const PAGE: usize = 512;

const COPIES_IN_FLIGHT: usize = 8;

/// Repairs the copies of every shard that this node leads.
#[derive(Debug)]
pub struct Repairer {
    throttle: Arc<Throttle>,
    /// Fetches blobs from other regions. `None`: only intact copies and the old copies of moved blobs are read.
    fetcher: Option<Fetcher>,
    shards: BTreeMap<GroupId, ShardProgress>,
    damaged: DamagedCopyQueue,
    lost_garbage: LostGarbage,
    paid_removals: RetryDelays<Location>,
    policies: CopyPolicies,
    checkpoints: CheckpointFile,
}

#[derive(Debug, Default)]
struct ShardProgress {
    scan: Scan,
    damage: DamageReview,
    /// The time up to which the data retained for backups was released, as of the last turn. `None`: none was retained.
    released_until: Option<TimeMs>,
    /// As of the last turn.
    backends: BackendConditions,
}

/// The state of the backends, on which the repair plans of a shard depend.
#[derive(Debug, Default)]
struct BackendConditions {
    /// The state of each backend, and whether it is reachable.
    states: BTreeMap<BackendId, (BackendState, bool)>,
    /// The backends that new objects currently skip.
    out: BTreeSet<BackendId>,
    /// The backends that are lost, or have been unreachable for too long.
    failed: BTreeSet<BackendId>,
    healthy: BTreeSet<BackendId>,
}

impl Repairer {
    /// The throttle limits the bytes that are copied.
    pub fn new(throttle: Arc<Throttle>) -> Self {
        Self {
            throttle,
            fetcher: None,
            shards: BTreeMap::new(),
            damaged: DamagedCopyQueue::default(),
            lost_garbage: LostGarbage::default(),
            paid_removals: RetryDelays::new(retries::PAID_RETRY_AFTER_MAX),
            policies: CopyPolicies::default(),
            checkpoints: CheckpointFile::default(),
        }
    }

    /// Lets the scans resume after a restart.
    pub fn with_data_dir(self, data_dir: &Path) -> Self {
        Self { checkpoints: CheckpointFile::open(data_dir), ..self }
    }

    /// Lets a blob without an intact copy be repaired from the intact blocks of its copies, from another
    /// region, or from the source object of a migration.
    pub fn with_sources(
        mut self,
        reader: ObjectReader,
        regions: Arc<RegionClients>,
        keys: Arc<KeyRing>,
        migrator: Migrator,
    ) -> Self {
        self.fetcher = Some(Fetcher::new(reader, regions, keys, Arc::clone(&self.throttle)));
        self.damaged.migrator = Some(migrator);
        self
    }

    pub async fn step(&mut self, context: &DataContext) {
        let until = Instant::now() + STEP_MAX;
        for _ in 0..ROUNDS_MAX {
            let continues = tokio::select! {
                biased;
                has_changed = Box::pin(self.round(context)) => has_changed,
                () = another_disk_is_down(context) => true,
            };
            if !continues || Instant::now() >= until {
                break;
            }
        }

        if (context.leads)(GroupId::CONTROL)
            && let Err(error) = remove_lost_backends(context).await
        {
            tracing::warn!(%error, "lost backends could not be processed; will retry");
        }
    }

    /// Processes the reported damage, and advances the scan of each shard. Returns whether a scan has changed copies.
    async fn round(&mut self, context: &DataContext) -> bool {
        if self.damaged.step(context, &self.throttle, self.fetcher.as_ref()).await > 0 {
            self.shards.values_mut().for_each(|shard| shard.scan.retry());
        }

        match self.policies.have_changed(context.proposer.catalog()).await {
            Ok(true) => self.shards.values_mut().for_each(|shard| shard.scan.count_again()),
            Ok(false) => {}
            Err(error) => {
                tracing::debug!(%error, "the replication factors could not be read; will retry")
            }
        }

        let led = Vec::from_iter(context.proposer.shards().filter(|shard| (context.leads)(*shard)));
        self.shards.retain(|shard, _| led.contains(shard));
        let has_uneven_tier =
            !led.is_empty() && rebalance::is_any_uneven(context).await.unwrap_or(false);

        let mut has_changed = false;
        for shard in led {
            match self.repair_shard(context, shard, has_uneven_tier).await {
                Ok(has_changed_shard) => has_changed |= has_changed_shard,
                Err(error) => tracing::warn!(%shard, %error, "repair failed; will retry"),
            }
        }

        let checkpoints =
            self.shards.iter().filter_map(|(id, shard)| Some((*id, shard.scan.checkpoint()?)));
        self.checkpoints.save_if_due(checkpoints);

        context.metrics.repair_counted(self.problems_without(None));
        self.publish_counts(context);
        has_changed
    }

    fn problems_without(&self, excluded: Option<GroupId>) -> RepairCounts {
        let shards = self.shards.iter().filter(|(id, _)| Some(**id) != excluded);
        let problems = shards.map(|(_, shard)| shard.scan.problems() + shard.damage.problems());
        problems.fold(RepairCounts::default(), |sum, one| sum + one)
    }

    /// Publishes the redundancy counts with the backends that they assume reachable, because another node may learn of
    /// a failure first.
    fn publish_counts(&self, context: &DataContext) {
        let states = self.shards.values().flat_map(|shard| &shard.backends.states);
        let reachable =
            states.filter(|(_, (_, is_reachable))| *is_reachable).map(|(id, _)| *id).collect();

        context
            .metrics
            .blobs_counted(self.shards.values().map(|shard| shard.scan.blobs()).sum(), &reachable);
    }

    async fn repair_shard(
        &mut self,
        context: &DataContext,
        shard: GroupId,
        has_uneven_tier: bool,
    ) -> Result<bool, Error> {
        let rows =
            queries::shard_backends(context.proposer.catalog(), Consistency::Stale, shard).await?;
        let states = BackendStates::of(&rows);
        for backend in &states.gone {
            self.lost_garbage.forget(context, &self.throttle, shard, *backend).await?;
        }

        let repair = ShardRepair {
            context,
            throttle: &self.throttle,
            fetcher: self.fetcher.as_ref(),
            move_sources: &self.damaged.move_sources,
            paid_removals: &self.paid_removals,
            shard,
            states: &states,
            has_uneven_tier,
            retention: context.retention().await?,
        };
        let of_other_shards = self.problems_without(Some(shard));
        let progress = self.shards.entry(shard).or_default();
        progress.follow(BackendConditions::of(context, &rows));
        progress.follow_retention(repair).await?;
        if let Some(checkpoint) = self.checkpoints.take(shard) {
            progress.scan.resume(checkpoint);
        }

        progress.damage.advance(repair).await?;
        if progress.damage.take_retained_change() {
            progress.scan.count_again();
        }

        let others = of_other_shards + progress.damage.problems();
        progress
            .scan
            .advance(repair, |of_scan| context.metrics.repair_counted(others + of_scan))
            .await
    }
}

impl ShardProgress {
    async fn follow_retention(&mut self, repair: ShardRepair<'_>) -> Result<(), Error> {
        let released_until = repair.retention.map(|retention| retention.released_until);
        if released_until == self.released_until {
            return Ok(());
        }

        if self.released_until.is_none() {
            let proposer = &repair.context.proposer;
            proposer.commit_accepted("retention", repair.shard, Operation::TrackRetention).await?;
        }
        self.released_until = released_until;
        self.scan.count_again();
        Ok(())
    }

    fn follow(&mut self, now: BackendConditions) {
        let before = &self.backends;
        if !now.failed.is_subset(&before.failed) {
            self.scan.begin_with_last_copies();
        }

        if now.states != before.states || now.out != before.out || now.failed != before.failed {
            self.scan.count_again();
        } else if !now.healthy.is_subset(&before.healthy) {
            self.scan.retry();
        }
        self.backends = now;
    }
}

impl BackendConditions {
    fn of(context: &DataContext, rows: &[(BackendId, ShardBackend)]) -> Self {
        let DataContext { targets, registry, .. } = context;
        let mut conditions =
            Self { out: targets.out(), failed: targets.disks_to_rebuild(), ..Self::default() };

        for (id, row) in rows {
            conditions.states.insert(*id, (row.state, targets.is_reachable(registry, *id)));
            conditions.failed.extend((row.state == BackendState::Lost).then_some(*id));
            conditions.healthy.extend(targets.condition(*id).problem.is_none().then_some(*id));
        }
        conditions
    }
}

/// Yields no further item after this time.
fn for_at_most<T>(limit: Duration, items: Vec<T>) -> impl Iterator<Item = T> {
    let until = Instant::now() + limit;
    let mut items = items.into_iter();

    std::iter::from_fn(move || items.next().filter(|_| Instant::now() < until))
}

/// Completes when a further disk goes down. A round over large blobs takes minutes, and the rebuild must not wait for
/// it.
async fn another_disk_is_down(context: &DataContext) {
    let down = context.targets.disks_to_rebuild();

    while context.targets.disks_to_rebuild().is_subset(&down) {
        tokio::time::sleep(PAUSE).await;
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
