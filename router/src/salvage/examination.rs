//! Identifies a blob that the catalog has no row for, from the object name and other facts that are stored with it.
//! After a recovery, relinking the blob, re-creating its object and the decision to delete it all start here. No error
//! is dropped: a blob that could not be identified has an *obstacle*, and must be kept.

use vaultaire_proto::{BackendKey, TimeMs};
use vaultaire_storage::backend::{Backend, BlobAttributes, collect};
use vaultaire_storage::error::Error as StorageError;
use vaultaire_storage::label;
use vaultaire_storage::pipeline::encrypt::{self, Header, MasterKey};

use crate::key_ring::KeyRing;

/// Why a blob could not be identified.
#[derive(Debug, thiserror::Error)]
pub enum Obstacle {
    #[error("it is in an archive")]
    Archived,
    #[error("it cannot be read: {0}")]
    Unreadable(StorageError),
    #[error("it is encrypted with a key that only its client has")]
    CustomerKey,
    #[error("its label is missing or corrupt, or has no name")]
    Nameless,
    #[error("its encryption key is unavailable: {0}")]
    KeyUnavailable(String),
    #[error("{0}")]
    Undecided(&'static str),
}

impl From<StorageError> for Obstacle {
    fn from(error: StorageError) -> Self {
        match error {
            StorageError::Archived { .. } => Self::Archived,
            other => Self::Unreadable(other),
        }
    }
}

/// The facts that were established before any obstacle.
#[derive(Debug, Default)]
pub struct Examination {
    /// With decrypted names.
    pub attributes: BlobAttributes,
    /// When the object was written. Without an envelope, when this copy was.
    pub written: Option<TimeMs>,
    pub header: Option<Header>,
    pub key: Option<MasterKey>,
    pub obstacle: Option<Obstacle>,
}

impl Examination {
    /// Takes two small requests.
    pub async fn of(
        backend: &dyn Backend,
        key: &BackendKey,
        stored_bytes: u64,
        keys: Option<&KeyRing>,
    ) -> Self {
        let mut found = Self::default();
        let examined = async {
            found.read(backend, key, stored_bytes).await?;
            found.decrypt_names(keys).await
        };

        found.obstacle = examined.await.err();
        found
    }

    /// The checksum of the stored bytes, according to their envelope.
    pub fn crc64nvme(&self) -> Option<u64> {
        self.attributes.envelope?.crc64nvme
    }

    async fn read(
        &mut self,
        backend: &dyn Backend,
        key: &BackendKey,
        stored_bytes: u64,
    ) -> Result<(), Obstacle> {
        let described = backend.describe(key).await?;
        let envelope = described.attributes.envelope;
        self.written = envelope.map(|own| own.completed(described.written)).or(described.written);
        self.attributes = described.attributes;

        // This also shows whether the blob can be read at all.
        let start = (stored_bytes > encrypt::HEADER_BYTES).then_some(0..encrypt::HEADER_BYTES);
        let header = Header::read(&collect(backend.get(key, start).await?.stream).await?);

        // A client may store the encrypted blob of another cluster as a plain object.
        let looks_encrypted = header.is_some() && self.attributes.size_bytes != Some(stored_bytes);
        if envelope.map_or(looks_encrypted, |envelope| envelope.is_encrypted) {
            self.header = Some(header.ok_or(Obstacle::Undecided("its header is corrupt"))?);
        }
        Ok(())
    }

    async fn decrypt_names(&mut self, keys: Option<&KeyRing>) -> Result<(), Obstacle> {
        let Some(header) = &self.header else { return Ok(()) };
        if header.ring_key == 0 {
            return Err(Obstacle::CustomerKey);
        }

        let keys = keys.ok_or(Obstacle::Undecided("this check has no encryption keys"))?;
        let master = keys.get(header.ring_key).await.map_err(|error| match error {
            StorageError::Body { source } => Obstacle::KeyUnavailable(source.to_string()),
            other => Obstacle::KeyUnavailable(other.to_string()),
        })?;
        if !header.is_of(&master) {
            return Err(Obstacle::Undecided(
                "it was encrypted with another key of the same number",
            ));
        }

        if let Some(encrypted) =
            self.attributes.encrypted_name.take().filter(|name| !name.is_empty())
        {
            let names = label::open(&encrypted, &master, &header.salt);
            let names = names.ok_or(Obstacle::Undecided("its encrypted name is corrupt"))?;
            self.attributes = BlobAttributes { envelope: self.attributes.envelope, ..names };
        }
        self.key = Some(master);
        Ok(())
    }
}
