//! Finds the write epochs (spans of uploads that share a blob key prefix) that were already used before the metadata
//! was rolled back. New blob keys in such an epoch could collide with those of objects that await salvage.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::join_all;
use tokio::time::timeout;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::{BlobKey, Catalog, Consistency};
use vaultaire_router::epochs::FormerUse;
use vaultaire_storage::registry::Registry;

/// Short, because an upload waits for the answer. If a backend does not respond, the search for unknown blobs still
/// finds its former blobs by their time (`verify/orphans.rs`).
const ANSWER_MAX: Duration = Duration::from_secs(1);

pub struct UsedEpochs {
    pub catalog: Arc<dyn Catalog>,
    pub registry: Arc<Registry>,
}

impl std::fmt::Debug for UsedEpochs {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("UsedEpochs").finish_non_exhaustive()
    }
}

#[async_trait]
impl FormerUse for UsedEpochs {
    /// Backends are queried only while blobs without a row are being kept after a recovery.
    async fn is_used(&self, key: &BlobKey) -> bool {
        let status =
            timeout(ANSWER_MAX, queries::cluster_status(&*self.catalog, Consistency::Stale));
        if !matches!(status.await, Ok(Ok(status)) if status.unreconciled_since.is_some()) {
            return false;
        }

        let prefix = &key.epoch_prefix(self.catalog.cluster().cluster);
        let listings = self.registry.all().into_iter().map(|backend| async move {
            let page = timeout(ANSWER_MAX, backend.list(prefix, None, 1)).await;
            matches!(page, Ok(Ok(blobs)) if !blobs.is_empty())
        });
        join_all(listings).await.contains(&true)
    }
}
