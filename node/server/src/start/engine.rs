//! The first half of a node's start-up: opens the journal, Raft groups, catalog and backends, but starts no servers
//! or workers. The exception is the peer port, without which the groups cannot elect leaders. `start::gateway` does
//! the same for a gateway.

use std::sync::{Arc, OnceLock};
use std::time::Instant;

use rand::RngExt;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use vaultaire_cluster::blobs::server::OwnBackends;
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::catalog::raft::RaftCatalog;
use vaultaire_cluster::data_dir::identity::{DataDir, Identity};
use vaultaire_cluster::data_dir::recovery_hints::RESTORE_OR_REJOIN;
use vaultaire_cluster::data_dir::secrets::SecretCipher;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::gateway::catalog::MemberClient;
use vaultaire_cluster::journal::TornTail;
use vaultaire_cluster::machine::ThisMachine;
use vaultaire_cluster::peer::authority::{Authority, Credentials};
use vaultaire_cluster::peer::guard::Guard;
use vaultaire_cluster::peer::pool::PeerPool;
use vaultaire_cluster::peer::seeds;
use vaultaire_cluster::peer_services::about::NodeReporter;
use vaultaire_cluster::peer_services::clones;
use vaultaire_cluster::peer_services::command_level::CommandLevelCheck;
use vaultaire_cluster::peer_services::join::{AdmissionDeps, JoinHandler};
use vaultaire_cluster::peer_services::port::{self, PeerHandler};
use vaultaire_cluster::raft::directory::Directory;
use vaultaire_cluster::raft::group::{Groups, StartedGroups};
use vaultaire_cluster::raft::snapshot_inbox::SnapshotInbox;
use vaultaire_cluster::raft::startup::{GroupsConfig, Origin, cluster_id};
use vaultaire_cluster::runtime::clock::NodeClock;
use vaultaire_data::backends::outages::Outages;
use vaultaire_data::backends::sync::BackendSync;
use vaultaire_data::backends::trials::Trials;
use vaultaire_data::backends::write_to::WriteTo;
use vaultaire_data::data::deletion_guard::DeletionGuard;
use vaultaire_data::recovery::used_epochs::UsedEpochs;
use vaultaire_data::recovery::{generations, recovered_node, rollback, self_repair, sources};
use vaultaire_keys::encryption;
use vaultaire_proto::command::InitCluster;
use vaultaire_proto::{Catalog, ClusterId, NodeId};
use vaultaire_router::epochs::Epochs;
use vaultaire_runtime::config::settings::{NodeKind, SHARDS, Settings};
use vaultaire_runtime::settle;
use vaultaire_storage::registry::Registry;

use crate::start::bootstrap::{self, OpenedBackends};
use crate::start::stopwatch::Stopwatch;

/// The folder of the data directory for incoming snapshots.
const SNAPSHOTS: &str = "snapshots";

/// The socket for calls of other nodes, and how its server is stopped and waited for.
#[derive(Debug)]
pub struct PeerPort {
    pub listener: TcpListener,
    pub stop: CancellationToken,
    pub servers: TaskTracker,
}

/// The state that must exist before the Raft groups start.
#[derive(Debug)]
pub struct StartInputs {
    pub port: Option<PeerPort>,
    /// Groups are added as they open, so that `/readyz` can report the progress of start-up.
    pub directory: Arc<Directory>,
}

/// The result of the first half of start-up, which the second half builds on.
#[derive(Debug)]
pub struct Engine {
    pub groups: Arc<Groups>,
    pub pool: Arc<PeerPool>,
    pub about: Arc<NodeReporter>,
    pub proposer: Proposer,
    pub clock: Arc<NodeClock>,
    pub node: NodeId,
    pub cipher: Arc<SecretCipher>,
    pub authority: Option<Authority>,
    pub backends: OpenedBackends,
    pub watch: Arc<BackendSync>,
    pub epochs: Arc<Epochs>,
    pub incarnation: u64,
    pub deletion_guard: Arc<DeletionGuard>,
    pub cut: Option<TornTail>,
    /// The client through which a gateway, which has no Raft groups, queries other nodes. `None` on other nodes.
    pub gateway: Option<Arc<MemberClient>>,
}

/// Identity and secrets of this node, read from its data directory before any group runs.
pub struct LocalIdentity {
    pub node: NodeId,
    pub cluster: ClusterId,
    pub cipher: SecretCipher,
    pub authority: Option<Authority>,
    credentials: Option<Credentials>,
    gateway: bool,
    /// The cluster's generation (a counter of recoveries), as the data directory records it.
    generation: u32,
}

impl Engine {
    /// Returns the check of which commands all nodes support.
    pub fn support(&self) -> CommandLevelCheck {
        CommandLevelCheck::new(
            &self.proposer,
            &self.pool,
            &self.about,
            self.groups.allowed_commands(),
        )
    }

    /// Returns once every group has a leader, and everything acknowledged before is applied.
    pub async fn start(
        data_dir: &DataDir,
        identity: Option<&Identity>,
        settings: &Settings,
        inputs: StartInputs,
        stopwatch: &mut Stopwatch,
    ) -> Result<Self, Error> {
        settings.check_backends(NodeKind::Storage)?;
        match identity {
            Some(identity) => self_repair::run(data_dir, identity, settings).await?,
            None => sources::ensure_unclaimed(settings).await?,
        }
        recovered_node::begin(data_dir, settings).await?;
        let (local, origin) = load_identity(data_dir, identity, settings)?;
        let peer_state = PeerState::new(&local, data_dir, inputs.directory);
        if let Some(port) = inputs.port {
            peer_state.look_for_nodes(&port, settings);
            peer_state.serve(data_dir, port, &local)?;
        }
        let PeerState { pool, directory, about, registry, proposer: for_gateways, admitting } =
            peer_state;
        let LocalIdentity { node, cluster, cipher, authority, generation, .. } = local;
        let clock = NodeClock::system();
        let succession = data_dir.succession()?;
        let config = GroupsConfig {
            data_dir: data_dir.path().to_owned(),
            node,
            clock: Arc::clone(&clock),
            cluster,
            origin,
            peers: Arc::clone(&pool) as _,
            directory: Arc::clone(&directory),
            machine: Arc::new(ThisMachine {
                metadata_cache_bytes: settings.metadata_cache_bytes(),
            }),
            snapshot_bytes_per_second: settings.snapshot_bytes_per_second,
            succession: succession.map(|succession| succession.generation),
        };
        let ours = (node, succession.map_or(generation, |begun| begun.generation));
        let StartedGroups { groups, cluster, report } = tokio::select! {
            started = clones::unless_cloned(&pool, &about, Groups::start(config)) => started?,
            why = generations::superseded_while_starting(&directory, settings, ours) => return Err(why),
        };
        let catalog = Arc::new(RaftCatalog::new(cluster, &groups));
        if let Some(cut) = &report.journal.cut {
            tracing::warn!(
                segment = cut.segment,
                offset = cut.offset,
                bytes = cut.bytes,
                "a torn tail of the journal was truncated: usually an incomplete write that was never acknowledged"
            );
        }
        // A journal that has lost its identity file may have deleted its first user and buckets.
        let has_lost_identity = identity.is_none() && !data_dir.is_founding();
        if identity.is_none() {
            data_dir.finish_founding(catalog.cluster().cluster)?;
        }
        if has_lost_identity {
            data_dir.note_first_made()?;
        }
        if authority.is_some() && !identity.is_some_and(|identity| identity.has_authority) {
            data_dir.note_authority()?;
        }
        stopwatch.lap("journal, tables and groups");
        let proposer = Proposer::of_replicas(catalog, Arc::clone(&clock) as _);
        // Nothing else sets these two cells, so neither call can fail.
        let _ = for_gateways.set(proposer.clone());
        let support = CommandLevelCheck::new(&proposer, &pool, &about, groups.allowed_commands());
        let _ =
            admitting.set(AdmissionDeps { proposer: proposer.clone(), support: support.clone() });
        let first_made = has_lost_identity || identity.is_some_and(|identity| identity.first_made);
        bootstrap::ensure_right_key(&proposer, &cipher).await?;
        let incarnation = bootstrap::register(&proposer, node, settings).await?;
        if let Some(begun) = succession {
            // The shards may know later configurations than the rows of the control group.
            settle::settle_all(&proposer).await?;
            data_dir.finish_succession(begun)?;
        }
        let (backends, (), ()) = tokio::try_join!(
            bootstrap::open_backends(&proposer, &support, node, settings, registry),
            bootstrap::share_settings(&proposer, &settings.garbage),
            bootstrap::create_first(&proposer, &support, &cipher, settings, first_made),
        )?;
        let start = rollback::Start { node, groups: &groups, log_ends: &report.log_ends };
        rollback::check(&proposer, &support, &backends.registry, start).await?;
        bootstrap::close_former_epochs(&proposer, node, incarnation).await?;
        let watch = backend_watch(&pool, &backends, settings);
        watch.follow(proposer.catalog()).await?;
        if identity.is_none() {
            // A new cluster has only this node, so no older release could fail to read encrypted objects.
            encryption::step(&proposer, &support, &cipher).await;
        }
        if !first_made {
            bootstrap::enable_cloud_backups(&proposer, &support).await?;
            data_dir.note_first_made()?;
        }
        stopwatch.lap("backends and initial metadata");
        let epochs =
            Epochs::new(proposer.shared_catalog(), Arc::clone(&clock) as _, node, incarnation);
        epochs.set_own_log(rollback::AppliedEntries::of(&groups));
        epochs.avoid(UsedEpochs {
            catalog: proposer.shared_catalog(),
            registry: Arc::clone(&backends.registry),
        });
        // Weak, because the epochs already hold the groups through the catalog.
        let writes = Arc::downgrade(&epochs);
        groups.count_writes_with(Box::new(move || {
            writes.upgrade().map_or(0, |epochs| epochs.in_flight())
        }));
        let deletion_guard =
            Arc::new(DeletionGuard::new(&settings.garbage, proposer.catalog().cluster().shards));
        Ok(Self {
            groups: Arc::new(groups),
            pool,
            about,
            proposer,
            clock,
            node,
            cipher: Arc::new(cipher),
            authority,
            backends,
            watch: Arc::new(watch),
            epochs,
            incarnation,
            deletion_guard,
            cut: report.journal.cut,
            gateway: None,
        })
    }
}

/// The state behind the peer port. It starts empty and is filled while the node starts.
pub struct PeerState {
    pub pool: Arc<PeerPool>,
    directory: Arc<Directory>,
    pub about: Arc<NodeReporter>,
    pub registry: Arc<Registry>,
    proposer: Arc<OnceLock<Proposer>>,
    admitting: Arc<OnceLock<AdmissionDeps>>,
}

impl PeerState {
    pub fn new(local: &LocalIdentity, data_dir: &DataDir, directory: Arc<Directory>) -> Self {
        let about = NodeReporter {
            directory: Arc::clone(&directory),
            data_dir: data_dir.path().to_owned(),
            started: Instant::now(),
            diagnosis: OnceLock::new(),
        };
        let pool = PeerPool::new(local.cluster, local.node, local.credentials.clone());
        pool.learn_generation(local.generation);
        Self {
            pool: Arc::new(pool),
            directory,
            about: Arc::new(about),
            registry: Arc::default(),
            proposer: Arc::default(),
            admitting: Arc::default(),
        }
    }

    /// Searches for nodes whose addresses have changed, until the token of `port` is cancelled.
    pub fn look_for_nodes(&self, port: &PeerPort, settings: &Settings) {
        let seeds = settings.peer.as_ref().map(|peer| peer.seeds.clone()).unwrap_or_default();
        if seeds.is_empty() {
            return;
        }
        let (pool, stop) = (Arc::clone(&self.pool), port.stop.clone());
        port.servers.spawn(async move {
            stop.run_until_cancelled(seeds::run(&pool, &seeds)).await;
        });
    }

    /// Serves other nodes until the token of `port` is cancelled.
    pub fn serve(
        &self,
        data_dir: &DataDir,
        port: PeerPort,
        local: &LocalIdentity,
    ) -> Result<(), Error> {
        let (Some(authority), Some(credentials)) = (&local.authority, &local.credentials) else {
            return Ok(());
        };
        let host = JoinHandler {
            authority: authority.clone(),
            encryption_key: local.cipher.text(),
            gateway: local.gateway,
            pool: Arc::clone(&self.pool),
            admitting: Arc::clone(&self.admitting),
        };
        let PeerPort { listener, stop, servers } = port;
        let landing =
            SnapshotInbox::clear(&ThisMachine::default(), data_dir.path().join(SNAPSHOTS))?;
        let parts = port::PeerServices {
            calls: PeerHandler {
                directory: Arc::clone(&self.directory),
                landing,
                about: Arc::clone(&self.about),
                proposer: Arc::clone(&self.proposer),
                stop,
            },
            blobs: OwnBackends::new(Arc::clone(&self.registry), Arc::clone(&self.pool)),
            guard: Guard::new(Arc::clone(&self.pool)),
            host,
            credentials: credentials.clone(),
        };
        servers.spawn(async move {
            if let Err(error) = port::serve(listener, parts).await {
                tracing::error!(%error, "the peer port stopped");
            }
        });
        Ok(())
    }
}

/// A node that joined a cluster must configure the address where the others reach it.
pub fn ensure_peer_address(identity: &Identity, settings: &Settings) -> Result<(), Error> {
    if identity.joined && settings.peer.is_none() {
        let why = "is missing, but this node is a cluster member: add the [peer] section that it joined with";
        return Err(Error::setting("peer.addr", why));
    }
    Ok(())
}

/// The worker that keeps track of the backends reachable from this node.
pub fn backend_watch(
    pool: &Arc<PeerPool>,
    backends: &OpenedBackends,
    settings: &Settings,
) -> BackendSync {
    let (pool, registry) = (Arc::clone(pool), Arc::clone(&backends.registry));
    let write_to = WriteTo {
        configured: settings.write_to.clone(),
        own: backends.write_names.first().cloned(),
    };
    let absent = Arc::clone(&backends.absent);
    BackendSync {
        outages: Outages::new(settings.repair.rebuild_after),
        pool,
        registry,
        targets: Arc::default(),
        absent,
        write_to,
        trials: Trials::default(),
    }
}

/// Reads identity and secrets from files. The first start creates them.
fn load_identity(
    data_dir: &DataDir,
    identity: Option<&Identity>,
    settings: &Settings,
) -> Result<(LocalIdentity, Origin), Error> {
    if let Some(identity) = identity {
        ensure_peer_address(identity, settings)?;
    }
    if identity.is_none() && settings.peer.is_some() && !data_dir.may_found() {
        return Err(Error::Problem(format!(
            "{} belongs to no cluster yet: run `vaultaire cluster init` on one node, and `vaultaire cluster join` on every other. If this node was a member and has lost its identity.json, {RESTORE_OR_REJOIN}",
            data_dir.path().display()
        )));
    }
    let cipher = match identity {
        Some(_) => SecretCipher::open(&settings.secrets_path())?,
        None => SecretCipher::open_or_create(&settings.secrets_path())?,
    };
    match identity {
        Some(_) => data_dir.clear_founding_marker()?,
        None => data_dir.begin_founding()?,
    }
    let node = identity.map_or(NodeId(1), Identity::node);
    let origin = origin(data_dir, identity, settings)?;
    let cluster = cluster_id(data_dir.path(), &origin)?;
    ensure_same_cluster(data_dir, identity, cluster)?;
    // From here on, an empty log means a lost one.
    data_dir.clear_joining_marker()?;
    let authority = settings.peer.as_ref().map(|_| authority(data_dir, identity)).transpose()?;
    let credentials = authority.as_ref().map(|authority| authority.credentials(cluster, node));
    let credentials = credentials.transpose()?;
    let known = identity.map_or(1, |identity| identity.generation);
    let generation = data_dir.succession()?.map_or(known, |begun| begun.generation);
    let gateway = false;
    let local =
        LocalIdentity { node, cluster, cipher, authority, credentials, gateway, generation };
    Ok((local, origin))
}

/// Like `load_identity`, for a gateway, whose directory has no log.
pub fn load_gateway_identity(
    data_dir: &DataDir,
    identity: &Identity,
    settings: &Settings,
) -> Result<LocalIdentity, Error> {
    let (node, cluster) = (identity.node(), identity.cluster(data_dir.path())?);
    let cipher = SecretCipher::open(&settings.secrets_path())?;
    let authority = authority(data_dir, Some(identity))?;
    let credentials = Some(authority.credentials(cluster, node)?);
    let authority = Some(authority);
    let (gateway, generation) = (true, identity.generation);
    Ok(LocalIdentity { node, cluster, cipher, authority, credentials, gateway, generation })
}

/// Only a directory without an identity may found a cluster: with one, an empty journal is a lost
/// journal.
fn origin(
    data_dir: &DataDir,
    identity: Option<&Identity>,
    settings: &Settings,
) -> Result<Origin, Error> {
    Ok(match identity {
        None => Origin::Found(new_cluster(settings)),
        Some(identity) if identity.joined => Origin::Joined {
            cluster: identity.cluster(data_dir.path())?,
            fresh: data_dir.is_joining(),
        },
        Some(_) => Origin::Lost,
    })
}

/// A node that founded its cluster without a `[peer]` section creates the authority at the first
/// start that has one.
fn authority(data_dir: &DataDir, identity: Option<&Identity>) -> Result<Authority, Error> {
    if let Some(authority) = Authority::open(data_dir.path())? {
        return Ok(authority);
    }
    if identity.is_some_and(|identity| identity.joined || identity.has_authority) {
        return Err(Error::Damaged {
            path: data_dir.path().join("peer"),
            problem: "missing".to_owned(),
            advice: "copy the directory from another node of the cluster",
        });
    }
    let authority = Authority::generate()?;
    authority.save(data_dir.path())?;
    Ok(authority)
}

fn new_cluster(settings: &Settings) -> InitCluster {
    let token_key: [u8; 32] = rand::rng().random();
    InitCluster {
        cluster: ClusterId(rand::rng().random()),
        generation: 1,
        shards: settings.first.shards.unwrap_or(SHARDS),
        region: settings.region.clone(),
        token_key: token_key.to_vec(),
    }
}

/// Checks that the tables and the identity file name the same cluster.
fn ensure_same_cluster(
    data_dir: &DataDir,
    identity: Option<&Identity>,
    cluster: ClusterId,
) -> Result<(), Error> {
    let Some(identity) = identity else { return Ok(()) };
    let expected = identity.cluster(data_dir.path())?;
    if expected == cluster {
        return Ok(());
    }
    Err(Error::OtherCluster {
        path: data_dir.path().to_owned(),
        found: cluster.to_string(),
        expected: expected.to_string(),
        expected_by: "its identity.json",
    })
}
