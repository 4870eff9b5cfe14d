//! The clients of one store: how long they repeat requests, and how requests are signed that the
//! library does not know. The files of the providers say how clients are configured.

use std::fmt::{self, Debug};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::AUTHORIZATION;
use http::{HeaderMap, HeaderValue, Method};
use object_store::aws::{AwsAuthorizer, AwsCredentialProvider};
use object_store::azure::{AzureAuthorizer, AzureCredentialProvider};
use object_store::client::{HttpClient, HttpRequest, HttpRequestBody};
use object_store::gcp::GcpCredentialProvider;
use object_store::list::PaginatedListStore;
use object_store::multipart::MultipartStore;
use object_store::path::Path;
use object_store::{BackoffConfig, ObjectStore, ObjectStoreExt, RetryConfig};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::transport;
use crate::error::Error;

/// How often, and for how long, requests are retried that can be repeated.
const RETRIES_MAX: usize = 3;
const RETRIES_FOR_MAX: Duration = Duration::from_secs(30);

/// The same for bodies, of which a slow line may take minutes for one.
const UPLOAD_RETRIES_FOR_MAX: Duration = Duration::from_secs(900);

/// What is escaped in a signed query, and in a signed path.
pub const ENCODED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
pub const ENCODED_PATH: &AsciiSet = &ENCODED.remove(b'/');

/// What the library's clients of all providers can do.
pub trait Client: ObjectStore + PaginatedListStore + MultipartStore {}

impl<C: ObjectStore + PaginatedListStore + MultipartStore> Client for C {}

/// All clients of one store, over one pool of connections.
pub struct Clients {
    /// For requests that can be repeated.
    pub store: Arc<dyn Client>,
    /// For bodies that can be repeated.
    pub uploads: Arc<dyn Client>,
    /// For conditional writes: a retry would meet its own success and report a conflict.
    pub unrepeated: Arc<dyn Client>,
    /// For requests that the library does not support.
    pub raw: RawClient,
}

impl Debug for Clients {
    /// Shows nothing, since the library shows the keys of Azure and Google.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Clients").finish_non_exhaustive()
    }
}

impl Clients {
    /// `build` configures a client, and `raw` takes from it what signs other requests.
    pub fn new<C: Client>(
        name: &str,
        build: impl Fn(RetryConfig) -> object_store::Result<C>,
        raw: impl FnOnce(&C) -> RawClient,
    ) -> Result<Self, Error> {
        let build = |max_retries, retry_timeout| {
            let backoff = BackoffConfig::default();
            build(RetryConfig { backoff, max_retries, retry_timeout })
                .map_err(|error| Error::Config { name: name.to_owned(), reason: error.to_string() })
        };
        let store = build(RETRIES_MAX, RETRIES_FOR_MAX)?;
        Ok(Self {
            raw: raw(&store),
            store: Arc::new(store),
            uploads: Arc::new(build(RETRIES_MAX, UPLOAD_RETRIES_FOR_MAX)?),
            unrepeated: Arc::new(build(0, Duration::ZERO)?),
        })
    }

    pub async fn delete(&self, path: &Path) -> object_store::Result<()> {
        match self.raw.signer {
            // The library deletes there in batches, whose answers hide what became of each blob.
            Signer::Azure { .. } => {
                self.raw.request(Method::DELETE, path.as_ref(), &[]).await.map(drop)
            }
            Signer::Amazon { .. } | Signer::Google(_) => self.store.delete(path).await,
        }
    }
}

/// Connections to a store, and to the places that give credentials for it.
#[derive(Clone, Debug)]
pub struct Http {
    pub store: HttpClient,
    /// Machines get credentials over plain HTTP, from an address of their own.
    pub credentials: HttpClient,
}

impl Http {
    pub fn connect(name: &str, allow_http: bool) -> Result<Self, Error> {
        let client = |allow_http| {
            transport::client(allow_http)
                .map_err(|error| Error::Config { name: name.to_owned(), reason: error.to_string() })
        };
        Ok(Self { store: client(allow_http)?, credentials: client(true)? })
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
    Amazon { region: String, credentials: AwsCredentialProvider },
    Azure { account: String, credentials: AzureCredentialProvider },
    Google(GcpCredentialProvider),
}

impl Signer {
    async fn sign(&self, request: &mut HttpRequest) -> object_store::Result<()> {
        match self {
            Self::Amazon { region, credentials } => {
                let credential = credentials.get_credential().await?;
                AwsAuthorizer::new(&credential, "s3", region).try_authorize(request, None)
            }
            Self::Azure { account, credentials } => {
                let credential = credentials.get_credential().await?;
                AzureAuthorizer::new(&credential, account).try_authorize(request)
            }
            Self::Google(credentials) => {
                let credential = credentials.get_credential().await?;
                let token = HeaderValue::from_str(&format!("Bearer {}", credential.bearer));
                request.headers_mut().insert(AUTHORIZATION, token.map_err(generic)?);
                Ok(())
            }
        }
    }
}

impl RawClient {
    /// Whether the store has the configuration of S3, such as versions and lifecycle rules.
    pub fn speaks_s3(&self) -> bool {
        matches!(self.signer, Signer::Amazon { .. })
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
            url += &format!("/{}", utf8_percent_encode(key, ENCODED_PATH));
        }
        for (number, (name, value)) in query.iter().enumerate() {
            let separator = if number == 0 { '?' } else { '&' };
            url += &format!("{separator}{name}={}", utf8_percent_encode(value, ENCODED));
        }
        let mut request: HttpRequest = http::Request::builder()
            .method(method)
            .uri(url)
            .body(HttpRequestBody::from(body))
            .map_err(generic)?;
        *request.headers_mut() = headers;
        self.signer.sign(&mut request).await?;
        let (head, body) = self.http.execute(request).await.map_err(generic)?.into_parts();
        if !head.status.is_success() {
            return Err(generic(format!("status {}", head.status)));
        }
        Ok(http::Response::from_parts(head, body.bytes().await.map_err(generic)?))
    }
}

/// A request that the library does not know.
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

pub fn generic(error: impl Into<crate::error::Source>) -> object_store::Error {
    object_store::Error::Generic { store: "the store", source: error.into() }
}
