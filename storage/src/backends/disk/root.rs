//! The shared state of an open disk backend: its descriptors, its lock, and the limits and timeouts of its
//! blocking file operations. The sibling modules use it to write, read and list blobs.

use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use rustix::fs::{AtFlags, FlockOperation, Mode, OFlags, ResolveFlags};
use rustix::io::Errno;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tracing::{info, warn};
use vaultaire_proto::{BackendId, BackendKey};

use super::directories::{Directories, each_entry, open_or_make};
use super::identity;
use super::layout::BlobLocation;
use super::write_probe::{Failure, WriteProbe, WriteProbeResult};
use crate::backends::disk::open_packs::OpenPacks;
use crate::backends::disk::pack_queue::PackWriters;
use crate::error::Error;
use crate::identity::{ANY_GENERATION, Claim, Identity, NAME};
use crate::space::Space;

/// How many file operations of one disk may hold a blocking thread at once. More wait as tasks,
/// which are cheap. Reads have a limit of their own, since writers mostly wait for the disk.
pub const WRITES_MAX: usize = 128;
pub const READS_MAX: usize = 64;

/// A read's timeout, as a multiple of the write probe's. It expires before a call from another node does.
const READ_TIMEOUT_FACTOR: u32 = 4;
/// The same for a page of a list, which may open a thousand files.
const LIST_TIMEOUT_FACTOR: u32 = 60;

/// A process that was just stopped may need a moment to release the lock.
const LOCK_ATTEMPTS_MAX: u32 = 20;
const LOCK_PAUSE: Duration = Duration::from_millis(100);

/// The name and size of the write probe's file in `incoming`. Smaller content may be stored inline with the
/// file's metadata, and would not allocate a block.
const PROBE: &str = "probe";
const PROBE_BYTES: usize = 4096;

const PLAIN: OFlags = OFlags::RDONLY.union(OFlags::CLOEXEC).union(OFlags::NOFOLLOW);

#[derive(Debug)]
pub struct DiskRoot {
    /// The backend's id, for errors.
    pub id: BackendId,
    pub directories: Directories,
    /// The folder for bodies that are being written.
    pub incoming: OwnedFd,
    /// Whether reads may try the page cache before they take a blocking thread.
    pub tries_cache: AtomicBool,
    /// How files are opened for reading.
    pub read_flags: OFlags,
    path: PathBuf,
    identity: Identity,
    next_incoming: AtomicU64,
    writes: Arc<Semaphore>,
    reads: Arc<Semaphore>,
    pub write_probe: WriteProbe,
    /// Whether a read has timed out since the writes began to hang.
    reads_hang: AtomicBool,
    pub packs: PackWriters,
    pub open_packs: OpenPacks,
    /// The directory that was at `path` when the disk was opened. It holds the lock.
    folder: File,
}

/// Which limit an operation counts towards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IoKind {
    /// Operations that wait for the disk to be durable.
    Write,
    /// Operations that only read.
    Read,
    /// Reads of many files.
    List,
}

impl DiskRoot {
    /// Opens and locks the folder, verifies its identity and empties `incoming`. Blocks.
    pub fn open(path: &Path, claim: &Claim) -> Result<Self, Error> {
        let id = claim.id;
        let failed = |operation: &'static str| {
            move |error: io::Error| Error::file(id, operation, path.display(), error)
        };
        make_folder(path).map_err(failed("make"))?;
        let lock = File::open(path).map_err(failed("open"))?;
        take_lock(&lock, id, path)?;
        identity::establish(&claim.identity(), path, claim.expect)?;

        let top = OwnedFd::from(lock.try_clone().map_err(failed("open"))?);
        let incoming = open_or_make(&top, "incoming").map_err(failed("open incoming in"))?;
        let blobs = open_or_make(&top, "blobs").map_err(failed("open blobs in"))?;
        lock.sync_all().map_err(failed("flush"))?;
        let next_incoming = remove_leftovers(&incoming, id).map_err(failed("clean"))?;
        Ok(Self::of(path, claim, lock, &top, (incoming, blobs), next_incoming))
    }

    /// Opens a folder without changing or locking it, so its file system may be read-only. Blocks.
    pub fn open_for_reading(path: &Path, claim: &Claim) -> Result<Self, Error> {
        let claim = Claim { generation: ANY_GENERATION, ..claim.clone() };
        identity::verify(&claim.identity(), path)?;

        let failed = |error: io::Error| Error::file(claim.id, "open", path.display(), error);
        let open = |name: &str| File::open(path.join(name)).map_err(failed);
        let top = OwnedFd::from(open(".")?);
        let blobs = OwnedFd::from(open("blobs")?);

        // Not a folder, so every attempt to write a blob fails.
        let incoming = OwnedFd::from(open(NAME)?);
        Ok(Self::of(path, &claim, open(".")?, &top, (incoming, blobs), 0))
    }

    fn of(
        path: &Path,
        claim: &Claim,
        lock: File,
        top: &OwnedFd,
        (incoming, blobs): (OwnedFd, OwnedFd),
        next_incoming: u64,
    ) -> Self {
        let read_flags = read_flags(top);
        let tries_cache = AtomicBool::new(cache_can_be_tried(top, read_flags));
        Self {
            id: claim.id,
            directories: Directories::new(blobs),
            incoming,
            tries_cache,
            read_flags,
            path: path.to_owned(),
            identity: claim.identity(),
            next_incoming: AtomicU64::new(next_incoming),
            writes: Arc::new(Semaphore::new(WRITES_MAX)),
            reads: Arc::new(Semaphore::new(READS_MAX)),
            write_probe: WriteProbe::default(),
            reads_hang: AtomicBool::new(false),
            packs: PackWriters::default(),
            open_packs: OpenPacks::default(),
            folder: lock,
        }
    }

    /// Runs a file operation on a blocking thread, within the limits of this disk.
    pub async fn blocking<T: Send + 'static>(
        self: &Arc<Self>,
        kind: IoKind,
        operation: &'static str,
        work: impl FnOnce(&Self) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let running = self.run(kind, operation, work);
        match kind {
            IoKind::Read => self.read_in_time(READ_TIMEOUT_FACTOR, operation, running).await,
            IoKind::List => self.read_in_time(LIST_TIMEOUT_FACTOR, operation, running).await,
            IoKind::Write => self.unless_hanging(running).await,
        }
    }

    /// Times out a read, so that no worker waits for one disk for ever. If the disk still accepts writes, the
    /// timeout is reported as an I/O error of that file. Otherwise the whole disk is unavailable.
    async fn read_in_time<T>(
        self: &Arc<Self>,
        timeout_factor: u32,
        operation: &'static str,
        read: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let unavailable = || Error::Unavailable {
            backend: self.id,
            operation,
            subject: self.path.display().to_string(),
            source: "its reads and writes hang; check the disk and its mount".into(),
        };

        if self.reads_hang.load(Ordering::Relaxed) {
            if self.write_probe.hangs_for().is_some() {
                return Err(unavailable());
            }
            self.reads_hang.store(false, Ordering::Relaxed);
        }

        if let Ok(done) = timeout(self.write_probe.hangs_after * timeout_factor, read).await {
            return done;
        }

        if Box::pin(self.prove_writable()).await.is_err() && self.write_probe.hangs_for().is_some()
        {
            self.reads_hang.store(true, Ordering::Relaxed);
            return Err(unavailable());
        }
        Err(Error::file(self.id, operation, self.path.display(), Errno::TIMEDOUT.into()))
    }

    /// Abandons a write if the disk stops accepting writes. The write may still complete when the disk recovers.
    pub async fn unless_hanging<T>(
        self: &Arc<Self>,
        write: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        if let Some(since) = self.write_probe.hangs_for() {
            return Err(self.hanging(since));
        }
        let mut running = pin!(write);
        loop {
            if let Ok(done) = timeout(self.write_probe.hangs_after, &mut running).await {
                return done;
            }
            // The disk may only be busy, in which case a small probe write succeeds.
            tokio::select! {
                done = &mut running => return done,
                proved = Box::pin(self.prove_writable()) => proved?,
            }
        }
    }

    /// Runs cleanup work in the background, within the same limits. `what` is logged if it cannot run.
    pub fn aside(self: &Arc<Self>, what: &'static str, work: impl FnOnce(&Self) + Send + 'static) {
        let Ok(runtime) = tokio::runtime::Handle::try_current() else {
            return work(self);
        };
        let root = self.clone();
        runtime.spawn(async move {
            let work = |root: &Self| {
                work(root);
                Ok(())
            };
            if let Err(error) = root.blocking(IoKind::Write, "remove", work).await {
                warn!(backend = %root.id, %error, "{what}");
            }
        });
    }

    /// Like [`Self::blocking`], without a timeout.
    pub async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        kind: IoKind,
        operation: &'static str,
        work: impl FnOnce(&Self) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let stopped = Error::Stopped { operation };
        let permits = match kind {
            IoKind::Write => &self.writes,
            IoKind::Read | IoKind::List => &self.reads,
        };
        let Ok(permit) = permits.clone().acquire_owned().await else {
            return Err(stopped);
        };
        let root = self.clone();
        let task = tokio::task::spawn_blocking(move || {
            let outcome = work(&root);
            drop(permit);
            outcome
        });
        task.await.unwrap_or(Err(stopped))
    }

    /// A file name that no other body in `incoming` has.
    pub fn incoming_name(&self) -> String {
        self.next_incoming.fetch_add(1, Ordering::Relaxed).to_string()
    }

    /// Deletes a blob's own file durably, and its folders if they are empty now.
    pub fn remove(&self, key: &BackendKey) -> Result<(), Error> {
        self.identify()?;
        let location = BlobLocation::of(key);
        let failed = |error: io::Error| Error::file(self.id, "delete", key.as_str(), error);
        let Some(folder) = self.directories.existing(&location.folder).map_err(failed)? else {
            return Ok(());
        };
        match rustix::fs::unlinkat(&folder.descriptor, &location.file, AtFlags::empty()) {
            // The file may be gone but not durably, if an earlier deletion was killed before this sync.
            Ok(()) | Err(Errno::NOENT) => {}
            Err(error) => return Err(failed(error.into())),
        }
        // A blob that reappeared after a crash would have no catalog row, and would leak.
        folder.sync().map_err(failed)?;
        self.directories.prune(&location.folder);
        Ok(())
    }

    /// Verifies that the path still leads to this disk.
    pub fn identify(&self) -> Result<(), Error> {
        identity::verify(&self.identity, &self.path)?;

        // A copy of the disk at its path has the same identity, but writes would go to the open original.
        let failed = |error| Error::file(self.id, "identify", self.path.display(), error);
        let open = self.folder.metadata().map_err(failed)?;
        let at_path = std::fs::metadata(&self.path).map_err(failed)?;
        if (open.dev(), open.ino()) != (at_path.dev(), at_path.ino()) {
            return Err(Error::Replaced { path: self.path.clone() });
        }

        // No blob can be created in an open folder that was removed. A start creates a new one.
        let blobs = self.path.join("blobs");
        if !blobs.try_exists().map_err(failed)? {
            return Err(Error::Replaced { path: blobs });
        }
        Ok(())
    }

    /// Verifies the identity too, and returns the disk's space.
    pub fn space(&self) -> Result<Space, Error> {
        self.identify()?;
        let failed =
            |error: Errno| Error::file(self.id, "measure", self.path.display(), error.into());
        rustix::fs::fstatvfs(&self.incoming).map(Space::from).map_err(failed)
    }

    /// Writes, flushes and removes a small file. It fails within seconds if the disk hangs, and at once
    /// if that is known.
    pub async fn prove_writable(self: &Arc<Self>) -> Result<(), Error> {
        let root = self.clone();
        match self.write_probe.prove(move || root.write_probe_file()).await {
            Ok(()) => Ok(()),
            Err(Failure::Hangs(since)) => Err(self.hanging(since)),
            Err(Failure::Refused(operation, error)) => {
                Err(Error::file(self.id, operation, self.path.display(), error))
            }
        }
    }

    fn write_probe_file(&self) -> WriteProbeResult {
        identity::evict_from_cache(&self.path);

        // A crash leaves the file, so it may exist.
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::TRUNC;
        let flags = flags | OFlags::CLOEXEC | OFlags::NOFOLLOW;
        let mode = Mode::from_raw_mode(0o600);
        let file = rustix::fs::openat(&self.incoming, PROBE, flags, mode);
        let file = file.map_err(|error| ("write to", error))?;
        let written = rustix::io::write(&file, &[0; PROBE_BYTES]);
        let flushed = written.and_then(|_bytes| rustix::fs::fsync(&file));
        let removed = rustix::fs::unlinkat(&self.incoming, PROBE, AtFlags::empty());
        flushed.and(removed).map_err(|error| ("write to", error))
    }

    fn hanging(&self, since: Duration) -> Error {
        let subject = format!("{} for {} s", self.path.display(), since.as_secs());
        let why = "it hangs: its file system may be frozen, or its device queues writes";
        let source = io::Error::new(io::ErrorKind::TimedOut, why);
        Error::file(self.id, "write to", subject, source)
    }
}

/// Creates the folder, but not its parents: a missing parent is most likely a missing mount. The
/// parent is flushed even if the folder exists, since an earlier start may have been killed right
/// after creating it.
fn make_folder(path: &Path) -> io::Result<()> {
    let made = match std::fs::create_dir(path) {
        Ok(()) => true,
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => false,
        Err(error) => return Err(error),
    };
    let above = path.parent().filter(|above| !above.as_os_str().is_empty());
    let above = above.unwrap_or(Path::new("."));
    match File::open(above).and_then(|above| above.sync_all()) {
        // If we may not read the parent, somebody else created the folder.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied && !made => Ok(()),
        outcome => outcome,
    }
}

fn take_lock(folder: &File, id: BackendId, path: &Path) -> Result<(), Error> {
    for _attempt in 0..LOCK_ATTEMPTS_MAX {
        match rustix::fs::flock(folder, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => return Ok(()),
            Err(Errno::WOULDBLOCK | Errno::INTR) => std::thread::sleep(LOCK_PAUSE),
            Err(error) => {
                return Err(Error::file(id, "lock", path.display(), error.into()));
            }
        }
    }
    Err(Error::InUse { path: path.to_owned() })
}

/// The flags for opening blobs. Updating the access time is a write, so it is disabled where permitted.
fn read_flags(top: &OwnedFd) -> OFlags {
    let quiet = PLAIN | OFlags::NOATIME;
    match rustix::fs::openat(top, "identity.json", quiet, Mode::empty()) {
        Ok(_opened) => quiet,
        Err(_not_the_owner) => PLAIN,
    }
}

/// Whether this kernel can open a file on the condition that no disk access is needed.
fn cache_can_be_tried(top: &OwnedFd, flags: OFlags) -> bool {
    let opened =
        rustix::fs::openat2(top, "identity.json", flags, Mode::empty(), ResolveFlags::CACHED);
    matches!(opened, Ok(_) | Err(Errno::AGAIN))
}

/// Removes bodies that a crash cut off. They were never acknowledged, and nothing refers to them, so one
/// that cannot be removed is left: the blobs of a disk that has become read-only are still served.
/// Returns the first number that names no file.
fn remove_leftovers(incoming: &OwnedFd, id: BackendId) -> io::Result<u64> {
    let (mut names, mut free) = (Vec::new(), 0);
    each_entry(incoming, "", |name, is_folder| {
        free = name.parse().map_or(free, |number: u64| free.max(number.saturating_add(1)));
        if !is_folder {
            names.push(name.to_owned());
        }
    })?;
    for name in &names {
        if let Err(error) = rustix::fs::unlinkat(incoming, name, AtFlags::empty()) {
            warn!(backend = %id, name, %error, "a partial upload file could not be removed");
        }
    }
    if !names.is_empty() {
        info!(backend = %id, count = names.len(), "found partial upload files from before a crash");
    }
    Ok(free)
}
