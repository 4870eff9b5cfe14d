//! Hashes a body while it is written. A small body is hashed inline. For a large one, a blocking thread
//! hashes the received bytes while more arrive. The thread ends when nothing is left to hash, so a slow
//! sender holds none. The queue of unhashed bytes is bounded.

use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::checksum::{Algorithms, Digests, Sums};
use crate::backend::ByteStream;
use crate::error::Error;

/// How much is gathered before a blocking thread hashes it. Bodies up to this size are hashed in
/// place at their end, which takes well under a millisecond.
const BATCH_BYTES: usize = 256 * 1024;

/// The body waits for the thread while more than this has not been hashed.
const WAITING_BYTES_MAX: usize = 3 * BATCH_BYTES;

/// Limits the chunks in a batch, since each costs memory beyond its bytes.
const BATCH_CHUNKS_MAX: usize = 1024;

/// Checks the checksums at the end of a body. An error ends the stream, so that the write fails.
pub type Check = Box<dyn FnOnce(&Sums) -> Result<(), Error> + Send>;

/// Contains the checksums once the stream has ended without an error.
#[derive(Clone, Debug, Default)]
pub struct SumsSlot(Arc<Mutex<Option<Sums>>>);

impl SumsSlot {
    /// The checksums, present once the stream has ended and the check has passed.
    pub fn get(&self) -> Option<Sums> {
        *self.0.lock()
    }

    pub(super) fn set(&self, sums: Sums) {
        *self.0.lock() = Some(sums);
    }
}

/// Passes a body on and computes its checksums. At its end, `check` may still refuse it.
pub fn hashed(body: ByteStream, algorithms: Algorithms, check: Check) -> (ByteStream, SumsSlot) {
    let slot = SumsSlot::default();
    let queue = Queue { idle: Some(Box::new(Digests::new(algorithms))), ..Queue::default() };
    let hasher = Hasher {
        body,
        shared: Arc::new(SharedQueue { queue: Mutex::new(queue), taken: Notify::new() }),
        check: Some(check),
        slot: slot.clone(),
    };
    let stream = futures::stream::try_unfold(hasher, |mut hasher| async move {
        let chunk = hasher.next().await?;
        Ok(chunk.map(|chunk| (chunk, hasher)))
    });
    (Box::pin(stream), slot)
}

struct Hasher {
    body: ByteStream,
    shared: Arc<SharedQueue>,
    check: Option<Check>,
    slot: SumsSlot,
}

/// Shared by the stream and the thread.
struct SharedQueue {
    queue: Mutex<Queue>,
    /// Notified when the thread takes a batch or ends.
    taken: Notify,
}

#[derive(Default)]
struct Queue {
    waiting: Vec<Bytes>,
    waiting_bytes: usize,
    /// The checksums of everything taken so far. While a thread runs, it has them.
    idle: Option<Box<Digests>>,
    /// Whether the thread ended without returning the checksums.
    lost: bool,
}

impl Queue {
    fn push(&mut self, chunk: Bytes) {
        self.waiting_bytes += chunk.len();
        self.waiting.push(chunk);
    }

    fn is_batch(&self) -> bool {
        self.waiting_bytes > BATCH_BYTES || self.waiting.len() > BATCH_CHUNKS_MAX
    }

    fn is_full(&self) -> bool {
        self.waiting_bytes > WAITING_BYTES_MAX || self.waiting.len() > 2 * BATCH_CHUNKS_MAX
    }

    fn take(&mut self) -> Vec<Bytes> {
        self.waiting_bytes = 0;
        std::mem::take(&mut self.waiting)
    }
}

impl SharedQueue {
    /// Waits for the thread until the queue is as wanted.
    async fn wait_until(&self, wanted: impl Fn(&Queue) -> bool) -> Result<(), Error> {
        loop {
            // Registered before the check, so that no notification is missed.
            let taken = self.taken.notified();
            {
                let queue = self.queue.lock();
                if queue.lost {
                    return Err(STOPPED);
                }
                if wanted(&queue) {
                    return Ok(());
                }
            }
            taken.await;
        }
    }
}

impl Hasher {
    async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        let Some(chunk) = self.body.next().await.transpose()? else {
            self.end().await?;
            return Ok(None);
        };
        let started = {
            let mut queue = self.shared.queue.lock();
            queue.push(chunk.clone());
            if queue.is_batch() { queue.idle.take() } else { None }
        };
        if started.is_some() {
            let worker = HashWorker { shared: self.shared.clone(), digests: started };
            tokio::task::spawn_blocking(move || worker.run());
        }
        self.shared.wait_until(|queue| !queue.is_full()).await?;
        Ok(Some(chunk))
    }

    async fn end(&mut self) -> Result<(), Error> {
        self.shared.wait_until(|queue| queue.idle.is_some()).await?;
        let (digests, rest) = {
            let mut queue = self.shared.queue.lock();
            (queue.idle.take(), queue.take())
        };
        let mut digests = digests.ok_or(STOPPED)?;
        rest.iter().for_each(|chunk| digests.update(chunk));
        let sums = digests.finish();
        if let Some(check) = self.check.take() {
            check(&sums)?;
        }
        self.slot.set(sums);
        Ok(())
    }
}

const STOPPED: Error = Error::Stopped { operation: "hash the body" };

/// The work of the blocking thread.
struct HashWorker {
    shared: Arc<SharedQueue>,
    digests: Option<Box<Digests>>,
}

impl HashWorker {
    /// Hashes for as long as a whole batch waits. The stream hashes the rest.
    fn run(mut self) {
        loop {
            let batch = {
                let mut queue = self.shared.queue.lock();
                if !queue.is_batch() {
                    queue.idle = self.digests.take();
                    break;
                }
                queue.take()
            };
            self.shared.taken.notify_one();
            if let Some(digests) = &mut self.digests {
                batch.iter().for_each(|chunk| digests.update(chunk));
            }
        }
        self.shared.taken.notify_one();
    }
}

impl Drop for HashWorker {
    /// Reports a thread that panicked, or that was not started because the process stops.
    fn drop(&mut self) {
        if self.digests.is_some() {
            self.shared.queue.lock().lost = true;
            self.shared.taken.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::collect;
    use crate::pipeline::checksum::sums;

    const ALL: Algorithms = Algorithms::ALL;

    fn body(bytes: &Bytes, chunk: usize) -> ByteStream {
        let chunks: Vec<_> =
            bytes.chunks(chunk).map(|chunk| Ok(Bytes::copy_from_slice(chunk))).collect();
        Box::pin(futures::stream::iter(chunks))
    }

    fn accept() -> Check {
        Box::new(|_sums| Ok(()))
    }

    #[tokio::test]
    async fn bodies_pass_unchanged_and_are_hashed_whole() {
        let sizes = [0, 1, 4096, BATCH_BYTES, BATCH_BYTES + 1, 5 * BATCH_BYTES + 17];
        for size in sizes {
            let bytes: Bytes = (0..size).map(|place| (place % 251) as u8).collect();
            for chunk in [1000, 70_000, BATCH_BYTES * 2] {
                let (stream, slot) = hashed(body(&bytes, chunk), ALL, accept());
                assert_eq!(slot.get(), None);
                assert_eq!(collect(stream).await.unwrap(), bytes);
                assert_eq!(slot.get(), Some(sums(&bytes)), "{size} bytes in chunks of {chunk}");
            }
        }
    }

    #[tokio::test]
    async fn tiny_chunks_do_not_pile_up() {
        let bytes = Bytes::from(vec![3; 5 * BATCH_CHUNKS_MAX + 1]);
        let (stream, slot) = hashed(body(&bytes, 1), ALL, accept());
        assert_eq!(collect(stream).await.unwrap(), bytes);
        assert_eq!(slot.get(), Some(sums(&bytes)));
    }

    #[tokio::test]
    async fn the_check_fails_the_stream_at_its_end() {
        let bytes = Bytes::from(vec![7; 3 * BATCH_BYTES]);
        let refuse: Check = Box::new(|sums| {
            assert_eq!(sums.size_bytes, 3 * BATCH_BYTES as u64);
            Err(Error::ChecksumMismatch { algorithm: "crc32c" })
        });
        let (stream, slot) = hashed(body(&bytes, 100_000), ALL, refuse);
        let error = collect(stream).await.unwrap_err();
        assert!(matches!(error, Error::ChecksumMismatch { algorithm: "crc32c" }), "{error:?}");
        assert_eq!(slot.get(), None);
    }

    #[tokio::test]
    async fn an_error_of_the_sender_passes_through() {
        let broken = [Ok(Bytes::from_static(b"x")), Err(Error::Body { source: "reset".into() })];
        let (stream, slot) = hashed(Box::pin(futures::stream::iter(broken)), ALL, accept());
        assert!(matches!(collect(stream).await, Err(Error::Body { .. })));
        assert_eq!(slot.get(), None);
    }
}
