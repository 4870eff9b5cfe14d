//! A node with two disks in one tier loses one of them, and keeps running with the other.

use super::{OBJECTS, Scene};
use crate::checker::Violation;
use crate::error::Error;

/// The node must start without the disk, every object must be served and every write acknowledged, and
/// repair must restore all copies.
pub(super) async fn lose_disk(
    Scene { cluster, bucket, node }: Scene<'_>,
) -> Result<Vec<Violation>, Error> {
    let site = cluster.site.clone();
    let first = site.disk(node);
    let second = first.with_extension("second");
    let stopping = |why| Error::command(format!("stopping node {node}"), why);

    cluster.stop(node).await.map_err(stopping)?;
    site.list_disks(node, &[&second, &first])?;
    cluster.start_node(node, None).await?;
    bucket.put_all(0..OBJECTS).await?;

    // The first disk also has the copies that the clients wrote.
    cluster.kill(node).await.map_err(stopping)?;
    std::fs::remove_dir_all(&first).map_err(Error::file("remove", &first))?;
    cluster.start_node(node, None).await?;
    bucket.put_all(OBJECTS..2 * OBJECTS).await?;
    let mut violations = bucket.lost(0..2 * OBJECTS, "while a disk is missing").await;

    site.abandon_disk(&first).await?;
    site.wait_until_copied().await?;

    // Other faults expect the node's disk at its usual path.
    cluster.stop(node).await.map_err(stopping)?;
    if first.exists() {
        std::fs::remove_dir(&first).map_err(Error::file("remove", &first))?;
    }
    std::fs::rename(&second, &first).map_err(Error::file("rename", &second))?;
    site.list_disks(node, &[&first])?;
    cluster.start_node(node, None).await?;

    violations.extend(bucket.lost(0..2 * OBJECTS, "after the loss of a disk").await);
    Ok(violations)
}
