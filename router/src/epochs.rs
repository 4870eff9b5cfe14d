//! Allocates the write-once keys of new blobs (I2). Each key belongs to a *write epoch*: a span of one node's uploads
//! to one shard. This node has one open epoch per shard. An epoch that is full or old is *retired*: it takes no new
//! uploads, and is closed after its last upload has ended. A blob of a closed epoch that the catalog does not refer
//! to is garbage, which a background search (the *sweep*) deletes.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use vaultaire_proto::catalog::WAIT_MAX;
use vaultaire_proto::id::form::BlobForm;
use vaultaire_proto::steps::{self, CrashPoint};
use vaultaire_proto::{
    BlobKey, Catalog, CatalogError, Clock, Command, EpochId, GroupId, NodeId, Operation, Rejection,
    Response, TimeMs,
};

use crate::error::Error;
use crate::error::map::internal;
use crate::error::map::unexpected;
use crate::limits;
use crate::request_id;

/// The most epochs that one upload skips because they were used before a rollback of the metadata.
const SKIPPED_MAX: usize = 16;

/// The write epochs of this process.
#[derive(Debug)]
pub struct Epochs {
    catalog: Arc<dyn Catalog>,
    clock: Arc<dyn Clock>,
    node: NodeId,
    incarnation: u64,
    shards: Mutex<BTreeMap<GroupId, ShardEpochs>>,
    /// Unset on a gateway.
    own_log: OnceLock<Box<dyn OwnLog>>,
    former_use: OnceLock<Box<dyn FormerUse>>,
}

/// Below command level 22, an epoch's ID is a log position, which the log reaches again after a rollback.
#[async_trait]
pub trait FormerUse: Send + Sync + std::fmt::Debug {
    /// Whether a backend already has blobs in the epoch of this key.
    async fn is_used(&self, key: &BlobKey) -> bool;
}

/// The Raft replicas on this node.
pub trait OwnLog: Send + Sync + std::fmt::Debug {
    /// The last entry of a shard that is applied here, and so outlasts a crash.
    fn applied(&self, shard: GroupId) -> u64;
}

#[derive(Debug, Default)]
struct ShardEpochs {
    open: Option<Arc<WriteEpoch>>,
    retired: Vec<Arc<WriteEpoch>>,
    /// Held while an epoch is opened, since two at a time would waste one. Each shard has its own
    /// lock: another shard may have no leader.
    opening: Arc<tokio::sync::Mutex<()>>,
}

#[derive(Debug)]
struct WriteEpoch {
    epoch: EpochId,
    generation: u32,
    opened: TimeMs,
    next: AtomicU64,
    in_flight: AtomicU64,
    /// The log index of the last change of the shard that this node has seen acknowledged.
    acknowledged: AtomicU64,
}

impl WriteEpoch {
    fn is_old(&self, now: TimeMs) -> bool {
        now.since_ms(self.opened) >= limits::ms(limits::EPOCH_AGE_MAX)
    }
}

/// A key that is used only once. Its epoch stays open while the lease is held, up to 24 hours.
#[derive(Debug)]
pub struct KeyLease {
    pub key: BlobKey,
    pub began: Instant,
    open: Arc<WriteEpoch>,
}

impl Drop for KeyLease {
    fn drop(&mut self) {
        self.open.in_flight.fetch_sub(1, Ordering::AcqRel);
    }
}

impl Epochs {
    /// No epoch is opened before the first write to a shard.
    pub fn new(
        catalog: Arc<dyn Catalog>,
        clock: Arc<dyn Clock>,
        node: NodeId,
        incarnation: u64,
    ) -> Arc<Self> {
        Arc::new(Self {
            catalog,
            clock,
            node,
            incarnation,
            shards: Mutex::default(),
            own_log: OnceLock::new(),
            former_use: OnceLock::new(),
        })
    }

    pub fn node(&self) -> NodeId {
        self.node
    }

    /// Makes keys record the last entry that this node has applied, so that the keys of parts and moves also
    /// reveal a rollback. A later entry would not do: the others commit without this node, and after a
    /// crash it would take its shorter log for one that was rolled back.
    pub fn set_own_log(&self, log: impl OwnLog + 'static) {
        self.own_log.get_or_init(|| Box::new(log));
    }

    /// Keeps new blobs out of the epochs that were used before a rollback.
    pub fn avoid(&self, former_use: impl FormerUse + 'static) {
        self.former_use.get_or_init(|| Box::new(former_use));
    }

    /// Allocates a fresh key in the shard's open epoch, and opens an epoch if there is none.
    pub async fn allocate(self: &Arc<Self>, shard: GroupId) -> Result<KeyLease, Error> {
        if let Some(lease) = self.try_allocate(shard) {
            return Ok(lease);
        }
        // The timeout includes the wait for another request that is opening the epoch.
        let allocated = timeout(WAIT_MAX, self.allocate_in_turn(shard)).await;
        allocated.unwrap_or_else(|_| Err(CatalogError::NoLeader { group: shard }.into()))
    }

    async fn allocate_in_turn(self: &Arc<Self>, shard: GroupId) -> Result<KeyLease, Error> {
        let opening = self.shards.lock().entry(shard).or_default().opening.clone();
        let one_at_a_time = opening.lock_owned().await;
        if let Some(lease) = self.try_allocate(shard) {
            return Ok(lease);
        }
        // Not cancelled with the request, or an epoch could be opened that nobody closes.
        let epochs = self.clone();
        let opened = tokio::spawn(async move {
            let _held = one_at_a_time;
            epochs.allocate_anew(shard).await
        });
        opened.await.map_err(|error| internal(&error))?
    }

    async fn allocate_anew(&self, shard: GroupId) -> Result<KeyLease, Error> {
        let (open, lease) = self.open_unused(shard).await?;
        let mut shards = self.shards.lock();
        let entry = shards.entry(shard).or_default();
        if let Some(full) = entry.open.replace(open) {
            entry.retired.push(full);
        }
        Ok(lease)
    }

    async fn open_unused(&self, shard: GroupId) -> Result<(Arc<WriteEpoch>, KeyLease), Error> {
        for _ in 0..SKIPPED_MAX {
            let open = Arc::new(self.open(shard).await?);
            let lease = self.lease(shard, &open);
            let Some(former_use) = self.former_use.get() else { return Ok((open, lease)) };
            if !former_use.is_used(&lease.key).await {
                return Ok((open, lease));
            }

            tracing::info!(%shard, epoch = %open.epoch, "a write epoch was used before a rollback, and is skipped");
            self.shards.lock().entry(shard).or_default().retired.push(Arc::clone(&open));
            self.close(|retired| std::ptr::eq(retired, &*open)).await;
        }
        Err(Rejection::EpochClosed.into())
    }

    /// Returns `None` if no epoch is open, or if it is full or old. A node that was stopped for
    /// days must not use an epoch that had its last sweep meanwhile: nothing would find what an
    /// upload leaves behind.
    fn try_allocate(&self, shard: GroupId) -> Option<KeyLease> {
        let now = self.clock.now();
        let shards = self.shards.lock();
        let open = shards.get(&shard)?.open.as_ref()?;
        if open.next.load(Ordering::Relaxed) >= limits::EPOCH_PUTS_MAX || open.is_old(now) {
            return None;
        }
        // Under the lock, so that a retired epoch is never found idle before this lease is counted.
        Some(self.lease(shard, open))
    }

    fn lease(&self, shard: GroupId, open: &Arc<WriteEpoch>) -> KeyLease {
        open.in_flight.fetch_add(1, Ordering::AcqRel);
        let count = open.next.fetch_add(1, Ordering::Relaxed);
        let acknowledged = open.acknowledged.load(Ordering::Relaxed);
        let index = self.own_log.get().map_or(acknowledged, |log| log.applied(shard));
        let seq = BlobKey::number(count, index);
        let key = BlobKey {
            generation: open.generation,
            shard,
            node: self.node,
            epoch: open.epoch,
            seq,
            form: BlobForm::Single,
        };
        KeyLease { key, began: Instant::now(), open: open.clone() }
    }

    /// Records the log index of an acknowledged change. Later blob keys contain it, so the keys on a backend
    /// reveal whether the metadata was rolled back to an earlier moment.
    pub fn acknowledge(&self, shard: GroupId, index: u64) {
        if let Some(open) = self.shards.lock().get(&shard).and_then(|epochs| epochs.open.as_ref()) {
            open.acknowledged.fetch_max(index, Ordering::Relaxed);
        }
    }

    async fn open(&self, shard: GroupId) -> Result<WriteEpoch, Error> {
        let operation = Operation::OpenEpoch { node: self.node, incarnation: self.incarnation };
        match self.commit(shard, operation).await? {
            Response::EpochOpened { epoch, generation } => {
                steps::reach(CrashPoint::EpochOpened);
                tracing::debug!(%shard, %epoch, "opened a write epoch");
                Ok(WriteEpoch {
                    epoch,
                    generation,
                    opened: self.clock.now(),
                    next: AtomicU64::new(0),
                    in_flight: AtomicU64::new(0),
                    acknowledged: AtomicU64::new(0),
                })
            }
            Response::Rejected(rejection) => Err(rejection.into()),
            _ => Err(unexpected("open epoch")),
        }
    }

    async fn commit(&self, group: GroupId, operation: Operation) -> Result<Response, CatalogError> {
        let not_after = self.clock.now().plus_ms(limits::ms(limits::COMMIT_NOT_AFTER));
        let command = Command { group, request: request_id::fresh(), not_after, operation };
        self.catalog.commit(command).await
    }

    /// Drops an epoch that the shard reported as closed, so that nothing is written under it again.
    pub fn forget(&self, key: &BlobKey) {
        let mut shards = self.shards.lock();
        let Some(shard) = shards.get_mut(&key.shard) else { return };
        if shard.open.as_ref().is_some_and(|open| open.epoch == key.epoch) {
            tracing::warn!(shard = %key.shard, epoch = %key.epoch, "the shard closed this node's epoch; opening another");
            shard.open = None;
        }
        shard.retired.retain(|open| open.epoch != key.epoch);
    }

    /// Retires epochs that are old or full, and closes those without uploads in progress.
    pub async fn rotate(&self, now: TimeMs) {
        self.retire(|open| {
            let used = open.next.load(Ordering::Relaxed);
            used >= limits::EPOCH_PUTS_MAX || (used > 0 && open.is_old(now))
        });
        let held_max = limits::ms(limits::EPOCH_HELD_MAX);
        let idle = |open: &WriteEpoch| {
            open.in_flight.load(Ordering::Acquire) == 0 || now.since_ms(open.opened) >= held_max
        };
        self.close(idle).await;
    }

    /// Retires and closes all epochs when the node stops. Uploads in progress will be refused.
    pub async fn close_all(&self) {
        self.retire(|_| true);
        self.close(|_| true).await;
    }

    /// How many uploads, parts and copies hold an epoch at the moment.
    pub fn in_flight(&self) -> u64 {
        let shards = self.shards.lock();
        let all = shards.values().flat_map(|shard| shard.open.iter().chain(&shard.retired));
        all.map(|open| open.in_flight.load(Ordering::Acquire)).sum()
    }

    fn retire(&self, due: impl Fn(&WriteEpoch) -> bool) {
        for shard in self.shards.lock().values_mut() {
            if let Some(open) = shard.open.take_if(|open| due(open)) {
                shard.retired.push(open);
            }
            if shard.retired.len() > limits::EPOCHS_RETIRED_MAX {
                // The oldest are closed when this node opens an epoch after a restart.
                shard.retired.remove(0);
            }
        }
    }

    async fn close(&self, ready: impl Fn(&WriteEpoch) -> bool) {
        let due: Vec<(GroupId, Arc<WriteEpoch>)> = {
            let shards = self.shards.lock();
            let all = shards.iter().flat_map(|(shard, epochs)| {
                epochs.retired.iter().map(|open| (*shard, open.clone()))
            });
            all.filter(|(_, open)| ready(open)).collect()
        };
        for (shard, open) in due {
            let (generation, node, epoch) = (open.generation, self.node, open.epoch);
            let operation = Operation::CloseEpoch { generation, node, epoch };
            match self.commit(shard, operation).await {
                Ok(
                    Response::Done
                    | Response::Rejected(Rejection::NoSuchEpoch | Rejection::EpochClosed),
                ) => {
                    steps::reach(CrashPoint::EpochClosed);
                    if let Some(epochs) = self.shards.lock().get_mut(&shard) {
                        epochs.retired.retain(|other| other.epoch != open.epoch);
                    }
                }
                Ok(other) => {
                    tracing::warn!(%shard, epoch = %open.epoch, ?other, "a write epoch was not closed")
                }
                Err(error) => {
                    tracing::warn!(%shard, epoch = %open.epoch, %error, "a write epoch was not closed; trying again")
                }
            }
        }
    }
}

#[cfg(test)]
mod tests;
