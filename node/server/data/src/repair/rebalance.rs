//! Measures how uneven the disks of each tier are. The scan of each shard moves the copies. All leaders plan
//! with the same counters of live bytes, so they need no coordination.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::time::Duration;

use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::level::PLACEMENT_LEVEL;
use vaultaire_proto::row::{BackendRow, BackendState, disk};
use vaultaire_proto::{Consistency, GroupId};
use vaultaire_router::place::balance::Balance;

use crate::data::DataContext;
use crate::garbage::successors::track_sources;

pub const PAUSE: Duration = Duration::from_secs(1);

/// Every move is a compare-and-set, so stale reads are safe.
const STALE: Consistency = Consistency::Stale;

/// Publishes the bytes that are still to move.
pub async fn step(context: &DataContext) {
    let leads = context.proposer.shards().any(|shard| (context.leads)(shard));
    match if leads { measure(context).await } else { Ok(Vec::new()) } {
        Ok(tiers) => {
            let uneven = tiers.into_iter().map(|(tier, balance)| (tier, balance.uneven_bytes()));
            context.metrics.tiers_uneven(uneven.collect());
        }
        Err(error) => tracing::debug!(%error, "the fill of the disks could not be compared"),
    }
}

pub(super) async fn is_any_uneven(context: &DataContext) -> Result<bool, Error> {
    Ok(measure(context).await?.iter().any(|(_, balance)| balance.uneven_bytes() > 0))
}

/// The tiers in which a shard should rebalance now.
pub(super) async fn due(context: &DataContext, shard: GroupId) -> Result<Vec<Balance>, Error> {
    // While deletions are paused, a move would only use more space.
    let status = queries::cluster_status(context.proposer.catalog(), STALE).await?;
    if status.transitions_paused_at.or(status.deletions_wait_since()).is_some() {
        return Ok(Vec::new());
    }

    track_sources(context, shard).await?;
    let balances = measure(context).await?.into_iter().map(|(_, balance)| balance);
    Ok(balances.filter(|balance| balance.uneven_bytes() > 0).collect())
}

async fn measure(context: &DataContext) -> Result<Vec<(String, Balance)>, Error> {
    let catalog = context.proposer.catalog();
    let tiers = balanced_tiers(context, &queries::backends(catalog, STALE).await?).await?;

    let live = queries::live_data(catalog, STALE).await?;
    let live_bytes = |id| live.get(&id).map_or(0, |(_, bytes)| *bytes);
    let balance_of = |tier: &String| context.targets.balance(&context.registry, tier, live_bytes);
    Ok(tiers.iter().map(|tier| (tier.clone(), balance_of(tier))).collect())
}

/// The tiers with a disk, except archives, whose blobs cannot be read, and tiers that are being
/// evacuated.
async fn balanced_tiers(
    context: &DataContext,
    backends: &[BackendRow],
) -> Result<BTreeSet<String>, Error> {
    if !context.proposer.catalog().supports(PLACEMENT_LEVEL) {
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
