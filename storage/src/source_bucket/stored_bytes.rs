//! Makes reads return an object's bytes as they are stored.
//!
//! Google and Cloudflare R2 decompress an object with `Content-Encoding: gzip` unless the request accepts gzip. Its
//! size and ETag then no longer match the bytes. Only Google always gets `Accept-Encoding`: another store, or a proxy,
//! could compress an object that is stored uncompressed. Elsewhere, a read is repeated if its response was transformed.

use http::header::{ACCEPT_ENCODING, ETAG};
use http::{HeaderValue, Response};

use super::refusal::SourceError;
use super::{AnswerBody, Effort, SourceClient, SourceRequest};
use crate::provider::Support;

impl SourceClient {
    /// Sends a request, and lets the response identify the provider.
    pub(super) async fn exchange_stored(
        &self,
        request: SourceRequest<'_>,
        effort: Effort,
    ) -> Result<Response<AnswerBody>, SourceError> {
        let reads_object = reads_object(&request);
        let accepts_gzip = reads_object && self.decompresses();
        let repeat = (reads_object && !accepts_gzip).then(|| SourceRequest {
            method: request.method.clone(),
            key: request.key,
            query: request.query.clone(),
            headers: request.headers.clone(),
            ..SourceRequest::default()
        });

        let answer =
            self.exchange(if accepts_gzip { with_gzip(request) } else { request }, effort).await?;
        self.profile.observe(answer.status(), answer.headers());

        let Some(repeat) = repeat.filter(|_| self.decompresses() || is_transformed(&answer)) else {
            return Ok(answer);
        };

        // Boxed, so that other requests do not carry its size.
        let repeated = Box::pin(self.exchange(with_gzip(repeat), effort)).await?;
        // A store that gives every response a weak ETag may have compressed this one.
        Ok(if is_transformed(&repeated) && !self.decompresses() { answer } else { repeated })
    }

    fn decompresses(&self) -> bool {
        self.capabilities().decompresses == Support::Yes
    }
}

/// Documents, such as listings and tags, must arrive uncompressed.
fn reads_object(request: &SourceRequest<'_>) -> bool {
    let is_about_bytes =
        |name: &str| name.starts_with("response-") || ["partNumber", "versionId"].contains(&name);

    request.method.is_safe()
        && !request.key.is_empty()
        && request.query.iter().all(|(name, _)| is_about_bytes(name))
}

/// A server that changes the bytes weakens their ETag.
fn is_transformed(answer: &Response<AnswerBody>) -> bool {
    let etag = answer.headers().get(ETAG);
    answer.status().is_success() && etag.is_some_and(|etag| etag.as_bytes().starts_with(b"W/"))
}

fn with_gzip(mut request: SourceRequest<'_>) -> SourceRequest<'_> {
    request.headers.insert(ACCEPT_ENCODING, HeaderValue::from_static("gzip"));
    request
}
