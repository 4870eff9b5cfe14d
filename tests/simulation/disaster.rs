//! Disasters: what happens to whole machines and to stored data, while `faults` is about processes,
//! links and disks that break. Each begins in a cluster under load, and everything else works. It ends
//! with the checks of every run, so the cluster has to be whole again by itself.

pub mod damage;
pub mod clocks;
pub mod load;
pub mod restore;
pub mod rewind;
pub mod rot;
pub mod snapshots;
pub mod succession;
pub mod survivors;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use clap::ValueEnum;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use vaultaire_cluster::exclusion::AHEAD;
use vaultaire_proto::{NodeId, steps};

use super::audit::{self, Place};
use super::bootstrap::{InitialCluster, origin};
use super::client::Clients;
use super::dice::Dice;
use super::faults::Counts;
use super::node::{Node, NodeData, Nodes, ProcessEnd};
use super::run::{Outcome, Plan, count_steps, judge};
use super::world::{Backends, World};

/// Long enough to put data back. No message is in flight afterwards.
const ROLLBACK_IN: Duration = Duration::from_secs(10);

/// How far apart the machines start.
const STARTS_MS_MAX: u64 = 4000;

/// How long it may take until every node serves or has stopped.
const SETTLED_MAX: Duration = Duration::from_secs(120);

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The longest that a disaster and all checks after it may take.
const LASTS_MAX: Duration = Duration::from_secs(1800);

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Disaster {
    /// All nodes are rolled back from copies of their data, each of another moment.
    Snapshots,
    /// All nodes are rolled back to one moment, and the objects are not.
    Rewind,
    /// Disks damage or lose copies until one of each blob is good, and then one disk dies.
    Damage,
    /// All nodes boot with clocks that are more than a year ahead.
    Clocks,
    /// Two of three nodes are told to go on alone, and share their backends.
    Survivors,
    /// The cluster is restored from a backup that is older than moves between tiers.
    Restore,
}

/// A cluster that is hit.
pub struct Site {
    pub world: Arc<World>,
    pub nodes: Nodes,
    pub plan: Plan,
    /// All clients that there were, in this order.
    pub clients: Vec<Arc<Clients>>,
    /// What was at stake. If nothing was, the runs show nothing.
    pub counts: Counts,
}

impl Site {
    pub fn count(&mut self, what: &'static str, times: u64) {
        *self.counts.entry(what).or_default() += times;
    }

    /// Ends all nodes, and starts them from former copies of their data. Returns what the backends have.
    async fn rollback(&self, copies: BTreeMap<NodeId, NodeData>, dice: &Dice) -> BTreeSet<Place> {
        self.nodes.values().for_each(|node| node.end(ProcessEnd::PowerFailure));
        sleep(ROLLBACK_IN).await;
        self.world.go_back();
        let there = audit::listed(&self.world).await;
        for (id, copy) in copies {
            let node = &self.nodes[&id];
            node.excuse(Some(AHEAD));
            node.replace(copy);
            sleep(dice.ms(0, STARTS_MS_MAX)).await;
            node.start(origin(id));
        }
        there
    }

    /// Waits until every node serves or has stopped, and returns those that have stopped. Returns none
    /// after a failure, such as a node that does neither.
    async fn settle(&self) -> Option<Vec<NodeId>> {
        let began = Instant::now();
        while began.elapsed() < SETTLED_MAX {
            if self.world.has_failed() {
                return None;
            }
            let (running, stopped): (Vec<_>, Vec<_>) =
                self.nodes.values().partition(|node| node.is_running());
            if running.iter().all(|node| node.ready().is_some()) {
                return Some(stopped.iter().map(|node| node.id).collect());
            }
            sleep(POLL_INTERVAL).await;
        }
        self.world.fail("a node that was started again neither serves nor stops".to_owned());
        None
    }
}

pub async fn simulate(
    disaster: Disaster,
    seed: u64,
    plan: Plan,
    initial_cluster: &InitialCluster,
) -> Outcome {
    let world = World::new(seed, plan.keep, Backends::Work);
    let node =
        |(id, has): (&NodeId, &NodeData)| (*id, Node::new(Arc::clone(&world), *id, has.clone()));
    let nodes: Nodes = initial_cluster.iter().map(node).collect();
    nodes.values().for_each(|node| node.start(origin(node.id)));
    let mut watching = JoinSet::new();
    watching.spawn(audit::watch_positions(Arc::clone(&world)));
    let reached = count_steps();
    let mut site =
        Site { world: Arc::clone(&world), nodes, plan, clients: Vec::new(), counts: Counts::new() };
    let struck = timeout(LASTS_MAX, async {
        match disaster {
            Disaster::Snapshots => snapshots::strike(&mut site).await,
            Disaster::Rewind => rewind::strike(&mut site).await,
            Disaster::Damage => damage::strike(&mut site).await,
            Disaster::Clocks => clocks::strike(&mut site).await,
            Disaster::Survivors => survivors::strike(&mut site).await,
            Disaster::Restore => restore::strike(&mut site).await,
        }
    });
    let converged = struck.await.unwrap_or_else(|_| {
        world.fail(format!("the cluster is not whole again after {LASTS_MAX:?}"));
        None
    });
    steps::listen(None);
    let Site { clients, counts, .. } = site;
    Outcome { converged, faults: counts, steps: reached.take(), ..judge(seed, &world, &clients) }
}
