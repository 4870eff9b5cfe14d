//! Block checksums, which verify any range of a plain blob. Compressed and encrypted blobs need none,
//! because each of their frames has a checksum or a tag.
//!
//! The checksums are kept in the blob's row. So a range costs one request, the stored bytes stay
//! those of the client, and an existing blob gets checksums without being written again.
//!
//! The first byte is the binary logarithm of the block size. For each block follows the CRC-32C of
//! all bytes from the start of the blob to the end of that block, little-endian. Because the values
//! are cumulative, dropping every other one doubles the block size while a body is still arriving.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use crc_fast::{CrcAlgorithm, Digest};
use vaultaire_proto::object::{Blob, INLINE_PARTS_MAX};

use super::verify::Damage;

/// A blob up to this size is one block, which its CRC-64 verifies.
pub const BLOCK_BYTES_MIN: u64 = 64 * 1024;

/// Readers hold one block in memory. Blocks grow beyond this size only if there are too many.
const BLOCK_BYTES_PREFERRED_MAX: u64 = 1024 * 1024;

/// Below the preferred size, a blob has at most one block for each KiB of its block size. This
/// balances the size of rows against the bytes that a small range reads.
const BYTES_PER_ALLOWED_BLOCK: u64 = 1024;

/// With these limits, a page of 1,000 versions or a manifest of 10,000 parts fits into one message
/// between nodes.
const OBJECT_BLOCKS_MAX: u64 = 5120;
const PART_BLOCKS_MAX: u64 = OBJECT_BLOCKS_MAX / INLINE_PARTS_MAX as u64;

const CHECKSUM_BYTES: usize = 4;

/// Whether ranges of this blob are served without verification.
pub fn are_missing(blob: &Blob) -> bool {
    let is_plain = blob.blob_encryption.is_none() && blob.compression.is_none();
    is_plain && blob.size_bytes > BLOCK_BYTES_MIN && blob.block_checksums.is_empty()
}

/// Computes the block checksums of a body whose length need not be known.
pub struct BlockHasher {
    crc: Digest,
    size_bytes: u64,
    block_bytes: u64,
    blocks_max: u64,
    /// One for each complete block.
    checksums: Vec<u32>,
}

impl BlockHasher {
    pub fn for_object() -> Self {
        Self {
            crc: Digest::new(CrcAlgorithm::Crc32Iscsi),
            size_bytes: 0,
            block_bytes: BLOCK_BYTES_MIN,
            blocks_max: OBJECT_BLOCKS_MAX,
            checksums: Vec::new(),
        }
    }

    pub fn for_part() -> Self {
        Self { blocks_max: PART_BLOCKS_MAX, ..Self::for_object() }
    }

    pub fn update(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            if self.is_full() {
                self.checksums = self.checksums.iter().copied().skip(1).step_by(2).collect();
                self.block_bytes *= 2;
            }

            let missing = self.block_bytes - self.size_bytes % self.block_bytes;
            let (piece, rest) = bytes.split_at(bytes.len().min(missing as usize));
            self.crc.update(piece);
            self.size_bytes += piece.len() as u64;
            bytes = rest;

            if self.size_bytes.is_multiple_of(self.block_bytes) {
                self.checksums.push(self.crc.finalize() as u32);
            }
        }
    }

    /// The value of [`Blob::block_checksums`] for the bytes so far.
    pub fn finish(&self) -> Vec<u8> {
        if self.size_bytes <= BLOCK_BYTES_MIN {
            return Vec::new();
        }

        let mut encoded = vec![self.block_bytes.ilog2() as u8];
        encoded.extend(self.checksums.iter().flat_map(|checksum| checksum.to_le_bytes()));
        if !self.size_bytes.is_multiple_of(self.block_bytes) {
            encoded.extend((self.crc.finalize() as u32).to_le_bytes());
        }
        encoded
    }

    fn is_full(&self) -> bool {
        let blocks = self.checksums.len() as u64;
        let may_grow = self.block_bytes < BLOCK_BYTES_PREFERRED_MAX;
        let is_balanced = blocks >= self.block_bytes / BYTES_PER_ALLOWED_BLOCK;
        blocks >= self.blocks_max || may_grow && is_balanced
    }
}

/// Returns a range of a plain blob. It holds the bytes of each block until its checksum matches.
pub(super) struct BlockVerifier {
    crc: Digest,
    block_bytes: u64,
    /// The checksums of the remaining blocks.
    expected: VecDeque<u64>,
    /// The stored bytes that have not arrived yet.
    stored: Range<u64>,
    /// The requested bytes that were not returned yet.
    requested: Range<u64>,
    /// Those of them that have arrived. They are verified up to `verified_end`.
    pieces: VecDeque<Bytes>,
    verified_end: u64,
}

impl BlockVerifier {
    /// Returns `None` if the blob has several blocks and no checksums for them.
    pub fn new(blob: &Blob, range: &Range<u64>) -> Option<Self> {
        let single_block = Self {
            crc: Digest::new(CrcAlgorithm::Crc64Nvme),
            block_bytes: BLOCK_BYTES_MIN,
            expected: [blob.crc64nvme].into(),
            stored: 0..blob.size_bytes,
            requested: range.clone(),
            pieces: VecDeque::new(),
            verified_end: 0,
        };
        if blob.size_bytes <= BLOCK_BYTES_MIN {
            return Some(single_block);
        }

        let (logarithm, encoded) = blob.block_checksums.split_first()?;
        let block_bytes = 1_u64 << (logarithm % 64);
        let first = range.start / block_bytes;
        let end = range.end.div_ceil(block_bytes);

        // The CRC of no bytes is zero. If the table is too short, verification fails.
        let checksums = encoded.as_chunks::<CHECKSUM_BYTES>().0.iter();
        let checksums = checksums.map(|checksum| u32::from_le_bytes(*checksum));
        let mut checksums = [0].into_iter().chain(checksums).skip(first as usize);
        let state = !checksums.next().unwrap_or_default();

        Some(Self {
            crc: Digest::new_with_init_state(CrcAlgorithm::Crc32Iscsi, state.into()),
            block_bytes,
            expected: checksums.take((end - first) as usize).map(u64::from).collect(),
            stored: first * block_bytes..(end * block_bytes).min(blob.size_bytes),
            ..single_block
        })
    }

    /// The remaining stored bytes of the blocks that contain the range.
    pub fn wanted(&self) -> Range<u64> {
        self.stored.clone()
    }

    /// The caller passes no more than the wanted bytes.
    pub fn push(&mut self, mut stored: Bytes) -> Result<(), Damage> {
        self.keep_requested(&stored);

        while !stored.is_empty() {
            let missing = self.block_bytes - self.stored.start % self.block_bytes;
            let piece = stored.split_to(stored.len().min(missing as usize));
            self.crc.update(&piece);
            self.stored.start += piece.len() as u64;

            if self.stored.is_empty() || self.stored.start.is_multiple_of(self.block_bytes) {
                if self.expected.pop_front() != Some(self.crc.finalize()) {
                    return Err(Damage("the checksum of a block is not the recorded one"));
                }
                self.verified_end = self.stored.start;
            }
        }
        Ok(())
    }

    pub fn take(&mut self) -> Option<Bytes> {
        let verified_bytes = self.verified_end.saturating_sub(self.requested.start) as usize;
        let first = self.pieces.front_mut().filter(|_| verified_bytes > 0)?;
        let piece = if first.len() > verified_bytes {
            first.split_to(verified_bytes)
        } else {
            self.pieces.pop_front()?
        };

        self.requested.start += piece.len() as u64;
        Some(piece)
    }

    fn keep_requested(&mut self, piece: &Bytes) {
        let offset = |at: u64| piece.len().min(at.saturating_sub(self.stored.start) as usize);
        let requested = offset(self.requested.start)..offset(self.requested.end);

        if requested.len() == piece.len() {
            self.pieces.push_back(piece.clone());
        } else if !requested.is_empty() {
            // A slow reader of a few bytes must not keep their whole chunk in memory.
            self.pieces.push_back(Bytes::copy_from_slice(&piece[requested]));
        }
    }
}
