//! A semaphore for threads that is fair between buckets, with a bounded wait.
//!
//! A free slot goes to the waiting bucket that holds the fewest slots, and among those to the one
//! that has used slots for the shortest time since it became active. A bucket with many or long
//! calls therefore delays a bucket that was idle only until one of its running calls ends.

use std::collections::{HashMap, VecDeque};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

/// How long a call waits behind the calls of its own bucket.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// How long a call waits in all. Another bucket's call may use a minute of processor time.
pub const TOTAL_WAIT_MAX: Duration = Duration::from_secs(90);

pub struct Slots {
    state: Mutex<State>,
    changed: Condvar,
}

pub struct Slot<'slots> {
    slots: &'slots Slots,
    bucket: u64,
    taken: Instant,
}

#[derive(Default)]
struct State {
    free: usize,
    next_ticket: u64,
    shares: HashMap<u64, Share>,
}

#[derive(Default)]
struct Share {
    /// The tickets of waiting calls, in order of arrival.
    waiting: VecDeque<u64>,
    running: usize,
    /// The sum of the durations of finished calls. Only differences between buckets matter.
    used: Duration,
    /// For how long the bucket held any slot, before `busy_since`.
    busy_before: Duration,
    busy_since: Option<Instant>,
}

impl Slots {
    pub fn new(count: usize) -> Self {
        Self {
            state: Mutex::new(State { free: count, ..State::default() }),
            changed: Condvar::new(),
        }
    }

    /// None: no slot became free in time.
    pub fn take(&self, bucket: u64) -> Option<Slot<'_>> {
        let deadline = Instant::now() + TOTAL_WAIT_MAX;
        let mut state = self.state.lock();
        let ticket = state.enqueue(bucket);
        let own_limit = state.share(bucket).busy_time() + WAIT_MAX;

        let is_granted = loop {
            if state.free > 0 && state.next_in_turn() == Some(ticket) {
                break true;
            }

            let own_wait_left = own_limit.saturating_sub(state.share(bucket).busy_time());
            let wait_left = own_wait_left.min(deadline.saturating_duration_since(Instant::now()));
            if wait_left.is_zero() {
                break false;
            }
            self.changed.wait_for(&mut state, wait_left);
        };

        state.share(bucket).waiting.retain(|waiting| *waiting != ticket);
        if is_granted {
            state.start(bucket);
        }
        state.forget_idle();
        drop(state);

        // Another call is now first in turn.
        self.changed.notify_all();
        is_granted.then(|| Slot { slots: self, bucket, taken: Instant::now() })
    }

    #[cfg(test)]
    fn waiting(&self) -> usize {
        self.state.lock().shares.values().map(|share| share.waiting.len()).sum()
    }
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        let mut state = self.slots.state.lock();
        state.finish(self.bucket, self.taken.elapsed());
        state.forget_idle();
        drop(state);

        self.slots.changed.notify_all();
    }
}

impl State {
    fn share(&mut self, bucket: u64) -> &mut Share {
        self.shares.entry(bucket).or_default()
    }

    fn enqueue(&mut self, bucket: u64) -> u64 {
        let ticket = self.next_ticket;
        self.next_ticket += 1;

        // A bucket that was idle starts level with the one that is next in turn.
        let least_used = self.least_used().unwrap_or_default();
        let share = self.share(bucket);
        share.used = share.used.max(least_used);
        share.waiting.push_back(ticket);
        ticket
    }

    fn next_in_turn(&self) -> Option<u64> {
        let candidates = self
            .shares
            .values()
            .filter_map(|share| Some((share.running, share.used, *share.waiting.front()?)));
        candidates.min().map(|(_, _, ticket)| ticket)
    }

    fn start(&mut self, bucket: u64) {
        self.free -= 1;

        let share = self.share(bucket);
        share.running += 1;
        share.busy_since.get_or_insert_with(Instant::now);
    }

    fn finish(&mut self, bucket: u64, duration: Duration) {
        self.free += 1;

        let share = self.share(bucket);
        share.running -= 1;
        share.used += duration;
        if share.running == 0 {
            share.busy_before = share.busy_time();
            share.busy_since = None;
        }
    }

    fn forget_idle(&mut self) {
        self.shares.retain(|_, share| share.running > 0 || !share.waiting.is_empty());
    }

    fn least_used(&self) -> Option<Duration> {
        self.shares.values().map(|share| share.used).min()
    }
}

impl Share {
    fn busy_time(&self) -> Duration {
        self.busy_before + self.busy_since.map_or(Duration::ZERO, |since| since.elapsed())
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    fn wait_for_queue(slots: &Slots, length: usize) {
        let deadline = Instant::now() + TOTAL_WAIT_MAX;
        while slots.waiting() != length {
            assert!(Instant::now() < deadline, "the queue never had {length} calls");
            thread::sleep(Duration::from_millis(1));
        }
    }

    #[test]
    fn a_bucket_passes_the_queue_of_one_that_has_used_more() {
        let mut state = State { free: 1, ..State::default() };
        state.start(1);
        let tickets = [1, 1, 1, 2, 2].map(|bucket| (state.enqueue(bucket), bucket));
        state.finish(1, Duration::from_secs(3));

        let mut order = Vec::new();
        while let Some(ticket) = state.next_in_turn() {
            let (_, bucket) = tickets[ticket as usize];
            state.share(bucket).waiting.pop_front();
            state.start(bucket);
            state.finish(bucket, Duration::from_secs(1));
            state.forget_idle();
            order.push(ticket);
        }

        assert_eq!(order, [3, 4, 0, 1, 2]);
        assert!(state.shares.is_empty());
    }

    #[test]
    fn a_long_call_times_out_only_the_calls_of_its_own_bucket() {
        let slots = Slots::new(1);
        let long = slots.take(1);

        thread::scope(|scope| {
            let other = scope.spawn(|| slots.take(2).is_some());
            wait_for_queue(&slots, 1);
            assert!(slots.take(1).is_none());

            drop(long);
            assert!(other.join().is_ok_and(|is_granted| is_granted));
        });
    }
}
