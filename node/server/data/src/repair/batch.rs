//! Repairs a batch of one shard's blobs: plans and writes their new copies, and commits all changes with one command.

use std::collections::{BTreeMap, VecDeque};

use futures::{StreamExt, stream};
use vaultaire_cluster::catalog::bulk::BulkReader;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::runtime::throttle::Throttle;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::object::{Blob, Location};
use vaultaire_proto::row::{BlobOwner, BlobState, CopyPolicy};
use vaultaire_proto::{BucketId, Consistency, GroupId};
use vaultaire_router::place::balance::Balance;
use vaultaire_router::place::plan::{BackendStates, Desired, Step};

use super::COPIES_IN_FLIGHT;
use super::blob_repair::{self, BlobRepair, Preparation, RepairOutcome};
use super::move_sources::MoveSources;
use crate::backends::condition::is_in_cloud;
use crate::data::DataContext;
use crate::data::retention::Retention;
use crate::region_clients::holders::RetryDelays;
use crate::repair::fetcher::Fetcher;
use crate::repair::lost_logs;

/// A batch has at least `COPIES_IN_FLIGHT` blobs, or one while it rebalances, and more within these limits.
const BLOBS_MAX: usize = 256;
const BYTES_MAX: u64 = 32 << 20;

/// Small blobs mostly wait for round trips and for syncs, which they share.
const SMALL_COPIES_IN_FLIGHT: usize = 64;
const SMALL_BYTES_MAX: u64 = 256 << 10;

/// All leaders rebalance at once, so a batch moves only a part of the uneven bytes.
const UNEVEN_BYTES_DIVISOR: u64 = 16;

/// The context that the repairs of one shard share.
#[derive(Clone, Copy)]
pub struct ShardRepair<'step> {
    pub context: &'step DataContext,
    pub throttle: &'step Throttle,
    pub fetcher: Option<&'step Fetcher>,
    pub move_sources: &'step MoveSources,
    /// The backoffs of copies whose removal failed after a billed read.
    pub paid_removals: &'step RetryDelays<Location>,
    pub shard: GroupId,
    pub states: &'step BackendStates,
    pub has_uneven_tier: bool,
    pub retention: Option<Retention>,
}

/// A blob that needed a change when the scan reached it.
#[derive(Debug)]
pub struct Task {
    pub copy: Location,
    pub owner: BlobOwner,
    pub size_bytes: u64,
}

/// The outcomes of a batch, in numbers of blobs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BatchResults {
    /// Includes blobs that were changed concurrently, which also counts as progress.
    pub repaired: u64,
    pub rebalanced: u64,
    pub unreadable: u64,
    pub failed: u64,
}

/// The replication factors of the buckets in one page or batch.
#[derive(Default)]
pub struct Policies(BTreeMap<BucketId, CopyPolicy>);

impl Policies {
    pub async fn of(
        &mut self,
        context: &DataContext,
        bucket: BucketId,
    ) -> Result<CopyPolicy, Error> {
        if let Some(known) = self.0.get(&bucket) {
            return Ok(*known);
        }

        let row =
            queries::bucket_by_id(context.proposer.catalog(), Consistency::Stale, bucket).await?;
        Ok(*self.0.entry(bucket).or_insert(row.and_then(|row| row.copies).unwrap_or_default()))
    }
}

impl<'step> ShardRepair<'step> {
    /// A reader of stale rows, which is safe because every change is a compare-and-set.
    pub fn reader(self) -> BulkReader<'step> {
        BulkReader {
            proposer: &self.context.proposer,
            shard: self.shard,
            consistency: Consistency::Stale,
        }
    }

    pub fn plan(self, blob: &Blob, copies: CopyPolicy, balances: &mut [Balance]) -> Step {
        let DataContext { targets, registry, .. } = self.context;
        targets.plan(registry, blob, self.states, Desired { copies, tier: None, balances })
    }

    /// Takes the next batch from the queue. Each blob is planned again, since it may have waited for long.
    pub async fn run_batch(
        self,
        queue: &mut VecDeque<Task>,
        balances: &mut [Balance],
        results: &mut BatchResults,
    ) -> Result<(), Error> {
        let size = batch_size(queue, balances);
        let are_small = queue.iter().take(size).all(|task| task.size_bytes <= SMALL_BYTES_MAX);
        let blobs =
            self.reader().blobs_of(queue.iter().take(size).map(|task| task.copy).collect()).await?;

        let mut policies = Policies::default();
        let mut runs = Vec::new();
        for (task, blob) in queue.drain(..size).zip(blobs) {
            let Some(blob) = blob else {
                results.count(RepairOutcome::Superseded, 1);
                continue;
            };
            let step =
                self.plan(&blob, policies.of(self.context, task.owner.bucket()).await?, balances);
            if let Step::Change(change) = &step {
                self.context.targets.expect_write(&change.add, blob.size_bytes);
            }
            runs.push(Box::pin(self.prepare(task, blob, step)));
        }

        let in_flight = if are_small { SMALL_COPIES_IN_FLIGHT } else { COPIES_IN_FLIGHT };
        let mut preparations = stream::iter(runs).buffer_unordered(in_flight);
        let mut ready = Vec::new();
        while let Some(preparation) = preparations.next().await {
            match preparation.unwrap_or_else(|error| Preparation::Ended(self.failed(&error))) {
                Preparation::Ready(repair) => ready.push(repair),
                Preparation::Ended(outcome) => results.count(outcome, 1),
            }
        }
        if ready.is_empty() {
            return Ok(());
        }

        let all = ready.len() as u64;
        let rebalanced = ready.iter().filter(|repair| repair.is_rebalancing).count() as u64;
        match blob_repair::commit(self.context, self.shard, ready).await {
            Ok(outcome) => {
                results.rebalanced += rebalanced;
                results.count(outcome, all - rebalanced);
            }
            Err(error) => results.count(self.failed(&error), all),
        }
        Ok(())
    }

    async fn prepare(self, task: Task, blob: Blob, step: Step) -> Result<Preparation, Error> {
        let Self { context, throttle, fetcher, shard, states, .. } = self;
        let repair = BlobRepair {
            context,
            throttle,
            fetcher,
            shard,
            copy: task.copy,
            owner: task.owner,
            states,
        };

        let sources = states.remaining(&blob);
        if sources.is_empty() {
            return Box::pin(self.recover_lost(&repair, &blob)).await.map(Preparation::Ended);
        }
        let (Step::Change(change) | Step::Rebalance(change)) = &step else {
            return Ok(Preparation::Ended(RepairOutcome::NothingToDo));
        };

        // A removal may read a copy in a cloud whole, so the pause after a failure doubles.
        let is_paid = change.add.is_empty()
            && sources.iter().any(|copy| is_in_cloud(&context.registry, *copy));
        if is_paid && self.paid_removals.why(&task.copy).is_some() {
            return Ok(Preparation::Ended(RepairOutcome::Failed));
        }

        let mut preparation = repair.prepare(&blob, sources, change).await;
        if let Ok(Preparation::Ready(ready)) = &mut preparation {
            ready.is_rebalancing = matches!(step, Step::Rebalance(_));
        } else if is_paid {
            self.paid_removals.failed(task.copy, "no other copy is known to be intact");
        }
        preparation
    }

    /// Tries to recover a blob whose copies were all on lost backends.
    async fn recover_lost(
        self,
        repair: &BlobRepair<'_>,
        blob: &Blob,
    ) -> Result<RepairOutcome, Error> {
        let outcome = repair.fetch_lost(blob).await?;
        if outcome != RepairOutcome::Unreadable {
            return Ok(outcome);
        }

        let outcome = self.move_sources.repair(repair).await.unwrap_or(outcome);
        if outcome != RepairOutcome::Unreadable || !self.is_internal(repair.copy).await? {
            return Ok(outcome);
        }

        lost_logs::delete(&self.context.proposer, self.shard, &repair.owner).await?;
        Ok(RepairOutcome::NothingToDo)
    }

    /// Whether the blob is in the internal bucket. Readers of the access log skip a lost part, and no operator could
    /// upload or delete it.
    pub async fn is_internal(self, copy: Location) -> Result<bool, Error> {
        let catalog = self.context.proposer.catalog();
        let row = queries::blob_row(catalog, Consistency::Stale, copy).await?;
        let Some(BlobState::Live(owner)) = row.map(|row| row.state) else { return Ok(false) };

        Ok(queries::cluster_status(catalog, Consistency::Stale).await?.log_bucket
            == Some(owner.bucket()))
    }

    fn failed(self, error: &Error) -> RepairOutcome {
        tracing::warn!(shard = %self.shard, %error, "a copy could not be moved");
        RepairOutcome::Failed
    }
}

impl BatchResults {
    pub fn changed(self) -> u64 {
        self.repaired + self.rebalanced
    }

    fn count(&mut self, outcome: RepairOutcome, blobs: u64) {
        match outcome {
            RepairOutcome::NothingToDo => {}
            RepairOutcome::Moved | RepairOutcome::Superseded => self.repaired += blobs,
            RepairOutcome::Unreadable => self.unreadable += blobs,
            RepairOutcome::Failed => self.failed += blobs,
        }
    }
}

fn batch_size(queue: &VecDeque<Task>, balances: &[Balance]) -> usize {
    let shares = balances.iter().map(|balance| balance.uneven_bytes() / UNEVEN_BYTES_DIVISOR);
    let bytes_max = shares.fold(BYTES_MAX, u64::min);

    let mut total_bytes = 0;
    let fitting = queue.iter().take(BLOBS_MAX).take_while(|task| {
        total_bytes += task.size_bytes;
        total_bytes <= bytes_max
    });
    let blobs_min = if balances.is_empty() { COPIES_IN_FLIGHT } else { 1 };
    fitting.count().max(blobs_min).min(queue.len())
}
