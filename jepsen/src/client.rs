//! Makes clients of the S3 SDK. What they call is in `s3`.

use std::time::Duration;

use aws_credential_types::Credentials;
use aws_sdk_s3::config::retry::RetryConfig;
use aws_sdk_s3::config::timeout::TimeoutConfig;
use aws_sdk_s3::config::{BehaviorVersion, Region, ResponseChecksumValidation};
use aws_smithy_http_client::tls;
use aws_smithy_runtime_api::client::http::SharedHttpClient;

use crate::process::Ready;

/// Long enough for the slowest valid answer, short enough that hung requests are noticed.
const ATTEMPT_MAX: Duration = Duration::from_secs(10);
const OPERATION_MAX: Duration = Duration::from_secs(30);

/// Attempts of a client outside the history: enough to outlast a restart. Each may take effect.
pub const ATTEMPTS: u32 = 6;
const BACKOFF_FIRST: Duration = Duration::from_millis(50);

/// A connection pool that all clients share.
pub fn connections() -> SharedHttpClient {
    aws_smithy_http_client::Builder::new()
        .tls_provider(tls::Provider::Rustls(tls::rustls_provider::CryptoMode::Ring))
        .build_https()
}

/// A client that sends each request up to `attempts` times by itself.
pub fn connect(ready: &Ready, attempts: u32, connections: SharedHttpClient) -> aws_sdk_s3::Client {
    let key = Credentials::from_keys(&ready.access_key, &ready.secret_key, None);
    connect_as(&ready.s3_url, key, attempts, connections)
}

/// The same with another key than the administrator's.
pub fn connect_as(
    url: &str,
    key: Credentials,
    attempts: u32,
    connections: SharedHttpClient,
) -> aws_sdk_s3::Client {
    let retry = RetryConfig::standard().with_max_attempts(attempts);
    let timeout = TimeoutConfig::builder()
        .operation_attempt_timeout(ATTEMPT_MAX)
        .operation_timeout(OPERATION_MAX)
        .build();
    let config = aws_sdk_s3::Config::builder()
        .behavior_version(BehaviorVersion::latest())
        .region(Region::new("us-east-1"))
        .endpoint_url(url)
        .force_path_style(true)
        .credentials_provider(key)
        .http_client(connections)
        .retry_config(retry.with_initial_backoff(BACKOFF_FIRST))
        .timeout_config(timeout)
        // The checker compares the bytes itself, and needs to see wrong ones.
        .response_checksum_validation(ResponseChecksumValidation::WhenRequired)
        .build();
    aws_sdk_s3::Client::from_conf(config)
}

/// An entity tag without its quotes.
pub fn bare(etag: &str) -> String {
    etag.trim_matches('"').to_owned()
}
