//! Simulates an AWS archive class on top of another backend, for trials without an AWS account. Blobs must
//! be restored before they can be read, restores take time, and too many concurrent restores are refused.
//! A journal file records everything that AWS would charge for, and `bill.rs` computes the cost.

pub mod bill;
mod journal;

#[cfg(test)]
mod tests;

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use async_trait::async_trait;
use parking_lot::Mutex;
use vaultaire_proto::{BackendKey, Clock, TimeMs};

use self::bill::{Charged, Entry};
use self::journal::Journal;
use crate::backend::{
    Backend, BlobAttributes, BlobInfo, BlobReader, ByteStream, RestoreOrder, RestoreStatus,
    StoredBlob,
};
use crate::error::Error;
use crate::layer::Layer;

/// The name of the journal in the folder of a disk.
pub const JOURNAL: &str = "archive.jsonl";

/// How many restores are under way at once.
const RESTORES_MAX: usize = 10_000;

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// The time of this machine.
#[derive(Debug)]
pub struct SystemClock;

impl Clock for SystemClock {
    fn now(&self) -> TimeMs {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        TimeMs(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
    }
}

/// How the archive behaves.
#[derive(Clone, Debug)]
pub struct TrialOptions {
    pub journal: PathBuf,
    /// How long a restore takes.
    pub delay: Duration,
    pub clock: Arc<dyn Clock>,
}

#[derive(Debug)]
pub struct TrialArchive {
    /// Where the blobs are.
    inner: Arc<dyn Backend>,
    delay_ms: u64,
    clock: Arc<dyn Clock>,
    journal: Mutex<Journal>,
}

impl TrialArchive {
    /// Puts the rules of an archive over a backend.
    pub fn open(inner: Arc<dyn Backend>, options: TrialOptions) -> Result<Self, Error> {
        let TrialOptions { journal, delay, clock } = options;
        let journal = Journal::open(inner.id(), journal)?;
        let delay_ms = u64::try_from(delay.as_millis()).unwrap_or(u64::MAX);
        Ok(Self { inner, delay_ms, clock, journal: Mutex::new(journal) })
    }

    fn note(&self, key: &BackendKey, charged: Charged) -> Result<(), Error> {
        let entry = Entry { at_ms: self.clock.now().0, key: key.to_string(), charged };
        self.journal.lock().append(entry)
    }

    /// The status of a restore. `None`: none was requested, or the restored copy has expired.
    fn status(&self, key: &BackendKey) -> Option<RestoreStatus> {
        let now = self.clock.now();
        let (asked, until) = self.journal.lock().restored(key)?;
        match () {
            () if now < asked.plus_ms(self.delay_ms) => Some(RestoreStatus::Underway),
            () if now < until => Some(RestoreStatus::Readable { until: Some(until) }),
            () => None,
        }
    }

    fn ensure_readable(&self, key: &BackendKey) -> Result<(), Error> {
        match self.status(key) {
            Some(RestoreStatus::Readable { .. }) => Ok(()),
            Some(RestoreStatus::Underway) | None => {
                Err(Error::Archived { backend: self.id(), key: key.clone() })
            }
        }
    }
}

/// AWS keeps a copy until the midnight (UTC) after its days.
fn expiry(now: TimeMs, days: u32) -> TimeMs {
    let until = now.plus_ms(u64::from(days).saturating_mul(DAY_MS));
    TimeMs(until.0.checked_next_multiple_of(DAY_MS).unwrap_or(u64::MAX))
}

#[async_trait]
impl Layer for TrialArchive {
    fn inner(&self) -> &dyn Backend {
        &*self.inner
    }

    async fn put(
        &self,
        key: &BackendKey,
        attributes: &BlobAttributes,
        size_hint: Option<u64>,
        body: ByteStream,
    ) -> Result<StoredBlob, Error> {
        let stored = self.inner.put(key, attributes, size_hint, body).await?;
        self.note(key, Charged::Put { size_bytes: stored.size_bytes })?;
        Ok(stored)
    }

    async fn get(&self, key: &BackendKey, range: Option<Range<u64>>) -> Result<BlobReader, Error> {
        self.inner.head(key).await?;
        self.ensure_readable(key)?;
        let blob = self.inner.get(key, range).await?;
        self.note(key, Charged::Read { bytes: blob.range.end - blob.range.start })?;
        Ok(blob)
    }

    async fn delete(&self, key: &BackendKey) -> Result<(), Error> {
        let is_there = match self.inner.head(key).await {
            Ok(_) => true,
            Err(error) if error.is_not_found() => false,
            Err(error) => return Err(error),
        };
        self.inner.delete(key).await?;
        if is_there { self.note(key, Charged::Delete) } else { Ok(()) }
    }

    async fn copy(
        &self,
        from: &BackendKey,
        to: &BackendKey,
        attributes: &BlobAttributes,
    ) -> Result<StoredBlob, Error> {
        self.inner.head(from).await?;
        self.ensure_readable(from)?;
        let stored = self.inner.copy(from, to, attributes).await?;
        self.note(to, Charged::Put { size_bytes: stored.size_bytes })?;
        Ok(stored)
    }

    async fn restore(&self, key: &BackendKey, order: RestoreOrder) -> Result<RestoreStatus, Error> {
        let BlobInfo { size_bytes } = self.inner.head(key).await?;
        match self.status(key) {
            Some(RestoreStatus::Readable { until: Some(until) }) if until < order.until => {}
            Some(status) => return Ok(status),
            None => {}
        }
        let now = self.clock.now();
        let underway = self.journal.lock().underway(now, self.delay_ms);
        if underway >= RESTORES_MAX {
            return Err(Error::Unavailable {
                backend: self.id(),
                operation: "restore",
                subject: key.to_string(),
                source: "too many restores are under way".into(),
            });
        }
        let until_ms = expiry(now, order.days).0;
        self.note(
            key,
            Charged::Restore { size_bytes, speed: order.speed.name().to_owned(), until_ms },
        )?;
        Ok(self.status(key).unwrap_or(RestoreStatus::Underway))
    }
}
