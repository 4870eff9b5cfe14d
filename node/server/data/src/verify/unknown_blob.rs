//! Stored data that the metadata does not refer to.

use vaultaire_proto::object::Location;

/// Bytes that no row knows.
#[derive(Clone, Copy, Debug)]
pub struct UnknownBlob {
    pub location: Location,
    pub size_bytes: u64,
    /// Whether a sweep will look at their epoch again.
    pub awaits_sweep: bool,
}
