//! `vaultaire gc pause` over the admin API: stops all deletions.

use vaultaire_cluster::catalog::queries;
use vaultaire_cluster::error::Error;
use vaultaire_proto::{Consistency, Operation};

use crate::admin;
use crate::operator::context::AdminContext;

/// Once a pause is committed, no worker begins another batch of deletions.
pub async fn pause(
    ctx: &AdminContext,
    request: &admin::PauseDeletionsRequest,
) -> Result<admin::PauseDeletionsResponse, Error> {
    let operation = Operation::PauseDeletions { paused: request.paused };
    ctx.propose("deletions", operation).await?;
    let status = queries::cluster_status(ctx.proposer.catalog(), Consistency::Linearizable).await?;
    Ok(admin::PauseDeletionsResponse { since_ms: status.deletions_wait_since().map(|at| at.0) })
}
