//! Measures what loss budgets save, and lose at worst. Simulated clusters replay one log.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

use clap::Parser;
use serde_json::{Value, json};
use vaultaire_benches::{Error, print_result};
use vaultaire_learner::live::day::{BucketRules, Day};
use vaultaire_learner::live::savings::Savings;
use vaultaire_learner::live::terms::Terms;
use vaultaire_learner::live::{self, Planned};
use vaultaire_learner::logs::read_options::ReadLimits;
use vaultaire_learner::logs::{Log, files};
use vaultaire_learner::model::network::Ensemble;
use vaultaire_learner::model::weights;
use vaultaire_learner::objects::history::TierStep;
use vaultaire_learner::objects::source::LoggedObjects;
use vaultaire_learner::progress::Progress;
use vaultaire_proto::prices::calendar::{DAY_S, Date};
use vaultaire_proto::prices::{Book, books};

/// As in a cluster, a model serves for half of the time that it was trained on, at most this.
const MODEL_S_MAX: u64 = 30 * DAY_S;

#[derive(Debug, Parser)]
struct Args {
    #[arg(long)]
    log: PathBuf,
    /// The budgets, in months of a bucket's cost in the hot tier when its objects begin to move.
    #[arg(long, value_delimiter = ',', default_value = "0.25,0.5,1,2,4,1000")]
    months: Vec<f64>,
    /// The day of the log from which objects move.
    #[arg(long, default_value_t = 30)]
    live_from_day: u64,
    /// The seed of the training.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

/// A simulated cluster with one budget.
#[derive(Default)]
struct Cluster {
    months: f64,
    budgets: BTreeMap<String, i64>,
    risked: BTreeMap<String, i64>,
    placed: BTreeMap<u32, Vec<TierStep>>,
    savings: Savings,
    moves: usize,
}

/// A model, and when it was trained.
type TrainedModel = Option<(u64, Arc<Ensemble>)>;

fn main() -> ExitCode {
    print_result(measure(&Args::parse()))
}

fn measure(args: &Args) -> Result<Value, Error> {
    let (whole, book) = (files::read(&args.log, None, |_| ())?, books::builtin());
    let live_s = (whole.first_s / DAY_S + args.live_from_day) * DAY_S;
    let log = log_until(args, live_s)?;
    let watched = night(&log, &book, args.seed, None, &Cluster::new(0.0), live_s)?;
    let mut clusters: Vec<Cluster> =
        args.months.iter().map(|months| Cluster::new(*months)).collect();
    for cluster in &mut clusters {
        cluster.begin(&watched.savings);
    }
    let mut trained: TrainedModel = None;
    for now_s in (live_s..=(whole.last_s / DAY_S + 1) * DAY_S).step_by(DAY_S as usize) {
        let log = log_until(args, now_s)?;
        let serves_s = |at_s: u64| ((at_s - log.first_s) / 2).min(MODEL_S_MAX);
        trained = trained.filter(|(at_s, _)| now_s < at_s + serves_s(*at_s));
        for cluster in &mut clusters {
            let model = trained.as_ref().map(|(_, model)| Arc::clone(model));
            let planned = night(&log, &book, args.seed, model, cluster, now_s)?;
            if let Some(bytes) = &planned.model {
                trained = Some((now_s, Arc::new(weights::from_bytes(bytes)?)));
            }
            cluster.carry_out(planned, now_s)?;
        }
    }
    Ok(clusters.iter().map(Cluster::to_json).collect())
}

fn log_until(args: &Args, until_s: u64) -> Result<Log, Error> {
    let limits = ReadLimits { until_s, ..ReadLimits::default() };
    Ok(files::read_within(limits, &args.log, None, |_| ())?)
}

fn night(
    log: &Log,
    book: &Book,
    seed: u64,
    model: Option<Arc<Ensemble>>,
    cluster: &Cluster,
    now_s: u64,
) -> Result<Planned, Error> {
    let (buckets, until_s) = (cluster.rules(log, book), cluster.savings.until);
    let day = Day {
        objects: &LoggedObjects::new(log, 1).moved(&cluster.placed),
        book,
        from_s: 0,
        now_s,
        // As in a cluster, everything is planned again each month.
        planned_s: if month(until_s) == month(now_s) { until_s } else { 0 },
        buckets: &buckets,
        model,
        seed,
        compare: false,
    };
    Ok(live::plan(&day, &Progress::default())?)
}

fn month(at_s: u64) -> (u32, u8) {
    let date = Date::of_day(at_s / DAY_S);
    (date.year, date.month)
}

impl Cluster {
    fn new(months: f64) -> Self {
        Self { months, ..Self::default() }
    }

    /// Sets each bucket's budget from its current cost in the hot tier.
    fn begin(&mut self, watched: &Savings) {
        for tier in &watched.tiers {
            let budget = (tier.month as f64 * self.months) as i64;
            *self.budgets.entry(tier.bucket.clone()).or_default() += budget;
        }
    }

    fn rules(&self, log: &Log, book: &Book) -> BTreeMap<String, BucketRules> {
        let instant = (0..book.tiers.len()).filter(|tier| book.tiers[*tier].restore.is_none());
        let allowed: Vec<usize> = instant.collect();
        let rules = |name: &String| {
            // Savings may be risked again.
            let ledger = self.savings.buckets.get(name);
            let saved = ledger.map_or(0, |ledger| (ledger.all_hot - ledger.paid).max(0));
            let of = |amounts: &BTreeMap<String, i64>| amounts.get(name).copied().unwrap_or(0);
            let budget = of(&self.budgets).saturating_add(saved);
            let allowed = allowed.clone();
            let (risked, terms) = (of(&self.risked), Terms::default());
            (
                name.clone(),
                BucketRules {
                    allowed,
                    live: true,
                    budget,
                    risked,
                    terms,
                    ..BucketRules::default()
                },
            )
        };
        log.names.buckets.iter().map(rules).collect()
    }

    fn carry_out(&mut self, planned: Planned, now_s: u64) -> Result<(), Error> {
        for proposal in planned.proposals.records() {
            let proposal = proposal?;
            let step = TierStep { at_s: now_s, tier: proposal.to };
            self.placed.entry(proposal.object).or_default().push(step);
            *self.risked.entry(proposal.bucket).or_default() += proposal.risk;
            self.moves += 1;
        }
        self.savings = planned.savings;
        Ok(())
    }

    fn to_json(&self) -> Value {
        let sum = |amount: fn(&live::savings::OfBucket) -> i64| -> i64 {
            self.savings.buckets.values().map(amount).sum()
        };
        let (all_hot, paid) = (sum(|one| one.all_hot), sum(|one| one.paid));
        let budget: i64 = self.budgets.values().sum();
        let lost = |(name, one): (&String, &live::savings::OfBucket)| {
            let budget = self.budgets.get(name).copied().unwrap_or(0).max(1);
            (one.paid - one.all_hot) as f64 / budget as f64
        };
        let worst = self.savings.buckets.iter().map(lost).fold(f64::MIN, f64::max);
        json!({
            "months": self.months,
            "all_hot": all_hot,
            "paid": paid,
            "owed": self.savings.owed,
            "paid_over_all_hot": paid as f64 / all_hot as f64,
            "with_owed_over_all_hot": (paid + self.savings.owed) as f64 / all_hot as f64,
            "budget": budget,
            "most_lost_of_a_budget": worst,
            "moves": self.moves,
        })
    }
}
