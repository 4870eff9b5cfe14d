//! Makes reads return an object's bytes as they are stored.
//!
//! Google decompresses an object with `Content-Encoding: gzip` unless the request accepts gzip. Its
//! size and ETag then no longer match the bytes. Other stores must not get `Accept-Encoding`: they,
//! or a proxy, could compress an object that is stored uncompressed.

use http::header::ACCEPT_ENCODING;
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
        let may_repeat = reads_object && self.profile.identified().is_none();
        let repeat = may_repeat.then(|| SourceRequest {
            method: request.method.clone(),
            key: request.key,
            query: request.query.clone(),
            headers: request.headers.clone(),
            ..SourceRequest::default()
        });

        let accepts_gzip = reads_object && self.decompresses();
        let answer =
            self.exchange(if accepts_gzip { with_gzip(request) } else { request }, effort).await?;
        self.profile.observe(answer.status(), answer.headers());

        match repeat.filter(|_| self.decompresses()) {
            // Boxed, so that other requests do not carry its size.
            Some(repeat) => Box::pin(self.exchange(with_gzip(repeat), effort)).await,
            None => Ok(answer),
        }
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

fn with_gzip(mut request: SourceRequest<'_>) -> SourceRequest<'_> {
    request.headers.insert(ACCEPT_ENCODING, HeaderValue::from_static("gzip"));
    request
}
