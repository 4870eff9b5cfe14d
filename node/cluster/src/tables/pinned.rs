//! Pins the view of the tables from which a Raft snapshot is sent, also for a while after a transfer broke off,
//! so that the next attempt sends the same rows and can resume. It also keeps the log entries that a snapshot's
//! receiver or a backup still needs from being purged.

use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;

use super::meta::Meta;
use super::view::View;
use crate::runtime::idle::{IdleTimer, UseGuard};

/// How long a view that is not being sent is kept. It holds back the compaction of the tables.
const IDLE_MAX: Duration = Duration::from_secs(60);

/// The log keeps the entries after a snapshot that is being sent, or its receiver would need
/// another one at once. When there are this many, they may be purged all the same.
const HELD_ENTRIES_MAX: u64 = 1_000_000;

#[derive(Default)]
pub struct Pins {
    view: Mutex<Option<PinnedView>>,
    logs: Mutex<Vec<Weak<u64>>>,
}

/// Keeps the log entries after an index until it is dropped.
#[derive(Debug)]
pub struct LogPin {
    _index: Arc<u64>,
}

struct PinnedView {
    view: View,
    meta: Meta,
    idle: IdleTimer,
}

impl Pins {
    /// Keeps a view while the guard is held, and for a while after that.
    pub fn pin(&self, view: &View, meta: &Meta) -> UseGuard {
        let mut pinned = self.view.lock();
        let same = pinned.as_ref().filter(|pinned| pinned.meta.applied == meta.applied);
        if let Some(pinned) = same {
            return pinned.idle.start_use();
        }
        let new = PinnedView { view: view.clone(), meta: meta.clone(), idle: IdleTimer::default() };
        pinned.insert(new).idle.start_use()
    }

    /// The pinned view, if the log still has the entries after it.
    pub fn resumable(&self, purged: u64) -> Option<(View, Meta)> {
        let pinned = self.view.lock();
        let reaches = |pinned: &&PinnedView| {
            pinned.meta.applied.is_some_and(|applied| applied.index >= purged)
        };
        pinned.as_ref().filter(reaches).map(|pinned| (pinned.view.clone(), pinned.meta.clone()))
    }

    /// The entry after which the log is kept for a receiver. `applied` is the last applied one.
    pub fn log_kept_after(&self, applied: u64) -> Option<u64> {
        let index = self.view.lock().as_ref()?.meta.applied?.index;
        (applied.saturating_sub(index) < HELD_ENTRIES_MAX).then_some(index)
    }

    pub fn pin_log(&self, after: u64) -> LogPin {
        let index = Arc::new(after);
        let mut logs = self.logs.lock();
        logs.retain(|pin| pin.strong_count() > 0);
        logs.push(Arc::downgrade(&index));
        LogPin { _index: index }
    }

    /// The lowest index of any [`LogPin`] that is not too far behind.
    pub fn log_pinned_after(&self, applied: u64) -> Option<u64> {
        let logs = self.logs.lock();
        let indexes = logs.iter().filter_map(|pin| Some(*pin.upgrade()?));
        indexes.filter(|index| applied.saturating_sub(*index) < HELD_ENTRIES_MAX).min()
    }

    /// Drops the view if it is no longer being sent. Called regularly.
    pub fn remove_if_idle(&self) {
        self.view.lock().take_if(|pinned| pinned.idle.is_expired(IDLE_MAX));
    }
}
