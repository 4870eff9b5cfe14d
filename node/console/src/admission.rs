//! Limits on the concurrency and duration of requests.
//!
//! Each class of request has its own slots, so that anonymous visitors and slow uploads cannot starve
//! pages. A limit applies until the response begins, so it never interrupts a download.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use crate::problem::{PageResult, Problem};

const MINUTE: Duration = Duration::from_secs(60);

/// The number of waiting requests is bounded by the port's connection limit.
const WAIT_MAX: Duration = Duration::from_secs(10);

pub struct Limits {
    pub sign_ins: Limit,
    pub pages: Limit,
    pub changes: Limit,
    /// Uploads, copies and other work whose duration depends on the amount of data.
    pub bulk: Limit,
    pub queries: Limit,
    pub links: Limit,
    pub link_zips: Limit,
}

pub struct Limit {
    slots: Arc<Semaphore>,
    duration_max: Duration,
}

/// The slot that a request occupies. A handler can take it, to release it earlier or later.
#[derive(Default)]
pub struct Slot(Mutex<Option<OwnedSemaphorePermit>>);

impl Default for Limits {
    fn default() -> Self {
        Self {
            sign_ins: Limit::new(32, MINUTE),
            pages: Limit::new(32, MINUTE),
            changes: Limit::new(32, 5 * MINUTE),
            bulk: Limit::new(128, 24 * 60 * MINUTE),
            queries: Limit::new(128, MINUTE),
            links: Limit::new(128, MINUTE),
            link_zips: Limit::new(32, 5 * MINUTE),
        }
    }
}

impl Limit {
    fn new(slots: usize, duration_max: Duration) -> Self {
        Self { slots: Arc::new(Semaphore::new(slots)), duration_max }
    }

    pub async fn run<T>(
        &self,
        slot: &Slot,
        work: impl Future<Output = PageResult<T>>,
    ) -> PageResult<T> {
        let Ok(Ok(permit)) = timeout(WAIT_MAX, Arc::clone(&self.slots).acquire_owned()).await
        else {
            return Err(Problem::new(
                StatusCode::TOO_MANY_REQUESTS,
                "This node is busy, so the request was not started. Try again in a moment.",
            ));
        };
        *slot.0.lock() = Some(permit);

        let outcome = timeout(self.duration_max, work).await;
        drop(slot.take());

        outcome.unwrap_or_else(|_| {
            let limit = humantime::format_duration(self.duration_max);
            Err(Problem::new(
                StatusCode::SERVICE_UNAVAILABLE,
                format!("The request timed out after {limit}. If it was a change, check whether it took effect before you retry."),
            ))
        })
    }
}

impl Slot {
    pub fn take(&self) -> Option<OwnedSemaphorePermit> {
        self.0.lock().take()
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    async fn hang(limit: &Limit) -> (StatusCode, Duration) {
        let began = Instant::now();
        let outcome = limit.run::<()>(&Slot::default(), std::future::pending()).await;
        (outcome.unwrap_err().status, began.elapsed())
    }

    #[tokio::test(start_paused = true)]
    async fn excess_requests_are_refused_and_hanging_ones_free_their_slots() {
        let limit = Limit::new(1, MINUTE);
        let timed_out = (StatusCode::SERVICE_UNAVAILABLE, MINUTE);

        let both = futures::future::join(hang(&limit), hang(&limit)).await;
        assert_eq!(both, (timed_out, (StatusCode::TOO_MANY_REQUESTS, WAIT_MAX)));
        assert_eq!(hang(&limit).await, timed_out);
    }

    #[tokio::test(start_paused = true)]
    async fn a_response_can_keep_its_slot() {
        let limit = Limit::new(1, MINUTE);
        let slot = Slot::default();

        let kept = limit.run(&slot, async { Ok(slot.take()) }).await;
        assert_eq!(hang(&limit).await.0, StatusCode::TOO_MANY_REQUESTS);

        drop(kept);
        assert_eq!(hang(&limit).await.0, StatusCode::SERVICE_UNAVAILABLE);
    }
}
