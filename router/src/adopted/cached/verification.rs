//! Compares a whole object that enters the cache with the source bucket's own digest of it. Without that, one
//! corrupt response would be served to every retry, and to every read that shares it.

use std::sync::Arc;

use futures::StreamExt;
use http::HeaderMap;
use vaultaire_proto::object::ChecksumAlgorithm;
use vaultaire_storage::backend::ByteStream;
use vaultaire_storage::cache::ReadCache;
use vaultaire_storage::cache::piece::Content;
use vaultaire_storage::error::Error as StorageError;
use vaultaire_storage::pipeline::checksum::{Algorithms, Digests};

use crate::checksum::{self, AnnouncedChecksum};
use crate::known_objects::{KnownObjects, ObjectName};
use crate::migration::etag_in;

const CHECKSUM_TYPE: &str = "x-amz-checksum-type";

pub struct ExpectedDigest {
    algorithm: ChecksumAlgorithm,
    value: Vec<u8>,
}

impl ExpectedDigest {
    /// `None`: the response has no digest of the whole object.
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
}

/// One read of a whole object that is not verified yet.
pub struct Verification {
    pub expected: ExpectedDigest,
    pub cache: Arc<ReadCache>,
    pub known: Arc<KnownObjects>,
    pub name: ObjectName,
    pub content: Content,
}

/// Removes the object from the cache when it is dropped, unless all of its bytes were right.
struct Unverified {
    verification: Verification,
    /// `None` after the last byte.
    digests: Option<Box<Digests>>,
    left_bytes: u64,
    has_matched: bool,
}

impl Verification {
    /// After a mismatch, later reads avoid the cache. This read fails in place of its last chunk,
    /// unless `is_own_response` says that its client would get the same bytes without a cache. Not
    /// every ETag that looks like an MD5 is one, so such a read must succeed.
    pub fn watch(
        self,
        bytes: ByteStream,
        is_own_response: impl Fn() -> bool + Send + 'static,
    ) -> ByteStream {
        let algorithm = self.expected.algorithm;
        let md5 = algorithm == ChecksumAlgorithm::Md5;
        let algorithms = Algorithms { md5, ..checksum::algorithms(Some(algorithm)) };

        let mut unverified = Unverified {
            digests: Some(Box::new(Digests::new(algorithms))),
            left_bytes: self.content.size_bytes,
            has_matched: false,
            verification: self,
        };

        Box::pin(bytes.map(move |chunk| {
            let chunk = chunk?;
            if unverified.ends_wrong_with(&chunk) && !is_own_response() {
                let source = "the object does not match its checksum at the source".into();
                return Err(StorageError::Body { source });
            }
            Ok(chunk)
        }))
    }

    fn evict(&self) {
        self.cache.forget(self.content, &(0..self.content.size_bytes));
    }
}

impl Unverified {
    fn ends_wrong_with(&mut self, chunk: &[u8]) -> bool {
        if let Some(digests) = &mut self.digests {
            digests.update(chunk);
        }
        self.left_bytes = self.left_bytes.saturating_sub(chunk.len() as u64);

        let is_complete = self.left_bytes == 0;
        let Some(digests) = self.digests.take_if(|_| is_complete) else { return false };
        let Verification { expected, known, name, content, .. } = &self.verification;
        let found = checksum::value_of(expected.algorithm, &digests.finish());

        self.has_matched = found.as_ref() == Some(&expected.value);
        if !self.has_matched {
            known.note_mismatch(*name, *content);
            self.verification.evict();
        }
        !self.has_matched
    }
}

impl Drop for Unverified {
    fn drop(&mut self) {
        if !self.has_matched {
            self.verification.evict();
        }
    }
}
