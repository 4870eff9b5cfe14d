//! Reserves the last space of a file system for the node's journal and tables. Blobs on the same
//! file system could otherwise fill it, and a node that cannot write its log has to stop. The
//! reserve is a wrapper around a backend and changes nothing else about it.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;

use async_trait::async_trait;
use futures::StreamExt;
use parking_lot::Mutex;
use rustix::fs::fstatvfs;
use vaultaire_proto::BackendKey;
use vaultaire_storage::backend::{Backend, BlobAttributes, ByteStream, StoredBlob};
use vaultaire_storage::error::Error;
use vaultaire_storage::layer::Layer;
use vaultaire_storage::space::Space;

use super::backup_reserve::BackupReserve;

/// Enough for the journal and tables to continue for a long time: a new segment, a table journal, compactions.
const RESERVE_BYTES: u64 = 256 * 1024 * 1024;

/// On a small file system the reserve is one part in this many instead.
const RESERVE_PART: u64 = 4;

/// The free space is checked again after this many bytes of all bodies together.
const PROBE_EVERY_BYTES: u64 = 4 * 1024 * 1024;

type SpaceProbe = Arc<dyn Fn() -> io::Result<Space> + Send + Sync>;

/// The size of the reserve on a file system.
fn reserve_bytes(space: Space) -> u64 {
    RESERVE_BYTES.min(space.total_bytes / RESERVE_PART)
}

/// Whether the journal and tables may soon have no room, because files other than blobs use the reserve.
pub fn is_used_up(space: Space) -> bool {
    space.free_bytes < reserve_bytes(space) / 2
}

/// The space that all backends on one file system share. Each would count the same free bytes
/// otherwise.
struct SpaceBudget {
    probe: SpaceProbe,
    state: Mutex<SpaceUse>,
}

#[derive(Clone, Copy, Debug, Default)]
struct SpaceUse {
    /// Bytes that may still be written before the free space is checked again.
    allowed_bytes: u64,
    /// Bytes that are perhaps not written yet, so that the free space still includes them.
    in_flight_bytes: u64,
}

/// Bytes that are being written. Dropped when they are written or the write has failed.
struct InFlight {
    budget: Arc<SpaceBudget>,
    bytes: u64,
}

impl Drop for InFlight {
    fn drop(&mut self) {
        let mut state = self.budget.state.lock();
        state.in_flight_bytes = state.in_flight_bytes.saturating_sub(self.bytes);
    }
}

enum Refusal {
    Unknown(io::Error),
    Full(Space),
}

impl SpaceBudget {
    fn new(probe: SpaceProbe) -> Self {
        Self { probe, state: Mutex::default() }
    }

    /// The budget of the file system that holds `path`, shared by all callers.
    fn of(path: &Path) -> io::Result<Arc<Self>> {
        static BUDGETS: Mutex<BTreeMap<u64, Arc<SpaceBudget>>> = Mutex::new(BTreeMap::new());
        // The open folder keeps the probe working even if the folder is renamed or deleted.
        let folder = File::open(path)?;
        let device = folder.metadata()?.dev();
        let probe = move || fstatvfs(&folder).map(Space::from).map_err(io::Error::from);
        let new = || Arc::new(Self::new(Arc::new(probe)));
        Ok(Arc::clone(BUDGETS.lock().entry(device).or_insert_with(new)))
    }

    /// How many bytes may be written now by all backends together.
    fn room_bytes(&self, state: &SpaceUse) -> Result<(u64, Space), Refusal> {
        let space = (self.probe)().map_err(Refusal::Unknown)?;
        let kept = reserve_bytes(space).saturating_add(state.in_flight_bytes);
        Ok((space.free_bytes.saturating_sub(kept), space))
    }

    /// Checks whether there is room for `bytes`, without taking it.
    fn admit(&self, bytes: u64) -> Result<(), Refusal> {
        let (room, space) = self.room_bytes(&self.state.lock())?;
        if space.free_bytes >= reserve_bytes(space) && room >= bytes {
            return Ok(());
        }
        Err(Refusal::Full(space))
    }

    /// Takes room for bytes that are about to be written.
    fn take(self: &Arc<Self>, bytes: u64) -> Result<InFlight, Refusal> {
        let mut state = self.state.lock();
        if state.allowed_bytes < bytes {
            let (room, space) = self.room_bytes(&state)?;
            if room < bytes {
                return Err(Refusal::Full(space));
            }
            state.allowed_bytes = room.min(PROBE_EVERY_BYTES.max(bytes));
        }
        state.allowed_bytes -= bytes;
        state.in_flight_bytes = state.in_flight_bytes.saturating_add(bytes);
        Ok(InFlight { budget: Arc::clone(self), bytes })
    }
}

/// Wraps a backend and refuses writes that would use up the reserve.
#[derive(Clone)]
pub struct Reserved {
    inner: Arc<dyn Backend>,
    budget: Arc<SpaceBudget>,
}

impl fmt::Debug for Reserved {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("Reserved").field(&self.inner).finish()
    }
}

/// Reserves space for backups, and on the file system of the data directory also for the journal and tables.
pub fn reserve_space(
    inner: Arc<dyn Backend>,
    folder: &Path,
    data_dir: &Path,
) -> io::Result<Arc<dyn Backend>> {
    if std::fs::metadata(folder)?.dev() != std::fs::metadata(data_dir)?.dev() {
        return Ok(BackupReserve::wrap(inner, u64::MAX));
    }

    // Such a file system is often large, and nearly full of other files.
    let reserved = Reserved { inner, budget: SpaceBudget::of(data_dir)? };
    Ok(BackupReserve::wrap(Arc::new(reserved), RESERVE_BYTES))
}

impl Reserved {
    fn full_error(&self, operation: &'static str, refusal: Refusal) -> Error {
        let source = match refusal {
            Refusal::Unknown(source) => source,
            Refusal::Full(space) => io::Error::new(
                io::ErrorKind::StorageFull,
                format!(
                    "{} bytes are free, and {} of them are reserved for the node's own journal and tables",
                    space.free_bytes,
                    reserve_bytes(space)
                ),
            ),
        };
        Error::Full { backend: self.inner.id(), operation, source }
    }

    /// Takes room for every chunk separately, as other bodies are written at the same time.
    fn guarded(&self, body: ByteStream) -> ByteStream {
        let this = self.clone();
        let mut in_flight = None;
        Box::pin(body.map(move |chunk| {
            // The backend asks for the next chunk, so it has written the previous one.
            drop(in_flight.take());
            let chunk = chunk?;
            let bytes = u64::try_from(chunk.len()).unwrap_or(u64::MAX);
            let taken = this.budget.take(bytes);
            in_flight = Some(taken.map_err(|refusal| this.full_error("write", refusal))?);
            Ok(chunk)
        }))
    }
}

#[async_trait]
impl Layer for Reserved {
    fn inner(&self) -> &dyn Backend {
        &*self.inner
    }

    async fn put(
        &self,
        key: &BackendKey,
        attributes: &BlobAttributes,
        size_hint: Option<u64>,
        body: ByteStream,
    ) -> Result<StoredBlob, Error> {
        let admitted = self.budget.admit(size_hint.unwrap_or(0));
        admitted.map_err(|refusal| self.full_error("write", refusal))?;
        self.inner.put(key, attributes, size_hint, self.guarded(body)).await
    }

    async fn copy(
        &self,
        from: &BackendKey,
        to: &BackendKey,
        attributes: &BlobAttributes,
    ) -> Result<StoredBlob, Error> {
        let size_bytes = self.inner.head(from).await?.size_bytes;
        let admitted = self.budget.admit(size_bytes);
        let taken = admitted.and_then(|()| self.budget.take(size_bytes));
        let _in_flight = taken.map_err(|refusal| self.full_error("copy", refusal))?;
        self.inner.copy(from, to, attributes).await
    }

    async fn space(&self) -> Result<Option<Space>, Error> {
        let space = self.inner.space().await?;
        let without_reserve = |space: Space| Space {
            free_bytes: space.free_bytes.saturating_sub(reserve_bytes(space)),
            ..space
        };
        Ok(space.map(without_reserve))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use bytes::Bytes;
    use vaultaire_proto::BackendId;
    use vaultaire_storage::backend::one_chunk_stream;
    use vaultaire_storage::backends::memory::Memory;

    use super::*;

    const TOTAL: u64 = 100 * RESERVE_BYTES;

    fn cramped() -> (Reserved, Arc<AtomicU64>) {
        let free = Arc::new(AtomicU64::new(TOTAL));
        let seen = Arc::clone(&free);
        let probe: SpaceProbe = Arc::new(move || {
            Ok(Space { free_bytes: seen.load(Ordering::SeqCst), total_bytes: TOTAL })
        });
        let inner = Arc::new(Memory::new(BackendId(1), "memory"));
        (Reserved { inner, budget: Arc::new(SpaceBudget::new(probe)) }, free)
    }

    fn key(text: &str) -> BackendKey {
        BackendKey::parse(text).unwrap()
    }

    async fn put(backend: &dyn Backend, name: &str, bytes: Vec<u8>) -> Result<StoredBlob, Error> {
        let size_bytes = u64::try_from(bytes.len()).unwrap();
        let body = one_chunk_stream(Bytes::from(bytes));
        backend.put(&key(name), &BlobAttributes::default(), Some(size_bytes), body).await
    }

    #[tokio::test]
    async fn the_reserve_is_not_for_blobs_and_what_is_there_stays_readable() {
        let (backend, free) = cramped();
        let backend: &dyn Backend = &backend;
        put(backend, "a", vec![1; 100]).await.unwrap();
        free.store(RESERVE_BYTES + 99, Ordering::SeqCst);
        let refused = put(backend, "b", vec![1; 100]).await.unwrap_err();
        assert!(matches!(refused, Error::Full { .. }), "{refused:?}");
        assert!(matches!(
            backend.copy(&key("a"), &key("c"), &Default::default()).await,
            Err(Error::Full { .. })
        ));
        assert_eq!(backend.head(&key("a")).await.unwrap().size_bytes, 100);
        backend.delete(&key("a")).await.unwrap();
        put(backend, "b", vec![1; 99]).await.unwrap();
    }

    #[tokio::test]
    async fn a_body_is_cut_when_others_took_the_space_meanwhile() {
        let (backend, free) = cramped();
        let backend: &dyn Backend = &backend;
        let chunk = Bytes::from(vec![1; usize::try_from(PROBE_EVERY_BYTES).unwrap()]);
        let body = futures::stream::iter(0..2).map(move |_| {
            free.fetch_sub(TOTAL / 2, Ordering::SeqCst);
            Ok(chunk.clone())
        });
        let outcome =
            backend.put(&key("a"), &BlobAttributes::default(), None, Box::pin(body)).await;
        assert!(matches!(outcome, Err(Error::Full { .. })), "{outcome:?}");
        assert!(backend.head(&key("a")).await.is_err(), "nothing was stored");
    }

    /// Writes 128 bodies in turns. Each chunk is on disk only when the next one is requested.
    #[test]
    fn bodies_that_come_together_leave_the_reserve_alone() {
        const CHUNK: u64 = 1 << 20;
        let (backend, free) = cramped();
        let room = 100 * CHUNK;
        free.store(RESERVE_BYTES + room, Ordering::SeqCst);
        let mut bodies: Vec<Option<InFlight>> = (0..128).map(|_| None).collect();
        let mut written = 0;
        for _ in 0..8 {
            for body in &mut bodies {
                if let Some(chunk) = body.take() {
                    free.fetch_sub(chunk.bytes, Ordering::SeqCst);
                    written += chunk.bytes;
                }
                *body = backend.budget.take(CHUNK).ok();
            }
        }
        bodies.clear();
        assert_eq!(written, room, "all that may be taken is, and nothing more");
        assert_eq!(backend.budget.state.lock().in_flight_bytes, 0);
        assert!(backend.budget.take(1).is_err());
        assert!(backend.budget.admit(0).is_ok());
    }

    #[test]
    fn a_file_system_has_one_account() {
        let folder = tempfile::tempdir().unwrap();
        let of = |name: &str| {
            let path = folder.path().join(name);
            std::fs::create_dir(&path).unwrap();
            SpaceBudget::of(&path).unwrap()
        };
        let (one, other) = (of("one"), of("other"));
        assert!(Arc::ptr_eq(&one, &other));
        drop(folder);
        assert!(one.admit(0).is_ok(), "also when the folder that it was made for is gone");
    }

    #[test]
    fn a_small_file_system_keeps_a_part_and_a_large_one_a_fixed_size() {
        let of = |total_bytes| reserve_bytes(Space { free_bytes: 0, total_bytes });
        assert_eq!(of(400 * 1024 * 1024), 100 * 1024 * 1024);
        assert_eq!(of(TOTAL), RESERVE_BYTES);
        let space = Space::from(fstatvfs(File::open("/").unwrap()).unwrap());
        assert!(space.total_bytes >= space.free_bytes && space.total_bytes > 0);
    }
}
