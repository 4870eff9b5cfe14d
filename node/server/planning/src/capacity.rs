//! Tiering by capacity: while a tier is fuller than its watermark, its least-read objects are moved to the tier that
//! the watermark names. The mover worker carries out these moves like any other. The control group's leader decides,
//! and keeps no state that a new leader would need.
//!
//! One `round` measures the tier (`fill`), reads its versions (`scan`), and orders them by their reads
//! (`ranking`). A tier below its watermark costs one comparison.

mod round;
mod fill;
mod scan;
mod ranking;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::Instant;
use vaultaire_cluster::error::Error;
use vaultaire_data::accesses::digests::Digests;
use vaultaire_data::accesses::objects::InternalBucket;
use vaultaire_data::backends::usage::TierUsage;
use vaultaire_data::data::DataContext;
use vaultaire_data::data::limits::MoveLimits;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::watermark::Watermark;
use vaultaire_proto::{Consistency, GroupId};
use vaultaire_runtime::log_clock::LogClock;

use self::round::{Round, RoundOutcome};

pub const PAUSE: Duration = Duration::from_secs(5);

/// The minimum pause after a round that queued no move.
const REST_MIN: Duration = Duration::from_secs(30);

/// A round reads all versions, so the pause after it is this multiple of the time that reading took.
const REST_FACTOR: u32 = 10;

/// The access log, by which objects are ranked.
#[derive(Debug)]
pub struct ReadHistory {
    pub objects: InternalBucket,
    pub digests: Digests,
    pub clock: LogClock,
    /// The planner holds this lock while it changes the access log.
    pub lock: Arc<Mutex<()>>,
}

#[derive(Debug)]
pub struct WatermarkKeeper {
    history: ReadHistory,
    limits: Arc<MoveLimits>,
    /// The last round of each tier that is above its watermark.
    last_rounds: BTreeMap<String, LastRound>,
}

#[derive(Debug)]
struct LastRound {
    watermark: Watermark,
    was_paused: bool,
    rests_until: Instant,
    problem: Option<String>,
}

impl WatermarkKeeper {
    pub fn new(history: ReadHistory, limits: Arc<MoveLimits>) -> Self {
        Self { history, limits, last_rounds: BTreeMap::new() }
    }

    pub async fn step(&mut self, context: &DataContext) {
        if !(context.leads)(GroupId::CONTROL) {
            self.last_rounds.clear();
            return context.metrics.watermarks(Vec::new());
        }
        if let Err(error) = self.watch(context).await {
            tracing::warn!(%error, "watermarks could not be checked; will retry");
        }
    }

    async fn watch(&mut self, context: &DataContext) -> Result<(), Error> {
        let catalog = context.proposer.catalog();
        let status = queries::cluster_status(catalog, Consistency::Stale).await?;
        let is_paused = status.transitions_paused_at.is_some();

        // An operator's change takes effect at once.
        self.last_rounds.retain(|_, last| {
            status.watermarks.contains(&last.watermark) && last.was_paused == is_paused
        });

        let mut problems = Vec::new();
        for watermark in status.watermarks {
            let rows = queries::backends(catalog, Consistency::Stale).await?;
            let tier = watermark.tier.clone();
            let usage =
                TierUsage::of_working_disks(&rows, &tier, &context.targets, &context.registry);
            let is_due = |last: &LastRound| last.rests_until <= Instant::now();

            if !usage.is_above(watermark.percent) {
                self.last_rounds.remove(&tier);
            } else if self.last_rounds.get(&tier).is_none_or(is_due) {
                let last = self.relieve(context, watermark, is_paused).await;
                self.last_rounds.insert(tier.clone(), last);
            }

            let problem = self.last_rounds.get(&tier).and_then(|last| last.problem.clone());
            problems.push((tier, problem));
        }

        context.metrics.watermarks(problems);
        Ok(())
    }

    async fn relieve(
        &self,
        context: &DataContext,
        watermark: Watermark,
        was_paused: bool,
    ) -> LastRound {
        let mut round = Round {
            context,
            history: &self.history,
            limits: &self.limits,
            watermark: &watermark,
            reading: Duration::ZERO,
        };
        let outcome =
            round.run().await.unwrap_or_else(|error| RoundOutcome::Blocked(error.to_string()));
        let rest = round.reading * REST_FACTOR;

        let Watermark { tier, percent, .. } = &watermark;
        let (rest, problem) = match outcome {
            RoundOutcome::Queued => (rest, None),
            RoundOutcome::QueuedPart => (round.reading, None),
            RoundOutcome::Underway => (rest.max(REST_MIN), None),
            RoundOutcome::Blocked(why) => {
                let problem = format!(
                    "tier {tier} is above its watermark of {percent}% and cannot be relieved: {why}"
                );
                if self.last_rounds.get(tier).is_none_or(|last| last.problem.is_none()) {
                    tracing::warn!(
                        tier,
                        why,
                        "a tier is above its watermark and cannot be relieved"
                    );
                }
                (rest.max(REST_MIN), Some(problem))
            }
        };
        LastRound { watermark, was_paused, rests_until: Instant::now() + rest, problem }
    }
}
