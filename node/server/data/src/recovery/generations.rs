//! Checks the identity files of shared stores for a later catalog generation, which means that the cluster was
//! recovered without this node. Other nodes report that sooner, but this node may be partitioned from them.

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

/// A long interval suffices: stores charge for each request, and deletions by a fenced node are refused anyway.
pub const PAUSE: Duration = Duration::from_secs(60);

/// The delay before a starting node checks. Most starts finish sooner, and check the stores when they open them.
const START_PATIENCE: Duration = Duration::from_secs(5);

/// Stops this node if a store belongs to a later generation.
pub async fn step(registry: &Registry, pool: &PeerPool) {
    for backend in registry.all() {
        if backend.is_relayed() || backend.kind().is_of_node() {
            continue;
        }
        if let Err(error @ StorageError::Superseded { .. }) = backend.identify().await {
            pool.stop_as_superseded(&error.to_string());
        }
    }
}

/// Returns the reason to abort startup, once a store belongs to a later generation than this node's. Startup opens the
/// stores only with a quorum, for which the last of the former nodes would wait forever.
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
            // The catalog of a node that is still catching up may show an earlier generation than the node has joined.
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
