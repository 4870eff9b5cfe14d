//! The metered quantities of backends (requests, transfers and stored bytes), in the form in which nodes store them.
//! Times are in seconds since 1970, and days are counted from 1970.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use vaultaire_proto::prices::Tier;
use vaultaire_proto::prices::calendar::DAY_S;

/// Replaces a bucket's ID for usage that belongs to no known bucket.
pub const SHARED: u64 = u64::MAX;

/// By the name of a tier, and then by the ID of a bucket.
pub type ByBucket<T> = BTreeMap<String, BTreeMap<u64, T>>;

/// Requests, transfers and deletions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Usage {
    pub puts: u64,
    pub copies: u64,
    pub parts: u64,
    pub gets: u64,
    pub lists: u64,
    /// Read requests that concern no blob, and so have no storage class.
    pub bucket_gets: u64,
    pub read_bytes: u64,
    /// Of responses other than blobs. They pay egress, but no retrieval.
    pub other_bytes: u64,
    /// By the name of the speed.
    pub restores: BTreeMap<String, Restores>,
    pub restored_byte_seconds: u128,
    /// What remained of the minimum storage duration of deleted blobs.
    pub early_byte_seconds: u128,
    /// Deletions and restores whose price is unknown.
    pub unpriced_events: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Restores {
    pub requests: u64,
    pub size_bytes: u64,
}

/// The content of a backend at one time, or its sum over some seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Stored {
    /// A pack counts as one.
    pub blobs: u128,
    /// Including garbage and the deleted members of packs.
    pub stored_bytes: u128,
    /// The same with the minimum size and the overhead of each blob.
    pub billed_bytes: u128,
    /// Of versions and parts that still exist.
    pub live_bytes: u128,
    /// The bytes that the hot tier would hold without tiering, with the bucket's number of copies there. A blob counts
    /// only if all of its copies are in this tier.
    pub displaced_bytes: u128,
}

/// The scans of one day. Each result holds until the next one, also across days without a record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StoredDay {
    pub first_scan_s: u64,
    pub last_scan_s: u64,
    /// The results of the first and the last scan.
    pub first: ByBucket<Stored>,
    pub latest: ByBucket<Stored>,
    /// The sum over the seconds between the two scans.
    pub sums: ByBucket<Stored>,
}

/// All that is needed to price some days.
#[derive(Clone, Debug, Default)]
pub struct Records {
    /// The day on which metering began. None: it has not.
    pub first_day: Option<u64>,
    /// By day, for all nodes together.
    pub usage: BTreeMap<u64, ByBucket<Usage>>,
    /// By day. It includes the last record before the days in question, and the first one after them.
    pub stored: BTreeMap<u64, StoredDay>,
    /// The days of which a record is lost or unreadable.
    pub damaged_days: BTreeSet<u64>,
}

/// The size for which a storage class charges a blob.
pub fn billed_bytes(class: &Tier, size_bytes: u64) -> u64 {
    size_bytes.max(class.billed_bytes_min).saturating_add(class.overhead_bytes)
}

pub fn add_usage(sum: &mut ByBucket<Usage>, more: &ByBucket<Usage>) {
    for (tier, buckets) in more {
        let sum = sum.entry(tier.clone()).or_default();
        for (bucket, usage) in buckets {
            sum.entry(*bucket).or_default().add(usage);
        }
    }
}

impl Usage {
    pub fn add(&mut self, other: &Self) {
        self.puts += other.puts;
        self.copies += other.copies;
        self.parts += other.parts;
        self.gets += other.gets;
        self.lists += other.lists;
        self.bucket_gets += other.bucket_gets;
        self.read_bytes += other.read_bytes;
        self.other_bytes += other.other_bytes;
        self.restored_byte_seconds += other.restored_byte_seconds;
        self.early_byte_seconds += other.early_byte_seconds;
        self.unpriced_events += other.unpriced_events;

        for (speed, restores) in &other.restores {
            let sum = self.restores.entry(speed.clone()).or_default();
            sum.requests += restores.requests;
            sum.size_bytes += restores.size_bytes;
        }
    }

    /// All requests that have a price.
    pub fn requests(&self) -> u64 {
        let restores: u64 = self.restores.values().map(|restores| restores.requests).sum();
        self.puts + self.copies + self.parts + self.gets + self.lists + self.bucket_gets + restores
    }
}

impl Stored {
    pub fn add_times(&mut self, other: &Self, times: u64) {
        let times = u128::from(times);
        self.blobs += other.blobs * times;
        self.stored_bytes += other.stored_bytes * times;
        self.billed_bytes += other.billed_bytes * times;
        self.live_bytes += other.live_bytes * times;
        self.displaced_bytes += other.displaced_bytes * times;
    }
}

impl StoredDay {
    pub fn begin(at_s: u64, latest: ByBucket<Stored>) -> Self {
        let first = latest.clone();
        Self { first_scan_s: at_s, last_scan_s: at_s, first, latest, sums: ByBucket::new() }
    }

    /// Adds a later scan of the same day.
    pub fn add_scan(&mut self, at_s: u64, latest: ByBucket<Stored>) {
        add_stored(&mut self.sums, &self.latest, at_s.saturating_sub(self.last_scan_s));
        self.last_scan_s = self.last_scan_s.max(at_s);
        self.latest = latest;
    }
}

impl Records {
    /// Whether a scan before a day gives the stored bytes from its beginning on.
    pub fn is_scanned(&self, day: u64) -> bool {
        self.first_day.is_some_and(|first_day| day > first_day) && !self.damaged_days.contains(&day)
    }

    /// The same, and the day has a scan of its own. Scans around a gap may agree although the bytes have
    /// changed within it, as they do after a restore from a backup.
    pub fn is_confirmed(&self, day: u64) -> bool {
        self.is_scanned(day) && self.stored.contains_key(&day)
    }

    /// What was stored, summed over the seconds of a day that lie before `until_s`.
    pub fn stored_during(&self, day: u64, until_s: u64) -> ByBucket<Stored> {
        let end_s = until_s.min((day + 1) * DAY_S);
        let own = self.stored.get(&day);
        let mut sums = ByBucket::new();

        if let Some((_, before)) = self.stored.range(..day).next_back() {
            let replaced_s = own.map_or(end_s, |own| own.first_scan_s.min(end_s));
            let mut held = before.latest.clone();

            // Scans may have failed for days. It is unknown when bytes left a tier meanwhile.
            if let Some((_, next)) = self.stored.range(day..).next() {
                limit_displaced(&mut held, &next.first);
            }
            add_stored(&mut sums, &held, replaced_s.saturating_sub(day * DAY_S));
        }
        if let Some(own) = own {
            add_stored(&mut sums, &own.sums, 1);
            add_stored(&mut sums, &own.latest, end_s.saturating_sub(own.last_scan_s));
        }
        sums
    }
}

fn limit_displaced(stored: &mut ByBucket<Stored>, limits: &ByBucket<Stored>) {
    for (tier, buckets) in stored {
        for (bucket, stored) in buckets {
            let limit = limits.get(tier).and_then(|buckets| buckets.get(bucket));
            let limit_bytes = limit.map_or(0, |limit| limit.displaced_bytes);
            stored.displaced_bytes = stored.displaced_bytes.min(limit_bytes);
        }
    }
}

fn add_stored(sum: &mut ByBucket<Stored>, more: &ByBucket<Stored>, times: u64) {
    for (tier, buckets) in more {
        let sum = sum.entry(tier.clone()).or_default();
        for (bucket, stored) in buckets {
            sum.entry(*bucket).or_default().add_times(stored, times);
        }
    }
}
