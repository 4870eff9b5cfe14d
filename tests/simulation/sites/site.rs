//! One site: its metadata, its data and its backup. A `Process` serves it, and ends with each disaster.

mod process;

use std::sync::Arc;

use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::data_dir::secrets::{Secret, SecretCipher};
use vaultaire_proto::level::COMMAND_LEVEL;
use vaultaire_proto::local_catalog::LocalCatalog;
use vaultaire_proto::{Catalog, ClusterId, GroupId, NodeId, Operation, Response};
use vaultaire_runtime::settle;
use vaultaire_storage::registry::Registry;

use self::process::{Metadata, Process};
use super::NAMES;
use super::network::Network;
use crate::dice::Dice;
use crate::front::{self, OWNER, control};
use crate::machine::WallClock;
use crate::s3::SECRET;

const SHARDS: u16 = 2;
const NODE: NodeId = NodeId(1);

pub struct Site {
    pub process: Process,
    machine: Machine,
    backup: LocalCatalog,
    /// The generation of the cluster in the backup.
    backup_generation: u32,
}

/// The parts that a disaster leaves as they are.
struct Machine {
    at: usize,
    network: Arc<Network>,
    clock: Arc<WallClock>,
    registry: Arc<Registry>,
    cipher: Arc<SecretCipher>,
    dice: Dice,
    starts: u32,
}

impl Site {
    pub async fn new(
        at: usize,
        network: &Arc<Network>,
        clock: &Arc<WallClock>,
        dice: Dice,
    ) -> Self {
        let mut machine = Machine {
            at,
            network: Arc::clone(network),
            clock: Arc::clone(clock),
            registry: front::registry(),
            cipher: Arc::new(SecretCipher::between_sites(&Secret::new(NAMES[at]))),
            dice,
            starts: 0,
        };

        let backup = machine.new_cluster().await;
        let process = machine.start(backup.copy(), 1);
        Self { process, machine, backup, backup_generation: 1 }
    }

    /// Creates the user who owns all buckets. The other sites receive that user.
    pub async fn create_owner(&self) {
        let proposer = &self.process.proposer;
        let created = control(proposer, Operation::CreateUser { name: "ann".to_owned() }).await;
        let Response::User(user) = created else { panic!("{created:?}") };

        let access_key = OWNER.to_owned();
        let encrypted_secret = self.machine.cipher.encrypt_secret_key(OWNER, &Secret::new(SECRET));
        let create = Operation::CreateAccessKey { user: user.id, access_key, encrypted_secret };
        control(proposer, create).await;
    }

    pub fn stop(&self) {
        self.process.stop();
    }

    pub fn restart(&mut self) {
        let Metadata { local, cluster, .. } = &*self.process.metadata;
        self.process = self.machine.start(local.copy(), cluster.generation);
    }

    pub fn back_up(&mut self) {
        self.backup = self.process.metadata.local.copy();
        self.backup_generation = self.process.metadata.cluster.generation;
    }

    /// Starts from a snapshot of the machine, which the cluster does not know of.
    pub fn roll_back(&mut self) {
        self.process = self.machine.start(self.backup.copy(), self.backup_generation);
    }

    /// Starts a new generation from the backup, as `vaultaire cluster restore` does.
    pub async fn restore(&mut self) {
        let local = Arc::new(self.backup.copy());
        let proposer = Proposer::new(local.clone(), self.machine.clock.clone());

        // Each start has a higher number than all generations before it.
        let generation = self.machine.starts + 1;
        for group in (0..=SHARDS).map(GroupId) {
            let begin = Operation::BeginGeneration { generation, recovered_node: NODE };
            let begun = proposer.commit_accepted("a restore", group, begin).await;
            begun.expect("the generation is new");
        }
        settle::settle_all(&proposer).await.expect("a catalog in memory never fails");
        control(&proposer, Operation::EndReconciliation).await;

        self.process = self.machine.start(local.copy(), generation);
    }

    /// Starts an empty cluster at the same address.
    pub async fn replace(&mut self) {
        self.machine.registry = front::registry();

        let local = self.machine.new_cluster().await;
        self.process = self.machine.start(local, 1);
    }
}

impl Machine {
    async fn new_cluster(&self) -> LocalCatalog {
        let id = ClusterId(self.dice.bytes());
        let local = Arc::new(LocalCatalog::of_cluster(id, SHARDS, self.clock.clone()));
        let proposer = Proposer::new(local.clone(), self.clock.clone());

        control(&proposer, Operation::RaiseCommandLevel { command_level: COMMAND_LEVEL }).await;
        front::add_backend(&proposer).await;
        front::complete_upgrade(&proposer).await;

        let register = Operation::RegisterNode {
            node: NODE,
            incarnation: 1,
            name: NAMES[self.at].to_owned(),
            address: String::new(),
            zone: String::new(),
            region: local.cluster().region.clone(),
        };
        control(&proposer, register).await;

        local.copy()
    }

    fn start(&mut self, local: LocalCatalog, generation: u32) -> Process {
        self.starts += 1;
        Process::start(self, Metadata::new(local, generation, self.dice.fork("commits")))
    }
}
