//! Chooses the cheapest tier for one object from its read forecast, which divides the next year into *spans* of days.
//! It computes the expected cost of each tier until the next read and after it, with at most one move, at the beginning
//! of any span. The object moves only if moving now is better than moving later or not at all.
//!
//! From the forecast on everything is in integers, so every node makes the same plan.
//!
//! **After a read** the object may move again, and the forecast for the time after the next read is
//! used for all later gaps between reads. The costs after a read are computed backwards through
//! some of these gaps.
//!
//! **Restored copies.** A read from an archive restores a copy that lasts until the end of the next
//! day. Until then further reads need no other restore, and the object can leave the archive without
//! one. So a burst of reads costs one restore, and the object can be hot for the rest of it. Or the
//! copy is renewed, for as long as the restores that it is expected to spare cost more than it does.

pub mod costs;
pub mod curve;
pub mod record;

#[cfg(test)]
mod tests;

use vaultaire_proto::prices::card::ObjectPrices;

use crate::objects::hazards::{BOUNDS_DAYS, Forecast, SPANS};
use crate::planner::costs::Costs;
use crate::planner::curve::{Curve, bound, expected, middle};

/// The number of gaps between reads that are considered after the next read.
const SWEEPS: usize = 3;

/// A copy is kept for this many spans at most, which is 30 days.
const COPY_SPANS_MAX: usize = 5;

/// The input of a plan.
#[derive(Clone, Copy, Debug)]
pub struct Situation<'a> {
    /// One for each tier of the book.
    pub cards: &'a [ObjectPrices],
    /// The tiers that it may use. An object in another tier stays there.
    pub allowed: &'a [usize],
    pub size_bytes: u64,
    /// None: the object is new.
    pub seat: Option<CurrentTier>,
    pub forecast: &'a Forecast,
    /// Whether restored copies may be renewed. Records of former releases were planned without.
    pub renews: bool,
}

/// The present tier of an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CurrentTier {
    pub tier: usize,
    /// The rest of the minimum storage duration, in half days.
    pub duration_left: i64,
    /// How long the tier has counted the object as idle, in half days.
    pub idle: i64,
    /// There is a restored copy, which lasts for another day.
    pub has_copy: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The tier for the object from now on.
    pub tier: usize,
    /// For each allowed tier, the cost over a year of moving there now. For the present one, of
    /// staying at least a day.
    pub costs: Vec<i64>,
    /// The cost of not moving before the next read. None: the object is new or in a tier that is
    /// not allowed.
    pub stays: Option<i64>,
    /// The number of low bits that were dropped from each exact amount.
    pub dropped_bits: u32,
}

/// A move must save a twentieth of the cost of staying, and twice its entry fee, as forecasts may
/// be wrong.
const SAVING_PART: i64 = 20;
const SAVING_FEES: i64 = 2;

pub fn plan(situation: &Situation<'_>) -> Plan {
    let Situation { cards, allowed, size_bytes, seat, forecast, renews } = *situation;
    let (tiers, dropped_bits) = costs::of(cards, allowed, size_bytes, forecast);
    let kept = |tier: &Costs, curve: &Curve| if renews { copy_spans(tier, curve) } else { 1 };
    let after = worth(&tiers, &Curve::new(&forecast.read_after, &forecast.end_after), kept);
    let curve = Curve::new(&forecast.read, &forecast.end);
    let ahead = Ahead::new(&tiers, &curve, &after);
    let cheapest = |costs: &[i64]| (0..costs.len()).min_by_key(|place| costs[*place]).unwrap_or(0);
    let Some(seat) = seat else {
        let put = |to: usize| tiers[to].put + ahead.waiting(to, Stay::begun(&tiers[to]));
        let costs: Vec<i64> = (0..tiers.len()).map(put).collect();
        return Plan { tier: allowed[cheapest(&costs)], costs, stays: None, dropped_bits };
    };
    let Some(from) = allowed.iter().position(|tier| *tier == seat.tier) else {
        return Plan { tier: seat.tier, costs: Vec::new(), stays: None, dropped_bits };
    };
    let copy_spans = if seat.has_copy { kept(&tiers[from], &curve) } else { 0 };
    let here = Stay { left: seat.duration_left, idle: seat.idle, copy_spans };
    let leaving = here.exit(&tiers[from]) + tiers[from].rest(here.left);
    let going = |to: usize| match to == from {
        true => ahead.waiting(from, here),
        false => leaving + tiers[to].entry + ahead.entered[to][0],
    };
    let costs: Vec<i64> = (0..tiers.len()).map(going).collect();
    let stays = ahead.there(from, here, 0)[SPANS];
    let best = cheapest(&costs);
    let enough = (stays / SAVING_PART).max(SAVING_FEES * tiers[best].fee);
    let tier = if stays - costs[best] >= enough { allowed[best] } else { seat.tier };
    Plan { tier, costs, stays: Some(stays), dropped_bits }
}

/// For how many days from now an object that stays in an archive should keep its restored copy.
pub fn copy_days(cards: &[ObjectPrices], tier: usize, size_bytes: u64, forecast: &Forecast) -> u32 {
    let (tiers, _) = costs::of(cards, &[tier], size_bytes, forecast);
    BOUNDS_DAYS[copy_spans(&tiers[0], &Curve::new(&forecast.read, &forecast.end))]
}

/// The number of spans for which a restored copy saves most. Its restore has paid for the first.
fn copy_spans(tier: &Costs, curve: &Curve) -> usize {
    let (mut best, mut saved) = ((1, 0), 0);
    for span in 1..COPY_SPANS_MAX {
        saved += expected(curve.reads[span], tier.restore) - copy_rent(tier, curve, span);
        if saved > best.1 {
            best = (span + 1, saved);
        }
    }
    best.0
}

/// The cost of a copy within a span. What follows a read there is planned after that read.
fn copy_rent(tier: &Costs, curve: &Curve, span: usize) -> i64 {
    let waits = i64::midpoint(curve.waits[span], curve.waits[span + 1]);
    expected(waits, tier.copy) * (bound(span + 1) - bound(span))
}

/// The state on which the costs of an object that stays in its tier depend.
#[derive(Clone, Copy)]
struct Stay {
    /// The rest of the minimum storage duration, and the idle time, in half days.
    left: i64,
    idle: i64,
    /// For how many spans there is a restored copy.
    copy_spans: usize,
}

impl Stay {
    /// An object that has just come into a tier.
    fn begun(tier: &Costs) -> Self {
        Self { left: tier.stay, idle: 0, copy_spans: 0 }
    }

    /// The cost of reading the object before it moves now.
    fn exit(self, tier: &Costs) -> i64 {
        if self.copy_spans > 0 { tier.exit } else { tier.exit + tier.restore }
    }
}

/// The future costs of each tier just after a read.
struct Worth {
    /// The read has restored a copy.
    copied: AfterRead,
    /// The read was from a copy, which has expired since.
    expired: AfterRead,
}

/// These costs with or without a restored copy.
#[derive(Clone)]
struct AfterRead {
    /// If the object stays there.
    stays: Vec<i64>,
    /// If it leaves, without the fee for the rest of the minimum storage duration.
    leaves: Vec<i64>,
}

/// Computes these costs backwards through equal gaps between reads.
fn worth(tiers: &[Costs], curve: &Curve, kept: impl Fn(&Costs, &Curve) -> usize) -> Worth {
    let nothing = AfterRead { stays: vec![0; tiers.len()], leaves: vec![0; tiers.len()] };
    let mut worth = Worth { copied: nothing.clone(), expired: nothing };
    for _ in 0..SWEEPS {
        let ahead = Ahead::new(tiers, curve, &worth);
        let read = |copy_spans| Stay { left: 0, idle: 0, copy_spans };
        let expired: Vec<i64> = (0..tiers.len()).map(|own| ahead.waiting(own, read(0))).collect();
        let copied = tiers.iter().enumerate().map(|(own, tier)| match tier.restore {
            0 => expired[own],
            _ => ahead.waiting(own, read(kept(tier, curve))),
        });
        let copied: Vec<i64> = copied.collect();
        let elsewhere = |own: usize| {
            let others = (0..tiers.len()).filter(|to| *to != own);
            others.map(|to| tiers[to].entry + expired[to]).min()
        };
        let elsewhere: Vec<Option<i64>> = (0..tiers.len()).map(elsewhere).collect();
        let after = |stays: Vec<i64>, copy_spans| {
            let leaves = tiers.iter().zip(&elsewhere).zip(&stays).map(|((tier, cost), stays)| {
                // If there is no other tier, the object stays.
                cost.map_or(*stays, |cost| read(copy_spans).exit(tier) + cost)
            });
            AfterRead { leaves: leaves.collect(), stays }
        };
        worth = Worth { copied: after(copied, 1), expired: after(expired.clone(), 0) };
    }
    worth
}

/// The costs until the next read.
struct Ahead<'a> {
    tiers: &'a [Costs],
    curve: &'a Curve,
    after: &'a Worth,
    /// For each tier and span, the cost from that span on if the object enters the tier when it
    /// begins.
    entered: Vec<[i64; SPANS]>,
}

impl<'a> Ahead<'a> {
    fn new(tiers: &'a [Costs], curve: &'a Curve, after: &'a Worth) -> Self {
        let mut ahead = Self { tiers, curve, after, entered: Vec::new() };
        let from = |own: usize, span| ahead.there(own, Stay::begun(&tiers[own]), span)[SPANS];
        let entered = (0..tiers.len()).map(|own| std::array::from_fn(|span| from(own, span)));
        ahead.entered = entered.collect();
        ahead
    }

    /// The cost of staying at first, with the best move at the beginning of a later span, or none.
    fn waiting(&self, own: usize, here: Stay) -> i64 {
        let until = self.there(own, here, 0);
        let mut best = until[SPANS];
        for (span, until) in until.iter().enumerate().take(SPANS).skip(1) {
            // A copy has expired by then.
            let then = Stay { copy_spans: 0, ..here };
            let leaving =
                then.exit(&self.tiers[own]) + self.tiers[own].rest(here.left - bound(span));
            for to in (0..self.tiers.len()).filter(|to| *to != own) {
                let moving = expected(self.curve.waits[span], leaving + self.tiers[to].entry);
                best = best.min(until + moving + self.entered[to][span]);
            }
        }
        best
    }

    /// The cost of a tier from the beginning of the span `first` to the end of each span.
    fn there(&self, own: usize, here: Stay, first: usize) -> [i64; SPANS + 1] {
        let (tier, curve) = (&self.tiers[own], self.curve);
        let begin = bound(first);
        let mut sums = [0; SPANS + 1];
        let mut paid = tier.rent(here.idle);
        for span in first..SPANS {
            let middle = middle(span) - begin;
            let (reads, ends) = (curve.reads[span], curve.ends[span]);
            let whole = tier.rent(here.idle + bound(span + 1) - begin);
            let rent = expected(curve.waits[span + 1], whole - paid)
                + expected(reads + ends, tier.rent(here.idle + middle) - paid);
            paid = whole;
            let left = here.left - middle;
            let (read, after) = match (here.copy_spans, span) {
                (1, 0) => (tier.read, &self.after.expired),
                (kept, _) if span < kept => (tier.read, &self.after.copied),
                _ => (tier.read + tier.restore, &self.after.copied),
            };
            let is_renewed = (1..here.copy_spans).contains(&span);
            let rent = if is_renewed { rent + copy_rent(tier, curve, span) } else { rent };
            let leaves = after.leaves[own] + tier.rest(left);
            let read = expected(reads, read + after.stays[own].min(leaves));
            sums[span + 1] = sums[span] + rent + read + expected(ends, tier.rest(left));
        }
        sums
    }
}
