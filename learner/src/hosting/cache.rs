//! Estimates how many bytes a read cache would miss, by replaying the reads of a log through caches of several sizes.
//!
//! The model is one least-recently-used cache of whole objects, as if a load balancer sent each key to
//! one node. Logs have no offsets, so a range is a hit only after the whole object was read.

use std::collections::{BTreeMap, HashMap};
use std::io::{self, Read};

use vaultaire_proto::prices::calendar::DAY_S;

use crate::error::Error;
use crate::logs::Log;
use crate::objects::history::{self, Window};
use crate::spill::sorter::{Sorted, Sorter};
use crate::spill::{Record, read_array};

/// An object leaves the cache this long after its last read.
pub const EXPIRY_DAYS: u64 = 30;

/// A node keeps this part of its cache for data that was read once. A larger object may be evicted
/// before its second read.
const NEW_DATA_PART: u64 = 5;

/// How many reads are sorted in memory, at 32 bytes each.
const IN_MEMORY_MAX: usize = 1 << 20;

#[derive(Debug)]
pub struct Cache {
    pub node_bytes: u64,
    /// The bytes fetched from the provider within the billed period.
    pub missed_bytes: u128,
    free_bytes: u64,
    entries: HashMap<u64, Entry>,
    /// The cached versions, by the position of their last read in the log.
    by_position: BTreeMap<u64, u64>,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    position: u64,
    read_s: u64,
    bytes: u64,
    is_complete: bool,
}

#[derive(Clone, Copy, Debug)]
struct VersionRead {
    at_s: u64,
    /// A number that is unique to the object version.
    version: u64,
    size_bytes: u64,
    /// More than the size if one line of the log stands for several reads.
    sent_bytes: u64,
}

/// Reads before the window fill the caches, and are not counted.
pub fn replay(log: &Log, window: Window, caches: &mut [Cache]) -> Result<(), Error> {
    for (position, read) in (0_u64..).zip(reads_by_time(log, window)?) {
        let read = read?;

        for cache in &mut *caches {
            let missed_bytes = cache.serve(position, read);
            if read.at_s >= window.from_s {
                cache.missed_bytes += u128::from(missed_bytes);
            }
        }
    }
    Ok(())
}

fn reads_by_time(log: &Log, window: Window) -> Result<Sorted<VersionRead>, Error> {
    let mut sorter = Sorter::new(IN_MEMORY_MAX);
    let mut objects = log.accesses.whole().objects();
    let mut version = 0;

    while let Some(accesses) = objects.next_object()? {
        for life in history::lives(log, window.until_s, accesses)? {
            version += 1;
            for read in &life.reads {
                sorter.push(VersionRead {
                    at_s: read.at_s,
                    version,
                    size_bytes: life.size_bytes,
                    sent_bytes: read.bytes,
                })?;
            }
        }
    }
    sorter.finish()
}

impl Cache {
    pub fn new(node_bytes: u64, nodes: u32) -> Self {
        Self {
            node_bytes,
            missed_bytes: 0,
            free_bytes: node_bytes.saturating_mul(u64::from(nodes)),
            entries: HashMap::new(),
            by_position: BTreeMap::new(),
        }
    }

    /// Returns the bytes that come from the provider.
    fn serve(&mut self, position: u64, read: VersionRead) -> u64 {
        if read.size_bytes > self.node_bytes / NEW_DATA_PART {
            return read.sent_bytes;
        }

        let is_fresh = |entry: &Entry| read.at_s <= entry.read_s + EXPIRY_DAYS * DAY_S;
        let cached = self.remove(read.version).filter(is_fresh);
        let was_complete = cached.is_some_and(|entry| entry.is_complete);
        let missed_bytes = if was_complete { 0 } else { read.sent_bytes.min(read.size_bytes) };

        let cached_bytes = cached.map_or(0, |entry| entry.bytes);
        let entry = Entry {
            position,
            read_s: read.at_s,
            bytes: (cached_bytes + missed_bytes).min(read.size_bytes),
            is_complete: was_complete || read.sent_bytes >= read.size_bytes,
        };
        self.insert(read.version, entry);
        missed_bytes
    }

    fn insert(&mut self, version: u64, entry: Entry) {
        while self.free_bytes < entry.bytes {
            let Some((_, oldest)) = self.by_position.pop_first() else { return };
            self.remove(oldest);
        }

        self.free_bytes -= entry.bytes;
        self.by_position.insert(entry.position, version);
        self.entries.insert(version, entry);
    }

    fn remove(&mut self, version: u64) -> Option<Entry> {
        let entry = self.entries.remove(&version)?;
        self.by_position.remove(&entry.position);
        self.free_bytes += entry.bytes;
        Some(entry)
    }
}

impl Record for VersionRead {
    type Key = u64;

    fn key(&self) -> Self::Key {
        self.at_s
    }

    fn write(&self, out: &mut Vec<u8>) {
        for number in [self.at_s, self.version, self.size_bytes, self.sent_bytes] {
            out.extend(number.to_le_bytes());
        }
    }

    fn read(from: &mut impl Read) -> io::Result<Self> {
        let mut number = || read_array(from).map(u64::from_le_bytes);
        Ok(Self {
            at_s: number()?,
            version: number()?,
            size_bytes: number()?,
            sent_bytes: number()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each read is a day, a version of 100 bytes and the bytes sent. Returns what each one misses.
    fn misses(mut cache: Cache, reads: &[(u64, u64, u64)]) -> Vec<u64> {
        let served = (0_u64..).zip(reads).map(|(position, &(day, version, sent_bytes))| {
            let read = VersionRead { at_s: day * DAY_S, version, size_bytes: 100, sent_bytes };
            cache.serve(position, read)
        });
        served.collect()
    }

    #[test]
    fn the_least_recently_read_object_is_evicted() {
        let reads = [1, 2, 3, 4, 5, 1, 6, 1, 2].map(|version| (0, version, 100));
        assert_eq!(misses(Cache::new(500, 1), &reads), [100, 100, 100, 100, 100, 0, 100, 0, 100]);
    }

    #[test]
    fn an_object_that_is_large_for_a_node_is_never_cached() {
        assert_eq!(misses(Cache::new(499, 3), &[(0, 1, 300), (0, 1, 100)]), [300, 100]);
    }

    #[test]
    fn a_range_is_a_hit_only_after_a_whole_read() {
        let reads = [(0, 1, 60), (0, 1, 60), (0, 1, 500), (0, 1, 60)];
        assert_eq!(misses(Cache::new(500, 1), &reads), [60, 60, 100, 0]);
    }

    #[test]
    fn an_idle_object_expires() {
        let reads = [0, EXPIRY_DAYS, 2 * EXPIRY_DAYS + 1].map(|day| (day, 1, 100));
        assert_eq!(misses(Cache::new(500, 1), &reads), [100, 0, 100]);
    }

    #[test]
    fn a_read_survives_the_temporary_file() {
        let mut bytes = Vec::new();
        VersionRead { at_s: 1, version: 2, size_bytes: 3, sent_bytes: 4 }.write(&mut bytes);

        let read = VersionRead::read(&mut bytes.as_slice()).expect("a whole record");
        assert_eq!([read.at_s, read.version, read.size_bytes, read.sent_bytes], [1, 2, 3, 4]);
    }
}
