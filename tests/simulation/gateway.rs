//! The write path of a node before the commit: it assigns a key in one of its epochs, and writes
//! bytes to backends before metadata. Epochs and the choice of backends are the router's real code.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use rand::RngExt;
use vaultaire_cluster::catalog::raft::RaftCatalog;
use vaultaire_cluster::runtime::random::NodeRng;
use vaultaire_proto::object::{Blob, Location};
use vaultaire_proto::row::{ClusterRow, CopyPolicy};
use vaultaire_proto::steps::{self, CrashPoint};
use vaultaire_proto::{
    Answer, Catalog, CatalogError, Clock, Command, Consistency, GroupId, NodeId, Query, RequestId,
    Response,
};
use vaultaire_router::epochs::{Epochs, KeyLease};
use vaultaire_router::limits::EPOCH_AGE_MAX;
use vaultaire_router::targets::BackendSelector;
use vaultaire_storage::backend::{BlobAttributes, one_chunk_stream};
use vaultaire_storage::registry::Registry;

use super::bootstrap::CLUSTER;
use super::content;
use super::disaster::rot::Rot;
use super::history::Value;

/// Bytes on backends. Their epoch stays open while this is held.
pub struct WrittenBlob {
    pub blob: Blob,
    pub lease: KeyLease,
}

pub struct Gateway {
    pub epochs: Arc<Epochs>,
    /// The backends that take new objects, as far as this node knows.
    pub targets: Arc<BackendSelector>,
    clock: Arc<dyn Clock>,
    registry: Arc<Registry>,
    rot: Arc<Rot>,
}

impl Gateway {
    pub fn new(
        (node, life): (NodeId, u64),
        catalog: &Arc<RaftCatalog>,
        clock: Arc<dyn Clock>,
        registry: Arc<Registry>,
        rot: Arc<Rot>,
    ) -> Self {
        let catalog = Arc::new(SeededIds(Arc::clone(catalog)));
        let epochs = Epochs::new(catalog, Arc::clone(&clock), node, life);
        Self { epochs, targets: Arc::default(), clock, registry, rot }
    }

    /// Writes all copies of a value's bytes. Returns none if that fails, or if there is no epoch.
    pub async fn write(&self, shard: GroupId, value: Value, bytes: Bytes) -> Option<WrittenBlob> {
        // Sometimes more or fewer copies than the bucket wants, so that the repair worker has work.
        let count = match value % 6 {
            0 => 1,
            1 => 3,
            _ => 2,
        };
        let choose = |copies| self.targets.choose(&self.registry, copies, 0).ok();
        let copies = CopyPolicy { count, ..CopyPolicy::default() };
        let chosen = choose(copies).or_else(|| choose(CopyPolicy::default()))?;
        let lease = self.epochs.allocate(shard).await.ok()?;
        let key = lease.key;
        let size_bytes = bytes.len() as u64;
        let crc64nvme = content::crc64nvme(&bytes)?;
        let (attributes, backend_key) = (BlobAttributes::default(), key.backend_key(CLUSTER));
        let mut copies = Vec::new();
        for backend in chosen {
            let to = self.registry.get(backend).ok()?;
            let stream = one_chunk_stream(bytes.clone());
            let put = to.put(&backend_key, &attributes, Some(size_bytes), stream);
            if let Err(error) = put.await {
                self.targets.note(backend, &error);
                return None;
            }
            copies.push(Location { backend, key });
            steps::reach(CrashPoint::CopyWritten);
        }
        self.rot.touch(&self.registry, &copies).await;
        steps::reach(CrashPoint::CopiesWritten);
        Some(WrittenBlob {
            blob: Blob {
                size_bytes,
                crc64nvme,
                copies,
                blob_encryption: None,
                compression: None,
                block_checksums: Vec::new(),
            },
            lease,
        })
    }

    /// Opens an epoch in every shard, which closes those from before the node's last restart.
    pub async fn open_all(&self, shards: impl Iterator<Item = GroupId>) {
        for shard in shards {
            // If this fails, the next write tries again.
            drop(self.epochs.allocate(shard).await);
        }
    }

    /// Retires all epochs as if they had reached their maximum age.
    pub async fn rotate(&self) {
        let age_max = u64::try_from(EPOCH_AGE_MAX.as_millis()).unwrap_or(u64::MAX);
        self.epochs.rotate(self.clock.now().plus_ms(age_max)).await;
    }
}

/// Replaces the router's random request ids by ones that follow from the seed.
#[derive(Debug)]
struct SeededIds(Arc<RaftCatalog>);

#[async_trait]
impl Catalog for SeededIds {
    fn cluster(&self) -> &ClusterRow {
        self.0.cluster()
    }

    async fn query(&self, query: Query, consistency: Consistency) -> Result<Answer, CatalogError> {
        self.0.query(query, consistency).await
    }

    async fn commit_within(
        &self,
        command: Command,
        wait: Duration,
    ) -> Result<Response, CatalogError> {
        let command = Command { request: RequestId(NodeRng.random()), ..command };
        self.0.commit_within(command, wait).await
    }
}
