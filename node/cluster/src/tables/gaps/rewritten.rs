//! Speeds up range scans over rows that are rewritten often, such as a bucket's replication counters. The LSM
//! engine fjall keeps each old value until its memtable is flushed. A scan reads all of them, while a point
//! lookup finds the newest at once, so scans look these rows up. The result is the same either way.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::RwLock;

use super::{Keys, Piece, Side, after};
use crate::tables::view::Snapshot;

const ROWS_MAX: usize = 4096;

#[derive(Default)]
pub(super) struct RewrittenRows {
    /// With the time at which each was added.
    keys: RwLock<BTreeMap<Vec<u8>, Instant>>,
}

impl RewrittenRows {
    /// Reads the row again by itself, since the first read may have waited for a disk or passed deleted rows.
    pub(super) fn add_if_slow(&self, rows: &dyn Snapshot, key: &[u8], slow: Duration) {
        if self.keys.read().contains_key(key) {
            return;
        }

        let mut alone = rows.range(Bound::Included(key), Bound::Included(key));
        let began = Instant::now();
        alone.next();
        if began.elapsed() < slow {
            return;
        }

        let mut keys = self.keys.write();
        keys.insert(key.to_vec(), began);
        if keys.len() > ROWS_MAX {
            let oldest = keys.values().min().copied();
            keys.retain(|_, added| Some(*added) != oldest);
        }
    }

    /// Opens the keys at one side of a range: one rewritten row, or all up to the nearest such row.
    pub(super) fn open(&self, rows: &dyn Snapshot, range: Keys, side: Side) -> Piece {
        let keys = match (side, self.nearest(&range, side)) {
            (_, None) => range,
            (Side::Front, Some(key)) if key != range.start => range.start..key,
            (Side::Back, Some(key)) if after(&key) != range.end => after(&key)..range.end,
            (_, Some(key)) => {
                let row = rows.get(&key).map(|value| (Bytes::copy_from_slice(&key), value));
                let end = after(&key);
                return Piece { side, keys: key..end, rows: Box::new(row.into_iter()) };
            }
        };

        let rows = rows.range(Bound::Included(&keys.start), Bound::Excluded(&keys.end));
        Piece { side, keys, rows }
    }

    fn nearest(&self, range: &Keys, side: Side) -> Option<Vec<u8>> {
        let keys = self.keys.read();
        let mut within = keys.range::<Vec<u8>, _>(&range.start..&range.end);
        let nearest = if side == Side::Front { within.next() } else { within.next_back() };
        nearest.map(|(key, _)| key.clone())
    }
}
