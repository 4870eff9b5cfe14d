//! Computes the optimum: the lowest cost of an object version with perfect foresight. No policy can cost less.
//!
//! It is exact for each object. Moves are possible at any midnight into any allowed tier, and
//! everything is priced as in `pricing`. Packing, free allowances and volume discounts are ignored.
//! Moves are priced as copies by a worker; where lifecycle transitions cost less, `simulation` uses those.
//!
//! **Search.** A path is a sequence of tiers up to some time. Its future depends only on the
//! present tier, the end of the minimum storage duration, the start of the idle time and the expiry of a
//! restored copy. A path is dropped if another one in the same tier is at least as good in all of
//! these and costs no more, or is cheaper by enough to pay for the difference. A copy is renewed in
//! hindsight: when it is needed after its expiry, that is tried beside another restore.
//! A minimum storage duration is charged when a tier is entered, so leaving early costs nothing more. Only the
//! part after the end of the log is charged when a version leaves that goes on after it.
//!
//! **Which midnights.** Between two events (a read or the end), moving later or earlier changes
//! only storage charges, in proportion to the day's price. So there is a cheapest plan with all
//! moves at *corners*: next to an event, at the beginning of a month, or where a minimum storage duration or an
//! idle age of the old or new tier ends, counted from a corner. Only these midnights are tried.
//!
//! **Two passes.** `lower_bound` knows the least that the remaining time can cost. The first pass
//! follows a few paths and moves only next to events. If its result equals the lower bound, it is
//! the optimum. Otherwise the second pass follows every path that may still cost less.

mod lower_bound;
#[cfg(test)]
mod tests;

use vaultaire_proto::prices::calendar::DAY_S;
use vaultaire_proto::prices::card::ObjectPrices;
use vaultaire_proto::prices::exact::ExactAmount;

use crate::logs::Renewal;
use crate::objects::history::{Life, Read, TierStep};
use crate::objects::points::end_of_day;
use crate::optimum::lower_bound::{EventGap, LowerBound, LowerBounds};
use crate::pricing::{Itinerary, Prices, readable_until, renewal_cost, restore_cost};

/// How many paths the first pass follows.
const PATHS_MAX: usize = 3;

/// A sequence of tiers up to now, reduced to what matters for the future.
#[derive(Clone, Copy, Debug, Default)]
struct TierPath {
    tier: usize,
    bound_until_s: u64,
    idle_since_s: u64,
    /// When its last restored copy expires or has expired. Zero: there is none worth renewing.
    readable_until_s: u64,
    cost: ExactAmount,
    /// The index of its last decision in `Search::decisions`. None: it has made none.
    last: Option<usize>,
}

#[derive(Clone, Copy, Debug)]
enum Decision {
    Move(TierStep),
    Renew(Renewal),
}

struct Search<'a> {
    prices: Prices<'a>,
    allowed: &'a [usize],
    life: &'a Life,
    bounds: &'a LowerBounds<'a>,
    /// The result of the first pass, which the second has to beat. None: this is the first pass.
    cost_max: Option<ExactAmount>,
    /// Whether moves are tried at each midnight. Those next to events are always tried.
    corners: Vec<bool>,
    now_s: u64,
    paths: Vec<TierPath>,
    /// Each with the index of the one before it.
    decisions: Vec<(Decision, Option<usize>)>,
}

/// The cheapest itinerary, and its cost without egress. An object may always stay in the tier that it is
/// in today, and return there.
pub fn itinerary(prices: Prices<'_>, allowed: &[usize], life: &Life) -> (Itinerary, ExactAmount) {
    let present = life.present.filter(|present| !allowed.contains(present));
    let allowed: Vec<usize> = allowed.iter().copied().chain(present).collect();
    let bounds = LowerBounds::new(prices, &allowed, life);
    let search = |cost_max, corners| Search {
        prices,
        allowed: &allowed,
        life,
        bounds: &bounds,
        cost_max,
        corners,
        now_s: life.from_s,
        paths: Vec::new(),
        decisions: Vec::new(),
    };
    let (least, itinerary, cost) = search(None, Vec::new()).run();
    if cost <= least {
        return (itinerary, cost);
    }
    let (_, itinerary, cost) = search(Some(cost), corners(prices, &allowed, life)).run();
    (itinerary, cost)
}

/// The corners that do not depend on earlier moves: around events and beginnings of months, and
/// earlier by each period after which a tier's charges change.
fn corners(prices: Prices<'_>, allowed: &[usize], life: &Life) -> Vec<bool> {
    let cards = || allowed.iter().map(|tier| &prices.cards[*tier]);
    let ends = cards()
        .flat_map(|card| card.phases.iter().map(|phase| phase.idle_s).chain([card.min_duration_s]));
    // A restored copy is paid for one day, or until the object ends.
    let copies = cards().filter(|card| card.restore.is_some()).map(|_| DAY_S);
    let mut offsets: Vec<u64> = ends.chain(copies).chain([0]).map(|end_s| end_s / DAY_S).collect();
    offsets.sort_unstable();
    offsets.dedup();
    let (first, last) = (life.from_s / DAY_S, life.until_s / DAY_S);
    let mut corners = vec![false; usize::try_from(last - first + 1).unwrap_or(0)];
    let mut add = |midnight: u64| {
        for offset in &offsets {
            let index = midnight.checked_sub(offset + first + 1);
            let index = index.and_then(|index| usize::try_from(index).ok());
            if let Some(is_corner) = index.and_then(|index| corners.get_mut(index)) {
                *is_corner = true;
            }
        }
    };
    let furthest_s = life.until_s + offsets.last().map_or(0, |days| days * DAY_S);
    prices.ticks.months(life.from_s, furthest_s).for_each(|at_s| add(at_s / DAY_S));
    let mut before = None;
    for at_s in life.reads.iter().map(|read| read.at_s).chain([life.until_s]) {
        let day = at_s / DAY_S;
        if before.replace(day) != Some(day) {
            add(day);
            add(day + 1);
        }
    }
    corners
}

impl Search<'_> {
    fn card(&self, tier: usize) -> &ObjectPrices {
        &self.prices.cards[tier]
    }

    /// Returns the lower bound for the version, the best itinerary found, and its cost.
    fn run(mut self) -> (ExactAmount, Itinerary, ExactAmount) {
        self.begin();
        let least = self.paths.iter().map(|path| self.lower_bound(path, &self.bounds.begin)).min();
        let mut gaps = self.bounds.gaps.iter().rev();
        for reads in 0..=self.life.reads.len() {
            let gap = EventGap::of(self.life, reads);
            if gap.has_midnights()
                && let Some(cuts) = gaps.next()
            {
                self.cross_gap(gap, cuts);
            }
            self.advance_to(gap.to_s);
            if let Some(read) = self.life.reads.get(reads) {
                self.read(*read);
            }
        }
        let (itinerary, cost) = self.best();
        (least.unwrap_or_default(), itinerary, cost)
    }

    fn begin(&mut self) {
        if !self.life.is_new {
            let tier = self.life.present.unwrap_or(self.prices.book.hot);
            let idle_since_s = self.life.idle_since_s;
            self.paths.push(TierPath { tier, idle_since_s, ..TierPath::default() });
            return;
        }
        for tier in self.allowed.iter().copied() {
            let put = self.card(tier).put;
            self.enter(tier, put, None);
        }
    }

    /// Until when a minimum storage duration is paid for on entry.
    fn paid_until(&self, bound_until_s: u64) -> u64 {
        if self.life.has_ended { bound_until_s } else { bound_until_s.min(self.life.until_s) }
    }

    /// Adds a path that is in `tier` from now on.
    fn enter(&mut self, tier: usize, cost: ExactAmount, before: Option<usize>) {
        let card = &self.prices.cards[tier];
        let bound_until_s = self.now_s + card.min_duration_s;
        let paid_until_s = self.paid_until(bound_until_s);
        let stay = card.storage().times(self.prices.ticks.between(self.now_s, paid_until_s));
        self.decisions.push((Decision::Move(TierStep { at_s: self.now_s, tier }), before));
        self.paths.push(TierPath {
            tier,
            bound_until_s,
            idle_since_s: self.now_s,
            readable_until_s: 0,
            cost: cost + stay,
            last: Some(self.decisions.len() - 1),
        });
    }

    /// Advances to the last midnight before the next event, and tries moves at the corners.
    fn cross_gap(&mut self, gap: EventGap, cuts: &[LowerBound]) {
        (0..self.paths.len()).for_each(|path| self.mark_corners(path, gap.last_s));
        for at_s in (gap.first_s..=gap.last_s).step_by(DAY_S as usize) {
            let index = self.corner_index(at_s);
            if at_s == gap.first_s || at_s == gap.last_s || self.corners.get(index) == Some(&true) {
                self.advance_to(at_s);
                let known = self.paths.len();
                self.try_transitions();
                (known..self.paths.len()).for_each(|path| self.mark_corners(path, gap.last_s));
                self.drop_expensive(&self.bounds.at(gap, at_s, cuts).by_tier);
                self.prune();
            }
        }
    }

    fn corner_index(&self, midnight_s: u64) -> usize {
        let index = midnight_s / DAY_S - self.life.from_s / DAY_S - 1;
        usize::try_from(index).unwrap_or(usize::MAX)
    }

    /// Marks the midnights at which charges change for a path that stays in its tier.
    fn mark_corners(&mut self, path: usize, last_s: u64) {
        let path = self.paths[path];
        let steps = self.prices.cards[path.tier].phases.iter().skip(1);
        let steps = steps.map(|phase| path.idle_since_s + phase.idle_s);
        for end_s in steps.chain([path.bound_until_s, path.readable_until_s]) {
            for at_s in [end_s / DAY_S * DAY_S, end_s.next_multiple_of(DAY_S)] {
                if at_s > self.now_s && at_s <= last_s {
                    let index = self.corner_index(at_s);
                    self.corners.get_mut(index).into_iter().for_each(|corner| *corner = true);
                }
            }
        }
    }

    /// The least that a path can cost in total. `rest` is the bound for the remaining time.
    fn lower_bound(&self, path: &TierPath, rest: &[ExactAmount]) -> ExactAmount {
        let paid = self.prices.ticks.between(self.now_s, path.bound_until_s.min(self.life.until_s));
        path.cost + rest[path.tier] - self.card(path.tier).storage().times(paid)
    }

    /// Drops paths that cannot beat the first pass. The first pass keeps only the best few.
    fn drop_expensive(&mut self, rest: &[ExactAmount]) {
        let least = |path: &TierPath| (self.lower_bound(path, rest), *path);
        let mut paths: Vec<(ExactAmount, TierPath)> = self.paths.iter().map(least).collect();
        if let Some(cost_max) = self.cost_max {
            paths.retain(|(least, _)| *least <= cost_max);
        } else {
            paths.sort_by_key(|(least, _)| *least);
            paths.truncate(PATHS_MAX);
        }
        self.paths = paths.into_iter().map(|(_, path)| path).collect();
    }

    /// Charges storage up to `to_s`.
    fn advance_to(&mut self, to_s: u64) {
        let (table, from_s) = (self.prices.ticks, self.now_s);
        let whole = table.between(from_s, to_s);
        let ticks = |begins: u64, ends: u64| match (begins, ends) {
            _ if begins >= ends => 0,
            _ if (begins, ends) == (from_s, to_s) => whole,
            _ => table.between(begins, ends),
        };
        for path in &mut self.paths {
            let card = &self.prices.cards[path.tier];
            let free_until_s = path.bound_until_s.max(from_s);
            for (index, phase) in card.phases.iter().enumerate() {
                let begins = match index {
                    0 => free_until_s,
                    _ => free_until_s.max(path.idle_since_s + phase.idle_s),
                };
                let next = card.phases.get(index + 1);
                let ends = next.map_or(to_s, |next| to_s.min(path.idle_since_s + next.idle_s));
                path.cost += phase.storage.times(ticks(begins, ends));
            }
            path.cost += card.monitoring.times(whole);
            // Forgetting a copy that is long gone lets paths be compared.
            if let Some(restore) = card.restore.filter(|_| path.readable_until_s > 0) {
                let gone = ticks(path.readable_until_s + DAY_S * 2, to_s);
                if restore.copy.times(gone) > restore.retrieval {
                    path.readable_until_s = 0;
                }
            }
        }
        self.now_s = to_s;
    }

    fn read(&mut self, read: Read) {
        for place in 0..self.paths.len() {
            let path = self.paths[place];
            if self.card(path.tier).restore.is_none() || path.readable_until_s > read.at_s {
                continue;
            }
            if path.readable_until_s > 0 {
                let until_s = end_of_day(read.at_s);
                let cost = path.cost + self.renewal_cost(&path, until_s);
                let last = self.renew(&path, until_s);
                self.paths.push(TierPath { readable_until_s: until_s, cost, last, ..path });
            }
            self.paths[place].cost += restore_cost(self.prices, self.life, path.tier, read.at_s);
            self.paths[place].readable_until_s = readable_until(read.at_s);
        }
        for path in &mut self.paths {
            let card = &self.prices.cards[path.tier];
            path.cost += card.get.times(i128::from(read.requests)) + card.retrieval(read.bytes);
            path.idle_since_s = read.at_s;
        }
        self.prune();
    }

    fn renewal_cost(&self, path: &TierPath, until_s: u64) -> ExactAmount {
        renewal_cost(self.prices, self.life, path.tier, path.readable_until_s..until_s)
    }

    /// Renews a path's copy in its last second, and returns the index of that decision.
    fn renew(&mut self, path: &TierPath, until_s: u64) -> Option<usize> {
        let renewal = Renewal { at_s: path.readable_until_s - 1, until_s };
        self.decisions.push((Decision::Renew(renewal), path.last));
        Some(self.decisions.len() - 1)
    }

    /// Tries moving every path into every tier, and keeps only the cheapest path into each.
    fn try_transitions(&mut self) {
        let mut leaving = Vec::with_capacity(self.paths.len());
        for place in 0..self.paths.len() {
            let path = self.paths[place];
            let (cost, last) = self.leave(&path);
            leaving.push((path.cost + self.unpaid_duration(&path) + cost, path.tier, last));
        }
        leaving.sort_unstable_by_key(|(cost, ..)| *cost);
        for tier in self.allowed.iter().copied() {
            if let Some((cost, _, last)) = leaving.iter().find(|(_, from, _)| *from != tier) {
                self.enter(tier, *cost + self.card(tier).transition, *last);
            }
        }
    }

    /// The cost of reading the object for a move, and the path's last decision before that move.
    fn leave(&mut self, path: &TierPath) -> (ExactAmount, Option<usize>) {
        let (card, now_s) = (self.card(path.tier), self.now_s);
        let read = card.retrieval(self.life.size_bytes);
        if card.restore.is_none() || path.readable_until_s > now_s {
            return (read, path.last);
        }
        let restored = restore_cost(self.prices, self.life, path.tier, now_s);
        match (path.readable_until_s > 0).then(|| self.renewal_cost(path, now_s)) {
            Some(renewed) if renewed < restored => {
                (renewed + read, self.renew(path, now_s + DAY_S))
            }
            _ => (restored + read, path.last),
        }
    }

    /// The part of the minimum storage duration that is charged only if the version leaves its tier.
    fn unpaid_duration(&self, path: &TierPath) -> ExactAmount {
        let paid_until_s = self.paid_until(path.bound_until_s);
        if paid_until_s == path.bound_until_s {
            return ExactAmount::ZERO;
        }
        let rest = self.prices.ticks.between(paid_until_s, path.bound_until_s);
        self.card(path.tier).storage().times(rest)
    }

    /// Drops paths that another one dominates.
    fn prune(&mut self) {
        let mut index = 0;
        while index < self.paths.len() {
            let path = &self.paths[index];
            let mut others = self.paths.iter().enumerate().filter(|(other, _)| *other != index);
            if others.any(|(_, better)| self.dominates(better, path)) {
                self.paths.swap_remove(index);
            } else {
                index += 1;
            }
        }
    }

    /// Whether `better` can do all that `path` can, and costs no more.
    fn dominates(&self, better: &TierPath, path: &TierPath) -> bool {
        if better.tier != path.tier
            || better.cost > path.cost
            || self.counted_idle_s(better) < self.counted_idle_s(path)
            || (better.readable_until_s == 0 && path.readable_until_s > 0)
        {
            return false;
        }
        // What it may still have to pay for its minimum storage duration, and the other path does not.
        let leaving =
            (self.unpaid_duration(better) - self.unpaid_duration(path)).max(ExactAmount::ZERO);
        let from_s = self.paid_until(better.bound_until_s).max(self.now_s);
        let rest = self.prices.ticks.between(from_s, self.paid_until(path.bound_until_s));
        let renewing = self.renewal_cost(better, path.readable_until_s);
        better.cost + leaving + renewing + self.card(path.tier).storage().times(rest) <= path.cost
    }

    /// The idle time as far as it affects prices, which stay the same after the tier's last phase.
    fn counted_idle_s(&self, path: &TierPath) -> u64 {
        let last = self.card(path.tier).phases.last().map_or(0, |phase| phase.idle_s);
        (self.now_s - path.idle_since_s).min(last)
    }

    fn best(self) -> (Itinerary, ExactAmount) {
        let mut itinerary = Itinerary::default();
        let Some(best) = self.paths.iter().min_by_key(|path| path.cost) else {
            return (itinerary, ExactAmount::ZERO);
        };
        let mut last = best.last;
        while let Some((decision, before)) = last.map(|index| self.decisions[index]) {
            match decision {
                Decision::Move(step) => itinerary.steps.push(step),
                Decision::Renew(renewal) => itinerary.renewals.push(renewal),
            }
            last = before;
        }
        itinerary.steps.reverse();
        itinerary.renewals.reverse();
        (itinerary, best.cost)
    }
}
