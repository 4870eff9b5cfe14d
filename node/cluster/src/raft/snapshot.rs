//! A snapshot as openraft passes it around: a view of the tables on the sender, a checked file on
//! the receiver. Chunks are read one by one, when they are needed.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use openraft::RaftSnapshotBuilder;

use super::codec;
use super::types::{SnapshotMeta, TypeConfig};
use crate::error::Error;
use crate::journal::disk::{Disk, File};
use crate::raft::types::{CommittedLeaderId, Membership};
use crate::runtime::idle::UseGuard;
use crate::tables::meta::Meta;
use crate::tables::pinned::Pins;
use crate::tables::stream::{self, Chunks, FRAME_BYTES, ReceivedProgress, ResumePoint};
use crate::tables::table::Table;
use crate::tables::view::View;

pub enum SnapshotData {
    /// A view of this node's tables, which does not change while this is held.
    View { view: View, meta: Meta, pins: Arc<Pins> },
    /// A file from another node.
    Received(ReceivedSnapshot),
}

/// Chunks are checked as they are taken.
pub type ChunkResults = Box<dyn Iterator<Item = Result<Bytes, Error>> + Send>;

impl SnapshotData {
    /// The chunks to install.
    pub fn chunks(&self) -> Result<ChunkResults, Error> {
        match self {
            Self::View { view, meta, .. } => Ok(Box::new(Chunks::new(view, meta).map(Ok))),
            Self::Received(received) => Ok(Box::new(chunks_of(&*received.disk, &received.path)?)),
        }
    }

    /// The chunks to send, from `start` on. A received snapshot is not sent on.
    pub fn chunks_from(
        &self,
        start: ResumePoint,
        chunk_bytes: usize,
    ) -> Result<ChunkResults, Error> {
        match self {
            Self::View { view, meta, .. } => {
                Ok(Box::new(Chunks::from(view, meta, start, chunk_bytes).map(Ok)))
            }
            Self::Received(_) => Err(Error::Engine {
                what: "sending a snapshot",
                why: "it came from another node; this is a bug, please report it".to_owned(),
            }),
        }
    }

    /// Keeps the snapshot for the next attempt while the guard is held, and for a while after that.
    pub fn pin(&self) -> Option<UseGuard> {
        match self {
            Self::View { view, meta, pins } => Some(pins.pin(view, meta)),
            Self::Received(_) => None,
        }
    }
}

/// A file of chunks from another node, complete and checked. Dropping this removes the file: a
/// snapshot that was not installed is fetched again.
pub struct ReceivedSnapshot {
    disk: Arc<dyn Disk>,
    path: PathBuf,
}

impl ReceivedSnapshot {
    /// How much the file has of a snapshot of this state. Blocks on the disk.
    pub fn progress(
        disk: &Arc<dyn Disk>,
        path: &Path,
        described: &SnapshotMeta,
    ) -> Option<ReceivedProgress> {
        let progress = stream::progress(chunks_of(&**disk, path).ok()?)?;
        let is_same = describe(&progress.meta).is_ok_and(|found| found == *described);
        is_same.then_some(progress)
    }
}

fn chunks_of(
    disk: &dyn Disk,
    path: &Path,
) -> Result<impl Iterator<Item = Result<Bytes, Error>> + Send + use<>, Error> {
    let path = path.to_owned();
    let open = |source| Error::file("open", &path, source);
    let file = disk.open(&path).map_err(open)?;
    let mut reader = ChunkReader { at: 0, bytes: file.size_bytes().map_err(open)?, file, path };
    Ok(std::iter::from_fn(move || reader.chunk().transpose()))
}

impl Drop for ReceivedSnapshot {
    fn drop(&mut self) {
        if let Err(error) = self.disk.remove(&self.path) {
            tracing::warn!(path = %self.path.display(), %error, "a received snapshot could not be deleted; remove the file manually");
        }
    }
}

/// A snapshot that is being received. Dropping this keeps the file, so that it can be resumed.
pub struct SnapshotReceiver {
    file: Arc<dyn File>,
    bytes: u64,
    disk: Arc<dyn Disk>,
    path: PathBuf,
}

impl SnapshotReceiver {
    /// Creates an empty file. Chunks must be written in order.
    pub fn create(disk: Arc<dyn Disk>, path: &Path) -> Result<Self, Error> {
        let file = disk.create(path).map_err(|source| Error::file("create", path, source))?;
        Ok(Self { file, bytes: 0, disk, path: path.to_owned() })
    }

    /// Continues behind the first `bytes`. What follows them is half a chunk, which is overwritten.
    pub fn resume(disk: Arc<dyn Disk>, path: &Path, bytes: u64) -> Result<Self, Error> {
        let file = disk.open(path).map_err(|source| Error::file("open", path, source))?;
        Ok(Self { file, bytes, disk, path: path.to_owned() })
    }

    /// Appends a chunk, which is checked only in `finish`.
    pub fn write(&mut self, chunk: &[u8]) -> Result<(), Error> {
        let written = self.file.write_at(chunk, self.bytes);
        written.map_err(|source| Error::file("write", &self.path, source))?;
        self.bytes += chunk.len() as u64;
        Ok(())
    }

    /// Checks the whole file against what the leader announced. openraft takes a failed install for
    /// a failed disk, so a bad transfer must end here, where it can be repeated. Blocks on the
    /// disk. The file is not synced: the rows are synced when they are installed, and a crash only repeats the
    /// transfer.
    pub fn finish(self, described: &SnapshotMeta) -> Result<ReceivedSnapshot, Error> {
        let broken = |why: String| Error::Engine { what: "a received snapshot", why };
        let received = ReceivedSnapshot { disk: self.disk, path: self.path };
        let meta = stream::verify(chunks_of(&*received.disk, &received.path)?)?;
        let found = describe(&meta).map_err(|error| broken(error.to_string()))?;
        if found != *described {
            let why = "its content differs from what the leader announced; fetch it again";
            return Err(broken(why.to_owned()));
        }
        Ok(received)
    }
}

struct ChunkReader {
    file: Arc<dyn File>,
    path: PathBuf,
    at: u64,
    bytes: u64,
}

impl ChunkReader {
    fn chunk(&mut self) -> Result<Option<Bytes>, Error> {
        let mut frame = [0; FRAME_BYTES];
        if self.bytes.saturating_sub(self.at) < FRAME_BYTES as u64 {
            return Ok(None);
        }
        self.read(&mut frame)?;
        let payload_bytes = stream::payload_bytes(&frame)?;
        let mut chunk = BytesMut::zeroed(FRAME_BYTES + payload_bytes);
        let (head, payload) = chunk.split_at_mut(FRAME_BYTES);
        head.copy_from_slice(&frame);
        self.read(payload)?;
        Ok(Some(chunk.freeze()))
    }

    fn read(&mut self, into: &mut [u8]) -> Result<(), Error> {
        let read = self.file.read_at(into, self.at);
        read.map_err(|source| Error::file("read", &self.path, source))?;
        self.at += into.len() as u64;
        Ok(())
    }
}

/// openraft's description of the state that a view holds.
pub fn describe(meta: &Meta) -> io::Result<SnapshotMeta> {
    Ok(SnapshotMeta {
        last_log_id: meta.applied.map(codec::log_id),
        last_membership: codec::decode_stored(&meta.membership).map_err(io::Error::other)?,
    })
}

/// A snapshot of everything that a view of `table` holds.
pub fn of_view(table: &Table, view: View, meta: Meta) -> io::Result<Snapshot> {
    let pins = Arc::clone(table.pins());
    Ok(Snapshot { meta: describe(&meta)?, snapshot: SnapshotData::View { view, meta, pins } })
}

/// Syncs the tables. Only then may openraft purge the applied entries from the log.
pub struct SnapshotBuilder {
    table: Arc<Table>,
    view: View,
}

impl SnapshotBuilder {
    /// The snapshot will hold the rows of this moment.
    pub fn new(table: &Arc<Table>) -> Self {
        Self { table: Arc::clone(table), view: table.view() }
    }
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let table = Arc::clone(&self.table);
        let synced = self.table.place().run(move || table.persist()).await;
        synced.map_err(io::Error::other)?;
        let meta = self.table.meta_of(&self.view).map_err(io::Error::other)?;
        of_view(&self.table, self.view.clone(), meta)
    }
}

pub type Snapshot =
    openraft::Snapshot<CommittedLeaderId, Membership, super::snapshot::SnapshotData>;
