//! Computes the cost of a cluster's cloud backends (stores) from measured quantities instead of from the access log.
//! Nodes store quantities and not amounts of money, so that a change of the price book also applies to the past.
//!
//! ```text
//! quantities   what nodes store: requests and bytes of a day, and the stored bytes over time
//! write_times  the key of a blob -> when it was written, for early deletion fees
//! charges      quantities and prices -> what each store has cost on each day
//! buckets      those charges -> the ledger of each bucket, in place of its estimates
//! confirmation scans of all cold tiers -> the savings that may add to a risk budget
//! report       those charges -> what `vaultaire costs savings --stores` shows
//! spend        recent charges -> whether the last hour was unusual
//! ```

pub mod quantities;
pub mod write_times;
pub mod charges;
pub mod buckets;
pub mod confirmation;
pub mod report;
pub mod spend;

#[cfg(test)]
mod tests;
