//! After a recovery, an object whose known copies are all on lost backends may have moved to a backend that survived.
//! This worker relinks such objects (points their metadata at the surviving copy) as `cluster reconcile` does, so that
//! they are readable before an operator has run that command.

use std::collections::BTreeSet;
use std::time::Duration;

use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::BackendState;
use vaultaire_proto::{BackendId, Consistency, GroupId};
use vaultaire_runtime::workers::WorkerContext;

use crate::decommission::sole_copies::SoleCopyScan;
use crate::recovery::RecoveryContext;
use crate::verify::Options;

pub const PAUSE: Duration = Duration::from_millis(500);

/// The read limit without `--read-clouds`, for stores that keep no blob labels. It costs a fraction of a cent.
const CLOUD_READ_BYTES_MAX: u64 = 16 << 20;

#[derive(Debug, Default)]
pub struct Relinker {
    /// Each lost backend causes one search, because a search lists all backends.
    searched: BTreeSet<BackendId>,
}

impl Relinker {
    pub async fn step(&mut self, ctx: &RecoveryContext, context: &WorkerContext) {
        if (context.leads)(GroupId::CONTROL)
            && let Err(error) = self.search(ctx).await
        {
            tracing::warn!(%error, "objects on lost backends were not relinked; run `vaultaire cluster reconcile`");
        }
    }

    async fn search(&mut self, ctx: &RecoveryContext) -> Result<(), Error> {
        let catalog = ctx.proposer.catalog();
        if queries::cluster_status(catalog, Consistency::Stale).await?.unreconciled_since.is_none()
        {
            return Ok(());
        }

        let rows = queries::backends(catalog, Consistency::Stale).await?;
        let lost = rows.iter().filter(|row| row.state == BackendState::Lost && row.settled);
        let lost: Vec<_> = lost.map(|row| row.id).collect();
        if lost.iter().all(|backend| self.searched.contains(backend)) {
            return Ok(());
        }
        self.searched.extend(&lost);

        if !has_only_copies(&ctx.proposer, &lost).await? {
            return Ok(());
        }

        tracing::info!("searching the other backends for objects that have no copy left");
        ctx.backend_sync.catch_up(&ctx.proposer).await?;
        let options = Options { cloud_read_bytes: CLOUD_READ_BYTES_MAX, ..Options::default() };
        super::reconcile(ctx, options).await.map(drop)
    }
}

async fn has_only_copies(proposer: &Proposer, lost: &[BackendId]) -> Result<bool, Error> {
    for backend in lost {
        for shard in proposer.shards() {
            let mut scan = SoleCopyScan::new(proposer, shard, *backend).await?;

            while let Some(page) = scan.page().await? {
                if !page.is_empty() {
                    return Ok(true);
                }
            }
        }
    }
    Ok(false)
}
