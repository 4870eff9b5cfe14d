//! Slows background work while it raises the latency of clients' reads.
//!
//! While clients read, background work pauses briefly (a rest) in every cycle. The latency during the rest is
//! the baseline for the latency during the work, so no setting depends on the hardware or the workload. Rests
//! follow the cluster's clock, so that all nodes rest together.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, sleep_until};
use vaultaire_proto::Clock;

const CYCLE_MS: u64 = 1500;
const REST: Duration = Duration::from_millis(300);

/// The beginning of a rest is not measured, because work is still under way.
const SETTLE: Duration = Duration::from_millis(50);

/// Work that arrives later than this has missed the rest.
const LATE_MAX: Duration = Duration::from_millis(100);

/// A rate that is older says nothing about the present load.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(10);

/// Fewer reads per second are too few to compare, and do not slow the work.
const READS_PER_SECOND_MIN: u64 = 50;

/// The mean latency that the work may cause, in percent of the baseline.
const LATENCY_PERCENT_MAX: u64 = 160;

/// Steps of work per second. The minimum keeps repair going under any load.
const RATE_MIN: u64 = 20;
const RATE_AT_FIRST: u64 = 300;
const SLOWER_PERCENT: u64 = 70;
const FASTER_PERCENT: u64 = 130;

/// Steps may catch up by this much, because no sleep is shorter than a millisecond.
const CATCH_UP: Duration = Duration::from_millis(5);

/// Totals of the reads that a node has answered.
#[derive(Clone, Copy, Debug, Default)]
pub struct ReadTotals {
    pub count: u64,
    pub micros: u64,
}

pub type ReadCounter = Box<dyn Fn() -> ReadTotals + Send + Sync>;

pub struct ClientPriority {
    reads: ReadCounter,
    clock: Arc<dyn Clock>,
    cycle: Mutex<Cycle>,
}

/// The work between two rests.
struct Cycle {
    began: Instant,
    ends: Instant,
    reads_before: ReadTotals,
    steps: u64,
    /// `None`: there are too few clients for a limit.
    rate: Option<u64>,
    next_step: Instant,
}

impl fmt::Debug for ClientPriority {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("ClientPriority").finish_non_exhaustive()
    }
}

impl ClientPriority {
    pub fn new(reads: ReadCounter, clock: Arc<dyn Clock>) -> Self {
        let cycle = Mutex::new(Cycle::begin(&*clock, reads(), None));
        Self { reads, clock, cycle }
    }

    /// Waits until one more step of work may begin.
    pub async fn admit(&self) {
        let mut cycle = self.cycle.lock().await;
        if cycle.next_step > Instant::now() {
            sleep_until(cycle.next_step).await;
        }

        if Instant::now() >= cycle.ends {
            let rate = self.next_rate(&cycle).await;
            *cycle = Cycle::begin(&*self.clock, (self.reads)(), rate);
        }

        cycle.steps += 1;
        if let Some(rate) = cycle.rate {
            let earliest = Instant::now().checked_sub(CATCH_UP).unwrap_or(cycle.next_step);
            let gap = Duration::from_micros(1_000_000 / rate);
            cycle.next_step = cycle.next_step.max(earliest) + gap;
        }
    }

    async fn next_rate(&self, cycle: &Cycle) -> Option<u64> {
        let during_work = (self.reads)().since(cycle.reads_before);
        let worked = cycle.began.elapsed();
        if per_second(during_work.count, worked) < READS_PER_SECOND_MIN {
            return None;
        }

        let late = cycle.ends.elapsed();
        let Some(rate) = cycle.rate.filter(|_| late < FORGOTTEN_AFTER) else {
            return Some(RATE_AT_FIRST);
        };
        if late > LATE_MAX {
            return Some(rate);
        }

        sleep(SETTLE).await;
        let before_rest = (self.reads)();
        sleep_until(cycle.ends + REST).await;
        let during_rest = (self.reads)().since(before_rest);

        let Some((working_us, resting_us)) = during_work.mean().zip(during_rest.mean()) else {
            return Some(rate);
        };
        if working_us * 100 > resting_us * LATENCY_PERCENT_MAX {
            return Some(RATE_MIN.max(rate * SLOWER_PERCENT / 100));
        }

        // A rate far above the real one would take many cycles to come down.
        let useful = 2 * per_second(cycle.steps, worked);
        Some(rate.max(useful.min(rate * FASTER_PERCENT / 100)))
    }
}

impl Cycle {
    fn begin(clock: &dyn Clock, reads_before: ReadTotals, rate: Option<u64>) -> Self {
        let began = Instant::now();
        let ends = began + Duration::from_millis(CYCLE_MS - clock.now().0 % CYCLE_MS);
        Self { began, ends, reads_before, steps: 0, rate, next_step: began }
    }
}

impl ReadTotals {
    fn since(self, before: Self) -> Self {
        Self {
            count: self.count.saturating_sub(before.count),
            micros: self.micros.saturating_sub(before.micros),
        }
    }

    fn mean(self) -> Option<u64> {
        self.micros.checked_div(self.count)
    }
}

fn per_second(count: u64, time: Duration) -> u64 {
    count.saturating_mul(1000) / u64::try_from(time.as_millis()).unwrap_or(u64::MAX).max(1)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use vaultaire_proto::TimeMs;

    use super::*;

    const TICK: Duration = Duration::from_millis(10);
    const WORK_PER_SECOND_MAX: u64 = 1000;

    #[derive(Debug)]
    struct PausedClock(Instant);

    impl Clock for PausedClock {
        fn now(&self) -> TimeMs {
            TimeMs(u64::try_from(self.0.elapsed().as_millis()).unwrap_or_default())
        }
    }

    /// The steps per second in the second minute. A read takes 1 ms, plus `delay_us` for each step that
    /// began in its tick.
    async fn settled_rate(reads_per_tick: u64, delay_us: u64) -> u64 {
        let totals = Arc::new(parking_lot::Mutex::new(ReadTotals::default()));
        let counted = Arc::clone(&totals);
        let clock = Arc::new(PausedClock(Instant::now()));
        let priority = ClientPriority::new(Box::new(move || *counted.lock()), clock);
        let steps = AtomicU64::new(0);

        let work = async {
            loop {
                priority.admit().await;
                steps.fetch_add(1, Ordering::Relaxed);
                sleep(Duration::from_millis(1000 / WORK_PER_SECOND_MAX)).await;
            }
        };
        let read_for_a_minute = || async {
            let at_first = steps.load(Ordering::Relaxed);
            for _ in 0..6000 {
                let before = steps.load(Ordering::Relaxed);
                sleep(TICK).await;
                let latency_us = 1000 + delay_us * (steps.load(Ordering::Relaxed) - before);

                let mut totals = totals.lock();
                totals.count += reads_per_tick;
                totals.micros += reads_per_tick * latency_us;
            }
            (steps.load(Ordering::Relaxed) - at_first) / 60
        };
        let clients = async {
            read_for_a_minute().await;
            read_for_a_minute().await
        };

        tokio::select! {
            () = work => 0,
            rate = clients => rate,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn work_is_not_slowed_without_clients_and_only_rests_if_it_is_harmless() {
        assert!(settled_rate(0, 0).await >= WORK_PER_SECOND_MAX * 95 / 100);
        assert!(settled_rate(5, 0).await >= WORK_PER_SECOND_MAX * 75 / 100);
    }

    #[tokio::test(start_paused = true)]
    async fn work_settles_at_the_latency_that_it_may_cause() {
        // 200 steps per second add 60% to the latency, and a fifth of the time is rest.
        let rate = settled_rate(5, 300).await;
        assert!((110..=200).contains(&rate), "{rate}");
    }

    #[tokio::test(start_paused = true)]
    async fn work_goes_on_however_much_it_delays_clients() {
        let rate = settled_rate(5, 100_000).await;
        assert!((RATE_MIN * 3 / 4..=RATE_MIN).contains(&rate), "{rate}");
    }
}
