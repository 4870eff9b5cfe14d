//! The `object_store` clients of one cloud store, with their retry policies, and a client that signs the
//! requests that this library does not support. `amazon.rs`, `azure.rs` and `google.rs` configure them.

use std::fmt::{self, Debug};
use std::sync::Arc;
use std::time::Duration;

use aws_sigv4::http_request::SignableBody;
use bytes::Bytes;
use http::header::AUTHORIZATION;
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method};
use object_store::azure::{AzureAuthorizer, AzureCredentialProvider};
use object_store::client::{HttpClient, HttpError, HttpErrorKind, HttpRequest};
use object_store::gcp::GcpCredentialProvider;
use object_store::list::PaginatedListStore;
use object_store::multipart::MultipartStore;
use object_store::path::Path;
use object_store::{BackoffConfig, ObjectStore, RetryConfig};
use percent_encoding::utf8_percent_encode;

use super::transport::{Adapter, Peer, normalized};
use crate::config::azure::AzureConfig;
use crate::config::connection::ConnectionKeys;
use crate::config::google::GoogleConfig;
use crate::config::s3::S3Config;
use crate::error::Error;
use crate::failure::{Verdict, element};
use crate::outbound::endpoint::Endpoint;
use crate::outbound::escaping::{ESCAPED_IN_PATH, query_string};
use crate::outbound::observe::generic;
use crate::outbound::retry::{Idempotency, RetryPolicy};
use crate::outbound::traffic::Role;
use crate::{outbound, signer};

/// A slow line may take minutes for one body.
pub const UPLOAD_RETRIES: RetryPolicy =
    RetryPolicy { window: Duration::from_secs(900), ..RetryPolicy::BACKEND };

/// What the library's clients of all providers can do.
pub trait Client: ObjectStore + PaginatedListStore + MultipartStore {}

impl<C: ObjectStore + PaginatedListStore + MultipartStore> Client for C {}

/// All clients of one store, over one pool of connections.
pub struct Clients {
    /// For requests that can be repeated.
    pub store: Arc<dyn Client>,
    /// For bodies that can be repeated.
    pub uploads: Arc<dyn Client>,
    /// For conditional writes, without retries: a retry would find the first attempt's blob and report a conflict.
    pub unrepeated: Arc<dyn Client>,
    /// For requests that the library does not support.
    pub raw: RawClient,
}

impl Debug for Clients {
    /// Prints no fields, because the library's `Debug` output includes Azure and Google keys.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Clients").finish_non_exhaustive()
    }
}

impl Clients {
    /// `build` configures a library client. `raw` derives from it the client for unsupported requests.
    pub fn new<C: Client>(
        name: &str,
        build: impl Fn(RetryConfig) -> object_store::Result<C>,
        raw: impl FnOnce(&C) -> RawClient,
    ) -> Result<Self, Error> {
        let build = |policy| {
            build(retry_config(policy))
                .map_err(|error| Error::Config { name: name.to_owned(), reason: error.to_string() })
        };
        let store = build(RetryPolicy::BACKEND)?;
        Ok(Self {
            raw: raw(&store),
            store: Arc::new(store),
            uploads: Arc::new(build(UPLOAD_RETRIES)?),
            unrepeated: Arc::new(build(RetryPolicy::NEVER)?),
        })
    }

    /// The library does not retry a deletion whose response is lost. At Azure it also deletes in batches,
    /// whose responses hide the result for each blob.
    pub async fn delete(&self, path: &Path) -> object_store::Result<()> {
        self.raw.request(Method::DELETE, path.as_ref(), &[]).await.map(drop)
    }
}

/// HTTP clients for a store and for the services that issue its credentials.
#[derive(Clone, Debug)]
pub struct Http {
    pub store: HttpClient,
    /// For the token services of Azure and Google.
    pub credentials: HttpClient,
    /// For the instance metadata service, which issues credentials over plain HTTP.
    pub machine: HttpClient,
}

impl Http {
    pub fn to_s3(name: &str, config: &S3Config) -> Result<Self, Error> {
        Self::connect(name, &config.endpoint(), config.connection(), config.path_style.into())
    }

    pub fn to_azure(name: &str, config: &AzureConfig) -> Result<Self, Error> {
        Self::connect(name, &config.endpoint(), config.connection(), 1)
    }

    pub fn to_google(name: &str, config: &GoogleConfig) -> Result<Self, Error> {
        Self::connect(name, config.endpoint(), config.connection(), 1)
    }

    /// `bucket_segments` is 1 if paths name the bucket, and 0 if the host name does.
    pub fn connect(
        name: &str,
        url: &str,
        keys: ConnectionKeys<'_>,
        bucket_segments: usize,
    ) -> Result<Self, Error> {
        let wrong = |reason| Error::Config { name: name.to_owned(), reason };
        let (url, endpoint) =
            keys.read_for_store(url).map_err(|(key, why)| wrong(format!("`{key}` {why}")))?;

        let adapter = |endpoint: &Endpoint, peer| {
            let client = outbound::client::HttpClient::new(endpoint, Role::Backend, name);
            let client = client.map_err(|error| wrong(error.to_string()))?;
            Ok::<_, Error>(HttpClient::new(Adapter { client, peer, backend: Arc::from(name) }))
        };
        let url_segments = url.path().split('/').filter(|segment| !segment.is_empty()).count();
        let store = Peer::Store { bucket_depth: url_segments + bucket_segments };

        // The store's certificates do not apply to a token service. A proxy would answer a request for
        // the machine's identity with its own.
        let mut token_service = Endpoint::default();
        token_service.options.proxy = endpoint.options.proxy.clone();
        let mut machine = Endpoint::allowing_http();
        machine.options.proxy = "none".to_owned();

        Ok(Self {
            store: adapter(&endpoint, store)?,
            credentials: adapter(&token_service, Peer::CredentialService)?,
            machine: adapter(&machine, Peer::CredentialService)?,
        })
    }
}

/// The library applies the policy, because it can also resume a download that broke off.
pub fn retry_config(policy: RetryPolicy) -> RetryConfig {
    RetryConfig {
        backoff: BackoffConfig { init_backoff: policy.first_delay, ..BackoffConfig::default() },
        max_retries: policy.retries_max,
        retry_timeout: policy.window,
    }
}

/// What is needed to send a request without the library.
pub struct RawClient {
    pub http: HttpClient,
    pub bucket: String,
    pub bucket_url: String,
    pub signer: Signer,
}

/// Signs requests as a provider wants it.
pub enum Signer {
    Amazon(signer::Signer),
    Azure { account: String, credentials: AzureCredentialProvider },
    Google(GcpCredentialProvider),
}

impl Signer {
    async fn sign(&self, mut head: Parts, body: Bytes) -> object_store::Result<HttpRequest> {
        match self {
            Self::Amazon(signer) => {
                signer.sign(&mut head, SignableBody::Bytes(&body)).await.map_err(generic)?;
            }
            Self::Azure { account, credentials } => {
                let credential = credentials.get_credential().await?;
                let mut request = HttpRequest::from_parts(head, body.into());
                AzureAuthorizer::new(&credential, account).try_authorize(&mut request)?;
                return Ok(request);
            }
            Self::Google(credentials) => {
                let credential = credentials.get_credential().await?;
                let token = HeaderValue::from_str(&format!("Bearer {}", credential.bearer));
                head.headers.insert(AUTHORIZATION, token.map_err(generic)?);
            }
        }
        Ok(HttpRequest::from_parts(head, body.into()))
    }
}

impl RawClient {
    /// Whether the store supports S3's bucket APIs, such as versions and lifecycle rules.
    pub fn speaks_s3(&self) -> bool {
        matches!(self.signer, Signer::Amazon(_))
    }

    /// Sends a signed request without a body, and returns the document that answers it.
    pub async fn request(
        &self,
        method: Method,
        key: &str,
        query: &[(&str, &str)],
    ) -> object_store::Result<Bytes> {
        let request = RawRequest { method, key, query, ..RawRequest::default() };
        self.send(request).await.map(http::Response::into_body)
    }

    /// Sends a signed request, and returns its answer if that is no error.
    pub async fn send(
        &self,
        request: RawRequest<'_>,
    ) -> object_store::Result<http::Response<Bytes>> {
        let RawRequest { method, key, query, headers, body } = request;
        let mut url = self.bucket_url.clone();
        if !key.is_empty() {
            url += &format!("/{}", utf8_percent_encode(key, ESCAPED_IN_PATH));
        }
        url += &query_string(query);

        // Blobs are written once, so a repeated deletion cannot remove anything newer.
        let idempotency = Idempotency::when(method.is_safe() || method == Method::DELETE);
        let request = http::Request::builder().method(method).uri(url).body(()).map_err(generic)?;
        let (mut head, ()) = request.into_parts();
        head.uri = normalized(head.uri);
        head.headers = headers;
        let request = self.signer.sign(head, body).await?;

        let mut retries = RetryPolicy::BACKEND.begin(idempotency);
        let response = loop {
            let result = self.attempt(request.clone()).await;
            if !retries.wait(verdict(&result)).await {
                break result.map_err(generic)?;
            }
        };
        if !response.status().is_success() {
            return Err(generic(format!("status {}", response.status())));
        }
        Ok(response)
    }

    async fn attempt(&self, request: HttpRequest) -> Result<http::Response<Bytes>, HttpError> {
        let (head, body) = self.http.execute(request).await?.into_parts();
        Ok(http::Response::from_parts(head, body.bytes().await?))
    }
}

fn verdict(result: &Result<http::Response<Bytes>, HttpError>) -> Verdict {
    match result {
        Ok(response) if response.status().is_success() => Verdict::Final,
        Ok(response) => {
            Verdict::of_response(response.status(), element(response.body(), "Code").as_deref())
        }
        Err(error) if error.kind() == HttpErrorKind::Connect => Verdict::NotExecuted,
        Err(_) => Verdict::MaybeExecuted,
    }
}

/// A request that the library does not support.
#[derive(Debug, Default)]
pub struct RawRequest<'request> {
    pub method: Method,
    /// Within the bucket. Empty: the bucket itself.
    pub key: &'request str,
    /// Names with their values.
    pub query: &'request [(&'request str, &'request str)],
    pub headers: HeaderMap,
    pub body: Bytes,
}
