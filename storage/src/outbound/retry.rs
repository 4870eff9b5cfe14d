//! How often, and after which delays, a request is retried.

use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};
use tokio::time::{Instant, sleep};

use crate::failure::Verdict;

/// No retry of a request that is not idempotent starts later than this. Its caller has just checked
/// that the write is still wanted, and that check ages.
const WRITE_WINDOW: Duration = Duration::from_secs(3);

/// Exponential backoff: each delay doubles, and jitter adds up to the same again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetryPolicy {
    pub retries_max: usize,
    pub first_delay: Duration,
    /// No retry starts later than this after the first attempt. A signature must outlast it.
    pub window: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Idempotency {
    /// Executing the request twice has the effect of executing it once.
    Idempotent,
    NotIdempotent,
}

/// The retries of one request.
#[derive(Debug)]
pub struct Retries {
    policy: RetryPolicy,
    idempotency: Idempotency,
    began: Instant,
    delays: Option<ExponentialBackoff>,
}

impl RetryPolicy {
    /// For requests that another layer retries.
    pub const NEVER: Self =
        Self { retries_max: 0, first_delay: Duration::ZERO, window: Duration::ZERO };

    /// The delays add up to 3 seconds at most, so a command still reports an outage promptly.
    pub const STANDARD: Self = Self {
        retries_max: 4,
        first_delay: Duration::from_millis(100),
        window: Duration::from_secs(90),
    };

    /// For backends. A client is waiting, and another copy may be able to serve it.
    pub const BACKEND: Self =
        Self { retries_max: 3, window: Duration::from_secs(30), ..Self::STANDARD };

    /// For one step of a job that takes hours. The delays add up to between 15 and 31 seconds.
    pub const PATIENT: Self = Self {
        retries_max: 5,
        first_delay: Duration::from_millis(500),
        window: Duration::from_secs(240),
    };

    /// Call this before the first attempt.
    pub fn begin(self, idempotency: Idempotency) -> Retries {
        Retries { policy: self, idempotency, began: Instant::now(), delays: None }
    }

    fn delays(self, seed: u64) -> ExponentialBackoff {
        ExponentialBuilder::new()
            .with_min_delay(self.first_delay)
            .with_max_times(self.retries_max)
            .with_jitter()
            .with_jitter_seed(seed)
            .build()
    }
}

impl Idempotency {
    pub fn when(is_idempotent: bool) -> Self {
        if is_idempotent { Self::Idempotent } else { Self::NotIdempotent }
    }
}

impl Retries {
    /// Waits for the time of the next attempt. Returns false at once if there must be none.
    pub async fn wait(&mut self, verdict: Verdict) -> bool {
        let window = match (verdict, self.idempotency) {
            (Verdict::Final, _) | (Verdict::MaybeExecuted, Idempotency::NotIdempotent) => {
                return false;
            }
            (Verdict::NotExecuted, Idempotency::NotIdempotent) => {
                self.policy.window.min(WRITE_WINDOW)
            }
            (_, Idempotency::Idempotent) => self.policy.window,
        };

        // The nanoseconds that the first attempt took differ between requests on a real clock, and
        // are reproducible on the clock of a simulation.
        let elapsed = self.began.elapsed();
        let seed = u64::from(elapsed.subsec_nanos());
        let delays = self.delays.get_or_insert_with(|| self.policy.delays(seed));

        let Some(delay) = delays.next().filter(|delay| elapsed + *delay <= window) else {
            return false;
        };
        sleep(delay).await;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The times at which retries start, if each attempt takes `attempt`.
    async fn schedule(idempotency: Idempotency, attempt: Duration) -> Vec<Duration> {
        let began = Instant::now();
        let mut retries = RetryPolicy::STANDARD.begin(idempotency);
        let mut starts = Vec::new();
        loop {
            sleep(attempt).await;
            if !retries.wait(Verdict::NotExecuted).await {
                return starts;
            }
            starts.push(began.elapsed());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn retries_are_bounded_in_number_and_in_time() {
        let quick = schedule(Idempotency::Idempotent, Duration::ZERO).await;
        assert_eq!(quick.len(), 4);
        assert!((1500..=3010).contains(&quick[3].as_millis()), "{quick:?}");

        assert_eq!(schedule(Idempotency::Idempotent, Duration::from_secs(60)).await.len(), 1);
        assert_eq!(schedule(Idempotency::NotIdempotent, Duration::from_secs(10)).await.len(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn jitter_is_reproducible_and_differs_between_requests() {
        let attempt = Duration::from_millis(7);
        let first = schedule(Idempotency::Idempotent, attempt).await;
        assert_eq!(schedule(Idempotency::Idempotent, attempt).await, first);

        let delays = |seed| Vec::from_iter(RetryPolicy::STANDARD.delays(seed));
        assert_ne!(delays(1), delays(2));
    }
}
