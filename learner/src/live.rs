//! Computes one day's tiering plan for a running cluster: the costs and savings so far (the ledger), and the moves to
//! make next. It uses no cluster, network or clock. The caller provides the objects as a stream, so memory grows with
//! neither their number nor the length of the log.
//!
//! ```text
//! day         the input of a plan
//! terms       copies, the speed of restores and egress -> the prices of one bucket
//! copies      the number of copies on past days
//! placed      recorded moves -> the tier of an object, and its costs so far
//! proposals   an object and its forecast -> a move; all moves -> those that the risk budgets cover
//! in_place    the same for an adopted bucket, whose provider makes the moves
//! promotion   when the reads of an object have cost more than its return to the hot tier
//! compared    the costs under simple policies, and the optimum
//! totals      the costs and sizes of all objects -> the ledger
//! noncurrent  the versions that only the catalog shows -> their part of the ledger
//! savings     all results, as they are stored and shown
//! quote       the cost of one object in each tier
//! ```

pub mod day;
pub mod terms;
pub mod copies;
pub mod compared;
pub mod placed;
pub mod proposals;
pub mod in_place;
pub mod promotion;
mod totals;
pub mod noncurrent;
pub mod savings;
pub mod quote;

#[cfg(test)]
pub(crate) mod tests;

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Mutex, MutexGuard, PoisonError};

use vaultaire_proto::prices::Book;
use vaultaire_proto::prices::calendar::Ticks;
use vaultaire_proto::prices::card::ObjectPrices;
use vaultaire_proto::prices::exact::ExactAmount;
use vaultaire_proto::transfer::Transfer;

use crate::error::Error;
use crate::live::compared::Rules;
use crate::live::day::{BucketRules, CopyBack, Day};
use crate::live::placed::{Place, during, now};
use crate::live::proposals::{Proposal, Proposals};
use crate::live::savings::{MOVES_MAX, Savings};
use crate::live::terms::Terms;
use crate::live::totals::{MovedVersion, Stock, Totals};
use crate::logs::{ObjectName, Renewal};
use crate::model::forecaster::{TrainedForecaster, Training};
use crate::model::{self, train, weights};
use crate::objects::forecasts::{Forecaster, Object, Subject};
use crate::objects::hazards::Forecast;
use crate::objects::history::{self, Life, TierStep, Window};
use crate::objects::points::{self, Point};
use crate::objects::source::{self, BATCH_ACCESSES, BATCH_POINTS, Handle, KnownObject, Standing};
use crate::policies::learned::Learned;
use crate::policies::own_rule::RuleAnswers;
use crate::policies::policy::{ObjectView, Policy, ReadTotals};
use crate::pricing::{Mover, Prices};
use crate::profiles;
use crate::progress::Progress;
use crate::spill::spool::Spool;
use crate::stake::Stake;

#[derive(Debug)]
pub struct Planned {
    pub savings: Savings,
    /// The proposed moves, with the highest saving per risk first.
    pub proposals: Spool<Proposal>,
    pub renewals: Vec<PlannedRenewal>,
    /// The weights of the network if one was trained. None: one was given, or the log is too short.
    pub model: Option<Vec<u8>>,
}

/// A restored copy that should be kept longer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedRenewal {
    /// Its number in the log.
    pub object: u32,
    pub bucket: String,
    pub key: String,
    pub renewal: Renewal,
}

pub fn plan(day: &Day<'_>, progress: &Progress) -> Result<Planned, Error> {
    let window = Window::until_now(day.objects.times_s(), day.from_s, day.now_s)?;
    let decides_s = model::first_forecast_s(day.objects.times_s().0);
    // Training uses only what happened before its window begins, so this window begins now.
    let known = Window { from_s: day.now_s, until_s: day.now_s };
    let training = Training { seed: day.seed, given: day.model.clone(), train: &train::train };
    let forecaster = (day.now_s >= decides_s)
        .then(|| TrainedForecaster::new(day.objects, known, training, progress));
    let forecaster = forecaster.transpose()?;
    let trained =
        forecaster.as_ref().and_then(TrainedForecaster::last).filter(|_| day.model.is_none());
    let (ticks, books) = (history::ticks(day.book, window), day.books());
    let task = Task {
        day,
        window,
        ticks: &ticks,
        decides_s,
        forecaster: forecaster.as_ref(),
        buckets: day.objects.buckets().iter().map(|name| day.buckets.get(name)).collect(),
        books: &books,
        egress_byte: terms::client_byte(day.book),
        rules: if day.compare { Some(Rules::new(day, &books, window)?) } else { None },
        progress,
        decided: Mutex::default(),
    };
    let mut totals = Totals::new(day, &ticks, window);
    source::map_shares(day.objects, |share| task.share(share))?
        .into_iter()
        .for_each(|part| totals.merge(part));
    let Decided { proposals, rule_failures, renewals } =
        task.decided.into_inner().unwrap_or_else(PoisonError::into_inner);
    let (proposals, planned) = proposals.affordable(day.buckets, &books)?;
    let moves =
        proposals.records().take(MOVES_MAX).map(|proposal| Ok(totals::shown(&proposal?, day.book)));
    let moves = moves.collect::<Result<_, Error>>()?;
    let savings = Savings {
        decides: decides_s,
        moves,
        planned,
        rule_failures,
        ..totals.savings(day, window)?
    };
    Ok(Planned { savings, proposals, renewals, model: trained.map(weights::to_bytes).transpose()? })
}

/// The inputs that all threads share.
struct Task<'a> {
    day: &'a Day<'a>,
    window: Window,
    ticks: &'a Ticks,
    decides_s: u64,
    /// None: the log is too short for forecasts.
    forecaster: Option<&'a TrainedForecaster>,
    /// The tiering settings of each bucket of the log. None: it is not tiered.
    buckets: Vec<Option<&'a BucketRules>>,
    /// The price book for each set of pricing terms, such as the number of copies, that these buckets have.
    books: &'a BTreeMap<&'a Terms, Book>,
    /// The cost of sending one byte to a client.
    egress_byte: ExactAmount,
    /// None: no comparison was asked for.
    rules: Option<Rules<'a>>,
    progress: &'a Progress,
    decided: Mutex<Decided>,
}

#[derive(Default)]
struct Decided {
    rule_failures: BTreeMap<String, String>,
    proposals: Proposals,
    renewals: Vec<PlannedRenewal>,
}

/// Objects that wait for their forecasts, which are made many at once.
#[derive(Default)]
struct Batch<'a> {
    objects: Vec<Object>,
    circumstances: Vec<Circumstances<'a>>,
    accesses: usize,
}

/// The inputs of a decision other than the forecast.
#[derive(Clone, Copy)]
struct Circumstances<'a> {
    rules: &'a BucketRules,
    place: Place,
    has_moved: bool,
    standing: Standing,
    handle: Handle,
    transfer: Transfer,
}

impl<'a> Task<'a> {
    fn share(&self, share: usize) -> Result<Totals<'a>, Error> {
        let (mut totals, mut batch) =
            (Totals::new(self.day, self.ticks, self.window), Batch::default());
        self.day.objects.visit(share, self.day.now_s, &mut |mut object| {
            self.progress.accesses.fetch_add(object.accesses.len() as u64, Ordering::Relaxed);
            let Some(rules) = self.buckets[object.name.bucket as usize] else { return Ok(()) };
            if object.standing == Standing::Gone {
                end_when_last_seen(&mut object.lives, object.placed, self.day.now_s);
            }
            totals.unpriced_objects += u64::from(object.standing == Standing::Unpriced);
            if let Some(place) = self.charge(&object, rules, &mut totals) {
                self.add_if_due(object, (rules, place), &mut batch);
            }
            match batch.objects.len() >= BATCH_POINTS || batch.accesses >= BATCH_ACCESSES {
                true => self.propose(std::mem::take(&mut batch)),
                false => Ok(()),
            }
        })?;
        self.propose(batch).map(|()| totals)
    }

    fn book(&self, rules: &BucketRules) -> &'a Book {
        self.books.get(&rules.terms).unwrap_or(self.day.book)
    }

    fn prices<'b>(&'b self, rules: &BucketRules, cards: &'b [ObjectPrices]) -> Prices<'b> {
        Prices { book: self.book(rules), ticks: self.ticks, cards, egress_byte: self.egress_byte }
    }

    /// Charges all versions of an object, with its moves and without any, and counts it in its
    /// present tier. None: it does not exist.
    fn charge(
        &self,
        object: &KnownObject<'_>,
        rules: &BucketRules,
        totals: &mut Totals<'a>,
    ) -> Option<Place> {
        let KnownObject { name, lives, placed, .. } = object;
        let (window, bucket, mut present) = (self.window, name.bucket, None);
        let mover = if rules.in_place.is_some() { Mover::Provider } else { Mover::Worker };
        for (version, life) in
            lives.iter().enumerate().filter(|(_, life)| life.until_s >= window.from_s)
        {
            let moves = during(placed, lives, version);
            let cards = match moves.first().is_some_and(|first| first.at_s < rules.packed_since_s) {
                true => self.book(rules).single_cards(life.size_bytes),
                false => self.book(rules).cards(life.size_bytes),
            };
            let prices = self.prices(rules, &cards);
            let is_within =
                |renewal: &&Renewal| (life.from_s..life.until_s).contains(&renewal.at_s);
            let renewals: Vec<Renewal> =
                object.renewals.iter().filter(is_within).copied().collect();
            let charge_unmoved =
                |ledger| placed::charge((mover, prices), life, (&[], &[]), (window, ledger));
            totals.owed += if moves.is_empty() {
                charge_unmoved(totals.unmoved.for_bucket(bucket))
            } else {
                charge_unmoved(totals.all_hot.for_bucket(bucket));

                let book = self.day.book;
                let mut meter = MovedVersion {
                    paid: totals.paid.for_bucket(bucket),
                    avoided: totals.avoided.for_bucket(bucket),
                    hot_tick: book.rent(book.hot_tier().storage, life.size_bytes),
                };
                placed::charge((mover, prices), life, (moves, &renewals), (window, &mut meter))
            };
            if let Some(compared) = &self.rules {
                compared.charge(prices, rules, (life, *name), &mut totals.compared);
            }
            if life.until_s == self.day.now_s {
                let place = *present.insert(now(prices, (placed, &renewals), lives, version));
                let stock = Stock::of(life, place, &cards[place.tier]);
                totals.stocks.entry((bucket, place.tier)).or_default().add(stock);
            }
        }
        present
    }

    fn add_if_due(
        &self,
        object: KnownObject<'_>,
        (rules, place): (&'a BucketRules, Place),
        batch: &mut Batch<'a>,
    ) {
        let KnownObject { name, accesses, mut lives, placed, standing, handle, transfer, .. } =
            object;
        if self.forecaster.is_none() || standing == Standing::Fixed {
            return;
        }
        let Some(subject) = self.due(name, rules, &mut lives) else { return };
        let has_moved = !during(placed, &lives, subject.place).is_empty();
        let ObjectName { number, bucket, key } = name;
        batch.objects.push(Object {
            number,
            bucket,
            key: key.to_owned(),
            lives,
            subjects: vec![subject],
        });
        batch.circumstances.push(Circumstances {
            rules,
            place,
            has_moved,
            standing,
            handle,
            transfer,
        });
        batch.accesses += accesses.len();
    }

    /// The last version, if it exists and a decision about it is due.
    fn due(
        &self,
        name: ObjectName<'_>,
        rules: &BucketRules,
        lives: &mut [Life],
    ) -> Option<Subject> {
        // All objects are due if earlier plans had no effect: in shadow mode, or while the log was too short.
        let has_decided = rules.live && self.day.planned_s >= self.decides_s;
        let planned_s = if has_decided { self.day.planned_s } else { 0 };
        let now_s = self.day.now_s;
        let place = lives.len().checked_sub(1)?;
        let life = lives.last_mut().filter(|life| life.until_s == now_s)?;
        // Extend the life past midnight, because a version that ends at a midnight gets no decision there.
        life.until_s = now_s + 1;
        if planned_s > 0 {
            let points = points::of(&life.within(self.window)?);
            points.last().filter(|point| point.at_s > planned_s)?;
        }
        let life = life.within(Window { from_s: now_s, until_s: now_s + 1 })?;
        let points = vec![Point { at_s: now_s, idle_since_s: life.idle_since_s, reads: 0 }];
        Some(Subject { place, is_index: profiles::is_index(name.key), life, points })
    }

    fn propose(&self, Batch { objects, circumstances, .. }: Batch<'_>) -> Result<(), Error> {
        let Some(forecaster) = self.forecaster else { return Ok(()) };
        let forecasts = forecaster.forecasts(&objects)?;
        let mut answers = BTreeMap::new();
        for ((object, circumstances), forecasts) in objects.iter().zip(circumstances).zip(forecasts)
        {
            let answers = answers
                .entry(object.bucket)
                .or_insert_with(|| self.ask_rule(object.bucket, circumstances.rules, &objects));
            for (subject, forecast) in object.subjects.iter().zip(&forecasts) {
                self.decide((object, subject), circumstances, forecast.as_ref(), answers.as_ref())?;
            }
        }
        Ok(())
    }

    /// Runs a bucket's custom policy. None: it has none. A policy that fails is not run again, and other buckets
    /// are unaffected.
    fn ask_rule(
        &self,
        bucket: u32,
        rules: &BucketRules,
        objects: &[Object],
    ) -> Option<RuleAnswers> {
        let (program, names) = (rules.own_rule.as_deref()?, self.day.objects.buckets());
        let name = &names[bucket as usize];
        if self.decided().rule_failures.contains_key(name) {
            return Some(RuleAnswers::default());
        }
        let own = objects.iter().filter(|object| object.bucket == bucket);
        let answers = RuleAnswers::ask(program, (self.book(rules), &rules.allowed), names, own);
        Some(answers.unwrap_or_else(|error| {
            self.decided().rule_failures.insert(name.clone(), error.to_string());
            RuleAnswers::default()
        }))
    }

    fn decided(&self) -> MutexGuard<'_, Decided> {
        self.decided.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds the decision of the bucket's custom policy, or else of the policy `learned`, for an object.
    fn decide(
        &self,
        (object, subject): (&Object, &Subject),
        Circumstances { rules, place, has_moved, standing, handle, transfer }: Circumstances<'_>,
        forecast: Option<&Forecast>,
        answers: Option<&RuleAnswers>,
    ) -> Result<(), Error> {
        let now_s = self.day.now_s;
        let cards = self.book(rules).cards_of(subject.life.size_bytes, transfer);
        let recent_s = place.entered_s.max(now_s.saturating_sub(in_place::RECENT_S));
        let mut reads_there = ReadTotals::default();
        let reads = object.lives[subject.place].reads.iter().rev();
        reads.take_while(|read| read.at_s >= recent_s).for_each(|read| reads_there.add(*read));
        let view = ObjectView {
            prices: self.prices(rules, &cards),
            allowed: &rules.allowed,
            object: ObjectName { number: object.number, bucket: object.bucket, key: &object.key },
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
            reads_there,
            forecast,
        };
        let proposal = match rules.in_place {
            None if let Some(answers) = answers => Stake::of_rule(view, answers.decide(view))?
                .map_or(Ok(None), |stake| Proposal::of(view, stake))?,
            None => Proposal::new(view)?,
            // An adopted object that another client put into a colder class is not moved to a warmer one.
            Some(_) if place.tier != self.day.book.hot && !has_moved => {
                in_place::proposal(view, CopyBack::Closed)?
            }
            Some(copy_back) => in_place::proposal(view, copy_back)?,
        };
        let bucket = || self.day.objects.buckets()[object.bucket as usize].clone();

        match proposal {
            // The risk of a move in progress was already charged when the move was queued.
            Some(proposal)
                if [Standing::Unpriced, Standing::Underway(proposal.to)].contains(&standing) => {}
            Some(mut proposal) => {
                (proposal.bucket, proposal.handle) = (bucket(), handle);
                proposal.transfer = transfer;
                self.decided().proposals.add(proposal, rules)?;
            }
            None => {
                if let Some(renewal) = Learned.renewal(view) {
                    let (object, key) = (object.number, object.key.clone());
                    self.decided().renewals.push(PlannedRenewal {
                        object,
                        bucket: bucket(),
                        key,
                        renewal,
                    });
                }
            }
        }
        Ok(())
    }
}

/// Ends an object that no longer exists, but whose DELETE is not logged, at its last known read or move.
fn end_when_last_seen(lives: &mut [Life], placed: &[TierStep], now_s: u64) {
    if let Some(last) = lives.last_mut().filter(|life| life.until_s == now_s) {
        let read_s = last.reads.last().map_or(last.from_s, |read| read.at_s);
        let moved_s = placed.iter().map(|step| step.at_s + 1).filter(|at_s| *at_s < now_s).max();
        last.until_s = read_s.max(moved_s.unwrap_or(0));
        last.has_ended = true;
    }
}
