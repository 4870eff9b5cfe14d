//! `run --clusters`: several clusters of one node, which replicate a bucket to each other, under load
//! and faults. Afterwards all is healed, every region is read in full, and the history is judged.

pub mod changes;
pub mod history;
pub mod judge;
mod audit;
mod calls;
mod clients;
mod faults;
mod links;
mod region;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use futures::future::{join_all, try_join_all};
use tokio::signal::unix::{SignalKind, signal};

use self::audit::Auditor;
use self::clients::Load;
use self::history::{Event, Goal, History};
use self::judge::Report;
use self::links::Links;
use self::region::{Node, Region};
use crate::error::Error;
use crate::faults::Nemesis;
use crate::process::Program;
use crate::server_logs;

/// How long a run may go on after its time until it has done enough, and how much longer for each
/// operation that it was asked for.
const OVERTIME_MAX: Duration = Duration::from_secs(60);
const OPERATION_MAX: Duration = Duration::from_millis(20);

const POLL: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub struct Settings {
    pub seed: u64,
    pub regions: u8,
    pub clients: u32,
    pub time: Duration,
    /// How many operations must be acknowledged.
    pub operations: u32,
    /// `None`: all that regions have.
    pub nemeses: Option<Vec<Nemesis>>,
    pub program: Program,
    pub dir: PathBuf,
}

/// What clients, auditors and faults share.
#[derive(Debug)]
struct World {
    regions: Vec<Region>,
    history: History,
    load: Load,
    stop: AtomicBool,
}

impl World {
    fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    /// The numbers of all regions but one.
    fn others(&self, own: usize) -> impl Iterator<Item = usize> {
        (0..self.regions.len()).filter(move |other| *other != own)
    }
}

pub async fn run(settings: &Settings) -> Result<Report, Error> {
    until_signal(run_to_end(settings)).await
}

async fn until_signal<T>(run: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    let listen = |kind| signal(kind).map_err(|error| Error::command("awaiting signals", error));
    let mut interrupt = listen(SignalKind::interrupt())?;
    let mut terminate = listen(SignalKind::terminate())?;
    // No namespace ends the nodes with this process. They end when the run is dropped.
    tokio::select! {
        report = run => return report,
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
    }
    Err(Error::command("the run", "a signal has ended it"))
}

async fn run_to_end(settings: &Settings) -> Result<Report, Error> {
    let Settings { seed, operations, dir, .. } = settings;
    eprintln!("seed {seed}, history in {}", dir.display());
    let asked = faults::asked(settings.nemeses.as_deref(), settings.regions)?;
    let (mut nodes, mut regions) = (Vec::new(), Vec::new());
    for number in 0..usize::from(settings.regions) {
        let node = Node::found(settings.program.clone(), dir, number).await?;
        regions.push(Region::open(&node, number, *seed).await?);
        nodes.push(node);
    }
    let links = Links::listen(&regions).await?;
    region::connect_all(&regions, &links).await?;
    eprintln!("{} regions replicate to each other", regions.len());
    let history = History::new(Goal {
        seed: *seed,
        regions: regions.len(),
        operations: u64::from(*operations),
        faults: asked.iter().map(|fault| fault.name().to_owned()).collect(),
    });
    let world = Arc::new(World {
        regions,
        history,
        load: Load::new(*seed, settings.clients),
        stop: AtomicBool::new(false),
    });
    let worked = work(settings, &world, &mut nodes, &links, &asked).await;

    // A planted mistake must be found by the checker, not by a line in a log.
    if settings.program.planted.is_none() {
        for failure in server_logs::failures(dir)? {
            world.history.record(Event::Trouble(failure));
        }
    }

    let events = world.history.save(dir)?;
    worked.map(|()| judge::judge(&events))
}

/// All that goes into the history.
async fn work(
    settings: &Settings,
    world: &Arc<World>,
    nodes: &mut [Node],
    links: &Links,
    asked: &[faults::Fault],
) -> Result<(), Error> {
    let clients: Vec<_> = (0..settings.clients)
        .map(|number| tokio::spawn(clients::work(Arc::clone(world), number)))
        .collect();
    let auditors: Vec<_> = (0..nodes.len())
        .map(|region| tokio::spawn(Auditor::new(Arc::clone(world), region).watch()))
        .collect();
    let began = Instant::now();
    let overtime = OVERTIME_MAX + OPERATION_MAX * settings.operations;
    let is_enough = || {
        let is_covered = || world.load.has_covered(u64::from(settings.operations));
        began
            .elapsed()
            .checked_sub(settings.time)
            .is_some_and(|over| over > overtime || is_covered())
    };
    let injected = faults::inject(world, nodes, links, settings.seed, asked, &is_enough).await;
    while injected.is_ok() && !is_enough() {
        tokio::time::sleep(POLL).await;
    }
    world.stop.store(true, Ordering::Relaxed);
    try_join_all(clients).await?;
    let auditors = try_join_all(auditors).await?;
    injected?;
    eprintln!("faults are over after {:.0?}; waiting until all has arrived", began.elapsed());
    settle(world, auditors, overtime).await?;
    eprintln!("reading every version in every region, after {:.0?}", began.elapsed());
    let endings = world.regions.iter().map(|region| audit::read(region, |_| true));
    for ending in try_join_all(endings).await? {
        world.history.record(Event::Ending(ending));
    }
    for stopped in join_all(nodes.iter_mut().map(Node::stop)).await {
        world.history.record_trouble(stopped);
    }
    Ok(())
}

/// Waits until all regions say that they have sent everything, and looks whether that is true.
async fn settle(world: &World, mut auditors: Vec<Auditor>, limit: Duration) -> Result<(), Error> {
    if !wait_for_all(world, limit).await {
        return Ok(());
    }
    try_join_all(auditors.iter_mut().map(Auditor::look_at_all)).await?;
    // No region forwards what it has received. So what a region had sent to only one of two others
    // before it was rolled back takes an operator's command. That comes after the last look, since it
    // would hide all other losses too.
    if world.regions.len() > 2 && differ_by_rollback(world).await? {
        eprintln!("the regions differ since one was put back; offering existing objects again");
        world.history.record(Event::OfferedAgain);
        region::offer_existing(&world.regions).await?;
        wait_for_all(world, limit).await;
    }
    Ok(())
}

/// Whether the regions differ in a key that one of them changed between a copy and its return to it.
async fn differ_by_rollback(world: &World) -> Result<bool, Error> {
    let keys = world.history.keys_at_stake();
    let reads = world.regions.iter().map(|region| audit::read(region, |key| keys.contains(key)));
    Ok(try_join_all(reads).await?.windows(2).any(|pair| pair[0].keys != pair[1].keys))
}

/// Whether all regions have said in time that nothing waits.
async fn wait_for_all(world: &World, limit: Duration) -> bool {
    let waited = join_all(world.regions.iter().map(|region| region.wait_until_sent(limit))).await;
    let is_sent = waited.iter().all(Result::is_ok);
    waited.into_iter().for_each(|waited| world.history.record_trouble(waited));
    is_sent
}
