//! The clocks and the randomness that a WebAssembly function sees. Only these can make two runs on one input differ, so
//! a run with fixed ones shows whether an output is the same on every node.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, UNIX_EPOCH};

use parking_lot::Mutex;
use rand::rngs::ChaCha20Rng;
use rand::{SeedableRng, TryRng};
use wasmtime_wasi::{HostMonotonicClock, HostWallClock};

/// A fixed clock advances with each reading, since programs wait for time to pass.
const FIXED_TICK: Duration = Duration::from_millis(1);

/// WASI counts nanoseconds in 64 bits, which a wall clock must not exceed.
const SKIPPED_MAX: Duration = Duration::from_secs(100 * 365 * 24 * 60 * 60);

#[derive(Clone)]
pub struct Environment(Arc<Shared>);

struct Shared {
    /// None: the clocks and the randomness are the same on every node. The output of such a run is
    /// compared, and never served.
    began: Option<Instant>,
    /// Time that has passed for the function only.
    skipped: Mutex<Duration>,
    was_read: AtomicBool,
}

#[derive(Clone, Copy)]
pub enum Clock {
    Wall,
    Monotonic,
}

pub struct Randomness {
    generator: ChaCha20Rng,
    environment: Environment,
}

impl Environment {
    pub fn live() -> Self {
        Self::new(Some(Instant::now()))
    }

    pub fn fixed() -> Self {
        Self::new(None)
    }

    fn new(began: Option<Instant>) -> Self {
        Self(Arc::new(Shared {
            began,
            skipped: Mutex::default(),
            was_read: AtomicBool::new(false),
        }))
    }

    /// Whether the run has read anything that another run would see differently.
    pub fn was_read(&self) -> bool {
        self.0.was_read.load(Ordering::Relaxed)
    }

    pub fn time(&self, clock: Clock) -> Duration {
        self.note_read();

        let passed = match (self.0.began, clock) {
            (Some(_), Clock::Wall) => UNIX_EPOCH.elapsed().unwrap_or_default(),
            (Some(began), Clock::Monotonic) => began.elapsed(),
            (None, _) => {
                self.skip(FIXED_TICK);
                Duration::ZERO
            }
        };
        passed + *self.0.skipped.lock()
    }

    /// Advances both clocks.
    pub fn skip(&self, duration: Duration) {
        let mut skipped = self.0.skipped.lock();
        *skipped = skipped.saturating_add(duration).min(SKIPPED_MAX);
    }

    pub fn randomness(&self) -> Randomness {
        let seed = if self.0.began.is_some() { rand::random() } else { [0; 32] };
        Randomness { generator: ChaCha20Rng::from_seed(seed), environment: self.clone() }
    }

    fn note_read(&self) {
        self.0.was_read.store(true, Ordering::Relaxed);
    }
}

impl HostWallClock for Environment {
    fn resolution(&self) -> Duration {
        Duration::from_nanos(1)
    }

    fn now(&self) -> Duration {
        self.time(Clock::Wall)
    }
}

impl HostMonotonicClock for Environment {
    fn resolution(&self) -> u64 {
        1
    }

    fn now(&self) -> u64 {
        u64::try_from(self.time(Clock::Monotonic).as_nanos()).unwrap_or(u64::MAX)
    }
}

impl TryRng for Randomness {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        self.environment.note_read();
        self.generator.try_next_u32()
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        self.environment.note_read();
        self.generator.try_next_u64()
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
        self.environment.note_read();
        self.generator.try_fill_bytes(bytes)
    }
}
