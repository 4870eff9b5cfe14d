//! A blob that is about to be written into a pack.

use vaultaire_proto::object::{Blob, Location};
use vaultaire_storage::backend::BlobAttributes;

/// A blob that is to become a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewMember {
    pub blob: Blob,
    pub attributes: BlobAttributes,
    /// The copies that it replaces: all that a moving version has, or else one.
    pub from: Vec<Location>,
    pub transition: Option<u64>,
}
