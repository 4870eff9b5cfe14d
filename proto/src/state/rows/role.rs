//! Reads the rows of roles.

use crate::row::role::Role;
use crate::state::key::{self, Prefix};
use crate::state::rows;
use crate::tables::Reader;

/// All roles, or the one of a name.
pub fn named(reader: &dyn Reader, name: Option<&str>) -> Vec<Role> {
    match name {
        Some(name) => rows::get(reader, &key::role(name)).into_iter().collect(),
        None => rows::all(reader, &key::all(Prefix::Role)),
    }
}
