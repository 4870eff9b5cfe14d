//! The tables: a node's local store of the replicated metadata rows, with one writer and snapshots for readers.
//! `raft::state_machine` applies log entries to them. Only the proto crate knows what the rows mean.
//!
//! Storage: `engine` is the trait, and `on_disk` implements it with the LSM library fjall, using `pointer` (the
//! current keyspace), `tail`, `continuity` and `inspection` (corruption checks), `gaps` (skips deleted rows)
//! and `meta` (the applied position). Access: `table` is one Raft group's rows, `view` reads them, and `writer`
//! applies entries through `overlay` and the cache `recent`. Replication: `stream` encodes snapshots, `pinned`
//! keeps the one being sent, and `digest` compares replicas.
//!
//! If the rows cannot be read or written, the process stops: half an applied entry would make this
//! replica differ from the others.

mod continuity;
pub mod digest;
pub mod engine;
pub mod gaps;
pub mod inspection;
pub mod meta;
pub mod on_disk;
pub mod overlay;
pub mod pinned;
pub mod pointer;
pub mod recent;
pub mod stream;
pub mod table;
pub mod tail;
pub mod view;
pub mod writer;
pub mod limits;
mod failure_marker;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use engine::Engine;
use on_disk::OnDisk;
use table::Table;
use vaultaire_proto::GroupId;
use writer::Writer;

use crate::data_dir::files;
use crate::error::Error;
use crate::runtime::executor::Executor;
use crate::tables::limits::METADATA_CACHE_BYTES_MIN;

/// Files that stay open: enough for the upper levels of the tables of 65 groups.
const OPEN_FILES_MAX: usize = 512;

/// One in this many of the files that the process may open.
const OPEN_FILES_PART: usize = 4;

/// The tables of all groups.
pub struct Store {
    engine: Arc<dyn Engine>,
    directory: PathBuf,
    place: Executor,
    writer: Writer,
}

impl std::fmt::Debug for Store {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Store").field("directory", &self.directory).finish_non_exhaustive()
    }
}

impl Store {
    /// Opens the tables on this machine's disk, or creates them. Blocks on the disk.
    pub fn open(directory: &Path) -> Result<Self, Error> {
        files::create_private_dir(directory)
            .map_err(|source| Error::file("create", directory, source))?;
        let engine = OnDisk::open(directory, METADATA_CACHE_BYTES_MIN)?;
        Self::over(Arc::new(engine), directory, Executor::Threads)
    }

    /// Uses the tables of `engine`. With `Executor::Here`, this must be called in a runtime.
    pub fn over(engine: Arc<dyn Engine>, directory: &Path, place: Executor) -> Result<Self, Error> {
        let writer = Writer::start(Arc::clone(&engine), &place)
            .map_err(|source| Error::file("start the writing thread of", directory, source))?;
        Ok(Self { engine, directory: directory.to_owned(), place, writer })
    }

    /// Opens the rows of a group, which are empty if the group is new. Blocks on the disk.
    pub fn table(&self, group: GroupId) -> Result<Arc<Table>, Error> {
        Table::open(group, self).map(Arc::new)
    }

    /// Makes everything applied so far survive a power failure. Blocks on the disk.
    pub fn persist(&self) {
        self.engine.persist();
    }

    /// Finishes and syncs what is queued, and stops the writer. Blocks on the disk.
    pub fn close(&self) {
        self.writer.stop();
        self.engine.persist();
    }
}

/// How many files the tables keep open if the process may open `limit`.
pub fn files_max(limit: usize) -> usize {
    OPEN_FILES_MAX.min(limit / OPEN_FILES_PART)
}

/// Stops the process, as the top of this file explains.
fn stop_process(action: &'static str, error: &dyn std::fmt::Display) -> ! {
    tracing::error!(action, %error, "the tables failed; this process stops because it cannot read its metadata");
    failure_marker::report_failure();
    std::process::abort();
}

#[cfg(test)]
mod tests;
