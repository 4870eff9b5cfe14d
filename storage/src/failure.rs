//! Classifies the failure of an outbound HTTP request: whether a retry can succeed, and whether the server
//! may have executed this attempt. The caller decides what that means for a blob, an object or a replica.
//! No message contains a URL, which may be signed or contain a token.

use std::error::Error;
use std::io;
use std::time::Duration;

use http::StatusCode;

use crate::tls_errors;

/// The most bytes of an error document that are searched for an element.
const SEARCHED_BYTES_MAX: usize = 64 * 1024;

/// Why there is no complete response.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Failure {
    /// Nothing was sent, and an operator must change a setting or a certificate.
    #[error("{0}")]
    Misconfigured(String),
    /// Nothing was sent.
    #[error("{0}")]
    NotConnected(String),
    #[error("it transferred no data for {} s", .0.as_secs())]
    TimedOut(Duration),
    #[error("{0}")]
    Interrupted(String),
    #[error("its answer is too long")]
    TooLong,
}

/// What a result means for another attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// A success, or an error that another attempt would meet again.
    Final,
    /// A transient error, and the server did not execute the request.
    NotExecuted,
    /// A transient error, and the server may have executed the request.
    MaybeExecuted,
}

impl Failure {
    pub(super) fn of_request(error: &hyper_util::client::legacy::Error) -> Self {
        if !error.is_connect() {
            return Self::Interrupted(describe(error));
        }
        match tls_advice(error) {
            Some(advice) => Self::Misconfigured(advice),
            None => Self::NotConnected(describe(error)),
        }
    }

    /// The failure that a library has wrapped in its own errors.
    pub fn among_causes<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a Self> {
        causes(error).find_map(|cause| cause.downcast_ref())
    }

    pub fn verdict(&self) -> Verdict {
        match self {
            Self::Misconfigured(_) | Self::TooLong => Verdict::Final,
            Self::NotConnected(_) => Verdict::NotExecuted,
            Self::TimedOut(_) | Self::Interrupted(_) => Verdict::MaybeExecuted,
        }
    }
}

impl Verdict {
    /// `code` is S3's error code, if the response has one.
    pub fn of_response(status: StatusCode, code: Option<&str>) -> Self {
        match (status.as_u16(), code) {
            // `RequestTimeout` says that the body did not arrive.
            (429, _) | (503, Some("SlowDown")) | (400, Some("RequestTimeout")) => Self::NotExecuted,
            // Not implemented, wrong HTTP version, out of space, and a loop.
            (501 | 505 | 507 | 508, _) => Self::Final,
            // A load balancer may send any of these after it has passed the request on.
            (408 | 500..=599, _) => Self::MaybeExecuted,
            _ => Self::Final,
        }
    }
}

/// The problem and the next step, if a TLS handshake caused this error and a setting can correct it.
pub fn tls_advice(error: &(dyn Error + 'static)) -> Option<String> {
    causes(error).find_map(|cause| cause.downcast_ref()).and_then(tls_errors::explain)
}

/// The innermost cause, which is the most specific: a refused connection, an unknown host.
pub fn describe(error: &(dyn Error + 'static)) -> String {
    causes(error).last().unwrap_or(error).to_string()
}

/// The text of an element. S3's error documents are flat.
pub(crate) fn element(document: &[u8], name: &str) -> Option<String> {
    let text = str::from_utf8(document.get(..SEARCHED_BYTES_MAX).unwrap_or(document)).ok()?;
    let (_before, rest) = text.split_once(&format!("<{name}>"))?;
    let (content, _after) = rest.split_once(&format!("</{name}>"))?;
    Some(content.trim().to_owned())
}

fn causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |error| cause_of(*error))
}

/// `io::Error::source` skips the error that it wraps.
fn cause_of<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a (dyn Error + 'static)> {
    match error.downcast_ref().and_then(io::Error::get_ref) {
        Some(wrapped) => Some(wrapped),
        None => error.source(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_are_found_in_error_documents() {
        let document =
            b"<?xml version=\"1.0\"?><Error><Code>NoSuchBucket</Code><Message>x</Message></Error>";
        assert_eq!(element(document, "Code").as_deref(), Some("NoSuchBucket"));
        assert_eq!(element(document, "Message").as_deref(), Some("x"));
        assert_eq!(element(b"", "Code"), None);
        assert_eq!(element(b"<Code>unfinished", "Code"), None);
        assert_eq!(element(&[0xff; 10], "Code"), None);
    }
}
