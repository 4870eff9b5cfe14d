//! Options for reading an access log: how its lines are interpreted, and limits on what is read.

use crate::logs::accesses::IN_MEMORY_MAX;
use crate::logs::listings::BUCKETS_MAX;

/// How the lines of a log are to be understood.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogDialect {
    /// Our own table: each line is priced as it stands, and times should not go backwards.
    Contract,
    /// A provider's log: unordered, with sizes missing, and often many requests for one read.
    Provider,
}

/// Limits on what is read of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadLimits {
    /// The most accesses to hold in memory.
    pub in_memory_max: usize,
    /// A log that names more buckets, with its inventories, is refused.
    pub buckets_max: usize,
    /// Accesses from this time on are left out.
    pub until_s: u64,
    /// Objects that only an inventory names go to `Log::unlogged`, which nothing but the advice reads.
    pub spills_unlogged: bool,
}

impl Default for ReadLimits {
    fn default() -> Self {
        Self {
            in_memory_max: IN_MEMORY_MAX,
            buckets_max: BUCKETS_MAX,
            until_s: u64::MAX,
            spills_unlogged: false,
        }
    }
}
