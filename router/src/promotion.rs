//! The interface to promotion, which returns an object to the hot tier once its reads have cost more than
//! that. Reads report what they fetch from a backend. The node has the prices, and decides.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use futures::TryStreamExt;
use vaultaire_proto::ObjectKey;
use vaultaire_proto::object::Version;
use vaultaire_proto::row::Bucket;
use vaultaire_storage::backend::ByteStream;

/// The longest that a GET waits for the promotion of its object. Then it reads from the colder tier.
pub const WAIT_MAX: Duration = Duration::from_secs(5);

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

    /// Whether the version is expected in the hot tier so soon that a GET should wait for it.
    fn delays_reads(&self) -> bool;
}

/// Charges one request to a backend, and its bytes as they arrive, so an aborted read counts only in part.
pub fn charged(stream: ByteStream, account: Option<Arc<dyn ReadAccount>>) -> ByteStream {
    let Some(account) = account else { return stream };

    Arc::clone(&account).charge(1, 0);
    Box::pin(stream.inspect_ok(move |chunk| Arc::clone(&account).charge(0, chunk.len() as u64)))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use futures::{StreamExt, stream};
    use parking_lot::Mutex;

    use super::*;

    #[derive(Debug, Default)]
    struct Recorder(Mutex<Vec<(u64, u64)>>);

    impl ReadAccount for Recorder {
        fn charge(self: Arc<Self>, requests: u64, bytes: u64) {
            self.0.lock().push((requests, bytes));
        }

        fn delays_reads(&self) -> bool {
            false
        }
    }

    #[tokio::test]
    async fn an_aborted_read_is_charged_for_the_bytes_that_arrived() {
        let recorder = Arc::new(Recorder::default());
        let account: Arc<dyn ReadAccount> = recorder.clone();
        let chunks = ["first", "second"].map(|text| Ok(Bytes::from(text)));

        let mut body = charged(Box::pin(stream::iter(chunks)), Some(account));
        assert_eq!(body.next().await.unwrap().unwrap(), "first");
        drop(body);

        assert_eq!(*recorder.0.lock(), [(1, 0), (0, 5)]);
    }
}
