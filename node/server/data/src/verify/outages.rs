//! Lets a long check wait for a backend whose node restarts, instead of reporting all its copies as unreadable.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;
use vaultaire_proto::BackendId;

pub const PAUSE: Duration = Duration::from_secs(2);

/// Only a check that has run this long waits. A shorter one is quickly repeated.
const LONG_CHECK: Duration = Duration::from_secs(5);

/// The total wait for each backend, so that one which keeps failing cannot hold up the check.
const WAIT_MAX: Duration = Duration::from_secs(300);

#[derive(Debug)]
pub struct Outages {
    began: Instant,
    /// Whether the check was resumed, in which case it is unknown which backends have responded before.
    is_resumed: bool,
    answered: BTreeSet<BackendId>,
    silent_since: BTreeMap<BackendId, Instant>,
    waited: BTreeMap<BackendId, Duration>,
}

impl Outages {
    pub fn new(is_resumed: bool) -> Self {
        Self {
            began: Instant::now(),
            is_resumed,
            answered: BTreeSet::new(),
            silent_since: BTreeMap::new(),
            waited: BTreeMap::new(),
        }
    }

    pub fn note_answer(&mut self, backend: BackendId) {
        self.answered.insert(backend);

        if let Some(since) = self.silent_since.remove(&backend) {
            *self.waited.entry(backend).or_default() += since.elapsed();
        }
    }

    /// Records that the backend has not responded, and returns whether to wait. One that was down from the start is not
    /// awaited.
    pub fn waits_for(&mut self, backend: BackendId) -> bool {
        let was_up = self.answered.contains(&backend) && self.began.elapsed() >= LONG_CHECK;
        if !self.is_resumed && !was_up {
            self.answered.remove(&backend);
            return false;
        }

        let silence = self.silent_since.entry(backend).or_insert_with(Instant::now).elapsed();
        self.waited.get(&backend).copied().unwrap_or_default() + silence < WAIT_MAX
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_long_check_waits_and_only_for_a_limited_time() {
        let [restarting, early, dead] = [1, 2, 3].map(BackendId);
        let mut outages = Outages::new(false);
        outages.note_answer(restarting);
        outages.note_answer(early);
        assert!(!outages.waits_for(early));

        advance(LONG_CHECK).await;
        assert_eq!([restarting, early, dead].map(|id| outages.waits_for(id)), [true, false, false]);

        advance(WAIT_MAX / 2).await;
        outages.note_answer(restarting);
        assert!(outages.waits_for(restarting));

        advance(WAIT_MAX / 2).await;
        assert!(!outages.waits_for(restarting));
        assert!(Outages::new(true).waits_for(dead));
    }
}
