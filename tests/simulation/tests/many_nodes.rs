//! Three voters and many non-voting members, which all serve clients while a voter fails.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use vaultaire_proto::NodeId;
use vaultaire_proto::row::NodeRole;
use vaultaire_simulation::client::Clients;
use vaultaire_simulation::members::Members;
use vaultaire_simulation::node::{Node, Nodes, ProcessEnd};
use vaultaire_simulation::trace::TraceMode;
use vaultaire_simulation::world::{Backends, World};
use vaultaire_simulation::{audit, bootstrap};

/// Sets the number of nodes. A hundred take several minutes.
const NODES_VARIABLE: &str = "VAULTAIRE_SIMULATED_NODES";
const NODES: usize = 10;

const RECOVERY_MAX: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const CLIENTS: u64 = 5;
const PHASE: Duration = Duration::from_secs(3);

async fn grow(world: &Arc<World>, count: usize) -> Nodes {
    let mut nodes = Nodes::new();
    for (id, data) in bootstrap::initial_cluster(None).unwrap().iter() {
        let node = Node::new(Arc::clone(world), *id, data.clone());
        node.start(bootstrap::origin(*id));
        nodes.insert(*id, node);
    }

    let mut members = Members::of(world, nodes, &world.dice.fork("members"));
    while members.nodes.len() < count {
        members.join_as(NodeRole::Learner).await;
    }
    members.nodes
}

async fn serve_through_a_crash(count: usize) {
    let world = World::new(1, TraceMode::Sum, Backends::Work);
    let nodes = grow(&world, count).await;

    let clients = Clients::new(Arc::clone(&world), nodes.clone(), 0);
    let mut working = JoinSet::new();
    for client in 1..=CLIENTS {
        working.spawn(Arc::clone(&clients).run(client, world.dice.fork("client")));
    }
    sleep(PHASE).await;

    let voter = &nodes[&NodeId(1)];
    voter.end(ProcessEnd::PowerFailure);
    sleep(PHASE).await;
    voter.start(bootstrap::origin(voter.id));
    let deadline = Instant::now() + RECOVERY_MAX;
    while voter.ready().is_none() {
        assert!(Instant::now() < deadline, "the voter has not started: {:?}", world.failures());
        sleep(POLL_INTERVAL).await;
    }
    sleep(PHASE).await;
    clients.abandon(&mut working).await;

    for node in nodes.values() {
        for replica in node
            .ready()
            .unwrap_or_else(|| panic!("node {}: {:?}", node.id, world.failures()))
            .groups
            .replicas()
        {
            // Leadership returns to the restarted voter meanwhile.
            while let Err(error) = replica.barrier.pass().await {
                assert!(Instant::now() < deadline, "node {}: {error}", node.id);
                sleep(POLL_INTERVAL).await;
            }
        }
    }

    // The world compares the rows of all nodes at each position of the log.
    audit::check_rows(&world, &nodes);
    assert_eq!(audit::check_histories(&world, &clients), 0, "undecided histories");
    assert_eq!(world.failures(), Vec::<String>::new());

    let events = clients.history.events().into_values().flatten();
    let answered = events.filter(|event| event.ended.is_some()).count();
    assert!(answered >= 100, "only {answered} requests were answered");
}

#[test]
fn many_nodes_stay_linearizable() {
    let count = std::env::var(NODES_VARIABLE).map_or(NODES, |text| text.parse().unwrap());
    vaultaire_simulation::runtime().block_on(serve_through_a_crash(count));
}
