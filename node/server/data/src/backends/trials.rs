//! Tracks the results of backend probes and test writes. They show which backends are unreachable, and which are
//! readable but reject writes. A single failure proves neither.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::timeout;
use vaultaire_proto::BackendId;
use vaultaire_storage::backend::Backend;

/// The number of consecutive failures that confirms a fault.
const FAILURES_MIN: u32 = 2;

/// The number of probe rounds between test writes, to a healthy disk or to a cloud backend that rejects writes. Each
/// test write costs a sync or a request.
const ROUNDS_BETWEEN_WRITES: u32 = 5;

/// The number of probe rounds between probes of a cloud backend that has not failed: five minutes.
const ROUNDS_BETWEEN_CLOUD_PROBES: u32 = 150;

/// The timeout of a test write.
const WRITE_MAX: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, Default)]
struct Record {
    silent: u32,
    failed_writes: u32,
    rounds: u32,
    rounds_without_probe: u32,
    is_of_other_node: bool,
    has_lacked_identity: bool,
}

/// The result of a test write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WriteTrial {
    /// No test write was due.
    None,
    Good,
    Failed {
        why: String,
        /// Whether enough consecutive writes have failed to confirm the fault.
        is_proof: bool,
    },
}

#[derive(Debug, Default)]
pub struct Trials(Mutex<BTreeMap<BackendId, Record>>);

impl Trials {
    /// Records whether a backend has responded to a probe.
    pub fn note_answer(&self, backend: &dyn Backend, answered: bool) {
        let mut records = self.0.lock();
        let record = records.entry(backend.id()).or_default();
        record.silent = if answered { 0 } else { record.silent.saturating_add(1) };
        record.rounds_without_probe = 0;
        record.is_of_other_node = backend.is_relayed() && backend.kind().is_of_node();
    }

    /// Counts a round in which nothing suggests a failure. Returns whether the backend is probed all the same.
    pub fn is_probe_due(&self, id: BackendId) -> bool {
        let mut records = self.0.lock();
        let record = records.entry(id).or_default();

        record.rounds_without_probe = record.rounds_without_probe.saturating_add(1);
        record.rounds_without_probe >= ROUNDS_BETWEEN_CLOUD_PROBES
    }

    pub fn note_missing_identity(&self, id: BackendId) {
        self.0.lock().entry(id).or_default().has_lacked_identity = true;
    }

    /// Whether a probe has found the backend without its identity, since the last call.
    pub fn take_missing_identity(&self, id: BackendId) -> bool {
        std::mem::take(&mut self.0.lock().entry(id).or_default().has_lacked_identity)
    }

    /// The disks of other nodes that have not answered for a while.
    pub fn away(&self) -> BTreeSet<BackendId> {
        let records = self.0.lock();
        let is_away = |record: &Record| record.is_of_other_node && record.silent >= FAILURES_MIN;
        records.iter().filter(|(_, record)| is_away(record)).map(|(id, _)| *id).collect()
    }

    /// Whether a backend has not answered for a while, on whichever node it is.
    pub fn is_silent(&self, id: BackendId) -> bool {
        self.0.lock().get(&id).is_some_and(|record| record.silent >= FAILURES_MIN)
    }

    pub fn has_failed_write(&self, id: BackendId) -> bool {
        self.0.lock().get(&id).is_some_and(|record| record.failed_writes > 0)
    }

    /// Makes a test write if one is due, or if a failed request has made the backend suspect.
    pub async fn try_write(&self, backend: &dyn Backend, is_doubtful: bool) -> WriteTrial {
        let is_due = {
            let mut records = self.0.lock();
            let record = records.entry(backend.id()).or_default();
            let is_due = match (backend.kind().is_of_node(), record.failed_writes) {
                (true, 0) => is_doubtful || record.rounds == 0,
                (false, 0) => is_doubtful,
                (false, FAILURES_MIN..) => record.rounds == 0,
                _ => true,
            };
            record.rounds = (record.rounds + 1) % ROUNDS_BETWEEN_WRITES;
            is_due
        };
        if !is_due {
            return WriteTrial::None;
        }
        let tried = match timeout(WRITE_MAX, backend.prove_writable()).await {
            Ok(tried) => tried.map_err(|error| error.to_string()),
            Err(_) => Err(format!("a small write takes longer than {} s", WRITE_MAX.as_secs())),
        };
        let mut records = self.0.lock();
        let record = records.entry(backend.id()).or_default();
        match tried {
            Ok(()) => {
                record.failed_writes = 0;
                WriteTrial::Good
            }
            Err(why) => {
                record.failed_writes = record.failed_writes.saturating_add(1);
                WriteTrial::Failed { why, is_proof: record.failed_writes >= FAILURES_MIN }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use vaultaire_storage::backends::memory::Memory;

    use super::*;

    #[tokio::test]
    async fn one_failure_is_no_verdict() {
        let (trials, disk) = (Trials::default(), Memory::new(BackendId(1), "hot"));
        assert_eq!(trials.try_write(&disk, false).await, WriteTrial::Good);
        for _ in 0..2 {
            assert_eq!(trials.try_write(&disk, false).await, WriteTrial::None);
            assert_eq!(trials.try_write(&disk, true).await, WriteTrial::Good);
        }
        trials.note_answer(&disk, false);
        trials.note_answer(&disk, false);
        assert!(trials.away().is_empty(), "this node is not away from itself");
    }

    #[test]
    fn an_unused_backend_is_probed_at_intervals() {
        let (trials, cloud) = (Trials::default(), Memory::new(BackendId(1), "cold"));
        for _ in 0..2 {
            let round = (1..=1000).find(|_| trials.is_probe_due(BackendId(1)));
            assert_eq!(round, Some(ROUNDS_BETWEEN_CLOUD_PROBES));
            trials.note_answer(&cloud, true);
        }
    }
}
