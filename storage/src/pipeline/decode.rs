//! Turns a blob's stored bytes into the range that a client requested: verifies, decrypts and decompresses
//! them. The decoder does no I/O. It names the bytes that it needs, so the caller can read them from any copy.

#[cfg(test)]
mod tests;

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use crc_fast::{CrcAlgorithm, Digest};
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use vaultaire_proto::object::{Blob, Location};

use super::blocks::{self, BlockVerifier};
use super::encrypt::{self, MasterKey, Opener};
use super::expand::{DAMAGED_FRAME, Expander};
use super::frames::{self, FRAME_BYTES, FrameSizes};
use super::verify::Damage;

/// The tables of 1 TiB of content, in 16 MiB.
const CACHED_FRAMES_MAX: u64 = 4 << 20;
const CACHED_TABLES: usize = 4096;

/// Caches the frame tables of large compressed blobs for range reads, keyed by each blob's first copy.
#[derive(Clone, Debug)]
pub struct FrameTables(Arc<Cache<Location, Arc<FrameSizes>, FrameCount>>);

#[derive(Clone)]
struct FrameCount;

impl Weighter<Location, Arc<FrameSizes>> for FrameCount {
    fn weight(&self, _copy: &Location, sizes: &Arc<FrameSizes>) -> u64 {
        sizes.0.len() as u64
    }
}

impl Default for FrameTables {
    fn default() -> Self {
        Self(Arc::new(Cache::with_weighter(CACHED_TABLES, CACHED_FRAMES_MAX, FrameCount)))
    }
}

pub struct Decoder {
    decryptor: FrameDecryptor,
    stage: Stage,
}

enum Stage {
    Uncompressed,
    /// The table is read first, to find the frames of the range.
    Table(Box<TableRead>),
    /// `range` is what is left to return, counted from the start of the next frame.
    Frames {
        expander: Expander,
        range: Range<u64>,
    },
}

struct TableRead {
    bytes: Vec<u8>,
    blob: Blob,
    key: Option<MasterKey>,
    range: Range<u64>,
    tables: FrameTables,
}

impl Decoder {
    /// An encrypted blob needs its key.
    pub fn new(
        blob: &Blob,
        key: Option<&MasterKey>,
        range: Range<u64>,
        tables: &FrameTables,
    ) -> Self {
        if blob.compression.is_none() {
            return Self {
                decryptor: FrameDecryptor::new(blob, key, range),
                stage: Stage::Uncompressed,
            };
        }
        if range == (0..blob.content_bytes()) {
            return Self::of_frames(
                FrameDecryptor::new(blob, key, 0..blob.decrypted_bytes()),
                &range,
            );
        }
        let cached = || tables.0.get(blob.copies.first()?);
        if let Some(sizes) = FrameSizes::of_row(blob).map(Arc::new).or_else(cached) {
            return Self::of_frames(FrameDecryptor::new(blob, key, sizes.covering(&range)), &range);
        }
        let decryptor = FrameDecryptor::new(blob, key, frames::table_range(blob));
        let (blob, key, tables) = (blob.clone(), key.cloned(), tables.clone());
        let read = TableRead { bytes: Vec::new(), blob, key, range, tables };
        Self { decryptor, stage: Stage::Table(Box::new(read)) }
    }

    fn of_frames(decryptor: FrameDecryptor, range: &Range<u64>) -> Self {
        let before = range.start - range.start % FRAME_BYTES as u64;
        let range = range.start - before..range.end - before;
        Self { decryptor, stage: Stage::Frames { expander: Expander::default(), range } }
    }

    /// The stored range that the decoder needs next. After the frame table, it jumps to the frames.
    pub fn wanted(&self) -> Range<u64> {
        self.decryptor.wanted.clone()
    }

    /// Accepts the next bytes of the wanted range. Call it only when [`Self::take`] has nothing left.
    pub fn push(&mut self, stored: Bytes) -> Result<(), Damage> {
        self.decryptor.push(stored)?;
        let pieces = std::iter::from_fn(|| self.decryptor.take());
        match &mut self.stage {
            Stage::Uncompressed => {}
            Stage::Frames { expander, .. } => pieces.for_each(|piece| expander.push(&piece)),
            Stage::Table(read) => {
                pieces.for_each(|piece| read.bytes.extend_from_slice(&piece));
                if self.decryptor.wanted.is_empty() {
                    *self = read.finish()?;
                }
            }
        }
        Ok(())
    }

    /// Returns the next decoded bytes. The last ones are withheld until all wanted bytes have arrived, so that
    /// no client gets a whole blob whose checksum is wrong.
    pub fn take(&mut self) -> Result<Option<Bytes>, Damage> {
        let Stage::Frames { expander, range } = &mut self.stage else {
            return Ok(self.decryptor.take());
        };
        let (has_all, is_last) =
            (self.decryptor.wanted.is_empty(), range.end <= FRAME_BYTES as u64);
        if range.is_empty() || is_last && !has_all {
            return Ok(None);
        }
        let end = range.end.min(FRAME_BYTES as u64);
        match expander.next_frame()? {
            Some(frame) if frame.len() as u64 >= end => {
                let piece = range.start as usize..end as usize;
                *range = 0..range.end - end;
                // Copied, so that a slow reader of a few bytes does not keep the whole frame in memory.
                Ok(Some(if piece.len() < frame.len() {
                    Bytes::copy_from_slice(&frame[piece])
                } else {
                    frame
                }))
            }
            None if !has_all => Ok(None),
            Some(_) | None => Err(DAMAGED_FRAME),
        }
    }
}

impl TableRead {
    fn finish(&self) -> Result<Decoder, Damage> {
        let Self { bytes, blob, key, range, tables } = self;
        let sizes =
            FrameSizes::of_table(blob, bytes).ok_or(Damage("its frame table is corrupt"))?;
        let decryptor = FrameDecryptor::new(blob, key.as_ref(), sizes.covering(range));
        if let Some(copy) = blob.copies.first() {
            tables.0.insert(*copy, Arc::new(sizes));
        }
        Ok(Decoder::of_frames(decryptor, range))
    }
}

/// Gives a range of a blob as it was before any encryption.
struct FrameDecryptor {
    wanted: Range<u64>,
    check: Check,
    ready: [Bytes; 2],
}

/// The large ones are boxed, since every GET moves this about.
enum Check {
    /// Compressed frames have their own checksums. A plain blob without block checksums has none.
    None,
    Blocks(Box<BlockVerifier>),
    Whole {
        crc: Box<Digest>,
        expected: u64,
    },
    Encrypted(Box<Opener>),
}

impl FrameDecryptor {
    fn new(blob: &Blob, key: Option<&MasterKey>, range: Range<u64>) -> Self {
        let has_blocks = blob.compression.is_none() && !blocks::are_missing(blob);
        let (wanted, check) = match key.zip(blob.blob_encryption.as_ref()) {
            Some((key, blob_encryption)) => {
                let opener =
                    Opener::new(key, &blob_encryption.salt, blob_encryption.size_bytes, &range);
                (
                    encrypt::stored_range(blob_encryption.size_bytes, &range),
                    Check::Encrypted(Box::new(opener)),
                )
            }
            None if range == (0..blob.size_bytes) && !has_blocks => {
                let crc = Box::new(Digest::new(CrcAlgorithm::Crc64Nvme));
                (range, Check::Whole { crc, expected: blob.crc64nvme })
            }
            None if !has_blocks || range.is_empty() => (range, Check::None),
            None => match BlockVerifier::new(blob, &range) {
                Some(blocks) => (blocks.wanted(), Check::Blocks(Box::new(blocks))),
                None => (range, Check::None),
            },
        };
        Self { wanted, check, ready: Default::default() }
    }

    fn push(&mut self, stored: Bytes) -> Result<(), Damage> {
        self.wanted.start = self.wanted.start.saturating_add(stored.len() as u64);
        if self.wanted.start > self.wanted.end {
            return Err(Damage("it is longer than recorded"));
        }
        self.ready = match &mut self.check {
            Check::None => [stored, Bytes::new()],
            Check::Blocks(blocks) => return blocks.push(stored),
            Check::Whole { crc, expected } => {
                crc.update(&stored);
                if self.wanted.is_empty() && crc.finalize() != *expected {
                    return Err(Damage("its checksum is not the recorded one"));
                }
                [stored, Bytes::new()]
            }
            Check::Encrypted(opener) => opener.push(stored)?,
        };
        Ok(())
    }

    fn take(&mut self) -> Option<Bytes> {
        if let Check::Blocks(blocks) = &mut self.check {
            return blocks.take();
        }
        self.ready.iter_mut().find(|piece| !piece.is_empty()).map(std::mem::take)
    }
}
