//! All nodes are lost, and the cluster is restored from a backup that is older than moves between tiers.
//! The former copies of the moved objects are deleted by then. Their bytes are in the other tier, where
//! no restored row looks for them. An operator reconciles, and every object whose bytes exist must be
//! readable then.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use vaultaire_proto::object::Blob;
use vaultaire_proto::row::BackendState;
use vaultaire_proto::{GroupId, NodeId, Operation, Response};

use super::Site;
use super::load::Load;
use super::succession::{proposer, reconcile, recover_quorum};
use crate::audit;
use crate::backup::Backup;
use crate::bootstrap::{BACKENDS, COLD, TIERS};
use crate::history::{History, Value};
use crate::node::{ProcessEnd, RunningNode};
use crate::run::Plan;
use crate::world::World;

/// Long enough for moves, and for the former copies to be deleted.
const MOVED_IN: Duration = Duration::from_secs(15);

/// How long a restored cluster may take to find all bytes.
const FOUND_IN: Duration = Duration::from_secs(120);

/// How many operators send objects to other tiers after the backup.
const MOVERS: u32 = 10;

const PAUSE: Duration = Duration::from_secs(5);

pub async fn strike(site: &mut Site) -> Option<Duration> {
    let world = Arc::clone(&site.world);
    let converged = audit::converge(&world, &site.nodes).await?;
    match restore(site).await {
        Ok(()) => Some(converged),
        Err(why) => {
            world.fail(why);
            None
        }
    }
}

async fn restore(site: &mut Site) -> Result<(), String> {
    let world = Arc::clone(&site.world);
    let dice = world.dice.fork("restore");
    let load = Load::begin(site, History::default());
    sleep(site.plan.chaos).await;
    // Nobody overwrites or deletes what moves from now on.
    let clients = load.end().await;
    register_backends(site).await?;
    let from = site.nodes.values().find_map(|node| node.ready()).ok_or("no node serves")?;
    let backup = Backup::take(&from, &dice).await.map_err(|error| error.to_string())?;
    drop(from);
    site.plan = Plan { clients: 0, operators: MOVERS, ..site.plan };
    let moves = Load::begin_anew(site, &clients.history);
    sleep(MOVED_IN).await;
    moves.end().await;

    site.nodes.values().for_each(|node| node.end(ProcessEnd::PowerFailure));
    world.go_back();
    let alone = dice.pick(&Vec::from_iter(site.nodes.values().cloned())).clone();
    alone.replace(backup.restore().map_err(|error| error.to_string())?);
    let ready = recover_quorum(&alone).await?;

    let contents =
        BTreeSet::from_iter(audit::contents(&world).await.into_iter().map(|(_, crc)| crc));
    let began = Instant::now();
    let mut missing = count_missing(&world, &ready, &contents).await?;
    site.count("a blob had moved after the backup", missing);
    while missing > 0 {
        reconcile(&alone, &ready).await?;
        if began.elapsed() >= FOUND_IN {
            return Err(format!(
                "{missing} blobs cannot be read, and their bytes are in another tier"
            ));
        }
        sleep(PAUSE).await;
        missing = count_missing(&world, &ready, &contents).await?;
    }
    Ok(())
}

/// Relinking reads the tier of each backend from the control group. Otherwise only shards know them here.
async fn register_backends(site: &Site) -> Result<(), String> {
    let serving = site.nodes.values().find_map(|node| Some(proposer(node, &*node.ready()?)));
    let proposer = serving.ok_or("no node serves")?;

    for (tier, backends) in TIERS.into_iter().zip([BACKENDS, COLD]) {
        for (node, backend) in (1..).zip(backends) {
            let put = Operation::PutBackend {
                name: tier.to_owned(),
                kind: "memory".to_owned(),
                state: BackendState::Active,
                node: Some(NodeId(node)),
            };
            match proposer.commit(GroupId::CONTROL, put).await {
                Ok(Response::Backend(row)) if row.id == backend => {}
                other => return Err(format!("backend {backend} is not registered: {other:?}")),
            }
        }
    }
    Ok(())
}

/// The size of an object that was put whole. The MD5s of parts are made up here, and prove nothing.
const WHOLE_BYTES: u64 = size_of::<Value>() as u64;

/// How many blobs have no copy where the rows say, although their bytes exist.
async fn count_missing(
    world: &World,
    ready: &RunningNode,
    contents: &BTreeSet<u64>,
) -> Result<u64, String> {
    let there = audit::listed(world).await;
    let is_missing = |blob: &&Blob| {
        let has_copy = audit::places(blob).iter().any(|place| there.contains(place));
        !has_copy && blob.size_bytes == WHOLE_BYTES && contents.contains(&blob.crc64nvme)
    };
    Ok(audit::blobs(ready).await?.iter().filter(is_missing).count() as u64)
}
