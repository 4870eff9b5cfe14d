//! tokio as openraft's async runtime, but repeatable in a simulation: with our random numbers
//! (`runtime::random`), and with watchers that wake up in a fixed order (`watch`).

mod watch;

use std::fmt;
use std::future::Future;
use std::time::Duration;

use openraft::async_runtime::Instant as _;
use openraft::{AsyncRuntime, OptionalSend, TokioRuntime};

use crate::runtime::moments::until_moment;
use crate::runtime::random::NodeRng;

/// Only openraft's own tests create one. A node already runs on tokio's runtime.
pub struct Runtime(TokioRuntime);

impl fmt::Debug for Runtime {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("Runtime").finish_non_exhaustive()
    }
}

impl AsyncRuntime for Runtime {
    type JoinError = <TokioRuntime as AsyncRuntime>::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::JoinHandle<T>;
    type Sleep = <TokioRuntime as AsyncRuntime>::Sleep;
    type Instant = <TokioRuntime as AsyncRuntime>::Instant;
    type TimeoutError = <TokioRuntime as AsyncRuntime>::TimeoutError;
    type Timeout<R, T: Future<Output = R> + OptionalSend> =
        <TokioRuntime as AsyncRuntime>::Timeout<R, T>;
    type ThreadLocalRng = NodeRng;
    type Mpsc = <TokioRuntime as AsyncRuntime>::Mpsc;
    type Watch = watch::FifoWatch;
    type Oneshot = <TokioRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::Mutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        TokioRuntime::spawn(future)
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        TokioRuntime::sleep(duration)
    }

    /// Ticks, which cause heartbeats and elections, wait for a moment. openraft also collects finished
    /// writes for a microsecond, which must not become longer.
    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        let left = deadline.saturating_duration_since(Self::Instant::now());
        TokioRuntime::sleep_until(deadline + until_moment(left))
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(
        duration: Duration,
        future: F,
    ) -> Self::Timeout<R, F> {
        TokioRuntime::timeout(duration, future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        deadline: Self::Instant,
        future: F,
    ) -> Self::Timeout<R, F> {
        TokioRuntime::timeout_at(deadline, future)
    }

    fn is_panic(join_error: &Self::JoinError) -> bool {
        TokioRuntime::is_panic(join_error)
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        NodeRng
    }

    fn new(threads: usize) -> Self {
        Self(TokioRuntime::new(threads))
    }

    fn block_on<F, T>(&mut self, future: F) -> T
    where
        F: Future<Output = T>,
    {
        self.0.block_on(future)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    type Instant = <Runtime as AsyncRuntime>::Instant;

    /// A longer wait would delay the answer to every write behind it.
    #[tokio::test(start_paused = true)]
    async fn a_wait_for_finished_writes_stays_short() {
        for _ in 0..20 {
            tokio::time::advance(Duration::from_millis(37)).await;
            let began = Instant::now();
            Runtime::sleep_until(began + Duration::from_micros(1)).await;
            let took = began.elapsed();
            assert!(took <= Duration::from_millis(2), "{took:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn ticks_of_all_groups_come_together() {
        let began = Instant::now();
        let ticks = [510, 600, 740].map(|ms| async move {
            Runtime::sleep_until(began + Duration::from_millis(ms)).await;
            began.elapsed().as_millis()
        });
        let ticks = futures::future::join_all(ticks).await;
        assert!(ticks.iter().all(|tick| (tick - ticks[0]) % 250 == 0), "{ticks:?}");
    }
}
