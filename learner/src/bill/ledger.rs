//! Accumulates charges into a bill. Charges are summed exactly by bucket, tier, kind and day, and rounded once for each
//! bucket, tier, kind and month (UTC), as providers do. The amount of a day is the rounded month to date minus that of
//! the day before, so all breakdowns add up to the total. Storage is charged per tick, a fixed fraction of a month.

use std::collections::BTreeMap;
use std::ops::Range;

use vaultaire_proto::money::NanoUsd;
use vaultaire_proto::prices::Book;
use vaultaire_proto::prices::calendar::{DAY_S, Date, Ticks};
use vaultaire_proto::prices::exact::ExactAmount;

use crate::error::Error;
use crate::objects::history::Window;
use crate::pricing::{ChargeKind, Meter};

const BLOCK_DAYS: usize = 8;

/// The charges of one kind in one tier of one bucket. Most buckets are quiet on most days, so only
/// blocks with a change on some day are allocated.
#[derive(Clone, Debug, Default)]
struct ChargeHistory(Vec<Option<Box<[DayChange; BLOCK_DAYS]>>>);

#[derive(Clone, Copy, Debug, Default)]
struct DayChange {
    /// All charges of this day except storage for whole days.
    paid: ExactAmount,
    /// How much the rate of whole-day storage, per tick, differs from the day before.
    change: ExactAmount,
}

#[derive(Clone, Debug)]
pub struct Ledger<'a> {
    pub book: &'a Book,
    ticks: &'a Ticks,
    first_day: u64,
    days: usize,
    /// The bucket that charges are booked to.
    bucket: u32,
    accounts: BTreeMap<(u32, usize, ChargeKind), ChargeHistory>,
    pub transitions: u64,
    /// How many restores there were in each tier.
    pub restores: BTreeMap<usize, u64>,
    /// The cost of the minimum storage duration that remains at the end. It is in no line of the bill.
    pub owed: ExactAmount,
    /// By bucket and tier.
    pub other_copies: BTreeMap<(u32, usize), Vec<OtherCopies>>,
}

/// Days on which the number of copies differed from the one in the prices.
#[derive(Clone, Debug)]
pub struct OtherCopies {
    pub days: Range<u64>,
    pub actual: u32,
    pub priced: u32,
}

/// One kind of charge in one tier of one bucket on one day.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BillLine {
    pub bucket: u32,
    pub tier: usize,
    pub kind: ChargeKind,
    pub day: u64,
    pub amount: NanoUsd,
}

impl<'a> Ledger<'a> {
    pub fn new(book: &'a Book, ticks: &'a Ticks, window: Window) -> Self {
        Self {
            book,
            ticks,
            first_day: window.from_s / DAY_S,
            days: usize::try_from(window.days()).unwrap_or(usize::MAX),
            bucket: 0,
            accounts: BTreeMap::new(),
            transitions: 0,
            restores: BTreeMap::new(),
            owed: ExactAmount::ZERO,
            other_copies: BTreeMap::new(),
        }
    }

    /// Books all further charges to this bucket.
    pub fn for_bucket(&mut self, bucket: u32) -> &mut Self {
        self.bucket = bucket;
        self
    }

    pub fn owe(&mut self, amount: ExactAmount) {
        self.owed += amount;
    }

    pub fn merge(&mut self, other: Self) {
        self.transitions += other.transitions;
        self.owed += other.owed;
        for (tier, count) in other.restores {
            *self.restores.entry(tier).or_default() += count;
        }
        for (index, theirs) in other.accounts {
            self.accounts.entry(index).or_default().merge(theirs);
        }
    }

    /// Calls `each` with every line of the rounded bill, ordered by bucket, tier, kind and day.
    /// Days without charges are left out.
    pub fn lines(&self, mut each: impl FnMut(BillLine)) -> Result<(), Error> {
        for ((bucket, tier, kind), account) in &self.accounts {
            let (mut month, mut sum, mut billed) = (None, ExactAmount::ZERO, NanoUsd(0));
            let mut in_a_tick = ExactAmount::ZERO;
            let other_copies =
                self.other_copies.get(&(*bucket, *tier)).filter(|_| grows_with_copies(*kind));
            for index in 0..self.days {
                let DayChange { paid, change } = account.day(index);
                let day = self.first_day + index as u64;
                let date = Date::of_day(day);
                if month.replace((date.year, date.month)) != Some((date.year, date.month)) {
                    (sum, billed) = (ExactAmount::ZERO, NanoUsd(0));
                }
                in_a_tick += change;
                let ticks = self.ticks.between(day * DAY_S, (day + 1) * DAY_S);
                sum += paid + in_a_tick.times(ticks);
                let until_now = self.book.rounded(sum).ok_or(Error::TooLarge)?;
                let mut amount = NanoUsd(until_now.0 - billed.0);
                billed = until_now;

                let mut periods = other_copies.into_iter().flatten();
                if let Some(other) = periods.find(|other| other.days.contains(&day)) {
                    let for_all = amount.0.saturating_mul(other.actual.into());
                    amount = NanoUsd(for_all / i128::from(other.priced.max(1)));
                }
                if amount.0 != 0 {
                    each(BillLine { bucket: *bucket, tier: *tier, kind: *kind, day, amount });
                }
            }
        }
        Ok(())
    }

    fn account(&mut self, kind: ChargeKind, tier: usize) -> &mut ChargeHistory {
        self.accounts.entry((self.bucket, tier, kind)).or_default()
    }

    /// The index of a day. The very end of the window counts as its last day.
    fn day_index(&self, at_s: u64) -> usize {
        let day = (at_s / DAY_S).saturating_sub(self.first_day);
        usize::try_from(day).unwrap_or(usize::MAX).min(self.days - 1)
    }

    /// How many ticks of a period lie in one day.
    fn ticks_within_day(&self, day: u64, time: &Range<u64>) -> i128 {
        let (from_s, to_s) = (time.start.max(day * DAY_S), time.end.min((day + 1) * DAY_S));
        if from_s < to_s { self.ticks.between(from_s, to_s) } else { 0 }
    }
}

fn grows_with_copies(kind: ChargeKind) -> bool {
    match kind {
        ChargeKind::Storage
        | ChargeKind::Transitions
        | ChargeKind::EarlyDelete
        | ChargeKind::Monitoring => true,
        // Requests include the PUT of each copy, which costs the same with and without tiering.
        ChargeKind::Requests
        | ChargeKind::Retrieval
        | ChargeKind::RestoreCopy
        | ChargeKind::Egress => false,
    }
}

impl ChargeHistory {
    fn day(&self, index: usize) -> DayChange {
        let block = self.0.get(index / BLOCK_DAYS).and_then(Option::as_ref);
        block.map_or_else(DayChange::default, |block| block[index % BLOCK_DAYS])
    }

    fn day_mut(&mut self, index: usize) -> &mut DayChange {
        let number = index / BLOCK_DAYS;
        if self.0.len() <= number {
            self.0.resize(number + 1, None);
        }
        &mut self.0[number].get_or_insert_default()[index % BLOCK_DAYS]
    }

    fn merge(&mut self, other: Self) {
        if self.0.len() < other.0.len() {
            self.0.resize(other.0.len(), None);
        }
        for (own, theirs) in self.0.iter_mut().zip(other.0) {
            match (own, theirs) {
                (Some(own), Some(theirs)) => {
                    for (own, theirs) in own.iter_mut().zip(theirs.iter()) {
                        own.paid += theirs.paid;
                        own.change += theirs.change;
                    }
                }
                (own, Some(theirs)) => *own = Some(theirs),
                (_, None) => {}
            }
        }
    }
}

impl Meter for Ledger<'_> {
    fn charge_once(&mut self, kind: ChargeKind, tier: usize, at_s: u64, amount: ExactAmount) {
        self.transitions += u64::from(kind == ChargeKind::Transitions);
        if amount != ExactAmount::ZERO {
            let index = self.day_index(at_s);
            self.account(kind, tier).day_mut(index).paid += amount;
        }
    }

    fn count_restore(&mut self, tier: usize, _at_s: u64) {
        *self.restores.entry(tier).or_default() += 1;
    }

    fn charge_rent(&mut self, kind: ChargeKind, tier: usize, time: Range<u64>, tick: ExactAmount) {
        // A restored copy may outlive the window but is paid for within it.
        let end_s = (self.first_day + self.days as u64) * DAY_S;
        if time.end > end_s {
            let after = tick.times(self.ticks.between(time.start.max(end_s), time.end));
            self.charge_once(kind, tier, end_s, after);
        }
        let time = time.start..time.end.min(end_s);
        if time.is_empty() || tick == ExactAmount::ZERO {
            return;
        }
        let (first, last) = (time.start / DAY_S, (time.end - 1) / DAY_S);
        let at_first = tick.times(self.ticks_within_day(first, &time));
        let at_last = tick.times(self.ticks_within_day(last, &time));
        let (from, to) = (self.day_index(time.start), self.day_index(time.end - 1));
        let account = self.account(kind, tier);
        account.day_mut(from).paid += at_first;
        if last > first {
            account.day_mut(to).paid += at_last;
            account.day_mut(from + 1).change += tick;
            account.day_mut(to).change += ExactAmount::ZERO - tick;
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use vaultaire_proto::prices::books;

    use super::*;
    use crate::objects::history;

    /// Compares the bill with a plain sum of what each charge costs on each day.
    #[test]
    fn quiet_days_take_no_room_and_are_charged() {
        const DAYS: u64 = 3_650;
        let window = Window { from_s: 7_305 * DAY_S, until_s: (7_305 + DAYS) * DAY_S };
        let (book, rent) = (books::builtin(), ExactAmount::of_units(1 << 90));
        let ticks = history::ticks(&book, window);
        let at = |day: u64, second: u64| window.from_s + day * DAY_S + second;
        let stays = [(at(3, 7), at(3_000, 9)), (at(3, 8), at(3, 9)), (at(2_999, 0), at(3_649, 1))];
        let paid = [(at(0, 0), rent), (at(3_649, 86_399), rent), (at(8, 1), rent.times(3))];
        let (mut one, mut other) = (Ledger::new(&book, &ticks, window), None);
        for (index, stay) in stays.into_iter().enumerate() {
            one.charge_rent(ChargeKind::Storage, 0, stay.0..stay.1, rent);
            one.charge_once(ChargeKind::Storage, 0, paid[index].0, paid[index].1);
            // Merges the first one into the others, not the other way round.
            other.get_or_insert_with(|| one.clone());
            if index == 0 {
                one = Ledger::new(&book, &ticks, window);
            }
        }
        one.merge(other.unwrap());
        let blocks: usize =
            one.accounts.values().map(|account| account.0.iter().flatten().count()).sum();
        assert!(blocks <= 6, "{blocks}");
        let mut expected = Vec::new();
        let (mut month, mut sum, mut billed) = (None, ExactAmount::ZERO, 0);
        for day in window.from_s / DAY_S..window.until_s / DAY_S {
            let date = Date::of_day(day);
            if month.replace((date.year, date.month)) != Some((date.year, date.month)) {
                (sum, billed) = (ExactAmount::ZERO, 0);
            }
            for (from_s, to_s) in stays {
                let (from_s, to_s) = (from_s.max(day * DAY_S), to_s.min((day + 1) * DAY_S));
                let within = if from_s < to_s { ticks.between(from_s, to_s) } else { 0 };
                sum += rent.times(within);
            }
            sum += paid.iter().filter(|(at_s, _)| at_s / DAY_S == day).map(|(_, paid)| *paid).sum();
            let until_now = book.rounded(sum).unwrap().0;
            expected.extend((until_now != billed).then_some((day, until_now - billed)));
            billed = until_now;
        }
        let mut found = Vec::new();
        one.lines(|line| found.push((line.day, line.amount.0))).unwrap();
        assert!(found.len() > 3_000, "{}", found.len());
        assert_eq!(found, expected);
    }
}
