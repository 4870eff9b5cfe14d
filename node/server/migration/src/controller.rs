//! Drives one migrating bucket through its modes, from indexing to the finish or the rollback, and records any obstacle
//! in the bucket's row for `adopt status`.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use tokio::time::{Instant, sleep};
use vaultaire_cluster::error::Error;
use vaultaire_data::data::limits::MoveLimits;
use vaultaire_data::data::source_buckets::with_out_of_band_writes;
use vaultaire_proto::command::migration::MigrationChange;
use vaultaire_proto::rejection::RejectionKind;
use vaultaire_proto::row::migration::Migration;
use vaultaire_proto::row::source_bucket::AdoptionMode::{
    Clearing, Closing, Finished, Finishing, Indexing, Owned, ReadOnly, Returning, Shared,
};
use vaultaire_proto::{BucketId, Operation, Response};
use vaultaire_router::migration::Migrator;
use vaultaire_runtime::workers::WorkerContext;
use vaultaire_storage::backoff::Backoff;

use crate::copies::FinalCheck;
use crate::listings::OpenListings;
use crate::progress::Progress;
use crate::rollback::{self, SourceCheck};
use crate::source_deletion::Deleter;
use crate::uploads::UploadWait;
use crate::{MigrationState, PAUSE, audit, unanswered, write_back};

/// Requests to a store cost money, so the pause doubles with each failure.
const BACKOFF: Backoff = Backoff::new(PAUSE, Duration::from_secs(300));

/// After this many failures, the ownership marker (the file that names this cluster) is left in an unresponsive source
/// bucket, and the migration proceeds.
const OWNERSHIP_MARKER_FAILURES_MAX: u32 = 4;

const AUDITED_EVERY_MS: u64 = 7 * 24 * 60 * 60 * 1000;
const OBSTACLE_CHARS_MAX: usize = 2000;

pub struct MigrationController {
    deleter: Deleter,
    final_check: FinalCheck,
    source_check: SourceCheck,
    listings: OpenListings,
    upload_wait: UploadWait,
    limits: Arc<MoveLimits>,
    failures: u32,
}

impl MigrationController {
    pub fn new(context: &WorkerContext, limits: Arc<MoveLimits>) -> Self {
        Self {
            deleter: Deleter::new(&context.garbage),
            final_check: FinalCheck::default(),
            source_check: SourceCheck::default(),
            listings: OpenListings::default(),
            upload_wait: UploadWait::default(),
            limits,
            failures: 0,
        }
    }

    pub async fn run(mut self, context: WorkerContext, migrator: Migrator, id: BucketId) {
        let (mut rest, mut was_read) = (None, true);
        loop {
            let read = MigrationState::read(&context.proposer, &migrator, id).await;
            if was_read && let Err(error) = &read {
                tracing::info!(bucket = id.0, %error, "a migration is suspended for now");
            }
            was_read = read.is_ok();
            let Ok(migration) = read else {
                sleep(PAUSE).await;
                continue;
            };
            // Every operator command changes one of these two values, and so ends a backoff.
            let mut orders = (migration.row().generation, migration.migration.clone());
            if rest
                .as_ref()
                .is_none_or(|(former, until)| *former != orders || *until <= Instant::now())
            {
                let outcome = self.step(&context, &migration).boxed().await;
                self.failures = if outcome.is_ok() { 0 } else { self.failures + 1 };
                let pause = self.failures.checked_sub(1).map_or(Duration::ZERO, |n| BACKOFF.nth(n));
                orders.1.obstacle = report(&migration, &outcome).await;
                rest = Some((orders, Instant::now() + pause));
                if matches!(outcome, Ok(Progress::Made)) {
                    continue;
                }
            }
            sleep(PAUSE).await;
        }
    }

    async fn step(
        &mut self,
        context: &WorkerContext,
        migration: &MigrationState<'_>,
    ) -> Result<Progress, Error> {
        let outcome = match migration.mode {
            ReadOnly | Shared => Ok(Progress::Idle),
            Indexing => {
                audit::advance(migration, &mut self.listings, &mut self.upload_wait).boxed().await
            }
            Owned => self.keep(context, migration).boxed().await,
            Finishing => self.part(context, migration).boxed().await,
            Returning | Closing if migration.is_versioned() => {
                rollback::step(migration, &mut self.source_check).boxed().await
            }
            Returning | Closing => {
                write_back::step(context, migration, &mut self.deleter, &self.limits).boxed().await
            }
            Clearing | Finished => self.purge(migration).boxed().await,
        };
        match outcome {
            Err(error @ Error::DeletionsPaused) => Ok(Progress::Held(error.to_string())),
            Err(Error::Rejected { rejection, .. })
                if rejection.kind() == RejectionKind::Overtaken =>
            {
                Ok(Progress::Idle)
            }
            outcome => outcome,
        }
    }

    async fn keep(
        &mut self,
        context: &WorkerContext,
        migration: &MigrationState<'_>,
    ) -> Result<Progress, Error> {
        let (Migration { audit, last_audit, .. }, now) =
            (&migration.migration, context.proposer.clock().now());
        if audit.is_none()
            && last_audit.as_ref().is_none_or(|last| now.since_ms(last.began) >= AUDITED_EVERY_MS)
        {
            migration.change(MigrationChange::BeginAudit).await?;
        }
        let audited = audit::advance(migration, &mut self.listings, &mut self.upload_wait).await?;
        let collected = match migration.totals().await?.out_of_band_writes {
            0 => self.deleter.collect(context, migration).await?,
            out_of_band_writes => {
                Progress::Held(with_out_of_band_writes(migration.row(), out_of_band_writes))
            }
        };
        Ok(if collected == Progress::Idle { audited } else { collected })
    }

    /// One step of finishing the migration. In this mode no shard indexes further source objects, so a count of zero
    /// unmoved objects stays true.
    async fn part(
        &mut self,
        context: &WorkerContext,
        migration: &MigrationState<'_>,
    ) -> Result<Progress, Error> {
        let (totals, Migration { terms, audit, .. }) =
            (migration.totals().await?, &migration.migration);
        let has_copies = totals.stale_objects > 0 || migration.is_versioned();
        let next = match migration.check_parting(&totals, terms.is_store_gone) {
            Err(_) => Owned,
            Ok(()) if terms.is_store_gone => Finished,
            Ok(()) if totals.stale_objects > 0 && !terms.keeps_originals => {
                // Deleted objects may have hidden others from the listing, which only an audit after the last deletion
                // shows.
                if audit.as_ref().is_none_or(|audit| !audit.after.is_empty()) {
                    migration.change(MigrationChange::BeginAudit).await?;
                }
                return self.deleter.collect(context, migration).await;
            }
            Ok(()) if has_copies && !self.final_check.is_complete(migration) => {
                return self.final_check.advance(migration).await;
            }
            Ok(()) if audit.is_some() => {
                return audit::advance(migration, &mut self.listings, &mut self.upload_wait).await;
            }
            // After `finish`, the operator may have chosen to keep the source objects.
            Ok(()) => match migration.doubt_completeness(&totals).await? {
                Some(doubt) => return Ok(Progress::Held(doubt)),
                None => Finished,
            },
        };

        if next == Finished
            && let Some(conflict) = migration.versioning_conflict().await?
        {
            return Ok(Progress::Held(conflict));
        }
        migration.enter(Some(next)).await.map(|()| Progress::Made)
    }

    async fn purge(&self, migration: &MigrationState<'_>) -> Result<Progress, Error> {
        let (bucket, mut is_left) = (migration.row().id, false);
        for shard in migration.proposer.shards() {
            let Response::Pruned { more } =
                migration.proposer.commit(shard, Operation::PurgeSource { bucket }).await?
            else {
                return Err(Error::Unmet(format!(
                    "shard {shard} has objects that would be lost with their metadata, as happens \
                     after a restore; use `--mode own` again"
                )));
            };
            is_left |= more;
        }
        if !is_left {
            // A source bucket that must stay unchanged keeps its ownership marker, unless it is used again.
            let is_left_alone = migration.migration.terms.is_store_gone
                || migration.is_versioned()
                || migration.keeps_source_unchanged && migration.mode == Finished;
            if !is_left_alone && self.failures < OWNERSHIP_MARKER_FAILURES_MAX {
                migration
                    .ownership_marker()
                    .remove(migration.bucket.client())
                    .await
                    .map_err(unanswered)?;
            }
            migration.enter((migration.mode == Clearing).then_some(Shared)).await?;
        }
        Ok(Progress::Made)
    }
}

/// Records the outcome of a step, and returns the obstacle that the bucket's row has afterwards.
async fn report(migration: &MigrationState<'_>, outcome: &Result<Progress, Error>) -> String {
    let obstacle = match outcome {
        Ok(Progress::Made | Progress::Idle) => String::new(),
        Ok(Progress::Held(why)) => why.clone(),
        Err(error) => error.to_string().chars().take(OBSTACLE_CHARS_MAX).collect(),
    };
    if obstacle == migration.migration.obstacle {
        return obstacle;
    }
    if !obstacle.is_empty() {
        tracing::warn!(bucket = %migration.row().name, obstacle, "a migration is blocked");
    }
    if let Err(error) = migration.change(MigrationChange::Obstacle(obstacle.clone())).await {
        tracing::debug!(%error, "the reason for a blocked migration could not be recorded; will retry");
        return migration.migration.obstacle.clone();
    }
    obstacle
}
