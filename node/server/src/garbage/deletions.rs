//! Concurrent deletion on backends.

use std::sync::Arc;

use futures::StreamExt;
use futures::stream;
use vaultaire_proto::BackendKey;
use vaultaire_storage::backend::Backend;
use vaultaire_storage::error::Error;

/// How many blobs of a backend are deleted at the same time.
pub const DELETES_IN_FLIGHT: usize = 16;

/// Deletes a batch concurrently. Returns the outcome of each deletion, in no particular order. The
/// backend identifies itself first: it may belong to a later generation of the cluster by now, or
/// the place to another backend, whose keys no row knows.
pub async fn delete_all<T: Send + 'static>(
    backend: &Arc<dyn Backend>,
    batch: Vec<(T, BackendKey)>,
) -> Result<Vec<(T, Result<(), Error>)>, Error> {
    backend.identify().await?;
    let deletions = stream::iter(batch).map(|(of, key)| {
        let backend = Arc::clone(backend);
        async move { (of, backend.delete(&key).await) }
    });
    Ok(deletions.buffer_unordered(DELETES_IN_FLIGHT).collect().await)
}
