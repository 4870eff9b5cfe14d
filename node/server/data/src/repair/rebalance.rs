//! Evens out the disks of each tier. `place/balance.rs` in the router decides
//! which copy goes where. Each node moves the copies of the shards that it leads, and all plan with the
//! same counters of live bytes, so they need no coordination. An even tier costs a look at those counters.
//!
//! A move takes the steps R1 and R2 of repair, and shares its rate limit. `MoveCopy` commits it.

mod copy_move;
mod cursor;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::Instant;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::runtime::throttle::Throttle;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::level::MOVE_SOURCES_LEVEL;
use vaultaire_proto::row::{BackendRow, BackendState, disk};
use vaultaire_proto::{BackendId, Consistency, GroupId};
use vaultaire_router::place::balance::Balance;
use vaultaire_storage::backoff::Backoff;

use self::copy_move::CopyMove;
use self::cursor::{Cursor, Next};
use super::COPIES_IN_FLIGHT;
use crate::data::DataContext;
use crate::garbage::successors::track_sources;

pub const PAUSE: Duration = Duration::from_secs(1);

/// Every move is a compare-and-set, so old rows do no harm.
const STALE: Consistency = Consistency::Stale;

/// No batch of a tier begins after so long in one step.
const STEP_MAX: Duration = Duration::from_secs(5);

/// How many rows are looked at for one batch.
const LOOKS_MAX: usize = 1024;

/// The pause after a pass that left a tier uneven, as when copies cannot move and stay apart.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(30), Duration::from_secs(6 * 60 * 60));

#[derive(Debug)]
pub struct Rebalancer {
    throttle: Arc<Throttle>,
    passes: BTreeMap<String, Pass>,
    circumstances: Circumstances,
}

/// What decides whether copies can move. If it changes, all passes begin anew.
#[derive(Debug, Default, PartialEq, Eq)]
struct Circumstances {
    shards: Vec<GroupId>,
    backends: Vec<BackendRow>,
    unhealthy: BTreeSet<BackendId>,
}

/// One look at each copy on the fuller disks of a tier.
#[derive(Debug, Default)]
struct Pass {
    cursors: BTreeMap<BackendId, Cursor>,
    exhausted: BTreeSet<BackendId>,
    moved_bytes: u64,
    /// When it may begin, and how long the pause before it is.
    rest: Option<(Instant, Duration)>,
}

impl Rebalancer {
    /// The throttle limits the bytes that are copied.
    pub fn new(throttle: Arc<Throttle>) -> Self {
        Self { throttle, passes: BTreeMap::new(), circumstances: Circumstances::default() }
    }

    pub async fn step(&mut self, context: &DataContext) {
        if let Err(error) = self.advance(context).await {
            tracing::warn!(%error, "rebalancing failed; will retry");
        }
    }

    async fn advance(&mut self, context: &DataContext) -> Result<(), Error> {
        let shards: Vec<GroupId> =
            context.proposer.shards().filter(|shard| (context.leads)(*shard)).collect();
        if shards.is_empty() {
            context.metrics.rebalancing_left();
            self.passes.clear();
            return Ok(());
        }

        let backends = queries::backends(context.proposer.catalog(), STALE).await?;
        let tiers = balanced_tiers(context, &backends).await?;

        let ids = backends.iter().map(|row| row.id);
        let unhealthy = ids.filter(|id| context.targets.condition(*id).problem.is_some()).collect();
        let circumstances = Circumstances { shards, backends, unhealthy };
        if circumstances != self.circumstances {
            context.metrics.rebalancing_left();
            self.passes.clear();
            self.circumstances = circumstances;
        }

        for tier in tiers {
            let pass = self.passes.entry(tier.clone()).or_default();
            pass.advance(context, &self.throttle, &tier, &self.circumstances.shards).await?;
        }
        Ok(())
    }
}

impl Pass {
    async fn advance(
        &mut self,
        context: &DataContext,
        throttle: &Throttle,
        tier: &str,
        shards: &[GroupId],
    ) -> Result<(), Error> {
        let catalog = context.proposer.catalog();
        let until = Instant::now() + STEP_MAX;

        while Instant::now() < until {
            let live = queries::live_data(catalog, STALE).await?;
            let live_bytes = |id| live.get(&id).map_or(0, |(_, bytes)| *bytes);
            let mut balance = context.targets.balance(&context.registry, tier, live_bytes);
            let uneven_bytes = balance.uneven_bytes();
            context.metrics.tier_uneven(tier, uneven_bytes);

            if self.rest.is_some_and(|(until, _)| uneven_bytes > 0 && until > Instant::now()) {
                return Ok(());
            }
            if balance.source(&self.exhausted).is_none() {
                self.end(tier, uneven_bytes);
                return Ok(());
            }

            // While nothing may be deleted, a move would only take more space.
            let status = queries::cluster_status(catalog, STALE).await?;
            if status.transitions_paused_at.or(status.deletions_wait_since()).is_some() {
                return Ok(());
            }
            for shard in shards {
                track_sources(context, *shard).await?;
            }

            let batch = self.plan_batch(context, &mut balance, shards).await?;
            let moves: Vec<_> = batch.iter().map(|one| one.run(context, throttle)).collect();
            self.moved_bytes += join_all(moves).await.into_iter().sum::<u64>();

            // A batch without moves may never have waited for anything.
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    async fn plan_batch(
        &mut self,
        context: &DataContext,
        balance: &mut Balance,
        shards: &[GroupId],
    ) -> Result<Vec<CopyMove>, Error> {
        let mut batch: Vec<CopyMove> = Vec::new();

        for _ in 0..LOOKS_MAX {
            let source = balance.source(&self.exhausted);
            let Some(source) = source.filter(|_| batch.len() < COPIES_IN_FLIGHT) else { break };

            let cursor = self.cursors.entry(source).or_insert_with(|| Cursor::new(source, shards));
            match cursor.next(context.proposer.catalog()).await? {
                // A second move of the same blob would be refused, after its bytes were copied.
                Next::Copy(copy, _) if batch.iter().any(|one| one.is_of_blob(copy)) => {}
                Next::Copy(copy, owner) => {
                    batch.extend(CopyMove::plan(context, balance, copy, &owner).await?);
                }
                Next::Other => {}
                Next::End => {
                    self.exhausted.insert(source);
                }
            }
        }
        Ok(batch)
    }

    fn end(&mut self, tier: &str, uneven_bytes: u64) {
        let Self { moved_bytes, rest, .. } = std::mem::take(self);
        if moved_bytes > 0 {
            tracing::info!(tier, moved_bytes, uneven_bytes, "a pass of rebalancing has ended");
        }
        if uneven_bytes == 0 {
            return;
        }

        let former = rest.filter(|_| moved_bytes == 0).map_or(Duration::ZERO, |(_, pause)| pause);
        let pause = BACKOFF.after(former);
        self.rest = Some((Instant::now() + pause, pause));
        tracing::info!(
            tier,
            uneven_bytes,
            ?pause,
            "a tier remains uneven: the remaining copies of this node's shards must stay apart, are packed, or await repair; will retry"
        );
    }
}

/// The tiers with a disk, except archives, whose blobs cannot be read, and tiers that are being
/// evacuated.
async fn balanced_tiers(
    context: &DataContext,
    backends: &[BackendRow],
) -> Result<BTreeSet<String>, Error> {
    if !context.proposer.catalog().supports(MOVE_SOURCES_LEVEL) {
        return Ok(BTreeSet::new());
    }

    let disks =
        backends.iter().filter(|row| row.kind == disk::KIND && row.state == BackendState::Active);
    let mut tiers: BTreeSet<String> = disks.map(|row| row.tier().to_owned()).collect();
    if tiers.is_empty() {
        return Ok(tiers);
    }

    let (_, configured) = queries::tiers(context.proposer.catalog(), STALE).await?;
    for archive in configured.iter().filter(|tier| tier.archive_class().is_some()) {
        tiers.remove(&archive.name);
    }
    for evacuated in backends.iter().filter(|row| row.keeps_garbage && !row.state.is_gone()) {
        tiers.remove(evacuated.tier());
    }
    Ok(tiers)
}
