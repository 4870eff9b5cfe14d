//! Runs the two phases of a switchover (a planned move of clients to another region): catching up while clients still
//! write, and sending the rest while writes are blocked. Each phase is safe to repeat from its start.

use std::time::Duration;

use tokio::time::{Instant, sleep, timeout_at};
use vaultaire_cluster::error::Error;
use vaultaire_proto::row::switchover::{
    Switchover, SwitchoverChange, SwitchoverPhase, SwitchoverProgress,
};
use vaultaire_proto::{GroupId, Operation, TimeMs};

use super::checks::{Obstacle, Scope};
use crate::regions::{ReplicationContext, stored_switchovers};

const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// How long a difference is rechecked, since changes of other regions may be in transit.
const CONVERGENCE_MAX: Duration = Duration::from_secs(10);

/// Keeps the deadline within the range of the clock.
const TIMEOUT_MAX: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// One attempt at a phase. The errors of its methods are the text of the switchover's failure.
struct Phase<'a> {
    scope: Scope<'a>,
    row: &'a Switchover,
    deadline: Instant,
}

/// Runs the current phase, and commits its result. After an error, the phase runs again.
pub async fn run(ctx: &ReplicationContext, row: &Switchover) -> Result<(), Error> {
    let remaining_ms = row.deadline().since_ms(ctx.proposer.clock().now()).min(row.plan.timeout_ms);
    let phase = Phase {
        scope: Scope { ctx, bucket: row.bucket, to: &row.plan.to },
        row,
        deadline: Instant::now() + Duration::from_millis(remaining_ms).min(TIMEOUT_MAX),
    };

    let outcome = if row.phase == SwitchoverPhase::CatchingUp {
        phase.catch_up().await.map(|()| SwitchoverChange::BlockWrites)
    } else {
        phase.confirm().await.map(|progress| SwitchoverChange::Succeed { progress })
    };
    let change = outcome.unwrap_or_else(|failure| {
        tracing::warn!(to = row.plan.to, failure, "a switchover failed");
        SwitchoverChange::Fail { failure }
    });

    phase.commit(change).await?;
    stored_switchovers::settle_buckets(&ctx.proposer).await
}

impl Phase<'_> {
    /// The first phase. It finds most obstacles before writes are blocked, and leaves only the newest writes to send.
    async fn catch_up(&self) -> Result<(), String> {
        self.wait_for_backlog().await?;
        self.check_uploads().await?;
        self.check_destination().await
    }

    async fn confirm(&self) -> Result<SwitchoverProgress, String> {
        self.retry(|| self.scope.enforce_block()).await?;
        self.check_uploads().await?;

        let complete_until = self.wait_for_backlog().await?;
        let mut progress = SwitchoverProgress { complete_until, ..self.row.progress.clone() };
        self.compare(&mut progress).await?;

        if self.row.bucket.is_none() {
            // An operator may have included a bucket, or changed the other site, during the comparison.
            self.retry(|| self.scope.check_backlog(complete_until)).await?;
            self.check_destination().await?;
            self.retry(|| self.scope.unblock_destination()).await?;
        }
        Ok(progress)
    }

    /// Returns the recovery point that the destination has reached.
    async fn wait_for_backlog(&self) -> Result<TimeMs, String> {
        let (_, now) = self.retry(|| self.scope.links()).await?;
        self.retry(|| self.scope.check_backlog(now)).await?;

        if self.row.bucket.is_none() {
            let sequence = self.retry(|| self.scope.last_change()).await?;
            self.retry(|| self.scope.check_changes(sequence)).await?;
        }
        Ok(now)
    }

    async fn check_uploads(&self) -> Result<(), String> {
        if self.row.plan.ignores_uploads {
            return Ok(());
        }
        self.retry(|| self.scope.check_uploads()).await
    }

    async fn check_destination(&self) -> Result<(), String> {
        if self.row.bucket.is_some() {
            return self.retry(|| self.scope.check_site_block()).await;
        }
        self.retry(|| self.scope.check_destination(self.row.plan.compares)).await
    }

    async fn compare(&self, progress: &mut SwitchoverProgress) -> Result<(), String> {
        let mut buckets = self.retry(|| self.scope.buckets()).await?;
        buckets.retain(|bucket| bucket.name.as_str() > progress.last_compared.as_str());
        progress.buckets = progress.compared_buckets + buckets.len() as u64;
        if !self.row.plan.compares {
            return Ok(());
        }

        for bucket in &buckets {
            let note = SwitchoverChange::NoteProgress { progress: progress.clone() };
            self.retry(|| async { Ok(self.commit(note.clone()).await?) }).await?;

            let blocked_at = progress.complete_until;
            let found = self.retry(|| self.scope.compare(bucket, blocked_at)).await?;
            progress.compared_buckets += 1;
            progress.last_compared = bucket.name.to_string();
            progress.unreplicated_versions += found.only_here;
            progress.omits_attributes |= !found.has_compared_attributes;
        }
        Ok(())
    }

    /// Repeats a check until it passes, waiting cannot help, or the phase times out.
    async fn retry<T, F>(&self, check: impl Fn() -> F) -> Result<T, String>
    where
        F: Future<Output = Result<T, Obstacle>>,
    {
        let began = Instant::now();
        let mut last_reason = None;
        while Instant::now() < self.deadline {
            let attempt_began = Instant::now();
            let Ok(outcome) = timeout_at(self.deadline, check()).await else { break };

            let has_converged = last_reason.is_some() && began.elapsed() >= CONVERGENCE_MAX;
            match outcome {
                Ok(value) => return Ok(value),
                Err(Obstacle::Permanent(why)) => return Err(why),
                Err(Obstacle::Converging(why)) if has_converged => return Err(why),
                Err(Obstacle::Converging(why) | Obstacle::Temporary(why)) => {
                    last_reason = Some(why);
                }
            }

            // The status of many buckets is expensive, and clients need the same shards.
            sleep(attempt_began.elapsed().clamp(RETRY_PAUSE, 5 * RETRY_PAUSE)).await;
        }
        Err(last_reason.unwrap_or_else(|| self.timeout_reason()))
    }

    fn timeout_reason(&self) -> String {
        format!(
            "the objects could not be confirmed to be the same in {} within {} s: raise --timeout, or \
             run `vaultaire replication verify` and pass --no-verify",
            self.row.plan.to,
            self.row.plan.timeout_ms.div_ceil(1000)
        )
    }

    async fn commit(&self, change: SwitchoverChange) -> Result<(), Error> {
        let Switchover { bucket, id, .. } = *self.row;
        let operation = Operation::ChangeSwitchover { bucket, id, change };
        let proposer = &self.scope.ctx.proposer;
        proposer.commit_accepted("switchover", GroupId::CONTROL, operation).await.map(drop)
    }
}
