//! Connections to an origin, and the certificates that are trusted for it.

use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, TryStreamExt};
use http::{Request, Response};
use http_body_util::BodyExt;
use http_body_util::combinators::UnsyncBoxBody;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::{HttpConnector, capture_connection};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};
use rustls_platform_verifier::ConfigVerifierExt;
use vaultaire_proto::row::origin::OriginBucket;

use super::AnswerBody;
use super::refusal::{self, OriginError};
use crate::error::Source;

const CONNECT_MAX: Duration = Duration::from_secs(5);
/// Shorter than servers and load balancers keep an idle connection.
const KEPT_MAX: Duration = Duration::from_secs(15);

pub type RequestBody = UnsyncBoxBody<Bytes, Infallible>;
type HttpClient = Client<HttpsConnector<HttpConnector>, RequestBody>;

/// Carries a signed request to a store. Simulations have one of their own.
pub trait Transport: Send + Sync + std::fmt::Debug {
    fn carry(
        &self,
        request: Request<RequestBody>,
    ) -> BoxFuture<'static, Result<Response<AnswerBody>, OriginError>>;
}

impl Transport for HttpClient {
    fn carry(
        &self,
        mut request: Request<RequestBody>,
    ) -> BoxFuture<'static, Result<Response<AnswerBody>, OriginError>> {
        let connection = (!request.method().is_safe()).then(|| capture_connection(&mut request));
        Box::pin(self.request(request).map(|answer| {
            let answer = answer.map_err(|error| refusal::unreachable(&error))?;
            // MinIO hangs up without a word after a write whose body it has not read.
            if let Some(connection) = connection.filter(|_| !answer.status().is_success()) {
                connection.connection_metadata().iter().for_each(|used| used.poison());
            }
            Ok(answer.map(|body| {
                StreamExt::boxed(TryStreamExt::map_err(body.into_data_stream(), |error| {
                    refusal::unreachable(&error)
                }))
            }))
        }))
    }
}

pub(super) fn client(origin: &OriginBucket) -> Result<HttpClient, Source> {
    let mut plain = HttpConnector::new();
    plain.enforce_http(false);
    plain.set_nodelay(true);
    plain.set_connect_timeout(Some(CONNECT_MAX));
    let connector = HttpsConnectorBuilder::new().with_tls_config(tls(origin)?).https_or_http();
    let mut builder = Client::builder(TokioExecutor::new());
    builder.pool_timer(TokioTimer::new()).pool_idle_timeout(KEPT_MAX);
    Ok(builder.build(connector.enable_http1().wrap_connector(plain)))
}

/// A machine without certificates can still reach a store over plain HTTP.
fn tls(origin: &OriginBucket) -> Result<ClientConfig, Source> {
    if origin.url.starts_with("https:") && origin.authority.is_empty() {
        return Ok(ClientConfig::with_platform_verifier()?);
    }
    let mut trusted = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(origin.authority.as_bytes()) {
        trusted.add(certificate?)?;
    }
    Ok(ClientConfig::builder().with_root_certificates(trusted).with_no_client_auth())
}
