//! Typed access to rows. A row that cannot be decoded means damaged storage. The process must stop then, since guessing
//! would make this replica differ from its peers.
//!
//! The submodules have the lookups and the bookkeeping that several commands share. They apply no command.

pub(crate) mod access_key;
pub mod bucket;
pub mod link;
pub(crate) mod mirror;
pub mod move_source;
pub(crate) mod pack;
pub mod pending_write_back;
pub(crate) mod restore;
pub(crate) mod retention;
pub mod role;
pub(crate) mod site;
pub mod switchover;
pub mod unsent;
pub mod user;
pub mod user_rules;

use std::ops::Bound;

use bytes::Bytes;

use crate::id::BackendId;
use crate::row::ShardBackend;
use crate::state::key::{self, Prefix};
use crate::stored::Stored;
use crate::tables::{Reader, TableRows, Tables, prefix_end, scan};

/// Reads a row; none when it is absent.
pub fn get<T: Stored>(reader: &(impl Reader + ?Sized), key: &[u8]) -> Option<T> {
    reader.get(key).map(|value| decode(key, &value))
}

/// Writes a row.
pub fn put<T: Stored>(tables: &mut dyn Tables, key: Vec<u8>, value: &T) {
    tables.put(key, value.encode());
}

/// Every row whose key begins with `prefix`, in key order.
pub fn all<T: Stored>(reader: &dyn Reader, prefix: &[u8]) -> Vec<T> {
    scan(reader, prefix).map(|(row_key, value)| decode(&row_key, &value)).collect()
}

/// Changes a row, if there is one.
pub(crate) fn update<T: Stored>(
    tables: &mut dyn Tables,
    key: Vec<u8>,
    change: impl FnOnce(&mut T),
) {
    if let Some(mut row) = get(tables, &key) {
        change(&mut row);
        put(tables, key, &row);
    }
}

/// Decodes the value of the row `key`.
pub fn decode<T: Stored>(key: &[u8], value: &Bytes) -> T {
    match T::decode(value) {
        Ok(row) => row,
        Err(error) => damaged(key, error),
    }
}

/// Panics, since the row `key` is damaged.
pub fn damaged(key: &[u8], why: impl std::fmt::Display) -> ! {
    panic!(
        "row {} is damaged: {why}; restore this node from a peer or a snapshot",
        hex::encode(key)
    )
}

/// The rows with a prefix that come after the row `after`, or all of them.
pub(crate) fn after_row<'a>(
    reader: &'a dyn Reader,
    prefix: &[u8],
    after: Option<Vec<u8>>,
) -> TableRows<'a> {
    let end = prefix_end(prefix).unwrap_or_default();
    let from = after.as_deref().map_or(Bound::Included(prefix), Bound::Excluded);
    reader.range(from, Bound::Excluded(&end))
}

/// Every backend as a shard knows it.
pub fn shard_backends(reader: &dyn Reader) -> Vec<(BackendId, ShardBackend)> {
    scan(reader, &key::all(Prefix::ShardBackend))
        .filter_map(|(row_key, value)| {
            let id: [u8; 4] = row_key.get(1..)?.try_into().ok()?;
            Some((BackendId(u32::from_be_bytes(id)), decode(&row_key, &value)))
        })
        .collect()
}
