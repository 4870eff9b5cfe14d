//! Takes a request's share of a memory budget, and waits a limited time for it.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::error::Error;
use crate::limits;

/// The error for a request that waited too long for its share of the memory budget.
pub fn memory_exhausted() -> Error {
    Error::slow_down("Too many bytes of requests are in memory; try again in a second.")
}

/// Acquires a share of a memory budget, or fails with `SlowDown` after a timeout.
pub async fn acquire_share(
    budget: &Arc<Semaphore>,
    bytes: usize,
) -> Result<OwnedSemaphorePermit, Error> {
    // This cannot overtake a waiting request, since released permits go to the waiters first.
    if let Ok(permit) = Arc::clone(budget).try_acquire_many_owned(permits(bytes)) {
        return Ok(permit);
    }
    let permit = budget.clone().acquire_many_owned(permits(bytes));
    match Box::pin(tokio::time::timeout(limits::IN_FLIGHT_PATIENCE, permit)).await {
        Ok(Ok(permit)) => Ok(permit),
        Ok(Err(_)) | Err(_) => Err(memory_exhausted()),
    }
}

/// One permit per byte, but at most 1 MiB for a chunk, so that it fits a small budget.
pub fn permits(bytes: usize) -> u32 {
    const CHUNK_MAX: usize = 1024 * 1024;
    u32::try_from(bytes.min(CHUNK_MAX)).unwrap_or(u32::MAX)
}
