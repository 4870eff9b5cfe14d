//! Runs many simulated clusters, or one seed again with its trace.

#![allow(clippy::print_stdout, reason = "a command talks to people")]

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use clap::Parser;
use vaultaire_proto::planted::PlantedFault;
use vaultaire_proto::steps::CrashPoint;
use vaultaire_simulation::disaster::Disaster;
use vaultaire_simulation::run::{Outcome, Plan, StepCounts, run};
use vaultaire_simulation::trace::TraceMode;

#[derive(Parser)]
struct Arguments {
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// The number of seeds.
    #[arg(long, default_value_t = 1)]
    seeds: u64,
    /// The virtual seconds with faults in each run.
    #[arg(long, default_value_t = 20)]
    seconds: u64,
    #[arg(long, default_value_t = 5)]
    clients: u64,
    /// How many processes fork workers that reuse invocation IDs.
    #[arg(long, default_value_t = Plan::default().forking_parents)]
    #[arg(conflicts_with_all = ["disaster", "regions", "sites", "migration"])]
    forking_parents: u64,
    /// How many of 1,000 values are written as multipart uploads.
    #[arg(long, default_value_t = Plan::default().in_parts_permille)]
    in_parts: u64,
    /// How many operators send objects to other tiers.
    #[arg(long, default_value_t = Plan::default().operators)]
    operators: u32,
    /// A mistake to plant in the server (`planted.rs` of proto). Stops at the first seed that finds
    /// it.
    #[arg(long)]
    planted: Option<PlantedFault>,
    /// What happens to whole machines and to stored data, instead of the other faults.
    #[arg(long)]
    disaster: Option<Disaster>,
    /// Two clusters that replicate a bucket to each other, with the faults between regions.
    #[arg(long, group = "replication", conflicts_with_all = ["disaster", "clients", "in_parts", "operators"])]
    regions: bool,
    /// Three joined sites, with partitions, lifecycle rules, quotas, restores and replaced sites.
    #[arg(long, group = "replication", conflicts_with_all = ["migration", "unattended", "disaster", "clients", "in_parts", "operators"])]
    sites: bool,
    /// With --regions: undeletes, locks, lifecycle rules, edited rules and lost regions.
    #[arg(long, requires = "regions")]
    changes: bool,
    /// A cluster that owns the bucket of a store, at which others write too.
    #[arg(long, conflicts_with_all = ["regions", "disaster", "clients", "in_parts", "operators"])]
    migration: bool,
    /// Five nodes with disk lists, whose disks and nodes fail without an operator.
    #[arg(long, conflicts_with_all = ["regions", "migration", "disaster", "clients", "in_parts", "operators", "seconds"])]
    unattended: bool,
    /// Write the trace of the first seed to this file.
    #[arg(long)]
    trace: Option<PathBuf>,
    /// Run every seed twice and compare the traces.
    #[arg(long)]
    twice: bool,
    /// Print what the nodes log. `VAULTAIRE_LOG` sets the level.
    #[arg(long)]
    log: bool,
    #[arg(long, default_value_t = 2)]
    threads: usize,
}

/// The sums over all runs.
#[derive(Default)]
struct Total {
    runs: u64,
    failed: Vec<u64>,
    simulated: Duration,
    slowest_convergence: Duration,
    operations: u64,
    unknown: u64,
    undecided: u64,
    lines: u64,
    leader_changes: u64,
    transitions: u64,
    steps: StepCounts,
    faults: BTreeMap<&'static str, u64>,
}

impl Total {
    fn add(&mut self, outcome: &Outcome) {
        self.runs += 1;
        self.simulated += outcome.simulated;
        self.slowest_convergence =
            self.slowest_convergence.max(outcome.converged.unwrap_or_default());
        self.operations += outcome.operations;
        self.unknown += outcome.unknown;
        self.undecided += outcome.undecided;
        self.lines += outcome.lines;
        self.leader_changes += outcome.leader_changes;
        self.transitions += outcome.transitions;
        outcome
            .steps
            .iter()
            .for_each(|(step, times)| *self.steps.entry(*step).or_default() += times);
        for (fault, count) in &outcome.faults {
            *self.faults.entry(fault).or_default() += count;
        }
        if !outcome.failures.is_empty() {
            self.failed.push(outcome.seed);
            println!("seed {} failed:", outcome.seed);
            outcome.failures.iter().for_each(|failure| println!("  {failure}"));
        }
    }

    fn print(&self, took: Duration) {
        let Self { runs, failed, operations, unknown, undecided, lines, .. } = self;
        let Self { leader_changes, transitions, steps, .. } = self;
        let [moves, packs, compactions] =
            [CrashPoint::CopyAdded, CrashPoint::PackFilled, CrashPoint::PackCompacted]
                .map(|step| steps.get(&step).unwrap_or(&0));
        let (failures, simulated) = (failed.len(), self.simulated.as_secs());
        println!(
            "{runs} seeds, {failures} failed {failed:?}; {simulated} simulated seconds, {operations} operations \
             ({unknown} unknown, {undecided} keys undecided), {lines} events, {leader_changes} leader changes, \
             {transitions} transitions, {moves} moves, {packs} packs, {compactions} compactions"
        );
        let (took, slowest) = (took.as_secs_f64(), self.slowest_convergence.as_secs_f64());
        let each_ms = took * 1000.0 / (*runs).max(1) as f64;
        println!("{took:.1} s in all, {each_ms:.0} ms a seed; slowest convergence {slowest:.1} s");
        self.faults.iter().for_each(|(fault, count)| println!("{count:8} {fault}"));
    }
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if arguments.log {
        vaultaire_server::observe::telemetry::start(
            vaultaire_server::observe::telemetry::Style::Lines,
        );
    }
    let keep = if arguments.trace.is_some() { TraceMode::Lines } else { TraceMode::Sum };
    let plan = Plan {
        chaos: Duration::from_secs(arguments.seconds),
        clients: arguments.clients,
        forking_parents: arguments.forking_parents,
        in_parts_permille: arguments.in_parts,
        operators: arguments.operators,
        planted: arguments.planted,
        crash: None,
        disaster: arguments.disaster,
        regions: arguments.regions,
        changes: arguments.changes,
        sites: arguments.sites,
        migration: arguments.migration,
        unattended: arguments.unattended,
        keep,
    };
    let began = Instant::now();
    let next = AtomicU64::new(0);
    let total = Mutex::new(Total::default());
    let work = || {
        loop {
            let at = next.fetch_add(1, Ordering::SeqCst);
            if at >= arguments.seeds {
                return;
            }
            let seed = arguments.seed + at;
            let mut outcome = run(seed, plan);
            if arguments.twice && run(seed, plan).sum != outcome.sum {
                outcome.failures.push("a second run took another course".to_owned());
            }
            if let Some(path) = arguments.trace.as_ref().filter(|_| at == 0)
                && let Err(error) = std::fs::write(path, &outcome.trace)
            {
                outcome.failures.push(format!("{}: {error}", path.display()));
            }
            if arguments.planted.is_some() && !outcome.failures.is_empty() {
                next.store(arguments.seeds, Ordering::SeqCst);
            }
            total.lock().expect("no run panics").add(&outcome);
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..arguments.threads.max(1) {
            scope.spawn(work);
        }
    });
    let total = total.into_inner().expect("no run panics");
    total.print(began.elapsed());
    let found = !total.failed.is_empty();
    if found == arguments.planted.is_some() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
