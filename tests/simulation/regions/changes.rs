//! Two regions whose clients also undelete and lock versions, while lifecycle rules act, replication
//! rules are edited, and regions lose their data.
//!
//! One script performs all steps in turn, and the clocks agree. So the order of all changes is known,
//! and `journal` can say what clients must see. Only replication runs concurrently.

mod client;
mod journal;
mod operator;
mod region;

use std::sync::Arc;

use tokio::time::{Instant, sleep};

use self::journal::Journal;
use self::region::Region;
use super::{NAMES, World};
use crate::dice::Dice;
use crate::faults::Counts;
use crate::run::{Outcome, Plan};

/// Clients move on to new keys after so many steps. Otherwise later writes would hide every mistake.
const STEPS_PER_KEY: u64 = 8;

/// Of 1,000 steps, so many are an operator's or a fault.
const DISTURBANCES_PERMILLE: u64 = 200;

struct Script {
    world: Arc<World>,
    regions: [Region; 2],
    dice: Dice,
    journal: Journal,
    steps: u64,
}

pub(crate) async fn simulate(seed: u64, plan: Plan) -> Outcome {
    let began = Instant::now();
    let world = World::founded(seed, plan).await;
    let dice = world.dice.fork("script");

    // In every third run, the second region gives all its versions a default retention.
    let has_default_retention = seed.is_multiple_of(3);
    let regions = [
        Region::open(&world, 0, None).await,
        Region::open(&world, 1, has_default_retention.then_some(region::DEFAULT_RETENTION)).await,
    ];
    let mut script = Script { world, regions, dice, journal: Journal::default(), steps: 0 };
    (0..NAMES.len()).for_each(|at| script.world.start_sender(at));
    script.settle().await;

    let mut faults = Counts::new();
    let mut left = plan.chaos;
    while !left.is_zero() && !script.world.has_failed() {
        let at = script.dice.below(2) as usize;

        if script.dice.permille(DISTURBANCES_PERMILLE) {
            *faults.entry(script.disturb(at).await).or_default() += 1;
        } else {
            script.request(at).await;
        }

        let pause = script.dice.ms(1, 150);
        left = left.saturating_sub(pause);
        sleep(pause).await;
    }

    let healed = Instant::now();
    script.settle().await;

    let Script { world, steps, .. } = script;
    for life in world.sites.iter().map(|site| site.life()) {
        life.rows.local.violations().into_iter().for_each(|violation| world.fail(violation));
        life.end();
    }

    let failures = world.failures.lock().clone();
    Outcome {
        seed,
        failures,
        sum: world.trace.sum(),
        lines: world.trace.count(),
        trace: world.trace.lines(),
        simulated: began.elapsed(),
        converged: Some(healed.elapsed()),
        operations: steps,
        faults,
        ..Outcome::default()
    }
}

impl Script {
    /// One of the two keys that clients use at present.
    fn key(&self) -> String {
        format!("k{}", self.steps / STEPS_PER_KEY + self.dice.below(2))
    }
}
