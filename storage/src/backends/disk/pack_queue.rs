//! Queues the additions and removals that wait for the writer of each disk pack (a file of many small blobs).

use std::collections::HashMap;
use std::io;

use bytes::Bytes;
use parking_lot::Mutex;
use quick_cache::sync::Cache;
use tokio::sync::oneshot;

#[derive(Debug)]
pub struct NewMember {
    pub number: u64,
    pub chunks: Vec<Bytes>,
    pub label: Vec<u8>,
}

/// More than the number of packs that are filled at once. An evicted entry costs one more folder sync.
const DURABLE_NAMES_MAX: usize = 4096;

#[derive(Debug)]
pub struct PackWriters {
    /// A pack has an entry while it has a writer. Each change has a waiting caller, which bounds the queue.
    pub waiting: Mutex<HashMap<String, Changes>>,
    /// Packs whose directory entries are known to be durable.
    pub(super) durable_names: Cache<String, ()>,
}

impl Default for PackWriters {
    fn default() -> Self {
        Self { waiting: Mutex::default(), durable_names: Cache::new(DURABLE_NAMES_MAX) }
    }
}

pub type Answer = oneshot::Sender<io::Result<bool>>;

#[derive(Debug, Default)]
pub struct Changes {
    pub additions: Vec<(NewMember, Answer)>,
    pub removals: Vec<(u64, Answer)>,
}
