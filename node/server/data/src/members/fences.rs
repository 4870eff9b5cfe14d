//! Fences removed nodes by closing their write epochs. Nothing that they still upload can be
//! committed after that (I7), and the sweep deletes what they never committed.

use std::time::Duration;

use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::{Epoch, EpochState, NodePhase};
use vaultaire_proto::{Consistency, Operation};
use vaultaire_runtime::workers::WorkerContext;

pub const PAUSE: Duration = Duration::from_secs(5);

/// Closes the epochs of removed nodes in every shard that this node leads.
pub async fn step(context: &WorkerContext) {
    if let Err(error) = close_all(context).await {
        tracing::warn!(%error, "write epochs of removed nodes could not be closed; will retry");
    }
}

async fn close_all(context: &WorkerContext) -> Result<(), Error> {
    // A removed node never returns, so stale answers are good enough.
    let (catalog, stale) = (context.proposer.catalog(), Consistency::Stale);
    let mut removed = queries::nodes(catalog, stale).await?;
    removed.retain(|row| row.phase == NodePhase::Removed);
    if removed.is_empty() {
        return Ok(());
    }
    for shard in context.proposer.shards().filter(|shard| (context.leads)(*shard)) {
        let epochs = queries::epochs(catalog, stale, shard).await?;
        for Epoch { generation, node, id: epoch, state, .. } in epochs {
            if state == EpochState::Open && removed.iter().any(|row| row.id == node) {
                let close = Operation::CloseEpoch { generation, node, epoch };
                let subject = "an epoch of a removed node";
                context.proposer.commit_accepted(subject, shard, close).await?;
                tracing::info!(%shard, %node, %epoch, "closed a write epoch of a node that was removed");
            }
        }
    }
    Ok(())
}
