//! Makes another copy of a blob: reads an existing copy, verifies its checksum and size, and writes and syncs it under
//! a new key in this node's write epoch. The caller commits the new copy. Until then nothing refers to it, so after a
//! crash the epoch's sweep deletes it as an orphan.

use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt;
use parking_lot::Mutex;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::runtime::throttle::Throttle;
use vaultaire_proto::object::{Blob, Location};
use vaultaire_proto::row::{BlobOwner, Bucket};
use vaultaire_proto::{BackendId, BackendKey, ClusterId, GroupId};
use vaultaire_router::epochs::{Epochs, KeyLease};
use vaultaire_storage::backend::{Backend, BlobAttributes, ByteStream, collect};
use vaultaire_storage::error::Error as StorageError;
use vaultaire_storage::pipeline::verify::{ExpectedBlob, verified};
use vaultaire_storage::registry::Registry;

use crate::backends::blob_label;
use crate::data::DataContext;

#[derive(Clone, Copy)]
pub struct CopySource<'source> {
    pub context: &'source DataContext,
    /// Limits how many bytes are read.
    pub throttle: &'source Throttle,
    pub shard: GroupId,
    /// The blob, with only those copies that may be read.
    pub blob: &'source Blob,
    pub attributes: &'source BlobAttributes,
}

pub enum CopyError {
    /// The existing copy cannot be read; another one may work.
    Source(StorageError),
    Other(Error),
}

pub async fn reserve_key(epochs: &Arc<Epochs>, shard: GroupId) -> Result<KeyLease, Error> {
    let lease = epochs.allocate(shard).await;
    lease.map_err(|error| Error::Problem(error.to_string()))
}

impl CopySource<'_> {
    /// Copies the blob to a backend. Returns the lease of the new key, which differs from `lease` after a
    /// failed attempt, or `None` if no copy can be read at the moment.
    pub async fn copy_to_key(
        self,
        to: BackendId,
        mut lease: KeyLease,
    ) -> Result<Option<KeyLease>, Error> {
        let DataContext { registry, targets, .. } = self.context;
        let target = registry.get(to)?;
        for from in targets.read_order(registry, self.blob) {
            self.throttle.take(self.blob.size_bytes).await;
            match self.copy_from(from, &target, &lease).await {
                Ok(()) => return Ok(Some(lease)),
                Err(CopyError::Source(error)) => {
                    self.note_unreadable(from, &error);
                    // The failed attempt has used up its key.
                    lease = reserve_key(&self.context.epochs, self.shard).await?;
                }
                Err(CopyError::Other(error)) => {
                    if let Error::Storage(error) = &error {
                        targets.note(to, error);
                    }
                    return Err(error);
                }
            }
        }
        Ok(None)
    }

    /// Returns the verified bytes of a small blob, and the label for a new copy. `None`: no copy is currently readable.
    pub async fn read(self) -> Option<(Bytes, BlobAttributes)> {
        let DataContext { registry, targets, .. } = self.context;
        for from in targets.read_order(registry, self.blob) {
            self.throttle.take(self.blob.size_bytes).await;
            let read = async {
                let attributes = self.attributes_of(from).await?;
                let stream = self.open(from).await.map_err(CopyError::Source)?;
                Ok((collect(stream).await.map_err(CopyError::Source)?, attributes))
            };
            match read.await {
                Ok(content) => return Some(content),
                Err(CopyError::Other(error)) => {
                    tracing::warn!(?from, %error, "the label of a new copy cannot be made");
                    return None;
                }
                Err(CopyError::Source(error)) => {
                    self.note_unreadable(from, &error);
                }
            }
        }
        None
    }

    /// Reports a bad copy, because repair and garbage collection must know of it whichever worker found it.
    fn note_unreadable(self, copy: Location, error: &StorageError) {
        tracing::warn!(from = ?copy, %error, "a copy cannot be read; trying another");
        self.context.targets.note(copy.backend, error);

        if error.is_not_found() || matches!(error, StorageError::Corrupt { .. }) {
            self.context.targets.damaged.report(copy);
        } else if matches!(error, StorageError::Io { .. }) {
            self.context.targets.damaged.request_repair(copy);
        }
    }

    /// Reads a whole copy and checks it.
    pub async fn verify(self, copy: Location) -> Result<(), StorageError> {
        self.throttle.take(self.blob.size_bytes).await;
        let mut bytes = self.open(copy).await?;
        while let Some(chunk) = bytes.next().await {
            chunk?;
        }
        Ok(())
    }

    async fn open(self, copy: Location) -> Result<ByteStream, StorageError> {
        open_copy(&self.context.registry, self.cluster(), self.blob, copy).await
    }

    fn cluster(self) -> ClusterId {
        self.context.proposer.catalog().cluster().cluster
    }

    /// The label for a new copy. An encrypted blob keeps the encrypted name from its existing copy.
    async fn attributes_of(self, from: Location) -> Result<BlobAttributes, CopyError> {
        let mut names = self.attributes.clone();
        if self.blob.blob_encryption.is_some() {
            let backend = self.context.registry.get(from.backend).map_err(CopyError::Source)?;
            let described = backend.describe(&from.key.backend_key(self.cluster())).await;
            let stored = described.map_err(CopyError::Source)?.attributes;
            names.encrypted_name = blob_label::encrypted_name(stored);
        }

        let completed = blob_label::complete(self.context, (self.blob, from), names).await;
        completed.map_err(CopyError::Other)
    }

    async fn copy_from(
        self,
        from: Location,
        target: &Arc<dyn Backend>,
        lease: &KeyLease,
    ) -> Result<(), CopyError> {
        let attributes = self.attributes_of(from).await?;
        let bytes = self.open(from).await.map_err(CopyError::Source)?;
        let to = lease.key.backend_key(self.cluster());
        store(&**target, &to, &attributes, self.blob.size_bytes, bytes).await
    }
}

/// Writes a stream that verifies its own checksum, and attributes a failure to the source or to the target.
pub async fn store(
    target: &dyn Backend,
    to: &BackendKey,
    attributes: &BlobAttributes,
    expected_bytes: u64,
    bytes: ByteStream,
) -> Result<(), CopyError> {
    let captured: Arc<Mutex<Option<StorageError>>> = Arc::default();
    let body = capture_error(bytes, Arc::clone(&captured));
    match target.put(to, attributes, Some(expected_bytes), body).await {
        Ok(stored) if stored.size_bytes == expected_bytes => Ok(()),
        Ok(stored) => {
            let reason = format!("{} bytes were stored of {expected_bytes}", stored.size_bytes);
            let subject = format!("{to} on backend {}", target.name());
            Err(CopyError::Other(StorageError::Corrupt { subject, reason }.into()))
        }
        Err(error) => match captured.lock().take() {
            Some(source_error) => Err(CopyError::Source(source_error)),
            None => Err(CopyError::Other(error.into())),
        },
    }
}

/// Opens a copy. The stream ends in an error if the bytes do not match the blob.
pub async fn open_copy(
    registry: &Registry,
    cluster: ClusterId,
    blob: &Blob,
    copy: Location,
) -> Result<ByteStream, StorageError> {
    let backend = registry.get(copy.backend)?;
    let key = copy.key.backend_key(cluster);
    let object = backend.get(&key, None).await?;
    let expected = ExpectedBlob {
        crc64nvme: blob.crc64nvme,
        size_bytes: blob.size_bytes,
        subject: format!("{key} on backend {}", backend.name()),
    };
    Ok(verified(object.stream, expected))
}

/// The bucket and object key for the label of a new copy. `blob_label` adds the other fields.
pub fn attributes(owner: &BlobOwner, bucket: Option<&Bucket>) -> BlobAttributes {
    let (BlobOwner::Version { key, .. } | BlobOwner::Part { key, .. }) = owner;
    BlobAttributes {
        bucket: bucket.map_or_else(String::new, |row| row.name.to_string()),
        key: key.as_str().to_owned(),
        ..BlobAttributes::default()
    }
}

/// Passes a stream on and captures the error that ends it, because a backend's error about a failed
/// body does not tell whether the source or the target is at fault.
fn capture_error(stream: ByteStream, captured: Arc<Mutex<Option<StorageError>>>) -> ByteStream {
    Box::pin(stream.map(move |chunk| {
        chunk.map_err(|error| {
            let reported = StorageError::Body { source: error.to_string().into() };
            *captured.lock() = Some(error);
            reported
        })
    }))
}
