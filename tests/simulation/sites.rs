//! Three joined sites in virtual time. Once traffic stops, clients must be unable to tell them apart.
//!
//! **What is real:** the S3 front end, the admin calls that join and remove sites, the workers of site
//! replication, cross-region replication and lifecycle rules, and the state machine. **What is simulated:**
//! the `network` and the clock. Raft is left out: each `site` is one catalog in memory.
//!
//! One script performs the steps of the `client` and the `operator` in turn, while replication runs
//! concurrently. The `journal` says which versions must survive, and `audit` compares the sites.

mod audit;
mod client;
mod journal;
mod network;
mod operator;
mod site;

use std::sync::Arc;

use tokio::time::{Instant, sleep};

use self::journal::Journal;
use self::network::Network;
use self::site::Site;
use crate::dice::Dice;
use crate::faults::Counts;
use crate::machine::WallClock;
use crate::run::{Outcome, Plan};
use crate::trace::Trace;

const NAMES: [&str; 3] = ["eu", "us", "ap"];

/// Of 1,000 steps, so many are an operator's or a fault.
const DISTURBANCES_PERMILLE: u64 = 150;

struct Script {
    sites: Vec<Site>,
    network: Arc<Network>,
    /// All sites share it.
    clock: Arc<WallClock>,
    days_passed: u64,
    dice: Dice,
    trace: Trace,
    journal: Journal,
    steps: u64,
    failures: Vec<String>,
}

pub(crate) async fn simulate(seed: u64, plan: Plan) -> Outcome {
    let began = Instant::now();
    let mut script = Script::new(seed, plan).await;
    script.set_up().await;

    let mut faults = Counts::new();
    let mut left = plan.chaos;
    while !left.is_zero() && script.failures.is_empty() {
        let at = script.dice.below(NAMES.len() as u64) as usize;

        if script.dice.permille(DISTURBANCES_PERMILLE) {
            *faults.entry(script.disturb(at).await).or_default() += 1;
        } else {
            script.request(at).await;
        }

        let pause = script.dice.ms(1, 250);
        left = left.saturating_sub(pause);
        sleep(pause).await;
    }

    let healed = Instant::now();
    script.check_end().await;

    let Script { sites, trace, steps, failures, .. } = script;
    sites.iter().for_each(Site::stop);

    Outcome {
        seed,
        failures,
        sum: trace.sum(),
        lines: trace.count(),
        trace: trace.lines(),
        simulated: began.elapsed(),
        converged: Some(healed.elapsed()),
        operations: steps,
        faults,
        ..Outcome::default()
    }
}

impl Script {
    async fn new(seed: u64, plan: Plan) -> Self {
        let dice = Dice::new(seed);
        let clock = Arc::new(WallClock::new(Instant::now()));
        let network = Arc::new(Network::new(&dice));

        let mut sites = Vec::new();
        for (at, name) in NAMES.into_iter().enumerate() {
            sites.push(Site::new(at, &network, &clock, dice.fork(name)).await);
        }

        Self {
            sites,
            network,
            clock,
            days_passed: 0,
            dice: dice.fork("script"),
            trace: Trace::new(plan.keep),
            journal: Journal::default(),
            steps: 0,
            failures: Vec::new(),
        }
    }

    fn fail(&mut self, why: String) {
        self.trace.add(format_args!("FAILED: {why}"));
        self.failures.push(why);
    }
}
