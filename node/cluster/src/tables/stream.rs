//! Encodes a Raft snapshot as a sequence of chunks, which are created one by one from a view of the tables, and
//! checked one by one by the receiver. Files and connections use the same format.
//!
//! A chunk is `kind, sequence number, length, crc32c, payload`. The first has the format and the applied
//! position (`Meta`), the last the number of rows, so that missing, reordered or mixed chunks are detected.

use std::io::Read;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use vaultaire_proto::tables::TableRow;

use super::meta::{META_KEY, Meta};
use super::view::View;
use crate::error::Error;

/// A chunk is complete when its rows have this many bytes.
pub const CHUNK_BYTES: usize = 256 << 10;

/// The largest payload that a chunk may claim. There is room for one row beyond the limit above.
pub const CHUNK_BYTES_MAX: usize = 16 << 20;

const FORMAT: u8 = 1;

const HEAD: u8 = 1;
const ROWS: u8 = 2;
const END: u8 = 3;

/// The bytes of a chunk before its payload.
pub const FRAME_BYTES: usize = 1 + 8 + 4 + 4;

/// Where to resume a partly received snapshot: how many chunks and rows came before that point.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResumePoint {
    pub chunks: u64,
    pub rows: u64,
    /// The key of the last row before that point; empty if there is none.
    pub after: Vec<u8>,
}

pub struct Chunks {
    rows: Box<dyn Iterator<Item = TableRow> + Send>,
    meta: Option<Vec<u8>>,
    chunk_bytes: usize,
    sequence: u64,
    count: u64,
    ended: bool,
}

impl Chunks {
    pub fn new(view: &View, meta: &Meta) -> Self {
        Self::from(view, meta, ResumePoint::default(), CHUNK_BYTES)
    }

    /// Begins at `start`, with chunks of about `chunk_bytes`.
    pub fn from(view: &View, meta: &Meta, start: ResumePoint, chunk_bytes: usize) -> Self {
        let ResumePoint { chunks: sequence, rows: count, after } = start;
        let meta = (sequence == 0).then(|| meta.encode());
        let rows = Box::new(view.rows_after(&after));
        Self { rows, meta, chunk_bytes, sequence, count, ended: false }
    }

    fn frame(&mut self, kind: u8, payload: &[u8]) -> Bytes {
        let length = u32::try_from(payload.len()).unwrap_or(u32::MAX);
        let mut chunk = BytesMut::with_capacity(FRAME_BYTES + payload.len());
        chunk.put_u8(kind);
        chunk.put_u64(self.sequence);
        chunk.put_u32(length);
        chunk.put_u32(crc32c::crc32c(payload));
        chunk.put_slice(payload);
        self.sequence += 1;
        chunk.freeze()
    }
}

impl Iterator for Chunks {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        if let Some(meta) = self.meta.take() {
            let mut payload = vec![FORMAT];
            payload.extend_from_slice(&meta);
            return Some(self.frame(HEAD, &payload));
        }
        if self.ended {
            return None;
        }
        let mut payload = Vec::new();
        while payload.len() < self.chunk_bytes {
            let Some((key, value)) = self.rows.next() else { break };
            put_bytes(&mut payload, &key);
            put_bytes(&mut payload, &value);
            self.count += 1;
        }
        if payload.is_empty() {
            self.ended = true;
            let count = self.count.to_be_bytes();
            return Some(self.frame(END, &count));
        }
        Some(self.frame(ROWS, &payload))
    }
}

fn put_bytes(payload: &mut Vec<u8>, bytes: &[u8]) {
    let length = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
    payload.put_u32(length);
    payload.put_slice(bytes);
}

/// Reads the chunks of one snapshot from a file in which others may follow.
#[derive(Debug)]
pub struct ChunkReader<'file, R> {
    file: &'file mut R,
    ended: bool,
}

impl<'file, R: Read> ChunkReader<'file, R> {
    pub fn new(file: &'file mut R) -> Self {
        Self { file, ended: false }
    }

    fn read(&mut self) -> Result<Bytes, Error> {
        let mut frame = [0; FRAME_BYTES];
        let cut = |error: std::io::Error| broken(format!("it ends too early: {error}"));
        self.file.read_exact(&mut frame).map_err(cut)?;
        let mut chunk = BytesMut::zeroed(FRAME_BYTES + payload_bytes(&frame)?);
        let (head, payload) = chunk.split_at_mut(FRAME_BYTES);
        head.copy_from_slice(&frame);
        self.file.read_exact(payload).map_err(cut)?;
        self.ended = is_last(&frame);
        Ok(chunk.freeze())
    }
}

impl<R: Read> Iterator for ChunkReader<'_, R> {
    type Item = Result<Bytes, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.ended {
            return None;
        }
        let chunk = self.read();
        self.ended |= chunk.is_err();
        Some(chunk)
    }
}

/// Whether a chunk ends its snapshot.
pub fn is_last(chunk: &[u8]) -> bool {
    chunk.first() == Some(&END)
}

/// The size of the payload that follows this frame.
pub fn payload_bytes(frame: &[u8; FRAME_BYTES]) -> Result<usize, Error> {
    let [_, _, _, _, _, _, _, _, _, l0, l1, l2, l3, ..] = *frame;
    let length = usize::try_from(u32::from_be_bytes([l0, l1, l2, l3])).unwrap_or(usize::MAX);
    if length > CHUNK_BYTES_MAX {
        return Err(broken(format!("a chunk claims {length} bytes")));
    }
    Ok(length)
}

/// How much of an interrupted snapshot was received.
#[derive(Clone, Debug)]
pub struct ReceivedProgress {
    pub meta: Meta,
    pub start: ResumePoint,
    /// The size of all complete chunks.
    pub bytes: u64,
}

/// Reads all complete chunks except the end, which is sent again. `None` if there are none.
pub fn progress(chunks: impl Iterator<Item = Result<Bytes, Error>>) -> Option<ReceivedProgress> {
    let (meta, mut rows) = Rows::open(chunks).ok()?;
    let start = ResumePoint { chunks: rows.sequence, ..ResumePoint::default() };
    let mut progress = ReceivedProgress { meta, start, bytes: rows.bytes };
    while let Ok((ROWS, payload)) = rows.chunk() {
        rows.payload = payload;
        let mut last = Bytes::new();
        while !rows.payload.is_empty() {
            let Ok(Some((key, _))) = rows.read() else { return Some(progress) };
            last = key;
        }
        progress.start =
            ResumePoint { chunks: rows.sequence, rows: rows.count, after: last.to_vec() };
        progress.bytes = rows.bytes;
    }
    Some(progress)
}

/// Checks that a snapshot is complete, that its rows are in order, and that nothing follows them.
pub fn verify(chunks: impl Iterator<Item = Result<Bytes, Error>>) -> Result<Meta, Error> {
    let (meta, mut rows) = Rows::open(chunks)?;
    let mut last = Bytes::from_static(META_KEY);
    while let Some((key, _)) = rows.read()? {
        if key <= last {
            return Err(broken("its records are not in order".to_owned()));
        }
        last = key;
    }
    match rows.chunks.next() {
        None => Ok(meta),
        Some(_) => Err(broken("something follows its end".to_owned())),
    }
}

/// Reads the rows from a sequence of chunks. Each chunk is checked before its rows are returned.
pub struct Rows<I> {
    chunks: I,
    payload: Bytes,
    sequence: u64,
    bytes: u64,
    count: u64,
    ended: bool,
}

impl<I: Iterator<Item = Result<Bytes, Error>>> Rows<I> {
    pub fn open(chunks: I) -> Result<(Meta, Self), Error> {
        let payload = Bytes::new();
        let mut rows = Self { chunks, payload, sequence: 0, bytes: 0, count: 0, ended: false };
        let (kind, payload) = rows.chunk()?;
        match (kind, payload.split_first()) {
            (HEAD, Some((&FORMAT, meta))) => {
                let meta = Meta::decode(meta, std::path::Path::new("a received snapshot"))?;
                Ok((meta, rows))
            }
            (HEAD, Some((&found, _))) if found > FORMAT => Err(broken(format!(
                "its format is {found} and this release reads up to {FORMAT}; upgrade this node"
            ))),
            _ => Err(broken("it does not begin with a head".to_owned())),
        }
    }

    fn chunk(&mut self) -> Result<(u8, Bytes), Error> {
        let Some(chunk) = self.chunks.next() else {
            return Err(broken("it ends too early".to_owned()));
        };
        let mut chunk = chunk?;
        if chunk.len() < FRAME_BYTES {
            return Err(broken("a chunk is cut short".to_owned()));
        }
        let kind = chunk.get_u8();
        let (sequence, length, checksum) = (chunk.get_u64(), chunk.get_u32(), chunk.get_u32());
        if sequence != self.sequence {
            return Err(broken(format!("chunk {sequence} came for chunk {}", self.sequence)));
        }
        if usize::try_from(length) != Ok(chunk.len()) || crc32c::crc32c(&chunk) != checksum {
            return Err(broken(format!("the checksum of chunk {sequence} does not match")));
        }
        self.sequence += 1;
        self.bytes += (FRAME_BYTES + chunk.len()) as u64;
        Ok((kind, chunk))
    }

    fn read(&mut self) -> Result<Option<TableRow>, Error> {
        if self.ended {
            return Ok(None);
        }
        if self.payload.is_empty() {
            match self.chunk()? {
                (ROWS, payload) => self.payload = payload,
                (END, payload) if payload.as_ref() == self.count.to_be_bytes() => {
                    self.ended = true;
                    return Ok(None);
                }
                (END, _) => return Err(broken("records are missing from it".to_owned())),
                (kind, _) => return Err(broken(format!("a chunk has the unknown kind {kind}"))),
            }
        }
        let key = take_bytes(&mut self.payload)?;
        let value = take_bytes(&mut self.payload)?;
        self.count += 1;
        Ok(Some((key, value)))
    }
}

impl<I: Iterator<Item = Result<Bytes, Error>>> Iterator for Rows<I> {
    type Item = Result<TableRow, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        let row = self.read();
        self.ended |= row.is_err();
        row.transpose()
    }
}

fn take_bytes(payload: &mut Bytes) -> Result<Bytes, Error> {
    match payload.try_get_u32().map(usize::try_from) {
        Ok(Ok(length)) if length <= payload.len() => Ok(payload.split_to(length)),
        _ => Err(broken("a record is truncated".to_owned())),
    }
}

fn broken(why: String) -> Error {
    Error::Engine { what: "reading a snapshot", why: format!("{why}; fetch it again") }
}
