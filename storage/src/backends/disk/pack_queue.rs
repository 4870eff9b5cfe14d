//! The changes that wait for the writer of each pack.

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

/// More than the packs that are filled at once. One that is forgotten costs a sync of its folder.
const DURABLE_NAMES_MAX: usize = 4096;

#[derive(Debug)]
pub struct PackWriters {
    /// A pack is here while it has a writer. Each change has a caller who waits, which bounds them.
    pub waiting: Mutex<HashMap<String, Changes>>,
    /// Packs whose folders were synced since they got their files.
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
