//! A backend with faults that the memory backend lacks: full or hanging on demand, slow, breaking off
//! reads, or giving up writes.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use futures::StreamExt;
use tokio::sync::Notify;
use vaultaire_proto::BackendKey;
use vaultaire_storage::backend::{
    Backend, BlobAttributes, BlobReader, ByteStream, StoredBlob, collect,
};
use vaultaire_storage::backends::memory::Memory;
use vaultaire_storage::error::Error;
use vaultaire_storage::layer::Layer;
use vaultaire_storage::space::Space;

/// A memory backend with a fault.
#[derive(Debug)]
pub struct FaultyBackend {
    inner: Memory,
    /// After how many bytes every read breaks off.
    breaks_after: Option<usize>,
    /// Whether every write takes one chunk and fails.
    quits: bool,
    /// How long every read, and the question for its room, takes to begin.
    reads_after: Duration,
    /// Whether every write fails for lack of space.
    pub full: AtomicBool,
    /// Whether writes never end.
    pub hangs: AtomicBool,
    /// Told of each write that hangs.
    pub hung: Notify,
}

impl FaultyBackend {
    /// Works until `full` or `hangs` is set.
    pub fn filling(inner: Memory) -> Self {
        Self {
            inner,
            breaks_after: None,
            quits: false,
            reads_after: Duration::ZERO,
            full: AtomicBool::new(false),
            hangs: AtomicBool::new(false),
            hung: Notify::new(),
        }
    }

    /// Breaks off each read after `after` bytes.
    pub fn breaking(inner: Memory, after: usize) -> Self {
        Self { breaks_after: Some(after), ..Self::filling(inner) }
    }

    /// Answers every read after a time.
    pub fn slow(inner: Memory, reads_after: Duration) -> Self {
        Self { reads_after, ..Self::filling(inner) }
    }

    /// Takes a chunk of each write, drops the body, and fails a moment later.
    pub fn quitting(inner: Memory) -> Self {
        Self { quits: true, ..Self::filling(inner) }
    }
}

#[async_trait]
impl Layer for FaultyBackend {
    fn inner(&self) -> &dyn Backend {
        &self.inner
    }

    async fn put(
        &self,
        key: &BackendKey,
        attributes: &BlobAttributes,
        size: Option<u64>,
        mut body: ByteStream,
    ) -> Result<StoredBlob, Error> {
        if self.quits {
            body.next().await;
            drop(body);
            tokio::time::sleep(Duration::from_secs(1)).await;
            return Err(Error::Stopped { operation: "write" });
        }
        if self.hangs.load(Ordering::SeqCst) {
            collect(body).await?;
            self.hung.notify_one();
            return std::future::pending().await;
        }
        if self.full.load(Ordering::SeqCst) {
            let source = std::io::Error::from(std::io::ErrorKind::StorageFull);
            return Err(Error::Full { backend: self.id(), operation: "write", source });
        }
        self.inner.put(key, attributes, size, body).await
    }

    async fn space(&self) -> Result<Option<Space>, Error> {
        tokio::time::sleep(self.reads_after).await;
        self.inner.space().await
    }

    async fn get(&self, key: &BackendKey, range: Option<Range<u64>>) -> Result<BlobReader, Error> {
        tokio::time::sleep(self.reads_after).await;
        let object = self.inner.get(key, range).await?;
        let Some(after) = self.breaks_after else { return Ok(object) };
        let (size_bytes, range) = (object.size_bytes, object.range.clone());
        let bytes = object.collect(u64::MAX).await?;
        let front = bytes.slice(..after.min(bytes.len()));
        let stream = futures::stream::iter([Ok(front), Err(Error::Stopped { operation: "read" })]);
        Ok(BlobReader { size_bytes, range, stream: Box::pin(stream) })
    }
}
