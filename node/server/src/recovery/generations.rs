//! Asks the stores that several nodes share whether the cluster has gone on without this node. Other
//! nodes tell it sooner, but it may be cut off from them.

use std::time::Duration;

use vaultaire_cluster::peer::pool::PeerPool;
use vaultaire_storage::error::Error as StorageError;
use vaultaire_storage::registry::Registry;

/// Stores charge for each request, and refuse deletions of such a node at once.
pub const PAUSE: Duration = Duration::from_secs(60);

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
