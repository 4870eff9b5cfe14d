//! Measures the total and free space of a file system.

use rustix::fs::StatVfs;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Space {
    pub free_bytes: u64,
    pub total_bytes: u64,
}

impl Space {
    /// Includes what the file system and the node reserve.
    pub fn used_bytes(self) -> u64 {
        self.total_bytes.saturating_sub(self.free_bytes)
    }
}

impl From<StatVfs> for Space {
    fn from(stat: StatVfs) -> Self {
        // A file system can run out of inodes. One that has no fixed number of them says zero.
        let takes_files = stat.f_files == 0 || stat.f_favail > 0;
        Self {
            free_bytes: match takes_files {
                true => stat.f_bavail.saturating_mul(stat.f_frsize),
                false => 0,
            },
            total_bytes: stat.f_blocks.saturating_mul(stat.f_frsize),
        }
    }
}
