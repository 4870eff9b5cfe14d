//! The ID of an object version, in the form in which logs and inventories are joined.

use std::num::NonZeroU64;

use xxhash_rust::xxh3::xxh3_64;

/// The hash of a version ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct VersionId(pub(super) NonZeroU64);

impl VersionId {
    /// None: the text is a placeholder, or the ID of a version that was written without versioning.
    pub fn of(text: impl AsRef<[u8]>) -> Option<Self> {
        match text.as_ref() {
            b"" | b"-" | b"null" => None,
            text => NonZeroU64::new(xxh3_64(text)).map(Self),
        }
    }
}
