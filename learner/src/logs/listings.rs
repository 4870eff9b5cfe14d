//! The rows of an inventory, whatever its format, and what takes them.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use crate::logs::inventory_stats::InventoryStats;

/// The bucket of a listing that names none, unless its reader is told one.
pub const UNNAMED_BUCKET: &str = "BUCKET";

/// How many former versions are remembered.
const SEEN_MAX: usize = 1 << 20;

/// A version of an object as an inventory lists it.
#[derive(Clone, Copy, Debug)]
pub struct Listing<'a> {
    pub bucket: &'a str,
    pub key: &'a str,
    pub size_bytes: u64,
    pub written_s: Option<u64>,
    /// The name of its storage class.
    pub class: Option<&'a str>,
    /// When it came into that class. Azure and Google tell it.
    pub moved_s: Option<u64>,
}

/// Takes the rows one by one, so that no reader has to hold them.
pub trait Listings {
    fn stats(&mut self) -> &mut InventoryStats;
    /// Comes before the rows of each file. `listed_s` is when they were listed, if that is told.
    fn begin_table(&mut self, listed_s: Option<u64>);
    fn add_current(&mut self, listing: Listing<'_>);
    fn add_former(&mut self, listing: Listing<'_>);
}

/// Finds former versions that an earlier table has listed too. Within one table, two versions may well
/// have the same size and second.
#[derive(Debug, Default)]
pub struct SeenVersions {
    /// The table in which each was first seen, by its hash.
    tables: HashMap<u64, u64>,
}

impl SeenVersions {
    pub fn is_new(&mut self, listing: Listing<'_>, table: u64) -> bool {
        let mut hasher = DefaultHasher::new();
        (listing.bucket, listing.key, listing.size_bytes, listing.written_s).hash(&mut hasher);
        let version = hasher.finish();
        if self.tables.len() < SEEN_MAX {
            self.tables.entry(version).or_insert(table);
        }
        self.tables.get(&version).is_none_or(|first| *first == table)
    }
}
