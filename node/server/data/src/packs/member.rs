//! Describes a blob that is about to be written into a pack, which is one stored blob that holds many small ones.

use vaultaire_proto::object::{Blob, Location};
use vaultaire_storage::backend::BlobAttributes;

/// A blob that is to become a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewMember {
    pub blob: Blob,
    pub attributes: BlobAttributes,
    /// The copies that the member replaces: all of them in a move between tiers, and otherwise one.
    pub from: Vec<Location>,
    pub transition: Option<u64>,
}
