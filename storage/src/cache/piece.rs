//! The keys of the cache. Content is divided into blocks, and a piece is the part of one block that a
//! read has asked for. No read is widened to whole blocks, because stores charge for every byte.

use std::ops::Range;

use vaultaire_proto::object::Location;

pub const BLOCK_BYTES: u64 = 256 * 1024;

/// Bytes that never change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Content {
    pub id: ContentId,
    pub size_bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ContentId {
    /// A blob as it is stored. Its key is written once (I2).
    Blob { copy: Location, crc64nvme: u64 },
    /// An object of a source bucket, by a digest of its name and its validators.
    Original([u8; 16]),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Piece {
    pub content: Content,
    pub start: u64,
    pub end: u64,
}

impl Piece {
    /// The piece of a range that contains `offset`.
    pub fn at(content: Content, range: &Range<u64>, offset: u64) -> Self {
        let block_start = offset - offset % BLOCK_BYTES;
        Self {
            content,
            start: block_start.max(range.start),
            end: block_start.saturating_add(BLOCK_BYTES).min(range.end),
        }
    }

    /// The pieces of a range, in order.
    pub fn all(content: Content, range: &Range<u64>) -> impl Iterator<Item = Self> {
        let at = move |offset: u64| (offset < range.end).then(|| Self::at(content, range, offset));
        std::iter::successors(at(range.start), move |piece| at(piece.end))
    }

    /// The pieces that can serve this one: its whole block, and itself.
    pub fn holders(self) -> impl Iterator<Item = Self> {
        let block = Self::at(self.content, &(0..self.content.size_bytes), self.start);
        std::iter::once(block).chain((block != self).then_some(self))
    }

    pub fn size_bytes(self) -> u64 {
        self.end - self.start
    }

    /// The index of a byte of the content among the bytes of this piece.
    pub fn place_of(self, offset: u64) -> usize {
        (offset - self.start) as usize
    }
}
