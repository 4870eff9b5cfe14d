//! The metadata rows of one Raft group. Readers take point-in-time views. The rows change in two ways: by
//! applying log entries, or by installing a leader's snapshot.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use tokio::sync::{Notify, mpsc, oneshot};
use vaultaire_proto::planted::{self, PlantedFault};
use vaultaire_proto::steps::{self, CrashPoint};
use vaultaire_proto::tables::TableRow;
use vaultaire_proto::{GroupId, RequestId};

use super::Store;
use super::digest::{Digest, Digests};
use super::engine::{Engine, GroupRows, NewRows};
use super::meta::{Applied, META_KEY, Meta};
use super::overlay::Overlay;
use super::pinned::Pins;
use super::recent::RecentRows;
use super::view::View;
use crate::error::Error;
use crate::runtime::executor::Executor;

/// The tables are closed: this node is stopping.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the tables are closed")]
pub struct Closed;

pub struct Table {
    group: GroupId,
    engine: Arc<dyn Engine>,
    rows: Arc<dyn GroupRows>,
    directory: PathBuf,
    place: Executor,
    applied: RwLock<Option<Applied>>,
    /// Wakes readers in the order in which they began to wait. A `watch` channel would wake them in
    /// random order, and simulations could not be repeated.
    published: Notify,
    /// Rises before and after each change of the rows, so it is odd during one.
    revision: AtomicU64,
    /// The last entry that this process has made durable.
    durable: Mutex<Option<Applied>>,
    queue: mpsc::Sender<WriterMessage>,
    /// Used only by the writer.
    pub(super) recent: Mutex<RecentRows>,
    digests: Arc<Digests>,
    pins: Arc<Pins>,
}

impl std::fmt::Debug for Table {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Table").field("group", &self.group).finish_non_exhaustive()
    }
}

/// Reads and writes the rows of one group. It is run by the writer.
pub type Work = Box<dyn FnOnce(&mut Overlay<'_>) -> WorkResult + Send>;

pub struct WorkResult {
    /// Written in the same batch as the rows.
    pub meta: Meta,
    /// Called once the rows are written and visible to readers.
    pub then: Box<dyn FnOnce() + Send>,
}

pub struct Job {
    pub table: Arc<Table>,
    pub work: Work,
    pub done: oneshot::Sender<()>,
}

pub enum WriterMessage {
    Job(Job),
    Stop,
}

impl Table {
    pub(super) fn open(group: GroupId, store: &Store) -> Result<Self, Error> {
        let table = Self {
            group,
            rows: store.engine.open(group)?,
            engine: Arc::clone(&store.engine),
            directory: store.directory.clone(),
            place: store.place.clone(),
            applied: RwLock::new(None),
            published: Notify::new(),
            revision: AtomicU64::new(0),
            durable: Mutex::new(None),
            queue: store.writer.queue(),
            recent: Mutex::default(),
            digests: Arc::default(),
            pins: Arc::default(),
        };
        let meta = table.meta_of(&table.view())?;
        table.publish(meta.applied);
        Ok(table)
    }

    pub fn group(&self) -> GroupId {
        self.group
    }

    /// The executor for blocking work on these rows.
    pub fn place(&self) -> &Executor {
        &self.place
    }

    pub fn view(&self) -> View {
        self.rows.view()
    }

    /// The reserved row of a view of this table.
    pub fn meta_of(&self, view: &View) -> Result<Meta, Error> {
        match view.meta() {
            Some(bytes) => Meta::decode(&bytes, &self.directory),
            None => Ok(Meta::default()),
        }
    }

    /// The last entry whose effects readers can see.
    pub fn applied(&self) -> Option<Applied> {
        *self.applied.read()
    }

    /// Returns once the effects of entry `index` are visible.
    pub async fn wait_applied(&self, index: u64) {
        loop {
            // Created before the check, so that no notification is missed.
            let published = self.published.notified();
            if self.applied().is_some_and(|last| last.index >= index) {
                return;
            }
            published.await;
        }
    }

    /// A counter that changes whenever the rows do. `None`: they are changing. The applied index would not do,
    /// since views show an entry a moment before that index rises.
    pub fn revision(&self) -> Option<u64> {
        Some(self.revision.load(Ordering::SeqCst)).filter(|revision| revision.is_multiple_of(2))
    }

    /// The change ends with [`Self::publish`].
    pub(super) fn begin_change(&self) {
        self.revision.fetch_or(1, Ordering::SeqCst);
    }

    pub(super) fn publish(&self, applied: Option<Applied>) {
        self.revision.store((self.revision.load(Ordering::SeqCst) | 1) + 1, Ordering::SeqCst);
        *self.applied.write() = applied;
        self.published.notify_waiters();
    }

    /// Queues `work` for the writer. Returns after its rows are written and `then` was called.
    pub async fn apply(self: &Arc<Self>, work: Work) -> Result<(), Closed> {
        let (done, finished) = oneshot::channel();
        let job = Job { table: Arc::clone(self), work, done };
        self.queue.send(WriterMessage::Job(job)).await.map_err(|_| Closed)?;
        finished.await.map_err(|_| Closed)
    }

    /// Computes a digest of the current rows in the background, unless another is in progress.
    pub fn digest(&self, request: RequestId, index: u64) {
        if !self.digests.begin(request) {
            return tracing::debug!(group = %self.group, index, "a metadata checksum is or was being computed");
        }
        let (view, place, digests) = (self.view(), self.place.clone(), Arc::clone(&self.digests));
        tokio::spawn(async move {
            let digest = place.run_aside(move || Digest::of(&view, request, index)).await;
            digests.finish(digest.ok());
        });
    }

    /// The digest that the command `request` asked for, once it is computed.
    pub fn digest_for(&self, request: RequestId) -> Option<Digest> {
        self.digests.find(request)
    }

    /// The view from which a snapshot is being sent.
    pub fn pins(&self) -> &Arc<Pins> {
        &self.pins
    }

    /// Makes what was applied survive a power failure. Returns the last such entry. Blocks.
    pub fn persist(&self) -> Option<Applied> {
        // Read before the sync, which may miss entries applied meanwhile.
        let applied = self.applied();
        self.engine.persist();
        steps::reach(CrashPoint::TablesPersisted);
        *self.durable.lock() = applied;
        applied
    }

    /// The last entry known to survive a power failure. `None` until this process has synced.
    pub fn durable(&self) -> Option<Applied> {
        *self.durable.lock()
    }

    /// Replaces all rows by `rows`, which must be ascending. After a crash at any point there are
    /// the old rows or the new ones. Blocks on the disk. Nothing may be applied meanwhile.
    pub fn install(
        &self,
        meta: &Meta,
        mut rows: impl Iterator<Item = Result<TableRow, Error>>,
    ) -> Result<(), Error> {
        self.begin_change();
        match planted::is(PlantedFault::InstallTorn) {
            true => self.install_over(meta, &mut rows)?,
            false => self.rows.install(meta, &mut rows)?,
        }
        self.recent.lock().clear();
        steps::reach(CrashPoint::RowsInstalled);
        self.publish(meta.applied);
        Ok(())
    }

    /// Replaces rows one by one, in place. Only used if a test has injected this fault.
    fn install_over(&self, meta: &Meta, rows: NewRows<'_>) -> Result<(), Error> {
        for row in rows {
            let (key, value) = row?;
            self.engine.write(vec![(self.group, vec![(key.to_vec(), Some(value))])]);
        }
        let meta = vec![(META_KEY.to_vec(), Some(Bytes::from(meta.encode())))];
        self.engine.write(vec![(self.group, meta)]);
        self.engine.persist();
        Ok(())
    }
}
