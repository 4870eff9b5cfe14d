//! The AWS SDK for Rust, pointed at one endpoint.

use aws_credential_types::Credentials;
use aws_sdk_s3::Client;
use aws_sdk_s3::config::retry::RetryConfig;
use aws_sdk_s3::config::{BehaviorVersion, Region, SharedHttpClient};
use aws_smithy_http_client::tls::rustls_provider::CryptoMode;
use aws_smithy_http_client::tls::{Provider, TlsContext, TrustStore};

/// The region in which all clients and tests sign.
pub const REGION: &str = "us-east-1";

#[derive(Debug, Clone)]
pub struct Endpoint {
    pub url: String,
    pub access_key: String,
    pub secret_key: String,
    /// For `https`, the certificate authority of the server as PEM.
    pub ca_pem: Option<Vec<u8>>,
}

impl Endpoint {
    pub fn without_tls(url: &str, access_key: &str, secret_key: &str) -> Self {
        let [url, access_key, secret_key] = [url, access_key, secret_key].map(str::to_owned);
        Self { url, access_key, secret_key, ca_pem: None }
    }
}

/// Creates a client with path-style addresses and without retries, which would hide failures.
pub fn connect(endpoint: &Endpoint) -> Client {
    let credentials = Credentials::new(
        endpoint.access_key.as_str(),
        endpoint.secret_key.as_str(),
        None,
        None,
        "vaultaire-tests",
    );
    let config = aws_sdk_s3::Config::builder()
        .behavior_version(BehaviorVersion::latest())
        .region(Region::new(REGION))
        .endpoint_url(endpoint.url.as_str())
        .credentials_provider(credentials)
        .http_client(http_client(endpoint))
        .force_path_style(true)
        .retry_config(RetryConfig::disabled())
        .build();
    Client::from_conf(config)
}

/// The same client with the SDK's standard retries, for requests that meet a deliberate fault.
pub fn with_retries(client: &Client) -> Client {
    Client::from_conf(client.config().to_builder().retry_config(RetryConfig::standard()).build())
}

fn http_client(endpoint: &Endpoint) -> SharedHttpClient {
    let builder = aws_smithy_http_client::Builder::new();
    let Some(ca_pem) = &endpoint.ca_pem else { return builder.build_http() };
    let trust = TrustStore::empty().with_pem_certificate(ca_pem.clone());
    let context = TlsContext::builder()
        .with_trust_store(trust)
        .build()
        .expect("a context with one trusted certificate is valid");
    builder.tls_provider(Provider::Rustls(CryptoMode::Ring)).tls_context(context).build_https()
}
