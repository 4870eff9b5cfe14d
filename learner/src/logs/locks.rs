//! Sums the bytes that Object Lock protects, by the day on which their locks end. A provider bills them until then, even
//! if they have been copied elsewhere.

use std::collections::BTreeMap;

use vaultaire_proto::prices::calendar::DAY_S;

/// The versions of further buckets count for a bucket without a name.
const BUCKETS_MAX: usize = 100_000;

/// Beyond this many sums in a bucket, further versions count as locked for ever, in the default class.
const SUMS_MAX: usize = 1 << 16;

#[derive(Clone, Copy, Debug)]
pub struct LockedVersion<'a> {
    pub bucket: &'a str,
    pub class: &'a str,
    pub size_bytes: u64,
    pub until_s: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LockedBytes {
    buckets: BTreeMap<String, BucketLocks>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct BucketLocks {
    /// Only the latest inventory counts.
    listed_s: Option<u64>,
    bytes: BTreeMap<LockGroup, u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct LockGroup {
    class: String,
    last_day: u64,
}

impl LockedBytes {
    /// `listed_s` is the date of the inventory.
    pub fn add(&mut self, version: LockedVersion<'_>, listed_s: Option<u64>) {
        let bucket = if self.buckets.len() < BUCKETS_MAX { version.bucket } else { "" };
        let locks = self.buckets.entry(bucket.to_owned()).or_default();
        if listed_s < locks.listed_s {
            return;
        }
        if listed_s > locks.listed_s {
            *locks = BucketLocks { listed_s, bytes: BTreeMap::new() };
        }

        let mut key =
            LockGroup { class: version.class.to_owned(), last_day: version.until_s / DAY_S };
        if locks.bytes.len() >= SUMS_MAX && !locks.bytes.contains_key(&key) {
            key = LockGroup { class: String::new(), last_day: u64::MAX / DAY_S };
        }
        let bytes = locks.bytes.entry(key).or_default();
        *bytes = bytes.saturating_add(version.size_bytes);
    }

    /// The class, the remaining days and the bytes of the locks that last beyond a time.
    pub fn after(&self, at_s: u64) -> impl Iterator<Item = (&str, u64, u64)> {
        let sums = self.buckets.values().flat_map(|locks| &locks.bytes);
        sums.map(move |(group, bytes)| {
            (group.class.as_str(), group.last_day.saturating_sub(at_s / DAY_S), *bytes)
        })
        .filter(|(_, days, _)| *days > 0)
    }
}
