//! A cloud backend that this node has no configuration for. Requests are relayed through a node that has it.
//! The first node to answer is used until it fails.

use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use futures::FutureExt;
use futures::future::select_ok;
use parking_lot::Mutex;
use vaultaire_proto::{BackendId, BackendKey, NodeId};
use vaultaire_storage::backend::{
    Backend, BackendKind, BlobAttributes, BlobDescription, BlobInfo, BlobReader, ByteStream,
    Capabilities, ListedBlob, RestoreOrder, RestoreStatus, StoredBlob,
};
use vaultaire_storage::error::{Class, Error};
use vaultaire_storage::space::Space;

use super::client::PeerBackend;
use crate::peer::pool::PeerPool;

/// A cloud backend, reached through another node.
#[derive(Debug)]
pub struct RelayedBackend {
    id: BackendId,
    name: String,
    kind: BackendKind,
    pool: Arc<PeerPool>,
    /// The node in use. `None` before the first request and after a failure.
    current: Mutex<Option<Arc<PeerBackend>>>,
}

impl RelayedBackend {
    pub fn new(id: BackendId, name: &str, kind: BackendKind, pool: Arc<PeerPool>) -> Self {
        Self { id, name: name.to_owned(), kind, pool, current: Mutex::default() }
    }

    fn peer(&self, node: NodeId) -> PeerBackend {
        let (name, pool) = (self.name.clone(), Arc::clone(&self.pool));
        PeerBackend { id: self.id, name, kind: self.kind, node, pool }
    }

    /// Returns the node in use, or finds one that can reach the store.
    async fn relay(&self) -> Result<Arc<PeerBackend>, Error> {
        if let Some(peer) = self.current.lock().clone() {
            return Ok(peer);
        }
        let probes = self.pool.others().into_iter().map(|node| {
            let peer = Arc::new(self.peer(node));
            async move { peer.identify().await.map(|()| peer) }.boxed()
        });
        let probes: Vec<_> = probes.collect();
        if probes.is_empty() {
            return Err(Error::UnknownBackend { name: self.name.clone() });
        }
        let (peer, _) = select_ok(probes).await?;
        *self.current.lock() = Some(Arc::clone(&peer));
        Ok(peer)
    }

    /// After a failure that may be the other node's fault, the next call looks for another node.
    fn forget_if_failed<T>(&self, outcome: Result<T, Error>) -> Result<T, Error> {
        if let Err(error) = &outcome {
            match error.class() {
                Class::Missing
                | Class::Conflict
                | Class::Request
                | Class::Corrupt
                | Class::Archived => {}
                Class::Transient | Class::Unknown | Class::Operator => *self.current.lock() = None,
            }
        }
        outcome
    }
}

#[async_trait]
impl Backend for RelayedBackend {
    fn id(&self) -> BackendId {
        self.id
    }

    fn name(&self) -> &str {
        &self.name
    }

    fn kind(&self) -> BackendKind {
        self.kind
    }

    fn is_relayed(&self) -> bool {
        true
    }

    fn capabilities(&self) -> Capabilities {
        self.peer(self.pool.node()).capabilities()
    }

    async fn put(
        &self,
        key: &BackendKey,
        attributes: &BlobAttributes,
        size_hint: Option<u64>,
        body: ByteStream,
    ) -> Result<StoredBlob, Error> {
        self.forget_if_failed(self.relay().await?.put(key, attributes, size_hint, body).await)
    }

    async fn get(&self, key: &BackendKey, range: Option<Range<u64>>) -> Result<BlobReader, Error> {
        self.forget_if_failed(self.relay().await?.get(key, range).await)
    }

    async fn head(&self, key: &BackendKey) -> Result<BlobInfo, Error> {
        self.forget_if_failed(self.relay().await?.head(key).await)
    }

    async fn describe(&self, key: &BackendKey) -> Result<BlobDescription, Error> {
        self.forget_if_failed(self.relay().await?.describe(key).await)
    }

    async fn delete(&self, key: &BackendKey) -> Result<(), Error> {
        self.forget_if_failed(self.relay().await?.delete(key).await)
    }

    async fn list(
        &self,
        prefix: &str,
        after: Option<&BackendKey>,
        limit: usize,
    ) -> Result<Vec<ListedBlob>, Error> {
        self.forget_if_failed(self.relay().await?.list(prefix, after, limit).await)
    }

    async fn copy(
        &self,
        from: &BackendKey,
        to: &BackendKey,
        attributes: &BlobAttributes,
    ) -> Result<StoredBlob, Error> {
        self.forget_if_failed(self.relay().await?.copy(from, to, attributes).await)
    }

    async fn restore(&self, key: &BackendKey, order: RestoreOrder) -> Result<RestoreStatus, Error> {
        self.forget_if_failed(self.relay().await?.restore(key, order).await)
    }

    async fn end_restore(&self, key: &BackendKey) -> Result<(), Error> {
        self.forget_if_failed(self.relay().await?.end_restore(key).await)
    }

    async fn abort_unfinished(&self, prefix: &str) -> Result<usize, Error> {
        self.forget_if_failed(self.relay().await?.abort_unfinished(prefix).await)
    }

    async fn identify(&self) -> Result<(), Error> {
        self.forget_if_failed(self.relay().await?.identify().await)
    }

    async fn count_hidden(&self, prefix: &str) -> Result<usize, Error> {
        self.forget_if_failed(self.relay().await?.count_hidden(prefix).await)
    }

    async fn harmful_rules(&self) -> Result<Vec<String>, Error> {
        self.forget_if_failed(self.relay().await?.harmful_rules().await)
    }

    async fn stores_names(&self) -> Result<bool, Error> {
        self.forget_if_failed(self.relay().await?.stores_names().await)
    }

    async fn space(&self) -> Result<Option<Space>, Error> {
        self.forget_if_failed(self.relay().await?.space().await)
    }

    async fn prove_writable(&self) -> Result<(), Error> {
        self.forget_if_failed(self.relay().await?.prove_writable().await)
    }

    async fn check(&self) -> Result<(), Error> {
        self.forget_if_failed(self.relay().await?.check().await)
    }
}
