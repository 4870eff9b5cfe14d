//! Writes one body to several backends under the same key: all copies are stored, or none. The
//! slowest backend sets the pace, and no other is ahead of it by more than a chunk.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{join_all, try_join_all};
use futures::{StreamExt, TryStreamExt};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use vaultaire_proto::{BackendId, BackendKey};
use vaultaire_storage::backend::{Backend, BlobAttributes, ByteStream};
use vaultaire_storage::error::Error as StorageError;

/// Chunks that one backend may be ahead of another.
const CHUNKS_AHEAD: usize = 1;

/// How long to wait for the deletion of the other copies after one failed. Garbage collection deletes the rest.
const UNDO_TIMEOUT: Duration = Duration::from_secs(5);

/// The backend that failed, and its error. `None` means that the body itself failed.
pub type Failure = (Option<BackendId>, StorageError);

/// Writes a body to every backend and returns its size. On success all copies are durable.
pub async fn put(
    backends: &[Arc<dyn Backend>],
    key: &BackendKey,
    attributes: &BlobAttributes,
    size_bytes: Option<u64>,
    body: ByteStream,
) -> Result<u64, Failure> {
    // A single copy takes the body as it comes.
    if let [only] = backends {
        let body_failed = Arc::new(AtomicBool::new(false));
        let failure_flag = Arc::clone(&body_failed);
        let body = body.inspect_err(move |_| failure_flag.store(true, Ordering::Relaxed)).boxed();
        let stored = put_copy(&**only, key, attributes, size_bytes, body).await;
        let blamed = (!body_failed.load(Ordering::Relaxed)).then(|| only.id());
        return stored.map_err(|error| (blamed, error));
    }
    let stored: Mutex<Vec<Arc<dyn Backend>>> = Mutex::default();
    let (senders, bodies): (Vec<_>, Vec<_>) =
        backends.iter().map(|_| mpsc::channel(CHUNKS_AHEAD)).unzip();
    let writes = backends.iter().zip(bodies).map(|(backend, body)| {
        let stored = &stored;
        async move {
            let mut body = body;
            let body = futures::stream::poll_fn(move |context| body.poll_recv(context)).boxed();
            let written = put_copy(&**backend, key, attributes, size_bytes, body).await;
            let size = written.map_err(|error| (Some(backend.id()), error))?;
            stored.lock().push(Arc::clone(backend));
            Ok::<u64, Failure>(size)
        }
    });
    let outcome = {
        let mut writes = std::pin::pin!(try_join_all(writes));
        tokio::select! {
            biased;
            sizes = &mut writes => sizes.and_then(|sizes| common_size(key, &sizes)),
            fed = feed(body, senders) => match fed {
                Ok(()) => writes.await.and_then(|sizes| common_size(key, &sizes)),
                Err(error) => Err((None, error)),
            },
        }
    };
    if outcome.is_err() {
        undo(stored.into_inner(), key).await;
    }
    outcome
}

/// Writes one copy and returns its size. A copy in a store that runs without its volume would vanish when the volume
/// returns, and a new blob has no other source. So the store must show its identity after the write.
async fn put_copy(
    backend: &dyn Backend,
    key: &BackendKey,
    attributes: &BlobAttributes,
    size_bytes: Option<u64>,
    body: ByteStream,
) -> Result<u64, StorageError> {
    let stored = backend.put(key, attributes, size_bytes, body).await?;

    if backend.capabilities().may_start_empty {
        backend.identify().await?;
    }
    Ok(stored.size_bytes)
}

/// Sends every chunk to every backend. A failed body fails every write. A backend that takes no
/// more chunks has failed: then this never returns, and the caller waits for that backend's error.
/// If the streams ended here, the body would look complete to the other backends.
async fn feed(
    mut body: ByteStream,
    senders: Vec<mpsc::Sender<Result<Bytes, StorageError>>>,
) -> Result<(), StorageError> {
    while let Some(chunk) = body.next().await {
        let (failed, chunk) = match chunk {
            Ok(chunk) => (None, chunk),
            Err(error) => (Some(error), Bytes::new()),
        };
        let given = senders.iter().map(|sender| {
            let part = match &failed {
                None => Ok(chunk.clone()),
                Some(_) => Err(StorageError::Body { source: "the body failed".into() }),
            };
            async move { sender.send(part).await.is_ok() }
        });
        let all = join_all(given).await.into_iter().all(|taken| taken);
        if let Some(error) = failed {
            return Err(error);
        }
        if !all {
            return std::future::pending().await;
        }
    }
    Ok(())
}

/// Checks that all copies have the same size. If not, a backend stored something else.
fn common_size(key: &BackendKey, sizes: &[u64]) -> Result<u64, Failure> {
    match sizes.split_first() {
        Some((size, others)) if others.iter().all(|other| other == size) => Ok(*size),
        _ => {
            let reason = format!("its copies have {sizes:?} bytes");
            Err((None, StorageError::Corrupt { subject: key.to_string(), reason }))
        }
    }
}

/// Deletes the copies that were stored. No row refers to them, since the write was not proposed.
async fn undo(stored: Vec<Arc<dyn Backend>>, key: &BackendKey) {
    let deletes = join_all(stored.iter().map(|backend| backend.delete(key)));
    if tokio::time::timeout(UNDO_TIMEOUT, deletes).await.is_err() {
        tracing::debug!(%key, "copies of a failed write are left to garbage collection");
    }
}

#[cfg(test)]
mod tests {
    use futures::stream;
    use vaultaire_storage::backends::memory::Memory;
    use vaultaire_storage::backends::memory::faults::Faults;

    use super::*;
    use crate::test_support::faulty::FaultyBackend;

    fn key() -> BackendKey {
        BackendKey::parse("w/a").unwrap()
    }

    fn three(faults: Faults) -> Vec<Arc<dyn Backend>> {
        let memory = |id: u32| Memory::new(BackendId(id), format!("m{id}"));
        let last = Memory::with_faults(BackendId(3), "m3", faults);
        vec![Arc::new(memory(1)), Arc::new(memory(2)), Arc::new(last)]
    }

    fn chunks(count: usize) -> ByteStream {
        let chunk = |at: usize| Ok(Bytes::from(vec![at as u8; 1000 + at]));
        Box::pin(stream::iter((0..count).map(chunk)))
    }

    async fn write(backends: &[Arc<dyn Backend>], body: ByteStream) -> Result<u64, Failure> {
        put(backends, &key(), &BlobAttributes::default(), None, body).await
    }

    async fn held(backends: &[Arc<dyn Backend>]) -> Vec<bool> {
        join_all(backends.iter().map(|backend| async { backend.head(&key()).await.is_ok() })).await
    }

    #[tokio::test]
    async fn every_copy_is_the_whole_body() {
        let backends = three(Faults::NONE);
        write(&backends, chunks(100)).await.unwrap();
        let mut wanted = Vec::new();
        for at in 0..100 {
            wanted.extend_from_slice(&vec![at as u8; 1000 + at]);
        }
        for backend in &backends {
            let found = backend.get(&key(), None).await.unwrap().collect(u64::MAX).await.unwrap();
            assert_eq!(found, wanted);
        }
    }

    #[tokio::test]
    async fn a_copy_that_fails_takes_the_others_back() {
        // A backend that has the key already keeps its old blob.
        for failing in 0..3 {
            let backends = three(Faults::NONE);
            let body = || Box::pin(stream::iter([Ok(Bytes::from_static(b"old"))]));
            backends[failing].put(&key(), &BlobAttributes::default(), None, body()).await.unwrap();
            let (backend, error) = write(&backends, chunks(100)).await.unwrap_err();
            assert_eq!(backend, Some(backends[failing].id()));
            assert!(matches!(error, StorageError::AlreadyExists { .. }), "{error:?}");
            let mut wanted = vec![false; 3];
            wanted[failing] = true;
            assert_eq!(held(&backends).await, wanted);
        }
    }

    #[tokio::test]
    async fn a_body_that_fails_leaves_nothing_anywhere() {
        let backends = three(Faults::NONE);
        let broken = stream::iter([Err(StorageError::Stopped { operation: "send" })]);
        let (backend, error) = write(&backends, chunks(5).chain(broken).boxed()).await.unwrap_err();
        assert_eq!(backend, None);
        assert!(matches!(error, StorageError::Stopped { .. }), "the body's own error: {error:?}");
        assert_eq!(held(&backends).await, [false; 3]);
    }

    #[tokio::test(start_paused = true)]
    async fn half_a_body_never_looks_whole() {
        let mut backends = three(Faults::NONE);
        backends[0] = Arc::new(FaultyBackend::quitting(Memory::new(BackendId(1), "m1")));
        let (backend, error) = write(&backends, chunks(100)).await.unwrap_err();
        assert_eq!(backend, Some(BackendId(1)), "the one that failed says why: {error:?}");
        assert!(matches!(error, StorageError::Stopped { .. }), "{error:?}");
        assert_eq!(held(&backends).await, [false; 3]);
    }

    #[tokio::test]
    async fn a_failed_body_is_not_the_backends_fault() {
        let backends = three(Faults::NONE);
        let broken = || stream::iter([Err(StorageError::Stopped { operation: "read" })]).boxed();
        assert_eq!(write(&backends[..1], broken()).await.unwrap_err().0, None);
        assert_eq!(write(&backends[..1], chunks(2)).await.unwrap(), 2001);
    }
}
