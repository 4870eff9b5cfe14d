//! One node goes on without the others, from its own rows or from a backup. The other machines join it
//! anew and bring their disks along, as the operators' manual says.

use std::time::Duration;

use tokio::time::sleep;

use super::{OBJECTS, Scene};
use crate::checker::{Violation, ViolationKind};
use crate::cluster::Cluster;
use crate::cluster::copies::COLD;
use crate::cluster::membership::JoinRole;
use crate::error::Error;

/// Long enough for the former copies of moved objects to be deleted, with the harness's settings.
const COLLECTED: Duration = Duration::from_secs(6);

/// Two nodes are told to go on alone. The one that starts second must refuse.
pub async fn recover(Scene { cluster, bucket, node }: Scene<'_>) -> Result<Vec<Violation>, Error> {
    let site = cluster.site.clone();
    bucket.put_all(0..OBJECTS).await?;
    // A survivor only has what it has received.
    site.wait_until_replicated().await?;
    let members = site.members().await?;
    kill_everything(cluster).await?;
    let rival = (node + 1) % site.storage_nodes;
    for survivor in [node, rival] {
        site.recover(survivor, &members).await?;
    }
    cluster.start_node(node, None).await?;
    match cluster.start_node_once(rival).await {
        Err(Error::Start { .. }) => {}
        Err(error) => return Err(error),
        Ok(()) => {
            let detail = format!("nodes {node} and {rival} both go on alone");
            return Ok(vec![Violation::new(ViolationKind::Server, "", detail)]);
        }
    }
    join_all_to(cluster, node).await?;
    site.end_reconciliation().await?;
    Ok(bucket.lost(0..OBJECTS, "acknowledged before a recovery").await)
}

/// Every data directory is lost. After the backup, objects have moved to another tier, and more were
/// written.
pub async fn restore(Scene { cluster, bucket, node }: Scene<'_>) -> Result<Vec<Violation>, Error> {
    let site = cluster.site.clone();
    bucket.put_all(0..OBJECTS).await?;
    let backup = site.back_up(&bucket.name).await?;
    site.run_cli_on_any(&["transition", &bucket.url(), "--prefix", "--to", COLD, "--wait"]).await?;
    bucket.put_all(OBJECTS..2 * OBJECTS).await?;
    sleep(COLLECTED).await;
    kill_everything(cluster).await?;
    site.remove_data(node)?;
    site.restore(node, &backup).await?;
    cluster.start_node(node, None).await?;
    join_all_to(cluster, node).await?;
    site.reconcile().await?;
    let mut violations = bucket.lost(0..OBJECTS, "moved after the backup").await;
    site.salvage(&bucket.url()).await?;
    site.end_reconciliation().await?;
    violations.extend(bucket.lost(OBJECTS..2 * OBJECTS, "written after the backup").await);
    Ok(violations)
}

async fn kill_everything(cluster: &mut Cluster) -> Result<(), Error> {
    cluster.stop_gateways().await.map_err(|why| Error::command("stopping a gateway", why))?;
    cluster.kill_all().await
}

async fn join_all_to(cluster: &mut Cluster, survivor: u32) -> Result<(), Error> {
    let site = cluster.site.clone();
    let voters = (0..site.storage_nodes).filter(|node| *node != survivor);
    let voters = voters.map(|node| (node, JoinRole::Voter));
    for (node, role) in voters.chain(site.gateways().map(|node| (node, JoinRole::Gateway))) {
        site.remove_data(node)?;
        cluster.add(node, role).await?;
    }
    site.wait_until_settled().await
}
