//! Sends requests to one outside service: with an idle timeout, with retries, and counted.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::stream;
use futures::{StreamExt, TryStreamExt};
use http::header::USER_AGENT;
use http::request::Parts;
use http::{HeaderValue, Request, Response, StatusCode};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};

use super::body::{Incoming, Outgoing};
use super::endpoint::{Endpoint, EndpointError};
use super::retry::{Idempotency, RetryPolicy};
use super::traffic::{self, Attempt, AttemptOutcome, Role, StoreCounters};
use super::transport::{Chunks, Network, RequestBody, Transport};
use crate::failure::{Failure, Verdict, element};
use crate::outbound::body::Body;

const AGENT: &str = concat!("vaultaire/", env!("CARGO_PKG_VERSION"));

/// How long a server may neither take nor send data, unless the caller chooses another time.
const IDLE_MAX: Duration = Duration::from_secs(60);

/// The largest error document that is read for its code.
const ERROR_BYTES_MAX: usize = 1024 * 1024;

/// Clones share their connections.
#[derive(Clone, Debug)]
pub struct HttpClient {
    transport: Arc<dyn Transport>,
    counters: Arc<StoreCounters>,
}

/// How one request is sent.
#[derive(Clone, Copy, Debug)]
pub struct SendOptions {
    /// The name under which the request is counted.
    pub operation: &'static str,
    pub idle_max: Duration,
    pub retries: RetryPolicy,
    pub idempotency: Idempotency,
    /// Reads the response into memory, up to this size, so that one that breaks off is retried too.
    pub buffered_bytes_max: Option<usize>,
}

/// An extension that marks a request as a retry, for a layer above that retries by itself.
#[derive(Clone, Copy, Debug)]
pub struct Retried;

impl SendOptions {
    /// One attempt, whose response is streamed.
    pub fn once(operation: &'static str) -> Self {
        Self {
            operation,
            idle_max: IDLE_MAX,
            retries: RetryPolicy::NEVER,
            idempotency: Idempotency::NotIdempotent,
            buffered_bytes_max: None,
        }
    }
}

impl HttpClient {
    /// Opens no connection yet. Requests are counted under `role` and `name`.
    pub fn new(endpoint: &Endpoint, role: Role, name: &str) -> Result<Self, EndpointError> {
        Ok(Self::over(Arc::new(Network::new(endpoint, role)?), role, name))
    }

    /// A client on another transport than the network.
    pub fn over(transport: Arc<dyn Transport>, role: Role, name: &str) -> Self {
        Self { transport, counters: traffic::of_store(role, name) }
    }

    /// Returns the result of the last attempt, which may be a response of any status.
    pub async fn send(
        &self,
        request: Request<Body>,
        options: SendOptions,
    ) -> Result<Response<Chunks>, Failure> {
        let (mut head, body) = request.into_parts();
        head.headers.entry(USER_AGENT).or_insert(HeaderValue::from_static(AGENT));

        match body {
            // Boxed, so that requests without retries do not carry the size of the loop.
            Body::Bytes(bytes) if options.retries.retries_max > 0 => {
                Box::pin(self.send_with_retries(head, bytes, options)).await
            }
            body => {
                let response = self.attempt(head, body, options).await?;
                match options.buffered_bytes_max {
                    Some(bytes_max) => Ok(buffer(response, bytes_max).await?.map(replay)),
                    None => Ok(response),
                }
            }
        }
    }

    async fn send_with_retries(
        &self,
        mut head: Parts,
        bytes: Bytes,
        options: SendOptions,
    ) -> Result<Response<Chunks>, Failure> {
        let mut retries = options.retries.begin(options.idempotency);
        loop {
            let result = match self.attempt(head.clone(), Body::Bytes(bytes.clone()), options).await
            {
                Ok(response) => classify(response, options).await,
                Err(failure) => Err(failure),
            };
            let verdict = result.as_ref().map_or_else(Failure::verdict, |(_, verdict)| *verdict);
            if !retries.wait(verdict).await {
                return result.map(|(response, _)| response);
            }
            head.extensions.insert(Retried);
        }
    }

    async fn attempt(
        &self,
        head: Parts,
        body: Body,
        SendOptions { operation, idle_max, .. }: SendOptions,
    ) -> Result<Response<Chunks>, Failure> {
        let counters = self.counters.of(operation);
        if head.extensions.get::<Retried>().is_some() {
            counters.add_retry();
        }
        let mut attempt = Attempt { counters: &counters, outcome: AttemptOutcome::NoResponse };

        let progress = Arc::new(Mutex::new(Instant::now()));
        let body = Outgoing::new(body, Arc::clone(&progress), Arc::clone(&counters));
        let mut pending = self.transport.carry(Request::from_parts(head, RequestBody::new(body)));
        let response = loop {
            let seen = *progress.lock();
            match timeout_at(seen + idle_max, &mut pending).await {
                Ok(response) => break response?,
                Err(_) if *progress.lock() == seen => return Err(Failure::TimedOut(idle_max)),
                Err(_) => {}
            }
        };

        attempt.outcome = AttemptOutcome::of(response.status());
        drop(attempt);
        Ok(response.map(|chunks| Incoming::new(chunks, idle_max, counters).boxed()))
    }
}

/// Reads the rest of a body into memory.
pub async fn collect(mut chunks: Chunks, bytes_max: usize) -> Result<Bytes, Failure> {
    let mut bytes = BytesMut::new();
    while let Some(chunk) = chunks.try_next().await? {
        if bytes.len() + chunk.len() > bytes_max {
            return Err(Failure::TooLong);
        }
        bytes.extend_from_slice(&chunk);
    }
    Ok(bytes.freeze())
}

/// Reads as much of a response as its verdict depends on.
async fn classify(
    response: Response<Chunks>,
    options: SendOptions,
) -> Result<(Response<Chunks>, Verdict), Failure> {
    let status = response.status();
    let is_error = status >= StatusCode::BAD_REQUEST;
    let bytes_max = if is_error { Some(ERROR_BYTES_MAX) } else { options.buffered_bytes_max };
    let Some(bytes_max) = bytes_max else { return Ok((response, Verdict::Final)) };

    let response = buffer(response, bytes_max).await?;
    let code = if is_error { element(response.body(), "Code") } else { None };
    Ok((response.map(replay), Verdict::of_response(status, code.as_deref())))
}

async fn buffer(response: Response<Chunks>, bytes_max: usize) -> Result<Response<Bytes>, Failure> {
    let (head, chunks) = response.into_parts();
    Ok(Response::from_parts(head, collect(chunks, bytes_max).await?))
}

fn replay(bytes: Bytes) -> Chunks {
    stream::iter([Ok(bytes)]).boxed()
}
