//! Signs and sends requests to the S3 endpoint of a remote, a cluster or S3 service that buckets replicate to.

use std::sync::Arc;

use aws_sigv4::http_request::SignableBody;
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use http::header::CONTENT_LENGTH;
use http::{HeaderMap, Method, Request, StatusCode};
use parking_lot::Mutex;
use serde::Deserialize;
use vaultaire_proto::region::MESSAGE_BYTES_MAX;
use vaultaire_proto::row::replication::Remote;

use super::{Payload, RegionError};
use crate::backend::ByteStream;
use crate::error::{Error, Source};
use crate::failure::{Failure, describe};
use crate::outbound::body::Body;
use crate::outbound::client::{HttpClient, SendOptions, collect};
use crate::outbound::endpoint::Endpoint;
use crate::outbound::operation;
use crate::outbound::retry::{Idempotency, RetryPolicy};
use crate::outbound::traffic::Role;
use crate::outbound::transport::Chunks;
use crate::signer::{Signer, SigningError};

/// The most characters of a refusal that are repeated.
const REFUSAL_CHARS_MAX: usize = 300;

pub(super) type Response = http::Response<Chunks>;

#[derive(Debug)]
pub(super) struct Connection {
    /// Scheme, host and port.
    url: String,
    signer: Signer,
    http: HttpClient,
}

/// A request before it is signed. Its body is `document` and then the payload.
pub(super) struct Unsigned {
    pub method: Method,
    /// Path and query, escaped.
    pub target: String,
    pub headers: HeaderMap,
    pub document: Bytes,
    pub payload: Option<Payload>,
}

impl Connection {
    /// A remote without an access key is reached with the AWS credential chain of this node.
    pub fn new(remote: &Remote, region: &str, secret_key: &str) -> Result<Self, Source> {
        let key = (!remote.uses_credential_chain()).then_some((&*remote.access_key, secret_key));
        let endpoint = Endpoint::new(&remote.authority, &remote.endpoint);
        Ok(Self {
            url: remote.url.trim_end_matches('/').to_owned(),
            signer: Signer::with_key_or_chain(&remote.name, region, key)?,
            http: HttpClient::new(&endpoint, Role::Remote, &remote.name)?,
        })
    }

    /// Sends an ordinary S3 request, and returns an answer of any status.
    pub async fn send_s3(&self, request: Unsigned) -> Result<Response, RegionError> {
        self.send(request, |request| {
            let operation = operation::of(request, 1);
            // The replication worker repeats a write, after it has looked at the key again. A delayed
            // write could replace a newer version at a service that ignores conditions.
            let is_repeatable = request.method().is_safe() || operation == "AbortMultipartUpload";
            SendOptions {
                retries: if is_repeatable { RetryPolicy::STANDARD } else { RetryPolicy::NEVER },
                idempotency: Idempotency::when(is_repeatable),
                buffered_bytes_max: (operation != "GetObject").then_some(MESSAGE_BYTES_MAX),
                ..SendOptions::once(operation)
            }
        })
        .await
    }

    /// Returns an answer of any status. The body is not signed: callers have its hash in the query or
    /// in a header.
    pub async fn send(
        &self,
        Unsigned { method, target, mut headers, document, payload }: Unsigned,
        options: impl FnOnce(&Request<Body>) -> SendOptions,
    ) -> Result<Response, RegionError> {
        if payload.is_some() || [Method::POST, Method::PUT].contains(&method) {
            let payload_bytes = payload.as_ref().map_or(0, |payload| payload.size_bytes);
            headers.insert(CONTENT_LENGTH, (document.len() as u64 + payload_bytes).into());
        }

        let request = Request::builder().method(method).uri(format!("{}{target}", self.url));
        let request = request.body(()).map_err(|error| RegionError::Unreachable(error.to_string()));
        let (mut head, ()) = request?.into_parts();
        head.headers = headers;
        self.signer.sign(&mut head, SignableBody::UnsignedPayload).await.map_err(unsigned)?;

        let read_error = Arc::new(Mutex::new(None));
        let body = match payload {
            Some(payload) => streamed(document, payload.stream, Arc::clone(&read_error)),
            None => Body::Bytes(document),
        };
        let request = Request::from_parts(head, body);
        let options = options(&request);
        let answer = self.http.send(request, options).await;

        if let Some(error) = read_error.lock().take() {
            return Err(RegionError::Unreadable(error));
        }
        Ok(answer?)
    }
}

impl From<Failure> for RegionError {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::TooLong => Self::Garbled("it is too long".to_owned()),
            failure => Self::Unreachable(failure.to_string()),
        }
    }
}

/// Keeps the payload's own error, since the HTTP client only reports that the body has ended early.
fn streamed(document: Bytes, payload: ByteStream, read_error: Arc<Mutex<Option<Error>>>) -> Body {
    let payload = payload.map_err(move |error| {
        *read_error.lock() = Some(error);
        Source::from("the bytes cannot be read")
    });
    Body::Stream(stream::iter([Ok(document)]).chain(payload).boxed())
}

pub(super) async fn whole(answer: Response) -> Result<Bytes, RegionError> {
    Ok(collect(answer.into_body(), MESSAGE_BYTES_MAX).await?)
}

/// A response without S3's XML comes from an intermediary, such as a load balancer.
pub(super) fn refusal(status: StatusCode, body: &[u8]) -> RegionError {
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Refusal {
        code: String,
        #[serde(default)]
        message: String,
    }
    match quick_xml::de::from_reader(body) {
        Ok(Refusal { code, message }) => {
            let shown = message.chars().filter(|letter| !letter.is_control());
            RegionError::Refused { code, message: shown.take(REFUSAL_CHARS_MAX).collect() }
        }
        Err(_) => RegionError::Unreachable(format!("its endpoint returned {status}")),
    }
}

fn unsigned(error: SigningError) -> RegionError {
    RegionError::Unreachable(match error {
        SigningError::NoCredentials(cause) => format!(
            "this node finds no AWS credentials ({}); give it a role, or specify --access-key",
            describe(&cause)
        ),
        SigningError::Malformed(cause) => cause.to_string(),
    })
}
