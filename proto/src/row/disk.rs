//! The catalog's record of one disk, on a node whose tier is configured with a list of paths.

/// The kind that the row of every disk has.
pub const KIND: &str = "disk";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedDisk {
    /// It never changes, since versions record the tier that they were sent to.
    pub tier: String,
    /// The path at which the node last found the disk. It distinguishes an unmounted disk from a new one.
    pub path: String,
    /// Equal for the directories of one node that share a device. The node counts from one, since
    /// the kernel's numbers change at a reboot.
    pub device: u32,
}
