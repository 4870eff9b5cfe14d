//! Replaces the estimates in the ledger of each bucket with what was metered. Tiers of disks keep
//! their estimates, since no provider bills them.
//!
//! A bucket pays for its own blobs. Shared charges, such as listings, garbage and early deletion, go
//! first to the buckets whose estimates exceed their own charges, because their logged moves and
//! deletions explain that part. The rest is divided by stored bytes.

use std::collections::BTreeMap;

use vaultaire_proto::money::NanoUsd;
use vaultaire_proto::prices::Book;
use vaultaire_proto::prices::calendar::DAY_S;

use crate::live::savings::{Estimate, Savings};
use crate::metering::charges::{Account, StoreDay};
use crate::metering::quantities::SHARED;

/// A bucket of the ledger.
#[derive(Clone, Debug)]
pub struct TieredBucket {
    pub id: u64,
    pub name: String,
    /// The tier for new objects, and its storage price for all of the bucket's copies.
    pub hot_tier: String,
    pub hot_storage: NanoUsd,
}

/// `book` is the one that `days` were priced with.
pub fn apply(savings: &mut Savings, book: &Book, buckets: &[TieredBucket], days: &[StoreDay]) {
    let estimates = std::mem::take(&mut savings.estimates);
    savings.metered_from = days.first().map(|first| first.day * DAY_S);

    for store in days {
        let estimate_of = |bucket: &TieredBucket| {
            let key = (bucket.name.clone(), store.tier.clone(), store.day);
            (bucket.id, estimates.get(&key).copied().unwrap_or_default())
        };
        let estimates: BTreeMap<u64, Estimate> = buckets.iter().map(estimate_of).collect();
        let shares = shares(store, &estimates);

        for bucket in buckets {
            let estimate = estimates.get(&bucket.id).copied().unwrap_or_default();
            let difference = shares.get(&bucket.id).copied().unwrap_or(0) - estimate.total;

            // Where charges are missing, the estimate is a lower bound.
            let paid = if store.is_complete {
                difference.saturating_add(storage_elsewhere(book, store, bucket, estimate))
            } else {
                difference.max(0)
            };

            // What the hot tier has cost beyond its estimate is no effect of tiering.
            let all_hot = if store.tier == bucket.hot_tier {
                paid
            } else {
                unlogged_storage(book, store, bucket, estimate)
            };
            if paid != 0 || all_hot != 0 {
                savings.adjust(&bucket.name, store.day, all_hot, paid);
            }
        }
    }
}

/// The charges of each bucket, with its part of the shared ones.
fn shares(store: &StoreDay, estimates: &BTreeMap<u64, Estimate>) -> BTreeMap<u64, i64> {
    let own = || store.accounts.iter().filter(|(bucket, _)| **bucket != SHARED);
    let mut shares: BTreeMap<u64, i64> =
        own().map(|(bucket, account)| (*bucket, account.total())).collect();
    let shared = store.accounts.get(&SHARED).map_or(0, Account::total);

    let shortfall = |(bucket, estimate): (&u64, &Estimate)| {
        let missing = estimate.total - shares.get(bucket).copied().unwrap_or(0);
        (*bucket, u128::try_from(missing).unwrap_or(0))
    };
    let shortfalls: Vec<(u64, u128)> = estimates.iter().map(shortfall).collect();
    let missing: u128 = shortfalls.iter().map(|(_, missing)| missing).sum();
    let explained = shared.min(i64::try_from(missing).unwrap_or(i64::MAX));
    divide(explained, &shortfalls, &mut shares);

    let sizes: Vec<(u64, u128)> =
        own().map(|(bucket, account)| (*bucket, account.billed_byte_seconds)).collect();
    divide(shared - explained, &sizes, &mut shares);
    shares
}

/// Adds to each share in proportion to its weight. Without weights, nobody gets anything.
fn divide(amount: i64, weights: &[(u64, u128)], shares: &mut BTreeMap<u64, i64>) {
    let mut amount_left = u128::try_from(amount).unwrap_or(0);
    let mut weight_left: u128 = weights.iter().map(|(_, weight)| weight).sum();

    for (bucket, weight) in weights {
        let Some(part) = amount_left.saturating_mul(*weight).checked_div(weight_left) else {
            return;
        };
        *shares.entry(*bucket).or_default() += i64::try_from(part).unwrap_or(0);
        amount_left -= part;
        weight_left -= weight;
    }
}

/// What the live bytes that the access log does not know, such as noncurrent versions, would have cost
/// in the hot tier. They are now in the amount paid, so they belong in the comparison too.
fn unlogged_storage(
    book: &Book,
    store: &StoreDay,
    bucket: &TieredBucket,
    estimate: Estimate,
) -> i64 {
    let live_storage = store.accounts.get(&bucket.id).map_or(0, |account| account.live_storage);
    in_hot_tier(book, store, bucket, (live_storage - estimate.storage).max(0))
}

/// If the log places objects in a store that holds nothing of their bucket, it has missed a drain. The
/// objects are still stored, so they are charged as hot.
fn storage_elsewhere(
    book: &Book,
    store: &StoreDay,
    bucket: &TieredBucket,
    estimate: Estimate,
) -> i64 {
    let account = store.accounts.get(&bucket.id);
    let holds_bytes = account.is_some_and(|account| account.billed_byte_seconds > 0);
    if holds_bytes || store.tier == bucket.hot_tier {
        return 0;
    }

    in_hot_tier(book, store, bucket, estimate.storage)
}

/// Converts a storage charge of the store to the price of the hot tier.
fn in_hot_tier(book: &Book, store: &StoreDay, bucket: &TieredBucket, storage: i64) -> i64 {
    let price = book.tiers[store.class].storage.0.max(1);
    let converted = i128::from(storage).saturating_mul(bucket.hot_storage.0) / price;
    i64::try_from(converted).unwrap_or(i64::MAX)
}
