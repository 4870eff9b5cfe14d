//! Records the copies that are corrupt or missing, and that repair could not replace. The rows keep a known loss
//! visible in the cluster's health across restarts and elections.
//!
//! Releasing a copy leaves its row here, so that this table does not slow down deletions. Repair removes the row.

use std::ops::Bound;

use crate::object::Location;
use crate::response::Response;
use crate::state::context::Context;
use crate::state::key;
use crate::tables::Reader;

pub(super) fn note(context: &mut Context<'_>, copies: &[Location], is_damaged: bool) -> Response {
    for row_key in copies.iter().copied().map(key::damaged_copy) {
        if is_damaged {
            context.tables.put(row_key, Vec::new());
        } else {
            context.tables.delete(&row_key);
        }
    }
    Response::Done
}

/// For a new copy with the same corrupt bytes as the former one.
pub(super) fn carry(context: &mut Context<'_>, former: Location, new: Location) {
    if context.tables.get(&key::damaged_copy(former)).is_some() {
        note(context, &[new], true);
    }
}

pub(super) fn page(reader: &dyn Reader, from: Location, limit: usize) -> Vec<Location> {
    let rows = reader.range(Bound::Included(&key::damaged_copy(from)), Bound::Unbounded);
    rows.map_while(|(row_key, _)| key::split_damaged_copy(&row_key)).take(limit).collect()
}
