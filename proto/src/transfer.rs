//! The requests with which a node writes blobs to a cloud backend. The uploader follows [`Upload::of`], and plans price
//! its result, so the predicted requests are those that the provider receives.

use crate::object::{Body, Version};

const MIB: u64 = 1024 * 1024;

/// Multipart uploads have parts of at least this size. Some stores require equal parts.
pub const PART_BYTES: u64 = 8 * MIB;

/// The most parts that S3 accepts.
pub const PARTS_MAX: u64 = 10_000;

/// Blobs up to this size are one request. Each part of a client's upload is a blob, and the largest default part of
/// common clients has 16 MiB before encryption.
pub const WHOLE_BYTES_MAX: u64 = stored_bytes_max(16 * MIB);

/// How one blob is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Upload {
    Whole,
    /// A lookup of the key, the start of the upload, its parts, and its completion.
    InParts {
        part_bytes: u64,
    },
}

impl Upload {
    pub fn of(stored_bytes: u64) -> Self {
        if stored_bytes <= WHOLE_BYTES_MAX {
            Self::Whole
        } else {
            Self::InParts { part_bytes: part_bytes(stored_bytes) }
        }
    }
}

/// The part size that keeps a body within the limit on the number of parts.
pub fn part_bytes(size_bytes: u64) -> u64 {
    size_bytes.div_ceil(PARTS_MAX).next_multiple_of(MIB).max(PART_BYTES)
}

/// The length of a compressed body is unknown until its end. Compression and encryption together
/// add less than this to the client's bytes.
pub const fn stored_bytes_max(content_bytes: u64) -> u64 {
    content_bytes.saturating_add(content_bytes / 64 + 1024)
}

/// The uploads that move one object. The default has none: the object's blobs are unknown, or the provider moves it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Transfer {
    pub blobs: u64,
    /// Those of the blobs that are written in parts, and all their parts.
    pub multipart_blobs: u64,
    pub parts: u64,
}

impl Transfer {
    pub fn of_blobs(stored_sizes: impl IntoIterator<Item = u64>) -> Self {
        let mut transfer = Self::default();

        for stored_bytes in stored_sizes {
            transfer.blobs += 1;
            if let Upload::InParts { part_bytes } = Upload::of(stored_bytes) {
                transfer.multipart_blobs += 1;
                transfer.parts += stored_bytes.div_ceil(part_bytes);
            }
        }
        transfer
    }

    /// If the version was read without its manifest, its parts are assumed to be equal.
    pub fn of(version: &Version) -> Self {
        match &version.body {
            Body::Whole(blob) => Self::of_blobs([blob.size_bytes]),
            Body::Parts(parts) => Self::of_blobs(parts.iter().map(|part| part.blob.size_bytes)),
            Body::Manifest { parts } => {
                let part_bytes = version.billed_bytes() / u64::from(*parts).max(1);
                Self::of_blobs(std::iter::repeat_n(part_bytes, usize::from(*parts)))
            }
            Body::Original { .. } => Self::default(),
        }
    }

    pub fn is_unknown(&self) -> bool {
        self.blobs == 0
    }
}

/// Blobs that are copied: their stored bytes, and their uploads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Volume {
    pub size_bytes: u64,
    pub transfer: Transfer,
}

impl Volume {
    pub fn of_blob(size_bytes: u64) -> Self {
        Self { size_bytes, transfer: Transfer::of_blobs([size_bytes]) }
    }

    /// A version whose blobs are unknown counts as one blob.
    pub fn of(version: &Version) -> Self {
        let transfer = Transfer::of(version);
        if transfer.is_unknown() {
            return Self::of_blob(version.billed_bytes());
        }
        Self { size_bytes: version.billed_bytes(), transfer }
    }

    /// Blobs of which only the totals are known, so that each counts as one request.
    pub fn of_totals(blobs: u64, size_bytes: u64) -> Self {
        Self { size_bytes, transfer: Transfer { blobs, ..Transfer::default() } }
    }

    /// A disk takes each blob whole.
    #[must_use]
    pub fn on_disks(self) -> Self {
        Self::of_totals(self.transfer.blobs, self.size_bytes)
    }

    pub fn add(&mut self, other: Self) {
        self.size_bytes = self.size_bytes.saturating_add(other.size_bytes);
        self.transfer.blobs += other.transfer.blobs;
        self.transfer.multipart_blobs += other.transfer.multipart_blobs;
        self.transfer.parts += other.transfer.parts;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_blobs_above_an_ordinary_encrypted_part_are_written_in_parts() {
        let sizes = [0, 8 * MIB + 4096, 16 * MIB + 4096, 17 * MIB, 64 * MIB + 1];
        let expected = Transfer { blobs: 5, multipart_blobs: 2, parts: 3 + 9 };

        assert_eq!(Transfer::of_blobs(sizes), expected);
    }

    #[test]
    fn the_largest_object_stays_within_the_limit_on_parts() {
        assert!(Transfer::of_blobs([5 << 40]).parts <= PARTS_MAX);
    }
}
