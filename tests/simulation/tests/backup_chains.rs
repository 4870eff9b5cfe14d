//! The product's backup chains and their restore, under load. The writing node changes, loses power and purges
//! its log, and the whole cluster is rolled back. Each restore must have exactly the rows that the cluster
//! had, and everything that was applied before the last backup.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::sleep;
use vaultaire_cluster::data_dir::secrets::SecretCipher;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::raft::purge;
use vaultaire_cluster::raft::startup::Origin;
use vaultaire_cluster::runtime::executor::Executor;
use vaultaire_cluster::tables::Store;
use vaultaire_data::backup::create::BackupSource;
use vaultaire_data::backup::file::BackupFile;
use vaultaire_data::backup::history;
use vaultaire_data::backup::keeper::chain::{Chain, Extension};
use vaultaire_data::backup::keeper::plan::Plan;
use vaultaire_data::recovery::rebuild;
use vaultaire_data::recovery::replay::{Replay, ReplayOutcome, Scope};
use vaultaire_data::recovery::sources::{Source, Sources};
use vaultaire_proto::{BackendId, NodeId};
use vaultaire_simulation::bootstrap::CLUSTER;
use vaultaire_simulation::client::Clients;
use vaultaire_simulation::disaster::succession::proposer;
use vaultaire_simulation::node::{Node, NodeData, Nodes, ProcessEnd};
use vaultaire_simulation::rows;
use vaultaire_simulation::world::World;
use vaultaire_storage::backend::Backend;
use vaultaire_storage::backends::memory::Memory;

use super::{calm, simulation};

const SEEDS: u64 = 2;
const ROUNDS: usize = 3;
const WORKS: Duration = Duration::from_secs(1);

/// A backup fails while its node starts, or has no leader.
const ATTEMPTS_MAX: usize = 60;

const RESTARTED: Origin = Origin::Joined { cluster: CLUSTER, fresh: false };

struct Run {
    seed: u64,
    world: Arc<World>,
    nodes: Nodes,
    backend: Arc<dyn Backend>,
    cipher: Arc<SecretCipher>,
    plan: Plan,
}

#[test]
fn a_backup_chain_restores_the_rows_of_its_own_history() {
    for seed in 1..=SEEDS {
        simulation::runtime().block_on(async {
            let run = Run::new(seed).await;
            run.work().await;
            let earlier = run.restart_all(None);

            for _ in 0..ROUNDS {
                run.round().await;
            }

            // The new history reuses the indexes of the backups so far.
            run.restart_all(Some(earlier));
            for _ in 0..ROUNDS {
                run.round().await;
            }

            run.check_gap().await;
        });
    }
}

impl Run {
    async fn new(seed: u64) -> Self {
        let (world, nodes) = calm(seed).await;
        let backend = Arc::new(Memory::new(BackendId(99), "backups".to_owned()));
        let cipher =
            Arc::new(SecretCipher::of_text(Path::new(""), &"5e".repeat(32)).expect("a key"));
        let plan = Plan {
            is_encrypted: seed.is_multiple_of(2),
            changes_every: Some(WORKS),
            ..Plan::default()
        };
        Self { seed, world, nodes, backend, cipher, plan }
    }

    async fn work(&self) {
        let clients = Clients::new(Arc::clone(&self.world), self.nodes.clone(), 120);
        let mut working = JoinSet::new();
        for client in 1..=3 {
            working.spawn(Arc::clone(&clients).run(client, self.world.dice.fork("client")));
        }

        sleep(WORKS).await;
        clients.abandon(&mut working).await;
    }

    /// Returns the data that the nodes had.
    fn restart_all(&self, replacement: Option<Vec<NodeData>>) -> Vec<NodeData> {
        self.nodes.values().for_each(|node| node.end(ProcessEnd::PowerFailure));
        let former = self.nodes.values().map(|node| node.data()).collect();

        if let Some(data) = replacement {
            self.world.go_back();
            self.nodes.values().zip(data).for_each(|(node, data)| node.replace(data));
        }
        self.nodes.values().for_each(|node| node.start(RESTARTED));
        former
    }

    async fn round(&self) {
        let dice = self.world.dice.fork("round");
        let node = Arc::clone(dice.pick(&Vec::from_iter(self.nodes.values().cloned())));
        if dice.below(3) == 0 {
            node.end(ProcessEnd::PowerFailure);
            node.start(RESTARTED);
        }

        let wanted = self.back_up(&node, dice.below(4) == 0).await;
        let (outcome, restored) = self.restore().await;

        let seed = self.seed;
        assert_eq!(outcome.gap, None, "seed {seed}");
        assert!(
            restored.iter().zip(&wanted).all(|(has, wants)| has >= wants),
            "seed {seed}: {restored:?} {wanted:?}"
        );

        // The clients' own checks do not hold across a rollback.
        let differences =
            self.world.failures().into_iter().filter(|text| text.contains("rows differ"));
        assert_eq!(Vec::from_iter(differences), [""; 0], "seed {seed}");
    }

    /// Returns the applied indexes from before the last incremental backup.
    async fn back_up(&self, node: &Node, wants_full: bool) -> Vec<u64> {
        for _ in 0..ATTEMPTS_MAX {
            if let Ok(Some(applied)) = self.try_back_up(node, wants_full).await {
                return applied;
            }
            sleep(WORKS).await;
        }
        panic!("seed {}: no backup; {:?}", self.seed, self.world.failures());
    }

    async fn try_back_up(&self, node: &Node, wants_full: bool) -> Result<Option<Vec<u64>>, Error> {
        let Some(ready) = node.ready() else { return Ok(None) };
        let source = BackupSource::new(&proposer(node, &ready), &ready.groups, &self.cipher, None);
        let mut chain = Chain::open(&source, &self.backend, &self.plan).await?;

        if wants_full || chain.full.is_none() {
            tokio::join!(chain.store_full(&self.plan), self.work()).0?;
        }

        let mut applied = Vec::new();
        for _ in 0..2 {
            self.work().await;
            for replica in ready.groups.replicas() {
                purge::shorten(replica).await?;
            }

            applied = ready.groups.metrics().iter().map(|group| group.applied).collect();
            if chain.store_changes(&self.plan).await? == Extension::Broken {
                return Ok(None);
            }
        }
        Ok(Some(applied))
    }

    /// The world compares the restored rows with those of the nodes at the same entry.
    async fn restore(&self) -> (ReplayOutcome, Vec<u64>) {
        let sources = Sources { examined: vec![self.source().await], failures: Vec::new() };
        let newest = sources.backups()[0];
        let file = rebuild::download(newest, &std::env::temp_dir()).await.expect("a download");
        let file = BackupFile::read(file, Path::new("backup")).expect("a header");

        let engine = rows::Disk::new(rows::Groups::new(), self.world.witness(NodeId(0))).open();
        let place = Executor::Here(Arc::new(|| Duration::ZERO));
        let store = Store::over(Arc::new(engine), Path::new("tables"), place).expect("a store");
        let tables = rebuild::install(file, &store, Some(&self.cipher)).expect("a full backup");

        let replay = Replay::new(&tables, newest.header.as_ref(), Some(&self.cipher), Scope::All);
        let outcome = replay.expect("tables").run(&sources).await.expect("a replay");
        let points = history::of_tables(&tables).expect("tables");

        let live = self.nodes.values().filter_map(|node| node.ready());
        let applied = Vec::from_iter(live.flat_map(|ready| ready.groups.metrics()));
        for (group, point) in (0..).zip(&points) {
            let is_reached =
                applied.iter().any(|own| own.group.0 == group && own.applied >= point.index);
            assert!(is_reached, "seed {}: group {group} has abandoned entries", self.seed);
        }
        (outcome, points.iter().map(|point| point.index).collect())
    }

    async fn check_gap(&self) {
        let increments = self.source().await.increments;
        self.backend.delete(&increments[increments.len() - 2].key).await.expect("a deletion");
        assert!(self.restore().await.0.gap.is_some(), "seed {}", self.seed);
    }

    async fn source(&self) -> Source {
        Source::of(Arc::clone(&self.backend), CLUSTER).await.expect("a listing")
    }
}
