//! Limits the rate of bytes, commands or deletions, shared by many tasks.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::client_priority::ClientPriority;

#[derive(Debug)]
pub struct Throttle {
    per_second: AtomicU64,
    next: Mutex<Instant>,
    clients: OnceLock<ClientPriority>,
}

impl Throttle {
    pub fn new(per_second: u64) -> Self {
        Self {
            per_second: per_second.max(1).into(),
            next: Mutex::new(Instant::now()),
            clients: OnceLock::new(),
        }
    }

    /// From now on, every call of `take` also yields to clients.
    pub fn give_priority_to(&self, clients: ClientPriority) {
        if self.clients.set(clients).is_err() {
            tracing::error!("clients were given priority twice, which is a bug");
        }
    }

    /// Waits while another step of work would delay clients too much.
    pub async fn yield_to_clients(&self) {
        if let Some(clients) = self.clients.get() {
            Box::pin(clients.admit()).await;
        }
    }

    pub fn per_second(&self) -> u64 {
        self.per_second.load(Ordering::Relaxed)
    }

    /// Changes the rate. Callers that are already waiting continue at the old rate.
    pub fn set_per_second(&self, per_second: u64) {
        self.per_second.store(per_second.max(1), Ordering::Relaxed);
    }

    /// Waits until this many may pass, in the order of the calls. Idle time is not saved up.
    pub async fn take(&self, count: u64) {
        self.yield_to_clients().await;

        // Rounding to microseconds loses less than a thousandth, even for small chunks.
        let micros = count.saturating_mul(1_000_000) / self.per_second();
        let now = Instant::now();
        let due = {
            let mut next = self.next.lock();
            let due = (*next).max(now);
            *next = due + Duration::from_micros(micros);
            due
        };
        // A sleep takes a millisecond at least, which is long for what is due now.
        if due > now {
            tokio::time::sleep_until(due).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn bytes_take_the_time_that_they_are_due() {
        let throttle = Throttle::new(1000);
        let start = Instant::now();
        for _ in 0..5 {
            throttle.take(500).await;
        }
        // The first call does not wait.
        assert_eq!(start.elapsed().as_millis(), 2000);
    }

    #[tokio::test(start_paused = true)]
    async fn a_second_has_no_more_than_its_share() {
        let throttle = Throttle::new(10);
        let start = Instant::now();
        for _ in 0..21 {
            throttle.take(1).await;
        }
        assert_eq!(start.elapsed(), Duration::from_secs(2));
        tokio::time::sleep(Duration::from_secs(60)).await;
        let later = Instant::now();
        for _ in 0..11 {
            throttle.take(1).await;
        }
        assert!(later.elapsed() >= Duration::from_millis(999), "idle time may not be saved up");
    }
}
