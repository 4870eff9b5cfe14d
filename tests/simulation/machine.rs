//! The machine of a simulated node: disk, rows, clocks, and the end of its processes.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;
use std::{fmt, io};

use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::journal::disk::{Disk, File, Lock};
use vaultaire_cluster::journal::{Identity, Options, WriterMode};
use vaultaire_cluster::machine::Machine;
use vaultaire_cluster::runtime::executor::{Executor, Latency};
use vaultaire_cluster::tables::engine::Engine;
use vaultaire_proto::{Clock, TimeMs};

use super::dice::Dice;
use super::rows::ProcessRows;

/// Small, so that a run of a few seconds uses many segments.
const SEGMENT_BYTES: u64 = 128 << 10;

/// The start time of all simulations.
const EPOCH: TimeMs = TimeMs(1_800_000_000_000);

/// Called when a process ends by itself, with the reason.
pub type End = Arc<dyn Fn(&str) + Send + Sync>;

pub struct SimulatedMachine {
    pub disk: Arc<dyn Disk>,
    pub rows: ProcessRows,
    pub latency: Latency,
    pub end: End,
}

impl fmt::Debug for SimulatedMachine {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Simulated").finish_non_exhaustive()
    }
}

impl Machine for SimulatedMachine {
    fn disk(&self) -> Arc<dyn Disk> {
        Arc::clone(&self.disk)
    }

    fn journal(&self, identity: Identity) -> Options {
        Options {
            segment_bytes: SEGMENT_BYTES,
            // Nearly every read goes to the disk.
            cache_bytes: 4 << 10,
            drive: WriterMode::Task,
            on_fatal: Arc::clone(&self.end),
            latency: Arc::clone(&self.latency),
            ..Options::new(identity)
        }
    }

    fn tables(&self, _directory: &Path) -> Result<Arc<dyn Engine>, Error> {
        Ok(Arc::new(self.rows.clone()))
    }

    fn place(&self) -> Executor {
        Executor::Here(Arc::clone(&self.latency))
    }

    /// Small, so that a snapshot has many chunks and can be interrupted between any two of them.
    fn snapshot_chunk_bytes(&self) -> usize {
        1 << 10
    }

    fn end(&self, why: &str) {
        (self.end)(why);
    }
}

/// The latency of a disk that is usually fast.
pub fn latency(dice: Dice) -> Latency {
    Arc::new(move || match dice.below(10_000) {
        0..9000 => dice.ms(0, 3),
        9000..9940 => dice.ms(4, 25),
        9940..9998 => dice.ms(50, 400),
        // A hang that outlasts elections, and sometimes the timeouts of peers.
        _ => dice.ms(2000, 14_000),
    })
}

/// Adds a hang until the given moment, in milliseconds after `began`.
pub fn hanging(disk: Latency, began: Instant, until: Arc<AtomicU64>) -> Latency {
    Arc::new(move || {
        let left = Duration::from_millis(until.load(Ordering::SeqCst));
        disk().max(left.saturating_sub(began.elapsed()))
    })
}

#[derive(Debug)]
pub struct MonotonicClock(pub Instant);

impl Clock for MonotonicClock {
    fn now(&self) -> TimeMs {
        TimeMs(self.0.elapsed().as_millis() as u64)
    }
}

/// A node's wall clock, with an error that can change.
#[derive(Debug)]
pub struct WallClock {
    began: Instant,
    skew_ms: AtomicI64,
}

impl WallClock {
    pub fn new(began: Instant) -> Self {
        Self { began, skew_ms: AtomicI64::new(0) }
    }

    pub fn set_skew(&self, ms: i64) {
        self.skew_ms.store(ms, Ordering::SeqCst);
    }
}

impl Clock for WallClock {
    fn now(&self) -> TimeMs {
        let passed: Duration = self.began.elapsed();
        let skew = self.skew_ms.load(Ordering::SeqCst);
        let now = EPOCH.0 as i64 + passed.as_millis() as i64 + skew;
        TimeMs(now as u64)
    }
}

/// A process's access to its disk. Once the process has ended, it can change nothing more.
pub struct ProcessDisk {
    pub disk: Arc<dyn Disk>,
    pub over: CancellationToken,
}

impl ProcessDisk {
    fn disk(&self) -> io::Result<&dyn Disk> {
        match self.over.is_cancelled() {
            true => Err(io::Error::other("the process has ended")),
            false => Ok(&*self.disk),
        }
    }
}

impl Disk for ProcessDisk {
    fn create_directory(&self, directory: &Path) -> io::Result<()> {
        self.disk()?.create_directory(directory)
    }

    fn lock(&self, directory: &Path) -> io::Result<Lock> {
        self.disk()?.lock(directory)
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<String>> {
        self.disk()?.list(directory)
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        self.disk()?.create(path)
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        self.disk()?.open(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk()?.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.disk()?.remove(path)
    }

    fn sync_directory(&self, directory: &Path) -> io::Result<()> {
        self.disk()?.sync_directory(directory)
    }
}
