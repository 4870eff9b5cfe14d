//! Two regions that replicate one bucket to each other, in virtual time.
//!
//! **What is real:** the S3 front of each region with its receiver, the sender with its shipments, and the
//! state machine. **What is simulated:** the line between them (`line`), and clocks. Raft is left out: a
//! region (`site`) is one catalog in memory, whose commits take some time. `audit` has the checks.

pub(super) mod changes;
mod audit;
mod client;
mod far;
mod site;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use self::site::Site;
use super::dice::Dice;
use super::faults::Counts;
use super::line::Line;
use super::run::{Outcome, Plan};
use super::trace::Trace;

const NAMES: [&str; 2] = ["eu", "us"];
const CLIENTS: usize = 2;
/// Longer than a note is tried. A region that is rolled back between a transfer and the note after it, and
/// so fast that no note fails, is not noticed.
const ROLLBACK_TAKES: Duration = Duration::from_secs(3);

/// What all parts of a run share.
#[derive(Debug)]
struct World {
    sites: [Site; 2],
    /// The line from each region to the other.
    lines: [Line; 2],
    dice: Dice,
    trace: Trace,
    failures: Mutex<Vec<String>>,
}

impl World {
    async fn founded(seed: u64, plan: Plan) -> Arc<Self> {
        let dice = Dice::new(seed);
        let trace = Trace::new(plan.keep);
        let sites = [Site::founded(0, &dice).await, Site::founded(1, &dice).await];
        let lines = NAMES.map(|name| Line::new(dice.fork(name)));

        Arc::new(Self { sites, lines, dice, trace, failures: Mutex::default() })
    }

    fn fail(&self, why: String) {
        self.trace.add(format_args!("FAILED: {why}"));
        self.failures.lock().push(why);
    }

    fn has_failed(&self) -> bool {
        !self.failures.lock().is_empty()
    }

    fn start_sender(self: &Arc<Self>, at: usize) {
        let life = self.sites[at].life();
        life.spawn(site::send(Arc::clone(self), at, Arc::clone(&life), self.dice.fork("sender")));
    }

    /// Starts a region's sender and its clients. They end with its life.
    fn start(self: &Arc<Self>, at: usize) {
        self.start_sender(at);

        let life = self.sites[at].life();
        for _ in 0..CLIENTS {
            life.spawn(client::run(
                Arc::clone(self),
                at,
                Arc::clone(&life),
                self.dice.fork("client"),
            ));
        }
    }

    /// Does something bad to a region, or ends something bad, and returns its name.
    async fn disturb(self: &Arc<Self>, at: usize, dice: &Dice) -> &'static str {
        let (site, line) = (&self.sites[at], &self.lines[at]);
        match dice.below(12) {
            0 => {
                line.set_losses(1000, 0);
                "line cut"
            }
            1 | 2 => {
                line.set_losses(dice.between(20, 300), dice.between(20, 300));
                "requests and answers lost"
            }
            3 | 4 => {
                self.lines.iter().for_each(|line| line.set_losses(0, 0));
                "lines mended"
            }
            5 | 6 => {
                site.set_clock(dice);
                "clock jump"
            }
            7 | 8 => {
                site.life().crash_before_recording();
                "sender dies before it records what it has sent"
            }
            9 => {
                site.life().crash();
                "sender dies"
            }
            10 => {
                site.keep_copy();
                "region copied"
            }
            _ => {
                site.life().end();
                sleep(ROLLBACK_TAKES).await;
                site.rollback();
                self.start(at);
                "region put back"
            }
        }
    }
}

pub(super) async fn simulate(seed: u64, plan: Plan) -> Outcome {
    let began = Instant::now();
    let world = World::founded(seed, plan).await;
    (0..NAMES.len()).for_each(|at| world.start(at));
    let mut watcher = JoinSet::new();
    watcher.spawn(audit::watch_recovery_points(Arc::clone(&world)));

    let (dice, mut faults) = (world.dice.fork("chaos"), Counts::new());
    while began.elapsed() < plan.chaos && !world.has_failed() {
        sleep(dice.ms(200, 2000)).await;
        let at = dice.below(2) as usize;
        let fault = world.disturb(at, &dice).await;
        world.trace.add(format_args!("{}: {fault}", NAMES[at]));
        *faults.entry(fault).or_default() += 1;
    }
    world.lines.iter().for_each(|line| line.set_losses(0, 0));
    world.sites.iter().for_each(Site::calm);
    let converged = audit::check_end(&world).await;
    world.sites.iter().for_each(|site| site.life().end());
    let failures = world.failures.lock().clone();
    Outcome {
        seed,
        failures,
        sum: world.trace.sum(),
        lines: world.trace.count(),
        trace: world.trace.lines(),
        simulated: began.elapsed(),
        converged,
        operations: world.sites.iter().map(|site| site.life().written.lock().len() as u64).sum(),
        faults,
        ..Outcome::default()
    }
}
