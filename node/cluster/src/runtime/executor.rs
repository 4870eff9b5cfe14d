//! Runs work that blocks on a disk: on separate threads or, in simulations, on the calling task, so that a run
//! can be repeated.

use std::fmt;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::{self, BoxStream};
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;

use crate::error::Error;

/// How long a piece of work takes in a simulation.
pub type Latency = Arc<dyn Fn() -> Duration + Send + Sync>;

#[derive(Clone)]
pub enum Executor {
    /// The runtime's threads for blocking work.
    Threads,
    /// The calling task, after a delay: for simulations.
    Here(Latency),
}

impl fmt::Debug for Executor {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Threads => "Threads",
            Self::Here(_) => "Here",
        })
    }
}

/// The niceness of background work, which leaves busy processors to requests but never stops: its
/// threads get a ninth of a request's share (the kernel's `sched_prio_to_weight`).
const NICENESS: i32 = 10;

/// There is no result: the work panicked, which is a bug, or the runtime is being dropped.
#[derive(Clone, Debug, thiserror::Error)]
#[error("a task failed: {0}")]
pub struct Failed(String);

impl Executor {
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Failed> {
        match self {
            Self::Threads => {
                tokio::task::spawn_blocking(work).await.map_err(|error| Failed(error.to_string()))
            }
            Self::Here(latency) => {
                tokio::time::sleep(latency()).await;
                Ok(work())
            }
        }
    }

    /// Like [`Self::run`], for long work that no request waits for. It has low priority and its own
    /// thread, so it must be rare: one snapshot arrives at a time, and a group has one digest.
    pub async fn run_aside<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Failed> {
        if let Self::Here(_) = self {
            return self.run(work).await;
        }
        let (done, result) = oneshot::channel();
        // The caller may have stopped waiting.
        run_in_background(move || _ = done.send(work()))?;
        result.await.map_err(|_| Failed("it panicked".to_owned()))
    }

    /// Reads `items` with low priority, at most `ahead` items before they are taken.
    pub fn stream<T: Send + 'static>(
        &self,
        ahead: usize,
        items: impl Iterator<Item = T> + Send + 'static,
    ) -> BoxStream<'static, T> {
        if let Self::Here(_) = self {
            return stream::iter(items).boxed();
        }
        let (read, given) = mpsc::channel(ahead);
        let begun = run_in_background(move || {
            for item in items {
                if read.blocking_send(item).is_err() {
                    // The receiver is gone.
                    return;
                }
            }
        });
        if let Err(error) = begun {
            tracing::warn!(%error, "nothing is read: what was to be given ends before it began");
        }
        ReceiverStream::new(given).boxed()
    }
}

/// Uses a new thread: most users may not raise the priority of a runtime thread again.
fn run_in_background(work: impl FnOnce() + Send + 'static) -> Result<(), Failed> {
    let thread = thread::Builder::new().name("aside".to_owned()).spawn(move || {
        // On Linux this affects only this thread. If it fails, the work is still done.
        let own = rustix::process::getpriority_process(None).unwrap_or_default();
        let _ = rustix::process::setpriority_process(None, own.max(NICENESS));
        work();
    });
    thread.map(drop).map_err(|error| Failed(error.to_string()))
}

/// Runs blocking work and converts a failure into an error of consensus.
pub async fn blocking<T: Send + 'static>(
    place: &Executor,
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    place
        .run(work)
        .await
        .map_err(|error| Error::Engine { what: "consensus", why: error.to_string() })?
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn both_places_do_the_same_work() {
        let slow = Executor::Here(Arc::new(|| Duration::from_millis(7)));
        for (place, takes) in [(Executor::Threads, 0), (slow, 7)] {
            let began = Instant::now();
            assert_eq!(place.run(|| 3).await.unwrap(), 3);
            assert_eq!(began.elapsed(), Duration::from_millis(takes));
            assert_eq!(place.run_aside(|| 4).await.unwrap(), 4);
            assert_eq!(place.stream(2, 0..9).collect::<Vec<_>>().await, (0..9).collect::<Vec<_>>());
        }
    }

    #[tokio::test]
    async fn a_panic_is_a_failure_of_that_work_alone() {
        assert!(Executor::Threads.run(|| panic!("a bug")).await.is_err());
        assert!(Executor::Threads.run_aside(|| panic!("a bug")).await.is_err());
    }

    #[tokio::test]
    async fn what_is_done_aside_stands_back_and_nothing_else() {
        let niceness = || rustix::process::getpriority_process(None).unwrap();
        let before = niceness();
        assert_eq!(Executor::Threads.run_aside(niceness).await.unwrap(), before.max(NICENESS));
        assert_eq!(Executor::Threads.run(niceness).await.unwrap(), before);
        assert_eq!(niceness(), before);
    }
}
