//! Models the read cache of one node, with the same library and eviction policy. It holds whole objects instead of
//! their pieces. Logs have no offsets, so a range is a hit only after the whole object was read.

use quick_cache::unsync::{self, DefaultLifecycle};
use quick_cache::{OptionsBuilder, Weighter};
use vaultaire_proto::cache_limits::{
    BYTES_PER_OBJECT, NEW_DATA_PART, OBJECTS_MAX, PROTECTED_SHARE, READ_BYTES_MIN,
};
use vaultaire_proto::prices::calendar::DAY_S;
use xxhash_rust::xxh3::Xxh3DefaultBuilder;

use crate::hosting::cache::{EXPIRY_DAYS, VersionRead};

#[derive(Debug)]
pub struct NodeCache {
    /// The hash has no random seed, so that the same log always has the same result.
    entries: unsync::Cache<u64, Entry, ByWeight, Xxh3DefaultBuilder>,
    /// The day on which idle entries were last removed.
    expired_day: u64,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    read_s: u64,
    bytes: u64,
    is_complete: bool,
}

#[derive(Clone, Copy)]
struct ByWeight {
    bytes_min: u64,
}

impl Weighter<u64, Entry> for ByWeight {
    fn weight(&self, _version: &u64, entry: &Entry) -> u64 {
        entry.bytes.max(self.bytes_min)
    }
}

impl NodeCache {
    pub fn new(capacity_bytes: u64) -> Self {
        let options = OptionsBuilder::new()
            .weight_capacity(capacity_bytes)
            .hot_allocation(PROTECTED_SHARE)
            .build()
            .expect("the capacity is set");

        // The bytes of an object that the node does not remember are of no use.
        let weights = ByWeight { bytes_min: BYTES_PER_OBJECT.max(capacity_bytes / OBJECTS_MAX) };
        let lifecycle = DefaultLifecycle::default();
        let entries = unsync::Cache::with_options(options, weights, Xxh3DefaultBuilder, lifecycle);
        Self { entries, expired_day: 0 }
    }

    /// Returns the bytes that come from the provider. Reads must arrive in time order.
    pub fn serve(&mut self, read: VersionRead) -> u64 {
        if read.size_bytes < READ_BYTES_MIN {
            return read.sent_bytes;
        }

        self.expire(read.at_s);

        let is_whole = read.sent_bytes >= read.size_bytes;
        let cached = self.entries.peek(&read.version);

        if cached.is_some_and(|entry| entry.is_complete && entry.is_fresh(read.at_s)) {
            // A range keeps only its own pieces from expiring or being evicted.
            if is_whole && let Some(mut entry) = self.entries.get_mut(&read.version) {
                entry.read_s = read.at_s;
            }
            return 0;
        }

        // Other ranges are other pieces, so reading them protects nothing that is already cached.
        let earlier = self.entries.remove(&read.version).map(|(_, entry)| entry);
        let earlier = earlier.filter(|entry| entry.is_fresh(read.at_s));
        let earlier_bytes = earlier.map_or(0, |entry| entry.bytes);
        let bytes = earlier_bytes.saturating_add(read.sent_bytes).min(read.size_bytes);

        // A larger object evicts its own first pieces, and all other new data.
        let bytes_max = self.entries.capacity() / NEW_DATA_PART;
        let is_complete = is_whole && read.size_bytes <= bytes_max;

        let entry = Entry { read_s: read.at_s, bytes: bytes.min(bytes_max), is_complete };
        self.entries.insert(read.version, entry);
        if is_complete { read.size_bytes } else { read.sent_bytes }
    }

    /// Frees the space of idle entries, once a day.
    fn expire(&mut self, now_s: u64) {
        if now_s / DAY_S > self.expired_day {
            self.expired_day = now_s / DAY_S;
            self.entries.retain(|_, entry| entry.is_fresh(now_s));
        }
    }
}

impl Entry {
    fn is_fresh(&self, now_s: u64) -> bool {
        now_s <= self.read_s + EXPIRY_DAYS * DAY_S
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// Each read is a day, a version of 100 MiB and the MiB sent. Returns the MiB that each one misses.
    fn misses(capacity_mib: u64, reads: &[(u64, u64, u64)]) -> Vec<u64> {
        let mut cache = NodeCache::new(capacity_mib * MIB);

        let served = reads.iter().map(|&(day, version, sent_mib)| {
            let size_bytes = 100 * MIB;
            let sent_bytes = sent_mib * MIB;
            cache.serve(VersionRead { at_s: day * DAY_S, version, size_bytes, sent_bytes }) / MIB
        });
        served.collect()
    }

    #[test]
    fn a_full_cache_keeps_new_data_in_a_fifth_of_its_space() {
        let second_read_after = |others: u64| {
            let versions = (0..=1_000 + others).chain([1_000]);
            let reads: Vec<_> = versions.map(|version| (0, version, 100)).collect();
            misses(10_000, &reads).pop()
        };

        assert_eq!(second_read_after(15), Some(0));
        assert_eq!(second_read_after(25), Some(100));
    }

    #[test]
    fn a_scan_does_not_evict_a_popular_object() {
        let versions = [0, 0].into_iter().chain(1..1_000).chain([0]);
        let reads: Vec<_> = versions.map(|version| (0, version, 100)).collect();
        assert_eq!(misses(1_000, &reads).pop(), Some(0));
    }

    #[test]
    fn an_object_that_is_large_for_a_node_is_never_a_hit() {
        assert_eq!(misses(499, &[(0, 1, 300), (0, 1, 100)]), [300, 100]);
    }

    #[test]
    fn a_range_is_a_hit_only_after_a_whole_read() {
        let reads = [(0, 1, 60), (0, 1, 60), (0, 1, 500), (0, 1, 60)];
        assert_eq!(misses(500, &reads), [60, 60, 100, 0]);
    }

    #[test]
    fn a_range_does_not_keep_the_whole_object() {
        assert_eq!(misses(500, &[(0, 1, 100), (20, 1, 1), (35, 1, 100)]), [100, 0, 100]);
    }

    #[test]
    fn an_idle_object_expires() {
        let reads = [0, EXPIRY_DAYS, 2 * EXPIRY_DAYS + 1].map(|day| (day, 1, 100));
        assert_eq!(misses(500, &reads), [100, 0, 100]);
    }
}
