//! A cluster without Raft for unit tests of workers and `verify`: the real state machine in memory,
//! a clock set by hand and a backend in memory. Only compiled for tests, those of higher layers too.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::Arc;

use bytes::Bytes;
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_proto::command::{
    DeleteMode, DeleteVersion, NewBucket, Preconditions, PutVersion, Target, shard_of,
};
use vaultaire_proto::id::form::BlobForm;
use vaultaire_proto::local_catalog::LocalCatalog;
use vaultaire_proto::object::{Attributes, Blob, Location};
use vaultaire_proto::row::{BackendState, Bucket, Settings as Shared};
use vaultaire_proto::settle::{settle_backend, settle_bucket};
use vaultaire_proto::time::ManualClock;
use vaultaire_proto::{
    BackendId, BlobKey, BucketName, ETag, EpochId, GroupId, NodeId, ObjectKey, Operation, Response,
    TimeMs, UserId,
};
use vaultaire_router::epochs::Epochs;
use vaultaire_router::targets::BackendSelector;
use vaultaire_runtime::accounts::ensure_user;
use vaultaire_runtime::config::settings::GcSettings;
use vaultaire_runtime::metrics::Metrics;
use vaultaire_storage::backend::{Backend, one_chunk_stream};
use vaultaire_storage::backends::memory::Memory;
use vaultaire_storage::backends::memory::faults::Faults;
use vaultaire_storage::pipeline::checksum::{Algorithms, Digests};
use vaultaire_storage::registry::Registry;

use crate::data::DataContext;
use crate::data::deletion_guard::DeletionGuard;

pub const NODE: NodeId = NodeId(1);
pub const SHARD: GroupId = GroupId(1);
pub const START: TimeMs = TimeMs(1_000_000);

/// A cluster of one shard with one bucket and one backend.
pub struct TestCluster {
    pub clock: Arc<ManualClock>,
    pub context: DataContext,
    pub backend: Arc<Memory>,
    pub user: UserId,
    pub bucket: Bucket,
    pub epoch: EpochId,
    seq: std::sync::atomic::AtomicU64,
}

impl TestCluster {
    /// A healthy cluster with one open write epoch.
    pub async fn new(garbage: GcSettings) -> Self {
        Self::with_faults(garbage, Faults::NONE).await
    }

    /// Like [`TestCluster::new`], with a backend that injects the given faults.
    pub async fn with_faults(garbage: GcSettings, faults: Faults) -> Self {
        let clock = Arc::new(ManualClock::new(START));
        let catalog = Arc::new(LocalCatalog::new(1, clock.clone()));
        let proposer = Proposer::new(catalog, clock.clone());
        let shared = Shared { drain_ms: garbage.drain_ms, ..Shared::default() };
        for group in [GroupId::CONTROL, SHARD] {
            proposer.commit_accepted("", group, Operation::PutSettings(shared)).await.unwrap();
        }
        let user = ensure_user(&proposer, "alice").await.unwrap().id;
        let name = BucketName::parse("photos").unwrap();
        let create = Operation::CreateBucket(NewBucket::plain(name, user, "us-east-1".to_owned()));
        let bucket = match proposer.commit(GroupId::CONTROL, create).await.unwrap() {
            Response::Bucket(row) => settle_bucket(proposer.catalog(), row).await.unwrap(),
            other => panic!("{other:?}"),
        };
        let put = Operation::PutBackend {
            node: None,
            name: "memory".to_owned(),
            kind: "memory".to_owned(),
            state: BackendState::Active,
        };
        let id = match proposer.commit(GroupId::CONTROL, put).await.unwrap() {
            Response::Backend(row) => settle_backend(proposer.catalog(), row).await.unwrap().id,
            other => panic!("{other:?}"),
        };
        let backend = Arc::new(Memory::with_faults(id, "memory", faults));
        let registry = Arc::new(Registry::default());
        registry.insert(backend.clone()).unwrap();
        let metrics = Metrics::register(&mut prometheus_client::registry::Registry::default());
        let epochs = Epochs::new(proposer.shared_catalog(), clock.clone(), NODE, 1);
        let context = DataContext {
            proposer,
            registry,
            leads: Arc::new(|_| true),
            deletion_guard: Arc::new(DeletionGuard::new(&garbage, 1)),
            targets: Arc::new(BackendSelector::of_node(&[id])),
            epochs,
            garbage,
            metrics: Arc::new(metrics),
            notes: None,
        };
        let epoch = open_epoch(&context.proposer, 1).await;
        Self { clock, context, backend, user, bucket, epoch, seq: 0.into() }
    }

    pub fn backend_id(&self) -> BackendId {
        self.backend.id()
    }

    /// A fresh key of the open epoch.
    pub fn fresh_key(&self) -> BlobKey {
        let seq = self.seq.fetch_add(1, std::sync::atomic::Ordering::SeqCst);
        BlobKey {
            generation: 1,
            shard: SHARD,
            node: NODE,
            epoch: self.epoch,
            seq,
            form: BlobForm::Single,
        }
    }

    /// Sets the number of the next [`Self::fresh_key`].
    pub fn set_next_number(&self, number: u64) {
        self.seq.store(number, std::sync::atomic::Ordering::SeqCst);
    }

    /// Writes bytes to the backend that no row refers to yet.
    pub async fn upload(&self, bytes: &'static [u8]) -> Blob {
        let key = self.fresh_key();
        let body = one_chunk_stream(Bytes::from_static(bytes));
        let size_bytes = u64::try_from(bytes.len()).unwrap();
        let attributes = vaultaire_storage::backend::BlobAttributes::default();
        let backend_key = key.backend_key(self.context.proposer.catalog().cluster().cluster);
        self.backend.put(&backend_key, &attributes, Some(size_bytes), body).await.unwrap();
        let mut digests = Digests::new(Algorithms { crc64nvme: true, ..Algorithms::default() });
        digests.update(bytes);
        let crc64nvme = digests.finish().crc64nvme.unwrap();
        let copies = vec![Location { backend: self.backend_id(), key }];
        Blob {
            size_bytes,
            crc64nvme,
            copies,
            blob_encryption: None,
            compression: None,
            block_checksums: Vec::new(),
        }
    }

    /// Commits an object that refers to uploaded bytes.
    pub async fn reference(&self, key: &str, blob: Blob) -> Response {
        self.reference_as(key, blob, [1; 16]).await
    }

    async fn reference_as(&self, key: &str, blob: Blob, md5: [u8; 16]) -> Response {
        let put = PutVersion {
            target: self.target(key),
            owner: self.user,
            etag: ETag::whole(md5),
            checksum: None,
            attributes: Attributes::default(),
            blob,
            condition: Preconditions::default(),
            digest: [0; 16],
        };
        self.context.proposer.commit(SHARD, Operation::PutVersion(put)).await.unwrap()
    }

    /// Stores an object and returns the location of its bytes.
    pub async fn put(&self, key: &str, bytes: &'static [u8]) -> Location {
        let blob = self.upload(bytes).await;
        let location = blob.copies[0];
        let mut digests = Digests::new(Algorithms { md5: true, ..Algorithms::default() });
        digests.update(bytes);
        let response = self.reference_as(key, blob, digests.finish().md5.unwrap()).await;
        assert!(matches!(response, Response::Put(_)), "{response:?}");
        location
    }

    pub async fn delete(&self, key: &str) {
        let delete = DeleteVersion {
            target: self.target(key),
            owner: self.user,
            version: None,
            condition: Preconditions::default(),
        };
        let response = self
            .context
            .proposer
            .commit(SHARD, Operation::DeleteVersion { delete, mode: DeleteMode::Plain })
            .await;
        assert!(matches!(response, Ok(Response::Deleted(_))), "{response:?}");
    }

    pub async fn close_epoch(&self) {
        let close = Operation::CloseEpoch { generation: 1, node: NODE, epoch: self.epoch };
        self.context.proposer.commit_accepted("", SHARD, close).await.unwrap();
    }

    /// Whether the backend has bytes at this location.
    pub async fn holds(&self, location: Location) -> bool {
        let cluster = self.context.proposer.catalog().cluster().cluster;
        let keys = self.backend.list("", None, 1000).await.unwrap();
        keys.iter().any(|listed| listed.key == location.key.backend_key(cluster))
    }

    pub fn target(&self, key: &str) -> Target {
        let key = ObjectKey::parse(key).unwrap();
        assert_eq!(shard_of(self.bucket.id, &key, 1), SHARD);
        Target { bucket: self.bucket.id, bucket_generation: self.bucket.generation, key }
    }
}

async fn open_epoch(proposer: &Proposer, incarnation: u64) -> EpochId {
    let open = Operation::OpenEpoch { node: NODE, incarnation };
    match proposer.commit(SHARD, open).await.unwrap() {
        Response::EpochOpened { epoch, generation: 1 } => epoch,
        other => panic!("{other:?}"),
    }
}
