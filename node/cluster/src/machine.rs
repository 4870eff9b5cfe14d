//! The trait for a node's environment: its disks, its threads, and how the process ends when a Raft group has
//! failed. Simulations implement it with disks that lose, tear and refuse writes.

use std::fmt::Debug;
use std::path::Path;
use std::sync::Arc;

use crate::data_dir::files;
use crate::error::Error;
use crate::journal::disk::{Disk, RealDisk};
use crate::journal::{Identity, Options};
use crate::runtime::executor::Executor;
use crate::tables::engine::Engine;
use crate::tables::limits::METADATA_CACHE_BYTES_MIN;
use crate::tables::on_disk::OnDisk;
use crate::tables::stream::CHUNK_BYTES;

/// Memory for recent log entries, which followers and `apply` read soon after they are written.
const JOURNAL_CACHE_BYTES: u64 = 16 << 20;

pub trait Machine: Debug + Send + Sync {
    /// The disk that the journal writes to.
    fn disk(&self) -> Arc<dyn Disk>;
    /// How the journal writes, and what it does when a write fails.
    fn journal(&self, identity: Identity) -> Options;
    /// Opens the storage engine of the tables in a directory. Blocks on the disk.
    fn tables(&self, directory: &Path) -> Result<Arc<dyn Engine>, Error>;
    fn place(&self) -> Executor;
    fn snapshot_chunk_bytes(&self) -> usize {
        CHUNK_BYTES
    }
    /// Ends this node like a crash, because after the failure of a group it can guarantee nothing.
    fn end(&self, why: &str);
}

/// The real machine that this process runs on.
#[derive(Clone, Copy, Debug)]
pub struct ThisMachine {
    /// Memory for the blocks of all tables.
    pub metadata_cache_bytes: u64,
}

impl Default for ThisMachine {
    fn default() -> Self {
        Self { metadata_cache_bytes: METADATA_CACHE_BYTES_MIN }
    }
}

impl Machine for ThisMachine {
    fn disk(&self) -> Arc<dyn Disk> {
        Arc::new(RealDisk)
    }

    fn journal(&self, identity: Identity) -> Options {
        Options { cache_bytes: JOURNAL_CACHE_BYTES, ..Options::new(identity) }
    }

    fn tables(&self, directory: &Path) -> Result<Arc<dyn Engine>, Error> {
        files::create_private_dir(directory)
            .map_err(|source| Error::file("create", directory, source))?;
        Ok(Arc::new(OnDisk::open(directory, self.metadata_cache_bytes)?))
    }

    fn place(&self) -> Executor {
        Executor::Threads
    }

    fn end(&self, _why: &str) {
        std::process::abort();
    }
}
