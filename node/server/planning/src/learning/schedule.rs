//! Starts the tiering plan once a day, soon after midnight (UTC), and cleans up the access log. One node does both: a
//! non-voting member (a Raft learner) if there is one, or else the leader of the control group.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use vaultaire_cluster::error::Error;
use vaultaire_data::accesses::history::{GRACE_S, first_learner};
use vaultaire_data::accesses::upkeep;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::prices::calendar::DAY_S;
use vaultaire_proto::{Clock, Consistency, GroupId, NodeId, TimeMs};
use vaultaire_runtime::workers::Leads;

use super::planner::{PlanOptions, Planner};

pub const PAUSE: Duration = Duration::from_secs(1);

const RETRY_AFTER_S: u64 = 15 * 60;

/// Pause if another node makes the plan, or if it is unknown whether one is due.
const RECHECK_AFTER_S: u64 = 60;

pub struct DailyPlanner {
    pub planner: Arc<Planner>,
    pub clock: Arc<dyn Clock>,
    pub node: NodeId,
    pub leads: Leads,
    /// When to check next whether a plan is due. Forgotten at a restart.
    pub rests_until_s: AtomicU64,
    /// When to tidy up the access log next.
    pub kept_until_s: AtomicU64,
}

impl DailyPlanner {
    /// Cleans up the access log and runs a plan, if these are due. All times are by the access log's clock.
    pub async fn step(&self) {
        if let Err(error) = self.tidy_log().await {
            tracing::debug!(%error, "the access log could not be compacted; will retry");
        }
        match self.due_midnight().await {
            Ok(None) => {}
            Ok(until_s) => {
                let wanted = PlanOptions { until_s, ..PlanOptions::default() };
                match self.planner.run(self.clock.now(), wanted).await {
                    Ok(savings) => {
                        let (until, objects) = (savings.until, savings.planned.objects);
                        tracing::info!(until, objects, "tiering plan completed");
                    }
                    Err(error) => {
                        self.rests_until_s.store(self.now_s() + RETRY_AFTER_S, Ordering::Relaxed);
                        tracing::warn!(%error, "no plan was made; will retry")
                    }
                }
            }
            Err(error) => {
                self.rests_until_s.store(self.now_s() + RECHECK_AFTER_S, Ordering::Relaxed);
                tracing::debug!(%error, "the tiering schedule could not be checked; will retry");
            }
        }
    }

    /// Returns the last midnight if this node is responsible for plans and that midnight has none yet. A plan that an
    /// operator started counts.
    async fn due_midnight(&self) -> Result<Option<u64>, Error> {
        let now_s = self.now_s();
        if is_resting(now_s, &self.rests_until_s) {
            return Ok(None);
        }
        let (catalog, stale) = (self.planner.objects.proposer.catalog(), Consistency::Stale);
        if !queries::tierings(catalog, stale).await?.iter().any(|(_, row)| !row.tiers.is_empty()) {
            return Ok(None);
        }
        if !self.is_responsible().await? {
            self.rests_until_s.store(now_s + RECHECK_AFTER_S, Ordering::Relaxed);
            return Ok(None);
        }
        let midnight = now_s.saturating_sub(GRACE_S) / DAY_S * DAY_S;
        let planned = self.planner.midnights().await?;
        // A plan from the future was made with a wrong clock.
        if planned.iter().any(|planned| !(midnight..=now_s + DAY_S).contains(planned)) {
            return Ok(Some(midnight));
        }
        // A bucket that is adopted meanwhile gets its first inventory before the next midnight.
        let next_s = planned.into_iter().min().unwrap_or(midnight) + DAY_S + GRACE_S;
        self.rests_until_s.store(next_s.min(now_s + RETRY_AFTER_S), Ordering::Relaxed);
        Ok(None)
    }

    /// Tidies up the access log once a day, even if no bucket uses tiers.
    async fn tidy_log(&self) -> Result<(), Error> {
        let now_s = self.now_s();
        if is_resting(now_s, &self.kept_until_s) {
            return Ok(());
        }
        self.kept_until_s.store(now_s + RECHECK_AFTER_S, Ordering::Relaxed);
        if !self.is_responsible().await? {
            return Ok(());
        }
        self.kept_until_s.store(now_s + RETRY_AFTER_S, Ordering::Relaxed);
        // No plan may read the log while it changes.
        let _one_at_a_time = self.planner.lock.lock().await;
        upkeep::run(&self.planner.objects, TimeMs(now_s * 1000)).await?;
        self.kept_until_s.store((now_s / DAY_S + 1) * DAY_S, Ordering::Relaxed);
        Ok(())
    }

    /// Whether this node makes the plans and tidies up the log.
    async fn is_responsible(&self) -> Result<bool, Error> {
        let catalog = self.planner.objects.proposer.catalog();
        let leads = || (self.leads)(GroupId::CONTROL);
        Ok(match first_learner(catalog).await? {
            Some(first) if first == self.node => true,
            // If the Raft learner is down, the leader takes over a day later.
            Some(_) if leads() => {
                let planned = self.planner.midnights().await?.into_iter().max().unwrap_or(0);
                planned + 2 * DAY_S + GRACE_S < self.now_s()
            }
            Some(_) => false,
            None => leads(),
        })
    }

    fn now_s(&self) -> u64 {
        self.planner.notes.clock.of(self.clock.now()).0 / 1000
    }
}

/// Whether `until_s` is still ahead. Times more than four days ahead come from a wrong clock, and are ignored.
fn is_resting(now_s: u64, until_s: &AtomicU64) -> bool {
    (now_s + 1..now_s + 4 * DAY_S).contains(&until_s.load(Ordering::Relaxed))
}
