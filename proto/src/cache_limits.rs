//! The limits of a node's read cache. The node applies them, and `simulate` estimates a cache with them.

/// A full cache keeps data that was read once in this part of its space.
pub const NEW_DATA_PART: u64 = 5;

/// The share of the space that is left for data that was read again.
pub const PROTECTED_SHARE: f64 = 1.0 - 1.0 / NEW_DATA_PART as f64;

/// A node remembers one adopted object for so many bytes of its cache, up to a maximum.
pub const BYTES_PER_OBJECT: u64 = 128 * 1024;
pub const OBJECTS_MAX: u64 = 4 * 1024 * 1024;

/// For a shorter read of an adopted object, the revalidation would cost as much as the read itself.
pub const READ_BYTES_MIN: u64 = 1024;
