//! Commands for tiers with several disks on a node.

use crate::command::PutCopy;
use crate::id::{BackendId, NodeId};
use crate::object::Location;
use crate::row::disk::ListedDisk;

/// Adds a disk of a node that has a list of paths, or records where it is now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PutDisk {
    pub name: String,
    pub node: NodeId,
    pub disk: ListedDisk,
    /// The id in its stored identity, if a restored catalog does not know it.
    pub recovered: Option<BackendId>,
}

/// Like a `PutCopy` that replaces, but the former copy counts as moved and not as deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MoveCopy {
    pub put: PutCopy,
    /// All copies that the proposer saw. The new one was placed apart from these and no others.
    pub from: Vec<Location>,
}
