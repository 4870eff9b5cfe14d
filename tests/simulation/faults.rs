//! Random faults: links are cut, slow or lossy, processes are killed, the power fails at one node
//! or all of them, disks fail or lose power during a write, clocks are changed, logs are shortened,
//! and leaders change. Nothing keeps a quorum alive.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::journal::disk::simulated::Faults;
use vaultaire_cluster::raft::purge;
use vaultaire_cluster::raft::replica::Replica;
use vaultaire_proto::row::BackendState;
use vaultaire_proto::{Catalog, GroupId, NodeId, Operation, Response};

use super::dice::Dice;
use super::network::LinkConditions;
use super::node::{Node, Nodes, ProcessEnd};
use super::world::{FaultProfile, World};
use super::{bootstrap, votes};

/// How often to check whether a node must be restarted.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How long clients continue after the planned crash.
const AFTERMATH: Duration = Duration::from_secs(2);

/// The most bytes that a full disk still accepts: less than a segment of the log, or slightly more.
const FREE_BYTES_MAX: u64 = 200 << 10;

/// The pause between two attempts to configure a backend in a shard.
const CONFIGURED_AFTER: Duration = Duration::from_millis(200);

/// How often each kind of fault occurred.
pub type Counts = BTreeMap<&'static str, u64>;

/// Restarts a node whenever it is down: after a pause, and at once when the faults are over.
pub async fn keep(node: Arc<Node>, dice: Dice, calm: CancellationToken) {
    loop {
        if !node.is_running() {
            let pause = dice.ms(20, 5000);
            tokio::select! {
                biased;
                () = calm.cancelled() => {}
                () = sleep(pause) => {}
            }
            node.start(bootstrap::origin(node.id));
        }
        sleep(POLL_INTERVAL).await;
    }
}

pub struct Chaos {
    pub world: Arc<World>,
    pub nodes: Nodes,
    pub dice: Dice,
    pub counts: Counts,
}

impl Chaos {
    /// Injects faults for this time. Ends early after a violation, or shortly after `enough`
    /// returns true.
    pub async fn inject(&mut self, lasts: Duration, enough: &dyn Fn() -> bool) {
        let ends = Instant::now() + lasts;
        loop {
            let pause = self.dice.ms(20, 1800);
            if Instant::now() + pause >= ends {
                break;
            }
            sleep(pause).await;
            if self.world.has_failed() {
                return;
            }
            if enough() {
                return sleep(AFTERMATH).await;
            }
            let what = self.fault();
            *self.counts.entry(what).or_default() += 1;
        }
        tokio::time::sleep_until(ends).await;
    }

    /// Ends all faults. Stopped nodes are restarted by [`keep`].
    pub fn heal(&self) {
        self.world.trace.add(format_args!("heal"));
        self.world.network.change(|conditions| *conditions = LinkConditions::normal());
        self.world.network.watch_votes(None);
        for node in self.nodes.values() {
            node.disarm();
            node.wall.set_skew(0);
        }
    }

    fn node(&self) -> Arc<Node> {
        let nodes: Vec<Arc<Node>> = self.nodes.values().cloned().collect();
        Arc::clone(self.dice.pick(&nodes))
    }

    fn fault(&self) -> &'static str {
        let what = match self.dice.below(100) {
            0..10 => self.isolate(),
            10..18 => self.cut_one_way(),
            18..38 => self.repair(),
            38..44 => self.slow(),
            44..50 => self.lossy(),
            50..60 => self.end(ProcessEnd::Kill),
            60..68 => self.end(ProcessEnd::PowerFailure),
            68..72 => self.blackout(),
            72..80 => self.break_disk(),
            80..85 => self.set_clock(),
            85..91 => self.shorten(),
            91..94 => self.transfer_leadership(),
            94..96 => self.drain(),
            96..98 => self.change_votes(),
            _ => self.darken_voters(),
        };
        self.world.trace.add(format_args!("fault {what}"));
        what
    }

    fn isolate(&self) -> &'static str {
        let alone = self.node().id;
        let others: Vec<NodeId> = self.nodes.keys().copied().filter(|id| *id != alone).collect();
        self.world.network.change(|conditions| {
            for other in others {
                conditions.cut.extend([(alone, other), (other, alone)]);
            }
        });
        "a node is cut off"
    }

    fn cut_one_way(&self) -> &'static str {
        let (from, to) = (self.node().id, self.node().id);
        self.world.network.change(|conditions| _ = conditions.cut.insert((from, to)));
        "a way is cut in one direction"
    }

    fn repair(&self) -> &'static str {
        self.world.network.change(|conditions| *conditions = LinkConditions::normal());
        "the network is mended"
    }

    fn slow(&self) -> &'static str {
        let most = self.dice.between(20, 400);
        self.world.network.change(|conditions| conditions.takes_ms = (1, most));
        "the network is slow"
    }

    fn lossy(&self) -> &'static str {
        let lost = self.dice.between(20, 300);
        self.world.network.change(|conditions| conditions.lost_permille = lost);
        "the network loses calls"
    }

    fn end(&self, how: ProcessEnd) -> &'static str {
        self.node().end(how);
        match how {
            ProcessEnd::Kill => "a process is killed",
            ProcessEnd::PowerFailure => "the power fails at a node",
        }
    }

    fn blackout(&self) -> &'static str {
        self.nodes.values().for_each(|node| node.end(ProcessEnd::PowerFailure));
        "the power fails everywhere"
    }

    fn break_disk(&self) -> &'static str {
        let after = Some(self.dice.below(60));
        let (faults, what) = match self.dice.below(5) {
            4 => return self.fill_disk(),
            0 => (Faults { syncs_before_error: after, ..Faults::default() }, "a sync fails"),
            1 => (Faults { reads_before_error: after, ..Faults::default() }, "a read fails"),
            _ => {
                let faults = Faults { power_off_after: after, ..Faults::default() };
                (faults, "the power fails within a write")
            }
        };
        self.node().arm(faults);
        what
    }

    /// Fills a node's disk for a while, or until its process ends.
    fn fill_disk(&self) -> &'static str {
        let (node, lasts) = (self.node(), self.dice.ms(500, 6000));
        let make_room = node.fill(self.dice.below(FREE_BYTES_MAX));
        tokio::spawn(async move {
            sleep(lasts).await;
            make_room();
        });
        "a disk is full"
    }

    fn set_clock(&self) -> &'static str {
        if self.world.fault_profile == FaultProfile::LateWrites {
            return self.repair();
        }
        // Large jumps are rare, since they delay collection until the clocks have caught up.
        let most = if self.dice.permille(100) { 100_000 } else { 10_000 };
        let ms = self.dice.between(0, 2 * most) as i64 - most as i64;
        self.node().wall.set_skew(ms);
        "a clock is set"
    }

    /// Cuts the power of nodes for a moment just after they have voted in an election.
    fn darken_voters(&self) -> &'static str {
        let left = AtomicU64::new(self.dice.between(1, 6));
        let (nodes, dice) = (self.nodes.clone(), self.dice.fork("voters"));
        self.world.network.watch_votes(Some(Arc::new(move |voter| {
            if left.load(Ordering::SeqCst) == 0 {
                return;
            }
            left.fetch_sub(1, Ordering::SeqCst);
            let (node, dice) = (Arc::clone(&nodes[&voter]), dice.clone());
            tokio::spawn(async move {
                sleep(dice.ms(0, 4)).await;
                node.end(ProcessEnd::PowerFailure);
                sleep(dice.ms(0, 20)).await;
                node.start(bootstrap::origin(node.id));
            });
        })));
        let most = self.dice.between(50, 400);
        self.world.network.change(|conditions| conditions.takes_ms = (1, most));
        let leads = |node: &&Arc<Node>| {
            node.ready()
                .is_some_and(|ready| ready.groups.replicas().iter().any(|group| group.leads()))
        };
        if let Some(leader) = self.nodes.values().find(leads) {
            leader.end(ProcessEnd::Kill);
        }
        "the power fails at those who vote"
    }

    /// Shortens logs like a node does, or removes them, so that other nodes need a snapshot.
    fn shorten(&self) -> &'static str {
        let (node, world) = (self.node(), Arc::clone(&self.world));
        let all = self.dice.permille(700);
        for replica in node.ready().iter().flat_map(|ready| ready.groups.replicas()).cloned() {
            let (id, world) = (node.id, Arc::clone(&world));
            tokio::spawn(async move {
                let shortened =
                    if all { forget(&replica).await } else { purge::shorten(&replica).await };
                let upto = shortened.ok();
                world.trace.add(format_args!("shortened {id} {}: {upto:?}", replica.id));
            });
        }
        if all { "logs are forgotten" } else { "logs are shortened" }
    }

    /// Drains at most one backend at a time, so that there is always room for its blobs.
    fn drain(&self) -> &'static str {
        let drained = match self.world.drained() {
            Some(_) => None,
            None => Some(*self.dice.pick(&bootstrap::BACKENDS)),
        };
        let generation = self.world.drain(drained);
        for shard in (1..=bootstrap::SHARDS).map(GroupId) {
            let nodes: Vec<Arc<Node>> = self.nodes.values().cloned().collect();
            let states = bootstrap::BACKENDS.map(|backend| {
                let state = match drained == Some(backend) {
                    true => BackendState::Draining,
                    false => BackendState::Active,
                };
                Operation::ConfigureBackend { backend, generation, state }
            });
            tokio::spawn(configure(nodes, shard, states, self.dice.fork("drain")));
        }
        if drained.is_some() { "a backend is drained" } else { "no backend is drained any more" }
    }

    fn change_votes(&self) -> &'static str {
        votes::change(&self.world, &self.nodes, &self.dice).unwrap_or_else(|| self.repair())
    }

    fn transfer_leadership(&self) -> &'static str {
        if let Some(ready) = self.node().ready() {
            let replica = Arc::clone(self.dice.pick(ready.groups.replicas()));
            tokio::spawn(async move {
                replica.transfer_leadership_to_any(Duration::from_secs(2)).await
            });
        }
        "a lead is handed over"
    }
}

/// Repeats until the shard has accepted the states, like the leader of the control group does.
async fn configure(nodes: Vec<Arc<Node>>, shard: GroupId, states: [Operation; 3], dice: Dice) {
    for operation in states {
        loop {
            if let Some(ready) = dice.pick(&nodes).ready() {
                let command = bootstrap::command(shard, dice.bytes(), operation.clone());
                if let Ok(Response::Done) = ready.catalog.commit(command).await {
                    break;
                }
            }
            sleep(CONFIGURED_AFTER).await;
        }
    }
}

async fn forget(replica: &Replica) -> Result<u64, Error> {
    let durable = replica.snapshot().await?;
    replica.purge(durable).await?;
    Ok(durable)
}
