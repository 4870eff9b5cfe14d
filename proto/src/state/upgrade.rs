//! Determines when a shard may write the rows and fields of command level 22 during a rolling upgrade.

use crate::state::rows;
use crate::tables::Reader;

/// Whether every replica of this shard is at level 22. `TrackMoveSources` has that level and is
/// committed once in each shard, so all replicas change their behaviour at the same log entry.
pub fn is_complete(reader: &dyn Reader) -> bool {
    rows::move_source::is_tracked(reader)
}
