//! The read cache's disk level: one file for each piece (a cached byte range), and an index in memory.
//!
//! Every file is encrypted and authenticated with AES-256-GCM, under a key that exists only in this
//! process. So nothing is on disk in plain text, whatever its store does, and a corrupt, truncated or
//! exchanged file is a miss. The files of an earlier process cannot be read, and are deleted.
//!
//! One thread writes and deletes, and no read waits for it. Nothing is synced.

use std::collections::HashMap;
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, SyncSender};
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use rustix::fs::statvfs;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::DirectorySettings;
use super::index::{Entry, Index};
use super::piece::Piece;
use crate::pipeline::encrypt;
use crate::space::Space;

/// Nothing outside this folder of the configured path is written or deleted.
const OWN_FOLDER: &str = "vaultaire-cache";
const PIECES_FOLDER: &str = "pieces";
const LOCK_FILE: &str = "lock";
const SUBFOLDERS: u64 = 256;

const TAG_BYTES: usize = 16;

/// A smaller file counts as this large, which bounds the number of files and the size of the index.
const FILE_WEIGHT_BYTES_MIN: u64 = 64 * 1024;
const FILE_SYSTEM_BLOCK_BYTES: u64 = 4096;

/// The smaller of these two stays free. It is twice the free space at which a disk backend counts as low.
const RESERVE_BYTES: u64 = 2 << 30;
const RESERVE_PART: u64 = 10;

/// If the disk is slower than the stores, further pieces are not written.
const QUEUED_WRITES_MAX: usize = 128;

/// Limits on the threads that a hung disk can occupy, and on how long a read waits for it.
const READS_MAX: usize = 32;
const READ_WAIT_MAX: Duration = Duration::from_secs(2);

/// How long the file of an evicted piece stays while nothing is written.
const DELETION_PAUSE: Duration = Duration::from_secs(1);
const WARNING_PAUSE: Duration = Duration::from_secs(60);

pub(super) struct Directory {
    files: Arc<Files>,
    writes: SyncSender<(Piece, Bytes)>,
    reads: Arc<Semaphore>,
}

/// What readers share with the writer.
struct Files {
    path: PathBuf,
    key: LessSafeKey,
    index: Index<PieceFile>,
    /// The latest queued bytes of each piece. Only these may enter the index.
    queued: Mutex<HashMap<Piece, Bytes>>,
    errors: AtomicU64,
    warned: Mutex<Option<Instant>>,
}

/// The file is deleted once neither the index nor a read holds this.
pub(super) struct PieceFile {
    /// The file's name and its encryption nonce. It is never used twice.
    number: u64,
    unused: Arc<Mutex<Vec<u64>>>,
}

impl Drop for PieceFile {
    fn drop(&mut self) {
        self.unused.lock().push(self.number);
    }
}

impl Directory {
    pub fn open(settings: &DirectorySettings) -> Self {
        let key = UnboundKey::new(&AES_256_GCM, &encrypt::random()).expect("the key has 32 bytes");
        let files = Arc::new(Files {
            path: settings.path.clone(),
            key: LessSafeKey::new(key),
            index: Index::new(settings.size_bytes),
            queued: Mutex::default(),
            errors: AtomicU64::new(0),
            warned: Mutex::default(),
        });

        let (writes, queue) = mpsc::sync_channel(QUEUED_WRITES_MAX);
        let writer =
            Writer { files: Arc::clone(&files), lock: None, written: 0, unused: Arc::default() };
        let thread = std::thread::Builder::new().name("cache-writer".to_owned());
        if let Err(error) = thread.spawn(move || writer.run(&queue)) {
            files.report(&error);
        }

        Self { files, writes, reads: Arc::new(Semaphore::new(READS_MAX)) }
    }

    pub fn index(&self) -> &Index<PieceFile> {
        &self.files.index
    }

    pub fn errors(&self) -> u64 {
        self.files.errors.load(Ordering::Relaxed)
    }

    /// Queues a piece for writing, unless the queue is full. It replaces an existing file, so that one
    /// fetch repairs all corrupt files of its range.
    pub fn offer(&self, piece: Piece, bytes: Bytes) {
        let mut queued = self.files.queued.lock();
        if self.writes.try_send((piece, bytes.clone())).is_ok() {
            queued.insert(piece, bytes);
        }
    }

    /// Also cancels a queued write.
    pub fn forget(&self, piece: &Piece) {
        self.files.queued.lock().remove(piece);
        self.files.index.remove(piece);
    }

    pub async fn read(&self, piece: Piece, entry: Arc<Entry<PieceFile>>) -> Option<Bytes> {
        match timeout(READ_WAIT_MAX, self.read_file(piece, entry)).await {
            Ok(Ok(bytes)) => Some(bytes),
            Ok(Err(error)) => {
                self.files.index.remove(&piece);
                self.files.report(&error);
                None
            }
            Err(_) => {
                self.files.report(&io::Error::new(ErrorKind::TimedOut, "a read took too long"));
                None
            }
        }
    }

    async fn read_file(&self, piece: Piece, entry: Arc<Entry<PieceFile>>) -> io::Result<Bytes> {
        let permit = Arc::clone(&self.reads).acquire_owned().await.map_err(io::Error::other)?;

        let files = Arc::clone(&self.files);
        let reading = tokio::task::spawn_blocking(move || {
            let _held = permit;
            files.read(&entry.value, piece)
        });
        reading.await.map_err(io::Error::other)?
    }
}

impl Files {
    fn read(&self, file: &PieceFile, piece: Piece) -> io::Result<Bytes> {
        let size_bytes = piece.size_bytes() as usize;
        let mut buffer = vec![0; size_bytes + TAG_BYTES];
        File::open(self.path_of(file.number))?.read_exact(&mut buffer)?;

        if self.key.open_in_place(nonce(file.number), Aad::empty(), &mut buffer).is_err() {
            return Err(io::Error::new(ErrorKind::InvalidData, "a file is corrupt"));
        }
        buffer.truncate(size_bytes);
        Ok(buffer.into())
    }

    fn complete_write(&self, piece: Piece, bytes: &Bytes, file: Option<PieceFile>) {
        let mut queued = self.queued.lock();
        if queued.get(&piece).is_none_or(|latest| latest.as_ptr() != bytes.as_ptr()) {
            return;
        }
        queued.remove(&piece);

        if let Some(file) = file {
            let allocated_bytes =
                ((bytes.len() + TAG_BYTES) as u64).next_multiple_of(FILE_SYSTEM_BLOCK_BYTES);
            self.index.insert(piece, file, allocated_bytes.max(FILE_WEIGHT_BYTES_MIN));
        }
    }

    fn pieces_folder(&self) -> PathBuf {
        self.path.join(OWN_FOLDER).join(PIECES_FOLDER)
    }

    fn subfolder_of(&self, number: u64) -> PathBuf {
        self.pieces_folder().join(format!("{:02x}", number % SUBFOLDERS))
    }

    fn path_of(&self, number: u64) -> PathBuf {
        self.subfolder_of(number).join(format!("{number:x}"))
    }

    fn report(&self, error: &io::Error) {
        self.errors.fetch_add(1, Ordering::Relaxed);

        let mut warned = self.warned.lock();
        if warned.is_none_or(|at| at.elapsed() >= WARNING_PAUSE) {
            *warned = Some(Instant::now());
            tracing::warn!(
                path = %self.path.display(),
                %error,
                "the read cache cannot use its disk, so more reads go to the stores; check `cache.path`"
            );
        }
    }
}

struct Writer {
    files: Arc<Files>,
    /// `None`: the folders have yet to be prepared.
    lock: Option<File>,
    written: u64,
    /// The numbers of the files to delete.
    unused: Arc<Mutex<Vec<u64>>>,
}

impl Writer {
    /// Ends when the directory is dropped.
    fn run(mut self, queue: &Receiver<(Piece, Bytes)>) {
        if let Err(error) = self.prepare() {
            self.files.report(&error);
        }

        loop {
            match queue.recv_timeout(DELETION_PAUSE) {
                Ok((piece, bytes)) => {
                    let written = self.write(&bytes).inspect_err(|error| self.recover_from(error));
                    self.files.complete_write(piece, &bytes, written.ok());
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
            self.delete_unused();
        }
    }

    /// Locks the cache's folder, and empties it.
    fn prepare(&mut self) -> io::Result<()> {
        self.files.index.clear();

        // The parent is not created: it may be a disk that is not mounted.
        let own = self.files.path.join(OWN_FOLDER);
        create_folder(&self.files.path)?;
        create_folder(&own)?;

        let lock = File::create(own.join(LOCK_FILE))?;
        lock.try_lock().map_err(|error| match error {
            fs::TryLockError::WouldBlock => io::Error::other("another process uses this path"),
            fs::TryLockError::Error(error) => error,
        })?;

        let pieces = self.files.pieces_folder();
        unless_missing(fs::remove_dir_all(&pieces))?;
        create_folder(&pieces)?;
        for number in 0..SUBFOLDERS {
            create_folder(&self.files.subfolder_of(number))?;
        }

        self.lock = Some(lock);
        Ok(())
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<PieceFile> {
        if self.lock.is_none() {
            self.prepare()?;
        }

        let space = Space::from(statvfs(&self.files.path)?);
        if space.free_bytes <= RESERVE_BYTES.min(space.total_bytes / RESERVE_PART) {
            return Err(io::Error::new(ErrorKind::StorageFull, "the file system is nearly full"));
        }

        // If the write fails, dropping this deletes what was written.
        self.written += 1;
        let file = PieceFile { number: self.written, unused: Arc::clone(&self.unused) };

        let mut buffer = Vec::with_capacity(bytes.len() + TAG_BYTES);
        buffer.extend_from_slice(bytes);
        self.files
            .key
            .seal_in_place_append_tag(nonce(file.number), Aad::empty(), &mut buffer)
            .expect("a piece is short enough to be encrypted");
        fs::write(self.files.path_of(file.number), &buffer)?;
        Ok(file)
    }

    fn recover_from(&mut self, error: &io::Error) {
        self.files.report(error);

        // Somebody has removed the folders, so the next write creates them again.
        if error.kind() == ErrorKind::NotFound {
            self.lock = None;
        }
    }

    fn delete_unused(&self) {
        let numbers = std::mem::take(&mut *self.unused.lock());
        for number in numbers {
            if let Err(error) = unless_missing(fs::remove_file(self.files.path_of(number))) {
                self.files.report(&error);
            }
        }
    }
}

fn create_folder(path: &Path) -> io::Result<()> {
    match DirBuilder::new().mode(0o700).create(path) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        outcome => outcome,
    }
}

fn unless_missing(removal: io::Result<()>) -> io::Result<()> {
    match removal {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        outcome => outcome,
    }
}

fn nonce(number: u64) -> Nonce {
    let mut nonce = [0; NONCE_LEN];
    nonce[4..].copy_from_slice(&number.to_be_bytes());
    Nonce::assume_unique_for_key(nonce)
}
