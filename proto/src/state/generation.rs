//! Gives each generation of the catalog a separate range of IDs, so that a recovery never reuses a lost one.

/// More changes than a bucket or backend sees while one node is cut off from the others.
pub(crate) const CHANGES: u64 = 1 << 32;

/// The number before the first ID of a generation, if each generation has `room` IDs.
pub(crate) fn first(generation: u32, room: u64) -> u64 {
    u64::from(generation.saturating_sub(1)).saturating_mul(room)
}
