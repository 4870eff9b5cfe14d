//! What tiering has saved a cluster, as it is stored and shown. Money is in nano-dollars, times in
//! seconds since 1970.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::error::Error;

/// The ledger of a cluster, as the learner wrote it last.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Savings {
    /// The period that is charged.
    pub from: u64,
    pub until: u64,
    /// Before this time the log is too short for a plan.
    pub decides: u64,
    /// The name of the price book.
    pub book: String,
    /// The costs with everything hot and the real costs, by day as `2026-12-20`, oldest first.
    pub days: Vec<Day>,
    /// The same by bucket.
    pub buckets: BTreeMap<String, OfBucket>,
    /// The fees for deleting everything now, not paid yet: the rest of all minimum stays.
    pub owed: i64,
    /// What each simple policy and the optimum would have cost until the midnight `compared`, without
    /// such fees. Empty: no comparison was asked for yet.
    pub compared: u64,
    pub rules: BTreeMap<String, i64>,
    pub least: Option<i64>,
    /// The objects in each tier now.
    pub tiers: Vec<OfTier>,
    /// What the latest plan moves, or would move in watched buckets: best savings for their risk
    /// first.
    pub moves: Vec<Move>,
    /// Totals of all planned moves.
    pub planned: Planned,
    /// The moves made until now, latest first. The caller that carries out plans adds them.
    pub moved: Vec<Move>,
    /// Objects that were sent to a tier without a price. They are charged as where they were before.
    pub unpriced_objects: u64,
    /// None: time and traffic are real. The caller that carries out plans adds it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub demonstration: Option<Demonstration>,
}

/// How far a demonstration has come, whose time and traffic are made up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Demonstration {
    /// Counted from one.
    pub day: u64,
    pub days: u64,
}

impl Demonstration {
    /// Its objects fit on any disk and cost fractions of a cent, which tell nobody anything. So they
    /// are shown this many times as large.
    pub const SCALE: u32 = 1_000_000;
}

impl fmt::Display for Demonstration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "demonstration, day {} of {}", self.day, self.days)
    }
}

impl Savings {
    /// How much less than everything hot was paid.
    pub fn saved(&self) -> i64 {
        self.buckets.values().map(|bucket| bucket.all_hot - bucket.paid).sum()
    }

    /// The same with every size and amount multiplied.
    #[must_use]
    pub fn enlarged(mut self, times: u32) -> Self {
        let planned = &mut self.planned;
        let mut sizes = vec![&mut planned.size_bytes];
        let mut amounts = vec![&mut self.owed, &mut planned.saves, &mut planned.risk];
        amounts.extend(self.rules.values_mut().chain(&mut self.least));
        amounts.extend(self.days.iter_mut().flat_map(|day| [&mut day.all_hot, &mut day.paid]));
        for OfBucket { all_hot, paid, budget, risked, .. } in self.buckets.values_mut() {
            amounts.extend([all_hot, paid, budget, risked]);
        }
        for OfTier { size_bytes, month, .. } in &mut self.tiers {
            sizes.push(size_bytes);
            amounts.push(month);
        }
        for Move { size_bytes, saves, risk, fee, .. } in
            self.moves.iter_mut().chain(&mut self.moved)
        {
            sizes.push(size_bytes);
            amounts.extend([saves, risk].into_iter().chain(fee));
        }
        sizes.into_iter().for_each(|size| *size = size.saturating_mul(times.into()));
        amounts.into_iter().for_each(|amount| *amount = amount.saturating_mul(times.into()));
        self
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Day {
    pub day: String,
    pub all_hot: i64,
    pub paid: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct OfBucket {
    pub all_hot: i64,
    pub paid: i64,
    /// Planned moves are carried out. Otherwise the plan only shows what they would save.
    pub live: bool,
    /// The most that moves may lose, and how much of it was risked so far.
    pub budget: i64,
    pub risked: i64,
}

/// The objects of a bucket in one tier.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct OfTier {
    pub bucket: String,
    pub tier: String,
    pub objects: u64,
    /// As clients see them.
    pub size_bytes: u64,
    /// How many copies each has there. Ledgers of older releases say none, and have priced one.
    pub copies: u32,
    /// The storage cost per month of all copies.
    pub month: i64,
}

impl OfTier {
    /// The bytes of all copies.
    pub fn stored_bytes(&self) -> u64 {
        self.size_bytes.saturating_mul(self.copies.max(1).into())
    }
}

/// A planned move of an object.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Move {
    /// When it was planned.
    pub at: u64,
    pub bucket: String,
    pub key: String,
    pub from: String,
    pub to: String,
    pub size_bytes: u64,
    /// What the move is expected to save in a year, after all fees.
    pub saves: i64,
    /// What the move can lose if the object is read again on another day.
    pub risk: i64,
    /// What the move itself costs. None: an older release planned it.
    pub fee: Option<i64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Planned {
    pub objects: u64,
    pub size_bytes: u64,
    pub saves: i64,
    pub risk: i64,
}

/// Money as it is stored. An amount that does not fit is an error.
pub fn nano_usd(amount: i128) -> Result<i64, Error> {
    i64::try_from(amount).map_err(|_| Error::TooLarge)
}
