//! The clients of a `--changes` run. All use the same few keys, each in its own region.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use futures::future::join_all;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::World;
use super::history::{Class, Event, Operation, Request, Retention};
use crate::cluster::site::index;
use crate::regions::history::{Current, Outcome};
use crate::workload::payload;

/// A period ends after this time even if too few operations were acknowledged.
const PERIOD_MAX: Duration = Duration::from_secs(20);

/// How many operations of one period a key gets on average. With many more, later writes would hide
/// the effect of every earlier change.
const OPERATIONS_PER_KEY: u64 = 4;

const PAUSE_MAX_MS: u64 = 40;
const UNANSWERED_PAUSE_MAX_MS: u64 = 300;

/// Dates in 2065.
const RETAINED_UNTIL_S: std::ops::Range<i64> = 3_000_000_000..3_010_000_000;

struct Client<'a> {
    world: &'a World,
    region: usize,
    number: usize,
    round: u32,
    rng: StdRng,
}

impl World {
    /// Lets the clients of these regions work for one period.
    pub(super) async fn load(&self, round: u32, regions: &[usize]) {
        let began = Instant::now();
        let share = self.period_operations * regions.len() as u64 / self.regions.len() as u64;
        let wanted = self.acknowledged.load(Ordering::Relaxed) + share;
        let is_over =
            || self.acknowledged.load(Ordering::Relaxed) >= wanted || began.elapsed() > PERIOD_MAX;

        self.load_until(round, regions, &is_over).await;
    }

    /// No request is in progress when this returns.
    pub(super) async fn load_until(
        &self,
        round: u32,
        regions: &[usize],
        is_over: &impl Fn() -> bool,
    ) {
        let clients = (0..index(self.clients)).map(|number| Client {
            world: self,
            region: number % self.regions.len(),
            number: number / self.regions.len(),
            round,
            rng: StdRng::seed_from_u64(self.seed.rotate_left(17) ^ self.next_number()),
        });
        let working = clients.filter(|client| regions.contains(&client.region));

        join_all(working.map(|client| client.work(is_over))).await;
    }
}

impl Client<'_> {
    async fn work(mut self, is_over: &impl Fn() -> bool) {
        let keys = self.world.period_operations / OPERATIONS_PER_KEY / Class::ALL.len() as u64;

        while !is_over() {
            let class = Class::ALL[self.rng.random_range(0..Class::ALL.len())];
            let key = format!("{}{}", class.prefix_in(self.round), self.rng.random_range(0..keys));

            let outcome = match (class, self.rng.random_range(0..10)) {
                (Class::Erased, _) => self.overwrite_and_erase(&key).await,
                (_, 0..2) | (Class::Plain | Class::Expiring | Class::Temporary, 2) => {
                    self.send(&key, self.put()).await
                }
                (Class::Locked, 2) | (Class::Plain | Class::Expiring | Class::Temporary, 3..5) => {
                    self.send(&key, Request::Delete).await
                }
                _ => self.change_current(&key).await,
            };

            let pause_max_ms =
                if outcome.is_acknowledged() { PAUSE_MAX_MS } else { UNANSWERED_PAUSE_MAX_MS };
            let pause = Duration::from_millis(self.rng.random_range(0..pause_max_ms));
            tokio::time::sleep(pause).await;
        }
    }

    async fn overwrite_and_erase(&mut self, key: &str) -> Outcome {
        let former = self.send(key, Request::Get).await;
        let written = self.send(key, self.put()).await;

        match former {
            Outcome::Read(Current::Object { version, .. }) if written.is_acknowledged() => {
                self.send(key, Request::Erase { version }).await
            }
            _ => written,
        }
    }

    /// Undeletes a deleted key, or changes the tag or a lock of its current object.
    async fn change_current(&mut self, key: &str) -> Outcome {
        let request = match self.send(key, Request::Get).await {
            Outcome::Read(Current::Marker { version }) => Request::Undelete { marker: version },
            Outcome::Read(Current::Object { version, .. }) => self.change(Class::of(key), version),
            Outcome::Read(Current::Nothing) => self.put(),
            unanswered => return unanswered,
        };

        self.send(key, request).await
    }

    fn change(&mut self, class: Class, version: String) -> Request {
        match (class, self.rng.random_range(0..5)) {
            (Class::Locked, 0..2) => Request::Hold { version, is_on: self.rng.random() },
            (Class::Locked, 2..4) => {
                let is_compliance = self.rng.random_ratio(1, 4);
                let until_s = self.rng.random_range(RETAINED_UNTIL_S);
                Request::Retain { version, retention: Retention { is_compliance, until_s } }
            }
            _ => Request::Tag { version, tag: self.world.next_number().to_string() },
        }
    }

    fn put(&self) -> Request {
        Request::Put(payload::plain(self.world.seed, self.world.next_number()))
    }

    async fn send(&self, key: &str, request: Request) -> Outcome {
        let Self { world, region, number, .. } = *self;
        let nodes = &world.stores[&(region, Class::of(key).bucket())];

        let began_ns = world.now_ns();
        let outcome = nodes[number % nodes.len()].change(key, &request).await;
        let span = world.since(began_ns);

        if outcome.is_acknowledged() {
            world.acknowledged.fetch_add(1, Ordering::Relaxed);
        }
        let key = key.to_owned();
        let operation = Operation { region, span, key, request, outcome: outcome.clone() };
        world.record(Event::Operation(operation));
        outcome
    }
}
