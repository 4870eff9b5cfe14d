//! Collects when access keys were last used on this node. A worker stores the times, so no request waits for
//! a commit.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::RwLock;
use vaultaire_proto::TimeMs;

/// Further keys are noted at their first use after the next [`KeyUsage::take`].
const KEYS_MAX: usize = 100_000;

#[derive(Debug, Default)]
pub struct KeyUsage(RwLock<HashMap<String, AtomicU64>>);

impl KeyUsage {
    pub fn note(&self, access_key: &str, now: TimeMs) {
        if let Some(last) = self.0.read().get(access_key) {
            last.fetch_max(now.0, Ordering::Relaxed);
            return;
        }

        let mut keys = self.0.write();
        if keys.len() < KEYS_MAX {
            keys.insert(access_key.to_owned(), AtomicU64::new(now.0));
        }
    }

    /// Returns the keys that were used since the last call.
    pub fn take(&self) -> Vec<(String, TimeMs)> {
        let keys = std::mem::take(&mut *self.0.write());
        keys.into_iter().map(|(key, last)| (key, TimeMs(last.into_inner()))).collect()
    }
}
