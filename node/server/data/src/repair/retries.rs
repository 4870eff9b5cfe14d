//! The exponential backoff between repair attempts. A `RetryDelay` is one such pause.

use std::time::Duration;

use tokio::time::Instant;
use vaultaire_storage::backoff::Backoff;

/// Each attempt in a cloud may pay for reading the whole copy, so the wait doubles up to this.
pub const PAID_RETRY_AFTER_MAX: Duration = Duration::from_secs(24 * 3600);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RetryDelay {
    until: Instant,
    pause: Duration,
}

impl RetryDelay {
    pub fn after(previous: Option<Self>, backoff: Backoff) -> Self {
        let pause = backoff.after(previous.map_or(Duration::ZERO, |rest| rest.pause));
        Self { until: Instant::now() + pause, pause }
    }

    /// Ends the pause now, but keeps its length so that the next one is still longer.
    pub fn ended(self) -> Self {
        Self { until: Instant::now(), ..self }
    }

    pub fn lasts(rest: Option<Self>) -> bool {
        rest.is_some_and(|rest| rest.until > Instant::now())
    }
}
