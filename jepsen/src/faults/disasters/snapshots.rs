//! The data directories of all nodes are rolled back from older copies, as from snapshots of their
//! machines. The disks with objects stay as they are.

use std::ops::Range;
use std::time::Duration;

use rustix::process::Signal;
use tokio::time::sleep;

use super::{OBJECTS, Scene};
use crate::checker::{Violation, ViolationKind};
use crate::cluster::Cluster;
use crate::cluster::site::Site;
use crate::error::Error;
use crate::faults::side_bucket::SideBucket;
use crate::files;

/// How long a node with an older copy runs before it is asked whether it noticed.
const NOTICED: Duration = Duration::from_secs(5);

/// Part of what a node logs when it has applied what the others do not know.
const AHEAD_MESSAGE: &str = "that only this node has";

/// The server notes on its disks every ten seconds how far it is.
const NOTED: Duration = Duration::from_secs(12);

/// Long enough for a sweep of what no row knows, with the harness's settings.
const SWEPT: Duration = Duration::from_secs(10);

/// Enough more objects that every node writes to every shard.
const LATER: Range<usize> = 1000..1200;

/// Each copy is of another moment, and objects are written in between. A node that has more than the
/// others agree on must say so and stop, and a new one takes its place.
pub async fn rollback(Scene { cluster, bucket, .. }: Scene<'_>) -> Result<Vec<Violation>, Error> {
    let site = cluster.site.clone();
    for (node, first) in (0..site.storage_nodes).zip((0..).step_by(OBJECTS)) {
        bucket.put_all(first..first + OBJECTS).await?;
        copy_data(cluster, node..node + 1).await?;
    }
    put_copies_back(cluster).await?;
    // The newest copy knows more than the others can agree on without it.
    let newest = site.storage_nodes - 1;
    let said_before = site.count_logged(newest, AHEAD_MESSAGE)?;
    cluster.start_several(0..newest, None).await?;
    match cluster.start_node_once(newest).await {
        Ok(()) => sleep(NOTICED).await,
        Err(Error::Start { .. }) => {}
        Err(error) => return Err(error),
    }

    let has_said_so = site.count_logged(newest, AHEAD_MESSAGE)? > said_before;
    if has_said_so && let Some(server) = cluster.server(newest) {
        server.wait_for_exit().await;
    }
    if cluster.is_running(newest) || !has_said_so {
        let detail = format!("node {newest} is ahead of the others, and did not end and say so");
        return Ok(vec![Violation::new(ViolationKind::Server, "", detail)]);
    }
    cluster.rejoin(newest).await?;
    cluster.start_node(newest, None).await?;
    site.wait_until_settled().await?;
    site.wait_until_copied().await?;
    end_reconciliation(&site, &bucket).await?;
    Ok(bucket.lost(0..OBJECTS, "acknowledged before the first snapshot").await)
}

/// All copies are of one moment, so no node is ahead. What was acknowledged later has no rows, and must
/// stay on the disks until an operator has taken it back.
pub async fn rewind(Scene { cluster, bucket, .. }: Scene<'_>) -> Result<Vec<Violation>, Error> {
    let site = cluster.site.clone();
    copy_data(cluster, 0..site.storage_nodes).await?;
    bucket.put_all(0..OBJECTS).await?;
    sleep(NOTED).await;
    put_copies_back(cluster).await?;
    cluster.start_all(None).await?;
    sleep(SWEPT).await;
    site.salvage(&bucket.url()).await?;
    end_reconciliation(&site, &bucket).await?;
    Ok(bucket.lost(0..OBJECTS, "acknowledged after the snapshots, and taken back").await)
}

/// Gateways have run all the time, and leave one more blob in each epoch that the rows have forgotten. The
/// sweeps of a real cluster go on for a week and find those; here they end within seconds.
async fn end_reconciliation(site: &Site, bucket: &SideBucket) -> Result<(), Error> {
    bucket.put_all(LATER).await?;
    site.end_reconciliation().await
}

/// Copies the data directories of these nodes while all of them are suspended.
async fn copy_data(cluster: &Cluster, nodes: Range<u32>) -> Result<(), Error> {
    cluster.signal_all(nodes.clone(), Signal::STOP)?;
    for data in nodes.clone().map(|node| cluster.site.data(node)) {
        let copy = move || files::copy(&data, &data.with_extension("copy"));
        tokio::task::spawn_blocking(copy).await??;
    }
    cluster.signal_all(nodes, Signal::CONT)
}

async fn put_copies_back(cluster: &mut Cluster) -> Result<(), Error> {
    cluster.kill_all().await?;
    for node in 0..cluster.site.storage_nodes {
        cluster.site.remove_data(node)?;
        let data = cluster.site.data(node);
        let copy = data.with_extension("copy");
        std::fs::rename(&copy, &data).map_err(Error::file("put back", &copy))?;
    }
    Ok(())
}
