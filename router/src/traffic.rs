//! What this node has answered lately, for people who look. A request that succeeds only adds to
//! counters, unless somebody is watching.

use std::collections::VecDeque;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use http::{HeaderMap, StatusCode};
use parking_lot::Mutex;
use vaultaire_proto::{TimeMs, UserId};

/// How many requests are kept of those that succeeded, and of the others.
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
    /// As it was sent, without its query.
    pub path: Text,
    pub user: Option<UserId>,
    pub status: StatusCode,
    /// S3's code. Empty: there was none.
    pub error: Text,
    pub elapsed: Duration,
}

impl Traffic {
    pub(crate) fn note(&self, request: AnsweredRequest<&str>, bytes: u64) {
        let AnsweredRequest { at, operation, path, user, status, error, elapsed } = request;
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
        let mut kept = kept.lock();
        kept.truncate(KEPT_MAX - 1);
        kept.push_front(AnsweredRequest { at, operation, path, user, status, error, elapsed });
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
