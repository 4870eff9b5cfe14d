//! Sends JSON requests to the external services that an operator has configured for access control and encryption:
//! identity providers and key managers.

pub mod options;
pub mod request;

use std::time::Duration;

use http::StatusCode;
use reqwest::Url;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::timeout;
use vaultaire_cluster::error::Error;
use vaultaire_storage::failure;
use vaultaire_storage::outbound::client::collect;
use vaultaire_storage::outbound::endpoint;
use vaultaire_storage::outbound::redaction::redact_url;

use self::request::Request;

/// The timeout is short, because an S3 client is waiting for the answer.
const ANSWER_MAX: Duration = Duration::from_secs(5);

const ANSWER_BYTES_MAX: usize = 1024 * 1024;
const REASON_CHARS_MAX: usize = 400;
const URL_BYTES_MAX: usize = 2048;

/// The reason why a service returned no usable response.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Failure {
    /// With the service's own reason, if it gave one.
    #[error("it answered {0}{reason}", reason = parenthesized(.1))]
    Status(StatusCode, String),
    /// The service answered, but not as its protocol requires.
    #[error("{0}")]
    Invalid(String),
    #[error("{0}")]
    Other(String),
}

impl Failure {
    /// Whether the same request may succeed later.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Status(StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS, _)
            | Self::Other(_) => true,
            Self::Status(status, _) => status.is_server_error(),
            Self::Invalid(_) => false,
        }
    }
}

fn parenthesized(reason: &str) -> String {
    if reason.is_empty() { String::new() } else { format!(" ({reason})") }
}

impl From<failure::Failure> for Failure {
    fn from(failure: failure::Failure) -> Self {
        match failure {
            failure::Failure::TooLong => Self::Invalid(failure.to_string()),
            _ => Self::Other(failure.to_string()),
        }
    }
}

pub fn with_causes(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(error.source(), |cause| cause.source());
    causes.fold(error.to_string(), |told, cause| format!("{told}: {cause}"))
}

/// Refuses an address that paths cannot be added to, or with plain HTTP that is not allowed.
pub fn check_url(text: &str, example: &str, allow_http: bool) -> Result<(), Error> {
    let is_bare = |url: &Url| {
        ["http", "https"].contains(&url.scheme())
            && (url.query(), url.fragment(), url.username(), url.password())
                == (None, None, "", None)
    };
    let url = Url::parse(text).ok().filter(|url| is_bare(url) && text.len() <= URL_BYTES_MAX);
    let url = url.ok_or_else(|| {
        Error::Usage(format!(
            "{:?} is not an address such as {example}, without credentials or a query",
            redact_url(text)
        ))
    })?;
    check_scheme(&url, allow_http)
}

/// Refuses plain HTTP to another machine, unless it is allowed.
pub fn check_scheme(url: &Url, allow_http: bool) -> Result<(), Error> {
    let origin = url.origin().ascii_serialization();
    let uri =
        origin.parse().map_err(|_| Error::Usage(format!("{origin} is not a valid address")))?;
    endpoint::check_scheme(&uri, allow_http).map_err(Error::Usage)
}

/// Sends a request, follows redirects, and parses the answer.
pub async fn json<T: DeserializeOwned>(request: Request) -> Result<T, Failure> {
    let exchange = async {
        let (head, body) = request.send_following_redirects().await?.into_parts();
        let body = collect(body, ANSWER_BYTES_MAX).await;
        if !head.status.is_success() {
            return Err(Failure::Status(head.status, reason(&body.unwrap_or_default())));
        }
        Ok(body?)
    };
    let body = within(ANSWER_MAX, exchange).await?;

    // The parser's message could quote a key.
    serde_json::from_slice(&body)
        .map_err(|_| Failure::Invalid("its answer is not the JSON that was expected".to_owned()))
}

/// Limits the total time of an exchange.
pub async fn within<T>(
    time: Duration,
    exchange: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let late = |_| Failure::Other(format!("it timed out after {} s", time.as_secs()));
    timeout(time, exchange).await.map_err(late)?
}

/// The error fields of Vault, OAuth and Kubernetes. The rest of a body could echo the request.
fn reason(body: &[u8]) -> String {
    let body: Value = serde_json::from_slice(body).unwrap_or_default();
    let fields = ["error", "error_description", "message"].map(|name| &body[name]);
    let listed = body["errors"].as_array().into_iter().flatten();
    let texts: Vec<&str> = listed.chain(fields).filter_map(Value::as_str).collect();
    one_line(&texts.join(": "))
}

/// Makes text from outside safe for logs and terminals, and bounds its length.
pub fn one_line(text: &str) -> String {
    let words = text.split(|letter: char| letter.is_whitespace() || letter.is_control());
    let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
    words.join(" ").chars().take(REASON_CHARS_MAX).collect()
}
