//! A bounded in-memory cache of the outcomes of recent admin requests, for callers that repeat one.

use std::collections::VecDeque;

use parking_lot::Mutex;
use vaultaire_proto::RequestId;

/// How many requests are remembered.
const REQUESTS_MAX: usize = 4096;

/// The outcome of each recent request. The cache is lost in a restart.
#[derive(Debug)]
pub struct RecentRequests<T>(Mutex<VecDeque<(RequestId, T)>>);

impl<T> Default for RecentRequests<T> {
    fn default() -> Self {
        Self(Mutex::new(VecDeque::new()))
    }
}

impl<T: Clone> RecentRequests<T> {
    pub fn outcome(&self, request: RequestId) -> Option<T> {
        let latest = self.0.lock();
        latest.iter().find(|(id, _)| *id == request).map(|(_, outcome)| outcome.clone())
    }

    pub fn remember(&self, request: RequestId, outcome: T) {
        let mut latest = self.0.lock();
        latest.retain(|(id, _)| *id != request);
        if latest.len() >= REQUESTS_MAX {
            latest.pop_front();
        }
        latest.push_back((request, outcome));
    }
}
