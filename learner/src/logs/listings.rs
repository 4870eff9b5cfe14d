//! The format-independent row of an inventory, and the trait through which inventory readers deliver such rows.

use vaultaire_proto::prices::calendar::DAY_S;

use crate::error::Error;
use crate::logs::inventory_stats::InventoryStats;
use crate::logs::version_id::VersionId;

/// The bucket name for a listing that has none, unless the caller supplies one.
pub const UNNAMED_BUCKET: &str = "BUCKET";

/// Ten times the default bucket quota of an AWS account.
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
    /// When it moved into that class. Azure and Google report it.
    pub moved_s: Option<u64>,
    /// In Intelligent-Tiering, its access tier shows that it has been idle for less than this.
    pub idle_days_max: Option<u64>,
    /// None: the inventory lists only current versions.
    pub version: Option<VersionFields>,
}

/// The further fields of an inventory with all versions.
#[derive(Clone, Copy, Debug, Default)]
pub struct VersionFields {
    pub id: Option<VersionId>,
    /// Whether only a versioned bucket has such an ID. Google gives every object a generation.
    pub proves_versioning: bool,
    /// When it became noncurrent. Azure and Google report it.
    pub noncurrent_s: Option<u64>,
    pub locked_until_s: Option<u64>,
}

impl VersionFields {
    /// From the version ID of S3 or Azure.
    pub fn with_id(text: &str) -> Self {
        let id = VersionId::of(text);
        Self { id, proves_versioning: id.is_some(), ..Self::default() }
    }
}

/// Since when a listed version has not been read, if no log shows its reads.
pub fn idle_since_s(written_s: u64, listed_s: u64, idle_days_max: Option<u64>) -> u64 {
    let age_s = listed_s.saturating_sub(written_s);
    let idle_max_s = idle_days_max.map(|days| days * DAY_S).filter(|max_s| *max_s <= age_s);

    // Two thirds lie within the access tier, whether it ends after 30 or after 90 days.
    idle_max_s.map_or(written_s, |max_s| listed_s - max_s * 2 / 3)
}

/// Takes the rows one by one, so that no reader has to hold them.
pub trait Listings {
    fn stats(&mut self) -> &mut InventoryStats;
    /// Called before the rows of each file. `listed_s` is when they were listed, if that is known.
    fn begin_table(&mut self, listed_s: Option<u64>);
    fn add_current(&mut self, listing: Listing<'_>);
    fn add_noncurrent(&mut self, listing: Listing<'_>);
    /// Its time is when the version before it became noncurrent.
    fn add_delete_marker(&mut self, _marker: Listing<'_>) {}
    /// Follows the row of a current object, with its `EncryptionStatus`.
    fn add_encryption(&mut self, _listing: Listing<'_>, _status: &str) {}
    /// Fails if a row could not be stored. Readers call it after each row, so that they stop early.
    fn check_room(&mut self) -> Result<(), Error>;
}
