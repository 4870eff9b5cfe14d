//! The IDs of the random number streams of a synthetic access log. Each prefix has one stream per purpose, so that the
//! draws for one purpose do not affect another.

/// The size relative to other prefixes of the class.
pub const WEIGHT: u64 = 1;
/// The parameters of the workload.
pub const CHARACTER: u64 = 2;
/// The single accesses.
pub const LOG: u64 = 3;
/// What a scenario changes in one prefix.
pub const SCENARIO: u64 = 4;
/// What a scenario changes in all prefixes alike.
pub const WORLD: u64 = 5;
