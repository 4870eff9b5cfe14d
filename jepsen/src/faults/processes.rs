//! Faults of processes, clocks, disks and journals.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use rustix::process::Signal;
use tokio::sync::OwnedMutexGuard;

use super::injector::{FaultInjector, RunContext};
use super::{Fault, Nemesis, damage};
use crate::checker::{Violation, ViolationKind};
use crate::cluster::Cluster;
use crate::cluster::site::FakeClock;
use crate::error::Error;
use crate::history::{Line, Recorder};
use crate::process::last_line;

/// The largest error of a clock. S3 refuses requests whose signature is over 15 minutes off.
const SKEW_MAX_S: i64 = 240;

/// Free space on a full disk: none, almost none, or enough for the journal but not for objects.
const FREE_BYTES: [u64; 3] = [0, 1 << 20, 100 << 20];

/// Part of the error message with which a node refuses its journal.
const DAMAGED_MESSAGE: &str = "log is corrupt";

/// How many starts in a row are cut off by a kill.
const BURST_MAX: u32 = 4;

/// The latest kill after a start. Around then, most nodes become ready.
const STARTING_MAX: Duration = Duration::from_millis(400);

/// The latest kill after a node became ready, while the work of recovery is still in progress.
const EARLY_MAX: Duration = Duration::from_millis(40);

#[derive(Debug)]
pub struct ProcessFaults<'a> {
    cluster: &'a mut Cluster,
    recorder: &'a Recorder,
    /// Held while a node is broken and not yet replaced, so that no other fault takes away a vote.
    change: Option<OwnedMutexGuard<()>>,
    /// Whether the node that was hit refused to start and must be replaced.
    is_broken: bool,
    /// Forbidden behaviour of nodes that was noticed on the way.
    pub violations: Vec<Violation>,
}

impl<'a> ProcessFaults<'a> {
    pub fn new(cluster: &'a mut Cluster, recorder: &'a Recorder) -> Self {
        Self { cluster, recorder, change: None, is_broken: false, violations: Vec::new() }
    }

    fn check(&mut self, node: u32, done: Result<(), String>) {
        if let Err(why) = done {
            let detail = format!("node {node}: {why}");
            self.violations.push(Violation::new(ViolationKind::Server, "", detail));
        }
    }

    async fn kill(&mut self, node: u32) {
        let killed = self.cluster.kill(node).await;
        self.check(node, killed);
    }

    async fn stop(&mut self, node: u32) {
        let stopped = self.cluster.stop(node).await;
        self.check(node, stopped);
    }

    fn signal(&mut self, node: u32, signal: Signal) {
        let sent = self.cluster.signal(node, signal);
        self.check(node, sent);
    }

    /// Starts a node, waits until it serves, and records how long that took.
    async fn start(&mut self, node: u32, clock: Option<&FakeClock>) -> Result<(), Error> {
        let at_ns = self.recorder.now_ns();
        self.cluster.start_node(node, clock).await?;
        let ready_ns = Some(self.recorder.now_ns() - at_ns);
        self.recorder.write(&Line::Start { at_ns, node, ready_ns })
    }

    /// Starts nodes that aborted because their disk was full, as they must. Any other exit is a violation
    /// when the node is next stopped.
    async fn restart_aborted(&mut self) -> Result<(), Error> {
        for node in 0..self.cluster.site.storage_nodes {
            if let Some(server) = self.cluster.server(node)
                && server.has_aborted_for_space().await
            {
                eprintln!("DiskFull: node {node} had ended");
                self.start(node, None).await?;
            }
        }
        Ok(())
    }

    /// Starts a node a few times, and kills it each time before or right after it is ready.
    async fn kill_starting(&mut self, node: u32, rng: &mut StdRng) -> Result<(), Error> {
        for _ in 0..rng.random_range(1..=BURST_MAX) {
            if rng.random_ratio(1, 3) {
                self.start(node, None).await?;
                tokio::time::sleep(EARLY_MAX.mul_f64(rng.random_range(0.0..1.0))).await;
                self.kill(node).await;
            } else {
                let at_ns = self.recorder.now_ns();
                let starting = self.cluster.site.start(node, None)?;
                tokio::time::sleep(STARTING_MAX.mul_f64(rng.random_range(0.0..1.0))).await;
                self.recorder.write(&Line::Start { at_ns, node, ready_ns: None })?;
                self.check(node, starting.kill().await);
            }
        }
        Ok(())
    }

    /// Damages a node's journal between stop and start. The node may refuse to start, but must not
    /// silently lose data.
    async fn corrupt(&mut self, fault: &Fault, rng: &mut StdRng) -> Result<(), Error> {
        let node = fault.node;
        self.stop(node).await;
        let journal = self.cluster.site.journal(node);
        match fault.nemesis {
            Nemesis::CutJournal => damage::cut(&journal, rng)?,
            _ => damage::flip(&journal, rng)?,
        }
        match self.cluster.start_node_once(node).await {
            Err(Error::Start { why, .. }) if why.contains(DAMAGED_MESSAGE) => {
                eprintln!("{:?}: node {node} refuses: {}", fault.nemesis, last_line(&why));
                self.is_broken = true;
            }
            Err(Error::Start { .. }) => {
                self.start(node, None).await?;
                self.check_cut(fault).await;
            }
            Err(error) => return Err(error),
            Ok(()) => self.check_cut(fault).await,
        }
        Ok(())
    }

    /// Reports a violation if a node serves after it lost part of its journal.
    async fn check_cut(&mut self, fault: &Fault) {
        let Ok(status) = self.cluster.site.run_cli(fault.node, &["status"]).await else { return };
        let cut_bytes = status["journal"]["cut_bytes"].as_u64().unwrap_or(0);
        eprintln!("{:?}: node {} serves, {cut_bytes} bytes cut", fault.nemesis, fault.node);
        if cut_bytes > 0 || fault.nemesis == Nemesis::CutJournal {
            let why = format!("it serves after {:?}, with {cut_bytes} bytes cut", fault.nemesis);
            self.check(fault.node, Err(why));
        }
    }

    /// Replaces a broken node by a new one with its own id and empty disks.
    async fn replace(&mut self, node: u32) -> Result<(), Error> {
        self.cluster.rejoin(node).await?;
        self.start(node, None).await?;
        self.cluster.site.wait_until_settled().await
    }
}

impl FaultInjector for ProcessFaults<'_> {
    async fn inject(&mut self, fault: &Fault, ctx: &RunContext<'_>) -> Result<bool, Error> {
        self.restart_aborted().await?;

        let Fault { nemesis, node, seed, .. } = *fault;
        let mut rng = StdRng::seed_from_u64(seed);
        if matches!(nemesis, Nemesis::FlippedJournal | Nemesis::CutJournal) {
            let Ok(change) = self.cluster.site.changes.clone().try_lock_owned() else {
                return Ok(false);
            };
            self.change = Some(change);
        }
        ctx.begin(fault)?;
        match nemesis {
            Nemesis::Pause => self.signal(node, Signal::STOP),
            Nemesis::Restart => self.stop(node).await,
            Nemesis::KillAll => {
                for node in 0..self.cluster.site.storage_nodes {
                    self.kill(node).await;
                }
            }
            Nemesis::KillGateway => self.kill(gateway(fault, self.cluster)).await,
            Nemesis::DiskFull => {
                if let Some(server) = self.cluster.server(node) {
                    server.expect_full_disk()?;
                }
                let free = FREE_BYTES[rng.random_range(0..FREE_BYTES.len())];
                self.cluster.site.set_free_space(node, Some(free)).await?;
            }
            Nemesis::FlippedJournal | Nemesis::CutJournal => self.corrupt(fault, &mut rng).await?,
            // All other faults begin with a kill.
            _ => self.kill(node).await,
        }
        match nemesis {
            Nemesis::KillStarting => self.kill_starting(node, &mut rng).await?,
            Nemesis::TornJournal => damage::tear(&self.cluster.site.journal(node), &mut rng)?,
            Nemesis::ClockSkew => {
                let clock = FakeClock::find(skew(&mut rng));
                self.start(node, clock.as_ref()).await?;
            }
            _ => {}
        }
        Ok(true)
    }

    async fn heal(&mut self, fault: &Fault) -> Result<(), Error> {
        let node = fault.node;
        match fault.nemesis {
            Nemesis::Pause => self.signal(node, Signal::CONT),
            Nemesis::KillAll => self.cluster.start_all(None).await?,
            Nemesis::KillGateway => {
                self.cluster.start_gateway(gateway(fault, self.cluster)).await?;
            }
            Nemesis::ClockSkew => {
                self.kill(node).await;
                self.start(node, None).await?;
            }
            Nemesis::DiskFull => {
                self.cluster.site.set_free_space(node, None).await?;
                self.restart_aborted().await?;
            }
            Nemesis::FlippedJournal | Nemesis::CutJournal => {
                if std::mem::take(&mut self.is_broken) {
                    self.replace(node).await?;
                }
                self.change = None;
            }
            _ => self.start(node, None).await?,
        }
        Ok(())
    }
}

fn gateway(fault: &Fault, cluster: &Cluster) -> u32 {
    cluster.site.gateways().start + fault.node % cluster.site.sizes().1
}

/// A random clock error for libfaketime: an offset, in two of three cases with another rate.
fn skew(rng: &mut StdRng) -> String {
    let offset = rng.random_range(-SKEW_MAX_S..=SKEW_MAX_S);
    match rng.random_range(0..3) {
        0 => format!("{offset:+}s x{:.1}", rng.random_range(1.1..3.0)),
        1 => format!("{offset:+}s x{:.1}", rng.random_range(0.3..0.9)),
        _ => format!("{offset:+}s"),
    }
}
