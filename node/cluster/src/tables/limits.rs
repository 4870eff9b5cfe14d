//! The memory and the open files that the tables may use.

use rustix::process::{Resource, getrlimit};

/// The upper levels of the tables, and the rows that every request reads, fit into this.
pub const METADATA_CACHE_BYTES_MIN: u64 = 64 << 20;

/// How many files this process may have open now.
pub fn open_files_max() -> usize {
    let soft = getrlimit(Resource::Nofile).current;
    soft.and_then(|soft| usize::try_from(soft).ok()).unwrap_or(usize::MAX)
}
