//! Whether a shard retains deleted blobs for backups.

use crate::response::Response;
use crate::state::context::Context;
use crate::state::key::{self, Prefix};
use crate::tables::Reader;
use crate::time::TimeMs;

/// The due time of garbage that no backup needs: any retention has passed since then.
pub(crate) const EXPIRED: TimeMs = TimeMs(0);

pub(crate) fn is_tracked(reader: &dyn Reader) -> bool {
    reader.get(&key::all(Prefix::RetentionTracked)).is_some()
}

pub(crate) fn track(context: &mut Context<'_>) -> Response {
    context.tables.put(key::all(Prefix::RetentionTracked), Vec::new());
    Response::Done
}

/// The deletion time for bytes that no client could ever read.
pub(crate) fn due_time_of_unused(context: &Context<'_>, untracked: TimeMs) -> TimeMs {
    if is_tracked(context.tables) { EXPIRED } else { untracked }
}
