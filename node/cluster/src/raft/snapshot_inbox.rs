//! Stores the Raft snapshots that this node is receiving. If a transfer breaks off, its chunks are kept for a
//! while, and any sender with a snapshot of the same state can resume it.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use vaultaire_proto::GroupId;

use super::snapshot::{ReceivedSnapshot, SnapshotReceiver};
use super::types::SnapshotMeta;
use crate::error::Error;
use crate::journal::disk::Disk;
use crate::machine::Machine;
use crate::refusal::{Refusal, stopped};
use crate::runtime::executor::Executor;
use crate::runtime::idle::{IdleTimer, UseGuard};
use crate::tables::stream::ReceivedProgress;

/// Snapshots are received one after another: each may fill a good part of a disk.
const SNAPSHOTS_AT_ONCE: usize = 1;

/// How long an incomplete snapshot is kept. Then the sender has dropped it or sent entries instead.
const IDLE_MAX: Duration = Duration::from_secs(120);

/// The folder that snapshots are received into.
pub struct SnapshotInbox {
    disk: Arc<dyn Disk>,
    folder: PathBuf,
    pub place: Executor,
    free: Arc<Semaphore>,
}

impl std::fmt::Debug for SnapshotInbox {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Landing").field("folder", &self.folder).finish_non_exhaustive()
    }
}

impl SnapshotInbox {
    /// Empties the folder: nothing in it was synced, so it is fetched again. Blocks on the disk.
    pub fn clear(machine: &dyn Machine, folder: PathBuf) -> Result<Self, Error> {
        let (disk, place) = (machine.disk(), machine.place());
        disk.create_directory(&folder).map_err(|source| Error::file("create", &folder, source))?;
        let left = disk.list(&folder).map_err(|source| Error::file("list", &folder, source))?;
        for path in left.iter().map(|name| folder.join(name)) {
            disk.remove(&path).map_err(|source| Error::file("remove", &path, source))?;
        }
        Ok(Self { disk, folder, place, free: Arc::new(Semaphore::new(SNAPSHOTS_AT_ONCE)) })
    }

    /// Reserves the folder for one snapshot.
    pub fn land(&self) -> Result<OwnedSemaphorePermit, Refusal> {
        Arc::clone(&self.free).try_acquire_owned().map_err(|_| Refusal::Occupied)
    }

    /// Fails while a snapshot is being received.
    pub fn ensure_free(&self) -> Result<(), Refusal> {
        if self.free.available_permits() == 0 { Err(Refusal::Occupied) } else { Ok(()) }
    }

    fn path(&self, group: GroupId) -> PathBuf {
        self.folder.join(format!("group-{group}"))
    }

    /// How much of a snapshot has come. `None` if the file is of another state or cannot be read.
    pub async fn progress(
        &self,
        group: GroupId,
        described: SnapshotMeta,
    ) -> Option<ReceivedProgress> {
        let (disk, path) = (Arc::clone(&self.disk), self.path(group));
        let looked =
            self.place.run(move || ReceivedSnapshot::progress(&disk, &path, &described)).await;
        looked.ok().flatten()
    }

    /// Removes a partial snapshot that could not be written, for example because the disk is full.
    pub async fn discard(&self, group: GroupId) {
        let (disk, path) = (Arc::clone(&self.disk), self.path(group));
        let removed = self.place.run(move || disk.remove(&path)).await;
        tracing::warn!(%group, gone = ?removed, "a partial snapshot could not be written, and is removed");
    }

    /// Opens the file to write chunks from number `first` on.
    pub async fn open(
        &self,
        group: GroupId,
        first: u64,
        described: &SnapshotMeta,
    ) -> Result<SnapshotReceiver, Refusal> {
        let (disk, path) = (Arc::clone(&self.disk), self.path(group));
        if first == 0 {
            let created = self.place.run(move || SnapshotReceiver::create(disk, &path)).await;
            return Ok(created.map_err(stopped)??);
        }
        let received = self.progress(group, described.clone()).await;
        let Some(received) = received.filter(|received| received.start.chunks == first) else {
            return Err(Refusal::OutOfStep);
        };
        let opened =
            self.place.run(move || SnapshotReceiver::resume(disk, &path, received.bytes)).await;
        Ok(opened.map_err(stopped)??)
    }
}

/// The partly received snapshot of one group, if there is one.
#[derive(Default)]
pub struct PartialSnapshot(Mutex<Option<PartialFile>>);

struct PartialFile {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    /// The permit of the folder: free while no snapshot is being received.
    free: Arc<Semaphore>,
    idle: IdleTimer,
}

impl PartialSnapshot {
    /// Marks the file as in use until the guard is dropped.
    pub fn begin(&self, landing: &SnapshotInbox, group: GroupId) -> UseGuard {
        let (disk, path) = (Arc::clone(&landing.disk), landing.path(group));
        let partial =
            PartialFile { disk, path, free: Arc::clone(&landing.free), idle: IdleTimer::default() };
        self.0.lock().insert(partial).idle.start_use()
    }

    /// Forgets the file: the snapshot is complete, or was removed.
    pub fn end(&self) {
        *self.0.lock() = None;
    }

    /// Takes a file that is no longer written, with the permit, so that nothing arrives meanwhile.
    fn take_idle(&self) -> Option<(PartialFile, OwnedSemaphorePermit)> {
        let mut partial = self.0.lock();
        let permit = Arc::clone(&partial.as_ref()?.free).try_acquire_owned().ok()?;
        Some((partial.take_if(|partial| partial.idle.is_expired(IDLE_MAX))?, permit))
    }

    /// Removes a snapshot whose transfer does not continue. Called regularly.
    pub async fn remove_if_idle(&self, group: GroupId, place: &Executor) {
        let Some((PartialFile { disk, path, .. }, _permit)) = self.take_idle() else { return };
        let removed = place.run(move || disk.remove(&path)).await;
        tracing::info!(%group, gone = ?removed, "a snapshot transfer stalled: the partial snapshot is removed");
    }
}
