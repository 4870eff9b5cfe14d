//! The faults of a run with several regions, from the seed. Links and nodes are hurt side by side, and
//! in both groups every kind comes once before any comes twice.

use std::ops::Range;
use std::time::{Duration, Instant};

use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use tokio::time::sleep;

use super::history::{Event, Rollback};
use super::links::{Links, Way};
use super::region::{Node, name};
use super::{POLL, World};
use crate::cluster::site::FakeClock;
use crate::error::Error;
use crate::faults::Nemesis;

const LINK_LASTS_MS: Range<u64> = 500..3_000;
const SLOWER_MS: Range<u64> = 50..800;
const DOWN_MS: Range<u64> = 100..1_500;
const QUIET_MS: Range<u64> = 500..2_500;

/// After the first round, no fault begins in this part of every half minute. Marks move only when regions
/// have caught up, and must be checked then too.
const CALM_S: Range<u64> = 18..30;

/// How long a region works between a copy and its return to it.
const FORGOTTEN_MS: Range<u64> = 1_500..4_000;

/// How long it is down before that, so that auditors read the last marks that it has given.
const LAST_RECOVERY_POINTS: Duration = Duration::from_secs(1);

/// Two clocks differ by twice as much at most, and signatures allow 15 minutes.
const CLOCK_OFF_S_MAX: i32 = 7 * 60;

/// Clocks that are nearly right give the closest races.
const CLOCK_NEAR_S_MAX: i32 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    Link(LinkFault),
    Node(NodeFault),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkFault {
    Halves,
    Bridge,
    OneWay,
    Delay,
    Reset,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeFault {
    Kill,
    ClockSkew,
    Rollback,
}

/// What `--nemesis` means between regions.
const FAULTS: [(Nemesis, Fault); 8] = [
    (Nemesis::Halves, Fault::Link(LinkFault::Halves)),
    (Nemesis::Bridge, Fault::Link(LinkFault::Bridge)),
    (Nemesis::OneWay, Fault::Link(LinkFault::OneWay)),
    (Nemesis::Delay, Fault::Link(LinkFault::Delay)),
    (Nemesis::Reset, Fault::Link(LinkFault::Reset)),
    (Nemesis::Kill, Fault::Node(NodeFault::Kill)),
    (Nemesis::ClockSkew, Fault::Node(NodeFault::ClockSkew)),
    (Nemesis::Rollback, Fault::Node(NodeFault::Rollback)),
];

impl Fault {
    pub fn name(self) -> &'static str {
        let found = FAULTS.iter().find(|(_, fault)| *fault == self);
        found.expect("the table has every fault").0.name()
    }
}

/// The faults that were named, or all that fit so many regions.
pub fn asked(nemeses: Option<&[Nemesis]>, regions: u8) -> Result<Vec<Fault>, Error> {
    let Some(nemeses) = nemeses else {
        let fits = |fault: &Fault| regions > 2 || *fault != Fault::Link(LinkFault::Bridge);
        return Ok(FAULTS.into_iter().map(|(_, fault)| fault).filter(fits).collect());
    };
    let fault = |asked: &Nemesis| {
        let found = FAULTS.iter().find(|(nemesis, _)| nemesis == asked);
        found.map(|(_, fault)| *fault).ok_or_else(|| {
            let known = FAULTS.map(|(nemesis, _)| nemesis.name()).join(", ");
            let why = format!("regions have no fault `{}`; they have: {known}", asked.name());
            Error::command("planning the faults", why)
        })
    };
    nemeses.iter().map(fault).collect()
}

/// Injects faults until each has come and the run has done enough. All are healed when this succeeds.
pub(super) async fn inject(
    world: &World,
    nodes: &mut [Node],
    links: &Links,
    seed: u64,
    asked: &[Fault],
    is_enough: &impl Fn() -> bool,
) -> Result<(), Error> {
    let (mut of_links, mut of_nodes) = (Vec::new(), Vec::new());
    for fault in asked {
        match *fault {
            Fault::Link(fault) => of_links.push(fault),
            Fault::Node(NodeFault::ClockSkew) if FakeClock::find(String::new()).is_none() => {
                eprintln!("{} is not tried, for want of libfaketime", fault.name());
            }
            Fault::Node(fault) => of_nodes.push(fault),
        }
    }
    let hurt_links = async {
        let mut turns = Turns::new(seed ^ 1, of_links);
        while let Some(fault) = turns.next(is_enough).await {
            let began_ns = world.history.now_ns();
            let detail = hurt_link(world, links, fault, &mut turns.rng).await;
            record(world, Fault::Link(fault), detail, began_ns);
        }
        Ok(())
    };
    let hurt_nodes = async {
        let mut turns = Turns::new(seed ^ 2, of_nodes);
        while let Some(fault) = turns.next(is_enough).await {
            // Everything is offered again afterwards, which takes ever longer, and no recovery point is given
            // meanwhile. So it comes ever more rarely.
            if fault == NodeFault::Rollback && !turns.round.is_power_of_two() {
                continue;
            }
            let began_ns = world.history.now_ns();
            let detail = hurt_node(world, nodes, fault, &mut turns.rng).await?;
            record(world, Fault::Node(fault), detail, began_ns);
        }
        Ok(())
    };
    tokio::try_join!(hurt_links, hurt_nodes).map(drop)
}

/// Deals out the faults of a group, in rounds that have each once.
struct Turns<F> {
    rng: StdRng,
    all: Vec<F>,
    left: Vec<F>,
    /// From 1.
    round: u32,
    began: Instant,
}

impl<F: Copy> Turns<F> {
    fn new(seed: u64, all: Vec<F>) -> Self {
        Self {
            rng: StdRng::seed_from_u64(seed),
            all,
            left: Vec::new(),
            round: 0,
            began: Instant::now(),
        }
    }

    /// The next fault, after a quiet time.
    async fn next(&mut self, is_enough: &impl Fn() -> bool) -> Option<F> {
        if self.left.is_empty() {
            self.left.clone_from(&self.all);
            self.left.shuffle(&mut self.rng);
            self.round += 1;
        }
        let fault = self.left.pop()?;
        let is_over = || self.round > 1 && is_enough();
        if is_over() {
            return None;
        }
        sleep(draw(&mut self.rng, QUIET_MS)).await;
        while self.round > 1
            && CALM_S.contains(&(self.began.elapsed().as_secs() % CALM_S.end))
            && !is_over()
        {
            sleep(POLL).await;
        }
        (!is_over()).then_some(fault)
    }
}

async fn hurt_link(world: &World, links: &Links, fault: LinkFault, rng: &mut StdRng) -> String {
    let regions = world.regions.len();
    let one = rng.random_range(0..regions);
    let other = (one + rng.random_range(1..regions)) % regions;
    let around = world.others(one).flat_map(|other| [(one, other), (other, one)]).collect();
    let (pairs, way): (Vec<_>, _) = match fault {
        LinkFault::Halves => (around, Way::Cut),
        LinkFault::Bridge => (vec![(one, other), (other, one)], Way::Cut),
        LinkFault::OneWay => (vec![(one, other)], Way::Cut),
        LinkFault::Delay => (around, Way::Slow(draw(rng, SLOWER_MS))),
        LinkFault::Reset => (around, Way::Reset),
    };
    links.set(&pairs, way);
    sleep(draw(rng, LINK_LASTS_MS)).await;
    links.set(&pairs, Way::Open);
    format!("{way:?} {pairs:?}")
}

async fn hurt_node(
    world: &World,
    nodes: &mut [Node],
    fault: NodeFault,
    rng: &mut StdRng,
) -> Result<String, Error> {
    let region = rng.random_range(0..nodes.len());
    let (node, history) = (&mut nodes[region], &world.history);
    match fault {
        NodeFault::Kill => {
            history.record_trouble(node.kill().await);
            sleep(draw(rng, DOWN_MS)).await;
        }
        NodeFault::ClockSkew => {
            history.record_trouble(node.kill().await);
            let off_s_max = if rng.random_ratio(1, 3) { CLOCK_NEAR_S_MAX } else { CLOCK_OFF_S_MAX };
            node.clock_s = rng.random_range(1..=off_s_max) * if rng.random() { 1 } else { -1 };
        }
        NodeFault::Rollback => {
            let copied_ns = history.now_ns();
            node.copy().await?;
            sleep(draw(rng, FORGOTTEN_MS)).await;
            history.record_trouble(node.kill().await);
            tokio::join!(node.rollback(), sleep(LAST_RECOVERY_POINTS)).0?;
            history.record(Event::Rollback(Rollback {
                region,
                copied_ns,
                at_ns: history.now_ns(),
            }));
        }
    }
    node.start().await?;
    Ok(format!("{}, whose clock is then {:+} s off", name(region), node.clock_s))
}

fn record(world: &World, fault: Fault, detail: String, began_ns: u64) {
    let span = world.history.since(began_ns);
    eprintln!("{:6.1} s: {}: {detail}", Duration::from_nanos(began_ns).as_secs_f64(), fault.name());
    world.history.record(Event::Fault { kind: fault.name().to_owned(), detail, span });
}

fn draw(rng: &mut StdRng, range_ms: Range<u64>) -> Duration {
    Duration::from_millis(rng.random_range(range_ms))
}
