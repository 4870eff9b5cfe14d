//! Estimates how many bytes a read cache would miss, by replaying the reads of a log through caches of several sizes.

mod node;

use std::collections::HashMap;
use std::io::{self, Read};

use xxhash_rust::xxh3::xxh3_64;

use crate::bill::present::Present;
use crate::error::Error;
use crate::hosting::cache::node::NodeCache;
use crate::hosting::{Inputs, outside};
use crate::objects::history::{self, Window};
use crate::spill::sorter::{Sorted, Sorter};
use crate::spill::{Record, read_array};

/// An object leaves the cache this long after its last read.
pub const EXPIRY_DAYS: u64 = 30;

/// How many reads are sorted in memory, at 32 bytes each.
const IN_MEMORY_MAX: usize = 1 << 20;

/// The caches of all nodes, behind a load balancer that sends each object to one of them.
#[derive(Debug)]
pub struct Cache {
    pub node_bytes: u64,
    /// The bytes fetched from the provider within the billed period.
    pub missed_bytes: u128,
    node_count: u32,
    nodes: HashMap<u64, NodeCache>,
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

struct Reads {
    cacheable: Sorted<VersionRead>,
    /// What the other reads send within the billed period.
    bypassing_bytes: u128,
}

/// Reads before the window fill the caches, and are not counted.
pub fn replay(inputs: Inputs<'_>, window: Window, caches: &mut [Cache]) -> Result<(), Error> {
    let reads = reads_by_time(inputs, window)?;
    for cache in &mut *caches {
        cache.missed_bytes += reads.bypassing_bytes;
    }

    for read in reads.cacheable {
        let read = read?;

        for cache in &mut *caches {
            let missed_bytes = cache.serve(read);
            if read.at_s >= window.from_s {
                cache.missed_bytes += u128::from(missed_bytes);
            }
        }
    }
    Ok(())
}

fn reads_by_time(inputs: Inputs<'_>, window: Window) -> Result<Reads, Error> {
    let Inputs { log, book, options, .. } = inputs;
    let present = Present::new(log, book, &options.present_rules);

    // Clients inside the provider's network keep reading from the source.
    let skips_inside = outside::trusts_addresses(inputs);
    let uses_cache =
        |read: &&history::Read| !read.is_server_side && !(read.is_inside && skips_inside);

    let mut sorter = Sorter::new(IN_MEMORY_MAX);
    let mut bypassing_bytes = 0;
    let mut objects = log.accesses.whole().objects();
    let mut version = 0;

    while let Some(accesses) = objects.next_object()? {
        let object = accesses[0].object;
        let is_cacheable = log.cacheability.is_cacheable(log.names.of(object));

        let mut lives = history::lives(log, window.until_s, accesses)?;
        let courses = present.place(&log.facts(object), &mut lives, window.from_s);

        for (life, course) in lives.iter().zip(courses) {
            version += 1;

            for read in life.reads.iter().filter(uses_cache) {
                let is_archived = book.tiers[course.tier_at(read.at_s)].restore.is_some();

                if is_cacheable && !is_archived {
                    sorter.push(VersionRead {
                        at_s: read.at_s,
                        version,
                        size_bytes: life.size_bytes,
                        sent_bytes: read.bytes,
                    })?;
                } else if read.at_s >= window.from_s {
                    bypassing_bytes += u128::from(read.bytes);
                }
            }
        }
    }
    Ok(Reads { cacheable: sorter.finish()?, bypassing_bytes })
}

impl Cache {
    pub fn new(node_bytes: u64, node_count: u32) -> Self {
        Self { node_bytes, missed_bytes: 0, node_count, nodes: HashMap::new() }
    }

    /// Returns the bytes that come from the provider.
    fn serve(&mut self, read: VersionRead) -> u64 {
        let node = xxh3_64(&read.version.to_le_bytes()) % u64::from(self.node_count);
        self.nodes.entry(node).or_insert_with(|| NodeCache::new(self.node_bytes)).serve(read)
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

    #[test]
    fn a_read_survives_the_temporary_file() {
        let mut bytes = Vec::new();
        VersionRead { at_s: 1, version: 2, size_bytes: 3, sent_bytes: 4 }.write(&mut bytes);

        let read = VersionRead::read(&mut bytes.as_slice()).expect("a whole record");
        assert_eq!([read.at_s, read.version, read.size_bytes, read.sent_bytes], [1, 2, 3, 4]);
    }
}
