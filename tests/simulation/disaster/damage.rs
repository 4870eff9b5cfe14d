//! Disks change or lose stored bytes, until one good copy is left of many blobs. Only a read can tell.
//! Afterwards a disk dies, which must cost nothing, since the others have been made whole.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;
use vaultaire_data::verify::{Options, Verifier};
use vaultaire_proto::row::BackendState;
use vaultaire_proto::{GroupId, Operation};

use super::Site;
use super::load::Load;
use super::succession::proposer;
use crate::audit;
use crate::bootstrap::{BACKENDS, COLD, SHARDS};
use crate::client::Clients;
use crate::history::History;
use crate::members::Members;
use crate::node::{Node, Nodes};
use crate::world::World;

/// The pause between two checks of all bytes.
const VERIFIED_EVERY: Duration = Duration::from_secs(20);

pub async fn strike(site: &mut Site) -> Option<Duration> {
    let world = Arc::clone(&site.world);
    audit::converge(&world, &site.nodes).await?;

    // Copies that are bad from the start meet repairs, moves and surplus copies.
    world.rot.set(true);
    let load = Load::begin(site, History::default());
    sleep(site.plan.chaos).await;
    world.rot.set(false);
    let clients = load.end().await;
    heal(&world, &site.nodes, &clients).await?;

    let ready = site.nodes.values().find_map(|node| node.ready())?;
    match audit::blobs(&ready).await {
        Ok(blobs) => {
            for blob in blobs {
                world.rot.spoil(&world.registry, &blob.copies).await;
            }
        }
        Err(why) => world.fail(why),
    }
    site.count("a copy was damaged or deleted", world.rot.copies());
    heal(&world, &site.nodes, &clients).await?;

    lose_a_disk(&world, &site.nodes).await;
    site.count("a disk died", 1);
    audit::check_all(&world, &site.nodes, &clients).await
}

/// Runs all checks, while an operator has all bytes verified again and again. Returns none if anything
/// is not as it should be.
async fn heal(world: &Arc<World>, nodes: &Nodes, clients: &Clients) -> Option<Duration> {
    let node = world.dice.fork("verify").pick(&Vec::from_iter(nodes.values().cloned())).clone();
    let _verifying = AbortOnDropHandle::new(tokio::spawn(verify(node)));
    let converged = audit::check_all(world, nodes, clients).await;
    converged.filter(|_| !world.has_failed())
}

/// Does what `vaultaire verify` does. What it finds is for the repair worker.
async fn verify(node: Arc<Node>) {
    loop {
        if let Some(ready) = node.ready() {
            let options = Options { checksums: true, ..Options::default() };
            let (events, mut ignored) = mpsc::channel(1);
            let targets = Arc::clone(&ready.gateway.targets);
            let (proposer, registry) = (proposer(&node, &ready), node.registry());
            let verifier = Verifier::new(proposer, registry, targets, options, events);
            let ignores = async { while ignored.recv().await.is_some() {} };
            // One that fails is repeated.
            let _ = tokio::join!(verifier.run(), ignores);
        }
        sleep(VERIFIED_EVERY).await;
    }
}

/// Ends a disk with all that it has, and says so to the cluster, like `vaultaire backend remove --lost`.
async fn lose_a_disk(world: &Arc<World>, nodes: &Nodes) {
    let dice = world.dice.fork("disk");
    let all: Vec<_> = BACKENDS.into_iter().chain(COLD).collect();
    let lost = *dice.pick(&all);
    world.trace.add(format_args!("disk {lost} dies"));
    let there = audit::listed(world).await;
    let backend = world.registry.get(lost).expect("it was never lost");
    for (_, key) in there.iter().filter(|(backend, _)| *backend == lost) {
        backend.delete(key).await.expect("the backends of disasters do not fail");
    }
    let generation = world.drain(Some(lost));
    let mut members = Members::of(world, nodes.clone(), &dice);
    for shard in (1..=SHARDS).map(GroupId) {
        let state = BackendState::Lost;
        let configure = Operation::ConfigureBackend { backend: lost, generation, state };
        members.commit(shard, configure).await;
    }
}
