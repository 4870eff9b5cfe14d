//! Sends the HTTP requests of `object_store` through this crate's outbound client. The library has its own
//! retries, so the outbound client sends each request once.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use http::Uri;
use http::header::CONTENT_LENGTH;
use http_body::Frame;
use http_body_util::BodyExt;
use object_store::client::{
    HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody, HttpService,
};
use parking_lot::Mutex;

use crate::error::Source;
use crate::failure::Failure;
use crate::metering::Attempt;
use crate::outbound::body::Body;
use crate::outbound::client::{HttpClient, SendOptions};
use crate::outbound::operation;
use crate::outbound::transport::Chunks;

#[derive(Debug)]
pub struct Adapter {
    pub client: HttpClient,
    pub peer: Peer,
    /// The name under which requests to the store are metered.
    pub backend: Arc<str>,
}

/// The kind of service that receives the requests. It decides the operation names in metrics.
#[derive(Clone, Copy, Debug)]
pub enum Peer {
    /// `bucket_depth` is the number of path segments before a key.
    Store {
        bucket_depth: usize,
    },
    CredentialService,
}

/// The library needs a body that is `Sync`. The mutex is never locked.
struct ResponseBody(Mutex<Chunks>);

#[async_trait]
impl HttpService for Adapter {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let operation = match self.peer {
            Peer::Store { bucket_depth } => operation::of(&request, bucket_depth),
            Peer::CredentialService => "GetCredentials",
        };

        let attempt = matches!(self.peer, Peer::Store { .. })
            .then(|| Attempt::begin(&self.backend, operation, request.uri().path()));

        let (mut head, body) = request.into_parts();
        head.uri = normalized(head.uri);
        let body = match body.content_length() {
            0 => Body::Bytes(Bytes::new()),
            length => {
                head.headers.insert(CONTENT_LENGTH, length.into());
                let chunks = TryStreamExt::map_err(body.into_data_stream(), Source::from);
                Body::Stream(StreamExt::boxed(chunks))
            }
        };

        let request = http::Request::from_parts(head, body);
        let response = self.client.send(request, SendOptions::once(operation)).await;
        let response = match attempt {
            Some(attempt) => attempt.finish(response),
            None => response,
        };
        let response = response.map_err(to_library_error)?;
        Ok(response.map(|chunks| HttpResponseBody::new(ResponseBody(Mutex::new(chunks)))))
    }
}

impl http_body::Body for ResponseBody {
    type Data = Bytes;
    type Error = HttpError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, HttpError>>> {
        let next = self.0.get_mut().poll_next_unpin(context);
        next.map_ok(Frame::data).map_err(to_library_error)
    }
}

/// The form of an address that the library signs: its host is in lower case, for example.
pub fn normalized(uri: Uri) -> Uri {
    let url = reqwest::Url::parse(&uri.to_string()).ok();
    url.and_then(|url| url.as_str().parse().ok()).unwrap_or(uri)
}

/// The library decides from the kind whether to retry. `Connect` means that nothing was sent.
fn to_library_error(failure: Failure) -> HttpError {
    let kind = match failure {
        Failure::Misconfigured(_) | Failure::NotConnected(_) => HttpErrorKind::Connect,
        Failure::TimedOut(_) => HttpErrorKind::Timeout,
        Failure::Interrupted(_) => HttpErrorKind::Interrupted,
        Failure::TooLong => HttpErrorKind::Decode,
    };
    HttpError::new(kind, failure)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_host_is_sent_as_it_is_signed() {
        let uri = Uri::from_static("https://Store.Example:443/Bucket/a%2Fb?uploads=");
        assert_eq!(normalized(uri).to_string(), "https://store.example/Bucket/a%2Fb?uploads=");
    }
}
