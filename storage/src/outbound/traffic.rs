//! Counts the requests and bytes of this process, by store and operation. Every attempt counts, since
//! providers bill each one. The counters outlive clients, of which many are made for one job.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use http::StatusCode;
use parking_lot::Mutex;

/// The most stores of one role that are counted separately. Further ones are counted as `OTHERS`.
const STORES_MAX: usize = 256;

/// No store has this name.
const OTHERS: &str = "(other)";

const DELETIONS: [&str; 3] = ["DeleteObject", "DeleteObjects", "AbortMultipartUpload"];

static STORES: Mutex<BTreeMap<Role, Stores>> = Mutex::new(BTreeMap::new());

/// The role in which the cluster uses an outside service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    Backend,
    Source,
    Remote,
    Webhook,
    IdentityProvider,
    KeyManager,
}

/// How an attempt ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AttemptOutcome {
    /// Any status below 400.
    Success,
    ClientError,
    /// 429 or 503.
    Throttled,
    ServerError,
    /// The attempt failed, or its caller gave up, before a status arrived.
    NoResponse,
}

/// The counts of one operation at one store, since the process started.
#[derive(Clone, Debug)]
pub struct Usage {
    pub role: Role,
    pub store: String,
    pub operation: &'static str,
    pub requests: [(AttemptOutcome, u64); AttemptOutcome::ALL.len()],
    /// The requests that repeated a failed one.
    pub retries: u64,
    /// Bytes of bodies, without headers.
    pub sent_bytes: u64,
    pub received_bytes: u64,
}

#[derive(Debug, Default)]
struct Stores(BTreeMap<String, Arc<StoreCounters>>);

#[derive(Debug, Default)]
pub(super) struct StoreCounters(Mutex<BTreeMap<&'static str, Arc<Counters>>>);

#[derive(Debug, Default)]
pub(super) struct Counters {
    requests: [AtomicU64; AttemptOutcome::ALL.len()],
    retries: AtomicU64,
    sent_bytes: AtomicU64,
    received_bytes: AtomicU64,
}

/// Counts an attempt when dropped, so that a cancelled attempt counts too.
pub(super) struct Attempt<'a> {
    pub counters: &'a Counters,
    pub outcome: AttemptOutcome,
}

/// The current counts of all stores.
pub fn usage() -> Vec<Usage> {
    let mut all = Vec::new();
    for (role, stores) in STORES.lock().iter() {
        for (store, operations) in &stores.0 {
            let operations = operations.0.lock();
            all.extend(operations.iter().map(|(name, counts)| counts.read(*role, store, name)));
        }
    }
    all
}

/// The attempts at one store so far, except those that delete something, which providers do not bill.
pub fn billed_requests(role: Role, name: &str) -> u64 {
    let store = of_store(role, name);
    let operations = store.0.lock();

    let billed = operations.iter().filter(|(operation, _)| !DELETIONS.contains(operation));
    let counts = billed.flat_map(|(_, counters)| &counters.requests);
    counts.map(|count| count.load(Ordering::Relaxed)).sum()
}

pub(super) fn of_store(role: Role, name: &str) -> Arc<StoreCounters> {
    STORES.lock().entry(role).or_default().named(name)
}

impl Role {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Backend => "backend",
            Self::Source => "source",
            Self::Remote => "remote",
            Self::Webhook => "webhook",
            Self::IdentityProvider => "identity_provider",
            Self::KeyManager => "key_manager",
        }
    }
}

impl AttemptOutcome {
    const ALL: [Self; 5] =
        [Self::Success, Self::ClientError, Self::Throttled, Self::ServerError, Self::NoResponse];

    pub(super) fn of(status: StatusCode) -> Self {
        match status.as_u16() {
            ..400 => Self::Success,
            429 | 503 => Self::Throttled,
            400..500 => Self::ClientError,
            500.. => Self::ServerError,
        }
    }

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Success => "success",
            Self::ClientError => "client_error",
            Self::Throttled => "throttled",
            Self::ServerError => "server_error",
            Self::NoResponse => "no_response",
        }
    }
}

impl Stores {
    fn named(&mut self, name: &str) -> Arc<StoreCounters> {
        let has_room = self.0.len() < STORES_MAX || self.0.contains_key(name);
        let name = if has_room { name } else { OTHERS };
        Arc::clone(self.0.entry(name.to_owned()).or_default())
    }
}

impl StoreCounters {
    pub fn of(&self, operation: &'static str) -> Arc<Counters> {
        Arc::clone(self.0.lock().entry(operation).or_default())
    }
}

impl Counters {
    pub fn add_retry(&self) {
        self.retries.fetch_add(1, Ordering::Relaxed);
    }

    pub fn add_sent(&self, bytes: usize) {
        self.sent_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub fn add_received(&self, bytes: usize) {
        self.received_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    fn read(&self, role: Role, store: &str, operation: &'static str) -> Usage {
        let requests = |outcome: AttemptOutcome| {
            (outcome, self.requests[outcome as usize].load(Ordering::Relaxed))
        };
        Usage {
            role,
            store: store.to_owned(),
            operation,
            requests: AttemptOutcome::ALL.map(requests),
            retries: self.retries.load(Ordering::Relaxed),
            sent_bytes: self.sent_bytes.load(Ordering::Relaxed),
            received_bytes: self.received_bytes.load(Ordering::Relaxed),
        }
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        self.counters.requests[self.outcome as usize].fetch_add(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stores_beyond_the_limit_share_one_name() {
        let mut stores = Stores::default();
        let first = stores.named("0");
        for number in 0..2 * STORES_MAX {
            stores.named(&number.to_string());
        }

        assert_eq!(stores.0.len(), STORES_MAX + 1);
        assert!(Arc::ptr_eq(&stores.named("0"), &first));
        assert!(Arc::ptr_eq(&stores.named("new"), &stores.named(OTHERS)));
    }
}
