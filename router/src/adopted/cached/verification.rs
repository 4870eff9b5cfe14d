//! Compares a whole object that enters the cache with the origin's own digest of it. Without that, one
//! corrupt response would be served to every retry.

use futures::TryStreamExt;
use http::HeaderMap;
use vaultaire_proto::object::ChecksumAlgorithm;
use vaultaire_storage::backend::ByteStream;
use vaultaire_storage::pipeline::checksum::{Algorithms, Digests};

use crate::checksum::{self, AnnouncedChecksum};
use crate::custody::etag_in;

const CHECKSUM_TYPE: &str = "x-amz-checksum-type";

pub struct ExpectedDigest {
    algorithm: ChecksumAlgorithm,
    value: Vec<u8>,
}

impl ExpectedDigest {
    /// `None`: the response has no digest of the whole object. Not every ETag of this form is an MD5,
    /// so a mismatch must not fail the read.
    pub fn of(headers: &HeaderMap) -> Option<Self> {
        let is_composite = headers.get(CHECKSUM_TYPE).is_some_and(|kind| kind == "COMPOSITE");
        if !is_composite
            && let Ok(AnnouncedChecksum::Value(algorithm, value)) = checksum::announced(headers)
        {
            return Some(Self { algorithm, value });
        }

        let etag = etag_in(headers).filter(|etag| etag.parts == 0)?;
        Some(Self { algorithm: ChecksumAlgorithm::Md5, value: etag.md5.to_vec() })
    }

    /// Calls `on_mismatch` before the last bytes are passed on, so a retry already avoids the cache.
    /// Calls it again when the body is dropped, and those bytes have entered the cache.
    pub fn watch(
        self,
        body: ByteStream,
        size_bytes: u64,
        on_mismatch: impl Fn() + Send + 'static,
    ) -> ByteStream {
        let md5 = self.algorithm == ChecksumAlgorithm::Md5;
        let algorithms = Algorithms { md5, ..checksum::algorithms(Some(self.algorithm)) };
        let mut digests = Some(Box::new(Digests::new(algorithms)));
        let mut left_bytes = size_bytes;
        let mut alarm = Alarm { on_mismatch, is_raised: false };

        Box::pin(body.inspect_ok(move |chunk| {
            if let Some(digests) = &mut digests {
                digests.update(chunk);
            }
            left_bytes = left_bytes.saturating_sub(chunk.len() as u64);

            let Some(complete) = digests.take_if(|_| left_bytes == 0) else { return };
            let found = checksum::value_of(self.algorithm, &complete.finish());
            if found.as_ref() != Some(&self.value) {
                alarm.raise();
            }
        }))
    }
}

struct Alarm<F: Fn()> {
    on_mismatch: F,
    is_raised: bool,
}

impl<F: Fn()> Alarm<F> {
    fn raise(&mut self) {
        self.is_raised = true;
        (self.on_mismatch)();
    }
}

impl<F: Fn()> Drop for Alarm<F> {
    fn drop(&mut self) {
        if self.is_raised {
            (self.on_mismatch)();
        }
    }
}
