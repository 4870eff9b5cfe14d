//! The cluster's prices, for every module that estimates a cost. `book` builds a price book from the
//! tiers, and `gather` reads that book and the tiering settings of buckets from the catalog.

pub mod book;
pub mod gather;

use vaultaire_proto::prices::{Book, Tier as Priced};

/// What it costs to store this many bytes in a tier for a month.
pub fn month_nano_usd(book: &Book, tier: &Priced, size_bytes: u64) -> i64 {
    let amount = tier.storage.0.saturating_mul(i128::from(size_bytes));
    i64::try_from(amount / i128::from(book.gigabyte.bytes())).unwrap_or(i64::MAX)
}
