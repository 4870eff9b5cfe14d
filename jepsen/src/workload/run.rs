//! Runs the clients. Each follows its script, sends every call to a random node, and records the
//! answer. A retry is recorded as an operation of its own. After all faults a client reads its keys
//! once more.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::group::groups;
use super::payload;
use super::script::{PLAIN_BUCKET, Script, VERSIONED_BUCKET, Workload};
use crate::error::Error;
use crate::history::{Line, Recorder};
use crate::operation::{Answer, Attempt, Call, Condition, End, Request, RequestKind};

/// How often a final read is tried until it is answered, and how long in all. Later ones are tried
/// once.
const FINAL_ATTEMPTS_MAX: u32 = 20;
const FINAL_MAX: Duration = Duration::from_secs(30);

/// The longest pause after a call without an answer, so that clients do not flood nodes that are
/// down.
const PAUSE_MAX_MS: u64 = 200;

/// How often a client that retries sends a call at most, as in the SDKs' standard mode.
const ATTEMPTS_MAX: u32 = 3;

/// Half of the retries of a write wait this long, so that they are signed in a later second.
const LONG_BACKOFF: Duration = Duration::from_secs(1);

/// Executes calls: a cluster of real processes, or a model of one.
pub trait Store: Send + Sync + 'static {
    fn nodes(&self) -> u32;

    /// Whether an acknowledged retry ends the earlier attempts. Clients retry only if it does.
    fn rejects_superseded_attempts(&self) -> bool;

    /// Sends one request.
    fn execute(&self, node: u32, call: &Call, attempt: Attempt)
    -> impl Future<Output = End> + Send;
}

#[derive(Debug)]
pub struct ClientContext<S> {
    pub store: S,
    pub recorder: Recorder,
    pub seed: u64,
    pub clients: u32,
    /// Clients stop when this is set, or after `calls_max` calls each.
    pub stop: AtomicBool,
    pub calls_max: u64,
    pub acknowledged: Acknowledged,
}

/// How often each kind of request was acknowledged.
#[derive(Debug, Default)]
pub struct Acknowledged(Mutex<BTreeMap<RequestKind, u64>>);

impl Acknowledged {
    fn count(&self, kind: RequestKind) {
        // A poisoned lock means that another client panicked, which ends the run.
        *self.0.lock().unwrap_or_else(PoisonError::into_inner).entry(kind).or_default() += 1;
    }

    /// Whether each of these kinds was acknowledged at least `min` times.
    pub fn have(&self, kinds: &[RequestKind], min: u64) -> bool {
        let counts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        kinds.iter().all(|kind| counts.get(kind).is_some_and(|count| *count >= min))
    }
}

/// How many new keys a witness writes.
const WITNESSED_KEYS: u64 = 100;

/// The number of the first witness, and how far they are apart: above all that clients have.
const WITNESS: u32 = 1 << 28;
const WITNESSES_APART: u32 = 1 << 20;

/// One client. After an unknown outcome it takes a new process number, since the old call may still
/// be in progress.
#[derive(Debug)]
pub struct Client<S> {
    shared: Arc<ClientContext<S>>,
    rng: StdRng,
    process: u32,
    /// The nodes that it calls.
    nodes: Vec<u32>,
}

/// Runs all clients to their end and returns their scripts.
pub async fn run_clients<S: Store>(
    shared: &Arc<ClientContext<S>>,
    workloads: &[Workload],
) -> Result<Vec<Script>, Error> {
    let mut running = JoinSet::new();
    let groups = groups(shared.clients);
    for number in 0..shared.clients {
        let script = Script::new(shared.seed, number, workloads, &groups);
        let mut client = Client::new(shared, number);
        running.spawn(async move { client.work(script).await });
    }
    let mut scripts = Vec::new();
    while let Some(done) = running.join_next().await {
        scripts.push(done??);
    }
    Ok(scripts)
}

/// Reads all keys once more, through all nodes but `stopped`. Returns the calls that were never
/// answered. `round` distinguishes the process numbers.
pub async fn read_all_again<S: Store>(
    shared: &Arc<ClientContext<S>>,
    scripts: &[Script],
    stopped: Option<u32>,
    round: u32,
) -> Result<Vec<Call>, Error> {
    let mut running = JoinSet::new();
    // Far above the process numbers used by [`run_clients`].
    let first = u32::MAX / 2 + round * shared.clients;
    for (number, script) in (first..).zip(scripts) {
        let mut client = Client::new(shared, number);
        client.nodes.retain(|node| Some(*node) != stopped);
        let calls = script.final_reads();
        running.spawn(async move { client.read_again(calls).await });
    }
    let mut unanswered = Vec::new();
    while let Some(done) = running.join_next().await {
        unanswered.extend(done??);
    }
    Ok(unanswered)
}

impl<S: Store> Client<S> {
    fn new(shared: &Arc<ClientContext<S>>, process: u32) -> Self {
        let rng = StdRng::seed_from_u64(shared.seed.rotate_left(17) ^ u64::from(process));
        let nodes = (0..shared.store.nodes()).collect();
        Self { shared: shared.clone(), rng, process, nodes }
    }

    /// A client that works alone, with process numbers far above those of all others.
    pub fn witness(shared: &Arc<ClientContext<S>>, round: u32) -> Self {
        Self::new(shared, WITNESS + round * WITNESSES_APART)
    }

    /// Writes new keys, and reads each of them through every node.
    pub async fn write_and_read_everywhere(&mut self, round: u32) -> Result<(), Error> {
        let all = std::mem::take(&mut self.nodes);
        for number in 1..=WITNESSED_KEYS {
            let key = format!("witness-{round}/{number}");
            let number = u64::from(WITNESS + round) << 32 | number;
            let body = payload::plain(self.shared.seed, number);
            let request = Request::Put { body, condition: Condition::None };
            self.nodes = all.clone();
            self.execute(&Call { bucket: PLAIN_BUCKET.to_owned(), key: key.clone(), request })
                .await?;
            for node in &all {
                self.nodes = vec![*node];
                let (bucket, request) = (PLAIN_BUCKET.to_owned(), Request::Get);
                self.execute(&Call { bucket, key: key.clone(), request }).await?;
            }
        }
        self.nodes = all;
        Ok(())
    }

    /// Writes an object whose version is locked for a day, and returns the call that deletes it.
    pub async fn write_locked(&mut self, round: u32) -> Result<Option<Call>, Error> {
        let (bucket, key) = (VERSIONED_BUCKET.to_owned(), format!("witness-{round}"));
        let body = payload::plain(self.shared.seed, u64::from(WITNESS + round) << 32);
        let request = Request::Put { body, condition: Condition::None };
        let put = Call { bucket: bucket.clone(), key: key.clone(), request };
        let End::Ok(Answer::Done(written)) = self.execute(&put).await? else { return Ok(None) };
        let delete = |version| Call { bucket, key, request: Request::DeleteVersion { version } };
        Ok(written.version.map(delete))
    }

    async fn work(&mut self, mut script: Script) -> Result<Script, Error> {
        for _ in 0..self.shared.calls_max {
            if self.shared.stop.load(Ordering::Relaxed) {
                break;
            }
            let call = script.call();
            let first = script.first_attempt();
            for end in self.send_with_retries(&call, first).await? {
                script.record(&call, &end);
            }
        }
        Ok(script)
    }

    async fn read_again(&mut self, calls: Vec<Call>) -> Result<Vec<Call>, Error> {
        let began = Instant::now();
        let mut unanswered = Vec::new();
        for call in calls {
            let mut attempts = 0;
            while !matches!(self.execute(&call).await?, End::Ok(_)) {
                attempts += 1;
                if attempts >= FINAL_ATTEMPTS_MAX || began.elapsed() > FINAL_MAX {
                    unanswered.push(call);
                    break;
                }
            }
        }
        Ok(unanswered)
    }

    /// Sends a call with an invocation ID of its own, and returns the result of its last attempt.
    pub async fn execute(&mut self, call: &Call) -> Result<End, Error> {
        let first = Attempt::first(self.rng.random());
        let mut ends = self.send_with_retries(call, first).await?;
        Ok(ends.pop().expect("every call is sent at least once"))
    }

    /// Returns the result of each attempt. Half of the calls are not retried, so that requests
    /// without a response also stay unresolved.
    async fn send_with_retries(&mut self, call: &Call, first: Attempt) -> Result<Vec<End>, Error> {
        let retries = self.shared.store.rejects_superseded_attempts() && self.rng.random();
        let mut attempt = first;
        let mut ends = Vec::new();

        loop {
            let end = self.send(call, attempt).await?;
            let is_last = is_answered(&end) || !retries || attempt.number >= ATTEMPTS_MAX;
            let is_unknown = matches!(end, End::Info(_));
            ends.push(end);
            if is_last {
                return Ok(ends);
            }

            if is_unknown && self.rng.random() {
                tokio::time::sleep(LONG_BACKOFF).await;
            }
            attempt = attempt.next();
        }
    }

    /// Sends one attempt to a random node, and records both request and answer.
    async fn send(&mut self, call: &Call, attempt: Attempt) -> Result<End, Error> {
        let node = self.nodes[self.rng.random_range(0..self.nodes.len())];
        let recorder = &self.shared.recorder;
        let (process, at_ns) = (self.process, recorder.now_ns());
        recorder.write(&Line::Invoke {
            process,
            node,
            at_ns,
            call: call.clone(),
            attempt: Some(attempt),
        })?;
        let end = self.shared.store.execute(node, call, attempt).await;
        let at_ns = recorder.now_ns();
        if matches!(end, End::Ok(_)) {
            self.shared.acknowledged.count(call.request.kind());
        }
        recorder.write(&match end.clone() {
            End::Ok(answer) => Line::Ok { process, at_ns, answer },
            End::Fail { status, code } => Line::Fail { process, at_ns, status, code },
            End::Info(why) => Line::Info { process, at_ns, why },
        })?;
        if matches!(end, End::Info(_)) {
            self.process = self.process.saturating_add(self.shared.clients);
        }
        if !is_answered(&end) {
            let pause = self.rng.random_range(1..=PAUSE_MAX_MS);
            tokio::time::sleep(Duration::from_millis(pause)).await;
        }
        Ok(end)
    }
}

fn is_answered(end: &End) -> bool {
    !matches!(end, End::Info(_) | End::Fail { status: 0, .. })
}
