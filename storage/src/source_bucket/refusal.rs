//! Classifies the errors of a source bucket, the external bucket behind an adopted bucket. Only a refusal of
//! the specific request concerns the S3 client. The others are outages, or need an operator.

use std::collections::BTreeMap;
use std::fmt;

use http::{HeaderMap, Response, StatusCode};

use super::{AnswerBody, whole};
use crate::failure::{Failure, describe};
use crate::source_bucket::xml;

/// The code with which a cluster refuses a request that it has sent itself.
pub const LOOP: &str = "LoopDetected";

/// Codes that mean that every request would fail, because of the access key, region, clock or bucket.
const UNFIT: [&str; 12] = [
    "AccountProblem",
    "AllAccessDisabled",
    "AuthorizationHeaderMalformed",
    "ExpiredToken",
    "IllegalLocationConstraintException",
    "InvalidAccessKeyId",
    "InvalidToken",
    LOOP,
    "NoSuchBucket",
    "RequestTimeTooSkewed",
    "SignatureDoesNotMatch",
    "TokenRefreshRequired",
];

const MESSAGE_CHARS_MAX: usize = 300;

/// Each message is printed after the name of the store.
#[derive(Debug, thiserror::Error)]
pub enum SourceError {
    /// The request may have been carried out.
    #[error("cannot be reached: {0}")]
    Unreachable(String),
    /// An operator has to act. `region` is where the store says that the bucket is.
    #[error("is not accepting requests: {why}")]
    Unfit { why: String, region: Option<String> },
    #[error("refuses: {0}")]
    Refused(Box<Refusal>),
    #[error("cannot be sent the request: {0}")]
    Unsendable(String),
    #[error("cannot be migrated: {0}")]
    Unsupported(String),
}

impl SourceError {
    pub fn has_status(&self, status: StatusCode) -> bool {
        matches!(self, Self::Refused(refusal) if refusal.status == status)
    }
}

impl From<Failure> for SourceError {
    fn from(failure: Failure) -> Self {
        Self::Unreachable(failure.to_string())
    }
}

/// An error of S3, as the store has sent it.
#[derive(Debug)]
pub struct Refusal {
    pub status: StatusCode,
    /// Empty after a HEAD.
    pub code: String,
    pub message: String,
    /// The other elements of its document.
    pub details: BTreeMap<String, String>,
    pub headers: HeaderMap,
}

impl fmt::Display for Refusal {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.code.is_empty() {
            return write!(formatter, "HTTP {}", self.status);
        }
        write!(formatter, "{} ({})", self.message, self.code)
    }
}

pub(super) async fn of(answer: Response<AnswerBody>) -> SourceError {
    let (head, body) = answer.into_parts();
    match whole(body).await {
        Ok(document) => classify(head.status, head.headers, &document),
        Err(error) => error,
    }
}

fn classify(status: StatusCode, headers: HeaderMap, document: &[u8]) -> SourceError {
    let mut details = xml::elements(document);
    let [code, message] = ["Code", "Message"].map(|name| {
        let text = details.remove(name).unwrap_or_default();
        text.chars()
            .filter(|letter| !letter.is_control())
            .take(MESSAGE_CHARS_MAX)
            .collect::<String>()
    });
    let told = match code.is_empty() {
        true => format!("it answers {status}"),
        false => format!("{message} ({code})"),
    };
    if status.is_redirection() || UNFIT.contains(&code.as_str()) {
        let is_elsewhere = status.is_redirection()
            || ["AuthorizationHeaderMalformed", "IllegalLocationConstraintException"]
                .contains(&&*code);
        let named = headers.get("x-amz-bucket-region").and_then(|region| region.to_str().ok());
        let region = named.map(str::to_owned).or_else(|| details.remove("Region"));
        return SourceError::Unfit { why: told, region: region.filter(|_| is_elsewhere) };
    }
    // A body that is not an S3 error comes from an intermediary, whose 404 says nothing about an object.
    let is_stranger =
        code.is_empty() && !document.is_empty() && matches!(status.as_u16(), 401..=404);
    let is_fault = status.is_server_error() && status != StatusCode::NOT_IMPLEMENTED;
    match is_stranger || is_fault && code != "SlowDown" {
        true => SourceError::Unreachable(told),
        false => {
            SourceError::Refused(Box::new(Refusal { status, code, message, details, headers }))
        }
    }
}

pub(super) fn keyless(error: &(dyn std::error::Error + 'static)) -> SourceError {
    SourceError::Unfit {
        why: format!("this node finds no key for it: {}", describe(error)),
        region: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_about_the_request_is_a_refusal() {
        let error =
            |code| format!("<Error><Code>{code}</Code><Message>A &amp; B.</Message></Error>");
        for (status, document, shown) in [
            (404, error("NoSuchKey"), "refuses: A & B. (NoSuchKey)"),
            (403, error("AccessDenied"), "refuses"),
            (503, error("SlowDown"), "refuses"),
            (404, String::new(), "refuses: HTTP 404 Not Found"),
            (404, error("NoSuchBucket"), "is not accepting requests"),
            (400, error("ExpiredToken"), "is not accepting requests"),
            (301, String::new(), "is not accepting requests"),
            (500, error("InternalError"), "cannot be reached"),
            (404, "<html><h1>Not Found</h1></html>".to_owned(), "cannot be reached"),
        ] {
            let status = StatusCode::from_u16(status).expect("a status");
            let told = classify(status, HeaderMap::new(), document.as_bytes()).to_string();
            assert!(told.starts_with(shown), "{document}: {told}");
        }
    }
}
