//! One of three nodes goes on alone, from its own rows or from a backup, while the others do not know
//! of it. All use the same backends, and all collect and sweep there.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use vaultaire_proto::NodeId;
use vaultaire_simulation::audit::{self, Place};
use vaultaire_simulation::backup::Backup;
use vaultaire_simulation::bootstrap::NODES;
use vaultaire_simulation::client::Clients;
use vaultaire_simulation::disaster::succession;
use vaultaire_simulation::node::{Node, NodeData, Nodes, ProcessEnd, RunningNode};
use vaultaire_simulation::operator;
use vaultaire_simulation::world::World;

use super::{calm, on_all_cores, simulation};

const SEEDS: usize = 10;

/// Long enough to write, replace, collect and sweep.
const WORKS: Duration = Duration::from_secs(6);

/// Less than the others need to delete what they replace, so that there is something to lose.
const CUT_OFF_MS_MAX: u64 = 2000;

/// Long enough for a backup and the work after it. The others delete again before a run ends.
const KEPT_FOR_BACKUPS: Duration = Duration::from_secs(15);

/// How often to ask for a backup. Disks are slow, and a node may lose its lead meanwhile.
const ATTEMPTS_MAX: u32 = 20;

/// A cluster under load, and the node that will go on without the others.
struct Division {
    seed: u64,
    world: Arc<World>,
    nodes: Nodes,
    alone: Arc<Node>,
    clients: Arc<Clients>,
    /// Clients, and an operator who sends objects to other tiers until this is cancelled.
    working: JoinSet<()>,
    calm: CancellationToken,
}

/// How many blobs the runs were about. With next to none, they would show nothing.
#[derive(Debug, Default)]
struct Stakes {
    /// Only the node that goes on refers to them.
    known_to_one: AtomicUsize,
    /// Deleted once the unknown could go.
    deleted: AtomicUsize,
}

impl Division {
    async fn new(seed: u64) -> Self {
        let (world, nodes) = calm(seed).await;
        let alone = Arc::clone(&nodes[&NodeId(1 + world.dice.fork("alone").below(NODES))]);
        let clients = Clients::new(Arc::clone(&world), nodes.clone(), 120);
        let (mut working, calm) = (JoinSet::new(), CancellationToken::new());
        for client in 1..=5 {
            working.spawn(Arc::clone(&clients).run(client, world.dice.fork("client")));
        }
        let dice = world.dice.fork("operator");
        working.spawn(operator::run(Arc::clone(&world), nodes.clone(), dice, 0..1, calm.clone()));
        sleep(WORKS).await;
        Self { seed, world, nodes, alone, clients, working, calm }
    }

    fn fail(&self, what: &str) -> ! {
        panic!("seed {}: {what}; {:?}", self.seed, self.world.failures())
    }

    fn others(&self) -> impl Iterator<Item = &Arc<Node>> {
        self.nodes.values().filter(|node| node.id != self.alone.id)
    }

    fn cut_off(&self) {
        let alone = self.alone.id;
        let cut = self.others().flat_map(|other| [(alone, other.id), (other.id, alone)]).collect();
        self.world.network.change(|conditions| conditions.cut = cut);
    }

    async fn proceed(&self) -> Arc<RunningNode> {
        succession::recover_quorum(&self.alone).await.unwrap_or_else(|why| self.fail(&why))
    }

    async fn wanted(&self, node: &RunningNode) -> BTreeSet<Place> {
        succession::wanted(node).await.unwrap_or_else(|why| self.fail(&why))
    }

    /// What the rows of the others refer to.
    async fn wanted_by_others(&self) -> BTreeSet<Place> {
        match self.others().find_map(|node| node.ready()) {
            Some(ready) => self.wanted(&ready).await,
            None => self.fail("none of the others runs"),
        }
    }

    async fn assert_there(&self, wanted: &BTreeSet<Place>, when: &str) {
        let lost = wanted - &audit::listed(&self.world).await;
        if !lost.is_empty() {
            self.fail(&format!("{when}, of {}: {lost:?}", wanted.len()));
        }
    }

    /// The deleted copies of blobs whose content has moved to a place that the node does not know.
    /// Backups retain content, and not its former places.
    async fn moved_away(&self, node: &RunningNode) -> BTreeSet<Place> {
        let blobs = audit::blobs(node).await.unwrap_or_else(|why| self.fail(&why));
        let contents = audit::contents(&self.world).await;

        let mut moved = BTreeSet::new();
        for blob in blobs {
            let places = audit::places(&blob);
            if contents.iter().any(|(place, crc)| *crc == blob.crc64nvme && !places.contains(place))
            {
                moved.extend(places);
            }
        }
        &moved - &audit::listed(&self.world).await
    }

    async fn keep_for_backups(&self, ready: &RunningNode, kept: Duration) {
        let committed = succession::keep_for_backups(&self.alone, ready, kept).await;
        committed.unwrap_or_else(|why| self.fail(&why));
    }

    /// Takes a backup from any node, and returns the data of a node that is restored from it.
    async fn back_up(&self) -> NodeData {
        let (nodes, dice) = (Vec::from_iter(self.nodes.values()), self.world.dice.fork("backup"));
        let mut failed = None;
        for _ in 0..ATTEMPTS_MAX {
            if let Some(ready) = dice.pick(&nodes).ready() {
                match Backup::take(&ready, &dice).await.and_then(|backup| backup.restore()) {
                    Ok(restored) => return restored,
                    Err(error) => failed = Some(error),
                }
            }
        }
        self.fail(&format!("no node makes a backup: {failed:?}"))
    }

    /// Lets everybody go on for a while, and then the node that is alone delete all that it can.
    async fn go_apart(&mut self, ready: &RunningNode, known: &BTreeSet<Place>, stakes: &Stakes) {
        sleep(WORKS * 2).await;
        self.calm.cancel();
        self.clients.abandon(&mut self.working).await;
        self.assert_there(known, "deleted while deletions wait").await;
        let before = audit::listed(&self.world).await;
        self.keep_for_backups(ready, Duration::ZERO).await;
        let discard = succession::end_reconciliation(&self.alone, ready).await;
        discard.unwrap_or_else(|why| self.fail(&why));
        sleep(WORKS * 2).await;
        // Some of what a survivor knows was gone before.
        let wanted = &self.wanted(ready).await & &before;
        self.assert_there(&wanted, "deleted as unknown").await;
        let deleted = &before - &audit::listed(&self.world).await;
        stakes.deleted.fetch_add(deleted.len(), Ordering::SeqCst);
    }

    /// Waits until the backends have nothing that the rows do not refer to. Only a node that shares them
    /// with nobody gets there.
    async fn assert_tidy(&self) {
        let before = self.world.failures();
        audit::check_bytes(&self.world, &Nodes::from([(self.alone.id, self.alone.clone())])).await;
        if self.world.failures().len() > before.len() {
            self.fail("something is left that no row knows");
        }
    }
}

async fn survive(seed: u64, stakes: &Stakes) {
    let mut division = Division::new(seed).await;
    division.cut_off();
    // The others acknowledge and replace what this node never hears of.
    sleep(division.world.dice.ms(0, CUT_OFF_MS_MAX)).await;
    division.alone.end(ProcessEnd::Kill);
    let recovered_node = division.proceed().await;
    let there = audit::listed(&division.world).await;
    let known = &division.wanted(&recovered_node).await & &there;
    division.go_apart(&recovered_node, &known, stakes).await;
    let alone = &known - &division.wanted_by_others().await;
    stakes.known_to_one.fetch_add(alone.len(), Ordering::SeqCst);
}

async fn restore(seed: u64, stakes: &Stakes) {
    let mut division = Division::new(seed).await;
    let Some(leader) = division.alone.ready() else { division.fail("a node does not run") };
    division.keep_for_backups(&leader, KEPT_FOR_BACKUPS).await;
    let began = Instant::now();
    let restored = division.back_up().await;
    sleep(WORKS).await;
    let wanted = division.wanted_by_others().await;
    let all_are_lost = seed.is_multiple_of(2);
    match all_are_lost {
        true => division.nodes.values().for_each(|node| node.end(ProcessEnd::PowerFailure)),
        false => division.cut_off(),
    }
    division.alone.replace(restored);
    let ready = division.proceed().await;
    if began.elapsed() > KEPT_FOR_BACKUPS {
        // Nothing is promised for so old a backup. The disks were too slow.
        return;
    }
    let aborted = succession::abort_uploads(&division.alone, &ready).await;
    aborted.unwrap_or_else(|why| division.fail(&why));

    let known = &division.wanted(&ready).await - &division.moved_away(&ready).await;
    division.assert_there(&known, "deleted although a backup refers to it").await;
    stakes.known_to_one.fetch_add((&known - &wanted).len(), Ordering::SeqCst);
    division.go_apart(&ready, &known, stakes).await;
    if all_are_lost {
        division.assert_tidy().await;
    }
}

/// Runs a scenario with every seed.
fn run(scenario: impl AsyncFn(u64, &Stakes) + Sync) {
    let (next, stakes) = (AtomicUsize::new(1), Stakes::default());
    on_all_cores(|| {
        loop {
            let seed = next.fetch_add(1, Ordering::SeqCst);
            if seed > SEEDS {
                return;
            }
            simulation::runtime().block_on(scenario(seed as u64, &stakes));
        }
    });
    let Stakes { known_to_one, deleted } = &stakes;
    for count in [known_to_one, deleted] {
        assert!(count.load(Ordering::SeqCst) > SEEDS, "next to nothing was at stake: {stakes:?}");
    }
}

#[test]
fn nobody_deletes_what_a_survivor_knows() {
    run(survive);
}

#[test]
fn nobody_deletes_what_a_backup_refers_to() {
    run(restore);
}
