//! Prices a whole log under every policy and under the optimum. Objects do not affect each other
//! here, so they are divided among threads.

use std::collections::BTreeMap;

use vaultaire_proto::prices::Book;

use crate::bill::decisions::{Decision, DecisionLog, RecordingOptions};
use crate::bill::present::Present;
use crate::error::Error;
use crate::guard::{self, GuardResources};
use crate::lifecycle::{self, Lifecycle};
use crate::logs::Log;
use crate::model::forecaster::{TrainedForecaster, Training};
use crate::model::{train, weights};
use crate::objects::forecasts::Forecaster;
use crate::objects::history::{self, Window};
use crate::objects::source::LoggedObjects;
use crate::options::Options;
use crate::policies::policy::Policy;
use crate::policies::{self, PolicyContext, idle};
use crate::pricing::Mover;
use crate::progress::Progress;
use crate::report::{self, Bill, Report};
use crate::simulator::simulation::Simulation;
use crate::spill::sorter::Sorted;

/// The name under which the optimum appears among the policies.
pub const OPTIMUM: &str = "optimum";

#[derive(Debug)]
pub struct SimulationResult {
    pub report: Report,
    /// In time order; empty unless they were asked for.
    pub decisions: Sorted<Decision>,
    /// Names of the policies, indexed by `Decision::policy`.
    pub names: Vec<&'static str>,
    /// The weights of the last network, if one was used.
    pub model: Option<Vec<u8>>,
}

/// Simulates a log, and trains a network first if a policy needs one.
pub fn run(
    log: &Log,
    book: &Book,
    options: &Options,
    keep: RecordingOptions<'_>,
    progress: &Progress,
) -> Result<SimulationResult, Error> {
    // Unknown names are reported before the training, which takes long.
    let names = selected_policies(&options.policies)?;
    let window = Window::of(log, options.charge_from_s)?;
    let learnt = match names.iter().any(|name| policies::needs_forecasts(name)) {
        true => {
            let objects = LoggedObjects::new(log, options.threads.get());
            let (seed, given) = (options.seed, options.model.clone());
            let training = Training { seed, given, train: &train::train };
            Some(TrainedForecaster::new(&objects, window, training, progress)?)
        }
        false => None,
    };
    let forecaster = learnt.as_ref().map(|learnt| learnt as &dyn Forecaster);
    let mut outcome = run_with_forecaster(log, book, options, keep, forecaster, progress)?;
    outcome.model =
        learnt.as_ref().and_then(TrainedForecaster::last).map(weights::to_bytes).transpose()?;
    outcome.report.model = outcome.model.as_deref().map(weights::hash);
    Ok(outcome)
}

pub fn run_with_forecaster(
    log: &Log,
    book: &Book,
    options: &Options,
    keep: RecordingOptions<'_>,
    forecaster: Option<&dyn Forecaster>,
    progress: &Progress,
) -> Result<SimulationResult, Error> {
    let window = Window::of(log, options.charge_from_s)?;
    let allowed = options.allowed(book);
    let objects = LoggedObjects::new(log, 1);
    let world = PolicyContext { objects: &objects, book, window, allowed: &allowed };
    let chosen = selected_policies(&options.policies)?;
    let is_guarded = chosen.contains(&guard::NAME);
    let tried = chosen.iter().filter_map(|name| policies::by_name(name, world).transpose());
    let tried: Vec<Box<dyn Policy>> = tried.collect::<Result<_, Error>>()?;
    let common = chosen.contains(&lifecycle::NAME);
    let common = common.then(|| (lifecycle::NAME, Some(Lifecycle::common(book, &allowed))));
    let own = options.present_rules.is_given.then_some((lifecycle::PRESENT, None));
    let ticks = history::ticks(book, window);
    let decision_log = DecisionLog::new(keep, options.events_max);
    let guard_book = book_of_guard(book, options);
    let simulation = Simulation {
        log,
        book,
        ticks: &ticks,
        window,
        allowed: &allowed,
        egress: options.egress.unwrap_or_default(),
        policies: tried,
        own_rule: options.own_rule.as_deref(),
        provided: common.into_iter().chain(own).collect(),
        present: Present::new(log, book, &options.present_rules),
        mover: options.mover,
        is_guarded,
        guard_book: &guard_book,
        forecaster,
        decision_log: &decision_log,
        progress,
    };
    let mut whole = simulation.simulate_all(options.threads.get())?;
    let mut bills_by_policy = BTreeMap::new();
    let mut guarded_after_migration = None;
    if let Some(all_hot) = whole.ledgers.last().filter(|_| is_guarded) {
        let mut budgets = guard::budgets(all_hot, &log.names)?;
        options.budget.into_iter().for_each(|budget| budgets.fill(budget.0));
        let resources = GuardResources { events_max: options.events_max, progress };
        let mut events = std::mem::take(&mut whole.guard_inputs);
        let guarded = simulation.run_guard((&mut events, &budgets), false, resources)?;
        bills_by_policy.insert(guard::NAME.to_owned(), Bill::guarded(&guarded, &log.names)?);

        if options.mover == Mover::Provider && events.iter().any(|log| log.has_cold_start) {
            let resources = GuardResources { events_max: options.events_max, progress };
            let migrated = simulation.run_guard((&mut events, &budgets), true, resources)?;
            guarded_after_migration = Some(Bill::guarded(&migrated, &log.names)?);
        }
    }
    let mut bills = whole.ledgers.iter().map(|ledger| Bill::of(ledger, &log.names));
    let mut next = || bills.next().unwrap_or_else(|| Ok(Bill::default()));
    for name in simulation.names() {
        bills_by_policy.insert(name.to_owned(), next()?);
    }
    let mut report = Report {
        charge_from: window.from_s,
        until: window.until_s,
        versions: whole.versions,
        model: None,
        tiers: simulation.allowed.iter().map(|tier| book.tiers[*tier].name.clone()).collect(),
        calibration: forecaster.map(|_| whole.calibration),
        days_enough: report::days_enough(book, &allowed),
        today: next()?,
        optimum: next()?,
        all_hot: next()?,
        policies: bills_by_policy,
        guarded_after_migration,
        savings: BTreeMap::new(),
        baseline_saving: None,
    };
    report.savings = report.savings_by_name();
    report.baseline_saving = options.baseline.and_then(|_| report.saving_over_automatic_tier());
    let names = simulation.names().chain(is_guarded.then_some(guard::NAME)).chain([OPTIMUM]);
    let names = names.collect();
    Ok(SimulationResult { report, decisions: decision_log.finish()?, names, model: None })
}

/// The book of a cluster whose tiers are the provider's classes. A running cluster's own book names its cloud tiers.
fn book_of_guard(book: &Book, options: &Options) -> Book {
    let mut book = Book { hot: options.baseline.unwrap_or(book.hot), ..book.clone() };

    if options.mover == Mover::Provider {
        book.tiers.iter_mut().for_each(|tier| tier.takes_uploads = true);
    }
    book
}

/// The policies asked for, in the order of `policies::NAMES`.
pub fn selected_policies(names: &[String]) -> Result<Vec<&'static str>, Error> {
    let known = policies::NAMES;
    let names = names.iter().map(|name| match name.as_str() {
        idle::FORMER_NAME => idle::NAME,
        name => name,
    });
    let names: Vec<&str> = names.collect();
    if let Some(name) = names.iter().find(|name| !known.contains(name)) {
        return Err(Error::NoSuchPolicy { name: (*name).to_owned(), known: known.join(", ") });
    }
    let is_wanted = |name: &&str| names.is_empty() || names.contains(name);
    Ok(known.into_iter().filter(is_wanted).collect())
}
