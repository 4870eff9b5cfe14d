//! The index and eviction policy of one level of the read cache, memory or disk. Once the level is full, a
//! new piece (a cached byte range) is on probation: unless it is read again, it displaces only other new
//! pieces. A scan therefore evicts nothing that is popular.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quick_cache::sync::Cache;
use quick_cache::{OptionsBuilder, Weighter};
use tokio::time::Instant;
use vaultaire_proto::cache_limits::PROTECTED_SHARE;

use super::piece::{BLOCK_BYTES, Piece};

/// Each shard has a lock and an equal share of the capacity, so a small level has only one.
const SHARD_BYTES_MIN: u64 = 256 << 20;
const SHARDS_MAX: u64 = 256;

pub(super) struct Index<T> {
    entries: Cache<Piece, Arc<Entry<T>>, ByWeight>,
    created: Instant,
}

pub(super) struct Entry<T> {
    pub value: T,
    weight_bytes: u64,
    /// The time of the last read, counted from the creation of the index.
    last_read_ms: AtomicU64,
}

#[derive(Clone)]
struct ByWeight;

impl<T> Weighter<Piece, Arc<Entry<T>>> for ByWeight {
    fn weight(&self, _piece: &Piece, entry: &Arc<Entry<T>>) -> u64 {
        entry.weight_bytes
    }
}

impl<T> Index<T> {
    pub fn new(capacity_bytes: u64) -> Self {
        let shards = (capacity_bytes / SHARD_BYTES_MIN).clamp(1, SHARDS_MAX);
        // The library remembers half this many evicted keys, and protects a piece that returns.
        let estimated_pieces = 2 * (capacity_bytes / BLOCK_BYTES);
        let options = OptionsBuilder::new()
            .shards(shards as usize)
            .estimated_items_capacity(estimated_pieces as usize)
            .weight_capacity(capacity_bytes)
            .hot_allocation(PROTECTED_SHARE)
            .build()
            .expect("both capacities are set");

        Self {
            entries: Cache::with_options(options, ByWeight, Default::default(), Default::default()),
            created: Instant::now(),
        }
    }

    /// Counts as a read.
    pub fn get(&self, piece: &Piece) -> Option<Arc<Entry<T>>> {
        let entry = self.entries.get(piece)?;
        entry.last_read_ms.store(self.age_ms(), Ordering::Relaxed);
        Some(entry)
    }

    /// Does not count as a read.
    pub fn peek(&self, piece: &Piece) -> Option<Arc<Entry<T>>> {
        self.entries.peek(piece)
    }

    pub fn insert(&self, piece: Piece, value: T, weight_bytes: u64) {
        let last_read_ms = AtomicU64::new(self.age_ms());
        self.entries.insert(piece, Arc::new(Entry { value, weight_bytes, last_read_ms }));
    }

    pub fn remove(&self, piece: &Piece) {
        self.entries.remove(piece);
    }

    pub fn clear(&self) {
        self.entries.clear();
    }

    /// Removes the pieces that have not been read for this long.
    pub fn expire(&self, unread_for: Duration) {
        let now_ms = self.age_ms();
        self.entries.retain(|_, entry| {
            let unread_ms = now_ms.saturating_sub(entry.last_read_ms.load(Ordering::Relaxed));
            Duration::from_millis(unread_ms) < unread_for
        });
    }

    pub fn used_bytes(&self) -> u64 {
        self.entries.weight()
    }

    fn age_ms(&self) -> u64 {
        self.created.elapsed().as_millis() as u64
    }
}
