//! A view: the metadata rows of one Raft group at one moment. Taking it costs no I/O, and later entries do not
//! change it. It hides the reserved row, which holds the applied log position.

use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use vaultaire_proto::tables::{Reader, TableRow, is_empty_range};

use super::meta::META_KEY;

/// The rows of a range, as a `Snapshot` returns them.
pub type SnapshotRows = Box<dyn DoubleEndedIterator<Item = TableRow> + Send>;

/// The rows of a range, as a `Reader` returns them.
pub type ReaderRows<'a> = Box<dyn Iterator<Item = TableRow> + 'a>;

/// The rows of one moment, including the reserved row. Later writes do not change it.
pub trait Snapshot: Send + Sync {
    fn get(&self, key: &[u8]) -> Option<Bytes>;
    /// The bounds do not cross.
    fn range(&self, from: Bound<&[u8]>, to: Bound<&[u8]>) -> SnapshotRows;
}

/// A consistent view without the reserved row.
#[derive(Clone)]
pub struct View(Arc<dyn Snapshot>);

impl View {
    pub fn new(snapshot: Arc<dyn Snapshot>) -> Self {
        Self(snapshot)
    }

    /// The reserved row, if anything was ever written.
    pub fn meta(&self) -> Option<Bytes> {
        self.0.get(META_KEY)
    }

    /// All rows but the reserved one, ascending.
    pub fn rows(&self) -> impl Iterator<Item = TableRow> + Send + 'static {
        self.0.range(Bound::Excluded(META_KEY), Bound::Unbounded)
    }

    pub fn rows_after(&self, key: &[u8]) -> impl Iterator<Item = TableRow> + Send + 'static {
        self.0.range(Bound::Excluded(key.max(META_KEY)), Bound::Unbounded)
    }

    fn iter(&self, from: Bound<&[u8]>, to: Bound<&[u8]>) -> SnapshotRows {
        let from = after_meta(from);
        if is_empty_range(from, to) { Box::new(std::iter::empty()) } else { self.0.range(from, to) }
    }
}

impl Reader for View {
    fn get(&self, key: &[u8]) -> Option<Bytes> {
        if key <= META_KEY { None } else { self.0.get(key) }
    }

    fn range(&self, from: Bound<&[u8]>, to: Bound<&[u8]>) -> ReaderRows<'_> {
        self.iter(from, to)
    }

    fn range_reverse(&self, from: Bound<&[u8]>, to: Bound<&[u8]>) -> ReaderRows<'_> {
        Box::new(self.iter(from, to).rev())
    }
}

/// Makes a range begin after the reserved row.
fn after_meta(from: Bound<&[u8]>) -> Bound<&[u8]> {
    match from {
        Bound::Included(key) if key > META_KEY => from,
        Bound::Excluded(key) if key >= META_KEY => from,
        Bound::Included(_) | Bound::Excluded(_) | Bound::Unbounded => Bound::Excluded(META_KEY),
    }
}
