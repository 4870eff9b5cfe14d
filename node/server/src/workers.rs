//! Background workers. Each carries out what the replicated rows ask for, such as deleting garbage
//! or repairing copies. All work to do is in the rows, so a restarted worker loses nothing.

pub mod backends;
pub mod backups;
pub mod brake;
pub mod copying;
pub mod deletions;
pub mod epochs;
pub mod events;
pub mod fences;
pub mod garbage;
pub mod generations;
pub mod leaders;
pub mod lifecycle;
pub mod marks;
pub mod membership;
pub mod quotas;
pub mod repair;
pub mod restores;
pub mod scrub;
pub mod settle;
pub mod sweep;
pub mod time;
pub mod transitions;

#[cfg(test)]
mod hanging;
#[cfg(test)]
mod tests;

use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::catalog::queries;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::runtime::moments;
use vaultaire_proto::{BackendId, Consistency, GroupId, TimeMs};
use vaultaire_router::epochs::Epochs;
use vaultaire_router::targets::BackendSelector;
use vaultaire_storage::registry::Registry;

use crate::accesses::notes::AccessLogBuffer;
use crate::config::settings::GcSettings;
use crate::observe::metrics::Metrics;
use crate::workers::brake::Brake;

/// How long `Workers::stop` waits for steps that are still running.
const STOP_MAX: Duration = Duration::from_secs(10);

/// Tells whether this node currently leads a Raft group.
pub type Leads = Arc<dyn Fn(GroupId) -> bool + Send + Sync>;

#[derive(Clone)]
pub struct WorkerContext {
    pub proposer: Proposer,
    pub registry: Arc<Registry>,
    pub leads: Leads,
    pub garbage: GcSettings,
    pub brake: Arc<Brake>,
    pub targets: Arc<BackendSelector>,
    /// The open write epochs of this node. Copies that workers make are written in them too.
    pub epochs: Arc<Epochs>,
    pub metrics: Arc<Metrics>,
    /// Records moves between tiers for the access log. `None` if the access log is off.
    pub notes: Option<Arc<AccessLogBuffer>>,
}

impl WorkerContext {
    /// Fails while deletions are paused, or wait for unknown bytes. Call it right before each batch
    /// of deletions: the read is linearizable, so a pause takes effect on every node once it is
    /// committed.
    pub async fn may_delete(&self) -> Result<(), Error> {
        let fresh = Consistency::Linearizable;
        let status = queries::cluster_status(self.proposer.catalog(), fresh).await?;
        let since = status.deletions_wait_since();
        self.metrics.deletions_paused(since.is_some());
        match since {
            Some(_) => Err(Error::DeletionsPaused),
            None => Ok(()),
        }
    }

    /// The time from which on garbage is old enough to be deleted, though backups may refer to newer
    /// garbage.
    pub async fn collected_until(&self) -> Result<TimeMs, Error> {
        let catalog = self.proposer.catalog();
        let kept = queries::cluster_status(catalog, Consistency::Stale).await?.kept_for_backups_ms;
        Ok(TimeMs(self.proposer.clock().now().0.saturating_sub(kept)))
    }

    /// Like [`Self::may_delete`], for what nothing refers to any more on one backend: an operator may
    /// keep that.
    pub async fn may_collect(&self, backend: BackendId) -> Result<(), Error> {
        self.may_delete().await?;
        // This node has applied everything that the read before has seen.
        let rows = queries::backends(self.proposer.catalog(), Consistency::Stale).await?;
        match rows.iter().any(|row| row.id == backend && row.keeps_garbage) {
            true => Err(Error::DeletionsPaused),
            false => Ok(()),
        }
    }
}

/// Owns all background tasks of a node.
#[derive(Debug, Default)]
pub struct Workers {
    stop: CancellationToken,
    tasks: TaskTracker,
}

impl Workers {
    /// Spawns a task that runs `step` forever, with a pause after each run, until `stop` is called.
    /// A stop drops the running step at its next await, so every step must be safe to start over. A
    /// step that panics is logged and does not end the task.
    pub fn spawn_periodic<F>(&self, pause: Duration, mut step: impl FnMut() -> F + Send + 'static)
    where
        F: Future<Output = ()> + Send,
    {
        let stop = self.stop.clone();
        self.tasks.spawn(async move {
            let steps = async {
                loop {
                    if AssertUnwindSafe(step()).catch_unwind().await.is_err() {
                        tracing::error!(
                            "a worker's step panicked, which is a bug; it is tried again"
                        );
                    }
                    moments::pause(pause).await;
                }
            };
            stop.run_until_cancelled(steps).await;
        });
    }

    /// Stops all workers and waits up to `STOP_MAX` for them.
    pub async fn stop(&self) {
        self.stop.cancel();
        self.tasks.close();
        if tokio::time::timeout(STOP_MAX, self.tasks.wait()).await.is_err() {
            let left = self.tasks.len();
            tracing::warn!(left, "workers did not stop in time");
        }
    }
}

#[cfg(test)]
mod ownership {
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    #[tokio::test]
    async fn one_owner_stops_every_worker() {
        let workers = Workers::default();
        let steps = Arc::new(AtomicU32::new(0));
        let counted = Arc::clone(&steps);
        workers.spawn_periodic(Duration::from_millis(1), move || {
            let counted = Arc::clone(&counted);
            async move {
                counted.fetch_add(1, Ordering::SeqCst);
            }
        });
        workers.spawn_periodic(Duration::ZERO, std::future::pending);
        let panics = Arc::new(AtomicU32::new(0));
        let counted = Arc::clone(&panics);
        workers.spawn_periodic(Duration::from_millis(1), move || {
            let count = counted.fetch_add(1, Ordering::SeqCst);
            async move { assert!(count > 0, "the first step fails, the worker goes on") }
        });
        while steps.load(Ordering::SeqCst) < 3 || panics.load(Ordering::SeqCst) < 3 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        workers.stop().await;
        let after = steps.load(Ordering::SeqCst);
        tokio::time::sleep(Duration::from_millis(20)).await;
        assert_eq!(steps.load(Ordering::SeqCst), after);
    }
}
