//! Plans a day of a cluster: what its tiers have cost and saved until now, and what should move
//! next. It uses no cluster, network or clock: the caller provides the log and the recorded moves.
//!
//! ```text
//! day         the input of a plan
//! terms       copies, the speed of restores and egress -> the prices of one bucket
//! placed      recorded moves -> the tier of an object, and its costs so far
//! proposals   an object and its forecast -> a move; all moves -> those that the budgets cover
//! risk        what a move can lose
//! compared    what simple policies would have cost, and the optimum
//! savings     all results, as they are stored and shown
//! quote       what one object would cost in each tier
//! ```

pub mod day;
pub mod terms;
pub mod compared;
pub mod placed;
pub mod proposals;
pub mod risk;
pub mod savings;
pub mod quote;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use vaultaire_proto::prices::Book;
use vaultaire_proto::prices::calendar::{MONTH_TICKS, Ticks};
use vaultaire_proto::prices::card::ObjectPrices;
use vaultaire_proto::prices::exact::ExactAmount;

use crate::bill::ledger::Ledger;
use crate::bill::pricing::{Prices, TierStep};
use crate::bill::report::Bill;
use crate::bill::simulation::{BATCH_ACCESSES, BATCH_POINTS};
use crate::error::Error;
use crate::live::compared::Rules;
use crate::live::day::{BucketRules, Day};
use crate::live::placed::{Place, during, now};
use crate::live::proposals::{Proposal, affordable};
use crate::live::savings::{Move, OfBucket, OfTier, Savings, nano_usd};
use crate::live::terms::Terms;
use crate::logs::Renewal;
use crate::logs::accesses::AccessShare;
use crate::model::forecaster::{Learnt, Training};
use crate::model::{self, train, weights};
use crate::objects::forecasts::{Forecaster, Object, Subject};
use crate::objects::hazards::Forecast;
use crate::objects::history::{self, Life, Window};
use crate::objects::points::{self, Point};
use crate::planner::profiles;
use crate::policies::learned::Learned;
use crate::policies::policy::{ObjectView, Policy, ReadTotals};
use crate::progress::Progress;
use crate::shares;

/// The most moves that are listed. Totals include all of them.
const MOVES_MAX: usize = 100;

#[derive(Debug)]
pub struct Planned {
    pub savings: Savings,
    /// Those that save most for their risk come first.
    pub proposals: Vec<Proposal>,
    /// The restored copies that should be kept longer, by the number of each object in the log.
    pub renewals: Vec<(u32, Renewal)>,
    /// The weights of the network if one was trained. None: one was given, or the log is too short.
    pub model: Option<Vec<u8>>,
}

pub fn plan(day: &Day<'_>, progress: &Progress) -> Result<Planned, Error> {
    let window = Window::until_now(day.log, day.from_s, day.now_s)?;
    let decides_s = model::first_forecast_s(day.log);
    let shares = day.log.accesses.shares(day.threads.get());
    // Training uses only what happened before its window begins, so this window begins now.
    let known = Window { from_s: day.now_s, until_s: day.now_s };
    let learnt = |given| {
        let training = Training { seed: day.seed, given, train: &train::train };
        Learnt::new(day.log, known, &shares, training, progress)
    };
    let trained = match day.model {
        None if day.now_s >= decides_s => {
            learnt(None)?.last().map(weights::to_bytes).transpose()?
        }
        _ => None,
    };
    let given = match &trained {
        Some(bytes) => Some(Arc::new(weights::from_bytes(bytes)?)),
        None => day.model.clone(),
    };
    let forecaster = given.map(|given| learnt(Some(given))).transpose()?;
    let ticks = history::ticks(day.book, window);
    let names = day.log.names.buckets.iter();
    let books = day.books();
    let task = Task {
        day,
        window,
        ticks: &ticks,
        decides_s,
        forecaster: forecaster.as_ref().filter(|_| day.now_s >= decides_s),
        buckets: names.map(|name| day.buckets.get(name)).collect(),
        books: &books,
        egress_byte: terms::client_byte(day.book),
        rules: if day.compare { Some(Rules::new(day, &books, window)?) } else { None },
        progress,
    };
    let mut whole = task.nothing();
    for part in shares::map_shares(&shares, |share| task.part(share))? {
        whole.merge(part);
    }
    whole.all_hot.merge(whole.unmoved.clone());
    whole.paid.merge(whole.unmoved.clone());
    let proposals = affordable(std::mem::take(&mut whole.proposals), day.buckets);
    let savings = task.savings(&whole, &proposals)?;
    Ok(Planned { savings, proposals, renewals: whole.renewals, model: trained })
}

/// What all threads share.
struct Task<'a> {
    day: &'a Day<'a>,
    window: Window,
    ticks: &'a Ticks,
    decides_s: u64,
    /// None: the log is too short for forecasts.
    forecaster: Option<&'a Learnt<'a>>,
    /// The rules of each bucket of the log. None: it is not tiered.
    buckets: Vec<Option<&'a BucketRules>>,
    /// The prices for the terms of each of these buckets.
    books: &'a BTreeMap<&'a Terms, Book>,
    /// What sending a byte to a client costs.
    egress_byte: ExactAmount,
    /// None: no comparison was asked for.
    rules: Option<Rules<'a>>,
    progress: &'a Progress,
}

/// What one thread computed.
struct Part<'a> {
    all_hot: Ledger<'a>,
    paid: Ledger<'a>,
    /// The charges of versions that never moved, which belong to both ledgers above.
    unmoved: Ledger<'a>,
    /// The fees for deleting everything now.
    owed: ExactAmount,
    /// One for each simple policy, and one for the optimum.
    compared: Vec<Ledger<'a>>,
    /// By bucket and tier.
    stocks: BTreeMap<(u32, usize), Stock>,
    proposals: Vec<Proposal>,
    renewals: Vec<(u32, Renewal)>,
}

/// Totals of the objects in one tier.
#[derive(Clone, Copy, Debug, Default)]
struct Stock {
    objects: u64,
    size_bytes: u64,
    /// Their storage cost per tick.
    in_a_tick: ExactAmount,
}

impl Stock {
    fn of(life: &Life, place: Place, card: &ObjectPrices) -> Self {
        let accessed_s = life.reads.last().map_or(life.from_s, |read| read.at_s);
        let idle_s = life.until_s.saturating_sub(accessed_s.max(place.entered_s));
        let phase = card.phases.iter().rfind(|phase| phase.idle_s <= idle_s);
        let storage = phase.map_or(ExactAmount::ZERO, |phase| phase.storage);
        let in_a_tick = storage + card.monitoring;
        Self { objects: 1, size_bytes: life.size_bytes, in_a_tick }
    }

    fn add(&mut self, other: Self) {
        self.objects += other.objects;
        self.size_bytes = self.size_bytes.saturating_add(other.size_bytes);
        self.in_a_tick += other.in_a_tick;
    }
}

impl Part<'_> {
    fn merge(&mut self, other: Self) {
        self.all_hot.merge(other.all_hot);
        self.paid.merge(other.paid);
        self.unmoved.merge(other.unmoved);
        self.owed += other.owed;
        for (own, theirs) in self.compared.iter_mut().zip(other.compared) {
            own.merge(theirs);
        }
        for (place, stock) in other.stocks {
            self.stocks.entry(place).or_default().add(stock);
        }
        self.proposals.extend(other.proposals);
        self.renewals.extend(other.renewals);
    }
}

impl<'a> Task<'a> {
    fn nothing(&self) -> Part<'a> {
        let ledger = Ledger::new(self.day.book, self.ticks, self.window);
        let compared = self.rules.as_ref().map_or(0, |_| compared::names().count() + 1);
        Part {
            compared: vec![ledger.clone(); compared],
            all_hot: ledger.clone(),
            paid: ledger.clone(),
            unmoved: ledger,
            owed: ExactAmount::ZERO,
            stocks: BTreeMap::new(),
            proposals: Vec::new(),
            renewals: Vec::new(),
        }
    }

    fn part(&self, share: &AccessShare<'_>) -> Result<Part<'a>, Error> {
        let mut part = self.nothing();
        let (mut due, mut accesses) = (Vec::new(), 0);
        let mut share = share.objects();
        while let Some(of_one) = share.next_object()? {
            self.progress.accesses.fetch_add(of_one.len() as u64, Ordering::Relaxed);
            let number = of_one[0].object;
            let Some(rules) = self.rules_of(number) else { continue };
            let mut lives = history::lives(self.day.log, self.day.now_s, of_one)?;
            if self.day.gone.contains(&number) {
                end_when_last_seen(&mut lives, self.placed(number), self.day.now_s);
            }
            self.charge((number, rules), &lives, &mut part);
            if let Some(object) = self.due((number, rules), lives) {
                due.push(object);
                accesses += of_one.len();
            }
            if due.len() >= BATCH_POINTS || accesses >= BATCH_ACCESSES {
                self.propose(&std::mem::take(&mut due), &mut part)?;
                accesses = 0;
            }
        }
        self.propose(&due, &mut part)?;
        Ok(part)
    }

    fn rules_of(&self, object: u32) -> Option<&'a BucketRules> {
        self.buckets[self.day.log.names.bucket_of(object) as usize]
    }

    fn placed(&self, object: u32) -> &'a [TierStep] {
        self.day.placed.get(&object).map_or(&[], Vec::as_slice)
    }

    fn renewals(&self, life: &Life) -> Vec<Renewal> {
        self.day.log.facts(life.object).renewals_in(life.from_s..life.until_s)
    }

    fn book(&self, rules: &BucketRules) -> &'a Book {
        self.books.get(&rules.terms).unwrap_or(self.day.book)
    }

    fn prices<'b>(&'b self, rules: &BucketRules, cards: &'b [ObjectPrices]) -> Prices<'b> {
        Prices { book: self.book(rules), ticks: self.ticks, cards, egress_byte: self.egress_byte }
    }

    /// Charges all versions of an object, with its moves and without any, and counts it in its
    /// present tier.
    fn charge(&self, (number, rules): (u32, &BucketRules), lives: &[Life], part: &mut Part<'a>) {
        let (placed, window) = (self.placed(number), self.window);
        let bucket = self.day.log.names.bucket_of(number);
        for (version, life) in
            lives.iter().enumerate().filter(|(_, life)| life.until_s >= window.from_s)
        {
            let cards = self.book(rules).cards(life.size_bytes);
            let prices = self.prices(rules, &cards);
            let moves = during(placed, lives, version);
            let renewals = self.renewals(life);
            part.owed += if moves.is_empty() {
                placed::charge(prices, life, (&[], &[]), (window, part.unmoved.for_bucket(bucket)))
            } else {
                placed::charge(prices, life, (&[], &[]), (window, part.all_hot.for_bucket(bucket)));
                placed::charge(
                    prices,
                    life,
                    (moves, &renewals),
                    (window, part.paid.for_bucket(bucket)),
                )
            };
            if let Some(compared) = &self.rules {
                let is_index = profiles::is_index(self.day.log.names.key(number));
                let version = (life, is_index, bucket);
                compared.charge(prices, rules, version, &mut part.compared);
            }
            if life.until_s == self.day.now_s {
                let place = now(prices, (placed, &renewals), lives, version);
                let stock = Stock::of(life, place, &cards[place.tier]);
                part.stocks.entry((bucket, place.tier)).or_default().add(stock);
            }
        }
    }

    /// The object, if it exists and a decision about it is due.
    fn due(&self, (number, rules): (u32, &BucketRules), mut lives: Vec<Life>) -> Option<Object> {
        // Plans for a bucket that is only watched were not carried out, and while the log was too
        // short nothing was decided.
        let has_decided = rules.live && self.day.planned_s >= self.decides_s;
        let planned_s = if has_decided { self.day.planned_s } else { 0 };
        let now_s = self.day.now_s;
        let place = lives.len().checked_sub(1)?;
        let life = lives.last_mut().filter(|life| life.until_s == now_s)?;
        // The object goes on. If it ended now, there would be no decision at this midnight.
        life.until_s = now_s + 1;
        if planned_s > 0 {
            let points = points::of(&life.within(self.window)?);
            points.last().filter(|point| point.at_s > planned_s)?;
        }
        let life = life.within(Window { from_s: now_s, until_s: now_s + 1 })?;
        let points = vec![Point { at_s: now_s, idle_since_s: life.idle_since_s, reads: 0 }];
        let is_index = profiles::is_index(self.day.log.names.key(number));
        let subjects = vec![Subject { place, is_index, life, points }];
        Some(Object { number, lives, subjects })
    }

    fn propose(&self, due: &[Object], part: &mut Part<'a>) -> Result<(), Error> {
        let Some(forecaster) = self.forecaster else { return Ok(()) };
        for (object, forecasts) in due.iter().zip(forecaster.forecasts(due)?) {
            for (subject, forecast) in object.subjects.iter().zip(&forecasts) {
                self.decide((object, subject), forecast.as_ref(), part)?;
            }
        }
        Ok(())
    }

    /// Adds what the policy `learned` does with this object in its present tier.
    fn decide(
        &self,
        (object, subject): (&Object, &Subject),
        forecast: Option<&Forecast>,
        part: &mut Part<'a>,
    ) -> Result<(), Error> {
        let Some(rules) = self.rules_of(object.number) else { return Ok(()) };
        let (now_s, names) = (self.day.now_s, &self.day.log.names);
        let cards = self.book(rules).cards(subject.life.size_bytes);
        let prices = self.prices(rules, &cards);
        let renewals = self.renewals(&object.lives[subject.place]);
        let place =
            now(prices, (self.placed(object.number), &renewals), &object.lives, subject.place);
        let view = ObjectView {
            prices,
            allowed: &rules.allowed,
            object: object.number,
            bucket: names.bucket_of(object.number),
            size_bytes: subject.life.size_bytes,
            is_index: subject.is_index,
            at_s: now_s,
            is_new: false,
            tier: place.tier,
            // A move since this midnight is treated as if it had happened then.
            entered_s: place.entered_s.min(now_s),
            bound_until_s: place.bound_until_s,
            readable_until_s: place.readable_until_s,
            idle_s: now_s - subject.life.idle_since_s,
            // Only simple policies use them.
            reads_there: ReadTotals::default(),
            forecast,
        };
        // The risk of a move was charged when the object was sent.
        let is_new = |proposal: &Proposal| match self.day.sent.get(&object.number) {
            Some(tier) => tier.is_some_and(|tier| tier != proposal.to),
            None => true,
        };
        match Proposal::new(view, names)? {
            Some(proposal) => part.proposals.extend(Some(proposal).filter(is_new)),
            None => {
                part.renewals.extend(Learned.renewal(view).map(|renewal| (object.number, renewal)))
            }
        }
        Ok(())
    }

    fn savings(&self, whole: &Part<'_>, proposals: &[Proposal]) -> Result<Savings, Error> {
        let (names, book) = (&self.day.log.names, self.day.book);
        let (all_hot, paid) = (Bill::of(&whole.all_hot, names)?, Bill::of(&whole.paid, names)?);
        let of_bucket = |bill: &Bill, name: &str| bill.by_bucket.get(name).copied().unwrap_or(0);
        let buckets = self.day.buckets.iter().map(|(name, rules)| {
            let BucketRules { live, budget, risked, .. } = *rules;
            let all_hot = nano_usd(of_bucket(&all_hot, name))?;
            let paid = nano_usd(of_bucket(&paid, name))?;
            Ok((name.clone(), OfBucket { all_hot, paid, live, budget, risked }))
        });
        let compared =
            whole.compared.iter().map(|ledger| nano_usd(Bill::of(ledger, names)?.total_nanousd));
        let compared: Vec<i64> = compared.collect::<Result<_, Error>>()?;
        let tiers = whole.stocks.iter().map(|((bucket, tier), stock)| {
            let month = stock.in_a_tick.times(i128::from(MONTH_TICKS));
            let (rules, tier) = (self.buckets[*bucket as usize], book.tiers[*tier].name.clone());
            Ok(OfTier {
                bucket: names.buckets[*bucket as usize].clone(),
                copies: rules.map_or(1, |rules| rules.terms.copies_in(&tier)),
                tier,
                objects: stock.objects,
                size_bytes: stock.size_bytes,
                month: nano_usd(book.rounded(month).ok_or(Error::TooLarge)?.0)?,
            })
        });
        let unpriced = self.day.sent.values().filter(|tier| tier.is_none());
        let mut savings = Savings {
            from: self.window.from_s,
            until: self.window.until_s,
            decides: self.decides_s,
            owed: nano_usd(book.rounded(whole.owed).ok_or(Error::TooLarge)?.0)?,
            book: book.name.clone(),
            days: days(&all_hot, &paid)?,
            buckets: buckets.collect::<Result<_, Error>>()?,
            compared: if compared.is_empty() { 0 } else { self.window.until_s },
            least: compared.last().copied(),
            rules: compared::names().map(str::to_owned).zip(compared).collect(),
            tiers: tiers.collect::<Result<_, Error>>()?,
            moves: proposals.iter().take(MOVES_MAX).map(|proposal| shown(proposal, book)).collect(),
            planned: all(proposals),
            moved: Vec::new(),
            unpriced_objects: unpriced.count() as u64,
            demonstration: None,
        };
        savings.rules.retain(|name, _| compared::is_possible(name, book));
        Ok(savings)
    }
}

/// Ends an object that is gone after its last known read or move.
fn end_when_last_seen(lives: &mut [Life], placed: &[TierStep], now_s: u64) {
    if let Some(last) = lives.last_mut().filter(|life| life.until_s == now_s) {
        let read_s = last.reads.last().map_or(last.from_s, |read| read.at_s);
        let moved_s = placed.iter().map(|step| step.at_s + 1).filter(|at_s| *at_s < now_s).max();
        last.until_s = read_s.max(moved_s.unwrap_or(0));
        last.has_ended = true;
    }
}

/// Each day on which something was charged.
fn days(all_hot: &Bill, paid: &Bill) -> Result<Vec<savings::Day>, Error> {
    let days: BTreeSet<&String> = all_hot.by_day.keys().chain(paid.by_day.keys()).collect();
    let days = days.into_iter().map(|day| {
        let of = |bill: &Bill| nano_usd(bill.by_day.get(day).copied().unwrap_or(0));
        Ok(savings::Day { day: day.clone(), all_hot: of(all_hot)?, paid: of(paid)? })
    });
    days.collect()
}

fn shown(proposal: &Proposal, book: &Book) -> Move {
    Move {
        at: proposal.at_s,
        bucket: proposal.bucket.clone(),
        key: proposal.key.clone(),
        from: book.tiers[proposal.from].name.clone(),
        to: book.tiers[proposal.to].name.clone(),
        size_bytes: proposal.size_bytes,
        saves: proposal.saves,
        risk: proposal.risk,
        fee: Some(proposal.fee),
    }
}

fn all(proposals: &[Proposal]) -> savings::Planned {
    proposals.iter().fold(savings::Planned::default(), |sum, proposal| savings::Planned {
        objects: sum.objects + 1,
        size_bytes: sum.size_bytes.saturating_add(proposal.size_bytes),
        saves: sum.saves.saturating_add(proposal.saves),
        risk: sum.risk.saturating_add(proposal.risk),
    })
}

#[cfg(test)]
mod tests;
