//! Opens files, plain or compressed with gzip, as text in UTF-8.

use std::cell::Cell;
use std::fs::File;
use std::io::ErrorKind::{InvalidData, InvalidInput, UnexpectedEof};
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;
use std::rc::Rc;

use flate2::bufread::MultiGzDecoder;

use crate::error::Error;
use crate::logs::encodings::{self, Text};

/// Progress is reported after this many lines.
pub const PROGRESS_LINES: u64 = 65_536;

const BUFFER_BYTES: usize = 256 << 10;

/// The first bytes of every gzip file (RFC 1952).
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

#[derive(Clone, Debug)]
pub struct Origin {
    pub path: String,
    pub is_compressed: bool,
}

impl Origin {
    /// The error for a failed read. In a compressed file it may mean that the file is damaged.
    pub fn failed(&self, source: io::Error) -> Error {
        let path = self.path.clone();
        match source.kind() {
            InvalidData | InvalidInput | UnexpectedEof if self.is_compressed => {
                Error::Compressed { path, source }
            }
            _ => Error::File { path, source },
        }
    }

    /// The error for a file that could not be read as JSON.
    pub fn json_failed(&self, kind: &'static str, source: serde_json::Error) -> Error {
        match source.is_io() {
            true => self.failed(source.into()),
            false => Error::Json { path: self.path.clone(), kind, source },
        }
    }
}

/// An opened file, decompressed and decoded if necessary.
pub struct Input {
    pub origin: Origin,
    pub reader: Box<dyn BufRead>,
    /// The first bytes that the reader gives.
    pub beginning: Vec<u8>,
}

impl Input {
    pub fn new(mut origin: Origin, mut reader: impl BufRead + 'static) -> Result<Self, Error> {
        let first = reader.fill_buf().map_err(|source| origin.failed(source))?;
        origin.is_compressed = first.starts_with(&GZIP_MAGIC);
        let reader: Box<dyn BufRead> = match origin.is_compressed {
            true => Box::new(BufReader::with_capacity(BUFFER_BYTES, MultiGzDecoder::new(reader))),
            false => Box::new(reader),
        };
        let Text { beginning, reader } =
            encodings::text(reader).map_err(|source| origin.failed(source))?;
        Ok(Self { origin, reader, beginning })
    }

    /// The part of the beginning that is valid UTF-8.
    pub(crate) fn first_text(&self) -> &str {
        let valid = match std::str::from_utf8(&self.beginning) {
            Ok(text) => return text,
            Err(error) => &self.beginning[..error.valid_up_to()],
        };
        std::str::from_utf8(valid).unwrap_or_default()
    }
}

/// Opens files and reports how many bytes of them were read in total.
pub struct FileOpener<F> {
    progress: F,
    read: Rc<Cell<u64>>,
}

impl<F: FnMut(u64)> FileOpener<F> {
    pub fn new(progress: F) -> Self {
        Self { progress, read: Rc::default() }
    }

    pub fn report_progress(&mut self) {
        (self.progress)(self.read.get());
    }

    pub fn open(&mut self, path: &Path) -> Result<Input, Error> {
        let origin = Origin { path: path.display().to_string(), is_compressed: false };
        let file = File::open(path).map_err(|source| origin.failed(source))?;
        let counted = CountedFile { file, read: Rc::clone(&self.read) };
        Input::new(origin, BufReader::with_capacity(BUFFER_BYTES, counted))
    }
}

struct CountedFile {
    file: File,
    read: Rc<Cell<u64>>,
}

impl Read for CountedFile {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.file.read(buffer)?;
        self.read.set(self.read.get() + read as u64);
        Ok(read)
    }
}
