//! Stored data that the metadata does not refer to.

use vaultaire_proto::object::Location;

/// A stored blob without a catalog row.
#[derive(Clone, Copy, Debug)]
pub struct UnknownBlob {
    pub location: Location,
    pub size_bytes: u64,
    /// Whether a sweep of its write epoch will still delete it.
    pub awaits_sweep: bool,
}
