//! A cursor that reads the rows of a listing in order, and skips those that it does not show. A seek costs as much as
//! ten rows in fresh tables and as fifty after a large deletion, so the cursor steps to nearby rows instead.

use std::iter::Peekable;
use std::ops::Bound;

use crate::tables::{Reader, TableRow, TableRows, prefix_end};

/// How many rows are stepped over before a seek.
const STEPS_MAX: usize = 4;

pub struct Cursor<'a> {
    reader: &'a dyn Reader,
    /// No row before this is wanted any more.
    from: Vec<u8>,
    end: Vec<u8>,
    rows: Peekable<TableRows<'a>>,
}

impl<'a> Cursor<'a> {
    /// The rows from one key on, and before another.
    pub fn new(reader: &'a dyn Reader, from: Vec<u8>, end: Vec<u8>) -> Self {
        let rows = reader.range(Bound::Included(&from), Bound::Excluded(&end)).peekable();
        Self { reader, from, end, rows }
    }

    pub fn end(&self) -> &[u8] {
        &self.end
    }

    pub fn peek(&mut self) -> Option<&TableRow> {
        self.rows.peek()
    }

    /// The next row, if its key has this prefix.
    pub fn next_with(&mut self, prefix: &[u8]) -> Option<TableRow> {
        self.rows.next_if(|(key, _)| key.starts_with(prefix))
    }

    /// Leaves out all rows before a key.
    pub fn skip_to(&mut self, from: Vec<u8>) {
        let mut skipped = std::iter::from_fn(|| self.rows.next_if(|(key, _)| *key < from));
        match skipped.nth(STEPS_MAX) {
            Some(_) => *self = Self::new(self.reader, from, std::mem::take(&mut self.end)),
            None => self.from = from,
        }
    }

    /// Extends the range, after all rows before the former end were read.
    pub fn extend_to(&mut self, end: Vec<u8>) {
        let from = std::mem::take(&mut self.from).max(std::mem::take(&mut self.end));
        *self = Self::new(self.reader, from, end);
    }
}

impl Iterator for Cursor<'_> {
    type Item = TableRow;

    fn next(&mut self) -> Option<TableRow> {
        self.rows.next()
    }
}

/// The smallest key after another.
pub fn after(mut key: Vec<u8>) -> Vec<u8> {
    key.push(0);
    key
}

/// The smallest key after all keys with this prefix. The first byte of a row key is never 0xff.
pub fn past(prefix: &[u8]) -> Vec<u8> {
    prefix_end(prefix).unwrap_or_default()
}
