//! Of three nodes one is lost, and each of the two others is told to go on alone. They share their
//! backends. Only one of them may go on: each would refer to objects that the other does not know, and
//! lets go.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use vaultaire_cluster::exclusion::SUPERSEDED;
use vaultaire_proto::NodeId;

use super::Site;
use super::load::Load;
use super::succession::{end_reconciliation, recover_quorum, wanted};
use crate::audit;
use crate::history::History;
use crate::node::{Node, Nodes, ProcessEnd, RunningNode};

/// How long it may take to read all objects.
const READ_MAX: Duration = Duration::from_secs(60);

/// Longer than it takes to close all write epochs and to sweep them for the last time.
const SWEPT_IN: Duration = Duration::from_secs(60);

pub async fn strike(site: &mut Site) -> Option<Duration> {
    let world = Arc::clone(&site.world);
    let converged = audit::converge(&world, &site.nodes).await?;
    let load = Load::begin(site, History::default());
    sleep(site.plan.chaos).await;
    load.end().await;
    // A survivor that lags would still have objects that were deleted, and whose bytes are gone.
    audit::converge(&world, &site.nodes).await?;
    match go_apart(site).await {
        Ok(()) => Some(converged),
        Err(why) => {
            world.fail(why);
            None
        }
    }
}

async fn go_apart(site: &mut Site) -> Result<(), String> {
    let (world, all) = (Arc::clone(&site.world), site.nodes.clone());
    all.values().for_each(|node| node.end(ProcessEnd::PowerFailure));
    let lost = NodeId(world.dice.fork("lost").between(1, all.len() as u64));
    let pair: Vec<&Arc<Node>> = all.values().filter(|node| node.id != lost).collect();
    let cut = [(pair[0].id, pair[1].id), (pair[1].id, pair[0].id)].into();
    world.network.change(|conditions| conditions.cut = cut);
    world.divide();
    let mut survivors: Vec<(&Arc<Node>, Arc<RunningNode>)> = Vec::new();
    for node in pair {
        node.excuse(Some(SUPERSEDED));
        match recover_quorum(node).await {
            Ok(ready) => survivors.push((node, ready)),
            // The other one has gone on before it.
            Err(_) if !node.is_running() => {}
            Err(why) => return Err(why),
        }
    }
    site.count("a node goes on alone", survivors.len() as u64);

    // Each serves clients of its own.
    let (former, mut loads) = (Arc::clone(&site.clients[0]), Vec::new());
    for (node, _) in &survivors {
        let found = former.find_all(node, READ_MAX).await.ok_or("an object cannot be read")?;
        site.nodes = Nodes::from([(node.id, Arc::clone(node))]);
        loads.push(Load::begin(site, History::after(&former.history, &found)));
    }
    sleep(site.plan.chaos).await;
    for load in loads {
        load.end().await;
    }
    let before = audit::listed(&world).await;
    for (node, ready) in &survivors {
        end_reconciliation(node, ready).await?;
    }
    sleep(SWEPT_IN).await;
    let after = audit::listed(&world).await;
    for (node, ready) in &survivors {
        // What one of them had lost before is not the matter here.
        let wanted = &wanted(ready).await? & &before;
        let deleted = &wanted - &after;
        if !deleted.is_empty() {
            let (gone, of) = (deleted.len(), wanted.len());
            return Err(format!(
                "{gone} of {of} copies that node {} refers to are deleted",
                node.id
            ));
        }
    }
    Ok(())
}
