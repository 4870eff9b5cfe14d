//! Computes the charges of an object version for a given sequence of tiers. All charges come from here, whether a rule,
//! a network or the optimum made the decisions. Storage is priced per *tick*, a fixed fraction of a month.
//!
//! A move pays the rest of the minimum storage duration in the old tier, the transition into the new one and,
//! unless the provider moves the object by itself, for reading all of it. Reading an archived object
//! first restores a copy, which lasts until the midnight (UTC) at least a day later, as S3 counts it.
//! Keeping it longer costs its storage until it expires or the object moves; the request is left out.
//! An object that is deleted or replaced pays the rest of its minimum storage duration. One that outlives the log
//! does not: whether it will ever have to is not known.

use std::ops::Range;

use vaultaire_proto::money::NanoUsd;
use vaultaire_proto::prices::calendar::{DAY_S, Ticks};
use vaultaire_proto::prices::card::ObjectPrices;
use vaultaire_proto::prices::exact::ExactAmount;
use vaultaire_proto::prices::{Book, Tier};

use crate::logs::Renewal;
use crate::objects::history::{Life, Read, TierStep};

/// The moves of a version, and the renewals of its restored copies. Both lists are in time order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Itinerary {
    pub steps: Vec<TierStep>,
    pub renewals: Vec<Renewal>,
}

impl From<Vec<TierStep>> for Itinerary {
    fn from(steps: Vec<TierStep>) -> Self {
        Self { steps, renewals: Vec::new() }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ChargeKind {
    Storage,
    Requests,
    Retrieval,
    Transitions,
    EarlyDelete,
    Monitoring,
    RestoreCopy,
    Egress,
}

pub trait Meter {
    fn charge_once(&mut self, kind: ChargeKind, tier: usize, at_s: u64, amount: ExactAmount);
    /// A charge of `tick` for each tick of a period, which is in seconds.
    fn charge_rent(&mut self, kind: ChargeKind, tier: usize, time: Range<u64>, tick: ExactAmount);
    /// Comes with the charges of each restore.
    fn count_restore(&mut self, tier: usize, at_s: u64);
}

#[derive(Clone, Copy, Debug)]
pub struct Prices<'a> {
    pub book: &'a Book,
    pub ticks: &'a Ticks,
    /// One for each tier of the book.
    pub cards: &'a [ObjectPrices],
    /// The price of sending one byte to a reader.
    pub egress_byte: ExactAmount,
}

/// Who moves an object to another tier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mover {
    /// A worker reads the object from the old tier and writes it to the new one.
    Worker,
    /// The provider moves objects to tiers with cheaper storage by its own rules, and charges no
    /// read for that. All other moves are those of a worker.
    Provider,
}

impl Mover {
    /// Whether a move is charged for reading the object.
    pub fn reads(self, book: &Book, from: usize, to: usize) -> bool {
        match self {
            Self::Worker => true,
            Self::Provider => !is_colder(&book.tiers[from], &book.tiers[to]),
        }
    }
}

/// Whether a gigabyte costs less in another tier: at once, or after the longest idle time.
pub fn is_colder(from: &Tier, to: &Tier) -> bool {
    to.storage < from.storage || idle_price(to) < idle_price(from)
}

/// The storage price of a tier after the longest idle time.
pub fn idle_price(tier: &Tier) -> NanoUsd {
    let last_step = tier.native.as_ref().and_then(|native| native.steps.last());
    last_step.map_or(tier.storage, |step| step.storage)
}

/// Charges a version that a worker moves and never renews, as [`charge_moves`] does.
pub fn charge(
    prices: Prices<'_>,
    life: &Life,
    steps: &[TierStep],
    meter: &mut impl Meter,
) -> ExactAmount {
    charge_moves(Mover::Worker, prices, life, &steps.to_vec().into(), meter)
}

/// Charges a version. New ones start in the tier of the first step, others where they are today.
/// Returns the fee for deleting it now, if it has not ended: the rest of its minimum storage duration.
pub fn charge_moves(
    mover: Mover,
    prices: Prices<'_>,
    life: &Life,
    itinerary: &Itinerary,
    meter: &mut impl Meter,
) -> ExactAmount {
    charge_from(life.present.unwrap_or(prices.book.hot), mover, prices, life, itinerary, meter)
}

/// Charges a version as if it had been in the tier `start` before. A step before its beginning is not
/// charged, but its minimum storage duration holds.
pub fn charge_from(
    start: usize,
    mover: Mover,
    prices: Prices<'_>,
    life: &Life,
    itinerary: &Itinerary,
    meter: &mut impl Meter,
) -> ExactAmount {
    let mut steps = itinerary.steps.iter().copied().peekable();
    let mut state = match life.is_new {
        true => {
            let tier = steps.next().map_or(prices.book.hot, |step| step.tier);
            TierState::put(prices, life, tier, meter)
        }
        false => {
            let before = std::iter::from_fn(|| steps.next_if(|step| step.at_s < life.from_s));
            let state = TierState::existing(start, life);
            before.last().map_or(state, |step| state.since(prices, step))
        }
    };
    state.mover = mover;
    let mut renewals = itinerary.renewals.iter().copied().peekable();
    for read in life.reads.iter().map(Some).chain([None]) {
        let until_s = read.map_or(u64::MAX, |read| read.at_s);
        loop {
            // Within a second, a move comes before a renewal, and both before a read.
            let renews_s = renewals.peek().map_or(until_s, |next| next.at_s.min(until_s));
            if let Some(step) = steps.next_if(|step| step.at_s <= renews_s) {
                state.move_to(prices, step, meter);
            } else if let Some(renewal) = renewals.next_if(|next| next.at_s <= until_s) {
                state.renew(prices, renewal, meter);
            } else {
                break;
            }
        }
        if let Some(read) = read {
            state.serve_read(prices, *read, meter);
        }
    }
    state.end(prices, meter);
    state.owed(prices)
}

/// The tier of an object, and all that later charges depend on.
#[derive(Clone, Copy, Debug)]
pub struct TierState {
    pub tier: usize,
    /// All charges up to this time have been made.
    pub charged_until_s: u64,
    /// The end of the minimum storage duration, which is paid for in any case.
    pub bound_until_s: u64,
    /// The time from which the tier counts the object as idle.
    pub idle_since_s: u64,
    /// When the restored copy expires.
    pub readable_until_s: u64,
    /// Until when its restore has paid for that copy.
    copy_paid_until_s: u64,
    size_bytes: u64,
    /// When the version ends, or the log does.
    until_s: u64,
    has_ended: bool,
    mover: Mover,
}

impl TierState {
    /// An object that existed before charging began.
    pub fn existing(tier: usize, life: &Life) -> Self {
        Self {
            tier,
            charged_until_s: life.from_s,
            bound_until_s: 0,
            idle_since_s: life.idle_since_s,
            readable_until_s: 0,
            copy_paid_until_s: 0,
            size_bytes: life.size_bytes,
            until_s: life.until_s,
            has_ended: life.has_ended,
            mover: Mover::Worker,
        }
    }

    /// The same object, which made a step before charging began.
    fn since(self, prices: Prices<'_>, step: TierStep) -> Self {
        Self {
            tier: step.tier,
            bound_until_s: step.at_s + prices.cards[step.tier].min_duration_s,
            idle_since_s: self.idle_since_s.max(step.at_s),
            ..self
        }
    }

    /// An object that is written into `tier`, which charges the PUT.
    pub fn put(prices: Prices<'_>, life: &Life, tier: usize, meter: &mut impl Meter) -> Self {
        let card = &prices.cards[tier];
        meter.charge_once(ChargeKind::Requests, tier, life.from_s, card.put);
        Self {
            tier,
            bound_until_s: life.from_s + card.min_duration_s,
            idle_since_s: life.from_s,
            ..Self::existing(tier, life)
        }
    }

    pub fn move_to(&mut self, prices: Prices<'_>, step: TierStep, meter: &mut impl Meter) {
        self.advance_to(prices, step.at_s, meter);
        let left = &prices.cards[self.tier];
        self.charge_early_delete(prices, meter);
        if self.mover.reads(prices.book, self.tier, step.tier) {
            if self.readable_until_s <= step.at_s {
                self.charge_restore(prices, meter);
            }
            let read = left.retrieval(self.size_bytes);
            meter.charge_once(ChargeKind::Retrieval, self.tier, step.at_s, read);
        }
        let entered = &prices.cards[step.tier];
        meter.charge_once(ChargeKind::Transitions, step.tier, step.at_s, entered.transition);
        self.tier = step.tier;
        self.bound_until_s = step.at_s + entered.min_duration_s;
        self.idle_since_s = step.at_s;
        self.readable_until_s = 0;
    }

    pub fn serve_read(&mut self, prices: Prices<'_>, read: Read, meter: &mut impl Meter) {
        self.advance_to(prices, read.at_s, meter);
        let card = &prices.cards[self.tier];
        self.make_readable(prices, meter);
        let requests = card.get.times(i128::from(read.requests));
        meter.charge_once(ChargeKind::Requests, self.tier, read.at_s, requests);
        meter.charge_once(ChargeKind::Retrieval, self.tier, read.at_s, card.retrieval(read.bytes));
        let sent = prices.egress_byte.times(i128::from(read.downloaded_bytes()));
        meter.charge_once(ChargeKind::Egress, self.tier, read.at_s, sent);
        self.idle_since_s = read.at_s;
    }

    pub fn renew(&mut self, prices: Prices<'_>, renewal: Renewal, meter: &mut impl Meter) {
        if prices.cards[self.tier].restore.is_some() {
            self.advance_to(prices, renewal.at_s, meter);
            self.make_readable(prices, meter);
            self.readable_until_s = self.readable_until_s.max(renewal.until_s);
        }
    }

    /// Restores an archived object that has no copy.
    fn make_readable(&mut self, prices: Prices<'_>, meter: &mut impl Meter) {
        let now_s = self.charged_until_s;
        if prices.cards[self.tier].restore.is_some() && self.readable_until_s <= now_s {
            self.charge_restore(prices, meter);
            self.readable_until_s = readable_until(now_s);
            self.copy_paid_until_s = self.readable_until_s;
        }
    }

    pub fn end(&mut self, prices: Prices<'_>, meter: &mut impl Meter) {
        self.advance_to(prices, self.until_s, meter);
        if self.has_ended {
            self.charge_early_delete(prices, meter);
        }
    }

    /// Charges storage up to `to_s`.
    pub fn advance_to(&mut self, prices: Prices<'_>, to_s: u64, meter: &mut impl Meter) {
        let (from_s, card) = (self.charged_until_s, &prices.cards[self.tier]);
        for (index, phase) in card.phases.iter().enumerate() {
            let begins = from_s.max(self.idle_since_s + phase.idle_s);
            let next = card.phases.get(index + 1);
            let ends = next.map_or(to_s, |next| to_s.min(self.idle_since_s + next.idle_s));
            let begins = if index == 0 { from_s } else { begins };
            if begins < ends {
                meter.charge_rent(ChargeKind::Storage, self.tier, begins..ends, phase.storage);
            }
        }
        if from_s < to_s && card.monitoring > ExactAmount::ZERO {
            meter.charge_rent(ChargeKind::Monitoring, self.tier, from_s..to_s, card.monitoring);
        }
        let renewed = from_s.max(self.copy_paid_until_s)..to_s.min(self.readable_until_s);
        if let Some(restore) = card.restore.as_ref().filter(|_| !renewed.is_empty()) {
            meter.charge_rent(ChargeKind::RestoreCopy, self.tier, renewed, restore.copy);
        }
        self.charged_until_s = to_s;
    }

    /// Charges a restored copy until it expires or the object ends.
    fn charge_restore(&self, prices: Prices<'_>, meter: &mut impl Meter) {
        let (tier, at_s) = (self.tier, self.charged_until_s);
        if let Some(restore) = &prices.cards[tier].restore {
            meter.charge_once(ChargeKind::Retrieval, tier, at_s, restore.retrieval);
            meter.count_restore(tier, at_s);
            let kept = at_s..readable_until(at_s).min(self.until_s);
            meter.charge_rent(ChargeKind::RestoreCopy, tier, kept, restore.copy);
        }
    }

    fn charge_early_delete(&self, prices: Prices<'_>, meter: &mut impl Meter) {
        let fee = self.early_delete_fee(prices);
        if fee > ExactAmount::ZERO {
            meter.charge_once(ChargeKind::EarlyDelete, self.tier, self.charged_until_s, fee);
        }
    }

    /// The cost still owed at the end of the log: the rest of the minimum storage duration of an object that still
    /// exists.
    pub fn owed(&self, prices: Prices<'_>) -> ExactAmount {
        if self.has_ended { ExactAmount::ZERO } else { self.early_delete_fee(prices) }
    }

    /// The rest of the minimum storage duration, which is due if the object leaves its tier now.
    pub fn early_delete_fee(&self, prices: Prices<'_>) -> ExactAmount {
        let ticks = prices.ticks.between(self.charged_until_s, self.bound_until_s);
        prices.cards[self.tier].storage().times(ticks)
    }
}

/// The cost of a restore. The copy is paid for until it expires or the object ends.
pub fn restore_cost(prices: Prices<'_>, life: &Life, tier: usize, at_s: u64) -> ExactAmount {
    prices.cards[tier].restore.map_or(ExactAmount::ZERO, |restore| {
        let kept = prices.ticks.between(at_s, readable_until(at_s).min(life.until_s));
        restore.retrieval + restore.copy.times(kept)
    })
}

/// The cost of keeping a restored copy for some more time.
pub fn renewal_cost(prices: Prices<'_>, life: &Life, tier: usize, time: Range<u64>) -> ExactAmount {
    let ticks = prices.ticks.between(time.start, time.end.min(life.until_s));
    prices.cards[tier].restore.map_or(ExactAmount::ZERO, |restore| restore.copy.times(ticks))
}

/// When the copy expires that serves a read. One that still exists is used again.
pub fn readable_after(readable_until_s: u64, at_s: u64) -> u64 {
    if readable_until_s > at_s { readable_until_s } else { readable_until(at_s) }
}

/// When a copy that is restored for one day expires: S3 rounds up to the next midnight (UTC).
pub fn readable_until(at_s: u64) -> u64 {
    (at_s + DAY_S).next_multiple_of(DAY_S)
}

#[derive(Debug)]
pub struct Total<'a> {
    pub ticks: &'a Ticks,
    pub amount: ExactAmount,
}

impl Meter for Total<'_> {
    fn charge_once(&mut self, _kind: ChargeKind, _tier: usize, _at_s: u64, amount: ExactAmount) {
        self.amount += amount;
    }

    fn charge_rent(&mut self, _: ChargeKind, _: usize, time: Range<u64>, tick: ExactAmount) {
        self.amount += tick.times(self.ticks.between(time.start, time.end));
    }

    fn count_restore(&mut self, _tier: usize, _at_s: u64) {}
}
