//! What the catalog knows of the disks of a node that has a list of paths.

/// The kind that the row of every disk has.
pub const KIND: &str = "disk";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedDisk {
    /// It never changes, since versions record the tier that they were sent to.
    pub tier: String,
    /// Where the node found it last. This tells a disk that is not mounted from a new one.
    pub path: String,
    /// Equal for the directories of one node that share a device. The node counts from one, since
    /// the kernel's numbers change at a reboot.
    pub device: u32,
}
