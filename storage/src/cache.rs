//! The read cache: bytes that were fetched from stores, in memory and optionally in a directory. Its unit is
//! the piece: the part of one fixed-size block that a read requested.
//!
//! It is not a backend or a wrapper around one, so code that verifies, repairs or deletes copies never reads
//! cached bytes. It holds only immutable content, and callers first determine which content a client may
//! read. Nothing therefore needs invalidation: a deleted object's bytes are never read again, and expire.

pub mod piece;
mod index;
mod fill;
pub mod hold;
mod reader;
mod directory;

use std::fmt;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;

use self::directory::Directory;
use self::fill::SharedFills;
use self::hold::{Hold, Holds};
use self::index::Index;
use self::piece::{Content, Piece};
use self::reader::{Reader, Role};
use crate::backend::ByteStream;
use crate::error::Error;

/// How long a read waits for another read of the same bytes, before it asks the store itself.
pub const JOIN_WAIT_MAX: Duration = Duration::from_secs(5);

const EXPIRY_PAUSE_MAX: Duration = Duration::from_secs(60);

/// What a piece in memory counts in addition to its bytes, for its entry in the index.
const ENTRY_BYTES: u64 = 256;

/// Requests exactly this range from the store.
pub type Fetch =
    Box<dyn Fn(Range<u64>) -> BoxFuture<'static, Result<ByteStream, Error>> + Send + Sync>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CacheSettings {
    pub memory_bytes: u64,
    pub directory: Option<DirectorySettings>,
    /// Counted from the last read.
    pub expire_after: Duration,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirectorySettings {
    pub path: PathBuf,
    pub size_bytes: u64,
}

impl Default for CacheSettings {
    fn default() -> Self {
        Self {
            memory_bytes: 64 << 20,
            directory: None,
            expire_after: Duration::from_secs(24 * 60 * 60),
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CacheUsage {
    /// Read from memory, from the directory, or from the request of another read.
    pub hit_bytes: u64,
    pub fetched_bytes: u64,
    pub memory_bytes: u64,
    pub disk_bytes: u64,
    pub disk_errors: u64,
}

pub struct ReadCache {
    settings: CacheSettings,
    memory: Index<Bytes>,
    directory: Option<Directory>,
    fills: SharedFills,
    holds: Holds,
    hit_bytes: AtomicU64,
    fetched_bytes: AtomicU64,
}

impl ReadCache {
    /// Does not wait for the directory, and works without it for as long as it cannot be used.
    pub fn new(settings: CacheSettings) -> Self {
        Self {
            memory: Index::new(settings.memory_bytes),
            directory: settings.directory.as_ref().map(Directory::open),
            settings,
            fills: SharedFills::default(),
            holds: Holds::default(),
            hit_bytes: AtomicU64::new(0),
            fetched_bytes: AtomicU64::new(0),
        }
    }

    /// Reads a range, and fetches from its first missing piece to its end. Returns once the first
    /// bytes are there, so that a store's refusal is not an error in the middle of a response.
    pub async fn read(
        self: &Arc<Self>,
        content: Content,
        range: Range<u64>,
        fetch: Fetch,
    ) -> Result<ByteStream, Error> {
        let size_bytes = content.size_bytes;
        if range.end > size_bytes {
            let Range { start, end } = range;
            return Err(Error::RangeNotSatisfiable { start, end, size_bytes });
        }

        Reader::new(Arc::clone(self), content, range, fetch).open().await
    }

    /// Passes on a response that the caller has requested itself, and keeps its bytes. If there is room
    /// to hold them, other reads of that range can share it. `range` is that of `body`, and is not empty.
    pub fn record(
        self: &Arc<Self>,
        content: Content,
        range: Range<u64>,
        body: ByteStream,
        fetch: Fetch,
    ) -> ByteStream {
        let reader = match Hold::of_response(self, content, &range, body) {
            Ok(hold) => Reader::of_hold(hold, fetch, Role::Started),
            Err(body) => Reader::new(Arc::clone(self), content, range, fetch).with_response(body),
        };
        reader.into_stream()
    }

    /// Protects a range from eviction, for content that its store may replace. `None`: some bytes are
    /// neither cached nor being recorded, or there is no room to hold them.
    pub fn hold(self: &Arc<Self>, content: Content, range: &Range<u64>) -> Option<Arc<Hold>> {
        self.holds.find(content, range).or_else(|| Hold::of_cached(self, content, range))
    }

    /// Like [`Self::read`]. It uses `fetch` only if a file or the shared response fails.
    pub async fn read_held(hold: Arc<Hold>, fetch: Fetch) -> Result<ByteStream, Error> {
        Reader::of_hold(hold, fetch, Role::Joined).open().await
    }

    /// Removes the pieces that a read of this range would use.
    pub fn forget(&self, content: Content, range: &Range<u64>) {
        for holder in Piece::all(content, range).flat_map(Piece::holders) {
            self.memory.remove(&holder);
            if let Some(directory) = &self.directory {
                directory.forget(&holder);
            }
        }
    }

    /// How often [`Self::expire`] must be called.
    pub fn expiry_pause(&self) -> Duration {
        self.settings.expire_after.min(EXPIRY_PAUSE_MAX)
    }

    /// Removes what has not been read for `expire_after`.
    pub async fn expire(self: &Arc<Self>) {
        let cache = Arc::clone(self);
        let scan = tokio::task::spawn_blocking(move || {
            cache.memory.expire(cache.settings.expire_after);
            if let Some(directory) = &cache.directory {
                directory.index().expire(cache.settings.expire_after);
            }
        });

        if let Err(error) = scan.await {
            tracing::warn!(%error, "expired data was not removed from the read cache");
        }
    }

    /// The combined capacity of memory and directory.
    pub fn capacity_bytes(&self) -> u64 {
        let on_disk = self.settings.directory.as_ref().map_or(0, |one| one.size_bytes);
        self.settings.memory_bytes.saturating_add(on_disk)
    }

    pub fn usage(&self) -> CacheUsage {
        CacheUsage {
            hit_bytes: self.hit_bytes.load(Ordering::Relaxed),
            fetched_bytes: self.fetched_bytes.load(Ordering::Relaxed),
            memory_bytes: self.memory.used_bytes(),
            disk_bytes: self.directory.as_ref().map_or(0, |one| one.index().used_bytes()),
            disk_errors: self.directory.as_ref().map_or(0, Directory::errors),
        }
    }

    /// The bytes from `offset` to the end of a piece, or beyond it to the end of its block.
    fn get_from_memory(&self, piece: Piece, offset: u64) -> Option<Bytes> {
        piece.holders().find_map(|holder| {
            let entry = self.memory.get(&holder)?;
            // Otherwise the most popular pieces would be the first to leave the directory.
            if let Some(directory) = &self.directory {
                directory.index().get(&holder);
            }
            Some(entry.value.slice(holder.place_of(offset)..))
        })
    }

    /// The same from the directory.
    async fn get_from_directory(&self, piece: Piece, offset: u64) -> Option<Bytes> {
        let directory = self.directory.as_ref()?;
        let (holder, file) =
            piece.holders().find_map(|holder| Some((holder, directory.index().get(&holder)?)))?;
        let bytes = directory.read(holder, file).await?;

        self.memory.insert(holder, bytes.clone(), holder.size_bytes() + ENTRY_BYTES);
        Some(bytes.slice(holder.place_of(offset)..))
    }

    fn insert(&self, piece: Piece, bytes: Bytes) {
        if let Some(directory) = &self.directory {
            directory.offer(piece, bytes.clone());
        }
        self.memory.insert(piece, bytes, piece.size_bytes() + ENTRY_BYTES);
    }
}

impl fmt::Debug for ReadCache {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("ReadCache").field(&self.settings).finish()
    }
}

#[cfg(test)]
mod tests;
