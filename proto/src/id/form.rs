//! The part of a blob key that says whether the blob is standalone, a pack of many small blobs, or a *member* of a
//! pack. A member's key names its pack and its extent, so it is read with one request and no further row.

use std::fmt;
use std::ops::Range;

/// Larger blobs save little by sharing the per-object fees.
pub const MEMBER_BYTES_MAX: u64 = 1 << 20;

/// The limit for all members together. A pack is one request, and little is restored or rewritten for one object.
pub const PACK_BYTES_MAX: u64 = 8 << 20;
pub const MEMBERS_MAX: usize = 1000;

/// The overhead of each member in a pack, with a key of typical length.
pub const MEMBER_OVERHEAD_BYTES: u64 = 128;

/// Ends the backend key of a pack. No client can choose it, so no object passes for one.
pub const PACK_ENDING: &str = ".pack";

/// The order is that of rows: a pack comes right before its members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum BlobForm {
    #[default]
    Single,
    Pack,
    Member(Extent),
}

/// The byte range of a member in its pack. No two members have the same offset, even if they are empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Extent {
    pub offset: u32,
    pub size_bytes: u32,
}

impl Extent {
    pub fn range(self) -> Range<u64> {
        u64::from(self.offset)..u64::from(self.offset) + u64::from(self.size_bytes)
    }
}

impl BlobForm {
    /// Appends what follows the numbers of a key in a row's key.
    pub(super) fn write(self, bytes: &mut Vec<u8>) {
        match self {
            Self::Single => {}
            Self::Pack => bytes.push(0),
            Self::Member(Extent { offset, size_bytes }) => {
                bytes.extend([offset, size_bytes].map(u32::to_be_bytes).as_flattened());
            }
        }
    }

    pub(super) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        match bytes.as_chunks() {
            ([], []) => Some(Self::Single),
            ([], [0]) => Some(Self::Pack),
            ([offset, size], []) => Some(Self::Member(Extent {
                offset: u32::from_be_bytes(*offset),
                size_bytes: u32::from_be_bytes(*size),
            })),
            _ => None,
        }
    }

    /// Splits the end off a backend key.
    pub(super) fn split(text: &str) -> Option<(&str, Self)> {
        let Some((before, after)) = text.rsplit_once(PACK_ENDING) else {
            return Some((text, Self::Single));
        };
        if after.is_empty() {
            return Some((before, Self::Pack));
        }
        let (offset, size) = after.strip_prefix('.')?.split_once('-')?;
        Some((
            before,
            Self::Member(Extent { offset: offset.parse().ok()?, size_bytes: size.parse().ok()? }),
        ))
    }
}

/// The end of a backend key.
impl fmt::Display for BlobForm {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Single => Ok(()),
            Self::Pack => formatter.write_str(PACK_ENDING),
            Self::Member(Extent { offset, size_bytes }) => {
                write!(formatter, "{PACK_ENDING}.{offset}-{size_bytes}")
            }
        }
    }
}
