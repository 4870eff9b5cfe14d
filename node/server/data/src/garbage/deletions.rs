//! Deletes blobs from backends. The collector and the sweep must pass evidence from the catalog that a blob is
//! unreferenced. Moves, compaction, repair and recovery delete nothing themselves: they only change the catalog.

use std::sync::Arc;

use futures::StreamExt;
use futures::stream;
use vaultaire_proto::catalog::queries::SweepView;
use vaultaire_proto::row::EpochState;
use vaultaire_proto::{BackendKey, BlobKey, ClusterId};
use vaultaire_storage::backend::Backend;
use vaultaire_storage::error::Error;

use crate::garbage::successors::Dispensable;

/// How many blobs of a backend are deleted at the same time.
pub const DELETES_IN_FLIGHT: usize = 16;

/// The key of a blob that nothing refers to, and that nothing can refer to later (I3).
#[derive(Clone, Debug)]
pub struct Unreferenced(BackendKey);

impl Unreferenced {
    /// Garbage never becomes live again.
    pub fn garbage(garbage: &Dispensable, cluster: ClusterId) -> Self {
        Self(garbage.row().location.key.backend_key(cluster))
    }

    /// A blob of a closed epoch that has no row. `view` is the answer to a query that named it.
    pub fn orphan(view: &SweepView, blob: BlobKey, cluster: ClusterId) -> Option<Self> {
        let is_closed = matches!(view.epoch.as_ref()?.state, EpochState::Closed { .. });
        (is_closed && !view.kept.contains(&blob)).then(|| Self(blob.backend_key(cluster)))
    }
}

/// Deletes a batch concurrently, and returns each outcome in no particular order. The backend's identity is checked
/// first: a recovered cluster may have taken it over, or the location may now hold another backend, whose keys have no
/// rows.
pub async fn delete_all<T: Send + 'static>(
    backend: &Arc<dyn Backend>,
    batch: Vec<(T, Unreferenced)>,
) -> Result<Vec<(T, Result<(), Error>)>, Error> {
    backend.identify().await?;
    let deletions = stream::iter(batch).map(|(of, Unreferenced(key))| {
        let backend = Arc::clone(backend);
        async move { (of, backend.delete(&key).await) }
    });
    Ok(deletions.buffer_unordered(DELETES_IN_FLIGHT).collect().await)
}
