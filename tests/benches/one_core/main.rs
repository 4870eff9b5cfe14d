//! `vaultaire-one-core`: how long a night's work of a learner takes on one core, for all objects of
//! a log: what is known of groups, samples, a network from scratch, and forecasts for each object
//! that is there in the last night. Then the whole of a night, as a cluster has it: the log is
//! read, and a plan is made for what has changed since the night before.
//!
//! ```text
//! vaultaire simulate generate-trace --objects 1000000 --days 400 --seed 101 --output large.csv
//! RAYON_NUM_THREADS=1 taskset -c 0 target/release/vaultaire-one-core --log large.csv
//! ```

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Parser;
use serde_json::{Value, json};
use vaultaire_benches::{Error, print_result};
use vaultaire_learner::live;
use vaultaire_learner::live::day::{BucketRules, Day};
use vaultaire_learner::live::terms::Terms;
use vaultaire_learner::logs::{Log, files};
use vaultaire_learner::model::forecaster::{TrainedForecaster, Training};
use vaultaire_learner::model::{train, weights};
use vaultaire_learner::objects::forecasts::{Forecaster, Object};
use vaultaire_learner::objects::history::{self, Window};
use vaultaire_learner::objects::source::LoggedObjects;
use vaultaire_learner::progress::Progress;
use vaultaire_proto::prices::books;
use vaultaire_proto::prices::calendar::DAY_S;

const OBJECTS_AT_ONCE: usize = 4_096;

#[derive(Debug, Parser)]
struct Args {
    #[arg(long)]
    log: PathBuf,
    /// The seed of the training.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

fn main() -> ExitCode {
    print_result(measure(&Args::parse()))
}

/// Seconds to plan a night with an existing model.
fn time_plan(log: &Log, model: Option<Vec<u8>>, seed: u64) -> Result<f64, Error> {
    let model = model.map(|bytes| weights::from_bytes(&bytes)).transpose()?.map(Arc::new);
    let book = books::builtin();
    let instant = (0..book.tiers.len()).filter(|tier| book.tiers[*tier].restore.is_none());
    let rules = BucketRules {
        allowed: instant.collect(),
        live: true,
        budget: i64::MAX,
        risked: 0,
        terms: Terms::default(),
        ..BucketRules::default()
    };
    let buckets = log.names.buckets.iter().map(|name| (name.clone(), rules.clone())).collect();
    let now_s = (log.last_s / DAY_S + 1) * DAY_S;
    let day = Day {
        objects: &LoggedObjects::new(log, 1),
        book: &book,
        from_s: 0,
        now_s,
        planned_s: now_s - DAY_S,
        buckets: &buckets,
        model,
        seed,
        compare: false,
    };
    let begun = Instant::now();
    live::plan(&day, &Progress::default())?;
    Ok(begun.elapsed().as_secs_f64())
}

fn measure(args: &Args) -> Result<Value, Error> {
    let begun = Instant::now();
    let log = files::read(&args.log, None, |_| ())?;
    let read_s = begun.elapsed().as_secs_f64();
    // The last two days. One model is trained, and every object is forecast at midnight.
    let window = Window::of(&log, Some((log.last_s / DAY_S).saturating_sub(1) * DAY_S))?;
    let shares = log.accesses.shares(1);
    let progress = Progress::default();
    let begun = Instant::now();
    let training = |given| Training { seed: args.seed, given, train: &train::train };
    let learnt =
        TrainedForecaster::new(&LoggedObjects::new(&log, 1), window, training(None), &progress)?;
    let learnt_s = begun.elapsed().as_secs_f64();
    let (mut asking, mut objects, mut forecasts) = (Duration::ZERO, Vec::new(), 0_usize);
    let mut ask = |objects: &[Object]| -> Result<(), Error> {
        let begun = Instant::now();
        forecasts += learnt.forecasts(objects)?.iter().flatten().flatten().count();
        asking += begun.elapsed();
        Ok(())
    };
    for share in &shares {
        let mut all = share.objects();
        while let Some(accesses) = all.next_object()? {
            let lives = history::lives(&log, window.until_s, accesses)?;
            let number = accesses[0].object;
            objects.push(Object::new(log.names.of(number), lives, window));
            if objects.len() == OBJECTS_AT_ONCE {
                ask(&std::mem::take(&mut objects))?;
            }
        }
    }
    ask(&objects)?;
    let night_s = time_plan(&log, learnt.last().map(weights::to_bytes).transpose()?, args.seed)?;
    Ok(json!({
        "read_s": read_s,
        "night_s": night_s,
        "accesses": log.accesses.len(),
        "objects": log.names.objects.len(),
        "learnt_s": learnt_s,
        "forecasts": forecasts,
        "foretold_s": asking.as_secs_f64(),
    }))
}
