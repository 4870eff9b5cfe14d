//! `run --clusters --changes`: disaster recovery between regions whose clients also undelete, erase
//! and lock versions, while lifecycle rules run everywhere.
//!
//! A run consists of rounds, each with keys of its own. Clients work, a scenario happens, a switchover
//! is tried, and all regions are read once they report that nothing is pending. The last read covers
//! the keys of all rounds, since a later resynchronization may undo an earlier change.

pub mod history;
pub mod judge;
pub mod scenarios;
mod clients;
mod operator;
mod sites;
mod switchover;
mod views;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use clap::ValueEnum;
use futures::future::try_join_all;
use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;

use self::history::{BUCKETS, Class, Event};
use self::judge::Report;
use self::scenarios::{Round, Scenario};
use super::Settings;
use super::calls::Store;
use super::calls::clock::Clock;
use super::history::{Goal, Span};
use super::links::{Links, pairs};
use super::region::{Region, name};
use crate::cluster::Cluster;
use crate::cluster::site::{FakeClock, Layout};
use crate::error::Error;
use crate::server_logs;

/// A period of load has at least so many operations, and a run at most about so many periods.
const PERIOD_OPERATIONS_MIN: u64 = 200;
const PERIODS_MAX: u64 = 150;

/// A run that has not reached its number of operations ends after so many cycles of scenarios.
const CYCLES_MAX: u32 = 1_000;

#[derive(Debug)]
pub struct Plan {
    /// Empty: all.
    pub scenarios: Vec<Scenario>,
    pub first_region_nodes: u32,
    pub are_sites: bool,
}

/// What clients and scenarios share.
#[derive(Debug)]
struct World {
    seed: u64,
    are_sites: bool,
    clients: u32,
    period_operations: u64,
    regions: Vec<Region>,
    /// By region and bucket, with one client for each node.
    stores: BTreeMap<(usize, &'static str), Vec<Store>>,
    links: Links,
    clock: Clock,
    began: Instant,
    events: Mutex<Vec<Event>>,
    /// The source of numbers for bodies, tags and seeds.
    numbers: AtomicU64,
    acknowledged: AtomicU64,
}

pub async fn run(settings: &Settings, plan: &Plan) -> Result<Report, Error> {
    super::until_signal(run_to_end(settings, plan)).await
}

async fn run_to_end(settings: &Settings, plan: &Plan) -> Result<Report, Error> {
    let Settings { seed, dir, .. } = settings;
    let mut scenarios = plan.scenarios.clone();
    if scenarios.is_empty() {
        scenarios
            .extend(Scenario::value_variants().iter().filter(|one| one.applies(plan.are_sites)));
    }
    if let Some(other) = scenarios.iter().find(|one| !one.applies(plan.are_sites)) {
        let why = if plan.are_sites { "it does not apply to --sites" } else { "it needs --sites" };
        return Err(Error::command(format!("the scenario {}", other.name()), why));
    }
    eprintln!("seed {seed}, history in {}", dir.display());

    let mut clusters = Vec::new();
    for region in 0..usize::from(settings.regions) {
        let dir = dir.join(name(region));
        std::fs::create_dir(&dir).map_err(Error::file("create", &dir))?;

        let storage_nodes = if region == 0 { plan.first_region_nodes } else { 1 };
        let layout = Layout { storage_nodes, retains_removed_data: true, ..Layout::default() };
        clusters.push(Cluster::start(settings.program.clone(), &dir, layout).await?);
    }

    let world = World::new(settings, plan, &clusters).await?;
    world.set_up().await?;

    world.record(Event::Wanted(Goal {
        seed: *seed,
        regions: clusters.len(),
        operations: settings.operations.into(),
        faults: scenarios.iter().map(|scenario| scenario.name()).collect(),
    }));
    if scenarios.contains(&Scenario::DaysPass) && FakeClock::find(String::new()).is_none() {
        eprintln!("{} is not tried, for want of libfaketime", Scenario::DaysPass.name());
        scenarios.retain(|scenario| *scenario != Scenario::DaysPass);
    }

    // A region that does not recover is a finding, and the history until then is judged too.
    if let Err(error) = work(settings, &world, &mut clusters, scenarios).await {
        world.record(Event::Trouble(error.to_string()));
    }
    if settings.program.planted.is_none() {
        for failure in server_logs::failures(dir)? {
            world.record(Event::Trouble(failure));
        }
    }

    let events = world.events();
    super::history::write(&dir.join(history::FILE), events.as_slice())?;
    Ok(judge::judge(&events))
}

async fn work(
    settings: &Settings,
    world: &World,
    clusters: &mut [Cluster],
    mut scenarios: Vec<Scenario>,
) -> Result<(), Error> {
    let mut rng = StdRng::seed_from_u64(settings.seed);
    let mut number = 0;
    let is_enough = || {
        world.began.elapsed() >= settings.time
            && world.acknowledged.load(Ordering::Relaxed) >= settings.operations.into()
    };

    for cycle in (1..=CYCLES_MAX).take_while(|cycle| *cycle == 1 || !is_enough()) {
        scenarios.shuffle(&mut rng);

        for scenario in scenarios.iter().copied().take_while(|_| cycle == 1 || !is_enough()) {
            // A resynchronization takes ever longer as the buckets grow.
            if scenario.resynchronizes() && !cycle.is_power_of_two() {
                continue;
            }
            number += 1;
            Round::new(world, clusters, number, scenario, &mut rng).play().await?;
        }
    }

    eprintln!("reading every key in every region, after {:.0?}", world.began.elapsed());
    world.record_views(Class::ALL.map(|class| class.prefix().to_owned())).await?;

    for cluster in clusters {
        for node in 0..cluster.site.storage_nodes {
            cluster.stop(node).await.map_err(|why| Error::command("stopping a node", why))?;
        }
    }
    Ok(())
}

impl World {
    async fn new(settings: &Settings, plan: &Plan, clusters: &[Cluster]) -> Result<Self, Error> {
        let seed = settings.seed;
        let clock = Clock::default();
        let mut regions = Vec::new();
        let mut stores = BTreeMap::new();

        for (number, cluster) in clusters.iter().enumerate() {
            regions.push(Region::new(&cluster.site, number, seed));

            for bucket in BUCKETS.into_iter().chain([sites::RECREATED_BUCKET]) {
                let nodes = cluster.site.endpoints().into_iter();
                let clients = nodes.map(|ready| Store::with_clock(&ready, seed, bucket, &clock));
                stores.insert((number, bucket), clients.collect());
            }
        }

        let period_operations = u64::from(settings.operations) / PERIODS_MAX;
        Ok(Self {
            seed,
            are_sites: plan.are_sites,
            clients: settings.clients,
            period_operations: period_operations.max(PERIOD_OPERATIONS_MIN),
            links: Links::listen(&regions).await?,
            regions,
            stores,
            clock,
            began: Instant::now(),
            events: Mutex::default(),
            numbers: AtomicU64::new(0),
            acknowledged: AtomicU64::new(0),
        })
    }

    /// Lets every region replicate both buckets to every other one.
    async fn set_up(&self) -> Result<(), Error> {
        if self.are_sites {
            return self.set_up_sites().await;
        }

        for region in self.all() {
            for bucket in BUCKETS {
                self.create_bucket(region, bucket).await?;
            }
        }
        for (from, to) in pairs(self.regions.len()) {
            self.set_remote(from, to).await?;
        }
        try_join_all(self.all().map(|region| self.replicate(region, &BUCKETS))).await?;

        self.wait_until_replicated().await
    }

    fn all(&self) -> std::ops::Range<usize> {
        0..self.regions.len()
    }

    fn others(&self, own: usize) -> impl Iterator<Item = usize> {
        self.all().filter(move |other| *other != own)
    }

    /// The client of a region's first node.
    fn store(&self, region: usize, bucket: &'static str) -> &Store {
        &self.stores[&(region, bucket)][0]
    }

    fn next_number(&self) -> u64 {
        self.numbers.fetch_add(1, Ordering::Relaxed) + 1
    }

    fn now_ns(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    fn since(&self, began_ns: u64) -> Span {
        Span { began_ns, ended_ns: self.now_ns() }
    }

    fn note(&self, text: &str) {
        eprintln!("{:6.1} s: {text}", Duration::from_nanos(self.now_ns()).as_secs_f64());
    }

    fn record(&self, event: Event) {
        self.events().push(event);
    }

    fn events(&self) -> MutexGuard<'_, Vec<Event>> {
        // A poisoned lock means that another task panicked. It had added whole events only.
        self.events.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
