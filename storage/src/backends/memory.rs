//! An in-memory backend for tests. It enforces the same rules as the real backends, and `Faults` injects
//! their failures. Nothing survives the process, so no real cluster uses it.

pub mod faults;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use faults::{Fault, FaultDice, Faults};
use parking_lot::Mutex;
use tokio::time::Instant;
use vaultaire_proto::{BackendId, BackendKey, NodeId};

use crate::backend::{
    AttributesKept, Backend, BackendKind, BlobAttributes, BlobDescription, BlobInfo, BlobReader,
    ByteStream, Capabilities, ExpectedLength, LIST_PAGE_MAX, ListedBlob, RestoreOrder,
    RestoreStatus, StoredBlob, WriteOnce, collect, one_chunk_stream, resolve_range,
};
use crate::error::Error;
use crate::identity::{Identity, IdentityPlace};
use crate::space::Space;

#[derive(Debug)]
pub struct Memory {
    id: BackendId,
    name: String,
    faults: Faults,
    /// The cluster generation (count of recoveries) of this handle, and the node that it was recovered from.
    tenant: Tenant,
    state: Arc<Mutex<MemoryState>>,
}

#[derive(Debug, Default)]
struct MemoryState {
    blobs: BTreeMap<BackendKey, Blob>,
    dice: FaultDice,
    /// Writes that were reported as timed out and happen later: (when, key, blob).
    late_writes: Vec<(DueTime, BackendKey, Blob)>,
    operations: u64,
    /// Whether it claims to be another backend.
    is_mistaken: bool,
    /// The current owner: the first to open the backend in the latest generation.
    tenant: Tenant,
}

type Tenant = (u32, Option<NodeId>);

/// When a late write happens: after this many operations, and no earlier than at this time.
type DueTime = (u64, Instant);

#[derive(Clone, Debug)]
struct Blob {
    bytes: Bytes,
    attributes: BlobAttributes,
}

impl Memory {
    /// An empty backend that never fails.
    pub fn new(id: BackendId, name: impl Into<String>) -> Self {
        Self::with_faults(id, name, Faults::NONE)
    }

    pub fn with_faults(id: BackendId, name: impl Into<String>, faults: Faults) -> Self {
        Self { id, name: name.into(), faults, tenant: (1, None), state: Arc::default() }
    }

    /// The same backend, opened by a generation of the cluster.
    pub fn for_generation(&self, generation: u32) -> Self {
        self.for_recovered_node(generation, None)
    }

    /// The same for a generation that was recovered from a single node. Another recovered node of that
    /// generation may have claimed the backend first.
    pub fn for_recovered_node(&self, generation: u32, recovered_node: Option<NodeId>) -> Self {
        let (state, tenant) = (Arc::clone(&self.state), (generation, recovered_node));
        {
            let mut state = state.lock();
            if state.tenant.0 < generation {
                state.tenant = tenant;
            }
        }
        Self { id: self.id, name: self.name.clone(), faults: self.faults, tenant, state }
    }

    /// Makes identity checks fail from now on, as if the location belonged to another backend.
    pub fn mistake(&self) {
        self.state.lock().is_mistaken = true;
    }

    /// The attributes that were stored with a blob.
    pub fn attributes(&self, key: &BackendKey) -> Option<BlobAttributes> {
        self.state.lock().blobs.get(key).map(|blob| blob.attributes.clone())
    }

    /// Counts the operation, performs late writes that are due, and draws a fault.
    async fn begin(&self, operation: &'static str, subject: &str) -> Result<Option<Fault>, Error> {
        let fault = {
            let mut state = self.state.lock();
            state.operations += 1;
            state.apply_late_writes();
            state.dice.draw(&self.faults, operation, subject)
        };
        if fault == Some(Fault::ErrorBefore) {
            let source = "an injected failure before the operation".into();
            let (backend, subject) = (self.id, subject.to_owned());
            return Err(Error::Unavailable { backend, operation, subject, source });
        }
        if fault == Some(Fault::Slow) {
            tokio::time::sleep(self.faults.slow_for).await;
        }
        Ok(fault)
    }

    fn not_found(&self, key: &BackendKey) -> Error {
        Error::NotFound { backend: self.id, key: key.clone() }
    }

    fn unknown(&self, operation: &'static str, key: &BackendKey) -> Error {
        let (key, source) = (key.clone(), "an injected timeout".into());
        Error::OutcomeUnknown { backend: self.id, operation, key, source }
    }

    /// Stores a blob unless the key is taken. The fault decides what is reported.
    fn store(
        &self,
        fault: Option<Fault>,
        key: &BackendKey,
        blob: Blob,
    ) -> Result<StoredBlob, Error> {
        let size_bytes = blob.bytes.len() as u64;
        let mut state = self.state.lock();
        if state.blobs.contains_key(key) {
            return Err(Error::AlreadyExists { backend: self.id, key: key.clone() });
        }
        if fault == Some(Fault::Zombie) {
            let operations = state.operations + self.faults.zombie_after_operations;
            let due = (operations, Instant::now() + self.faults.zombie_for);
            state.late_writes.push((due, key.clone(), blob));
            return Err(self.unknown("put", key));
        }
        state.blobs.insert(key.clone(), blob);
        if fault == Some(Fault::TimeoutAfter) {
            return Err(self.unknown("put", key));
        }
        Ok(StoredBlob { size_bytes })
    }

    fn read(&self, fault: Option<Fault>, key: &BackendKey) -> Result<Blob, Error> {
        if fault == Some(Fault::Missing) {
            return Err(self.not_found(key));
        }
        self.state.lock().blobs.get(key).cloned().ok_or_else(|| self.not_found(key))
    }
}

impl MemoryState {
    fn apply_late_writes(&mut self) {
        let (operations, now) = (self.operations, Instant::now());
        let is_due = |due: &DueTime| due.0 <= operations && due.1 <= now;
        let (due, later): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.late_writes).into_iter().partition(|(when, ..)| is_due(when));
        self.late_writes = later;
        for (_when, key, blob) in due {
            self.blobs.entry(key).or_insert(blob);
        }
    }
}

#[async_trait]
impl Backend for Memory {
    fn id(&self) -> BackendId {
        self.id
    }

    fn name(&self) -> &str {
        &self.name
    }

    fn kind(&self) -> BackendKind {
        BackendKind::Memory
    }

    fn is_relayed(&self) -> bool {
        false
    }

    fn capabilities(&self) -> Capabilities {
        Capabilities {
            write_once: WriteOnce::Atomic,
            attributes: AttributesKept::Yes,
            may_start_empty: false,
        }
    }

    async fn put(
        &self,
        key: &BackendKey,
        attributes: &BlobAttributes,
        size_hint: Option<u64>,
        body: ByteStream,
    ) -> Result<StoredBlob, Error> {
        let fault = self.begin("put", key.as_str()).await?;
        let bytes = collect(body).await?;
        ExpectedLength { key, expected_bytes: size_hint }.check(bytes.len() as u64)?;
        self.store(fault, key, Blob { bytes, attributes: attributes.clone() })
    }

    async fn get(&self, key: &BackendKey, range: Option<Range<u64>>) -> Result<BlobReader, Error> {
        let fault = self.begin("get", key.as_str()).await?;
        let Blob { bytes, .. } = self.read(fault, key)?;
        let size_bytes = bytes.len() as u64;
        let range = resolve_range(range, size_bytes)?;
        let place = |offset: u64| {
            usize::try_from(offset).expect("the blob is in memory, so its offsets fit")
        };
        let mut part = bytes.slice(place(range.start)..place(range.end));
        if fault == Some(Fault::Corrupt) {
            part = faults::flip_a_bit(&part, self.faults.seed);
        }
        Ok(BlobReader { size_bytes, range, stream: one_chunk_stream(part) })
    }

    async fn head(&self, key: &BackendKey) -> Result<BlobInfo, Error> {
        let fault = self.begin("head", key.as_str()).await?;
        let blob = self.read(fault, key)?;
        Ok(BlobInfo { size_bytes: blob.bytes.len() as u64 })
    }

    async fn describe(&self, key: &BackendKey) -> Result<BlobDescription, Error> {
        let fault = self.begin("describe", key.as_str()).await?;
        let Blob { attributes, .. } = self.read(fault, key)?;
        Ok(BlobDescription { attributes, written: None })
    }

    async fn delete(&self, key: &BackendKey) -> Result<(), Error> {
        let fault = self.begin("delete", key.as_str()).await?;
        self.state.lock().blobs.remove(key);
        if fault == Some(Fault::TimeoutAfter) {
            return Err(self.unknown("delete", key));
        }
        Ok(())
    }

    async fn list(
        &self,
        prefix: &str,
        after: Option<&BackendKey>,
        limit: usize,
    ) -> Result<Vec<ListedBlob>, Error> {
        self.begin("list", prefix).await?;
        let state = self.state.lock();
        let page = state
            .blobs
            .iter()
            .filter(|(key, _)| {
                key.as_str().starts_with(prefix) && after.is_none_or(|after| *key > after)
            })
            .take(limit.min(LIST_PAGE_MAX))
            .map(|(key, Blob { bytes, .. })| (key.clone(), bytes.len() as u64))
            .map(|(key, size_bytes)| ListedBlob { key, size_bytes });
        Ok(page.collect())
    }

    async fn copy(
        &self,
        from: &BackendKey,
        to: &BackendKey,
        attributes: &BlobAttributes,
    ) -> Result<StoredBlob, Error> {
        let fault = self.begin("copy", to.as_str()).await?;
        let mut blob = self.read(fault, from)?;
        blob.attributes = attributes.clone();
        self.store(fault, to, blob)
    }

    /// Blobs here can always be read.
    async fn restore(
        &self,
        _key: &BackendKey,
        _order: RestoreOrder,
    ) -> Result<RestoreStatus, Error> {
        Ok(RestoreStatus::Readable { until: None })
    }

    async fn end_restore(&self, _key: &BackendKey) -> Result<(), Error> {
        Ok(())
    }

    async fn abort_unfinished(&self, _prefix: &str) -> Result<usize, Error> {
        Ok(0)
    }

    async fn count_hidden(&self, _prefix: &str) -> Result<usize, Error> {
        Ok(0)
    }

    async fn harmful_rules(&self) -> Result<Vec<String>, Error> {
        Ok(Vec::new())
    }

    async fn stores_names(&self) -> Result<bool, Error> {
        Ok(true)
    }

    async fn identify(&self) -> Result<(), Error> {
        self.begin("identify", "").await?;
        let (is_mistaken, found) = {
            let state = self.state.lock();
            (state.is_mistaken, state.tenant)
        };
        if found.0 > self.tenant.0 || (found.0 == self.tenant.0 && found.1 != self.tenant.1) {
            let (place, found, ours) = (self.name.clone(), found.0, self.tenant.0);
            return Err(Error::Superseded { place, found, ours });
        }
        if !is_mistaken {
            return Ok(());
        }
        let place = IdentityPlace { name: self.name.clone(), kind: BackendKind::Memory };
        Err(Identity::new("", self.id, 1).missing(&place, "it was mistaken for another"))
    }

    async fn space(&self) -> Result<Option<Space>, Error> {
        self.identify().await.map(|()| None)
    }

    async fn prove_writable(&self) -> Result<(), Error> {
        self.begin("prove", "").await.map(drop)
    }

    async fn check(&self) -> Result<(), Error> {
        self.begin("check", "").await?;
        self.identify().await
    }
}
