//! Exponential backoff for workers and polls: delays that double up to a maximum.
//!
//! There is no jitter and no limit on attempts, and the caller does the waiting. Simulations therefore
//! stay repeatable, and a worker can keep one delay for each failed item while it works on others.

use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBuilder};

/// After this many doublings, even a nanosecond has grown to centuries.
const DOUBLINGS_MAX: u32 = 64;

/// A schedule of delays.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    first: Duration,
    max: Duration,
}

impl Backoff {
    pub const fn new(first: Duration, max: Duration) -> Self {
        Self { first, max }
    }

    pub const fn first(self) -> Duration {
        self.first
    }

    /// All delays, in order. The iterator never ends.
    pub fn delays(self) -> impl Iterator<Item = Duration> {
        let schedule = ExponentialBuilder::new()
            .with_min_delay(self.first)
            .with_max_delay(self.max)
            .without_max_times();
        schedule.build().map(nearest_millisecond)
    }

    /// The delay that follows `previous`.
    pub fn after(self, previous: Duration) -> Duration {
        Self { first: previous, ..self }.nth(1).max(self.first)
    }

    /// The delay after `doublings` earlier ones.
    pub fn nth(self, doublings: u32) -> Duration {
        self.delays().nth(doublings.min(DOUBLINGS_MAX) as usize).unwrap_or(self.max)
    }
}

/// backon multiplies in `f32`, and tokio would round a nanosecond too many up to a millisecond.
fn nearest_millisecond(delay: Duration) -> Duration {
    let ms = (delay.as_micros() + 500) / 1000;
    Duration::from_millis(u64::try_from(ms).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_exactly_and_stay_at_the_maximum() {
        for (first_ms, max_ms) in [(10, 500), (200, 10_000), (60_000, 30 * 86_400_000)] {
            let backoff =
                Backoff::new(Duration::from_millis(first_ms), Duration::from_millis(max_ms));
            let mut expected_ms = first_ms;

            for (doublings, delay) in (0..100).zip(backoff.delays()) {
                assert_eq!(delay, Duration::from_millis(expected_ms));
                assert_eq!(backoff.nth(doublings), delay);
                expected_ms = (expected_ms * 2).min(max_ms);
                assert_eq!(backoff.after(delay), Duration::from_millis(expected_ms));
            }
            assert_eq!(backoff.nth(u32::MAX), Duration::from_millis(max_ms));
            assert_eq!(backoff.after(Duration::ZERO), backoff.first());
        }
    }
}
