//! A closed loop: each client sends its next write after the answer to the last. Only committed
//! writes that begin after the warm-up count.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tokio::task::LocalSet;
use vaultaire_benches::{Error, rank};

pub trait Store {
    /// Writes a new key. Fails unless the write is committed.
    async fn put(&self, number: u64) -> Result<(), Error>;

    /// The size of one write on the wire, without framing.
    fn put_bytes(&self) -> Result<usize, Error>;
}

#[derive(Clone, Debug, clap::Args)]
pub struct Pace {
    #[arg(long, default_value_t = 256)]
    clients: usize,
    #[arg(long, default_value_t = 5.0)]
    seconds: f64,
    #[arg(long, default_value_t = 1.0)]
    warmup: f64,
}

/// The state that all clients share. There is only one thread, so cells suffice.
struct SharedRun<S> {
    store: S,
    next: Cell<u64>,
    from: Instant,
    until: Instant,
    /// All answers including the warm-up, because the servers' counters include them too.
    answered: Cell<u64>,
    latencies_us: RefCell<Vec<u32>>,
}

pub async fn run<S: Store + 'static>(store: S, pace: &Pace) -> Result<Value, Error> {
    let from = Instant::now() + Duration::from_secs_f64(pace.warmup);
    let shared = Rc::new(SharedRun {
        store,
        next: Cell::new(0),
        from,
        until: from + Duration::from_secs_f64(pace.seconds),
        answered: Cell::new(0),
        latencies_us: RefCell::default(),
    });
    let local = LocalSet::new();
    let clients: Vec<_> =
        (0..pace.clients).map(|_| local.spawn_local(shared.clone().client())).collect();
    for ended in local.run_until(futures::future::try_join_all(clients)).await? {
        ended?;
    }
    let mut latencies = shared.latencies_us.take();
    latencies.sort_unstable();
    Ok(json!({
        "commits": latencies.len(),
        "answered": shared.answered.get(),
        "per_second": latencies.len() as f64 / pace.seconds,
        "p50_us": rank(&latencies, 0.50),
        "p99_us": rank(&latencies, 0.99),
        "put_bytes": shared.store.put_bytes()?,
    }))
}

impl<S: Store> SharedRun<S> {
    async fn client(self: Rc<Self>) -> Result<(), Error> {
        loop {
            let began = Instant::now();
            if began >= self.until {
                return Ok(());
            }
            let number = self.next.get();
            self.next.set(number + 1);
            self.store.put(number).await?;
            self.answered.set(self.answered.get() + 1);
            let ended = Instant::now();
            if began >= self.from && ended <= self.until {
                let took_us = ended.duration_since(began).as_micros();
                self.latencies_us.borrow_mut().push(u32::try_from(took_us).unwrap_or(u32::MAX));
            }
        }
    }
}
