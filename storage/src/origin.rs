//! The origin of an adopted bucket: a bucket at an S3 service or a container of Azure, which gets requests for its own keys. It is no
//! backend. Answers are not interpreted, except that a fault of the store or of the cluster's key is told from
//! the refusal of one request.
//!
//! It uses hyper itself, since reqwest resolves the dots in a key such as `a/../b`.

pub mod refusal;
pub mod survey;
pub mod listing;
pub mod sorted;
pub mod lifecycle;
pub mod tags;
pub mod writes;
pub mod deed;
pub mod azure;
pub mod documents;
pub mod connector;
mod stored_bytes;

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use aws_credential_types::Credentials;
use aws_sigv4::http_request::{SignableBody, SignableRequest, sign};
use aws_sigv4::sign::v4::SigningParams;
use bytes::{Bytes, BytesMut};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode};
use http_body::Frame;
use http_body_util::{BodyExt, Full, StreamBody};
use object_store::StaticCredentialProvider;
use object_store::aws::{AwsCredential, AwsCredentialProvider};
use object_store::azure::AzureCredentialProvider;
use parking_lot::Mutex;
use percent_encoding::utf8_percent_encode;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout, timeout_at};
use vaultaire_proto::ClusterId;
use vaultaire_proto::row::origin::OriginBucket;

use self::azure::Container;
use self::connector::{RequestBody, Transport};
use self::refusal::OriginError;
use crate::backends::cloud::credentials;
use crate::error::Source;
use crate::provider::{Capabilities, Profile, Provider};
use crate::sigv4::{self, ESCAPED, ESCAPED_IN_PATH};

/// The clusters that a request has passed. One that finds itself there ends the loop.
pub const VIA: &str = "x-vaultaire-via";

/// SDKs give up after a minute, and should get their answer before.
const READ_SILENCE_MAX: Duration = Duration::from_secs(30);
/// Longer than a client may pause in its body.
const WRITE_SILENCE_MAX: Duration = Duration::from_secs(90);
/// A store that hangs must leave connections for the other buckets.
const REQUESTS_MAX: usize = 2048;
/// A page of a thousand long keys, each byte escaped.
const DOCUMENT_BYTES_MAX: usize = 16 << 20;

pub struct OriginClient {
    origin: OriginBucket,
    via: HeaderValue,
    dialect: Dialect,
    profile: Profile,
    transport: Arc<dyn Transport>,
    slots: Arc<Semaphore>,
}

enum Dialect {
    S3(AwsCredentialProvider),
    Azure(AzureCredentialProvider),
}

#[derive(Default)]
pub struct OriginRequest<'a> {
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

pub type AnswerBody = BoxStream<'static, Result<Bytes, OriginError>>;

impl OriginClient {
    /// Without a secret, the key is looked for as by AWS's tools. The process must have installed its TLS
    /// provider.
    pub fn new(
        from: ClusterId,
        origin: OriginBucket,
        secret: Option<&str>,
    ) -> Result<Self, Source> {
        let transport = Arc::new(connector::client(&origin)?);
        Self::over(transport, from, origin, secret)
    }

    /// The same over something else than the network.
    pub fn over(
        transport: Arc<dyn Transport>,
        from: ClusterId,
        origin: OriginBucket,
        secret: Option<&str>,
    ) -> Result<Self, Source> {
        let dialect = match secret {
            _ if !origin.azure_account.is_empty() => {
                Dialect::Azure(azure::credentials(&origin, secret)?)
            }
            Some(secret) => Dialect::S3(Arc::new(StaticCredentialProvider::new(AwsCredential {
                key_id: origin.access_key.clone(),
                secret_key: secret.to_owned(),
                token: None,
            }))),
            None => Dialect::S3(credentials::looked_up(&origin.name, None, &origin.region)?),
        };
        let via = HeaderValue::try_from(from.to_string())?;
        let profile = Profile::new(match dialect {
            Dialect::S3(_) => Provider::of_url(&origin.url),
            Dialect::Azure(_) => Provider::Azure,
        });
        Ok(Self {
            origin,
            via,
            dialect,
            profile,
            transport,
            slots: Arc::new(Semaphore::new(REQUESTS_MAX)),
        })
    }

    pub fn origin(&self) -> &OriginBucket {
        &self.origin
    }

    /// What is known about the store so far.
    pub fn capabilities(&self) -> Capabilities {
        self.profile.capabilities()
    }

    /// An object as `x-amz-copy-source` names it, and after a slash as a path does.
    pub fn place_of(&self, key: &str) -> String {
        match key {
            "" => self.origin.name.clone(),
            _ => format!("{}/{}", self.origin.name, utf8_percent_encode(key, ESCAPED_IN_PATH)),
        }
    }

    /// Returns a success, or 304.
    pub async fn send(
        &self,
        request: OriginRequest<'_>,
    ) -> Result<Response<AnswerBody>, OriginError> {
        let is_head = request.method == Method::HEAD;
        let answer = self.exchange_stored(request).await?;
        if answer.status().is_success() || answer.status() == StatusCode::NOT_MODIFIED {
            return Ok(answer);
        }
        let is_vague = [StatusCode::BAD_REQUEST, StatusCode::FORBIDDEN].contains(&answer.status());
        let error = refusal::of(answer).await;
        // The answer to a HEAD does not say whether the key is at fault.
        if is_head && is_vague {
            let query = vec![("list-type", "2"), ("max-keys", "1")];
            let list = self.exchange(OriginRequest { query, ..OriginRequest::default() }).await?;
            if !list.status().is_success()
                && let unfit @ OriginError::Unfit { .. } = refusal::of(list).await
            {
                return Err(unfit);
            }
        }
        Err(error)
    }

    /// Reads a document of the bucket, or of one of its objects.
    pub async fn read(&self, key: &str, query: &[(&str, &str)]) -> Result<Bytes, OriginError> {
        let request = OriginRequest { key, query: query.to_vec(), ..OriginRequest::default() };
        whole(self.send(request).await?.into_body()).await
    }

    /// Reads an object that may be larger than a document.
    pub async fn read_within(&self, key: &str, bytes_max: usize) -> Result<Bytes, OriginError> {
        let request = OriginRequest { key, ..OriginRequest::default() };
        whole_within(self.send(request).await?.into_body(), bytes_max).await
    }

    async fn exchange(
        &self,
        request: OriginRequest<'_>,
    ) -> Result<Response<AnswerBody>, OriginError> {
        let credentials = match &self.dialect {
            Dialect::S3(credentials) => credentials,
            // Boxed, so that requests to S3 do not carry its size.
            Dialect::Azure(credentials) => {
                return Box::pin(Container { client: self, credentials }.answer(request)).await;
            }
        };
        let key = credentials.get_credential().await.map_err(|error| refusal::keyless(&error))?;
        let progress = Arc::new(Mutex::new(Instant::now()));
        let signed = self.signed(request, &key, Arc::clone(&progress));
        self.transmit(
            signed.map_err(|error| OriginError::Unsendable(error.to_string()))?,
            Some(progress),
        )
        .await
    }

    /// `progress` is when the request's body has last given bytes.
    async fn transmit(
        &self,
        signed: Request<RequestBody>,
        progress: Option<Arc<Mutex<Instant>>>,
    ) -> Result<Response<AnswerBody>, OriginError> {
        let slot = Arc::clone(&self.slots).try_acquire_owned().map_err(|_| {
            OriginError::Unreachable(format!("{REQUESTS_MAX} requests to it are already pending"))
        })?;
        let silence_max =
            if signed.method().is_safe() { READ_SILENCE_MAX } else { WRITE_SILENCE_MAX };
        let progress = progress.unwrap_or_else(|| Arc::new(Mutex::new(Instant::now())));
        let mut answer = self.transport.carry(signed);
        let answer = loop {
            let seen = *progress.lock();
            match timeout_at(seen + silence_max, &mut answer).await {
                Ok(answer) => break answer?,
                Err(_) if *progress.lock() == seen => return Err(refusal::silent(silence_max)),
                Err(_) => {}
            }
        };
        Ok(answer.map(|body| chunks(body, silence_max, slot)))
    }

    fn signed(
        &self,
        OriginRequest { method, key, query, mut headers, payload }: OriginRequest<'_>,
        credential: &AwsCredential,
        progress: Arc<Mutex<Instant>>,
    ) -> Result<Request<RequestBody>, Source> {
        let mut url = format!("{}/{}", self.origin.url, self.place_of(key));
        for (number, (name, value)) in query.into_iter().enumerate() {
            url.extend([if number == 0 { "?" } else { "&" }, name, "="]);
            url.extend(utf8_percent_encode(value, ESCAPED));
        }
        headers.append(VIA, self.via.clone());
        if self.origin.requester_pays {
            headers.insert("x-amz-request-payer", HeaderValue::from_static("requester"));
        }
        let AwsCredential { key_id, secret_key, token } = credential;
        let identity = Credentials::from_keys(key_id, secret_key, token.clone()).into();
        let params = SigningParams::builder().identity(&identity).region(&self.origin.region);
        let params =
            params.name("s3").time(SystemTime::now()).settings(sigv4::settings()).build()?;
        let covered = headers.iter().filter(|(name, _)| sigv4::covers(name.as_str()));
        let covered =
            covered.map(|(name, value)| Ok((name.as_str(), str::from_utf8(value.as_bytes())?)));
        let covered = covered.collect::<Result<Vec<_>, Source>>()?.into_iter();
        let signable = SignableRequest::new(method.as_str(), &url, covered, payload.signable())?;
        let signature = sign(signable, &params.into())?.into_parts().0;
        let mut request =
            Request::builder().method(method).uri(url).body(payload.body(progress))?;
        *request.headers_mut() = headers;
        signature.apply_to_request_http1x(&mut request);
        Ok(request)
    }
}

impl fmt::Debug for OriginClient {
    /// The library's credentials may show their secret.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "OriginClient({}/{})", self.origin.url, self.origin.name)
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

    fn body(self, progress: Arc<Mutex<Instant>>) -> RequestBody {
        match self {
            Self::Empty => Full::default().boxed_unsync(),
            Self::Document(bytes) => Full::new(bytes).boxed_unsync(),
            Self::Plain(chunks) | Self::Trailed(chunks) => {
                let watched = chunks.inspect(move |_| *progress.lock() = Instant::now());
                StreamBody::new(watched.map(|chunk| Ok(Frame::data(chunk)))).boxed_unsync()
            }
        }
    }
}

/// The request keeps its slot until its answer was read.
fn chunks(body: AnswerBody, silence_max: Duration, slot: OwnedSemaphorePermit) -> AnswerBody {
    Box::pin(stream::try_unfold((body, slot), move |(mut body, slot)| async move {
        let chunk = timeout(silence_max, body.try_next()).await;
        let chunk = chunk.map_err(|_| refusal::silent(silence_max))??;
        Ok(chunk.map(|chunk| (chunk, (body, slot))))
    }))
}

/// The rest of an answer that is a document.
pub async fn whole(body: AnswerBody) -> Result<Bytes, OriginError> {
    whole_within(body, DOCUMENT_BYTES_MAX).await
}

async fn whole_within(mut body: AnswerBody, bytes_max: usize) -> Result<Bytes, OriginError> {
    let mut document = BytesMut::new();
    while let Some(chunk) = body.try_next().await? {
        document.extend_from_slice(&chunk);
        if document.len() > bytes_max {
            return Err(OriginError::Unreachable("its answer is too long".to_owned()));
        }
    }
    Ok(document.freeze())
}
