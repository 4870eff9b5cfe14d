//! Checks that the clouds stay reachable when a node is removed. Only the configuration of a node has the endpoint and
//! the credentials of a cloud, and nodes without that section use the cloud through a node that has it.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use vaultaire_cluster::catalog::bulk::BulkReader;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::{BackendRow, NodePhase, NodeRole, NodeRow};
use vaultaire_proto::{Consistency, NodeId};

use crate::backends::sync;
use crate::backup::stored;
use crate::decommission::retirement::DiskRemoval;
use crate::members::MembersContext;
use crate::members::node_reports::ask_one;

const FRESH: Consistency = Consistency::Linearizable;

/// A node registers another node's new cloud in its next synchronization of backends.
const REGISTRATION_WAIT_MAX: Duration = sync::PAUSE.saturating_mul(4);
const REGISTRATION_POLL: Duration = Duration::from_millis(100);

/// Fails if a cloud that holds anything works for none of the remaining nodes.
pub async fn ensure_reachable_without(
    ctx: &MembersContext,
    node: NodeId,
    removal: DiskRemoval,
) -> Result<(), Error> {
    let catalog = ctx.proposer.catalog();
    let mut clouds = queries::backends(catalog, FRESH).await?;
    clouds.retain(|row| row.node.is_none() && !row.state.is_gone());

    let mut nodes = queries::nodes(catalog, FRESH).await?;
    nodes.retain(serves_others);
    if clouds.is_empty() || nodes.iter().all(|row| row.id != node) {
        return Ok(());
    }

    let remaining = nodes.iter().filter(|row| row.id != node);
    let used = join_all(remaining.map(|row| used_by(ctx, row.id))).await;
    clouds.retain(|row| used.iter().all(|ids| !ids.contains(&row.id.0)));

    // The removal of a dead node makes nothing unreachable, and health reports the objects that already are.
    if matches!(removal, DiskRemoval::Lost { .. }) && !clouds.is_empty() {
        let own = used_by(ctx, node).await;
        clouds.retain(|row| own.contains(&row.id.0));
    }

    for row in &clouds {
        let Some(content) = content_of(ctx, row).await? else { continue };

        return Err(Error::Unmet(format!(
            "backend {name} {content}, and no running node other than node {node} is known to reach \
             it: add a working section [backends.{name}] to another node and restart that, or drain \
             and remove the backend first; if node {node} is permanently lost, stop it and use --lost",
            name = row.name
        )));
    }
    Ok(())
}

/// Nodes do not reach a cloud through a gateway.
fn serves_others(row: &NodeRow) -> bool {
    row.role != NodeRole::Gateway && !matches!(row.phase, NodePhase::Leaving | NodePhase::Removed)
}

/// The backends that are known to work for a node without the help of another.
async fn used_by(ctx: &MembersContext, node: NodeId) -> BTreeSet<u32> {
    ask_one(ctx, node).await.into_iter().flat_map(|report| report.own_backends).collect()
}

/// Describes why a cloud is still needed. `None`: it is empty.
async fn content_of(ctx: &MembersContext, row: &BackendRow) -> Result<Option<String>, Error> {
    let catalog = ctx.proposer.catalog();
    let (blobs, _) = queries::live_data_of(catalog, FRESH, row.id).await?;
    if blobs > 0 {
        return Ok(Some(format!("holds {blobs} blob(s)")));
    }

    for shard in ctx.proposer.shards() {
        let reader = BulkReader { proposer: &ctx.proposer, shard, consistency: FRESH };
        if reader.last_garbage_time(row.id).await?.is_some() {
            return Ok(Some("holds deleted or moved data".to_owned()));
        }
    }

    wait_until_registered(ctx, row).await;
    let backups = async {
        let backend = ctx.decommission.registry.get(row.id)?;
        stored::stored(&backend, catalog.cluster().cluster).await
    };
    Ok(match backups.await {
        Ok(backups) if backups.is_empty() => None,
        Ok(backups) => Some(format!("holds {} backup(s)", backups.len())),
        Err(error) => Some(format!("may hold backups ({error})")),
    })
}

/// If the time runs out, the caller's use of the backend fails, and the removal is refused.
async fn wait_until_registered(ctx: &MembersContext, row: &BackendRow) {
    let registered = async {
        while ctx.decommission.registry.get(row.id).is_err() {
            tokio::time::sleep(REGISTRATION_POLL).await;
        }
    };
    let _ = tokio::time::timeout(REGISTRATION_WAIT_MAX, registered).await;
}
