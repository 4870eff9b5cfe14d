//! The passes of repair over a shard, and their pace. A pass is urgent after a change of the backends, of
//! a replication factor or of the leader, and while it finds work. Other passes read at most one page in
//! each step, so that an idle node uses little processor time however many objects it has.

use std::time::Duration;

use futures::{StreamExt, stream};
use tokio::time::Instant;
use vaultaire_cluster::catalog::bulk::{BulkReader, first_location};
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::{ScanPosition, queries};
use vaultaire_proto::object::Location;
use vaultaire_proto::row::{BlobOwner, BlobState};
use vaultaire_proto::{BackendId, Consistency, GroupId};
use vaultaire_runtime::blob_counts::BlobCounts;
use vaultaire_storage::backoff::Backoff;

use super::blob_repair::{Finding, RepairContext, RepairOutcome};
use super::census::Scope;
use super::move_sources::MoveSources;
use super::{COPIES_IN_FLIGHT, PAGE, census};
use crate::packs::compaction::Compactor;

/// Every change is a compare-and-set, so old rows do no harm.
const STALE: Consistency = Consistency::Stale;

/// Pause of a walk after a pass that changed nothing, doubled each time.
pub const REST_MIN: Duration = Duration::from_secs(5);
pub const REST_MAX: Duration = Duration::from_secs(300);
pub const BACKOFF: Backoff = Backoff::new(REST_MIN, REST_MAX);

/// An urgent walk begins further pages for this long in each step. The worker's pause is left to clients.
const URGENT_TURN: Duration = Duration::from_millis(250);
const URGENT_PAGES_MAX: usize = 256;

/// Reading a page delays clients about as much as this many copies of small blobs.
const STEPS_PER_PAGE: usize = 4;

/// After its first steps, a routine pass reads a page only in one of this many steps.
const ROUTINE_STEPS_PER_PAGE: u64 = 4;
const ROUTINE_FIRST_STEPS: u64 = 32;

/// The blobs that a walk covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Walk {
    /// Blobs with a copy on a backend that must be emptied.
    Leave(BackendId),
    Census,
}

/// A copy whose blob may need repair.
#[derive(Debug)]
pub struct Task {
    pub copy: Location,
    pub owner: BlobOwner,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    moved: u64,
    /// Blobs without any readable copy.
    pub unreadable: u64,
    /// Blobs for which no backend can take a copy.
    pub without_target: u64,
    /// Those, and blobs with too few reachable copies.
    pub under_replicated: u64,
    failed: u64,
    pub blobs: BlobCounts,
}

#[derive(Debug, PartialEq, Eq)]
enum Cursor<T> {
    After(Option<T>),
    Ended,
}

/// The position of a walk, and the results of the current pass.
#[derive(Debug)]
pub struct WalkProgress {
    walk: Walk,
    /// The census reads blob rows only for packs and for the parts of open uploads.
    blob_rows: Cursor<Location>,
    versions: Cursor<ScanPosition>,
    tally: Tally,
    /// The results of the pass before.
    pub last: Tally,
    /// When the next pass may begin, and how long this pause is. `None` after a pass with changes.
    pub rest: Option<(Instant, Duration)>,
    /// How many passes are urgent, beginning with the current one.
    urgent_passes: u8,
    has_begun: bool,
    /// The blobs that the current pass repairs.
    scope: Scope,
    /// Of the current pass.
    steps: u64,
    compactor: Compactor,
}

impl WalkProgress {
    pub fn new(walk: Walk) -> Self {
        let mut progress = Self {
            walk,
            blob_rows: Cursor::Ended,
            versions: Cursor::Ended,
            tally: Tally::default(),
            last: Tally::default(),
            rest: None,
            urgent_passes: 1,
            has_begun: false,
            scope: Scope::All,
            steps: 0,
            compactor: Compactor::default(),
        };
        progress.rewind();
        progress
    }

    /// Has every blob looked at soon, including those that the current pass has left behind.
    pub fn hurry(&mut self) {
        self.rest = None;
        self.urgent_passes = 1 + u8::from(self.has_begun);
    }

    /// Begins a pass over the blobs that another failure would lose. The others follow in the next pass.
    pub fn begin_with_last_copies(&mut self) {
        self.rewind();
        self.tally = Tally::default();
        self.compactor = Compactor::default();
        self.scope = Scope::LastCopies;
    }

    /// Takes this walk's turn in a step. Returns true if a pass that changed copies has ended.
    pub async fn advance(
        &mut self,
        repair: RepairContext<'_>,
        sources: &MoveSources,
    ) -> Result<bool, Error> {
        if self.rest.is_some_and(|(until, _)| until > Instant::now()) {
            return Ok(false);
        }

        self.steps += 1;
        let is_routine_turn =
            self.steps <= ROUTINE_FIRST_STEPS || self.steps.is_multiple_of(ROUTINE_STEPS_PER_PAGE);
        if !is_routine_turn && !self.is_urgent() {
            return Ok(false);
        }

        let until = Instant::now() + URGENT_TURN;
        for _ in 0..URGENT_PAGES_MAX {
            let moved_before = self.tally.moved;
            let is_full = self.repair_page(repair, sources).await?;
            if self.blob_rows == Cursor::Ended && self.versions == Cursor::Ended {
                return Ok(self.end(repair.shard));
            }

            // Copies compete with clients for disks and for the log, so only the search is faster.
            if self.tally.moved > moved_before {
                break;
            }

            let may_go_on = Instant::now() < until && (repair.context.leads)(repair.shard);
            if !(is_full && self.is_urgent() && may_go_on) {
                break;
            }

            for _ in 0..STEPS_PER_PAGE {
                repair.throttle.yield_to_clients().await;
            }
        }
        Ok(false)
    }

    fn is_urgent(&self) -> bool {
        self.urgent_passes > 0 || self.tally.moved > 0
    }

    /// Returns whether the page was full.
    async fn repair_page(
        &mut self,
        repair: RepairContext<'_>,
        sources: &MoveSources,
    ) -> Result<bool, Error> {
        self.has_begun = true;

        let (tasks, has_more_versions) = self.next_versions(repair).await?;
        self.run(repair, sources, tasks).await;

        let (tasks, has_more_rows) = self.next_blob_rows(repair).await?;
        self.run(repair, sources, tasks).await;

        Ok(has_more_versions || has_more_rows)
    }

    async fn next_versions(
        &mut self,
        repair: RepairContext<'_>,
    ) -> Result<(Vec<Task>, bool), Error> {
        let Cursor::After(after) = &self.versions else { return Ok((Vec::new(), false)) };
        let proposer = &repair.context.proposer;
        let reader = BulkReader { proposer, shard: repair.shard, consistency: STALE };
        let page = reader.versions(after.clone(), PAGE).await?;

        // After an error the page is read again, and must not be counted twice.
        let last = page.rows.last().map(|(position, _)| position.clone());
        let mut tally = self.tally;
        let tasks = census::assess(repair, page.rows, self.scope, &mut tally).await?;

        self.tally = tally;
        self.versions = Cursor::following(last);
        Ok((tasks, page.is_full))
    }

    async fn next_blob_rows(
        &mut self,
        repair: RepairContext<'_>,
    ) -> Result<(Vec<Task>, bool), Error> {
        let Cursor::After(after) = self.blob_rows else { return Ok((Vec::new(), false)) };
        let catalog = repair.context.proposer.catalog();
        let mut page = queries::blobs(catalog, STALE, repair.shard, after, PAGE).await?;

        match self.walk {
            Walk::Leave(backend) => page.retain(|(copy, _)| copy.backend == backend),
            Walk::Census => self.compactor.visit(repair.context, repair.throttle, &page).await,
        }
        self.blob_rows = Cursor::following(page.last().map(|(copy, _)| *copy));
        let is_full = page.len() == PAGE;

        let tasks = page.into_iter().filter_map(|(copy, row)| {
            let BlobState::Live(owner) = row.state else { return None };
            let is_staying = !repair.states.leaving.contains(&copy.backend);
            let is_of_upload = matches!(owner, BlobOwner::Part { .. });

            let is_covered = self.walk != Walk::Census || is_staying && is_of_upload;
            is_covered.then_some(Task { copy, owner })
        });
        Ok((tasks.collect(), is_full))
    }

    async fn run(&mut self, repair: RepairContext<'_>, sources: &MoveSources, tasks: Vec<Task>) {
        let runs = tasks.into_iter().map(|task| async move {
            let repair = repair.of(task.copy, task.owner);
            let mut finding = repair.run().await;
            if finding.outcome == RepairOutcome::Unreadable {
                let from_source = Box::pin(sources.repair(&repair)).await;
                finding.outcome = from_source.unwrap_or(finding.outcome);
            }
            finding
        });
        let runs: Vec<_> = runs.map(Box::pin).collect();

        let mut findings = stream::iter(runs).buffer_unordered(COPIES_IN_FLIGHT);
        while let Some(finding) = findings.next().await {
            self.tally.count(finding);
        }
    }

    fn rewind(&mut self) {
        self.has_begun = false;
        self.steps = 0;

        match self.walk {
            Walk::Leave(backend) => self.blob_rows = Cursor::After(Some(first_location(backend))),
            Walk::Census => {
                self.blob_rows = Cursor::After(None);
                self.versions = Cursor::After(None);
            }
        }
    }

    /// Ends a pass, and returns whether it changed copies. If so, the next one begins at once.
    fn end(&mut self, shard: GroupId) -> bool {
        let walk = self.walk;
        self.last = std::mem::take(&mut self.tally);
        self.last.blobs.shards = u32::from(walk == Walk::Census);
        self.urgent_passes = self.urgent_passes.saturating_sub(1);
        self.rewind();
        if std::mem::replace(&mut self.scope, Scope::All) != Scope::All {
            self.hurry();
        }

        let moved = self.last.moved;
        if moved > 0 {
            tracing::info!(%shard, ?walk, moved, "copies were created, moved or released");
            self.hurry();
            return true;
        }

        if self.urgent_passes == 0 {
            let pause = self.rest.map_or(REST_MIN, |(_, pause)| BACKOFF.after(pause));
            self.rest = Some((Instant::now() + pause, pause));
        }
        self.last.log_problems(shard, walk);
        false
    }
}

impl<T> Cursor<T> {
    /// Only an empty page ends a scan.
    fn following(last_of_page: Option<T>) -> Self {
        last_of_page.map_or(Self::Ended, |last| Self::After(Some(last)))
    }
}

impl Tally {
    pub fn count(&mut self, finding: Finding) {
        if let Some(redundancy) = finding.redundancy {
            self.blobs.count(redundancy);
        }

        let is_short = finding.is_degraded || finding.outcome == RepairOutcome::WithoutTarget;
        self.under_replicated += u64::from(is_short);

        let count = match finding.outcome {
            RepairOutcome::NothingToDo => return,
            // A change by somebody else is progress as well.
            RepairOutcome::Moved | RepairOutcome::Superseded => &mut self.moved,
            RepairOutcome::Unreadable => &mut self.unreadable,
            RepairOutcome::WithoutTarget => &mut self.without_target,
            RepairOutcome::Failed => &mut self.failed,
        };
        *count = count.saturating_add(1);
    }

    fn log_problems(self, shard: GroupId, walk: Walk) {
        let Self { unreadable, without_target, failed, .. } = self;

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
