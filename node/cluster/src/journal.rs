//! The journal: the write-ahead log that all Raft groups of a node share, stored in segment files. One thread
//! writes, and one sync covers all waiting changes. Payloads are bytes; `raft::log_store` adapts them to openraft.
//!
//! A change that was completed with `Ok` survives any crash. If the disk broke that promise, the
//! journal refuses to open instead of losing entries silently. Entries can be read before they are
//! synced; only the completion says that they are durable.
//!
//! Formats: `record` and `segment`. State: `state` and `ledger` (what was written), `index` (what
//! readers see), `queue` (what threads share). Work: `writer` (batches), `rotation` (segments),
//! `supply` (preparing and removing files), `recovery` (opening), `drive` (who runs the writer).
//! `mirror` copies batches to a second disk, `disk` is the file system, and `handle` has the public calls.

pub mod record;
pub mod segment;
pub mod state;
pub mod ledger;
pub mod index;
pub mod disk;
pub mod supply;
pub mod queue;
pub mod writer;
pub mod mirror;
mod rotation;
pub mod recovery;
mod drive;
pub mod handle;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::data_dir::recovery_hints;
use crate::runtime::executor::Latency;

/// A log id. Term and index are enough, since a term has one leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position {
    pub term: u64,
    pub index: u64,
}

/// One log entry; the payload is opaque.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub position: Position,
    pub payload: Bytes,
}

/// The node that owns the journal. Every segment names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    pub cluster: [u8; 16],
    pub node: u64,
}

impl Identity {
    pub fn to_bytes(self) -> [u8; 24] {
        let mut bytes = [0; 24];
        bytes[..16].copy_from_slice(&self.cluster);
        bytes[16..].copy_from_slice(&self.node.to_le_bytes());
        bytes
    }
}

/// Called once, in order, on the journal's thread: with `Ok` after the sync that covers the change.
/// It must be short.
pub type Completion = Box<dyn FnOnce(io::Result<()>) + Send>;

/// Called with the reason when the disk has failed. After that, nothing may be acknowledged.
pub type OnFatal = Arc<dyn Fn(&str) + Send + Sync>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriterMode {
    /// The journal's own thread, with a second one that prepares and removes files.
    Thread,
    /// The caller, within each call. This is deterministic, for simulations.
    Inline,
    /// The caller, in `Journal::turn` or when the queue is full: for simulations that need batches.
    Manual,
    /// A task of the runtime in which the journal is opened, for simulations of whole nodes. Each
    /// batch takes as long as `Options::latency` says.
    Task,
}

/// The default size of a segment.
pub const SEGMENT_BYTES: u64 = 64 << 20;

/// Bytes of payload kept in memory, so that replication of fresh entries never reads the disk.
pub const CACHE_BYTES: u64 = 64 << 20;

#[derive(Clone)]
pub struct Options {
    /// A multiple of 4096, at least 16384. A record may take half of it, less one block.
    pub segment_bytes: u64,
    pub cache_bytes: u64,
    pub identity: Identity,
    pub drive: WriterMode,
    pub on_fatal: OnFatal,
    /// How long a batch takes with `Drive::Task`. The other modes take as long as the disk does.
    pub latency: Latency,
}

impl Options {
    pub fn new(identity: Identity) -> Options {
        Options {
            segment_bytes: SEGMENT_BYTES,
            cache_bytes: CACHE_BYTES,
            identity,
            drive: WriterMode::Thread,
            on_fatal: Arc::new(abort),
            latency: Arc::new(|| Duration::ZERO),
        }
    }
}

/// After a failed sync, the kernel marks pages as clean that never reached the disk. Continuing would
/// acknowledge lost writes.
fn abort(reason: &str) {
    tracing::error!(
        reason,
        "the journal failed; this process stops because it cannot guarantee durability"
    );
    std::process::abort();
}

/// The state in which the journal was found when it was opened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// There was no journal. The caller knows whether this is a first start or a lost directory.
    pub created: bool,
    /// The journal ended with the mark of a clean close.
    pub clean: bool,
    pub segments: u64,
    pub records: u64,
    /// A torn tail that was cut off. It was never acknowledged, except if the disk lost the very
    /// last batch after a sync, which looks the same.
    pub cut: Option<TornTail>,
    /// Last index per group, after the cut.
    pub last: BTreeMap<u16, Option<u64>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TornTail {
    pub segment: u64,
    pub offset: u64,
    pub bytes: u64,
}

/// Counters since the journal was opened, and gauges.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Syncs of segment data, including those for marks and rotations.
    pub syncs: u64,
    /// Batches that had records.
    pub batches: u64,
    pub records: u64,
    /// Bytes of batches, including padding.
    pub bytes: u64,
    /// Entries copied out of old segments.
    pub copied: u64,
    pub last_sync: Duration,
    pub slowest_sync: Duration,
    pub sync_under_way: Option<Duration>,
    /// Whether anything is being written or waits for that.
    pub is_waiting: bool,
    pub segments: u64,
    pub live_bytes: u64,
    pub queued_bytes: u64,
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(
        "journal cannot {action} {}: {source}; check the disk (space, permissions, health), then \
         start the node again",
        path.display()
    )]
    Io { action: &'static str, path: PathBuf, source: io::Error },
    #[error(
        "this node's log is corrupt at segment {segment} offset {offset}: {reason}; {} (journal in {})",
        recovery_hints::RESTORE_OR_REJOIN,
        directory.display()
    )]
    Damaged { directory: PathBuf, segment: u64, offset: u64, reason: String },
    #[error(
        "this node's log is corrupt: entry {index} of group {group} is missing, although it was not purged; {} (journal in {})",
        recovery_hints::RESTORE_OR_REJOIN,
        directory.display()
    )]
    Hole { directory: PathBuf, group: u16, index: u64 },
    #[error(
        "{} belongs to another cluster or node (found cluster {found_cluster} node {found_node}): \
         point this node at its own data directory. If this is its own, {}",
        path.display(),
 recovery_hints::RESTORE_OR_REJOIN
    )]
    Foreign { path: PathBuf, found_cluster: String, found_node: u64 },
    #[error(
        "{} has journal format {found}, this build reads up to {supported}: start it with the \
         newer build that wrote it",
        path.display()
    )]
    Newer { path: PathBuf, found: u32, supported: u32 },
    #[error("journal options: {0}")]
    Options(String),
    #[error("journal refuses a change of group {group}: {reason}")]
    Refused { group: u16, reason: String },
    #[error("the journal has failed and accepts no more writes: {0}")]
    Failed(String),
}

impl Error {
    pub fn io(action: &'static str, path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Error {
        let path = path.into();
        move |source| Error::Io { action, path, source }
    }
}
