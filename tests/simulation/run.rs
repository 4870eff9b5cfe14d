//! One run: faults, healing, convergence and final checks. Everything follows from the seed.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::{Arc, Once};
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use vaultaire_proto::planted::{self, PlantedFault};
use vaultaire_proto::steps::{self, CrashPoint};

use super::audit;
use super::bootstrap::{InitialCluster, initial_cluster};
use super::client::Clients;
use super::disaster::{self, Disaster};
use super::faults::{Chaos, Counts, keep};
use super::history::Event;
use super::node::{Node, Nodes, ProcessEnd};
use super::operator;
use super::trace::TraceMode;
use super::votes;
use super::world::{Backends, World};
use super::{migration, regions, sites, unattended};

/// A client number above those of all other clients.
const FIRST_FORKING_PARENT: u64 = 1000;

/// The settings of a run. All times are virtual.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    pub chaos: Duration,
    pub clients: u64,
    /// How many processes fork workers that reuse invocation IDs. Disasters have none.
    pub forking_parents: u64,
    /// How many of 1,000 values are written as multipart uploads.
    pub in_parts_permille: u64,
    /// How many operators send objects to other tiers.
    pub operators: u32,
    pub planted: Option<PlantedFault>,
    pub crash: Option<Crash>,
    /// Comes instead of the random faults.
    pub disaster: Option<Disaster>,
    /// Two clusters that replicate to each other, instead of one.
    pub regions: bool,
    /// Whether these regions also undelete, lock and expire versions, and lose their data.
    pub changes: bool,
    /// Three joined sites, instead.
    pub sites: bool,
    /// A cluster that owns the bucket of a store, instead.
    pub migration: bool,
    /// A cluster whose disks and nodes fail without an operator, instead.
    pub unattended: bool,
    pub keep: TraceMode,
}

/// Ends all nodes at once, when one of them reaches a step for the given time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Crash {
    pub step: CrashPoint,
    pub times: u64,
    pub how: ProcessEnd,
}

impl Default for Plan {
    fn default() -> Self {
        Self {
            chaos: Duration::from_secs(20),
            clients: 5,
            forking_parents: 2,
            in_parts_permille: 120,
            operators: 1,
            planted: None,
            crash: None,
            disaster: None,
            regions: false,
            changes: false,
            sites: false,
            migration: false,
            unattended: false,
            keep: TraceMode::Sum,
        }
    }
}

/// How often the nodes have reached each step.
pub type StepCounts = BTreeMap<CrashPoint, u64>;

#[derive(Clone, Debug, Default)]
pub struct Outcome {
    pub seed: u64,
    pub failures: Vec<String>,
    /// A hash of the trace.
    pub sum: u64,
    pub lines: u64,
    pub trace: String,
    pub simulated: Duration,
    pub converged: Option<Duration>,
    /// The number of operations in the checked histories.
    pub operations: u64,
    pub unknown: u64,
    /// The number of keys whose history the checker could not decide.
    pub undecided: u64,
    pub faults: Counts,
    pub leader_changes: u64,
    /// How often an object was sent to another tier.
    pub transitions: u64,
    pub steps: StepCounts,
    /// Whether the requested crash happened.
    pub crashed: bool,
}

thread_local! {
    static PANICS: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
}

/// Records panics of tasks, which would otherwise go unnoticed.
fn notice_panics() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let before = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            PANICS.with_borrow_mut(|panics| panics.push(info.to_string()));
            before(info);
        }));
    });
    PANICS.with_borrow_mut(Vec::clear);
}

pub fn run(seed: u64, plan: Plan) -> Outcome {
    if plan.unattended {
        return run_planted(plan, unattended::simulate(seed, plan));
    }
    if plan.migration {
        return run_planted(plan, migration::simulate(seed, plan));
    }
    if plan.sites {
        return run_planted(plan, sites::simulate(seed, plan));
    }
    if plan.regions && plan.changes {
        return run_planted(plan, regions::changes::simulate(seed, plan));
    }
    if plan.regions {
        return run_planted(plan, regions::simulate(seed, plan));
    }
    let initial_cluster = match initial_cluster(plan.planted) {
        Ok(initial_cluster) => initial_cluster,
        Err(failures) => return Outcome { seed, failures, ..Outcome::default() },
    };
    run_planted(plan, async {
        match plan.disaster {
            Some(disaster) => disaster::simulate(disaster, seed, plan, &initial_cluster).await,
            None => simulate(seed, plan, &initial_cluster).await,
        }
    })
}

fn run_planted(plan: Plan, simulation: impl Future<Output = Outcome>) -> Outcome {
    notice_panics();
    planted::plant_here(plan.planted);
    let mut outcome = super::runtime().block_on(simulation);
    planted::plant_here(None);
    PANICS.with_borrow(|panics| outcome.failures.extend(panics.iter().cloned()));
    outcome
}

async fn simulate(seed: u64, plan: Plan, initial_cluster: &InitialCluster) -> Outcome {
    let world = World::new(seed, plan.keep, Backends::Fail);
    let has = |(id, has): (&_, &super::node::NodeData)| {
        (*id, Node::new(Arc::clone(&world), *id, has.clone()))
    };
    let nodes: Nodes = initial_cluster.iter().map(has).collect();
    let calm = CancellationToken::new();
    let mut keepers = JoinSet::new();
    for node in nodes.values() {
        node.start(super::bootstrap::origin(node.id));
        let dice = world.dice.fork("keeper");
        keepers.spawn(keep(Arc::clone(node), dice, calm.clone()));
    }
    keepers.spawn(audit::watch_positions(Arc::clone(&world)));
    let dice = world.dice.fork("operator");
    let sends =
        operator::run(Arc::clone(&world), nodes.clone(), dice, 0..plan.operators, calm.clone());
    keepers.spawn(sends);
    let clients = Clients::new(Arc::clone(&world), nodes.clone(), plan.in_parts_permille);
    let mut working = JoinSet::new();
    for client in 1..=plan.clients {
        working.spawn(Arc::clone(&clients).run(client, world.dice.fork("client")));
    }
    working.spawn(Arc::clone(&clients).run_resting(plan.clients + 1, world.dice.fork("resting")));
    for parent in 0..plan.forking_parents {
        let dice = world.dice.fork("forked");
        working.spawn(Arc::clone(&clients).run_forked(FIRST_FORKING_PARENT + parent, dice));
    }
    let dice = world.dice.fork("chaos");
    let mut chaos =
        Chaos { world: Arc::clone(&world), nodes: nodes.clone(), dice, counts: Counts::new() };
    let (crashed, reached) = match plan.crash {
        Some(crash) => (Some(crash_at(crash, &nodes)), Rc::default()),
        None => (None, count_steps()),
    };
    let has_crashed = || crashed.as_ref().is_some_and(|crashed| crashed.get());
    chaos.inject(plan.chaos, &has_crashed).await;
    if crashed.is_some() {
        steps::listen(None);
    }
    chaos.heal();
    calm.cancel();
    // Only the first failure is informative, and a run that did not reach its crash is not checked.
    let is_over = world.has_failed() || (crashed.is_some() && !has_crashed());
    let converged = match is_over {
        true => {
            // Operations in progress belong to the histories too.
            clients.abandon(&mut working).await;
            None
        }
        false => heal(&world, &nodes, &clients, working).await,
    };
    steps::listen(None);
    Outcome {
        converged,
        faults: chaos.counts,
        steps: reached.take(),
        crashed: has_crashed(),
        ..judge(seed, &world, &[clients])
    }
}

/// Checks the histories of all clients that there were, and sums up the run.
pub(super) fn judge(seed: u64, world: &World, clients: &[Arc<Clients>]) -> Outcome {
    let undecided = clients.iter().map(|clients| audit::check_histories(world, clients)).sum();
    let events = clients.iter().flat_map(|clients| clients.history.events().into_values());
    let events: Vec<Event> = events.flatten().collect();
    Outcome {
        seed,
        failures: world.failures().into_iter().chain(world.network.violations()).collect(),
        sum: world.trace.sum(),
        lines: world.trace.count(),
        trace: world.trace.lines(),
        simulated: Instant::now() - world.began,
        operations: events.len() as u64,
        unknown: events.iter().filter(|event| event.ended.is_none()).count() as u64,
        undecided,
        leader_changes: world.leader_changes(),
        transitions: world.transitions(),
        ..Outcome::default()
    }
}

pub(super) fn count_steps() -> Rc<RefCell<StepCounts>> {
    let counts = Rc::<RefCell<StepCounts>>::default();
    let counted = Rc::clone(&counts);
    steps::listen(Some(Box::new(move |step| *counted.borrow_mut().entry(step).or_default() += 1)));
    counts
}

/// Prepares the crash. Returns a flag that says whether it has happened.
fn crash_at(crash: Crash, nodes: &Nodes) -> Rc<Cell<bool>> {
    let (nodes, crashed, times) = (nodes.clone(), Rc::new(Cell::new(false)), Cell::new(0));
    let told = Rc::clone(&crashed);
    steps::listen(Some(Box::new(move |step| {
        if step == crash.step && !told.get() {
            times.set(times.get() + 1);
            if times.get() >= crash.times {
                told.set(true);
                nodes.values().for_each(|node| node.crash(crash.how));
            }
        }
    })));
    crashed
}

/// Lets the clients continue for a moment in the healed cluster, and then runs the final checks.
async fn heal(
    world: &Arc<World>,
    nodes: &Nodes,
    clients: &Clients,
    mut working: JoinSet<()>,
) -> Option<Duration> {
    tokio::time::sleep(Duration::from_secs(1)).await;
    clients.abandon(&mut working).await;
    votes::restore(world, nodes).await;
    audit::check_all(world, nodes, clients).await
}
