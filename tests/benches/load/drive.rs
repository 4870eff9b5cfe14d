//! The two load loops. The closed one sends as fast as answers come, to measure throughput. The
//! open one sends at a fixed rate, to measure latency including the wait for a busy server.
//! Requests during the warm-up do not count.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::{Duration, Instant};

use serde_json::json;
use tokio::task::{JoinHandle, LocalSet};
use vaultaire_benches::{Error, rank};

use crate::connection::Connection;
use crate::request::{Credentials, Plan, Requests};

/// After more errors than this, the measurement would be meaningless and ends.
const ERRORS_MAX: u64 = 100;

#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    /// `host:port` of the server. The connections are spread over several, separated by commas.
    #[arg(long = "address", required = true, value_delimiter = ',')]
    addresses: Vec<String>,
    #[arg(long, default_value = "key")]
    access_key: String,
    #[arg(long, default_value = "secret")]
    secret_key: String,
    #[command(flatten)]
    plan: Plan,
    #[arg(long, default_value_t = 16)]
    connections: usize,
    #[arg(long, default_value_t = 5.0)]
    seconds: f64,
    #[arg(long, default_value_t = 1.0)]
    warmup: f64,
    /// Send every request once, instead of for a time.
    #[arg(long)]
    once: bool,
    /// Poll without sleeping, on a separate core. Otherwise slow servers must wake the client for
    /// each answer (10 us on a virtual machine), and fast ones need not.
    #[arg(long)]
    spin: bool,
}

#[derive(Debug, Default)]
pub struct Measurement {
    latencies_us: Vec<u32>,
    /// All answers, including the warm-up.
    answered: u64,
    seconds: f64,
    errors: u64,
    first_error: Option<String>,
    body_bytes: u64,
}

/// The state that all connections share. There is only one thread, so cells suffice.
#[derive(Debug)]
struct SharedRun {
    requests: Requests,
    next: Cell<usize>,
    began: Instant,
    from: Instant,
    until: Option<Instant>,
    /// The interval between two requests in the open loop.
    gap: Option<Duration>,
    found: RefCell<Measurement>,
}

pub async fn run(args: Args, rate: Option<f64>) -> Result<Measurement, Error> {
    let host = args.addresses[0].clone();
    let credentials =
        Credentials { access_key: args.access_key, secret_key: args.secret_key, host };
    let requests = Requests::build(args.plan, credentials)?;

    let mut connections = Vec::new();
    for address in args.addresses.iter().cycle().take(args.connections) {
        connections.push((Connection::open(address).await?, address.clone()));
    }

    let began = Instant::now();
    let warmup = if args.once { 0.0 } else { args.warmup };
    let from = began + Duration::from_secs_f64(warmup);
    let shared = Rc::new(SharedRun {
        requests,
        next: Cell::new(0),
        began,
        from,
        until: (!args.once).then(|| from + Duration::from_secs_f64(args.seconds)),
        gap: rate.map(|rate| Duration::from_secs_f64(1.0 / rate)),
        found: RefCell::default(),
    });
    let local = LocalSet::new();
    let begin = |(open, address)| local.spawn_local(shared.clone().connection(open, address));
    let running: Vec<_> = connections.into_iter().map(begin).collect();
    if args.spin {
        local.run_until(spin(running)).await;
    } else {
        local.await;
    }
    let mut measured = shared.found.take();
    measured.seconds = from.elapsed().as_secs_f64();
    if measured.latencies_us.is_empty() {
        let why = measured.first_error.unwrap_or_else(|| "nothing was answered in time".to_owned());
        return Err(why.into());
    }
    Ok(measured)
}

/// Runs until all tasks have ended. Each yield polls the sockets once, without waiting.
async fn spin(running: Vec<JoinHandle<()>>) {
    while running.iter().any(|task| !task.is_finished()) {
        tokio::task::yield_now().await;
    }
}

impl SharedRun {
    async fn connection(self: Rc<Self>, mut connection: Connection, address: String) {
        while let Some((number, planned)) = self.take() {
            let idle_since = Instant::now();
            if let Some(planned) = planned {
                tokio::time::sleep_until(planned.into()).await;
            }
            // A timer that fires late is the tool's fault, but a busy connection is the server's.
            let sent = Instant::now();
            let start = planned.filter(|planned| *planned < idle_since).unwrap_or(sent);
            let request = self.requests.nth(number);
            let body = if request.has_body { &self.requests.body[..] } else { &[] };
            let answer = connection.ask(request.head.as_bytes(), body).await;
            let failed = match answer {
                Ok(answer) if answer.status >= 300 => Some(format!("status {}", answer.status)),
                Ok(answer) if request.answer_bytes.is_some_and(|due| due != answer.body_bytes) => {
                    Some(format!("{} bytes in a body", answer.body_bytes))
                }
                Ok(answer) => {
                    self.record(start, answer.body_bytes);
                    None
                }
                Err(error) => Some(error.to_string()),
            };
            if let Some(why) = failed {
                if self.fail(why) > ERRORS_MAX {
                    return;
                }
                match Connection::open(&address).await {
                    Ok(again) => connection = again,
                    Err(error) => {
                        self.fail(error.to_string());
                        return;
                    }
                }
            }
        }
    }

    /// The next request, and when it should start in the open loop.
    fn take(&self) -> Option<(usize, Option<Instant>)> {
        let number = self.next.get();
        self.next.set(number + 1);
        let planned = self.gap.map(|gap| self.began + gap.mul_f64(number as f64));
        match self.until {
            None => (number < self.requests.key_count()).then_some((number, planned)),
            Some(until) if planned.unwrap_or_else(Instant::now) < until => Some((number, planned)),
            Some(_) => None,
        }
    }

    fn record(&self, start: Instant, body_bytes: u64) {
        let end = Instant::now();
        self.found.borrow_mut().answered += 1;
        if end < self.from || self.until.is_some_and(|until| end > until && self.gap.is_none()) {
            return;
        }
        let mut found = self.found.borrow_mut();
        found.body_bytes += body_bytes;
        let latency_us = end.saturating_duration_since(start).as_micros();
        found.latencies_us.push(u32::try_from(latency_us).unwrap_or(u32::MAX));
    }

    fn fail(&self, why: String) -> u64 {
        let mut found = self.found.borrow_mut();
        found.errors += 1;
        found.first_error.get_or_insert(why);
        found.errors
    }
}

impl Measurement {
    pub fn into_json(mut self) -> serde_json::Value {
        self.latencies_us.sort_unstable();
        let requests = self.latencies_us.len();
        let rank = |share| rank(&self.latencies_us, share);
        json!({
            "requests": requests,
            "answered": self.answered,
            "seconds": self.seconds,
            "per_second": requests as f64 / self.seconds,
            "p50_us": rank(0.50),
            "p99_us": rank(0.99),
            "p999_us": rank(0.999),
            "max_us": rank(1.0),
            "body_bytes": self.body_bytes,
            "errors": self.errors,
            "first_error": self.first_error,
        })
    }
}
