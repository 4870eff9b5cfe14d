//! The rows of an inventory, whatever its format, and what takes them.

use crate::error::Error;
use crate::logs::inventory_stats::InventoryStats;

/// The bucket of a listing that names none, unless its reader is told one.
pub const UNNAMED_BUCKET: &str = "BUCKET";

/// Ten times what an account of Amazon may have unless it asks for more.
pub const BUCKETS_MAX: usize = 100_000;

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
    fn add_noncurrent(&mut self, listing: Listing<'_>);
    /// Fails if there was no room for a row. Readers ask after each, as the rest would be read in vain.
    fn check_room(&mut self) -> Result<(), Error>;
}
