//! Prices the reads of versions whose place later uploads will take, so that the same reads recur at the same ages.
//! Besides its fees, a read keeps an object in the frequent access tier of a class such as Intelligent-Tiering.

use std::ops::Range;

use vaultaire_proto::money::NanoUsd;
use vaultaire_proto::prices::Book;
use vaultaire_proto::prices::calendar::DAY_S;
use vaultaire_proto::prices::card::ObjectPrices;
use vaultaire_proto::prices::exact::ExactAmount;

use crate::bill::stored::Replayed;
use crate::error::Error;
use crate::hosting::charges::{MONTH_DAYS, MONTH_S, rent};
use crate::hosting::forecast::recurrence::recent_days;
use crate::hosting::quantities::Spans;
use crate::lifecycle::has_transition;
use crate::objects::history::{TierStep, Window};
use crate::objects::points::end_of_day;
use crate::pricing::{ChargeKind, Meter, Mover, Prices, charge_moves, idle_price};

/// The sums of one thread under one set of rules.
#[derive(Clone, Copy, Debug, Default)]
pub struct ReadSums {
    fees: ExactAmount,
    bytes: u128,
    /// The part of the fees that is for retrieval, and the same for the recent days of the log.
    retrieval: ExactAmount,
    recent_retrieval: ExactAmount,
    recent_bytes: u128,
    /// What the reads add to storage, as a monthly price times bytes and seconds.
    frequent_access: i128,
}

/// The reads of an average month, and their cost.
#[derive(Clone, Copy, Debug)]
pub struct ReadCosts {
    pub bytes: f64,
    pub fees_nanousd: f64,
    frequent_access_nanousd: f64,
}

struct FeeMeter<'a> {
    sums: &'a mut ReadSums,
    prices: Prices<'a>,
    recent_from_s: u64,
}

impl ReadSums {
    /// `due` has the transitions of the version, also after the log.
    pub fn add(
        &mut self,
        prices: Prices<'_>,
        version: &Replayed,
        due: &[TierStep],
        window: Window,
    ) {
        let Replayed { life, itinerary, .. } = version;
        let recent_from_s = recent_from_s(window);

        charge_moves(
            Mover::Provider,
            prices,
            life,
            itinerary,
            &mut FeeMeter { sums: self, prices, recent_from_s },
        );
        if life.is_new {
            let uploaded = itinerary.steps.first().map_or(prices.book.hot, |step| step.tier);
            self.fees = self.fees - prices.cards[uploaded].put;
        }

        for read in &life.reads {
            self.bytes += u128::from(read.bytes);
            self.recent_bytes += if read.at_s >= recent_from_s { read.bytes.into() } else { 0 };
        }
        self.add_frequent_access(prices, version, due, window);
    }

    fn add_frequent_access(
        &mut self,
        prices: Prices<'_>,
        version: &Replayed,
        due: &[TierStep],
        window: Window,
    ) {
        let Replayed { life, itinerary, end_s } = version;
        let Prices { book, cards, .. } = prices;
        let Some(last_read) = life.reads.last() else { return };

        // Before the log, the version is taken to have been read as during it.
        let earlier_read_s = last_read.at_s.saturating_sub(window.days() * DAY_S);
        let is_dated = life.is_new || life.created_s < window.from_s;
        let mut accessed_s = earlier_read_s.max(if is_dated { life.created_s } else { 0 });

        // New rules move existing objects at the first midnight, whereas later they will have applied for long.
        let settled_s = |step: &TierStep| {
            let is_overdue = !life.is_new && step.at_s <= end_of_day(life.from_s);
            if is_overdue { 0 } else { step.at_s }
        };

        for read in &life.reads {
            let entered = itinerary.steps.iter().rfind(|step| settled_s(step) <= read.at_s);
            let tier = entered.map(|step| step.tier).or(life.present).unwrap_or(book.hot);
            let previous_s = std::mem::replace(&mut accessed_s, read.at_s);
            if cards[tier].phases.len() < 2 {
                continue;
            }

            let idle_since_s = previous_s.max(entered.map_or(0, settled_s)).min(read.at_s);
            let leaves =
                |step: &&TierStep| has_transition(&book.tiers[tier], &book.tiers[step.tier]);
            let left_s =
                due.iter().find(leaves).map(|step| step.at_s).into_iter().chain(*end_s).min();
            let left_s = left_s.unwrap_or(u64::MAX).max(read.at_s);

            let excess = |time_s: Range<u64>| {
                excess_over_idle_price(&cards[tier], time_s.end - time_s.start)
            };
            let added = excess(idle_since_s..read.at_s) + excess(read.at_s..left_s)
                - excess(idle_since_s..left_s);
            self.frequent_access = self.frequent_access.saturating_add(added);
        }
    }

    pub fn merge(&mut self, other: &Self) {
        self.fees += other.fees;
        self.bytes += other.bytes;
        self.retrieval += other.retrieval;
        self.recent_retrieval += other.recent_retrieval;
        self.recent_bytes += other.recent_bytes;
        self.frequent_access = self.frequent_access.saturating_add(other.frequent_access);
    }

    pub fn costs(&self, book: &Book, window: Window, spans: Spans) -> Result<ReadCosts, Error> {
        let nanousd = |amount| book.rounded(amount).map(|own| own.0 as f64).ok_or(Error::TooLarge);
        let months = spans.request_days / MONTH_DAYS;

        // Data that reached a colder class during the log pays retrieval fees for all of its reads after it.
        let recent_s = window.until_s.saturating_sub(recent_from_s(window)).max(1);
        let by_time = (window.until_s - window.from_s) as f64 / recent_s as f64;
        let by_bytes = self.bytes as f64 / self.recent_bytes.max(1) as f64;
        let settled = nanousd(self.recent_retrieval)? * by_time.min(by_bytes);
        let fees = nanousd(self.fees)? + (settled - nanousd(self.retrieval)?).max(0.0);

        let frequent_access = rent(book, NanoUsd(1), self.frequent_access as f64 / MONTH_S as f64);
        Ok(ReadCosts {
            bytes: self.bytes as f64 / months,
            fees_nanousd: fees / months,
            frequent_access_nanousd: frequent_access / months,
        })
    }
}

impl ReadCosts {
    /// What the reads add to the storage of a month. At first that is less, because the forecast without reads still
    /// has the objects in the frequent access tier.
    pub fn storage_nanousd(&self, book: &Book, month: usize) -> f64 {
        let automatic = book.tiers.iter().find_map(|tier| Some((tier, tier.native.as_ref()?)));
        let Some((tier, native)) = automatic else { return 0.0 };

        let mut price = tier.storage;
        let mut lowered = 0.0;
        for step in &native.steps {
            let months_later = (month + 1) as f64 - f64::from(step.idle_days) / MONTH_DAYS;
            lowered += (price.0 - step.storage.0) as f64 * months_later.clamp(0.0, 1.0);
            price = step.storage;
        }

        let range = (tier.storage.0 - idle_price(tier).0).max(1);
        self.frequent_access_nanousd * lowered / range as f64
    }
}

fn recent_from_s(window: Window) -> u64 {
    (recent_days(&window.day_numbers()).start * DAY_S).max(window.from_s)
}

/// What an object costs in the first seconds after an access, above its price after the longest idle time.
fn excess_over_idle_price(card: &ObjectPrices, idle_s: u64) -> i128 {
    let steps = card.phases.windows(2).map(|pair| {
        let lowering = (pair[0].storage - pair[1].storage).units();
        lowering.saturating_mul(idle_s.min(pair[1].idle_s).into())
    });
    steps.sum()
}

impl Meter for FeeMeter<'_> {
    fn charge_once(&mut self, kind: ChargeKind, _: usize, at_s: u64, amount: ExactAmount) {
        if matches!(kind, ChargeKind::Requests | ChargeKind::Retrieval) {
            self.sums.fees += amount;
        }

        if kind == ChargeKind::Retrieval {
            self.sums.retrieval += amount;
            if at_s >= self.recent_from_s {
                self.sums.recent_retrieval += amount;
            }
        }
    }

    fn charge_rent(&mut self, kind: ChargeKind, _: usize, time: Range<u64>, tick: ExactAmount) {
        if kind == ChargeKind::RestoreCopy {
            self.sums.fees += tick.times(self.prices.ticks.between(time.start, time.end));
        }
    }

    fn count_restore(&mut self, _tier: usize, _at_s: u64) {}
}
