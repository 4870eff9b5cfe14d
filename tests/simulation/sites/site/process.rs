//! The running server of a site: the S3 front end, the admin API and the workers.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::peer::pool::PeerPool;
use vaultaire_cluster::peer_services::about::NodeReporter;
use vaultaire_cluster::peer_services::command_level::CommandLevelCheck;
use vaultaire_cluster::raft::allowed_commands::AllowedCommands;
use vaultaire_data::accesses::objects::InternalBucket;
use vaultaire_data::data::DataContext;
use vaultaire_data::lifecycle::worker as lifecycle;
use vaultaire_data::lifecycle::worker::LifecycleWorker;
use vaultaire_keys::encryption::decryptor::SecretDecryptor;
use vaultaire_proto::level::COMMAND_LEVEL;
use vaultaire_proto::local_catalog::LocalCatalog;
use vaultaire_proto::row::ClusterRow;
use vaultaire_proto::row::audit::Attribution;
use vaultaire_proto::{
    Answer, Catalog, CatalogError, Command, Consistency, NodeId, Query, Response,
};
use vaultaire_replication::regions::failback::Failback;
use vaultaire_replication::regions::sender::{self, ReplicaSender};
use vaultaire_replication::regions::{ReplicationContext, remotes};
use vaultaire_replication::sites::service::SiteService;
use vaultaire_replication::sites::worker::SiteWorker;
use vaultaire_replication::sites::{join, manage, status, token, worker as site_worker};
use vaultaire_router::config::Settings;
use vaultaire_router::key_ring::KeyRing;
use vaultaire_router::service::S3Service;
use vaultaire_runtime::grpc::conditions::CallConditions;
use vaultaire_runtime::grpc::control::ControlPlane;
use vaultaire_runtime::grpc::handler::AdminApi;
use vaultaire_runtime::grpc::method::{self, Answer as _, Method};
use vaultaire_runtime::health::{ClusterHealth, Problem};
use vaultaire_runtime::metrics::Metrics;
use vaultaire_runtime::settle;

use super::Machine;
use crate::dice::Dice;
use crate::front;
use crate::line::Receiver;

pub struct Process {
    pub metadata: Arc<Metadata>,
    pub proposer: Proposer,
    pub service: S3Service,
    api: AdminApi,
    over: CancellationToken,
}

/// A catalog whose commits take time.
#[derive(Debug)]
pub struct Metadata {
    pub local: LocalCatalog,
    /// `local` reports the generation in which the cluster was created.
    pub cluster: ClusterRow,
    dice: Dice,
}

impl Process {
    pub(super) fn start(machine: &Machine, metadata: Metadata) -> Self {
        let metadata = Arc::new(metadata);
        let secrets = Arc::new(SecretDecryptor(Arc::clone(&machine.cipher)));
        let sites = Arc::new(SiteService::default());

        // As another node, it reuses no key that the backend has from an earlier start.
        let node = NodeId(machine.starts.into());
        let registry = Arc::clone(&machine.registry);
        let data = front::context(metadata.clone(), machine.clock.clone(), registry, node);

        let settings =
            Settings { sites: Some(sites.clone()), ..Settings::new(Arc::clone(&data.targets)) };
        let service = front::service_of(&data, secrets.clone(), settings);

        let over = CancellationToken::new();
        let control = control_plane(&data.proposer, node);
        let clients =
            machine.network.clients(machine.at, metadata.clone(), Arc::clone(&machine.cipher));

        let clients = Arc::new(clients);

        let health: Arc<dyn ClusterHealth> = Arc::new(WorkerHealth(Arc::clone(&data.metrics)));
        let replication = Arc::new(ReplicationContext {
            proposer: data.proposer.clone(),
            control: control.clone(),
            cipher: Arc::clone(&machine.cipher),
            failback: Arc::new(Failback::new(
                data.proposer.clone(),
                Arc::clone(&clients),
                Arc::clone(&health),
                false,
            )),
            regions: clients,
            reader: service.reader(),
            objects: InternalBucket {
                proposer: data.proposer.clone(),
                registry: Arc::clone(&data.registry),
                targets: Arc::clone(&data.targets),
                epochs: Arc::clone(&data.epochs),
                keys: Arc::new(KeyRing::new(metadata.clone(), secrets)),
            },
            health,
            ca_file: None,
            requires_remote: false,
            guard_percent: data.garbage.guard_percent,
            stop: over.clone(),
        });
        sites.attach(&replication);

        let modules =
            [token::routes, join::routes, manage::routes, status::routes, remotes::routes];
        let routes = modules.iter().flat_map(|routes| routes(&replication)).collect();
        let api = AdminApi::new(routes, &[], control, Arc::clone(&machine.cipher));

        let proposer = data.proposer.clone();
        tokio::spawn(over.clone().run_until_cancelled_owned(run_workers(data, replication)));

        let receiver = Receiver { service: service.clone(), over: over.clone() };
        machine.network.listen(machine.at, receiver);
        Self { metadata, proposer, service, api, over }
    }

    pub fn stop(&self) {
        self.over.cancel();
    }

    /// A call of the admin API. An error is its message.
    pub async fn call<M: Method>(&self, request: M) -> Result<M::Answer, String> {
        let route = self.api.route(M::PATH).expect("the method has a route");
        let message = method::encode(&request);

        let reply =
            self.api.answer(&route, Attribution::default(), CallConditions::default(), message);
        let messages = reply.await.map_err(|status| status.message().to_owned())?.into_inner();
        M::Answer::from_messages(messages).await.map_err(|status| status.message().to_owned())
    }
}

/// All nodes support the current command level, so no node is ever asked.
fn control_plane(proposer: &Proposer, node: NodeId) -> ControlPlane {
    let pool = Arc::new(PeerPool::new(proposer.catalog().cluster().cluster, node, None));
    let reporter = Arc::new(NodeReporter {
        directory: Arc::default(),
        data_dir: Default::default(),
        started: std::time::Instant::now(),
        diagnosis: OnceLock::new(),
    });

    let allowed = Arc::new(AllowedCommands::default());
    allowed.learn(COMMAND_LEVEL);

    ControlPlane {
        proposer: proposer.clone(),
        command_levels: CommandLevelCheck::new(proposer, &pool, &reporter, &allowed),
        is_gateway: false,
    }
}

async fn run_workers(data: DataContext, replication: Arc<ReplicationContext>) {
    let context = data.worker();
    let clients = Arc::clone(&replication.regions);

    let mut replicas = ReplicaSender::new(Arc::clone(&clients), replication.reader.clone());
    let mut sites = SiteWorker::new(replication);
    let mut rules =
        LifecycleWorker::new(data.garbage.deletes_per_second).with_regions(Some(clients));

    tokio::join!(
        repeated!(replicas.step(&context), sender::PAUSE),
        repeated!(sites.step(&context), site_worker::PAUSE),
        repeated!(rules.step(&data), lifecycle::PAUSE),
        repeated!(settle::step(&data.proposer), settle::PAUSE),
    );
}

impl Metadata {
    pub(super) fn new(local: LocalCatalog, generation: u32, dice: Dice) -> Self {
        let cluster = ClusterRow { generation, ..local.cluster().clone() };
        Self { local, cluster, dice }
    }
}

#[async_trait]
impl Catalog for Metadata {
    fn cluster(&self) -> &ClusterRow {
        &self.cluster
    }

    fn supports(&self, level: u32) -> bool {
        self.local.supports(level)
    }

    async fn query(&self, query: Query, consistency: Consistency) -> Result<Answer, CatalogError> {
        self.local.query(query, consistency).await
    }

    async fn commit_within(
        &self,
        command: Command,
        wait: Duration,
    ) -> Result<Response, CatalogError> {
        sleep(self.dice.ms(1, 8)).await;
        let response = self.local.commit_within(command, wait).await;
        sleep(self.dice.ms(0, 4)).await;
        response
    }
}

/// A simulated site has one node and no health monitor.
#[derive(Debug)]
struct WorkerHealth(Arc<Metrics>);

impl ClusterHealth for WorkerHealth {
    fn problems(&self) -> Option<Vec<Problem>> {
        Some(self.0.problems())
    }
}
