//! Rows of restores from archives.

use crate::object::Version;
use crate::object::archived::Restore;
use crate::state::context::Context;
use crate::state::key;

/// Deletes the rows of a version's restore: the version is deleted, has left the archive, or is
/// asked for again.
pub(crate) fn forget(context: &mut Context<'_>, version: &Version) {
    let restore = version.archived.as_ref().and_then(|archived| archived.restore);
    let Some(Restore { number, readable_until, .. }) = restore else { return };
    context.tables.delete(&key::restore(number));
    if let Some(until) = readable_until {
        context.tables.delete(&key::restored(until, number));
    }
}
