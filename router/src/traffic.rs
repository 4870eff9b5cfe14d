//! Counts this node's S3 traffic and keeps its most recent requests, for the console. A request that succeeds only
//! adds to counters, unless somebody is viewing the list.

use std::borrow::Cow;
use std::collections::VecDeque;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use http::{HeaderMap, StatusCode};
use parking_lot::Mutex;
use vaultaire_proto::{TimeMs, UserId};
use vaultaire_storage::outbound::redaction::REDACTED;

/// How many successful requests are kept, and how many others.
const KEPT_MAX: usize = 500;
const PATH_BYTES_MAX: usize = 4096;
const WATCHED_FOR_MS: u64 = 60_000;

#[derive(Debug, Default)]
pub struct Traffic {
    requests: AtomicU64,
    errors: AtomicU64,
    bytes: AtomicU64,
    watched_until_ms: AtomicU64,
    succeeded: Mutex<VecDeque<AnsweredRequest<String>>>,
    failed: Mutex<VecDeque<AnsweredRequest<String>>>,
}

#[derive(Clone, Debug)]
pub struct AnsweredRequest<Text> {
    pub at: TimeMs,
    pub operation: &'static str,
    /// As it was sent, without its query or the token of a share link.
    pub path: Text,
    pub user: Option<UserId>,
    /// The user behind a role session. Empty: there is none.
    pub assumed_by: Text,
    pub status: StatusCode,
    /// S3's code. Empty: there was none.
    pub error: Text,
    pub elapsed: Duration,
}

impl Traffic {
    pub(crate) fn note(&self, request: AnsweredRequest<&str>, bytes: u64) {
        let AnsweredRequest { at, operation, path, user, assumed_by, status, error, elapsed } =
            request;
        self.requests.fetch_add(1, Relaxed);
        // Clients ask all the time whether something exists.
        let kept = if status.as_u16() >= 400 && status != StatusCode::NOT_FOUND {
            self.errors.fetch_add(1, Relaxed);
            &self.failed
        } else {
            self.bytes.fetch_add(if status.is_success() { bytes } else { 0 }, Relaxed);
            if at.0 > self.watched_until_ms.load(Relaxed) {
                return;
            }
            &self.succeeded
        };
        let (path, error) = (
            path.split_at(path.floor_char_boundary(PATH_BYTES_MAX)).0.to_owned(),
            error.to_owned(),
        );
        let assumed_by = assumed_by.to_owned();
        let mut kept = kept.lock();
        kept.truncate(KEPT_MAX - 1);
        kept.push_front(AnsweredRequest {
            at,
            operation,
            path,
            user,
            assumed_by,
            status,
            error,
            elapsed,
        });
    }

    /// The requests, errors and bytes since the last call.
    pub fn take_counts(&self) -> [u64; 3] {
        [&self.requests, &self.errors, &self.bytes].map(|count| count.swap(0, Relaxed))
    }

    /// The latest requests, the newest first. For a minute, those that succeed are kept too.
    pub fn watch(&self, now: TimeMs) -> Vec<AnsweredRequest<String>> {
        self.watched_until_ms.store(now.plus_ms(WATCHED_FOR_MS).0, Relaxed);
        let mut all: Vec<_> = [&self.succeeded, &self.failed]
            .into_iter()
            .flat_map(|kept| kept.lock().clone())
            .collect();
        all.sort_by_key(|request| std::cmp::Reverse(request.at));
        all
    }
}

/// The length that a request or an answer announces.
pub(crate) fn length(headers: &HeaderMap) -> u64 {
    let text = headers.get(http::header::CONTENT_LENGTH).and_then(|value| value.to_str().ok());
    text.and_then(|text| text.parse().ok()).unwrap_or(0)
}

/// Hides the tokens of share links. A link arrives as an S3 request if it has another method, the host
/// of a bucket, or a prefix from a proxy, so this does not depend on how the request was routed.
pub(crate) fn redact_path(path: &str) -> Cow<'_, str> {
    /// The random part of a token. The rest can be guessed.
    const SECRET_CHARS: usize = 22;

    if !path.contains("/s/") {
        return Cow::Borrowed(path);
    }

    let is_base64 = |byte: &u8| byte.is_ascii_alphanumeric() || b"-_".contains(byte);
    let preceding = std::iter::once("").chain(path.split('/'));
    let segments = preceding.zip(path.split('/')).map(|(before, segment)| {
        let is_token = segment.bytes().take_while(is_base64).count() >= SECRET_CHARS;
        if before == "s" && is_token { REDACTED } else { segment }
    });

    Cow::Owned(segments.collect::<Vec<_>>().join("/"))
}
