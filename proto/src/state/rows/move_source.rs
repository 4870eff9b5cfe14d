//! Rows that link a moved blob to its old copy, which is called its move source.

use crate::object::Location;
use crate::response::Response;
use crate::row::move_source::MoveSource;
use crate::state::context::Context;
use crate::state::key::{self, Prefix};
use crate::state::rows;
use crate::tables::{Reader, Tables};

pub fn is_tracked(reader: &dyn Reader) -> bool {
    reader.get(&key::all(Prefix::MoveSourcesTracked)).is_some()
}

pub(crate) fn track(context: &mut Context<'_>) -> Response {
    context.tables.put(key::all(Prefix::MoveSourcesTracked), Vec::new());
    Response::Done
}

/// Forgets the sources in a stored blob that no longer exists.
pub(crate) fn forget(tables: &mut dyn Tables, stored: Location) {
    if !is_tracked(tables) {
        return;
    }

    for source in rows::all::<MoveSource>(tables, &key::move_sources_in(stored)) {
        remove(tables, &source);
    }
}

pub(crate) fn remove(tables: &mut dyn Tables, source: &MoveSource) {
    tables.delete(&key::move_source(source.location));
    tables.delete(&key::move_source_by_blob(source));
}
