//! The first half of start-up for a gateway, a node that serves S3 but has no journal, Raft groups or disks. It
//! asks the other nodes for the cluster's founding data, and opens only backends that all nodes can reach.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::data_dir::identity::{DataDir, Identity};
use vaultaire_cluster::error::Error;
use vaultaire_cluster::gateway::catalog::{MemberClient, RemoteCatalog};
use vaultaire_cluster::gateway::roster;
use vaultaire_cluster::peer::pool::PeerPool;
use vaultaire_cluster::peer_services::command_level::CommandLevelCheck;
use vaultaire_cluster::raft::group::Groups;
use vaultaire_cluster::runtime::clock::NodeClock;
use vaultaire_data::data::deletion_guard::DeletionGuard;
use vaultaire_data::recovery::used_epochs::UsedEpochs;
use vaultaire_proto::row::ClusterRow;
use vaultaire_proto::{Answer, ClusterId, Consistency, GroupId, Query};
use vaultaire_router::epochs::Epochs;
use vaultaire_runtime::config::settings::{NodeKind, Settings};

use crate::start::bootstrap;
use crate::start::engine::{self, Engine, PeerState, StartInputs};
use crate::start::stopwatch::Stopwatch;

/// Pause between attempts to find a node that answers, and how often their failure is logged.
const PAUSE: Duration = Duration::from_millis(200);
const WARN_EVERY: Duration = Duration::from_secs(10);

/// Returns once the cluster has recorded this start.
pub async fn start(
    data_dir: &DataDir,
    identity: &Identity,
    settings: &Settings,
    inputs: StartInputs,
    stopwatch: &mut Stopwatch,
) -> Result<Engine, Error> {
    settings.check_backends(NodeKind::Gateway)?;
    engine::ensure_peer_address(identity, settings)?;
    let local = engine::load_gateway_identity(data_dir, identity, settings)?;
    let peer_state = PeerState::new(&local, data_dir, inputs.directory);
    if let Some(port) = inputs.port {
        peer_state.look_for_nodes(&port, settings);
        peer_state.serve(data_dir, port, &local)?;
    }
    let pool = Arc::clone(&peer_state.pool);
    pool.learn(roster::load(data_dir.path())?, Vec::new());
    let clock = NodeClock::system();
    let client = Arc::new(MemberClient::new(Arc::clone(&pool), Arc::clone(&clock)));
    let cluster = fetch_cluster(&client, &pool, data_dir.path(), local.cluster).await?;
    stopwatch.lap("the cluster's answer");
    let groups = Arc::new(Groups::none());
    let allowed_commands = Arc::clone(groups.allowed_commands());
    let catalog =
        Arc::new(RemoteCatalog { cluster, client: Arc::clone(&client), allowed_commands });
    let proposer = Proposer::new(catalog, Arc::clone(&clock) as _);
    let incarnation = bootstrap::register(&proposer, local.node, settings).await?;
    roster::follow(&pool, proposer.catalog(), data_dir.path()).await?;
    let support =
        CommandLevelCheck::new(&proposer, &pool, &peer_state.about, groups.allowed_commands());
    let (backends, ()) = tokio::try_join!(
        bootstrap::open_backends(
            &proposer,
            &support,
            local.node,
            settings,
            Arc::clone(&peer_state.registry)
        ),
        bootstrap::close_former_epochs(&proposer, local.node, incarnation),
    )?;
    let watch = engine::backend_watch(&pool, &backends, settings);
    watch.follow(proposer.catalog()).await?;
    stopwatch.lap("backends and initial metadata");
    let epochs =
        Epochs::new(proposer.shared_catalog(), Arc::clone(&clock) as _, local.node, incarnation);
    epochs.avoid(UsedEpochs {
        catalog: proposer.shared_catalog(),
        registry: Arc::clone(&backends.registry),
    });
    let deletion_guard =
        Arc::new(DeletionGuard::new(&settings.garbage, proposer.catalog().cluster().shards));
    Ok(Engine {
        groups,
        pool,
        about: peer_state.about,
        proposer,
        clock,
        node: local.node,
        cipher: Arc::new(local.cipher),
        authority: local.authority,
        backends,
        watch: Arc::new(watch),
        epochs,
        incarnation,
        deletion_guard,
        cut: None,
        gateway: Some(client),
    })
}

/// Asks for the cluster's founding data, for ever: the other nodes may start hours later.
async fn fetch_cluster(
    client: &MemberClient,
    pool: &PeerPool,
    data_dir: &Path,
    expected: ClusterId,
) -> Result<ClusterRow, Error> {
    let began = Instant::now();
    let mut warned = began;
    loop {
        let asked = client.query(GroupId::CONTROL, &Query::Cluster, Consistency::Stale).await;
        match asked {
            Ok(Answer::Cluster(Some(row))) if row.cluster == expected => return Ok(row),
            Ok(Answer::Cluster(Some(row))) => {
                return Err(Error::OtherCluster {
                    path: data_dir.to_owned(),
                    found: row.cluster.to_string(),
                    expected: expected.to_string(),
                    expected_by: "its identity.json",
                });
            }
            Ok(_) | Err(_) => {}
        }
        if warned.elapsed() >= WARN_EVERY {
            warned = Instant::now();
            let nodes = pool.gateway_nodes();
            let asked: Vec<&str> = nodes.iter().map(|row| row.address.as_str()).collect();
            tracing::warn!(
                waited_s = began.elapsed().as_secs(), nodes = ?asked,
                "no node responds to this gateway: the nodes are down, or the gateway was removed"
            );
        }
        tokio::time::sleep(PAUSE).await;
    }
}
