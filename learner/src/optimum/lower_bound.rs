//! A lower bound for what the rest of an object version costs from a given time on, so that the
//! search can drop expensive paths early.
//!
//! It is computed backwards and ignores whatever depends on earlier moves. There are no minimum
//! stays, idle time counts from the last read even if the tier was entered later, and a restored
//! copy is assumed to exist after a recent read. Time is cut where one of these changes. Between
//! cuts the storage prices of all tiers are constant, so one tier is cheapest throughout, and moves
//! are needed only at the cuts.

use vaultaire_proto::prices::calendar::DAY_S;
use vaultaire_proto::prices::exact::ExactAmount;

use crate::objects::history::{Life, Read};
use crate::objects::points::end_of_day;
use crate::pricing::{Prices, readable_until, renewal_cost, restore_cost};

/// The least that the rest costs from `at_s` on, by tier.
#[derive(Clone, Debug)]
pub struct LowerBound {
    pub at_s: u64,
    pub by_tier: Vec<ExactAmount>,
}

/// The time between two events.
#[derive(Clone, Copy, Debug)]
pub struct EventGap {
    pub from_s: u64,
    pub to_s: u64,
    /// The first and the last midnight at which the object may move, if there is any.
    pub first_s: u64,
    pub last_s: u64,
    idle_since_s: u64,
    /// When a copy restored by the last read expires.
    readable_until_s: u64,
}

impl EventGap {
    /// The gap after the given number of reads.
    pub fn of(life: &Life, reads: usize) -> Self {
        let before = reads.checked_sub(1).map(|index| life.reads[index].at_s);
        let next = life.reads.get(reads).map(|read| read.at_s);
        let from_s = before.unwrap_or(life.from_s);
        // An object that ends at midnight cannot move at that midnight.
        let moves_until_s = next.unwrap_or(life.until_s.saturating_sub(1));
        Self {
            from_s,
            to_s: next.unwrap_or(life.until_s),
            first_s: end_of_day(from_s),
            last_s: moves_until_s / DAY_S * DAY_S,
            idle_since_s: before.unwrap_or(life.idle_since_s),
            readable_until_s: before.map_or(0, readable_until),
        }
    }

    pub fn has_midnights(&self) -> bool {
        self.first_s <= self.last_s
    }
}

/// The lower bounds of one object version.
pub struct LowerBounds<'a> {
    prices: Prices<'a>,
    allowed: &'a [usize],
    life: &'a Life,
    /// The bound for the whole version, by tier.
    pub begin: Vec<ExactAmount>,
    /// The bounds at the cuts of each gap that has midnights, the last gap first.
    pub gaps: Vec<Vec<LowerBound>>,
}

impl<'a> LowerBounds<'a> {
    pub fn new(prices: Prices<'a>, allowed: &'a [usize], life: &'a Life) -> Self {
        let begin = vec![ExactAmount::ZERO; prices.cards.len()];
        let mut bounds = Self { prices, allowed, life, begin, gaps: Vec::new() };
        for reads in (0..=life.reads.len()).rev() {
            bounds.step_back_over_gap(reads);
        }
        bounds
    }

    /// Extends the bound backwards over one gap and the read before it.
    fn step_back_over_gap(&mut self, reads: usize) {
        let gap = EventGap::of(self.life, reads);
        let mut least = LowerBound { at_s: gap.to_s, by_tier: std::mem::take(&mut self.begin) };
        if gap.has_midnights() {
            let cuts = self.cuts(gap, least);
            least = cuts[cuts.len() - 1].clone();
            self.gaps.push(cuts);
        }
        self.add_rent(gap, (gap.from_s, least.at_s), &mut least.by_tier);
        if let Some(index) = reads.checked_sub(1) {
            let (read, before) = (self.life.reads[index], EventGap::of(self.life, index));
            self.add_read(read, before, &mut least.by_tier);
        }
        self.begin = least.by_tier;
    }

    /// The bounds at the cuts of a gap, the last one first. The last midnight is always a cut.
    fn cuts(&self, gap: EventGap, end: LowerBound) -> Vec<LowerBound> {
        let phases = self.allowed.iter().flat_map(|tier| &self.prices.cards[*tier].phases);
        let changes = phases.map(|phase| gap.idle_since_s + phase.idle_s);
        let within = changes
            .chain([gap.readable_until_s])
            .filter(|at_s| (gap.first_s + 1..gap.last_s).contains(at_s));
        let mut times: Vec<u64> = within.chain([gap.first_s]).collect();
        times.sort_unstable();
        times.dedup();
        let mut last = LowerBound { at_s: gap.last_s, by_tier: end.by_tier };
        self.add_rent(gap, (gap.last_s, gap.to_s), &mut last.by_tier);
        self.allow_move(gap, gap.last_s, &mut last.by_tier);
        let mut cuts = vec![last];
        for at_s in times.into_iter().rev().filter(|at_s| *at_s < gap.last_s) {
            cuts.push(self.at(gap, at_s, &cuts));
        }
        cuts
    }

    /// The bound at any time up to the last cut.
    pub fn at(&self, gap: EventGap, at_s: u64, cuts: &[LowerBound]) -> LowerBound {
        let next = cuts.iter().rev().find(|cut| cut.at_s >= at_s);
        let Some(next) = next.filter(|next| next.at_s > at_s) else {
            return next.cloned().unwrap_or(LowerBound { at_s, by_tier: Vec::new() });
        };
        let mut by_tier = next.by_tier.clone();
        self.allow_move(gap, at_s, &mut by_tier);
        self.add_rent(gap, (at_s, next.at_s), &mut by_tier);
        self.allow_move(gap, at_s, &mut by_tier);
        LowerBound { at_s, by_tier }
    }

    /// Lowers the bounds to what moving now would cost.
    fn allow_move(&self, gap: EventGap, at_s: u64, by_tier: &mut [ExactAmount]) {
        let cards = self.prices.cards;
        let entered = self.allowed.iter().map(|tier| {
            let card = &cards[*tier];
            // The part of the minimum storage duration that lies after the object's deletion is paid in any case.
            let rest = match self.life.has_ended {
                true => self.prices.ticks.between(self.life.until_s, at_s + card.min_duration_s),
                false => 0,
            };
            card.transition + card.storage().times(rest) + by_tier[*tier]
        });
        let entered = entered.min();
        for tier in self.allowed.iter().copied() {
            let restored = cards[tier].restore.map_or(ExactAmount::ZERO, |restore| {
                self.or_renewed(restore.retrieval, tier, gap, at_s)
            });
            let left = restored + cards[tier].retrieval(self.life.size_bytes);
            by_tier[tier] =
                entered.map_or(by_tier[tier], |entered| by_tier[tier].min(entered + left));
        }
    }

    /// Adds the storage charges of a period at the prices of its end.
    fn add_rent(&self, gap: EventGap, (from_s, to_s): (u64, u64), by_tier: &mut [ExactAmount]) {
        let ticks = self.prices.ticks.between(from_s, to_s);
        for tier in self.allowed.iter().copied() {
            let card = &self.prices.cards[tier];
            let begun = card.phases.iter().rfind(|phase| gap.idle_since_s + phase.idle_s < to_s);
            let storage = begun.map_or(ExactAmount::ZERO, |phase| phase.storage);
            by_tier[tier] += (storage + card.monitoring).times(ticks);
        }
    }

    /// The cost of a restore, or of keeping the copy of the last read until then if that is less.
    fn or_renewed(
        &self,
        restore: ExactAmount,
        tier: usize,
        gap: EventGap,
        at_s: u64,
    ) -> ExactAmount {
        match gap.readable_until_s {
            0 => restore,
            until_s => restore.min(renewal_cost(self.prices, self.life, tier, until_s..at_s)),
        }
    }

    fn add_read(&self, read: Read, before: EventGap, by_tier: &mut [ExactAmount]) {
        for tier in self.allowed.iter().copied() {
            let card = &self.prices.cards[tier];
            if card.restore.is_some() {
                let restore = restore_cost(self.prices, self.life, tier, read.at_s);
                by_tier[tier] += self.or_renewed(restore, tier, before, read.at_s);
            }
            by_tier[tier] += card.get.times(i128::from(read.requests)) + card.retrieval(read.bytes);
        }
    }
}
