//! `vaultaire backend losses` as a stream of the admin API.

use tokio::sync::mpsc;
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::catalog::queries;
use vaultaire_cluster::error::Error;
use vaultaire_proto::{BackendId, Consistency, GroupId};

use crate::admin;
use crate::grpc::names;
use crate::grpc::streams::{self, Answers};
use crate::operator::context::AdminContext;
use crate::operator::only_copies::{SoleCopyScan, loss};

const FRESH: Consistency = Consistency::Linearizable;

/// How many losses wait for a slow caller before the scan waits too.
const LOSSES_MAX: usize = 64;

/// Streams every blob of a backend that has no copy elsewhere.
pub async fn list(
    ctx: &AdminContext,
    request: &admin::ListLossesRequest,
) -> Result<Answers<admin::Loss>, Error> {
    let rows = queries::backends(ctx.proposer.catalog(), FRESH).await?;
    let backend = names::backend(&request.name, &rows)?.id;
    let proposer = ctx.proposer.clone();
    Ok(streams::start(&ctx.stop, LOSSES_MAX, move |sender| async move {
        for shard in proposer.shards() {
            stream_shard(&proposer, shard, backend, &sender).await?;
        }
        Ok(())
    }))
}

async fn stream_shard(
    proposer: &Proposer,
    shard: GroupId,
    backend: BackendId,
    sender: &mpsc::Sender<Result<admin::Loss, Error>>,
) -> Result<(), Error> {
    let mut scan = SoleCopyScan::new(proposer, shard, backend).await?;
    while let Some(page) = scan.page().await? {
        for (row, _) in page {
            // A failed send means that the caller has left.
            if let Some(loss) = loss(proposer, row).await?
                && sender.send(Ok(loss)).await.is_err()
            {
                return Ok(());
            }
        }
    }
    Ok(())
}
