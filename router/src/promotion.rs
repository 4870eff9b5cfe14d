//! The interface to *promotion*, which returns an object to the hot tier once its reads from a colder tier have cost
//! more than that move. Reads report what they fetch from a backend. The node has the prices, and decides.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use futures::TryStreamExt;
use parking_lot::Mutex;
use vaultaire_proto::ObjectKey;
use vaultaire_proto::object::Version;
use vaultaire_proto::row::Bucket;
use vaultaire_storage::backend::ByteStream;

/// The longest that a GET waits for the promotion of its object. Then it reads from the colder tier.
pub const WAIT_MAX: Duration = Duration::from_secs(5);

/// A larger version would not arrive while a GET waits.
pub const DELAYED_BYTES_MAX: u64 = 256 << 20;

/// How often a waiting GET looks its object up.
pub const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Every client read asks this, so it must return at once.
pub trait Promotions: Send + Sync + Debug {
    /// None: promotion does not apply to this version.
    fn account(
        &self,
        bucket: &Bucket,
        key: &ObjectKey,
        version: &Version,
    ) -> Option<Arc<dyn ReadAccount>>;
}

/// The reads of one version in a colder tier.
pub trait ReadAccount: Send + Sync + Debug {
    fn charge(self: Arc<Self>, requests: u64, bytes: u64);

    /// Announces what a read is about to fetch. A reservation can delay other reads, but promotes nothing.
    fn reserve(&self, requests: u64, bytes: u64);

    fn release(&self, requests: u64, bytes: u64);

    /// Whether the version is expected in the hot tier so soon that a GET should wait for it.
    fn delays_reads(&self) -> bool;
}

/// Charges one client read to its account. Without a reservation, any number of simultaneous reads
/// would begin before the first one has been charged.
#[derive(Debug)]
pub struct ReadMeter {
    account: Arc<dyn ReadAccount>,
    size_bytes: u64,
    /// The requests and bytes that are not charged yet. `None`: the cache has served the read so far.
    reserved: Mutex<Option<(u64, u64)>>,
}

impl ReadMeter {
    pub fn new(account: Arc<dyn ReadAccount>, size_bytes: u64) -> Arc<Self> {
        Arc::new(Self { account, size_bytes, reserved: Mutex::default() })
    }

    pub fn delays_reads(&self) -> bool {
        self.account.delays_reads()
    }

    /// Must precede each request to a backend. The first call reserves the whole read.
    pub fn expect_fetch(&self) {
        self.reserved.lock().get_or_insert_with(|| {
            self.account.reserve(1, self.size_bytes);
            (1, self.size_bytes)
        });
    }

    /// Charges one request, and its bytes as they arrive, so an aborted read counts only in part.
    pub fn charged(self: Arc<Self>, stream: ByteStream) -> ByteStream {
        self.charge(1, 0);
        Box::pin(stream.inspect_ok(move |chunk| self.charge(0, chunk.len() as u64)))
    }

    fn charge(&self, requests: u64, bytes: u64) {
        Arc::clone(&self.account).charge(requests, bytes);
        self.release(requests, bytes);
    }

    fn release(&self, requests: u64, bytes: u64) {
        let mut reserved = self.reserved.lock();
        let Some((reserved_requests, reserved_bytes)) = &mut *reserved else { return };

        let requests = requests.min(*reserved_requests);
        let bytes = bytes.min(*reserved_bytes);
        *reserved_requests -= requests;
        *reserved_bytes -= bytes;
        self.account.release(requests, bytes);
    }
}

impl Drop for ReadMeter {
    fn drop(&mut self) {
        self.release(u64::MAX, u64::MAX);
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use futures::{StreamExt, stream};

    use super::*;

    #[derive(Debug, Default)]
    struct Recorder {
        charges: Mutex<Vec<(u64, u64)>>,
        reserved_bytes: Mutex<u64>,
    }

    impl ReadAccount for Recorder {
        fn charge(self: Arc<Self>, requests: u64, bytes: u64) {
            self.charges.lock().push((requests, bytes));
        }

        fn reserve(&self, _requests: u64, bytes: u64) {
            *self.reserved_bytes.lock() += bytes;
        }

        fn release(&self, _requests: u64, bytes: u64) {
            *self.reserved_bytes.lock() -= bytes;
        }

        fn delays_reads(&self) -> bool {
            false
        }
    }

    #[tokio::test]
    async fn an_aborted_read_is_charged_for_the_bytes_that_arrived() {
        let recorder = Arc::new(Recorder::default());
        let meter = ReadMeter::new(recorder.clone(), 11);
        let chunks = ["first", "second"].map(|text| Ok(Bytes::from(text)));

        meter.expect_fetch();
        meter.expect_fetch();
        let mut body = meter.charged(Box::pin(stream::iter(chunks)));
        assert_eq!(body.next().await.unwrap().unwrap(), "first");
        assert_eq!(*recorder.reserved_bytes.lock(), 6);
        drop(body);

        assert_eq!(*recorder.charges.lock(), [(1, 0), (0, 5)]);
        assert_eq!(*recorder.reserved_bytes.lock(), 0);
    }
}
