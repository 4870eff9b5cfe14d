//! `simulate`: runs the workloads against a model of a store, correct or with a bug, in virtual
//! time. The history is judged like that of a cluster.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use crate::check;
use crate::checker::judge::Judgement;
use crate::checker::linearizable::CONFIGURATIONS_MAX;
use crate::error::Error;
use crate::history::{CoverageGoal, Line, Recorder};
use crate::model::Model;
use crate::model::bug::Bug;
use crate::workload::run::{self, Acknowledged, ClientContext};
use crate::workload::script::{WORKLOADS, Workload};

/// How often each operation must be acknowledged for a pass.
const ACKNOWLEDGED_MIN: u64 = 20;

#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    /// The seed of everything random.
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// A bug that the store shows now and then [default: none].
    #[arg(long)]
    pub bug: Option<Bug>,
    /// How many clients work at the same time; three of them share keys.
    #[arg(long, default_value_t = 24)]
    pub clients: u32,
    /// How many calls each client makes.
    #[arg(long, default_value_t = 1_000)]
    pub calls: u64,
    /// The workloads to run [default: all but `durable`].
    #[arg(long = "workload")]
    pub workloads: Vec<Workload>,
    /// Where the history goes.
    #[arg(long)]
    pub out: PathBuf,
}

pub async fn run(args: &Args) -> Result<Judgement, Error> {
    tokio::time::pause();
    record(args).await?;
    check::judge(&args.out, CONFIGURATIONS_MAX)
}

pub async fn record(args: &Args) -> Result<(), Error> {
    let recorder = Recorder::create(&args.out)?;
    let workloads = selected_workloads(&args.workloads);
    recorder.write(&Line::Wanted(coverage_goal(args.seed, workloads, args.clients, Vec::new())))?;
    let shared = Arc::new(ClientContext {
        store: Model::new(args.seed, args.bug),
        recorder,
        seed: args.seed,
        clients: args.clients,
        stop: AtomicBool::new(false),
        calls_max: args.calls,
        acknowledged: Acknowledged::default(),
    });
    let scripts = run::run_clients(&shared, workloads).await?;
    run::read_all_again(&shared, &scripts, None, 0).await?;
    shared.recorder.flush()
}

pub fn selected_workloads(asked: &[Workload]) -> &[Workload] {
    if asked.is_empty() { &WORKLOADS } else { asked }
}

/// What a run with this many clients must cover for a pass.
pub fn coverage_goal(
    seed: u64,
    workloads: &[Workload],
    clients: u32,
    nemeses: Vec<String>,
) -> CoverageGoal {
    let groups = usize::try_from(clients.div_ceil(3)).unwrap_or(usize::MAX);
    let mut operations: Vec<_> =
        workloads.iter().take(groups).flat_map(|workload| workload.kinds()).copied().collect();
    operations.sort_unstable();
    operations.dedup();
    CoverageGoal {
        seed,
        workload: format!("{workloads:?}").to_lowercase(),
        acknowledged_min: ACKNOWLEDGED_MIN,
        operations,
        nemeses,
        ..CoverageGoal::default()
    }
}
