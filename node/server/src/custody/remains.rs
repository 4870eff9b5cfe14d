//! Deletes at an origin what was moved, replaced or deleted here. It obeys all that the collector of garbage does: the
//! drain, the time for backups, a pause, the rate and a brake.

use futures::future::join_all;
use tokio::time::Instant;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::runtime::throttle::Throttle;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::custody::Deviation;

use super::steward::Progress;
use super::{Estate, FRESH, KEYS_AT_ONCE, STEP_MAX};
use crate::config::settings::GcSettings;
use crate::garbage::brake::OriginBrake;
use crate::workers::WorkerContext;

const PAGE: usize = 256;

pub struct Deleter {
    throttle: Throttle,
    brake: OriginBrake,
}

impl Deleter {
    pub fn new(garbage: &GcSettings) -> Self {
        Self {
            throttle: Throttle::new(garbage.deletes_per_second.into()),
            brake: OriginBrake::new(garbage),
        }
    }

    /// Deletes a page of what is due in each shard.
    pub async fn collect(
        &mut self,
        context: &WorkerContext,
        estate: &Estate<'_>,
    ) -> Result<Progress, Error> {
        if estate.custody.terms.keeps_originals {
            return Ok(Progress::Idle);
        }
        let (until, mut due) = (context.collected_until().await?, Vec::new());
        for shard in context.proposer.shards() {
            due.extend(
                queries::remnants(
                    context.proposer.catalog(),
                    FRESH,
                    shard,
                    estate.row().id,
                    until,
                    PAGE,
                )
                .await?,
            );
        }
        due.sort_by_key(|row| row.due);
        let (began, mut progress) = (Instant::now(), Progress::Idle);
        for batch in due.chunks(KEYS_AT_ONCE) {
            match self.delete(context, estate, batch).await? {
                Progress::Made => progress = Progress::Made,
                Progress::Idle => {}
                held @ Progress::Held(_) => return Ok(held),
            }
            if began.elapsed() >= STEP_MAX || estate.totals().await?.strays > 0 {
                break;
            }
        }
        Ok(progress)
    }

    /// Deletes a batch, all at once.
    pub async fn delete(
        &mut self,
        context: &WorkerContext,
        estate: &Estate<'_>,
        batch: &[Deviation],
    ) -> Result<Progress, Error> {
        context.may_delete().await?;
        let admitted = &batch[..self.admit(estate, batch).await?];
        let outcomes = match admitted.is_empty() {
            true => Ok(Vec::new()),
            false => self.send(context, estate, admitted).await,
        };
        let is_done =
            |place: usize| matches!(outcomes.as_ref().map(|all| &all[place]), Ok(Ok(true)));
        let spared = admitted.iter().enumerate().filter(|(place, _)| !is_done(*place));
        let spared = Vec::from_iter(spared.map(|(_, row)| lost_bytes(row)));
        self.brake.give_back(&spared);
        outcomes?.into_iter().try_for_each(|outcome| outcome.map(drop))?;
        Ok(match (admitted.len() < batch.len(), spared.len() < admitted.len()) {
            (true, _) => Progress::Held(format!(
                "more would be deleted at its store within an hour than gc.brake_percent and gc.brake_floor allow; if that is meant, `vaultaire adopt release-brake {}` lets it go",
                estate.row().name
            )),
            (false, true) => Progress::Made,
            (false, false) => Progress::Idle,
        })
    }

    async fn admit(&mut self, estate: &Estate<'_>, batch: &[Deviation]) -> Result<usize, Error> {
        if estate.custody.released_until.is_some_and(|until| estate.proposer.clock().now() < until)
        {
            return Ok(batch.len());
        }
        let live_bytes = estate.totals().await?.original_bytes;
        Ok(self.brake.admit(live_bytes, &Vec::from_iter(batch.iter().map(lost_bytes))))
    }

    async fn send(
        &self,
        context: &WorkerContext,
        estate: &Estate<'_>,
        batch: &[Deviation],
    ) -> Result<Vec<Result<bool, Error>>, Error> {
        self.throttle.take(batch.len() as u64).await;
        estate.check_deed().await?;
        // Checked again, since these two can take long.
        context.may_delete().await?;
        let deletions = batch.iter().map(|Deviation { key, .. }| async move {
            let outcome = estate.bucket.delete_remains(key, estate.custody.terms).await;
            outcome.map_err(|error| {
                Error::Unmet(format!("{:?} cannot be deleted: {}", key.as_str(), error.message()))
            })
        });
        Ok(join_all(deletions).await)
    }
}

/// What has moved lives on in a tier, so the brake does not count it.
fn lost_bytes(row: &Deviation) -> u64 {
    row.remnant.as_ref().filter(|_| !row.is_moved).map_or(0, |remnant| remnant.size_bytes)
}
