//! Decides whether spending at cloud backends is unusual: the charges of the last hour, storage aside, exceed the whole
//! cost of an average day. A night's moves can fall into one hour, so a lower threshold would report them.

use std::collections::BTreeMap;

use crate::metering::charges::{Account, StoreDay};

/// The days before today from which the threshold is computed.
pub const BASELINE_DAYS: u64 = 7;

/// Ten cents. An hour that costs less is never reported.
pub const THRESHOLD_MIN: i64 = 100_000_000;

/// Nano-dollars by minute since 1970.
#[derive(Clone, Debug, Default)]
pub struct RecentSpend(BTreeMap<u64, i64>);

impl RecentSpend {
    /// Adds an amount, and returns the sum of the last hour.
    pub fn add(&mut self, now_s: u64, amount: i64) -> i64 {
        let now = now_s / 60;
        self.0.retain(|minute, _| minute.abs_diff(now) < 60);
        *self.0.entry(now).or_default() += amount;
        self.0.values().sum()
    }
}

/// `days` are the metered ones among the `BASELINE_DAYS`.
pub fn threshold(days: &[StoreDay]) -> i64 {
    let mut totals: BTreeMap<u64, i64> = BTreeMap::new();
    for store in days {
        let total: i64 = store.accounts.values().map(Account::total).sum();
        *totals.entry(store.day).or_default() += total;
    }

    let sum: i64 = totals.values().sum();
    let average = sum.checked_div(totals.len() as i64).unwrap_or(0);
    average.max(THRESHOLD_MIN)
}
