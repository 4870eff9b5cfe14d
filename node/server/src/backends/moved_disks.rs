//! Disks that were moved to another machine. After a cluster was recovered or restored, machines join
//! it anew, and keep what their disks hold: each disk knows which backend it is.

use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::peer::command_level::CommandLevelCheck;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::{BackendRow, NodePhase};
use vaultaire_proto::{Consistency, GroupId, NodeId, Operation, Response};
use vaultaire_storage::backends::disk::identity;
use vaultaire_storage::config::BackendConfig;

use crate::config::settings::NamedBackend;

/// Gives this node the backend that a configured folder holds, if its former node was removed.
pub async fn take(
    proposer: &Proposer,
    support: &CommandLevelCheck,
    node: NodeId,
    named: &NamedBackend,
    rows: &[BackendRow],
) -> Result<Option<BackendRow>, Error> {
    let BackendConfig::Disk(disk) = &named.config else { return Ok(None) };
    let cluster = proposer.catalog().cluster().cluster.to_string();
    // Without knowing whose folder it is, the node must not take it for a new one.
    let found = identity::found_at(&disk.path)
        .map_err(|source| Error::file("read the identity of", &disk.path, source))?;
    let Some(found) = found.filter(|found| found.cluster() == cluster) else { return Ok(None) };
    let Some(row) = rows.iter().find(|row| row.id == found.backend()) else {
        let why = "is the folder of a backend that this cluster does not know: it is newer than the backup that the cluster was \
                   restored from. Choose an empty folder, and keep this one until nobody misses anything";
        return Err(Error::setting(format!("backends.{}.path", named.name), why));
    };
    if row.state.is_gone() {
        return Ok(None);
    }
    let nodes = queries::nodes(proposer.catalog(), Consistency::Linearizable).await?;
    let was_removed =
        |of: NodeId| nodes.iter().any(|node| node.id == of && node.phase == NodePhase::Removed);
    let Some(former) = row.node.filter(|former| was_removed(*former)) else { return Ok(None) };
    if row.name != named.name {
        let why = format!(
            "is the folder of the backend {} that node {former} had: call it [backends.{}]",
            row.name, row.name
        );
        return Err(Error::setting(format!("backends.{}.path", named.name), why));
    }
    let moved = Operation::MoveBackend { backend: row.id, node };
    support.ensure(&moved).await?;
    let subject = format!("backend {}", row.name);
    match proposer.commit_accepted(&subject, GroupId::CONTROL, moved).await? {
        Response::Backend(row) => {
            tracing::info!(backend = row.name, %former, "this node takes a disk over with all that it holds");
            Ok(Some(row))
        }
        _ => Err(Error::UnexpectedAnswer { question: "move backend" }),
    }
}
