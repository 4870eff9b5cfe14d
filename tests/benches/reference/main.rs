//! `vaultaire-reference`: what the policy `learned` costs with the network that Vaultaire trains,
//! and with gradient-boosted trees that learnt from the same samples. It simulates one log and
//! prints one JSON object; what is compared is up to `run`.

mod trees;

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::process::ExitCode;
use std::thread;
use std::time::Instant;

use clap::Parser;
use serde_json::{Value, json};
use vaultaire_benches::{Error, print_result};
use vaultaire_learner::bill::decisions::RecordingOptions;
use vaultaire_learner::guard;
use vaultaire_learner::lifecycle::file::LifecycleFile;
use vaultaire_learner::logs::{Log, files};
use vaultaire_learner::model::forecaster::{Train, TrainedForecaster, Training};
use vaultaire_learner::model::{Model, train};
use vaultaire_learner::objects::history::Window;
use vaultaire_learner::objects::source::LoggedObjects;
use vaultaire_learner::options::{Invocation, Options};
use vaultaire_learner::policies::learned;
use vaultaire_learner::pricing::Mover;
use vaultaire_learner::progress::Progress;
use vaultaire_learner::report::Report;
use vaultaire_learner::simulator::simulate;
use vaultaire_proto::prices::books;

use crate::trees::Process;

#[derive(Debug, Parser)]
struct Args {
    /// The log: a table with the header timestamp,bucket,key,operation,size,bytes.
    #[arg(long)]
    log: PathBuf,
    /// Charge from this time on, in seconds since 1970. Earlier accesses are only learnt from.
    #[arg(long)]
    charge_from: Option<u64>,
    /// The seed of the training.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Also compute the bill with tiers whose objects must be restored.
    #[arg(long)]
    allow_archive: bool,
    /// A Python interpreter with LightGBM.
    #[arg(long)]
    python: PathBuf,
    /// The script that trains the trees.
    #[arg(long)]
    script: PathBuf,
}

fn main() -> ExitCode {
    print_result(measure(&Args::parse()))
}

fn measure(args: &Args) -> Result<Value, Error> {
    let log = files::read(&args.log, None, |_| ())?;
    let threads = thread::available_parallelism().unwrap_or(NonZeroUsize::MIN);
    let comparison = Comparison { log: &log, args, threads };
    let process = Process::start(&args.python, &args.script, threads)?;
    Ok(json!({
        "candle": comparison.train_and_report(&train::train)?,
        "lightgbm": comparison.train_and_report(&|examples, seed| process.train(examples, seed))?,
    }))
}

/// The inputs that both models share.
struct Comparison<'a> {
    log: &'a Log,
    args: &'a Args,
    threads: NonZeroUsize,
}

impl Comparison<'_> {
    /// Trains a model and reports its costs, for each choice of tiers.
    fn train_and_report<M: Model>(&self, train: &Train<'_, M>) -> Result<Value, Error> {
        let begun = Instant::now();
        let window = Window::of(self.log, self.args.charge_from)?;
        let objects = LoggedObjects::new(self.log, self.threads.get());
        let training = Training { seed: self.args.seed, given: None, train };
        let learnt = TrainedForecaster::new(&objects, window, training, &Progress::default())?;
        let learnt_s = begun.elapsed().as_secs_f64();
        let mut reports: BTreeMap<&str, Report> = BTreeMap::new();
        reports.insert("instant tiers", self.report(&learnt, false)?);
        if self.args.allow_archive {
            reports.insert("archives too", self.report(&learnt, true)?);
        }
        let all_s = begun.elapsed().as_secs_f64();
        Ok(json!({ "learnt_s": learnt_s, "all_s": all_s, "reports": reports }))
    }

    fn report<M: Model>(
        &self,
        learnt: &TrainedForecaster<M>,
        archives: bool,
    ) -> Result<Report, Error> {
        let options = Options {
            charge_from_s: self.args.charge_from,
            policies: vec![learned::NAME.to_owned()],
            allow_archive: archives,
            present_rules: LifecycleFile::default(),
            mover: Mover::Provider,
            versions_days: None,
            keeps_transitions: false,
            budget: None,
            baseline: None,
            bills: Vec::new(),
            invocation: Invocation::default(),
            egress: None,
            seed: self.args.seed,
            model: None,
            threads: self.threads,
            own_rule: None,
            events_max: guard::EVENTS_MAX,
        };
        let (book, progress) = (&books::builtin(), &Progress::default());
        let (log, keep) = (self.log, RecordingOptions::default());
        let run = simulate::run_with_forecaster(log, book, &options, keep, Some(learnt), progress)?;
        Ok(run.report)
    }
}
