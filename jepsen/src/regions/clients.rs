//! What the clients of several regions do. Each stays in its region, and all write a few shared keys.
//! Each also writes keys of its own, which all read.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::World;
use super::history::{Current, Event, Operation, Outcome, Request};
use super::judge::ACKNOWLEDGED_MIN;
use crate::cluster::site::index;
use crate::workload::payload::{self, LARGE, TWO_PARTS};

/// How many operations are acknowledged in one folder, and which keys it has.
const FOLDER_OPERATIONS: u64 = 500;
const SHARED_KEYS: u32 = 4;
const PRIVATE_KEYS: u32 = 6;

/// One operation of so many uploads 6 MiB in two parts. Other uploads have one small part.
const TWO_PARTS_EVERY: u64 = 2_000;
const TWO_PARTS_FIRST: u64 = 50;

/// Without pauses, clients would leave no processor to replication, and flood nodes that are down.
const PAUSE_MAX_MS: u64 = 40;
const UNANSWERED_PAUSE_MAX_MS: u64 = 300;

/// What all clients together have done.
#[derive(Debug)]
pub struct Load {
    seed: u64,
    clients: u32,
    begun: AtomicU64,
    /// In the order of [`Request::NAMES`].
    acknowledged: [AtomicU64; Request::NAMES.len()],
}

struct Client<'a> {
    load: &'a Load,
    number: u32,
    rng: StdRng,
    /// The key and version of the last object that it wrote or read, which it may tag.
    known: Option<(String, String)>,
}

impl Load {
    pub fn new(seed: u64, clients: u32) -> Self {
        Self { seed, clients, begun: AtomicU64::new(0), acknowledged: Default::default() }
    }

    /// Whether so many operations were acknowledged, and enough of each kind.
    pub fn has_covered(&self, operations: u64) -> bool {
        self.counts().all(|count| count >= ACKNOWLEDGED_MIN) && self.total() >= operations
    }

    fn total(&self) -> u64 {
        self.counts().sum()
    }

    fn counts(&self) -> impl Iterator<Item = u64> {
        self.acknowledged.iter().map(|count| count.load(Ordering::Relaxed))
    }

    fn count(&self, request: &Request) {
        let mut counts = Request::NAMES.iter().zip(&self.acknowledged);
        if let Some((_, count)) = counts.find(|(name, _)| **name == request.name()) {
            count.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// Runs one client until the run stops.
pub(super) async fn work(world: Arc<World>, number: u32) {
    let World { regions, history, load, .. } = &*world;
    let region = index(number) % regions.len();
    let rng = StdRng::seed_from_u64(load.seed.rotate_left(17) ^ u64::from(number));
    let mut client = Client { load, number, rng, known: None };
    while !world.is_stopped() {
        let (key, request) = client.next();
        let began_ns = history.now_ns();
        let outcome = regions[region].store.execute(&key, &request).await;
        let span = history.since(began_ns);
        if let (Some(_), Outcome::Written(version))
        | (_, Outcome::Read(Current::Object { version, .. })) = (request.body(), &outcome)
        {
            client.known = Some((key.clone(), version.clone()));
        }
        let mut pause_max_ms = UNANSWERED_PAUSE_MAX_MS;
        if outcome.is_acknowledged() {
            load.count(&request);
            pause_max_ms = PAUSE_MAX_MS;
        }
        history.record(Event::Operation(Operation { region, span, key, request, outcome }));
        let pause = Duration::from_millis(client.rng.random_range(0..pause_max_ms));
        tokio::time::sleep(pause).await;
    }
}

impl Client<'_> {
    fn next(&mut self) -> (String, Request) {
        let (seed, number) = (self.load.seed, self.load.begun.fetch_add(1, Ordering::Relaxed) + 1);
        let upload = |number| Request::Upload(payload::uploaded(seed, number).0);
        let request = match (self.rng.random_range(0..100), &self.known) {
            _ if number % TWO_PARTS_EVERY == TWO_PARTS_FIRST => upload(number | TWO_PARTS),
            (0..10, Some((key, version))) => {
                let tag = number.to_string();
                return (key.clone(), Request::Tag { version: version.clone(), tag });
            }
            (10..18, _) => upload(number),
            (18..28, _) => Request::Delete,
            (28..32, _) => Request::Put(payload::plain(seed, number | LARGE)),
            (32..60, _) => Request::Put(payload::plain(seed, number)),
            _ => {
                let owner = self.rng.random_range(0..self.load.clients);
                return (self.key(owner), Request::Get);
            }
        };
        (self.key(self.number), request)
    }

    /// A shared key, or one of this client.
    fn key(&mut self, owner: u32) -> String {
        let folder = self.load.total() / FOLDER_OPERATIONS;
        match self.rng.random() {
            true => format!("{folder:06}/shared-{}", self.rng.random_range(0..SHARED_KEYS)),
            false => format!("{folder:06}/of-{owner}-{}", self.rng.random_range(0..PRIVATE_KEYS)),
        }
    }
}
