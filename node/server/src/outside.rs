//! Asks services outside the cluster that an operator has named, and that decide who reads what.

use std::net::IpAddr;
use std::time::Duration;

use reqwest::{Certificate, Client, RequestBuilder, StatusCode, Url};
use serde::de::DeserializeOwned;
use vaultaire_cluster::error::Error;

/// A client of S3 waits for the answer.
const ANSWER_MAX: Duration = Duration::from_secs(5);

const ANSWER_BYTES_MAX: usize = 1024 * 1024;
const URL_BYTES_MAX: usize = 2048;
const AUTHORITY_BYTES_MAX: usize = 32 * 1024;

/// Why a service gave no answer that is of use.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Failure {
    #[error("it answered {0}")]
    Status(StatusCode),
    #[error("{0}")]
    Other(String),
}

impl From<reqwest::Error> for Failure {
    fn from(error: reqwest::Error) -> Self {
        Self::Other(told(error))
    }
}

/// An error with its causes. Its address is left out, which may hold a secret.
pub fn told(error: reqwest::Error) -> String {
    with_causes(&error.without_url())
}

pub fn with_causes(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(error.source(), |cause| cause.source());
    causes.fold(error.to_string(), |told, cause| format!("{told}: {cause}"))
}

/// Whether nobody on the way can read or change what is sent there.
pub fn is_private(url: &Url) -> bool {
    url.scheme() == "https" || url.scheme() == "http" && is_loopback(url)
}

pub fn is_loopback(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

/// Refuses an address that paths cannot be added to, or that is not private.
pub fn check_url(text: &str, example: &str) -> Result<(), Error> {
    let is_bare = |url: &Url| (url.query(), url.fragment(), url.username()) == (None, None, "");
    let is_fit = Url::parse(text).is_ok_and(|url| is_bare(&url) && is_private(&url));
    match is_fit && text.len() <= URL_BYTES_MAX {
        true => Ok(()),
        false => Err(Error::Usage(format!(
            "{text:?} is not an address such as {example}; only one on this machine may begin with http://"
        ))),
    }
}

pub fn check_authority(pem: &str) -> Result<(), Error> {
    match pem.len() <= AUTHORITY_BYTES_MAX && (pem.is_empty() || pem.contains("BEGIN CERTIFICATE")) {
        true => Ok(()),
        false => Err(Error::Usage(
            "the authority must be a few certificates as PEM, each after -----BEGIN CERTIFICATE-----".to_owned(),
        )),
    }
}

/// A client for one address. With an authority it trusts no other.
pub fn client(url: &str, authority: &str) -> Result<Client, Failure> {
    let url = Url::parse(url).ok().filter(is_private);
    let url =
        url.ok_or_else(|| Failure::Other("its address does not begin with https://".to_owned()))?;
    let builder = Client::builder()
        .user_agent(concat!("vaultaire/", env!("CARGO_PKG_VERSION")))
        .timeout(ANSWER_MAX)
        .redirect(reqwest::redirect::Policy::none());
    let builder = match (url.scheme(), authority) {
        ("http", _) => builder.no_proxy().tls_certs_only([]),
        (_, "") => builder,
        (_, pem) => builder.tls_certs_only(Certificate::from_pem_bundle(pem.as_bytes())?),
    };
    Ok(builder.build()?)
}

pub async fn json<T: DeserializeOwned>(request: RequestBuilder) -> Result<T, Failure> {
    let mut answer = request.send().await?;
    if !answer.status().is_success() {
        return Err(Failure::Status(answer.status()));
    }
    let mut body = Vec::new();
    while let Some(chunk) = answer.chunk().await? {
        body.extend_from_slice(&chunk);
        if body.len() > ANSWER_BYTES_MAX {
            return Err(Failure::Other("its answer is too long".to_owned()));
        }
    }
    // The parser's message could quote a key.
    serde_json::from_slice(&body)
        .map_err(|_| Failure::Other("its answer is not the JSON that was expected".to_owned()))
}
