//! The savings report of a cluster (the ledger), as it is stored and shown: the actual costs, and the costs had every
//! object stayed in the hot tier. Money is in nano-dollars, and times are in seconds since 1970.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use vaultaire_proto::prices::calendar::{DAY_S, Date};

use crate::stake::Stake;

/// The most moves that are listed. Totals include all of them.
pub const MOVES_MAX: usize = 100;

const CENT: i64 = 10_000_000;

/// Follows the amount of [`Savings::unconfirmed`] wherever that is shown.
pub const UNCONFIRMED: &str = "of the savings is an estimate for days whose stored bytes were not counted, \
                               and does not add to the risk budget";

/// The ledger of a cluster, as the latest plan wrote it.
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
    /// The early deletion fees that would be due if everything were deleted now.
    pub owed: i64,
    /// The costs of each simple policy and of the optimum until the midnight `compared`, without early deletion fees
    /// still owed. Empty: no comparison was requested yet.
    pub compared: u64,
    pub rules: BTreeMap<String, i64>,
    pub least: Option<i64>,
    /// The objects in each tier now.
    pub tiers: Vec<OfTier>,
    /// The moves of the latest plan, including those only proposed in shadow mode, with the highest saving per risk
    /// first.
    pub moves: Vec<Move>,
    /// Totals of all planned moves.
    pub planned: Planned,
    /// The moves made until now, latest first. The caller that carries out plans adds them.
    pub moved: Vec<Move>,
    /// Objects that were sent to a tier without a price. They are charged at the price of their previous tier.
    pub unpriced_objects: u64,
    /// Why the custom policy of a bucket has failed. Objects for which it gave no answer stay where they are.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub rule_failures: BTreeMap<String, String>,
    /// Set in the demo. None: time and traffic are real. The caller that carries out plans adds it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub demonstration: Option<Demonstration>,
    /// The first midnight from which the costs of cloud backends are metered. None: all are estimates.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metered_from: Option<u64>,
    /// The part of the costs that metering replaces or checks. Only a new plan has it.
    #[serde(skip)]
    pub estimates: Estimates,
}

/// By bucket, tier and day since 1970.
pub type Estimates = BTreeMap<(String, String, u64), Estimate>;

/// The cost of a bucket in one tier on one day, as estimated from the access log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Estimate {
    /// The charges that are metered in cloud backends.
    pub total: i64,
    /// The storage of all copies.
    pub storage: i64,
    /// The cost that one copy of the same bytes would have had in the hot tier.
    pub avoided: i64,
    pub is_of_disks: bool,
}

/// The progress of the demo, whose time and traffic are simulated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Demonstration {
    /// Counted from one.
    pub day: u64,
    pub days: u64,
}

impl Demonstration {
    /// The demo's objects are tiny and cost fractions of a cent, so sizes and amounts are shown multiplied by this.
    pub const SCALE: u32 = 1_000_000;
}

impl fmt::Display for Demonstration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "demonstration, day {} of {}", self.day, self.days)
    }
}

impl Savings {
    /// The saving, compared with keeping everything in the hot tier.
    pub fn saved(&self) -> i64 {
        self.buckets.values().map(OfBucket::saved).sum()
    }

    /// Adds a cost that only the cluster has caused, such as a listing, to a bucket's bill on a day since 1970.
    pub fn charge(&mut self, bucket: &str, day: u64, amount: i64) {
        self.adjust(bucket, day, 0, amount);
    }

    /// Adds to both costs of a bucket on some day since 1970. The amounts may be negative.
    pub fn adjust(&mut self, bucket: &str, day: u64, all_hot: i64, paid: i64) {
        let own = self.buckets.entry(bucket.to_owned()).or_default();
        own.all_hot = own.all_hot.saturating_add(all_hot);
        own.paid = own.paid.saturating_add(paid);
        self.add_day(Day { day: Date::of_day(day).to_string(), all_hot, paid });
    }

    /// Adds savings that no scan has confirmed. A loss is not added, so that it still reduces the risk budget.
    pub fn add_unconfirmed(&mut self, bucket: &str, amount: i64) {
        if let Some(own) = self.buckets.get_mut(bucket) {
            own.unconfirmed = own.unconfirmed.saturating_add(amount.max(0));
        }
    }

    /// The part of the total savings that no scan has confirmed. None: it is less than a cent.
    pub fn unconfirmed(&self) -> Option<i64> {
        let parts =
            self.buckets.values().map(|bucket| bucket.unconfirmed.min(bucket.saved()).max(0));
        Some(parts.sum()).filter(|amount| *amount >= CENT)
    }

    /// Adds the moves of a plan that is carried out to those before.
    pub fn note_moves(&mut self, former: Vec<Move>) {
        let is_live = |own: &&Move| self.buckets.get(&own.bucket).is_some_and(|bucket| bucket.live);
        self.moved =
            self.moves.iter().filter(is_live).cloned().chain(former).take(MOVES_MAX).collect();
    }

    /// Adds the ledger of other buckets, for which no policies were compared: these count as they were billed.
    pub fn merge(&mut self, other: Self) {
        let compared_day = Date::of_day(self.compared / DAY_S).to_string();
        let billed: i64 =
            other.days.iter().filter(|day| day.day < compared_day).map(|day| day.paid).sum();
        self.rules
            .values_mut()
            .chain(&mut self.least)
            .for_each(|cost| *cost = cost.saturating_add(billed));
        (self.from, self.until) = (self.from.min(other.from), self.until.max(other.until));
        self.decides = self.decides.min(other.decides);
        if !self.book.split(", ").any(|book| book == other.book) {
            self.book = format!("{}, {}", self.book, other.book);
        }
        other.days.into_iter().for_each(|day| self.add_day(day));
        self.buckets.extend(other.buckets);
        self.owed = self.owed.saturating_add(other.owed);
        self.tiers.extend(other.tiers);
        self.planned.add(other.planned);
        self.moves.extend(other.moves);
        self.moves.sort_by(|one, other| one.stake().by_merit(other.stake()));
        self.moves.truncate(MOVES_MAX);
        self.moved.extend(other.moved);
        self.moved.sort_by_key(|moved| Reverse(moved.at));
        self.moved.truncate(MOVES_MAX);
    }

    fn add_day(&mut self, new: Day) {
        match self.days.binary_search_by(|known| known.day.cmp(&new.day)) {
            Ok(place) => {
                let known = &mut self.days[place];
                known.all_hot = known.all_hot.saturating_add(new.all_hot);
                known.paid = known.paid.saturating_add(new.paid);
            }
            Err(place) => self.days.insert(place, new),
        }
    }

    /// The same with every size and amount multiplied.
    #[must_use]
    pub fn enlarged(mut self, times: u32) -> Self {
        let planned = &mut self.planned;
        let mut sizes = vec![&mut planned.size_bytes];
        let mut amounts = vec![
            &mut self.owed,
            &mut planned.saves,
            &mut planned.risk,
            &mut planned.fees,
            &mut planned.month,
        ];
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
    /// The risk budget (the most that moves may lose), and how much of it moves have used.
    pub budget: i64,
    pub risked: i64,
    /// The storage savings, before fees, of the days whose bytes no scan has counted.
    pub unconfirmed: i64,
    /// The part of `unconfirmed` that an earlier release has already used as risk budget. None: the savings were not
    /// checked against scans, as in an adopted bucket or by an earlier release.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub carried: Option<i64>,
}

impl OfBucket {
    pub fn saved(&self) -> i64 {
        self.all_hot.saturating_sub(self.paid)
    }

    /// The savings that add to the risk budget.
    pub fn credit(&self) -> i64 {
        let carried = self.carried.unwrap_or(0).min(self.unconfirmed);
        self.confirmed().saturating_add(carried).max(0)
    }

    /// For a plan that could not read the scans: no more is confirmed than in the plan before.
    pub fn confirm_no_more_than(&mut self, former: Option<&Self>) {
        let confirmed = former.filter(|former| former.carried.is_some()).map_or(0, Self::confirmed);
        self.unconfirmed = self.saved().saturating_sub(confirmed).max(0);
    }

    /// An earlier release let moves risk unconfirmed savings. These keep covering that risk, and no other.
    /// Otherwise the bucket could move nothing until it had saved the same amount again.
    pub fn carry_over(&mut self, former: Option<&Self>, own_budget: i64) {
        let beyond_budget = self.risked.saturating_sub(own_budget).max(0);
        let uncovered = beyond_budget.saturating_sub(self.confirmed()).max(0);
        self.carried = Some(former.map_or(0, |former| former.carried.unwrap_or(uncovered)));
    }

    fn confirmed(&self) -> i64 {
        self.saved().saturating_sub(self.unconfirmed)
    }
}

/// The objects of a bucket in one tier.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct OfTier {
    pub bucket: String,
    pub tier: String,
    /// The current ones. In a cluster's own buckets, the size and the cost also include noncurrent versions.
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
    /// The most that the move can lose if the object is read again on another day.
    pub risk: i64,
    /// The fees of the move itself. None: an older release planned it.
    pub fee: Option<i64>,
}

impl Move {
    fn stake(&self) -> Stake {
        Stake { to: 0, saves: self.saves, risk: self.risk }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Planned {
    pub objects: u64,
    pub size_bytes: u64,
    pub saves: i64,
    pub risk: i64,
    /// What the moves themselves cost, and how much less storage costs in a month once all have taken effect.
    pub fees: i64,
    pub month: i64,
}

impl Planned {
    pub fn add(&mut self, other: Self) {
        self.objects += other.objects;
        self.size_bytes = self.size_bytes.saturating_add(other.size_bytes);
        self.saves = self.saves.saturating_add(other.saves);
        self.risk = self.risk.saturating_add(other.risk);
        self.fees = self.fees.saturating_add(other.fees);
        self.month = self.month.saturating_add(other.month);
    }
}
