//! Reads raw data from AWS credential sources, with limits on size, time and attempts. The callers
//! interpret it.

use std::io;
use std::path::Path;
use std::time::Duration;

use http::{HeaderValue, StatusCode};
use reqwest::{ClientBuilder, RequestBuilder};
use tokio::io::{AsyncRead, AsyncReadExt};

use super::told;
use crate::backoff::Backoff;

/// The most that a service or a program may answer. Credentials have a few kilobytes.
pub const ANSWER_BYTES_MAX: usize = 256 * 1024;

/// The largest file. Tools write a profile for each role in each of thousands of accounts.
const FILE_BYTES_MAX: usize = 16 * 1024 * 1024;

const CONNECT_MAX: Duration = Duration::from_secs(3);

/// The pauses between attempts.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(2));

/// The timeout and retry policy for a credential service.
pub struct Patience {
    pub attempt_max: Duration,
    pub attempts_max: usize,
    /// Whether the result is transient, so that a retry may succeed.
    pub may_pass: fn(&FetchResult) -> bool,
}

/// An answer, or why there is none.
pub type FetchResult = Result<Answer, String>;

pub struct Answer {
    pub status: StatusCode,
    pub body: String,
}

impl Answer {
    /// Whether the service has failed or is throttling requests.
    pub fn is_transient(&self) -> bool {
        self.status.is_server_error() || self.status == StatusCode::TOO_MANY_REQUESTS
    }

    /// The body of an answer that is no error.
    pub fn success(self) -> Result<String, String> {
        match self.status.is_success() {
            true => Ok(self.body),
            false => Err(format!("status {}", self.status)),
        }
    }
}

/// A proxy or a redirection would take tokens elsewhere, and a proxy would answer with the role of its
/// own machine. The process must have installed its TLS provider.
pub fn client() -> ClientBuilder {
    reqwest::Client::builder()
        .user_agent(concat!("vaultaire/", env!("CARGO_PKG_VERSION")))
        .connect_timeout(CONNECT_MAX)
        .no_proxy()
        .redirect(reqwest::redirect::Policy::none())
        // Lookups are rare, and a connection that was kept for the next would be stale.
        .pool_max_idle_per_host(0)
}

pub async fn send(request: RequestBuilder, patience: &Patience) -> FetchResult {
    let request = request.timeout(patience.attempt_max);
    for pause in BACKOFF.delays().take(patience.attempts_max.saturating_sub(1)) {
        // Only a malformed request has no copy, and the last attempt says what is wrong with it.
        let Some(copy) = request.try_clone() else { break };
        let outcome = attempt(copy).await;
        if !(patience.may_pass)(&outcome) {
            return outcome;
        }
        tokio::time::sleep(pause).await;
    }
    attempt(request).await
}

async fn attempt(request: RequestBuilder) -> FetchResult {
    // The URL of a container's credentials is itself a secret.
    let failed = |error: reqwest::Error| told(&error.without_url());
    let mut response = request.send().await.map_err(failed)?;
    let mut body = Vec::new();
    while let Some(piece) = response.chunk().await.map_err(failed)? {
        if body.len() + piece.len() > ANSWER_BYTES_MAX {
            return Err(too_large(ANSWER_BYTES_MAX));
        }
        body.extend_from_slice(&piece);
    }
    Ok(Answer { status: response.status(), body: String::from_utf8_lossy(&body).into_owned() })
}

/// The value of a header that logs do not show, if a header can hold it.
pub fn secret_header(text: &str) -> Result<HeaderValue, String> {
    let mut value =
        HeaderValue::from_str(text).map_err(|_| "the token has a control character".to_owned())?;
    value.set_sensitive(true);
    Ok(value)
}

pub async fn file(path: impl AsRef<Path>) -> io::Result<String> {
    text(tokio::fs::File::open(path).await?, FILE_BYTES_MAX).await
}

pub async fn text(reader: impl AsyncRead + Unpin, bytes_max: usize) -> io::Result<String> {
    let mut bytes = Vec::new();
    if reader.take(bytes_max as u64 + 1).read_to_end(&mut bytes).await? > bytes_max {
        return Err(io::Error::other(too_large(bytes_max)));
    }
    String::from_utf8(bytes).map_err(|_| io::Error::other("it is not UTF-8"))
}

fn too_large(bytes_max: usize) -> String {
    format!("it gives more than {bytes_max} bytes")
}
