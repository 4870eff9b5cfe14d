//! Limits the response memory that reads of one backend may hold, so that an unresponsive backend cannot starve reads
//! of the others. A small read holds its memory for as long as it waits for the backend. That wait is short only if the
//! blob has other copies.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::RwLock;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use vaultaire_proto::BackendId;
use vaultaire_storage::error::Error as StorageError;

use crate::error::Error;
use crate::memory_budget::acquire_share;

/// The error keeps its S3 form inside, which is restored when it is sent to the client.
pub(crate) fn in_storage(error: Error) -> StorageError {
    StorageError::Body { source: Box::new(error) }
}

#[derive(Debug)]
pub struct ReadShares {
    /// The most that reads of one backend hold.
    bytes_max: usize,
    backends: RwLock<BTreeMap<BackendId, Arc<Semaphore>>>,
}

impl ReadShares {
    pub fn new(bytes_max: usize) -> Self {
        let bytes_max = bytes_max.min(Semaphore::MAX_PERMITS);
        Self { bytes_max, backends: RwLock::default() }
    }

    /// Waits until the reads of a backend leave room for one more.
    pub async fn acquire(
        &self,
        backend: BackendId,
        bytes: usize,
    ) -> Result<OwnedSemaphorePermit, StorageError> {
        let known = self.backends.read().get(&backend).cloned();
        let share = known.unwrap_or_else(|| {
            let fresh = || Arc::new(Semaphore::new(self.bytes_max));
            Arc::clone(self.backends.write().entry(backend).or_insert_with(fresh))
        });
        acquire_share(&share, bytes).await.map_err(in_storage)
    }
}
