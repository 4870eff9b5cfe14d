//! The memory for the inputs and results of functions, shared between buckets.  A bucket may hold as much as it leaves
//! free. One bucket can therefore take half of the memory, a second one half of the rest, and slow readers of one
//! bucket cannot stop the functions of another.

use std::collections::HashMap;
use std::sync::Arc;
use std::thread;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Notify;
use vaultaire_proto::BucketId;

/// The share of one bucket must keep the runner's half of the cores busy.
const BYTES_PER_CORE: usize = 128 << 20;

const TOTAL_BYTES_MIN: usize = 1 << 30;

const TOTAL_BYTES_MAX: usize = 2 << 30;

#[derive(Debug)]
pub struct FunctionMemory {
    state: Mutex<State>,
    released: Notify,
}

#[derive(Debug)]
struct State {
    free_bytes: usize,
    /// Only buckets with a [`Reservation`] have an entry.
    shares: HashMap<BucketId, Share>,
}

#[derive(Debug, Default)]
struct Share {
    held_bytes: usize,
    reservations: usize,
    /// Serves the requests of one bucket in order of arrival, so that small ones starve no large one.
    queue: Arc<tokio::sync::Mutex<()>>,
}

/// Memory that counts against a bucket until it is dropped.
#[derive(Debug)]
pub struct Reservation {
    memory: Arc<FunctionMemory>,
    bucket: BucketId,
    bytes: usize,
}

struct ReservedBytes {
    bytes: Bytes,
    _reservation: Reservation,
}

impl Default for FunctionMemory {
    fn default() -> Self {
        let cores = thread::available_parallelism().map_or(1, usize::from);
        Self::new((cores * BYTES_PER_CORE).clamp(TOTAL_BYTES_MIN, TOTAL_BYTES_MAX))
    }
}

impl FunctionMemory {
    fn new(total_bytes: usize) -> Self {
        let state = State { free_bytes: total_bytes, shares: HashMap::new() };
        Self { state: Mutex::new(state), released: Notify::new() }
    }

    /// Waits until the bucket's share has room. The caller limits the wait.
    pub async fn reserve(self: &Arc<Self>, bucket: BucketId, bytes: usize) -> Reservation {
        let (mut reservation, queue) = self.open(bucket);
        let _first = queue.lock().await;

        loop {
            let released = self.released.notified();
            if self.state.lock().take(bucket, bytes) {
                reservation.bytes = bytes;
                return reservation;
            }
            released.await;
        }
    }

    /// Returns an empty reservation, and the queue of its bucket.
    fn open(self: &Arc<Self>, bucket: BucketId) -> (Reservation, Arc<tokio::sync::Mutex<()>>) {
        let mut state = self.state.lock();
        let share = state.shares.entry(bucket).or_default();
        share.reservations += 1;

        (Reservation { memory: Arc::clone(self), bucket, bytes: 0 }, Arc::clone(&share.queue))
    }
}

impl State {
    fn take(&mut self, bucket: BucketId, bytes: usize) -> bool {
        let Some(left_bytes) = self.free_bytes.checked_sub(bytes) else { return false };
        let share = self.shares.entry(bucket).or_default();

        // The first call of a bucket may use the last free memory.
        if share.held_bytes > 0 && share.held_bytes + bytes > left_bytes {
            return false;
        }

        share.held_bytes += bytes;
        self.free_bytes = left_bytes;
        true
    }
}

impl Reservation {
    /// Moves up to `bytes` into a reservation of its own.
    pub fn split(&mut self, bytes: usize) -> Self {
        let (mut part, _) = self.memory.open(self.bucket);
        part.bytes = bytes.min(self.bytes);
        self.bytes -= part.bytes;
        part
    }

    /// The returned bytes keep their part of the reservation while the runner or a slow reader has them.
    pub fn attach(&mut self, bytes: Bytes) -> Bytes {
        let _reservation = self.split(bytes.len());
        Bytes::from_owner(ReservedBytes { bytes, _reservation })
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let mut state = self.memory.state.lock();
        state.free_bytes += self.bytes;

        let share = state.shares.entry(self.bucket).or_default();
        share.held_bytes -= self.bytes;
        share.reservations -= 1;
        if share.reservations == 0 {
            state.shares.remove(&self.bucket);
        }

        drop(state);
        self.memory.released.notify_waiters();
    }
}

impl AsRef<[u8]> for ReservedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use std::iter;

    use futures::FutureExt;

    use super::*;
    use crate::function_memory::{FunctionMemory, Reservation};

    fn saturate(memory: &Arc<FunctionMemory>, bucket: u64) -> Vec<Reservation> {
        iter::from_fn(|| memory.reserve(BucketId(bucket), 10).now_or_never()).collect()
    }

    #[test]
    fn saturated_buckets_leave_memory_for_others() {
        let memory = Arc::new(FunctionMemory::new(160));

        let held = [1, 2, 3, 4, 5, 6].map(|bucket| saturate(&memory, bucket));
        assert_eq!(held.each_ref().map(Vec::len), [8, 4, 2, 1, 1, 0]);

        drop(held);
        let state = memory.state.lock();
        assert_eq!((state.free_bytes, state.shares.len()), (160, 0));
    }

    #[test]
    fn a_result_keeps_only_its_own_size_reserved() {
        let memory = Arc::new(FunctionMemory::new(40));
        let mut held = saturate(&memory, 1);
        let mut waiting = Box::pin(memory.reserve(BucketId(1), 8));
        assert!((&mut waiting).now_or_never().is_none());

        let result = held.pop().unwrap().attach(Bytes::from_static(b"ab"));
        assert_eq!(memory.state.lock().free_bytes, 28);
        assert!(waiting.now_or_never().is_some());

        drop(result);
        assert_eq!(memory.state.lock().free_bytes, 30);
    }
}
