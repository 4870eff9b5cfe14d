//! The repair worker's repeated scan over all blobs of a shard, and its pacing. A pass is *urgent* after a change of
//! the backends, of a replication factor or of the leader, and while copies change or fail. Other passes read at most
//! one page in each turn of the worker, so that an idle node uses little CPU however many objects it has.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::{ScanPosition, queries};
use vaultaire_proto::object::Location;
use vaultaire_proto::{Consistency, GroupId};
use vaultaire_router::place::balance::Balance;
use vaultaire_runtime::blob_counts::BlobCounts;
use vaultaire_runtime::health::repair::RepairCounts;
use vaultaire_storage::backoff::Backoff;

use super::assessment::{Assessment, Scope};
use super::batch::{BatchResults, ShardRepair, Task};
use super::checkpoints::Checkpoint;
use super::{COPIES_IN_FLIGHT, PAGE, rebalance, retained};
use crate::packs::compaction::Compactor;
use crate::repair::retries::RetryDelay;

/// The pause after a pass that changed nothing, doubled each time.
pub const REST_MIN: Duration = Duration::from_secs(5);
pub const REST_MAX: Duration = Duration::from_secs(300);
pub const BACKOFF: Backoff = Backoff::new(REST_MIN, REST_MAX);

/// The pause of rebalancing after a pass that moved nothing, as when copies must stay apart.
const BALANCE_BACKOFF: Backoff = Backoff::new(REST_MIN, Duration::from_secs(6 * 60 * 60));

/// An urgent pass begins further pages and batches within these limits in each turn.
const TURN_MAX: Duration = Duration::from_millis(250);
const TURN_PAGES_MAX: usize = 256;

/// Reading a page delays clients about as much as this many copies of small blobs.
const STEPS_PER_PAGE: usize = 4;

/// After its first turns, a routine pass reads a page only in one of this many turns.
const ROUTINE_TURNS_PER_PAGE: u64 = 4;
const ROUTINE_FIRST_TURNS: u64 = 32;

#[derive(Debug, Default)]
pub struct Scan {
    pass: Pass,
    /// The results of the last complete pass.
    last: Tally,
    pub rest: Option<RetryDelay>,
    balance_rest: Option<RetryDelay>,
    /// A failed copy can itself make a backend fail and recover, so retries have a backoff too.
    retry_rest: Option<RetryDelay>,
    is_retry_wanted: bool,
    /// How many passes are urgent, beginning with the current one. They do not rebalance.
    urgent_passes: u8,
    compactor: Compactor,
}

#[derive(Debug, Default)]
struct Pass {
    scope: Scope,
    versions: Cursor<ScanPosition>,
    /// These rows are read only for packs, for retained data and for the parts of open uploads.
    blob_rows: Cursor<Location>,
    /// The tasks of one page.
    queue: VecDeque<Task>,
    retained_queue: Vec<Location>,
    checkpoint: Checkpoint,
    /// Whether this pass resumed at a checkpoint, and so skipped the blobs before it.
    is_partial: bool,
    tally: Tally,
    turns: u64,
    has_balanced: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct Tally {
    blobs: BlobCounts,
    problems: RepairCounts,
    results: BatchResults,
    /// Whether the backends or a replication factor have changed since the pass began.
    is_outdated: bool,
}

#[derive(Debug)]
enum Cursor<T> {
    After(Option<T>),
    Ended,
}

impl Scan {
    /// Makes the scan urgent until every blob is examined again, including those that the current pass has already
    /// seen.
    fn hurry(&mut self) {
        self.rest = None;
        self.balance_rest = None;
        self.retry_rest = None;
        self.urgent_passes = 1 + u8::from(self.pass.turns > 0);
    }

    /// Restarts the counting after a change of the backends or of a replication factor.
    pub fn count_again(&mut self) {
        self.last.is_outdated = true;
        self.pass.tally.is_outdated = self.pass.turns > 0;
        self.hurry();
    }

    /// Begins a pass over the blobs that another failure would lose. The others follow in the next pass.
    pub fn begin_with_last_copies(&mut self) {
        self.pass = Pass { scope: Scope::LastCopies, ..Pass::default() };
        self.hurry();
    }

    /// Resumes the pass of a previous process, unless the blobs with only one copy left must come first.
    pub fn resume(&mut self, checkpoint: Checkpoint) {
        if self.pass.scope == Scope::LastCopies && checkpoint.scope == Scope::All {
            return;
        }

        self.pass = Pass {
            scope: checkpoint.scope,
            versions: Cursor::After(checkpoint.version.clone()),
            blob_rows: Cursor::After(checkpoint.blob_row),
            checkpoint,
            is_partial: true,
            ..Pass::default()
        };
        self.hurry();
    }

    /// `None` for a pass that changes nothing: resuming it would only delay the counts for health.
    pub fn checkpoint(&self) -> Option<&Checkpoint> {
        (self.pass.is_partial || self.pass.tally.progress() > 0).then_some(&self.pass.checkpoint)
    }

    /// Retries failed repairs, because an obstacle such as a full disk or a damaged copy may be gone.
    pub fn retry(&mut self) {
        self.is_retry_wanted = self.last.has_work_left() || self.balance_rest.is_some();
    }

    pub fn blobs(&self) -> BlobCounts {
        let current_shards = if self.last.is_outdated { 0 } else { self.last.blobs.shards };
        BlobCounts { current_shards, ..self.last.blobs }
    }

    /// A problem appears as soon as a pass finds it, and lasts until a whole pass has found none.
    pub fn problems(&self) -> RepairCounts {
        self.last.problems().max(self.pass.tally.problems())
    }

    /// Takes a turn. Returns whether it has changed copies, so that the next turn should follow at once.
    /// A batch can take minutes, so the problems of a page are published before its blobs are copied.
    pub async fn advance(
        &mut self,
        repair: ShardRepair<'_>,
        publish: impl Fn(RepairCounts),
    ) -> Result<bool, Error> {
        if self.is_retry_wanted && !RetryDelay::lasts(self.retry_rest) {
            self.is_retry_wanted = false;
            self.retry_rest = Some(RetryDelay::after(self.retry_rest, BACKOFF));
            self.rest = self.rest.map(RetryDelay::ended);
            self.balance_rest = self.balance_rest.map(RetryDelay::ended);
            self.urgent_passes = self.urgent_passes.max(1);
        }

        let mut balances = self.balances(repair).await?;
        if RetryDelay::lasts(self.rest) && balances.is_empty() && self.pass.turns == 0 {
            return Ok(false);
        }

        self.pass.turns += 1;
        let is_urgent = self.is_urgent() || !balances.is_empty();
        if !is_urgent && !self.pass.is_routine_turn() {
            return Ok(false);
        }

        let changed_before = self.pass.tally.progress();
        let until = Instant::now() + TURN_MAX;
        for _ in 0..TURN_PAGES_MAX {
            self.pass.has_balanced |= !balances.is_empty();
            if !self.pass.has_tasks() {
                self.read_page(repair, &mut balances).await?;
            }
            publish(self.problems());

            if !self.pass.queue.is_empty() {
                repair
                    .run_batch(&mut self.pass.queue, &mut balances, &mut self.pass.tally.results)
                    .await?;
                balances = self.balances(repair).await?;
            } else if self.pass.has_tasks() {
                self.copy_retained(repair).await?;
            }

            if self.pass.has_ended() {
                self.end_pass(repair.shard);
                return Ok(self.last.progress() > 0);
            }
            if !is_urgent || Instant::now() >= until || !(repair.context.leads)(repair.shard) {
                break;
            }
            for _ in 0..STEPS_PER_PAGE {
                repair.throttle.yield_to_clients().await;
            }
        }
        Ok(self.pass.tally.progress() > changed_before)
    }

    /// Whether repair is still handling a change of the backends. Retries of failed copies do not count.
    fn is_rebuilding(&self) -> bool {
        self.last.is_outdated || self.last.results.repaired + self.pass.tally.results.repaired > 0
    }

    fn is_urgent(&self) -> bool {
        self.urgent_passes > 0
            || self.pass.tally.results.repaired > 0
            || !self.pass.retained_queue.is_empty()
            || self.last.results.failed > 0
    }

    async fn balances(&self, repair: ShardRepair<'_>) -> Result<Vec<Balance>, Error> {
        if !repair.has_uneven_tier || self.urgent_passes > 0 || RetryDelay::lasts(self.balance_rest)
        {
            return Ok(Vec::new());
        }

        let mut balances = rebalance::due(repair.context, repair.shard).await?;
        if self.balance_rest.is_none() {
            balances.iter_mut().for_each(Balance::spare_disks_below_average);
        }
        Ok(balances)
    }

    /// Changes nothing if it fails, so that no blob is counted twice.
    async fn read_page(
        &mut self,
        repair: ShardRepair<'_>,
        balances: &mut [Balance],
    ) -> Result<(), Error> {
        self.pass.advance_checkpoint();
        let mut found = Assessment::new(repair, self.pass.scope, balances.to_vec());

        let mut last_version = None;
        if let Cursor::After(after) = &self.pass.versions {
            let mut page = repair.reader().versions(after.clone(), PAGE).await?;
            found.add_versions(&page.rows).await?;
            last_version = page.rows.pop().map(|(position, _)| position);
        }

        if let Cursor::After(after) = self.pass.blob_rows {
            let catalog = repair.context.proposer.catalog();
            let page =
                queries::blobs(catalog, Consistency::Stale, repair.shard, after, PAGE).await?;
            found.add_parts(&page).await?;

            let mut deleted = Box::pin(retained::assess(repair, &page)).await?;
            if !self.is_rebuilding() {
                deleted.unprotected_packs.clear();
            }

            self.compactor
                .visit(repair.context, repair.throttle, &page, &deleted.unprotected_packs)
                .await;
            repair.rebalance_packs(&page, balances, &mut self.pass.tally.results).await;
            self.pass.add_retained(deleted);
            self.pass.blob_rows = Cursor::following(page.last().map(|(copy, _)| *copy));
        }

        let Pass { versions, queue, tally, .. } = &mut self.pass;
        *versions = Cursor::following(last_version);
        queue.extend(found.tasks);
        tally.blobs = [tally.blobs, found.blobs].into_iter().sum();
        tally.problems = tally.problems + found.problems;
        Ok(())
    }

    async fn copy_retained(&mut self, repair: ShardRepair<'_>) -> Result<(), Error> {
        let Pass { retained_queue, tally, .. } = &mut self.pass;
        let count = retained_queue.len().min(COPIES_IN_FLIGHT);
        let failed = Box::pin(retained::run_batch(repair, &retained_queue[..count])).await?;
        retained_queue.drain(..count);

        // Routine passes copy what compactions leave behind, which is no rebuild.
        if self.urgent_passes > 0 {
            tally.problems.retained_in_repair += (count - failed) as u64;
        }
        tally.problems.retained_short += failed as u64;
        Ok(())
    }

    fn end_pass(&mut self, shard: GroupId) {
        let Pass { tally, scope, has_balanced, is_partial, .. } = std::mem::take(&mut self.pass);
        if is_partial {
            self.last = Tally { blobs: BlobCounts::default(), is_outdated: true, ..tally };
            return self.hurry();
        }

        self.last = tally;
        self.last.blobs.shards = 1;
        self.urgent_passes = self.urgent_passes.saturating_sub(1);
        tally.log(shard);

        if tally.results.repaired + tally.problems.retained_in_repair > 0 || scope != Scope::All {
            return self.hurry();
        }
        if self.urgent_passes == 0 {
            self.rest = Some(RetryDelay::after(self.rest, BACKOFF));
        }
        if has_balanced {
            let is_stuck = tally.results.rebalanced == 0;
            self.balance_rest =
                is_stuck.then(|| RetryDelay::after(self.balance_rest, BALANCE_BACKOFF));
        }
    }
}

impl Pass {
    fn is_routine_turn(&self) -> bool {
        self.turns <= ROUTINE_FIRST_TURNS || self.turns.is_multiple_of(ROUTINE_TURNS_PER_PAGE)
    }

    fn has_ended(&self) -> bool {
        matches!((&self.versions, &self.blob_rows), (Cursor::Ended, Cursor::Ended))
            && !self.has_tasks()
    }

    fn has_tasks(&self) -> bool {
        !self.queue.is_empty() || !self.retained_queue.is_empty()
    }

    fn advance_checkpoint(&mut self) {
        self.checkpoint.scope = self.scope;
        if let Cursor::After(after) = &self.versions {
            self.checkpoint.version.clone_from(after);
        }
        if let Cursor::After(after) = self.blob_rows {
            self.checkpoint.blob_row = after;
        }
    }

    /// Adds the findings about data that backups retain. Any that count as in repair cause another pass.
    fn add_retained(&mut self, mut found: retained::Findings) {
        found.problems.retained_in_repair += found.unprotected_packs.len() as u64;
        match self.scope {
            Scope::All => self.retained_queue = found.tasks,
            // The last copies of existing objects come first.
            Scope::LastCopies => found.problems.retained_in_repair += found.tasks.len() as u64,
        }
        self.tally.problems = self.tally.problems + found.problems;
    }
}

impl Tally {
    fn progress(self) -> u64 {
        self.results.changed() + self.problems.retained_in_repair
    }

    fn problems(self) -> RepairCounts {
        RepairCounts { lost: self.results.unreadable, failed: self.results.failed, ..self.problems }
    }

    fn has_work_left(self) -> bool {
        let short = self.problems.without_backend + self.problems.retained_short;
        self.results.failed + self.results.unreadable + short > 0
    }

    fn log(self, shard: GroupId) {
        let BatchResults { repaired, rebalanced, .. } = self.results;
        let retained = self.problems.retained_in_repair;
        if self.progress() > 0 {
            return tracing::info!(%shard, repaired, rebalanced, retained, "copies were created, moved or released");
        }

        for problem in self.problems().describe() {
            tracing::warn!(%shard, "{}", problem.message);
        }
    }
}

impl<T> Default for Cursor<T> {
    fn default() -> Self {
        Self::After(None)
    }
}

impl<T> Cursor<T> {
    /// Only an empty page ends a scan.
    fn following(last_of_page: Option<T>) -> Self {
        last_of_page.map_or(Self::Ended, |last| Self::After(Some(last)))
    }
}
