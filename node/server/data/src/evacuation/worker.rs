//! Runs each evacuation (the move of all data out of a tier) in a task on the control group's leader. Every step is
//! idempotent, so a new leader continues from the last checkpoint, and two leaders can overlap.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;
use vaultaire_cluster::error::Error;
use vaultaire_proto::row::stored_operation::StoredOperationChange;
use vaultaire_proto::{Consistency, GroupId};
use vaultaire_runtime::admin::{self, EvacuationCheckpoint, EvacuationStage};
use vaultaire_runtime::grpc::pages;
use vaultaire_runtime::workers::WorkerContext;
use vaultaire_storage::backoff::Backoff;

use super::evacuees::{self, Cursor, Evacuation, Evacuee, MoveResult, NamedVersion, TierBackends};
use super::stored;
use crate::tiers::TiersContext;
use crate::{archives, backup, stored_operations};

pub const PAUSE: Duration = Duration::from_millis(500);

/// An evacuation fails if its steps fail for so long.
const RETRY_FOR: Duration = Duration::from_secs(600);
const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// The pause after a pass that moved nothing, for example while archived versions are being restored.
const PASS_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));

#[derive(Debug)]
pub struct EvacuationWorker {
    ctx: Arc<TiersContext>,
    /// By the ID of the evacuation.
    tasks: BTreeMap<u32, AbortOnDropHandle<()>>,
}

impl EvacuationWorker {
    pub fn new(ctx: Arc<TiersContext>) -> Self {
        Self { ctx, tasks: BTreeMap::new() }
    }

    pub async fn step(&mut self, context: &WorkerContext) {
        if !(context.leads)(GroupId::CONTROL) {
            return self.tasks.clear();
        }
        if let Err(error) = self.keep_tasks().await {
            tracing::warn!(%error, "evacuations could not be read; will retry");
        }
    }

    /// An evacuation without a new checkpoint expires after seven days, which ends its task.
    async fn keep_tasks(&mut self) -> Result<(), Error> {
        let mut moving = stored::all(&self.ctx.proposer, Consistency::Stale).await?;
        moving.retain(stored::is_moving);
        self.tasks.retain(|id, task| !task.is_finished() && moving.iter().any(|one| one.id == *id));

        for admin::Evacuation { id, .. } in moving {
            let ctx = Arc::clone(&self.ctx);
            self.tasks.entry(id).or_insert_with(|| {
                AbortOnDropHandle::new(tokio::spawn(async move {
                    if let Err(error) = Box::pin(run(ctx, id)).await {
                        tracing::info!(%error, id, "an evacuation was interrupted; will resume");
                    }
                }))
            });
        }
        Ok(())
    }
}

async fn run(ctx: Arc<TiersContext>, id: u32) -> Result<(), Error> {
    let proposer = &ctx.proposer;
    let mut saved = stored::checkpoint(proposer, id).await?;
    if saved.generation != u64::from(proposer.catalog().cluster().generation) {
        return fail(&ctx, id, "the cluster was restored or recovered meanwhile".to_owned()).await;
    }

    let mut succeeded_at = Instant::now();
    let mut pause = PASS_BACKOFF.first();
    let mut moved_before_pass = 0;
    while let Some(evacuation) = saved.evacuation.clone().filter(stored::is_moving) {
        let next = match Box::pin(advance(&ctx, saved.clone())).await {
            Ok(next) => next,
            Err(error) if succeeded_at.elapsed() >= RETRY_FOR => {
                return fail(&ctx, id, error.to_string()).await;
            }
            Err(error) => {
                let problem = error.to_string();
                let evacuation = Some(admin::Evacuation { problem, ..evacuation });
                stored::save(proposer, id, &EvacuationCheckpoint { evacuation, ..saved.clone() })
                    .await?;
                sleep(RETRY_PAUSE).await;
                continue;
            }
        };

        if next != saved && !stored::save(proposer, id, &next).await? {
            return Ok(());
        }
        saved = next;

        if let Some(now) = saved.evacuation.as_ref().filter(|_| saved.page_token.is_empty()) {
            if now.moved_versions > moved_before_pass {
                pause = PASS_BACKOFF.first();
            } else if stored::is_moving(now) {
                sleep(pause).await;
                pause = PASS_BACKOFF.after(pause);
            }
            moved_before_pass = now.moved_versions;
        }
        succeeded_at = Instant::now();
    }
    Ok(())
}

async fn fail(ctx: &TiersContext, id: u32, failure: String) -> Result<(), Error> {
    tracing::warn!(id, failure, "an evacuation has failed");
    let change = StoredOperationChange::Fail { failure };
    stored_operations::change(&ctx.proposer, id, change).await.map(drop)
}

/// Works on one page, and returns the next checkpoint. Passes repeat until one finds the source tier empty.
async fn advance(
    ctx: &Arc<TiersContext>,
    mut saved: EvacuationCheckpoint,
) -> Result<EvacuationCheckpoint, Error> {
    let evacuation = saved.evacuation.get_or_insert_default();
    let speed = archives::speed(&saved.speed)?;
    let tier = TierBackends::of(&ctx.proposer, &evacuation.from).await?;
    let cursor = Cursor::parse(&saved.page_token).ok_or_else(pages::bad_token)?;
    if cursor == Cursor::FIRST {
        evacuation.problem.clear();
        saved.has_found_versions = false;
    }

    let (versions, next) = evacuees::list(ctx, &tier, cursor).await?;
    saved.has_found_versions |= !versions.is_empty();
    saved.page_token = next.as_ref().map_or_else(String::new, Cursor::to_text);

    if evacuation.stage() == EvacuationStage::Withdrawing {
        evacuees::withdraw(ctx, (&tier, &evacuation.from, &evacuation.to), versions).await?;
        if next.is_none() {
            evacuees::keep_bytes(&ctx.control, &evacuation.from, false).await?;
            evacuation.set_stage(EvacuationStage::Completed);
        }
        return Ok(saved);
    }

    let versions = Vec::from_iter(versions.into_iter().map(Evacuee::named));

    // Sequential restores would take years, so all are requested before anything moves.
    if evacuation.stage() == EvacuationStage::Restoring {
        evacuees::restore_all(ctx, versions, (saved.restore_days, speed)).await?;
        if next.is_none() {
            evacuation.set_stage(EvacuationStage::Moving);
        }
        return Ok(saved);
    }

    let mover = Evacuation { ctx: Arc::clone(ctx), to: evacuation.to.clone(), speed };
    move_page(&mover, versions, evacuation).await?;

    if next.is_none() && !saved.has_found_versions {
        let admin::Evacuation { from, to, .. } = &*evacuation;
        let backups = backup::stored::move_all(&ctx.proposer, &ctx.registry, from, to).await?;
        evacuation.moved_backups += backups;
        evacuation.set_stage(EvacuationStage::AwaitingManifest);
    }
    Ok(saved)
}

/// Moves a page of versions and waits for them, so that the queue of moves stays short. The next pass finds the failed
/// ones again.
async fn move_page(
    mover: &Evacuation,
    mut versions: Vec<NamedVersion>,
    progress: &mut admin::Evacuation,
) -> Result<(), Error> {
    while !versions.is_empty() {
        let results = mover.move_all(versions.clone()).await?;

        let mut pending = Vec::new();
        for (version, result) in versions.into_iter().zip(results) {
            match result {
                MoveResult::Arrived(_) => progress.moved_versions += 1,
                MoveResult::Gone => {}
                MoveResult::Waits(Some(why)) => progress.problem = why,
                MoveResult::Waits(None) => pending.push(version),
            }
        }
        versions = pending;
    }
    Ok(())
}
