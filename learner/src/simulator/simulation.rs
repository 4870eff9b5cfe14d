//! Prices every object of an access log under every tiering policy, divided among threads.

use std::sync::atomic::Ordering;

use vaultaire_proto::money::NanoUsd;
use vaultaire_proto::prices::Book;
use vaultaire_proto::prices::calendar::Ticks;
use vaultaire_proto::prices::exact::ExactAmount;

use crate::bill::calibration::Calibration;
use crate::bill::decisions::{Decision, DecisionBatch, DecisionKind, DecisionLog, TierMove};
use crate::bill::ledger::Ledger;
use crate::bill::present::{Course, Present};
use crate::error::Error;
use crate::guard::event_log::EventLog;
use crate::guard::replay::ReplayConfig;
use crate::guard::{self, GuardOutcome, GuardResources};
use crate::lifecycle::{Lifecycle, Transition};
use crate::logs::Log;
use crate::logs::accesses::AccessShare;
use crate::objects::forecasts::{Forecaster, Object, Subject};
use crate::objects::hazards::Forecast;
use crate::objects::history::{self, Life, TierStep, Window};
use crate::objects::source::{BATCH_ACCESSES, BATCH_POINTS};
use crate::policies;
use crate::policies::own_rule::{self, RuleAnswers, RuleProgram};
use crate::policies::policy::{ObjectView, Policy};
use crate::pricing::{Itinerary, Mover, Prices, Total, charge_from, charge_moves};
use crate::progress::Progress;
use crate::{optimum, shares};

/// What all threads share.
pub struct Simulation<'a> {
    pub log: &'a Log,
    pub book: &'a Book,
    pub ticks: &'a Ticks,
    pub window: Window,
    pub allowed: &'a [usize],
    pub egress: NanoUsd,
    pub policies: Vec<Box<dyn Policy>>,
    pub own_rule: Option<&'a dyn RuleProgram>,
    /// Rules that the provider carries out by itself, with their names. None: the present ones.
    pub provided: Vec<(&'static str, Option<Lifecycle>)>,
    pub present: Present<'a>,
    /// Who moves objects today.
    pub mover: Mover,
    pub is_guarded: bool,
    /// The book by which `guarded` is priced. Its hot tier is the baseline.
    pub guard_book: &'a Book,
    pub forecaster: Option<&'a dyn Forecaster>,
    pub decision_log: &'a DecisionLog<'a>,
    pub progress: &'a Progress,
}

/// What one thread computed.
#[derive(Default)]
pub struct ShareResult<'a> {
    /// One for each policy, then one for what is paid today, the optimum and everything hot.
    pub ledgers: Vec<Ledger<'a>>,
    pub versions: u64,
    pub calibration: Calibration,
    /// Input of the guard: one item for each thread.
    pub guard_inputs: Vec<EventLog>,
}

impl<'a> Simulation<'a> {
    /// The policies in the order of their ledgers, without `guarded`.
    pub fn names(&self) -> impl Iterator<Item = &'static str> {
        let policies = self
            .policies
            .iter()
            .map(|policy| policy.name())
            .chain(self.own_rule.map(|_| own_rule::NAME));
        policies.chain(self.provided.iter().map(|(name, _)| *name))
    }

    /// Divides the objects among threads and merges the results.
    pub fn simulate_all(&self, threads: usize) -> Result<ShareResult<'a>, Error> {
        let shares = self.log.accesses.shares(threads);
        let mut whole = self.empty_result();
        for result in shares::map_shares(&shares, |share| self.simulate_share(share))? {
            whole.versions += result.versions;
            whole.calibration.merge(&result.calibration);
            whole.guard_inputs.extend(result.guard_inputs);
            for (own, theirs) in whole.ledgers.iter_mut().zip(result.ledgers) {
                own.merge(theirs);
            }
        }
        Ok(whole)
    }

    /// Runs the policy `guarded`, which needs the events of all objects. With `starts_hot`, no decision is recorded.
    pub fn run_guard(
        &self,
        (logs, budgets): (&mut [EventLog], &[i128]),
        starts_hot: bool,
        resources: GuardResources<'_>,
    ) -> Result<GuardOutcome<'a>, Error> {
        let keeps_decisions = self.decision_log.keep.decisions && !starts_hot;
        let config = ReplayConfig {
            starts_hot,
            names: &self.log.names,
            book: self.guard_book,
            former_hot: self.book.hot,
            ticks: self.ticks,
            from_s: self.window.from_s,
            allowed: self.allowed,
            egress_byte: self.book.for_bytes(self.egress, 1),
            recorded_as: keeps_decisions.then_some(self.names().count()),
        };
        let empty = Ledger::new(self.book, self.ticks, self.window);
        guard::run(config, (&empty, budgets), logs, (resources, self.decision_log))
    }

    fn empty_result(&self) -> ShareResult<'a> {
        let ledger = Ledger::new(self.book, self.ticks, self.window);
        ShareResult { ledgers: vec![ledger; self.names().count() + 3], ..ShareResult::default() }
    }

    fn simulate_share(&self, share: &AccessShare<'_>) -> Result<ShareResult<'a>, Error> {
        let mut result = self.empty_result();
        if self.is_guarded {
            result.guard_inputs.push(EventLog::new(self.window)?);
        }
        let (mut objects, mut courses, mut points, mut accesses) = (Vec::new(), Vec::new(), 0, 0);
        let mut share = share.objects();
        while let Some(object_accesses) = share.next_object()? {
            let mut lives = history::lives(self.log, self.window.until_s, object_accesses)?;
            let number = object_accesses[0].object;
            courses.push(self.present.place(
                &self.log.facts(number),
                &mut lives,
                self.window.from_s,
            ));
            let object = Object::new(self.log.names.of(number), lives, self.window);
            points += object.subjects.iter().map(|subject| subject.points.len() + 1).sum::<usize>();
            objects.push(object);
            accesses += object_accesses.len();
            if points >= BATCH_POINTS || accesses >= BATCH_ACCESSES {
                self.price_batch(
                    &std::mem::take(&mut objects),
                    &std::mem::take(&mut courses),
                    &mut result,
                )?;
                (points, accesses) = (0, 0);
            }
            self.progress.accesses.fetch_add(object_accesses.len() as u64, Ordering::Relaxed);
        }
        self.price_batch(&objects, &courses, &mut result)?;
        Ok(result)
    }

    fn price_batch(
        &self,
        objects: &[Object],
        courses: &[Vec<Course>],
        result: &mut ShareResult<'a>,
    ) -> Result<(), Error> {
        let forecasts = self.forecaster.map(|forecaster| forecaster.forecasts(objects));
        let mut forecasts = forecasts.transpose()?.unwrap_or_default().into_iter();
        let ask = |rule| {
            RuleAnswers::ask(rule, (self.book, self.allowed), &self.log.names.buckets, objects)
        };
        let answers = self.own_rule.map(ask).transpose()?;
        let mut tried: Vec<&dyn Policy> = self.policies.iter().map(Box::as_ref).collect();
        tried.extend(answers.as_ref().map(|answers| answers as &dyn Policy));
        let mut batch = DecisionBatch::default();
        for (object, courses) in objects.iter().zip(courses) {
            for subject in &object.subjects {
                result.versions += 1;
                let forecasts = forecasts.next().unwrap_or_default();
                result.calibration.add(subject, &forecasts, self.window.until_s);
                self.simulate_version(
                    &tried,
                    (subject, &courses[subject.place]),
                    &forecasts,
                    result,
                    &mut batch,
                );
                for log in &mut result.guard_inputs {
                    log.record(subject, &forecasts)?;
                }
            }
        }
        self.decision_log.add(batch)
    }

    /// Prices one object version under every policy.
    fn simulate_version(
        &self,
        tried: &[&dyn Policy],
        (subject, course): (&Subject, &Course),
        forecasts: &[Option<Forecast>],
        result: &mut ShareResult<'a>,
        batch: &mut DecisionBatch,
    ) {
        let life = &subject.life;
        let cards = self.book.cards(life.size_bytes);
        let egress_byte = self.book.for_bytes(self.egress, 1);
        let prices = Prices { book: self.book, ticks: self.ticks, cards: &cards, egress_byte };
        let bucket = self.log.names.bucket_of(life.object);
        // A provider's lifecycle transitions may cost less than any move by a worker.
        let mut provided = Vec::new();
        for (index, policy) in tried.iter().copied().enumerate() {
            let mut decided = |view: ObjectView<'_>, step: TierStep| {
                if self.decision_log.keep.records.is_some() {
                    batch.records.extend(policy.record(view, step, &self.log.names));
                }
            };
            let of_life = (subject, self.log.names.of(life.object));
            let itinerary =
                policies::itinerary(policy, prices, self.allowed, of_life, forecasts, &mut decided);
            let ledger = result.ledgers[index].for_bucket(bucket);
            let owed = charge_moves(policy.mover(), prices, life, &itinerary, ledger);
            ledger.owe(owed);
            self.record(index, life, &itinerary, batch);
            provided.extend((policy.mover() == Mover::Provider).then_some(itinerary));
        }
        let key = self.log.names.key(life.object);
        for (place, (_, rules)) in self.provided.iter().enumerate() {
            let itinerary = rules.as_ref().map_or_else(
                || course.itinerary(life),
                |rules| rules.steps(self.book, life, key).into(),
            );
            let index = tried.len() + place;
            let ledger = result.ledgers[index].for_bucket(bucket);
            let owed = charge_moves(Mover::Provider, prices, life, &itinerary, ledger);
            ledger.owe(owed);
            self.record(index, life, &itinerary, batch);
            provided.push(itinerary);
        }
        // A provider takes an object out of a colder tier without reading it.
        let at_once = |tier: &usize| Lifecycle::of_all(vec![Transition { days: 0, tier: *tier }]);
        let colder = self.allowed.iter().filter(|_| life.present.is_some()).map(at_once);
        provided.extend(colder.map(|rules| rules.steps(self.book, life, key).into()));
        provided.push(course.itinerary(life));
        self.simulate_references(prices, life, &provided, (result, batch));
    }

    /// Prices one version under the current rules, under the optimum, and in the hot tier. `provided` has the
    /// itineraries that lifecycle rules could give it; the last one is the current one.
    fn simulate_references(
        &self,
        prices: Prices<'_>,
        life: &Life,
        provided: &[Itinerary],
        (result, batch): (&mut ShareResult<'a>, &mut DecisionBatch),
    ) {
        let (bucket, count) = (self.log.names.bucket_of(life.object), self.names().count());
        let [.., today, optimum, all_hot] = &mut result.ledgers[..] else { return };
        if let Some(itinerary) = provided.last() {
            charge_moves(self.mover, prices, life, itinerary, today.for_bucket(bucket));
        }
        let (best, cost) = optimum::itinerary(prices, self.allowed, life);
        let mut least = (cost, &best, Mover::Worker);
        let without_egress = Prices { egress_byte: ExactAmount::ZERO, ..prices };
        // Where nothing moves an object out of the hot tier, the optimum has considered that already.
        let elsewhere = |itinerary: &&Itinerary| {
            life.present.is_some() || itinerary.steps.iter().any(|step| step.tier != self.book.hot)
        };
        for itinerary in provided.iter().filter(elsewhere) {
            let mut total = Total { ticks: self.ticks, amount: ExactAmount::ZERO };
            charge_moves(Mover::Provider, without_egress, life, itinerary, &mut total);
            if total.amount < least.0 {
                least = (total.amount, itinerary, Mover::Provider);
            }
        }
        let (_, itinerary, mover) = least;
        charge_moves(mover, prices, life, itinerary, optimum.for_bucket(bucket));
        self.record(count + usize::from(self.is_guarded), life, itinerary, batch);
        let all_hot = all_hot.for_bucket(bucket);
        charge_from(self.book.hot, Mover::Worker, prices, life, &Itinerary::default(), all_hot);
    }

    fn record(&self, policy: usize, life: &Life, itinerary: &Itinerary, batch: &mut DecisionBatch) {
        if !self.decision_log.keep.decisions {
            return;
        }
        let mut add = |kind| batch.decisions.push(Decision { object: life.object, policy, kind });
        let mut from = (!life.is_new).then(|| life.present.unwrap_or(self.book.hot));
        for step in itinerary.steps.iter().filter(|step| step.at_s >= life.from_s) {
            add(DecisionKind::Move(TierMove { from, step: *step }));
            from = Some(step.tier);
        }
        itinerary.renewals.iter().copied().map(DecisionKind::Renewal).for_each(add);
    }
}
