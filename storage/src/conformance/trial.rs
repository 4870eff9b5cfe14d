//! Helpers for the backend conformance checks: each check's own key prefix, and the error that reports a
//! violated guarantee.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use vaultaire_proto::object::archived::RestoreSpeed;
use vaultaire_proto::{BackendKey, TimeMs};

use crate::backend::{
    Backend, BlobAttributes, BlobReader, RestoreOrder, RestoreStatus, StoredBlob, collect,
    one_chunk_stream,
};
use crate::error::Error;

/// The most bytes a check reads back.
const READ_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// How often, and how many times, an archive is asked whether it has restored a blob.
const RESTORE_PAUSE: Duration = Duration::from_millis(1);
const RESTORE_LOOKS_MAX: u32 = 100_000;

pub struct BrokenPromise(pub String);

impl From<Error> for BrokenPromise {
    fn from(error: Error) -> Self {
        Self(match std::error::Error::source(&error) {
            Some(source) => format!("{error} ({source})"),
            None => error.to_string(),
        })
    }
}

pub fn ensure(holds: bool, what: impl Into<String>) -> Result<(), BrokenPromise> {
    if holds { Ok(()) } else { Err(BrokenPromise(what.into())) }
}

/// One check's part of the backend.
pub struct Trial {
    pub backend: Arc<dyn Backend>,
    pub prefix: String,
}

impl Trial {
    pub fn key(&self, name: &str) -> Result<BackendKey, BrokenPromise> {
        let text = format!("{}/{name}", self.prefix);
        BackendKey::parse(&text)
            .map_err(|invalid| BrokenPromise(format!("{text}: {}", invalid.why)))
    }

    pub async fn put(&self, key: &BackendKey, bytes: &Bytes) -> Result<StoredBlob, Error> {
        let attributes = attributes(key);
        let size = bytes.len() as u64;
        self.backend.put(key, &attributes, Some(size), one_chunk_stream(bytes.clone())).await
    }

    /// Reads a blob, or a part of it. In an archive it is restored first.
    pub async fn open(
        &self,
        key: &BackendKey,
        range: Option<Range<u64>>,
    ) -> Result<BlobReader, Error> {
        match self.backend.get(key, range.clone()).await {
            Err(Error::Archived { .. }) => {
                self.restore(key).await?;
                self.backend.get(key, range).await
            }
            opened => opened,
        }
    }

    async fn restore(&self, key: &BackendKey) -> Result<(), Error> {
        let order = RestoreOrder { speed: RestoreSpeed::Expedited, days: 1, until: TimeMs(0) };
        for _ in 0..RESTORE_LOOKS_MAX {
            if self.backend.restore(key, order).await? != RestoreStatus::Underway {
                return Ok(());
            }
            tokio::time::sleep(RESTORE_PAUSE).await;
        }
        Err(Error::Stopped { operation: "a restore that takes too long for a trial" })
    }

    /// Copies a blob. In an archive it is restored first.
    pub async fn copy(&self, from: &BackendKey, to: &BackendKey) -> Result<StoredBlob, Error> {
        match self.backend.copy(from, to, &attributes(to)).await {
            Err(Error::Archived { .. }) => {
                self.restore(from).await?;
                self.backend.copy(from, to, &attributes(to)).await
            }
            copied => copied,
        }
    }

    pub async fn read(&self, key: &BackendKey) -> Result<Bytes, Error> {
        self.open(key, None).await?.collect(READ_BYTES_MAX).await
    }

    pub async fn read_range(&self, key: &BackendKey, start: u64, end: u64) -> Result<Bytes, Error> {
        let object = self.open(key, Some(start..end)).await?;
        collect(object.stream).await
    }

    /// Checks that nothing is at the key: neither by name nor in a listing.
    pub async fn ensure_absent(&self, key: &BackendKey) -> Result<(), BrokenPromise> {
        match self.backend.head(key).await {
            Ok(info) => {
                return Err(BrokenPromise(format!("{} bytes are at {key}", info.size_bytes)));
            }
            Err(error) => ensure(error.is_not_found(), format!("head of {key}: {error}"))?,
        }
        let listed = self.backend.list(key.as_str(), None, 10).await?;
        ensure(listed.is_empty(), format!("listed: {listed:?}"))
    }
}

pub fn attributes(key: &BackendKey) -> BlobAttributes {
    BlobAttributes {
        bucket: "photos".to_owned(),
        key: format!("déjà vu/{key}"),
        version: "01".to_owned(),
        size_bytes: None,
        content_type: Some("text/plain".to_owned()),
        encrypted_name: None,
        envelope: None,
    }
}

/// Bytes without short repetitions, so that a misplaced range is noticed.
pub fn pattern(size: usize) -> Bytes {
    (0..size as u64).map(|place| (place.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 56) as u8).collect()
}
