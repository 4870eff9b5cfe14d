//! A cluster whose nodes are far from each other, all the time.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};
use vaultaire_proto::{Catalog, Consistency, GroupId, NodeId, Operation, Query, Response};
use vaultaire_simulation::members::{Members, address};
use vaultaire_simulation::node::{Node, ProcessEnd};
use vaultaire_simulation::{self as simulation, audit, bootstrap};

use super::{calm, leads, open_epoch};

/// More than lies between Frankfurt and Sydney.
const ROUND_TRIP: Duration = Duration::from_millis(300);

/// Across an ocean. A heartbeat is under way for a small part of the time only.
const OCEAN: Duration = Duration::from_millis(80);

const SHARD: GroupId = GroupId(1);

/// Long enough for every lead to be handed to its preferred voter.
const LEADS_SETTLE: Duration = Duration::from_secs(40);

/// A start or a join that takes longer is stuck.
const PATIENCE: Duration = Duration::from_secs(60);

/// Writes and reads through a node, each within the time that a request has.
async fn assert_serves(node: &Node, request: u128) {
    let catalog = &node.ready().unwrap().catalog;
    let written = catalog.commit(open_epoch(SHARD, node.id, request)).await;
    assert!(matches!(written, Ok(Response::EpochOpened { .. })), "node {}: {written:?}", node.id);
    catalog.query(Query::Epochs { shard: SHARD }, Consistency::Linearizable).await.unwrap();
}

fn terms(node: &Node) -> Vec<u64> {
    node.ready().unwrap().groups.metrics().iter().map(|group| group.term).collect()
}

#[test]
fn far_nodes_start_serve_elect_and_join() {
    for seed in 1..=2 {
        simulation::runtime().block_on(async {
            let (world, nodes) = calm(seed).await;
            nodes.values().for_each(|node| node.end(ProcessEnd::Kill));
            world.network.change(|conditions| conditions.way = ROUND_TRIP / 2);
            nodes.values().for_each(|node| node.start(bootstrap::origin(node.id)));
            assert!(audit::converge(&world, &nodes).await.is_some(), "{:?}", world.failures());
            sleep(LEADS_SETTLE).await;

            let before = terms(&nodes[&NodeId(1)]);
            for (request, node) in (0..12).zip(nodes.values().cycle()) {
                assert_serves(node, request).await;
            }
            assert_eq!(terms(&nodes[&NodeId(1)]), before, "seed {seed}: a leader was deposed");

            let leader = nodes.values().find(|node| leads(node, SHARD)).unwrap();
            leader.end(ProcessEnd::Kill);
            assert_serves(nodes.values().find(|node| node.id != leader.id).unwrap(), 100).await;
            leader.start(bootstrap::origin(leader.id));

            let mut members = Members::of(&world, nodes, &world.dice.fork("members"));
            timeout(PATIENCE, members.join()).await.unwrap();
            audit::converge(&world, &members.nodes).await;
            assert!(world.failures().is_empty(), "seed {seed}: {:?}", world.failures());
        });
    }
}

#[test]
fn reads_in_the_clusters_region_take_one_round_trip() {
    simulation::runtime().block_on(async {
        let (world, nodes) = calm(4).await;
        world.network.change(|conditions| conditions.way = OCEAN / 2);
        let home = Arc::clone(&nodes[&NodeId(2)]);
        let catalog = &home.ready().unwrap().catalog;
        let register = Operation::RegisterNode {
            node: home.id,
            incarnation: u64::MAX,
            name: "node-2".to_owned(),
            address: address(home.id),
            zone: String::new(),
            region: catalog.cluster().region.clone(),
        };
        catalog.commit(bootstrap::command(GroupId::CONTROL, [1; 16], register)).await.unwrap();
        sleep(LEADS_SETTLE).await;
        let shards = (1..=bootstrap::SHARDS).map(|shard| Query::Epochs { shard: GroupId(shard) });
        for query in shards.chain([Query::Nodes]) {
            // A read that comes while a confirmation is under way waits for that one first.
            let mut times = Vec::new();
            for _ in 0..21 {
                let began = Instant::now();
                let read = || catalog.query(query.clone(), Consistency::Linearizable);
                // As the two calls of a gateway for one request come: one just after the other.
                let second = async {
                    for _ in 0..10 {
                        tokio::task::yield_now().await;
                    }
                    read().await
                };
                tokio::try_join!(read(), second).unwrap();
                times.push(began.elapsed());
                sleep(OCEAN).await;
            }
            times.sort();
            assert!(times[times.len() / 2] < OCEAN * 3 / 2, "{query:?} takes {times:?}");
        }
    });
}
