//! What the log and the inventories show about the versions of a whole bucket.

use std::collections::BTreeSet;

use crate::logs::TIME_MAX_S;
use crate::logs::listings::{Listing, VersionFields};
use crate::logs::versions::LAG_S;

#[derive(Clone, Debug, Default)]
pub struct BucketVersions {
    /// Whether an input has a version ID, a noncurrent version or a delete marker.
    pub is_versioned: bool,
    /// Whether the log names a version in a deletion or a transition.
    pub has_actions: bool,
    /// Whether the log records the expirations of noncurrent versions.
    pub logs_expirations: bool,
    /// When the inventories with all versions were made.
    pub inventories_s: BTreeSet<u64>,
    /// Whether an inventory with all versions has no date.
    pub(super) has_undated_inventory: bool,
    /// When the newest version in tables without a date was written. They were not made before that.
    pub(super) newest_undated_s: Option<u64>,
    listed_bytes: u128,
    retained_bytes: u128,
    retained_byte_seconds: u128,
}

impl BucketVersions {
    /// Whether an inventory with all versions would have listed a version if it had still existed: the time of the
    /// first such inventory after `since_s`.
    pub fn inventory_after(&self, written_s: u64, since_s: u64) -> Option<u64> {
        let from_s = since_s.saturating_add(1).max(written_s + LAG_S);
        self.inventories_s.range(from_s..).next().copied()
    }

    /// The usual time from an upload to the end of its retention. None: most listed bytes have no retention.
    pub fn retention_s(&self) -> Option<u64> {
        let is_usual = self.retained_bytes * 2 > self.listed_bytes;
        is_usual.then(|| (self.retained_byte_seconds / self.retained_bytes) as u64)
    }

    pub(super) fn count_retention(&mut self, listing: Listing<'_>, fields: VersionFields) {
        let bytes = u128::from(listing.size_bytes);
        self.listed_bytes += bytes;

        // A legal hold says nothing about other versions.
        let until_s = fields.locked_until_s.filter(|until_s| *until_s < TIME_MAX_S);
        if let Some((until_s, written_s)) = until_s.zip(listing.written_s) {
            let byte_seconds = bytes * u128::from(until_s.saturating_sub(written_s));
            self.retained_bytes += bytes;
            self.retained_byte_seconds = self.retained_byte_seconds.saturating_add(byte_seconds);
        }
    }
}
