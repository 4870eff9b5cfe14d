//! The backend for a folder on a local file system. A blob survives crashes of the process and of the
//! machine from the moment `put` returns. Readers verify checksums themselves (`pipeline/verify.rs`). A
//! blob's label, which names its object, is stored if the file system supports that (`label`).
//!
//! ```text
//! identity.json     the cluster and backend that own the disk; a disk without it is lost, not empty
//! incoming/<n>      bodies being written; emptied when the disk is opened
//! incoming/probe    written and removed to check that the disk accepts writes
//! blobs/<key>       the key's own path, its last segment marked with `@`
//! blobs/<epoch>/%n  a pack: one file with many small blobs of one write epoch
//! ```

pub mod directories;
mod group_sync;
pub mod identity;
mod label;
mod layout;
mod list;
pub mod opening;
pub mod pack;
mod put;
mod read;
mod root;
pub mod settings;
mod upload;
mod write_probe;
mod page_cache;
pub mod open_packs;
mod pack_queue;

#[cfg(test)]
mod tests;

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use async_trait::async_trait;
use read::FoundBlob;
use root::{DiskRoot, IoKind};
use settings::Settings;
use vaultaire_proto::{BackendId, BackendKey};

use crate::backend::{
    AttributesKept, Backend, BackendKind, BlobAttributes, BlobDescription, BlobInfo, BlobReader,
    ByteStream, Capabilities, LIST_PAGE_MAX, ListedBlob, RestoreOrder, RestoreStatus, StoredBlob,
    WriteOnce,
};
use crate::error::Error;
use crate::identity::Claim;
use crate::space::Space;

/// The most blocking threads that one disk occupies, as it does when it hangs. The runtime needs this many
/// for each disk, in addition to those for other work.
pub const THREADS_MAX: usize = root::WRITES_MAX + root::READS_MAX;

#[derive(Debug)]
pub struct Disk {
    name: String,
    root: Arc<DiskRoot>,
    /// Whether new small blobs are written to packs. Existing packs are always readable.
    writes_packs: Arc<AtomicBool>,
}

impl Disk {
    pub async fn open(settings: Settings) -> Result<Self, Error> {
        Self::open_at(settings.path.clone(), settings.into()).await
    }

    /// Opens the folder, verifies its identity, and removes what a crash left half written. Fails
    /// within seconds if the disk hangs.
    pub async fn open_at(path: PathBuf, claim: Claim) -> Result<Self, Error> {
        let name = claim.name.clone();
        let root = Arc::new(opening::open(path, claim, DiskRoot::open).await?);
        Ok(Self { name, root, writes_packs: Arc::default() })
    }

    /// Opens the disk of a lost backend, of any generation, without writing to it.
    pub async fn open_for_reading(path: PathBuf, claim: Claim) -> Result<Self, Error> {
        let name = claim.name.clone();
        let root = Arc::new(opening::open(path, claim, DiskRoot::open_for_reading).await?);
        Ok(Self { name, root, writes_packs: Arc::default() })
    }

    /// Lets small blobs go into packs while the switch is on.
    pub fn with_packs(self, writes_packs: Arc<AtomicBool>) -> Self {
        Self { writes_packs, ..self }
    }
}

#[async_trait]
impl Backend for Disk {
    fn id(&self) -> BackendId {
        self.root.id
    }

    fn name(&self) -> &str {
        &self.name
    }

    fn kind(&self) -> BackendKind {
        BackendKind::Disk
    }

    fn is_relayed(&self) -> bool {
        false
    }

    fn capabilities(&self) -> Capabilities {
        Capabilities {
            write_once: WriteOnce::Atomic,
            attributes: AttributesKept::No,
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
        put::put(self, key, attributes, size_hint, body).await
    }

    async fn get(&self, key: &BackendKey, range: Option<Range<u64>>) -> Result<BlobReader, Error> {
        read::get(&self.root, key, range).await
    }

    async fn head(&self, key: &BackendKey) -> Result<BlobInfo, Error> {
        let size_bytes = match read::find(&self.root, key).await? {
            FoundBlob::Member(record) => record.bytes.len() as u64,
            FoundBlob::File { size_bytes, .. } => size_bytes,
        };
        Ok(BlobInfo { size_bytes })
    }

    async fn describe(&self, key: &BackendKey) -> Result<BlobDescription, Error> {
        let file = match read::find(&self.root, key).await? {
            FoundBlob::Member(record) => return Ok(record.description()),
            FoundBlob::File { file, .. } => file,
        };
        let key = key.clone();
        let read = move |root: &DiskRoot| {
            label::read(&file)
                .map_err(|error| Error::file(root.id, "describe", key.as_str(), error))
        };
        self.root.blocking(IoKind::Read, "describe", read).await
    }

    async fn delete(&self, key: &BackendKey) -> Result<(), Error> {
        self.identify().await?;
        if pack::writer::remove(&self.root, key).await? {
            return Ok(());
        }
        let key = key.clone();
        self.root.blocking(IoKind::Write, "delete", move |root| root.remove(&key)).await
    }

    async fn list(
        &self,
        prefix: &str,
        after: Option<&BackendKey>,
        limit: usize,
    ) -> Result<Vec<ListedBlob>, Error> {
        let (prefix, after) = (prefix.to_owned(), after.cloned());
        let limit = limit.min(LIST_PAGE_MAX);
        let page = move |root: &DiskRoot| list::page(root, &prefix, after.as_ref(), limit);
        self.root.blocking(IoKind::List, "list", page).await
    }

    async fn copy(
        &self,
        from: &BackendKey,
        to: &BackendKey,
        attributes: &BlobAttributes,
    ) -> Result<StoredBlob, Error> {
        put::copy(self, from, to, attributes).await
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
        self.root.blocking(IoKind::Read, "identify", DiskRoot::identify).await
    }

    async fn space(&self) -> Result<Option<Space>, Error> {
        self.root.blocking(IoKind::Read, "measure", DiskRoot::space).await.map(Some)
    }

    async fn prove_writable(&self) -> Result<(), Error> {
        self.root.prove_writable().await
    }

    async fn check(&self) -> Result<(), Error> {
        self.identify().await?;
        self.root.prove_writable().await
    }
}
