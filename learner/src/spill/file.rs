//! An encrypted file of records that do not fit into memory. It is written once and then read by several threads at
//! once.
//!
//! Records contain object names, so every file is encrypted, in frames that can be read independently. Their
//! authentication tags also detect damage. The key of a temporary file is in memory only.

use std::fs::File;
use std::io::{self, Read};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rand::RngExt;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce};
use ring::hkdf::{HKDF_SHA256, Salt};

use crate::error::Error;
use crate::spill::{Record, temporary_file_error};

/// Also the buffer size of each reader.
pub const FRAME_BYTES: usize = 64 << 10;
const TAG_BYTES: usize = 16;
const ENCRYPTED_FRAME_BYTES: u64 = (FRAME_BYTES + TAG_BYTES) as u64;

/// Stands before the frames. It gives each file a key of its own, so that frames can be numbered from zero.
type FileSalt = [u8; 32];
const SALT_BYTES: u64 = size_of::<FileSalt>() as u64;

#[derive(Debug)]
pub struct EncryptedFile {
    file: File,
    key: LessSafeKey,
    /// None: it is a temporary one.
    path: Option<PathBuf>,
}

impl EncryptedFile {
    /// Opens a file that [`Writer::create`] made. With another secret, no frame can be read.
    pub fn open(path: &Path, secret: &[u8]) -> io::Result<Self> {
        let (file, mut salt) = (File::open(path)?, FileSalt::default());
        file.read_exact_at(&mut salt, 0)?;
        Ok(Self { file, key: key(&salt, secret)?, path: Some(path.to_owned()) })
    }

    /// The positions of all whole frames.
    pub fn extent(&self) -> io::Result<Range<u64>> {
        let frames = self.file.metadata()?.len().saturating_sub(SALT_BYTES) / ENCRYPTED_FRAME_BYTES;
        Ok(0..frames * FRAME_BYTES as u64)
    }

    pub fn sync(&self) -> Result<(), Error> {
        self.file.sync_all().map_err(|source| self.failed(source))
    }

    pub fn failed(&self, source: io::Error) -> Error {
        match &self.path {
            Some(path) => Error::File { path: path.display().to_string(), source },
            None => temporary_file_error(source),
        }
    }

    fn write_frame(&self, number: u64, frame: &mut Vec<u8>) -> io::Result<()> {
        let encrypted = self.key.seal_in_place_append_tag(nonce(number), Aad::empty(), frame);
        encrypted.map_err(|_| io::ErrorKind::InvalidInput)?;
        self.file.write_all_at(frame, SALT_BYTES + number * ENCRYPTED_FRAME_BYTES)
    }

    fn read_frame(&self, number: u64, frame: &mut Vec<u8>) -> io::Result<()> {
        frame.resize(FRAME_BYTES + TAG_BYTES, 0);
        self.file.read_exact_at(frame, SALT_BYTES + number * ENCRYPTED_FRAME_BYTES)?;
        let opened = self.key.open_in_place(nonce(number), Aad::empty(), frame);
        opened.map(drop).map_err(|_| io::ErrorKind::InvalidData.into())
    }
}

fn key(salt: &FileSalt, secret: &[u8]) -> io::Result<LessSafeKey> {
    let extracted = Salt::new(HKDF_SHA256, salt).extract(secret);
    let expanded = extracted.expand(&[b"records of the tiering planner"], &AES_256_GCM);
    Ok(LessSafeKey::new(expanded.map_err(|_| io::ErrorKind::InvalidInput)?.into()))
}

fn nonce(frame: u64) -> Nonce {
    let mut nonce = [0; NONCE_LEN];
    nonce[..8].copy_from_slice(&frame.to_le_bytes());
    Nonce::assume_unique_for_key(nonce)
}

#[derive(Debug)]
pub struct Writer {
    /// It has everything up to the last flush.
    pub file: Arc<EncryptedFile>,
    buffer: Vec<u8>,
    frames: u64,
}

impl Writer {
    /// A file without a name, which disappears when it is closed.
    pub fn new() -> Result<Self, Error> {
        let secret: [u8; 32] = rand::rng().random();
        tempfile::tempfile()
            .and_then(|file| Self::of(file, None, &secret))
            .map_err(temporary_file_error)
    }

    /// A file that can be opened again, in place of any other at this path.
    pub fn create(path: &Path, secret: &[u8]) -> Result<Self, Error> {
        let file = File::options().read(true).write(true).create(true).truncate(true).open(path);
        let writer = file.and_then(|file| Self::of(file, Some(path.to_owned()), secret));
        writer.map_err(|source| Error::File { path: path.display().to_string(), source })
    }

    fn of(file: File, path: Option<PathBuf>, secret: &[u8]) -> io::Result<Self> {
        let salt: FileSalt = rand::rng().random();
        file.write_all_at(&salt, 0)?;
        let file = Arc::new(EncryptedFile { file, key: key(&salt, secret)?, path });
        Ok(Self { file, buffer: Vec::new(), frames: 0 })
    }

    pub fn write(&mut self, record: &impl Record) -> Result<(), Error> {
        record.write(&mut self.buffer);
        self.write_whole_frames()
    }

    pub fn write_raw(&mut self, bytes: &[u8]) -> Result<(), Error> {
        self.buffer.extend_from_slice(bytes);
        self.write_whole_frames()
    }

    /// Where the next record will begin.
    pub fn position(&self) -> u64 {
        self.frames * FRAME_BYTES as u64 + self.buffer.len() as u64
    }

    /// Makes all records so far readable, and returns where they end. The next one begins a frame, so no
    /// reader may read across this place.
    pub fn flush(&mut self) -> Result<u64, Error> {
        let end = self.position();
        self.buffer.resize(self.buffer.len().next_multiple_of(FRAME_BYTES), 0);
        self.write_whole_frames().map(|()| end)
    }

    fn write_whole_frames(&mut self) -> Result<(), Error> {
        let whole = self.buffer.len() - self.buffer.len() % FRAME_BYTES;
        if whole == 0 {
            return Ok(());
        }
        let mut frame = Vec::with_capacity(FRAME_BYTES + TAG_BYTES);
        for plain in self.buffer[..whole].chunks(FRAME_BYTES) {
            plain.clone_into(&mut frame);
            self.file
                .write_frame(self.frames, &mut frame)
                .map_err(|source| self.file.failed(source))?;
            self.frames += 1;
        }
        self.buffer.drain(..whole);
        Ok(())
    }
}

/// A part of a file with a read position of its own.
#[derive(Debug)]
pub struct Reader {
    file: Arc<EncryptedFile>,
    left: Range<u64>,
    frame: Vec<u8>,
    frame_number: Option<u64>,
}

impl Reader {
    /// Both ends of the range must be where a record begins, or where the last one ends.
    pub fn new(file: &Arc<EncryptedFile>, bytes: Range<u64>) -> Self {
        Self { file: Arc::clone(file), left: bytes, frame: Vec::new(), frame_number: None }
    }

    /// None: there are no more records.
    pub fn next_record<R: Record>(&mut self) -> Result<Option<R>, Error> {
        match self.left.is_empty() {
            true => Ok(None),
            false => R::read(self).map(Some).map_err(|source| self.file.failed(source)),
        }
    }
}

impl Read for Reader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.left.is_empty() {
            return Ok(0);
        }
        let number = self.left.start / FRAME_BYTES as u64;
        if self.frame_number != Some(number) {
            self.frame_number = None;
            self.file.read_frame(number, &mut self.frame)?;
            self.frame_number = Some(number);
        }
        let from = (self.left.start % FRAME_BYTES as u64) as usize;
        let left = usize::try_from(self.left.end - self.left.start).unwrap_or(usize::MAX);
        let count = buffer.len().min(FRAME_BYTES - from).min(left);
        buffer[..count].copy_from_slice(&self.frame[from..from + count]);
        self.left.start += count as u64;
        Ok(count)
    }
}
