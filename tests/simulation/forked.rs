//! Forked workers, which inherit their parent's generator of invocation IDs.
//!
//! A parent runs the same job several times on one key, in sequence or concurrently. So its workers
//! send equal requests with equal IDs, through the real S3 front end. Each attempt is an operation
//! of its own in the history.

mod request;

use std::sync::Arc;

use futures::future::join_all;
use hyper::StatusCode;
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};
use vaultaire_proto::{Answer, Catalog, Clock, Consistency, ObjectKey, Query};

use self::request::WriteAttempt;
use super::bootstrap::BUCKET;
use super::client::Clients;
use super::content;
use super::dice::Dice;
use super::history::{Action, Event, Outcome};
use super::machine::WallClock;

/// How often a parent starts workers, and how many at a time at most.
const ROUNDS: u64 = 3;
const CONCURRENT_WORKERS_MAX: u64 = 2;

const ATTEMPTS_MAX: u32 = 3;

/// How often the first attempt of a write is delayed until its parent has finished.
const DELAYED_PERMILLE: u64 = 200;

/// A parent stops after this many unknown outcomes, each of which doubles the checker's search.
const UNKNOWN_MAX: usize = 4;

const RESPONSE_MS_MAX: u64 = 9000;

struct Parent<'a> {
    clients: &'a Clients,
    client: u64,
    dice: &'a Dice,
    key: ObjectKey,
    /// The writes of every worker, with the invocation IDs that they inherit.
    job: [(Action, u64); 2],
    /// Delayed attempts whose retries have been acknowledged.
    superseded: Mutex<Vec<WriteAttempt>>,
}

impl Clients {
    /// Runs one parent after another, each on a new key.
    pub async fn run_forked(self: Arc<Self>, client: u64, dice: Dice) {
        let mut number = 0_u64;

        while !self.stop.is_cancelled() {
            number += 1;
            let key = ObjectKey::parse(&format!("forked-{client}-{number}")).expect("a valid key");
            Parent::new(&self, client, &dice, key).run().await;
        }
    }
}

impl<'a> Parent<'a> {
    fn new(clients: &'a Clients, client: u64, dice: &'a Dice, key: ObjectKey) -> Self {
        // Each write undoes the other, so that a write without effect shows in the next read.
        let [one, other] = content::REPEATED;
        let writes = *dice.pick(&[
            [Action::Put(one), Action::Put(other)],
            [Action::Put(one), Action::Delete],
            [Action::Create(one), Action::Delete],
        ]);
        let job = writes.map(|action| (action, dice.draw()));

        Self { clients, client, dice, key, job, superseded: Mutex::default() }
    }

    async fn run(&self) {
        for _ in 0..ROUNDS {
            let workers = self.dice.between(1, CONCURRENT_WORKERS_MAX);
            join_all((0..workers).map(|_| self.run_worker())).await;
        }

        // These must have no effect, so they stay out of the history.
        let superseded = std::mem::take(&mut *self.superseded.lock());
        for attempt in superseded {
            self.send(&attempt).await;
            self.read().await;
        }
    }

    async fn run_worker(&self) {
        for (action, invocation) in self.job {
            sleep(self.dice.ms(1, 120)).await;
            if self.clients.stop.is_cancelled() || self.unknown_outcomes() >= UNKNOWN_MAX {
                return;
            }

            self.write(action, invocation).await;
            self.read().await;
        }
    }

    fn unknown_outcomes(&self) -> usize {
        let events = self.clients.history.events_of(&self.key);
        events.iter().filter(|event| event.ended.is_none()).count()
    }

    async fn read(&self) {
        self.clients.operate(self.client, &self.key, Action::Read, self.dice).await;
    }

    /// Retries as an SDK does, and records every attempt that reached a node.
    async fn write(&self, action: Action, invocation: u64) {
        let history = &self.clients.history;
        let clock = WallClock::new(self.clients.world.began);
        let sign = |number| WriteAttempt { action, invocation, number, signed_at: clock.now() };

        let delayed = self.dice.permille(DELAYED_PERMILLE).then(|| sign(1));
        if delayed.is_some() {
            sleep(self.dice.ms(1000, 1500)).await;
        }

        let first_sent = if delayed.is_some() { 2 } else { 1 };
        let mut sent = Vec::new();
        for number in first_sent..=ATTEMPTS_MAX {
            let attempt = sign(number);
            let began = history.now();
            let outcome = self.send(&attempt).await;
            if let Some(outcome) = outcome {
                let ended = (outcome != Outcome::Unknown).then(|| history.now());
                sent.push((attempt, Event { client: self.client, action, outcome, began, ended }));
            }

            let is_answered = matches!(outcome, Some(Outcome::Done | Outcome::Refused));
            if is_answered || self.clients.stop.is_cancelled() {
                break;
            }
            sleep(self.dice.ms(10, 1000)).await;
        }

        self.record(&sent, delayed);
    }

    /// A superseded attempt has taken effect when its retry is acknowledged, or never will.
    fn record(&self, sent: &[(WriteAttempt, Event)], delayed: Option<WriteAttempt>) {
        let acknowledged = sent.last().filter(|(_, event)| event.outcome == Outcome::Done);
        let deadline = |attempt: &WriteAttempt| {
            let (retry, event) = acknowledged?;
            event.ended.filter(|_| retry.supersedes(attempt))
        };

        for (attempt, event) in sent {
            let ended = event.ended.or(deadline(attempt));
            self.clients.history.add(&self.key, Event { ended, ..*event });
        }
        self.superseded.lock().extend(delayed.filter(|attempt| deadline(attempt).is_some()));
    }

    /// Sends an attempt to a random node. Returns none if that node is down.
    async fn send(&self, attempt: &WriteAttempt) -> Option<Outcome> {
        let Clients { world, nodes, stop, .. } = self.clients;
        let node = *self.dice.pick(&Vec::from_iter(nodes.values()));
        let ready = node.ready()?;
        let bucket = ready.catalog.query(Query::BucketById(BUCKET), Consistency::Stale).await;
        let Ok(Answer::Bucket(Some(bucket))) = bucket else { return None };

        let response = ready.s3.answer(attempt.to_request(bucket.owner, &self.key));
        let status = tokio::select! {
            biased;
            () = ready.over.cancelled() => None,
            () = stop.cancelled() => None,
            response = timeout(self.dice.ms(200, RESPONSE_MS_MAX), response) => {
                response.ok().map(|response| response.status())
            }
        };
        world.trace.add(format_args!("worker {attempt:?} {} at {}: {status:?}", self.key, node.id));

        Some(match status {
            Some(StatusCode::OK | StatusCode::NO_CONTENT) => Outcome::Done,
            Some(StatusCode::PRECONDITION_FAILED) => Outcome::Refused,
            Some(StatusCode::SERVICE_UNAVAILABLE) | None => Outcome::Unknown,
            Some(other) => {
                world.fail(format!("{attempt:?} on {} was answered {other}", self.key));
                Outcome::Unknown
            }
        })
    }
}
