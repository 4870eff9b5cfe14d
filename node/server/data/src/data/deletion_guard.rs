//! The mass-deletion guard: limits how many bytes each shard may delete on each backend within an hour, so that a bug,
//! lost tables or a mistake cannot empty a backend before an operator notices. It does not decide what is garbage, and
//! does not count unfinished uploads.
//!
//! A window starts with the first deletion and records how many live bytes the shard has on the
//! backend. A percentage of these may be deleted until the hour is over, or the shard's part of a
//! fixed floor if that is more. Deletions are counted before they happen. The first one over the
//! allowance is refused, and so are all others until the window ends or an operator releases the
//! backend. Each window admits one blob larger than the whole allowance, which would stay forever
//! otherwise.
//!
//! The counters are in the memory of the shard's leader, so they need no consensus. As a result, a restart or a change
//! of leader starts a new window, which can admit a second allowance within the hour.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::{BackendId, Catalog, Consistency, GroupId};
use vaultaire_runtime::config::settings::GcSettings;
use vaultaire_storage::backend::Backend;

const WINDOW: Duration = Duration::from_secs(60 * 60);

/// How long an operator's release suspends the guard.
pub const RELEASE: Duration = Duration::from_secs(60 * 60);

/// At this percentage the mass-deletion guard is off.
const ALL_PERCENT: u32 = 100;

/// Each shard has its own window on each backend.
type WindowKey = (BackendId, GroupId);

/// Must admit every deletion before it happens.
#[derive(Debug)]
pub struct DeletionGuard {
    percent: u32,
    /// One shard's part of the floor for the whole backend.
    floor_bytes: u64,
    account: Mutex<Account>,
}

/// The guard for the source bucket of a migration. Only one node deletes there, so all shards share a window.
#[derive(Debug)]
pub struct SourceDeletionGuard {
    rule: DeletionGuard,
    window: Option<Window>,
}

#[derive(Debug, Default)]
struct Account {
    windows: BTreeMap<WindowKey, Window>,
    /// Backends that operators released, with the end of the release.
    released: BTreeMap<BackendId, Instant>,
}

/// The allowance of one shard on one backend for one hour.
#[derive(Debug)]
struct Window {
    ends: Instant,
    live_bytes: u64,
    allowed_bytes: u64,
    deleted_bytes: u64,
    /// Whether a blob larger than the whole allowance was admitted.
    oversize_admitted: bool,
    held: bool,
    /// Whether a refusal was logged. That happens once per window, even if deletions resume and are refused again.
    logged: bool,
}

/// Deletions that may be executed. They count as done until `give_back` returns those that failed.
#[derive(Debug)]
#[must_use]
pub struct Admitted {
    /// The number of admitted deletions, counted from the first one requested.
    pub count: usize,
    /// The window that counts them, identified by its key and end. `None` if nothing is counted.
    window: Option<(WindowKey, Instant)>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Hold {
    /// The number of shards whose deletions the guard is refusing. The sums below are over these shards.
    pub shards: u32,
    pub live_bytes: u64,
    pub allowed_bytes: u64,
    pub deleted_bytes: u64,
    /// Time until the last of these windows ends.
    pub left: Duration,
}

impl DeletionGuard {
    /// Splits the configured floor evenly over the shards.
    pub fn new(garbage: &GcSettings, shards: u16) -> Self {
        Self {
            percent: garbage.guard_percent,
            floor_bytes: garbage.guard_floor_bytes / u64::from(shards.max(1)),
            account: Mutex::default(),
        }
    }

    /// Requests the deletion of blobs of these sizes, in this order.
    pub async fn admit(
        &self,
        catalog: &dyn Catalog,
        shard: GroupId,
        backend: &dyn Backend,
        sizes: &[u64],
    ) -> Result<Admitted, Error> {
        let mut fresh = None;
        // If no window is open, the second iteration supplies a new one, and always succeeds.
        loop {
            if let Some(admitted) = self.try_admit(shard, backend, sizes, fresh.take()) {
                return Ok(admitted);
            }
            let live_bytes = live_bytes(catalog, shard, backend.id()).await?;
            fresh = Some(Window::new(live_bytes, self.allowance(live_bytes)));
        }
    }

    /// Admits deletions against the open window or else `fresh`, under one lock. `None`: there is
    /// neither.
    fn try_admit(
        &self,
        shard: GroupId,
        backend: &dyn Backend,
        sizes: &[u64],
        fresh: Option<Window>,
    ) -> Option<Admitted> {
        let key = (backend.id(), shard);
        let mut account = self.account.lock();
        if self.percent >= ALL_PERCENT || account.released_for(backend.id()).is_some() {
            return Some(Admitted { count: sizes.len(), window: None });
        }
        if account.open_window(key).is_none() {
            account.windows.insert(key, fresh?);
        }
        let window = account.windows.get_mut(&key)?;
        let count = window.admit(sizes);
        if window.held && !window.logged {
            window.logged = true;
            let Window { live_bytes, allowed_bytes, deleted_bytes, .. } = *window;
            tracing::error!(backend = backend.name(), %shard, live_bytes, allowed_bytes, deleted_bytes,
                "deletions are held by the mass-deletion guard: more would be deleted within an \
                 hour than gc.brake_percent and gc.brake_floor allow; find the cause, and if it is intended, \
                 `vaultaire backend list` on this node shows how to allow them");
        }
        Some(Admitted { count, window: Some((key, window.ends)) })
    }

    /// Returns admitted deletions that were not executed to the allowance. The caller decides about unknown outcomes.
    pub fn give_back(&self, admitted: &Admitted, sizes: &[u64]) {
        let Some((key, ends)) = admitted.window else { return };
        let mut account = self.account.lock();
        // A later window did not count these deletions.
        if let Some(window) = account.windows.get_mut(&key).filter(|window| window.ends == ends) {
            window.give_back(sizes);
        }
    }

    pub fn is_held(&self, shard: GroupId, backend: BackendId) -> bool {
        self.account.lock().open_window((backend, shard)).is_some_and(|window| window.held)
    }

    /// Describes the refused deletions on a backend, summed over the shards for which `leads` is true. Windows of
    /// shards that this node no longer leads do not count.
    pub fn hold(&self, backend: BackendId, leads: impl Fn(GroupId) -> bool) -> Option<Hold> {
        let account = self.account.lock();
        let now = Instant::now();
        let mut hold = Hold::default();
        for ((of, shard), window) in &account.windows {
            if *of == backend && window.held && window.ends > now && leads(*shard) {
                hold.shards += 1;
                hold.live_bytes = hold.live_bytes.saturating_add(window.live_bytes);
                hold.allowed_bytes = hold.allowed_bytes.saturating_add(window.allowed_bytes);
                hold.deleted_bytes = hold.deleted_bytes.saturating_add(window.deleted_bytes);
                hold.left = hold.left.max(window.ends - now);
            }
        }
        (hold.shards > 0).then_some(hold)
    }

    /// Allows all deletions on a backend for the time `RELEASE`. Then a new window starts.
    pub fn release(&self, backend: BackendId) {
        let mut account = self.account.lock();
        account.windows.retain(|(of, _), _| *of != backend);
        account.released.insert(backend, Instant::now() + RELEASE);
    }

    pub fn released_for(&self, backend: BackendId) -> Option<Duration> {
        self.account.lock().released_for(backend)
    }

    fn allowance(&self, live_bytes: u64) -> u64 {
        let share = u128::from(live_bytes) * u128::from(self.percent) / u128::from(ALL_PERCENT);
        u64::try_from(share).unwrap_or(u64::MAX).max(self.floor_bytes)
    }
}

impl SourceDeletionGuard {
    pub fn new(garbage: &GcSettings) -> Self {
        Self { rule: DeletionGuard::new(garbage, 1), window: None }
    }

    /// Returns how many deletions of these sizes are admitted, counted from the first.
    pub fn admit(&mut self, live_bytes: u64, sizes: &[u64]) -> usize {
        if self.rule.percent >= ALL_PERCENT {
            return sizes.len();
        }
        self.window.take_if(|window| window.ends <= Instant::now());
        self.window
            .get_or_insert_with(|| Window::new(live_bytes, self.rule.allowance(live_bytes)))
            .admit(sizes)
    }

    pub fn give_back(&mut self, sizes: &[u64]) {
        self.window.iter_mut().for_each(|window| window.give_back(sizes));
    }
}

impl Account {
    fn open_window(&self, key: WindowKey) -> Option<&Window> {
        self.windows.get(&key).filter(|window| window.ends > Instant::now())
    }

    fn released_for(&self, backend: BackendId) -> Option<Duration> {
        let until = self.released.get(&backend)?;
        let left = until.saturating_duration_since(Instant::now());
        (!left.is_zero()).then_some(left)
    }
}

impl Window {
    fn new(live_bytes: u64, allowed_bytes: u64) -> Self {
        Self {
            ends: Instant::now() + WINDOW,
            live_bytes,
            allowed_bytes,
            deleted_bytes: 0,
            oversize_admitted: false,
            held: false,
            logged: false,
        }
    }

    /// Counts deletions in order until one does not fit. Returns how many were admitted.
    fn admit(&mut self, sizes: &[u64]) -> usize {
        for (index, size) in sizes.iter().enumerate() {
            let after = self.deleted_bytes.saturating_add(*size);
            let is_oversize = *size > self.allowed_bytes;
            let fits = after <= self.allowed_bytes || (is_oversize && !self.oversize_admitted);
            self.held |= !fits;
            if self.held {
                return index;
            }
            self.oversize_admitted |= is_oversize;
            self.deleted_bytes = after;
        }
        sizes.len()
    }

    fn give_back(&mut self, sizes: &[u64]) {
        for size in sizes {
            self.deleted_bytes = self.deleted_bytes.saturating_sub(*size);
            self.oversize_admitted &= *size <= self.allowed_bytes;
            // There is room again. The next request finds out whether it is enough.
            self.held = false;
        }
    }
}

/// Reads how many live bytes a shard has on a backend. The read is linearizable, since it sets the allowance.
async fn live_bytes(
    catalog: &dyn Catalog,
    shard: GroupId,
    backend: BackendId,
) -> Result<u64, Error> {
    let held = queries::shard_backends(catalog, Consistency::Linearizable, shard).await?;
    let row = held.into_iter().find(|(id, _)| *id == backend);
    Ok(row.map_or(0, |(_, row)| row.live_bytes))
}
