//! Asks the stores that several nodes share whether the cluster has gone on without this node. Other
//! nodes tell it sooner, but it may be cut off from them.

use std::time::Duration;

use tokio::time::sleep;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::peer::pool::PeerPool;
use vaultaire_cluster::raft::directory::Directory;
use vaultaire_cluster::raft::objections;
use vaultaire_proto::{GroupId, NodeId};
use vaultaire_runtime::config::settings::Settings;
use vaultaire_storage::error::Error as StorageError;
use vaultaire_storage::registry::{self, Registry};

use crate::recovery::former_cluster::FormerCluster;

/// Stores charge for each request, and refuse deletions of such a node at once.
pub const PAUSE: Duration = Duration::from_secs(60);

/// Most starts are over by then, and ask the stores when they open them.
const START_PATIENCE: Duration = Duration::from_secs(5);

/// Ends this node if a store belongs to a later generation.
pub async fn step(registry: &Registry, pool: &PeerPool) {
    for backend in registry.all() {
        if backend.is_relayed() || backend.kind().is_of_node() {
            continue;
        }
        if let Err(error @ StorageError::Superseded { .. }) = backend.identify().await {
            pool.give_way(&error.to_string());
        }
    }
}

/// Returns why a start must end, once a store belongs to a later generation than the one that this node
/// has joined or begins. A start opens its stores when it has a majority, and the last of the former nodes
/// would wait for one for ever.
pub async fn superseded_while_starting(
    directory: &Directory,
    settings: &Settings,
    (node, generation): (NodeId, u32),
) -> Error {
    loop {
        sleep(START_PATIENCE).await;
        let control = directory.get(GroupId::CONTROL).map(|control| control.table.view());
        let Some(known) = control.and_then(|view| FormerCluster::of_control(&view)) else {
            continue;
        };
        for named in settings.backends.iter().filter(|named| !named.kind().is_of_node()) {
            // The rows of a node that still catches up may be of an earlier generation than it is.
            let Some(claim) = known.opening(named, node, known.cluster.generation) else {
                continue;
            };
            if let Err(error @ StorageError::Superseded { found, .. }) =
                registry::open(&named.config, claim).await
                && found > generation
            {
                return objections::superseded(error.to_string());
            }
        }
        sleep(PAUSE).await;
    }
}
