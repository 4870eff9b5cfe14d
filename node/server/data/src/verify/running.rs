//! Tracks the stored verifications (long checks with a checkpoint in the catalog) that this node is running.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

#[derive(Debug, Default)]
pub struct RunningChecks(Mutex<BTreeMap<u32, CancellationToken>>);

impl RunningChecks {
    pub(super) fn insert(&self, id: u32, cancelled: CancellationToken) {
        self.0.lock().insert(id, cancelled);
    }

    pub(super) fn remove(&self, id: u32) {
        self.0.lock().remove(&id);
    }

    pub(super) fn contains(&self, id: u32) -> bool {
        self.0.lock().contains_key(&id)
    }

    pub(super) fn cancel(&self, id: u32) {
        if let Some(cancelled) = self.0.lock().get(&id) {
            cancelled.cancel();
        }
    }
}
