//! Connections to an origin, and the certificates that are trusted for it.

use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::combinators::UnsyncBoxBody;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};
use rustls_platform_verifier::ConfigVerifierExt;
use vaultaire_proto::row::origin::OriginBucket;

use crate::error::Source;

const CONNECT_MAX: Duration = Duration::from_secs(5);
/// Shorter than servers and load balancers keep an idle connection.
const KEPT_MAX: Duration = Duration::from_secs(15);

pub type RequestBody = UnsyncBoxBody<Bytes, Infallible>;
pub type HttpClient = Client<HttpsConnector<HttpConnector>, RequestBody>;

pub fn client(origin: &OriginBucket) -> Result<HttpClient, Source> {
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
