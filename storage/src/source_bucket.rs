//! The client for a source bucket: an existing S3 bucket or Azure container that the cluster has adopted and
//! serves in place. Unlike a backend, it holds objects under their own keys. Responses are not interpreted,
//! except to distinguish a failure of the store or of the cluster's credentials from a refusal of one request.

pub mod refusal;
pub mod survey;
pub mod listing;
pub mod sorted;
pub mod histories;
pub mod uploads;
pub mod protection;
pub mod lifecycle;
pub mod tags;
pub mod writes;
pub mod ownership_marker;
pub mod key_probe;
pub mod azure;
pub mod documents;
mod stored_bytes;
mod xml;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use aws_sigv4::http_request::SignableBody;
use bytes::{Bytes, BytesMut};
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode};
use object_store::azure::AzureCredentialProvider;
use percent_encoding::utf8_percent_encode;
use tokio::sync::Semaphore;
use vaultaire_proto::ClusterId;
use vaultaire_proto::row::source_bucket::SourceBucket;

use self::azure::Container;
use self::refusal::SourceError;
use crate::error::Source;
use crate::failure::Failure;
use crate::outbound::body::Body;
use crate::outbound::client::{HttpClient, SendOptions};
use crate::outbound::endpoint::Endpoint;
use crate::outbound::escaping::{ESCAPED_IN_PATH, query_string};
use crate::outbound::operation;
use crate::outbound::retry::{Idempotency, RetryPolicy};
use crate::outbound::traffic::Role;
use crate::outbound::transport::Transport;
use crate::provider::{Capabilities, Profile, Provider, Support};
use crate::signer::{Signer, SigningError};

/// The header that lists the clusters that a request has passed. A cluster that finds itself there refuses it.
pub const VIA: &str = "x-vaultaire-via";

/// SDKs give up after a minute, and should get their answer before.
const READ_SILENCE_MAX: Duration = Duration::from_secs(30);
/// Longer than a client may pause in its body.
const WRITE_SILENCE_MAX: Duration = Duration::from_secs(90);
/// A store that hangs must leave connections for the other buckets.
const REQUESTS_MAX: usize = 2048;
/// The writes that may be repeated after a lost response. A repeated conditional write would conflict with
/// its first attempt, and any other write of an object could undo a change made in between.
const IDEMPOTENT_WRITES: [&str; 3] =
    ["PutObjectTagging", "DeleteObjectTagging", "AbortMultipartUpload"];
/// A page of a thousand long keys, each byte escaped.
const DOCUMENT_BYTES_MAX: usize = 16 << 20;

pub struct SourceClient {
    source_bucket: SourceBucket,
    via: HeaderValue,
    dialect: Dialect,
    profile: Profile,
    http: HttpClient,
    slots: Arc<Semaphore>,
}

enum Dialect {
    S3(Signer),
    Azure(AzureCredentialProvider),
}

/// The retry settings of one request.
#[derive(Clone, Copy)]
struct Effort {
    retries: RetryPolicy,
    /// The caller knows that a repeat is harmless, whatever the operation.
    is_idempotent: bool,
    /// Set if the caller reads the whole answer, which can then be retried if it breaks off.
    answer_bytes_max: Option<usize>,
}

#[derive(Default)]
pub struct SourceRequest<'a> {
    pub method: Method,
    /// Empty: the bucket itself.
    pub key: &'a str,
    pub query: Vec<(&'a str, &'a str)>,
    pub headers: HeaderMap,
    pub payload: Payload,
}

/// Streams need `Content-Length`. One that ends before that breaks the request off.
#[derive(Default)]
pub enum Payload {
    #[default]
    Empty,
    Document(Bytes),
    Plain(BoxStream<'static, Bytes>),
    /// In the framing of `aws-chunked`, with a checksum at its end.
    Trailed(BoxStream<'static, Bytes>),
}

pub type AnswerBody = BoxStream<'static, Result<Bytes, SourceError>>;

impl SourceClient {
    /// Without a secret, credentials come from the AWS credential chain.
    pub fn new(
        from: ClusterId,
        source_bucket: SourceBucket,
        secret: Option<&str>,
    ) -> Result<Self, Source> {
        let endpoint = Endpoint::new(&source_bucket.authority, &source_bucket.endpoint);
        let http = HttpClient::new(&endpoint, Role::Source, &name_in_metrics(&source_bucket))?;
        Self::with_client(http, from, source_bucket, secret)
    }

    /// The same over a custom transport.
    pub fn over(
        transport: Arc<dyn Transport>,
        from: ClusterId,
        source_bucket: SourceBucket,
        secret: Option<&str>,
    ) -> Result<Self, Source> {
        let http = HttpClient::over(transport, Role::Source, &name_in_metrics(&source_bucket));
        Self::with_client(http, from, source_bucket, secret)
    }

    fn with_client(
        http: HttpClient,
        from: ClusterId,
        source_bucket: SourceBucket,
        secret: Option<&str>,
    ) -> Result<Self, Source> {
        let dialect = if source_bucket.azure_account.is_empty() {
            let key = secret.map(|secret| (source_bucket.access_key.as_str(), secret));
            Dialect::S3(Signer::with_key_or_chain(&source_bucket.name, &source_bucket.region, key)?)
        } else {
            Dialect::Azure(azure::credentials(&source_bucket, secret)?)
        };
        let via = HeaderValue::try_from(from.to_string())?;
        let profile = Profile::new(match dialect {
            Dialect::S3(_) => Provider::of_url(&source_bucket.url),
            Dialect::Azure(_) => Provider::Azure,
        });
        Ok(Self {
            source_bucket,
            via,
            dialect,
            profile,
            http,
            slots: Arc::new(Semaphore::new(REQUESTS_MAX)),
        })
    }

    pub fn source_bucket(&self) -> &SourceBucket {
        &self.source_bucket
    }

    /// What is known about the store so far.
    pub fn capabilities(&self) -> Capabilities {
        self.profile.capabilities()
    }

    /// Records that a listing was not in S3's order.
    pub fn note_unsorted_listing(&self) {
        self.profile.record(|known| known.sorted_listing = Support::No);
    }

    /// An object as `x-amz-copy-source` names it, and after a slash as a path does.
    pub fn place_of(&self, key: &str) -> String {
        match key {
            "" => self.source_bucket.name.clone(),
            _ => {
                format!("{}/{}", self.source_bucket.name, utf8_percent_encode(key, ESCAPED_IN_PATH))
            }
        }
    }

    /// Returns a success, or 304. Transient failures are retried where that is safe, so callers need
    /// no loop of their own.
    pub async fn send(
        &self,
        request: SourceRequest<'_>,
    ) -> Result<Response<AnswerBody>, SourceError> {
        self.send_with(request, Effort::STANDARD).await
    }

    /// For a client's request that is forwarded. The client's SDK retries it.
    pub async fn send_once(
        &self,
        request: SourceRequest<'_>,
    ) -> Result<Response<AnswerBody>, SourceError> {
        self.send_with(request, Effort { retries: RetryPolicy::NEVER, ..Effort::STANDARD }).await
    }

    /// For a write that may be repeated even if its response was lost.
    pub async fn send_idempotent(
        &self,
        request: SourceRequest<'_>,
    ) -> Result<Response<AnswerBody>, SourceError> {
        self.send_with(request, Effort { is_idempotent: true, ..Effort::STANDARD }).await
    }

    async fn send_with(
        &self,
        request: SourceRequest<'_>,
        effort: Effort,
    ) -> Result<Response<AnswerBody>, SourceError> {
        let is_head = request.method == Method::HEAD;
        let answer = self.exchange_stored(request, effort).await?;
        if answer.status().is_success() || answer.status() == StatusCode::NOT_MODIFIED {
            return Ok(answer);
        }
        let is_vague = [StatusCode::BAD_REQUEST, StatusCode::FORBIDDEN].contains(&answer.status());
        let error = refusal::of(answer).await;
        // A HEAD response has no error code, so a listing checks whether every request would fail.
        if is_head && is_vague {
            let query = vec![("list-type", "2"), ("max-keys", "1")];
            let request = SourceRequest { query, ..SourceRequest::default() };
            let list = self.exchange(request, effort).await?;
            if !list.status().is_success()
                && let unfit @ SourceError::Unfit { .. } = refusal::of(list).await
            {
                return Err(unfit);
            }
        }
        Err(error)
    }

    /// Reads a document of the bucket, or of one of its objects.
    pub async fn read(&self, key: &str, query: &[(&str, &str)]) -> Result<Bytes, SourceError> {
        self.read_with(key, query, RetryPolicy::STANDARD, DOCUMENT_BYTES_MAX).await
    }

    /// The same for one step of a long job, which should outlast a short outage.
    pub async fn read_patiently(
        &self,
        key: &str,
        query: &[(&str, &str)],
    ) -> Result<Bytes, SourceError> {
        self.read_with(key, query, RetryPolicy::PATIENT, DOCUMENT_BYTES_MAX).await
    }

    /// Reads an object that may be larger than a document.
    pub async fn read_within(&self, key: &str, bytes_max: usize) -> Result<Bytes, SourceError> {
        self.read_with(key, &[], RetryPolicy::STANDARD, bytes_max).await
    }

    async fn read_with(
        &self,
        key: &str,
        query: &[(&str, &str)],
        retries: RetryPolicy,
        bytes_max: usize,
    ) -> Result<Bytes, SourceError> {
        let request = SourceRequest { key, query: query.to_vec(), ..SourceRequest::default() };
        let effort = Effort { retries, answer_bytes_max: Some(bytes_max), ..Effort::STANDARD };
        whole_within(self.send_with(request, effort).await?.into_body(), bytes_max).await
    }

    async fn exchange(
        &self,
        mut request: SourceRequest<'_>,
        effort: Effort,
    ) -> Result<Response<AnswerBody>, SourceError> {
        request.headers.remove(crate::extraction::HEADER);

        match &self.dialect {
            Dialect::S3(signer) => self.transmit(self.signed(request, signer).await?, effort).await,
            // Boxed, so that requests to S3 do not carry its size.
            Dialect::Azure(credentials) => {
                Box::pin(Container { client: self, credentials, effort }.answer(request)).await
            }
        }
    }

    async fn transmit(
        &self,
        request: Request<Body>,
        effort: Effort,
    ) -> Result<Response<AnswerBody>, SourceError> {
        let slot = Arc::clone(&self.slots).try_acquire_owned().map_err(|_| {
            SourceError::Unreachable(format!("{REQUESTS_MAX} requests to it are already pending"))
        })?;

        let options = effort.options(&request);
        let answer = self.http.send(request, options).await?;
        Ok(answer.map(|chunks| {
            let chunks = chunks.map_err(move |failure| {
                // The request keeps its slot until its answer is dropped.
                let _held = &slot;
                SourceError::from(failure)
            });
            chunks.boxed()
        }))
    }

    async fn signed(
        &self,
        SourceRequest { method, key, query, mut headers, payload }: SourceRequest<'_>,
        signer: &Signer,
    ) -> Result<Request<Body>, SourceError> {
        headers.append(VIA, self.via.clone());
        if self.source_bucket.requester_pays {
            headers.insert("x-amz-request-payer", HeaderValue::from_static("requester"));
        }

        let url =
            format!("{}/{}{}", self.source_bucket.url, self.place_of(key), query_string(&query));
        let request = Request::builder().method(method).uri(url).body(());
        let request = request.map_err(|error| SourceError::Unsendable(error.to_string()))?;
        let (mut head, ()) = request.into_parts();
        head.headers = headers;

        let signable = payload.signable();
        signer.sign(&mut head, signable).await.map_err(|error| match error {
            SigningError::NoCredentials(cause) => refusal::keyless(&cause),
            SigningError::Malformed(cause) => SourceError::Unsendable(cause.to_string()),
        })?;
        Ok(Request::from_parts(head, payload.into_body()))
    }
}

impl Effort {
    const STANDARD: Self =
        Self { retries: RetryPolicy::STANDARD, is_idempotent: false, answer_bytes_max: None };

    fn options(self, request: &Request<Body>) -> SendOptions {
        let operation = operation::of(request, 1);
        let is_read = request.method().is_safe();
        let is_idempotent = is_read || self.is_idempotent || IDEMPOTENT_WRITES.contains(&operation);

        // A migration may delete a key only while its claim on the key lasts, which the caller checks.
        let has_deadline = operation == "DeleteObject" && !is_idempotent;

        // Every response but an object is XML. The response to a forwarded request is streamed instead.
        let is_document = operation != "GetObject" && self.retries != RetryPolicy::NEVER;
        SendOptions {
            operation,
            idle_max: if is_read { READ_SILENCE_MAX } else { WRITE_SILENCE_MAX },
            retries: if has_deadline { RetryPolicy::NEVER } else { self.retries },
            idempotency: Idempotency::when(is_idempotent),
            buffered_bytes_max: self.answer_bytes_max.or(is_document.then_some(DOCUMENT_BYTES_MAX)),
        }
    }
}

impl fmt::Debug for SourceClient {
    /// The library's credentials may show their secret.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "OriginClient({}/{})", self.source_bucket.url, self.source_bucket.name)
    }
}

impl Payload {
    fn signable(&self) -> SignableBody<'_> {
        match self {
            Self::Document(bytes) => SignableBody::Bytes(bytes),
            Self::Empty | Self::Plain(_) => SignableBody::UnsignedPayload,
            Self::Trailed(_) => SignableBody::StreamingUnsignedPayloadTrailer,
        }
    }

    fn into_body(self) -> Body {
        match self {
            Self::Empty => Body::Bytes(Bytes::new()),
            Self::Document(bytes) => Body::Bytes(bytes),
            Self::Plain(chunks) | Self::Trailed(chunks) => Body::Stream(chunks.map(Ok).boxed()),
        }
    }
}

/// Buckets of the same name may be adopted from different stores.
fn name_in_metrics(source_bucket: &SourceBucket) -> String {
    let host =
        source_bucket.url.split_once("://").map_or(source_bucket.url.as_str(), |(_, host)| host);
    format!("{host}/{}", source_bucket.name)
}

/// The rest of an answer that is a document.
pub async fn whole(body: AnswerBody) -> Result<Bytes, SourceError> {
    whole_within(body, DOCUMENT_BYTES_MAX).await
}

pub async fn whole_within(mut body: AnswerBody, bytes_max: usize) -> Result<Bytes, SourceError> {
    let mut document = BytesMut::new();
    while let Some(chunk) = body.try_next().await? {
        document.extend_from_slice(&chunk);
        if document.len() > bytes_max {
            return Err(Failure::TooLong.into());
        }
    }
    Ok(document.freeze())
}
