//! The rows of one shard in memory.

use std::ops::Bound;

use bytes::Bytes;
use vaultaire_proto::state::key::Prefix;
use vaultaire_proto::tables::{MemTables, Reader, TableRows, Tables};

/// Keeps no responses to requests, as if the objects were older than the 48 hours of those rows.
#[derive(Debug, Default)]
pub struct Rows(pub MemTables);

impl Reader for Rows {
    fn get(&self, key: &[u8]) -> Option<Bytes> {
        self.0.get(key)
    }

    fn range(&self, from: Bound<&[u8]>, to: Bound<&[u8]>) -> TableRows<'_> {
        self.0.range(from, to)
    }

    fn range_reverse(&self, from: Bound<&[u8]>, to: Bound<&[u8]>) -> TableRows<'_> {
        self.0.range_reverse(from, to)
    }
}

impl Tables for Rows {
    fn put(&mut self, key: Vec<u8>, value: Vec<u8>) {
        let skipped = [Prefix::Answered as u8, Prefix::Expiry as u8];
        if !key.first().is_some_and(|prefix| skipped.contains(prefix)) {
            self.0.put(key, value);
        }
    }

    fn delete(&mut self, key: &[u8]) {
        self.0.delete(key);
    }
}
