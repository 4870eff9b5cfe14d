//! Replaces corrupt or missing copies. Reads, `vaultaire verify` and the scrub report them, on whichever node they run.
//! Each report is confirmed against the catalog and the stored bytes, and `replacement` then writes a new copy. If no
//! copy is intact, the data comes from the intact blocks of all copies, from another region, or from the old copy of a
//! moved blob. If that fails too, all copies stay and the damage is recorded.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::{StreamExt, stream};
use tokio::time::Instant;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::runtime::throttle::Throttle;
use vaultaire_proto::Consistency;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::object::Location;
use vaultaire_proto::planted::{self, PlantedFault};
use vaultaire_proto::row::{BlobState, CopyPolicy};
use vaultaire_router::migration::Migrator;
use vaultaire_router::place::plan::BackendStates;
use vaultaire_runtime::health::code::Code;
use vaultaire_runtime::health::{CLUSTER, Problem};
use vaultaire_storage::backoff::Backoff;

use crate::backends::blob_check::{CopyStatus, UnresponsiveBackends};
use crate::backends::condition::{
    CopyCondition, interpret, is_in_cloud, is_on_disk, judge, read_whole,
};
use crate::data::DataContext;
use crate::repair::blob_repair::{BlobRepair, RepairOutcome};
use crate::repair::damaged_packs::PackChecks;
use crate::repair::failing_disks::{DiskError, DiskErrors};
use crate::repair::fetcher::Fetcher;
use crate::repair::move_sources::{MoveSources, sources_of};
use crate::repair::retries::PAID_RETRY_AFTER_MAX;
use crate::repair::suspects::note_condition;
use crate::repair::{COPIES_IN_FLIGHT, PAGE, copy_checks, damage_records, for_at_most, originals};

/// The delay before a failed replacement is retried, for example because the other copies were unreachable.
const RETRY_AFTER: Duration = Duration::from_secs(60);

/// For this long, reports of a copy in a cloud are ignored once it was found to be beyond repair.
const IGNORED_FOR: Duration = Duration::from_secs(3600);

/// After this many failed reads, a copy on a disk counts as damaged.
const UNREADABLE_MIN: u32 = 3;

/// The most copies that wait for a retry. Others are retried only when they are reported again.
const POSTPONED_MAX: usize = 10_000;

/// A step begins no further attempt after this time, since each read of a failing disk may time out.
const STEP_MAX: Duration = Duration::from_secs(10);

/// The reported copies that still have to be checked.
#[derive(Debug, Default)]
pub struct DamagedCopyQueue {
    /// `None`: repair does not fall back to the source bucket of a migration.
    pub migrator: Option<Migrator>,
    /// The queued copies, each with its number of failed attempts.
    waiting: BTreeMap<Location, u32>,
    postponed: BTreeMap<Location, (Instant, u32)>,
    /// Copies in clouds that are beyond repair, and until when they are not read again.
    ignored: BTreeMap<Location, Instant>,
    packs: PackChecks,
    pub move_sources: MoveSources,
    errors: DiskErrors,
}

impl DamagedCopyQueue {
    /// Processes a page of the reported copies. Returns how many were replaced.
    pub async fn step(
        &mut self,
        context: &DataContext,
        throttle: &Throttle,
        fetcher: Option<&Fetcher>,
    ) -> usize {
        self.ignored.retain(|_, until| *until > Instant::now());

        self.take_reports(context);
        let now = Instant::now();
        let due = self.postponed.extract_if(.., |_, (at, _)| *at <= now);
        self.waiting.extend(due.map(|(copy, (_, attempts))| (copy, attempts)));
        self.publish(context);

        let page: Vec<_> =
            self.waiting.iter().take(PAGE).map(|(copy, attempts)| (*copy, *attempts)).collect();
        let migrator = &self.migrator.clone();
        let sources = &self.move_sources;
        let errors = &self.errors;
        let replaced = page.into_iter().map(|(copy, attempts)| async move {
            let outcome = replace(context, throttle, (fetcher, sources), errors, copy, attempts).await;
            if matches!(outcome, Ok(RepairOutcome::Unreadable | RepairOutcome::Failed))
                && let Some(migrator) = migrator
                && let Err(error) = originals::revert(context, migrator, copy).await
            {
                tracing::warn!(?copy, %error, "a corrupt object cannot revert to its source object");
            }

            let outcome = outcome.unwrap_or_else(|error| {
                // Logged at debug level, because the damage is unconfirmed and there may be thousands of reports.
                tracing::debug!(?copy, %error, "a copy that may be corrupt is checked again later");
                RepairOutcome::Failed
            });
            (copy, attempts, outcome)
        });
        let runs: Vec<_> = replaced.collect();
        let in_time = stream::iter(for_at_most(STEP_MAX, runs));
        let outcomes: Vec<_> = in_time.buffer_unordered(COPIES_IN_FLIGHT).collect().await;

        let replaced =
            outcomes.iter().filter(|(.., outcome)| *outcome == RepairOutcome::Moved).count();
        for (copy, attempts, outcome) in outcomes {
            self.waiting.remove(&copy);
            let copies = match outcome {
                RepairOutcome::Moved => Vec::new(),
                _ => all_copies(context, copy).await,
            };
            let is_paid = has_copy_in_cloud(context, &copies);

            match outcome {
                RepairOutcome::Moved => {
                    context.metrics.copy_replaced();
                    self.packs.note_replaced(context, copy);
                }
                // Usually another copy of the blob was replaced at the same time.
                RepairOutcome::Superseded if attempts < CopyPolicy::COUNT_MAX => {
                    self.waiting.insert(copy, attempts + 1);
                }
                RepairOutcome::Failed | RepairOutcome::Superseded
                    if self.postponed.len() < POSTPONED_MAX =>
                {
                    let wait = retry_after(context, &copies, attempts);
                    self.postponed
                        .insert(copy, (Instant::now() + wait, attempts.saturating_add(1)));
                }
                RepairOutcome::Unreadable if is_paid && self.ignored.len() < POSTPONED_MAX => {
                    self.ignored.insert(copy, Instant::now() + IGNORED_FOR);
                }
                RepairOutcome::Failed
                | RepairOutcome::NothingToDo
                | RepairOutcome::Superseded
                | RepairOutcome::Unreadable => {}
            }
        }

        let is_known = |copy: &Location| {
            self.waiting.contains_key(copy)
                || self.postponed.contains_key(copy)
                || context.targets.damaged.is_reported(*copy)
        };
        let members = Box::pin(self.packs.step(context, throttle, is_known)).await;
        if !members.is_empty() {
            for member in members {
                context.targets.damaged.request_repair(member);
            }
            self.take_reports(context);
        }

        self.publish(context);
        replaced
    }

    /// Takes new reports unless a page is already queued. Until then they stay in the bounded queue of reports.
    fn take_reports(&mut self, context: &DataContext) {
        if self.waiting.len() >= PAGE {
            return;
        }

        let news = context.targets.damaged.take().into_iter();
        let news = news.filter(|copy| !self.postponed.contains_key(copy));
        let news = news.filter(|copy| !self.ignored.contains_key(copy));
        let news = news.filter(|_| !planted::is(PlantedFault::DamageKept));
        self.waiting.extend(news.map(|copy| (copy, 0)));
    }

    /// Reports the copies that await their first attempt. After a failed attempt, `damage_records` or the backend
    /// reports them.
    fn publish(&self, context: &DataContext) {
        let unattempted = self.waiting.values().filter(|attempts| **attempts == 0).count();
        let unattempted = unattempted + self.packs.unchecked();
        if unattempted == 0 {
            context.targets.damaged.set_attempted();
        }

        let things = "copies were reported as corrupt, missing or unreadable";
        let problem = Problem::counted(Code::CopiesInRepair, CLUSTER, unattempted as u64, things);
        context.metrics.health.set("damaged-copies", problem);
    }
}

async fn all_copies(context: &DataContext, copy: Location) -> Vec<Location> {
    let catalog = context.proposer.catalog();
    let blob = queries::blob_of(catalog, Consistency::Stale, copy.key.shard, copy).await;
    blob.ok().flatten().map_or_else(|| vec![copy], |blob| blob.copies)
}

/// Whether another attempt may pay for reading a damaged copy, or for reading the one that replaces it.
fn has_copy_in_cloud(context: &DataContext, copies: &[Location]) -> bool {
    copies.iter().any(|one| is_in_cloud(&context.registry, *one))
}

/// The delay before the next attempt, each of which reads the copies whole. It stays short only during a disk outage,
/// which may end soon.
fn retry_after(context: &DataContext, copies: &[Location], attempts: u32) -> Duration {
    let DataContext { targets, registry, .. } = context;
    let backoff = Backoff::new(RETRY_AFTER, PAID_RETRY_AFTER_MAX);
    let has_outage = copies.iter().any(|copy| {
        !targets.is_reachable(registry, copy.backend)
            || targets.condition(copy.backend).problem.is_some()
    });

    if has_copy_in_cloud(context, copies) {
        backoff.nth(attempts)
    } else if has_outage {
        RETRY_AFTER
    } else {
        backoff.nth(attempts.saturating_sub(UNREADABLE_MIN))
    }
}

/// Replaces a copy if it is damaged.
async fn replace(
    context: &DataContext,
    throttle: &Throttle,
    (fetcher, sources): (Option<&Fetcher>, &MoveSources),
    errors: &DiskErrors,
    copy: Location,
    attempts: u32,
) -> Result<RepairOutcome, Error> {
    let (catalog, fresh) = (context.proposer.catalog(), Consistency::Linearizable);
    let shard = copy.key.shard;
    let rows = queries::shard_backends(catalog, Consistency::Stale, shard).await?;
    let states = BackendStates::of(&rows);

    if states.gone.contains(&copy.backend) {
        return Ok(RepairOutcome::NothingToDo);
    }

    let Some(blob) = queries::blob_of(catalog, fresh, shard, copy).await? else {
        Box::pin(record_if_retained(context, throttle, copy, attempts)).await?;
        return Ok(RepairOutcome::NothingToDo);
    };

    // The drain replaces the copy from another one, and reading it would only wait for the disk.
    let is_abandoned =
        context.targets.is_failing(copy.backend) && states.leaving.contains(&copy.backend);
    if is_abandoned && states.remaining(&blob).len() > 1 {
        return Ok(RepairOutcome::NothingToDo);
    }

    let status = read_whole(context, throttle, &blob, copy).await;
    let error = DiskError::of(&status);
    let is_missing = matches!(status, CopyStatus::Missing);
    let condition = interpret(&context.registry, &blob, copy, status).await;
    if matches!(condition, CopyCondition::Unreadable(_))
        && attempts < UNREADABLE_MIN
        && is_on_disk(&context.registry, copy)
    {
        // The error may be transient, but is recorded so that health reports it, also after a restart.
        damage_records::set(&context.proposer, copy, true).await?;
    }

    let why = match condition {
        CopyCondition::Good => {
            note_condition(&context.proposer, copy, false).await?;
            damage_records::set(&context.proposer, copy, false).await?;
            return Ok(RepairOutcome::NothingToDo);
        }
        CopyCondition::Archived => {
            // A correct size does not refute the damage that a read found while the copy was restored.
            let sources = sources_of(catalog, copy).await?;
            if !sources.iter().any(|source| source.corrupt_copies.contains(&copy)) {
                return Ok(RepairOutcome::NothingToDo);
            }
            "it was reported as corrupt, and cannot be read again".to_owned()
        }
        CopyCondition::Damaged(why) => why,
        CopyCondition::Unreadable(why) if attempts >= UNREADABLE_MIN => why,
        CopyCondition::Unreadable(why) | CopyCondition::Unknown(why) => {
            // The whole backend may be affected, such as a bucket that was emptied.
            context.targets.request_probe(copy.backend);
            return Err(Error::Problem(why));
        }
    };
    note_condition(&context.proposer, copy, true).await?;

    // The copy may have been replaced and deleted while it was being checked.
    let row = queries::blob_row(catalog, fresh, copy).await?;
    let Some(BlobState::Live(owner)) = row.map(|row| row.state) else {
        return Ok(RepairOutcome::NothingToDo);
    };

    // A cloud rarely loses one object alone. A loss that is known already must not cause listings again.
    if is_missing
        && is_in_cloud(&context.registry, copy)
        && !damage_records::is_recorded(catalog, copy).await?
    {
        context.targets.damaged.request_scrub(copy.backend);
    }
    if let Some(error) = error {
        errors.count(context, copy, blob.size_bytes, error).await?;
    }
    let repair = BlobRepair { context, throttle, fetcher, shard, copy, owner, states: &states };

    let is_settled = |outcome: &Result<_, _>| {
        matches!(outcome, Ok(RepairOutcome::Moved | RepairOutcome::Superseded))
    };
    let mut outcome = repair.replace(&blob).await;
    if !is_settled(&outcome) {
        outcome = sources.repair(&repair).await.map_or(outcome, Ok);
    }

    if is_settled(&outcome) {
        tracing::warn!(?copy, why, "a corrupt or missing copy is replaced by an intact one");
        context.targets.damaged.suspect(copy.backend);
    } else {
        tracing::error!(?copy, owner = ?repair.owner, why,
            "a corrupt or missing copy cannot be replaced now; it is kept unless an intact source is found");
        damage_records::set(&context.proposer, copy, true).await?;
    }
    outcome
}

/// Records the condition of a copy that backups retain. The scan of its shard's leader acts on the record.
async fn record_if_retained(
    context: &DataContext,
    throttle: &Throttle,
    copy: Location,
    attempts: u32,
) -> Result<(), Error> {
    let DataContext { proposer, registry, .. } = context;
    let Some(retention) = context.retention().await? else { return Ok(()) };
    let row = queries::blob_row(proposer.catalog(), Consistency::Stale, copy).await?;
    let Some(row) = row.filter(|row| retention.covers(copy, row)) else { return Ok(()) };

    // Nothing could replace a copy in a cloud, so reading it would only cost money.
    let reads = !is_in_cloud(registry, copy);
    if reads {
        throttle.take(row.size_bytes).await;
    } else if !copy_checks::is_checked_in_cloud(copy, &row) {
        return Ok(());
    }
    let backends = (&**registry, &UnresponsiveBackends::default());
    let status =
        copy_checks::check(backends, proposer.catalog().cluster().cluster, copy, &row, reads).await;

    let why = match judge(registry, copy, status).await {
        CopyCondition::Good | CopyCondition::Archived => {
            return damage_records::set(proposer, copy, false).await;
        }
        CopyCondition::Damaged(why) => why,
        CopyCondition::Unreadable(why) if attempts >= UNREADABLE_MIN => why,
        CopyCondition::Unreadable(why) | CopyCondition::Unknown(why) => {
            // The whole backend may be affected, such as a bucket that was emptied.
            context.targets.request_probe(copy.backend);
            return Err(Error::Problem(why));
        }
    };
    tracing::warn!(?copy, why, "a copy of data that backups retain is corrupt or missing");
    damage_records::set(proposer, copy, true).await
}
