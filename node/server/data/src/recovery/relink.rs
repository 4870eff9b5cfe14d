//! After a recovery, an object whose known copies are all on lost backends may have moved to a backend that survived.
//! This worker relinks such objects (points their metadata at the surviving copy) as `cluster reconcile` does, so that
//! they are readable before an operator has run that command.
//!
//! A cluster with other regions always gets this search, and reports it as a problem. Its load balancer would otherwise
//! return the clients while the metadata names copies that no longer exist.

use std::collections::BTreeSet;
use std::time::Duration;

use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::{BackendRow, BackendState};
use vaultaire_proto::{BackendId, Catalog, Consistency, GroupId, NodeId};
use vaultaire_runtime::health::code::Code;
use vaultaire_runtime::health::{CLUSTER, Problem};
use vaultaire_runtime::workers::WorkerContext;

use crate::decommission::sole_copies::SoleCopyScan;
use crate::recovery::RecoveryContext;
use crate::region_clients;
use crate::verify::Options;

pub const PAUSE: Duration = Duration::from_millis(500);

const PROBLEMS: &str = "relink";

/// The read limit without `--read-clouds`, for stores that keep no blob labels. It costs a fraction of a cent.
const CLOUD_READ_BYTES_MAX: u64 = 16 << 20;

#[derive(Debug, Default)]
pub struct Relinker {
    /// Each lost backend causes one search, because a search lists all backends.
    searched: BTreeSet<BackendId>,
    /// The backends that the last search has covered, each with its node, which changes when a machine rejoins.
    compared: BTreeSet<(BackendId, Option<NodeId>)>,
}

impl Relinker {
    pub async fn step(&mut self, ctx: &RecoveryContext, context: &WorkerContext) {
        if (context.leads)(GroupId::CONTROL)
            && let Err(error) = self.search(ctx, context).await
        {
            tracing::warn!(%error, "objects without a copy were not relinked; run `vaultaire cluster reconcile`");
        }

        // From here on, repair reports the missing copies.
        if !ctx.verify.targets.damaged.has_open_reports() {
            context.metrics.health.set(PROBLEMS, None);
        }
    }

    async fn search(
        &mut self,
        ctx: &RecoveryContext,
        context: &WorkerContext,
    ) -> Result<(), Error> {
        let catalog = ctx.proposer.catalog();
        if queries::cluster_status(catalog, Consistency::Stale).await?.unreconciled_since.is_none()
        {
            self.compared.clear();
            return Ok(());
        }

        let rows = queries::backends(catalog, Consistency::Stale).await?;
        let has_lost_copies = self.has_lost_copies(&ctx.proposer, &rows).await?;
        let awaits_comparison = self.awaits_comparison(catalog, &rows).await?;
        if !has_lost_copies && !awaits_comparison {
            return Ok(());
        }

        if awaits_comparison {
            let message = "the restored metadata is being compared with the backends";
            let problem = Problem::with_next_step(Code::CopiesInRepair, CLUSTER, message);
            context.metrics.health.set(PROBLEMS, Some(problem));
        }

        tracing::info!("searching the other backends for objects that have no copy left");
        ctx.backend_sync.catch_up(&ctx.proposer).await?;
        let options = Options { cloud_read_bytes: CLOUD_READ_BYTES_MAX, ..Options::default() };
        super::reconcile(ctx, options).await.map(drop)
    }

    /// Whether a backend that was lost since the last call had the only copy of a blob.
    async fn has_lost_copies(
        &mut self,
        proposer: &Proposer,
        rows: &[BackendRow],
    ) -> Result<bool, Error> {
        let lost = rows.iter().filter(|row| row.state == BackendState::Lost && row.settled);
        let lost: Vec<_> = lost.map(|row| row.id).collect();
        if lost.iter().all(|backend| self.searched.contains(backend)) {
            return Ok(false);
        }

        self.searched.extend(&lost);
        has_only_copies(proposer, &lost).await
    }

    /// Whether the cluster has other regions, and a backend has appeared since the last call.
    async fn awaits_comparison(
        &mut self,
        catalog: &dyn Catalog,
        rows: &[BackendRow],
    ) -> Result<bool, Error> {
        let backends = BTreeSet::from_iter(rows.iter().map(|row| (row.id, row.node)));
        if backends.is_subset(&self.compared) {
            return Ok(false);
        }

        let remotes = region_clients::all(catalog, Consistency::Stale).await?;
        self.compared = backends;
        Ok(remotes.iter().any(|remote| remote.foreign_region.is_none()))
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
