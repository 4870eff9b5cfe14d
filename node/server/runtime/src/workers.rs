//! The runtime of workers, the named background tasks of a node. A worker carries out pending work, such as
//! deleting garbage or repairing copies. All such work is recorded in the catalog, so a restarted worker loses
//! nothing. Each worker is defined in the module of its feature, and `start::workers` lists them.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::runtime::moments;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::{Consistency, GroupId, TimeMs};

use crate::config::settings::GcSettings;
use crate::metrics::Metrics;

/// How long `Workers::stop` waits for steps that are still running.
const STOP_MAX: Duration = Duration::from_secs(10);

/// Tells whether this node currently leads a Raft group.
pub type Leads = Arc<dyn Fn(GroupId) -> bool + Send + Sync>;

/// What a worker needs if it handles only metadata. Workers that read or write blobs take a
/// `DataContext`.
#[derive(Clone)]
pub struct WorkerContext {
    pub proposer: Proposer,
    pub leads: Leads,
    pub garbage: GcSettings,
    pub metrics: Arc<Metrics>,
}

impl WorkerContext {
    /// Fails while deletions are paused, by an operator or until unknown blobs are reviewed after a recovery. Call
    /// it right before each batch of deletions: the read is linearizable, so a pause takes effect on every node
    /// once it is committed.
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

    /// The cutoff for garbage collection: older garbage may be deleted, while backups may refer to newer garbage.
    pub async fn collected_until(&self) -> Result<TimeMs, Error> {
        let catalog = self.proposer.catalog();
        let status = queries::cluster_status(catalog, Consistency::Stale).await?;
        let now = self.proposer.clock().now();

        let expired = TimeMs(now.0.saturating_sub(status.kept_for_backups_ms));
        let released =
            status.released_until.map(|until| until.plus_ms(self.garbage.drain_ms).min(now));
        Ok(released.map_or(expired, |released| released.max(expired)))
    }
}

/// A step over some state, repeated with a pause after each run. A stop drops the running step at its
/// next await, so every step must be safe to start over.
pub struct Worker<S> {
    /// The name that `vaultaire node workers` shows.
    pub name: &'static str,
    pub pause: Duration,
    pub state: S,
    pub step: for<'a> fn(&'a mut S) -> BoxFuture<'a, ()>,
}

/// The progress of a worker.
#[derive(Clone, Copy, Debug, Default)]
pub struct WorkerStatus {
    pub name: &'static str,
    pub pause: Duration,
    /// Steps that have ended, and those of them that ended in a panic.
    pub steps: u64,
    pub panics: u64,
    pub last_step: Option<Duration>,
    /// `None` during a pause.
    pub busy_since: Option<Instant>,
}

impl WorkerStatus {
    /// The number of the first step that has not started yet.
    pub fn next_step(&self) -> u64 {
        self.steps + u64::from(self.busy_since.is_some()) + 1
    }
}

/// The state that a worker's task shares with the admin API.
#[derive(Debug)]
struct WorkerHandle {
    status: Mutex<WorkerStatus>,
    wake: Notify,
}

/// Owns all background tasks of a node.
#[derive(Debug, Default)]
pub struct Workers {
    stop: CancellationToken,
    tasks: TaskTracker,
    handles: Mutex<Vec<Arc<WorkerHandle>>>,
}

impl Workers {
    /// Runs a worker until `stop` is called.
    pub fn spawn<S: Send + 'static>(&self, worker: Worker<S>) {
        let (name, pause) = (worker.name, worker.pause);
        self.spawn_steps(WorkerStatus { name, pause, ..WorkerStatus::default() }, Box::new(worker));
    }

    fn spawn_steps(&self, status: WorkerStatus, worker: Box<dyn Step>) {
        let handle = Arc::new(WorkerHandle { status: Mutex::new(status), wake: Notify::new() });
        self.handles.lock().push(Arc::clone(&handle));
        self.tasks.spawn(self.stop.clone().run_until_cancelled_owned(repeat(worker, handle)));
    }

    /// Ends a worker's current pause, or skips the pause after its running step. Requests do not
    /// accumulate. Returns the status before the request, or `None` for an unknown name.
    pub fn wake(&self, name: &str) -> Option<WorkerStatus> {
        let handles = self.handles.lock();
        let handle = handles.iter().find(|handle| handle.status.lock().name == name)?;

        let before = *handle.status.lock();
        handle.wake.notify_one();
        Some(before)
    }

    /// The status of every worker, by name.
    pub fn statuses(&self) -> Vec<WorkerStatus> {
        let mut all: Vec<_> = self.handles.lock().iter().map(|one| *one.status.lock()).collect();
        all.sort_by_key(|status| status.name);
        all
    }

    /// Stops all workers when the guard is dropped, without waiting for them.
    pub fn stop_on_drop(&self) -> DropGuard {
        self.stop.clone().drop_guard()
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

/// A worker without the type of its state, so that the task around it is compiled once.
trait Step: Send {
    fn step(&mut self) -> BoxFuture<'_, ()>;
}

impl<S: Send> Step for Worker<S> {
    fn step(&mut self) -> BoxFuture<'_, ()> {
        (self.step)(&mut self.state)
    }
}

/// A step that panics is logged, and does not end the worker.
async fn repeat(mut worker: Box<dyn Step>, handle: Arc<WorkerHandle>) {
    let WorkerHandle { status, wake } = &*handle;
    loop {
        let began = Instant::now();
        status.lock().busy_since = Some(began);
        let has_panicked = AssertUnwindSafe(worker.step()).catch_unwind().await.is_err();
        let WorkerStatus { name, pause, .. } = {
            let mut status = status.lock();
            status.steps += 1;
            status.panics += u64::from(has_panicked);
            (status.last_step, status.busy_since) = (Some(began.elapsed()), None);
            *status
        };
        if has_panicked {
            tracing::error!(worker = name, "a worker's step panicked, which is a bug; will retry");
        }

        tokio::select! {
            biased;
            () = wake.notified() => {}
            () = moments::pause(pause) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_woken_worker_runs_one_step_that_starts_after_the_request() {
        const STEP: Duration = Duration::from_secs(10);
        let workers = Workers::default();
        workers.spawn(Worker {
            name: "hourly",
            pause: Duration::from_secs(3600),
            state: (),
            step: |()| Box::pin(tokio::time::sleep(STEP)),
        });

        // The running step may have missed the change that the caller wants processed.
        tokio::time::sleep(STEP / 2).await;
        for _ in 0..3 {
            assert_eq!(workers.wake("hourly").unwrap().next_step(), 2);
        }
        tokio::time::sleep(10 * STEP).await;
        assert_eq!(workers.statuses()[0].steps, 2);

        assert_eq!(workers.wake("hourly").unwrap().next_step(), 3);
        tokio::time::sleep(10 * STEP).await;
        assert_eq!(workers.statuses()[0].steps, 3);

        assert!(workers.wake("daily").is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn workers_outlive_their_panics_tell_how_they_are_and_stop_together() {
        let (workers, pause) = (Workers::default(), Duration::from_secs(1));
        workers.spawn(Worker {
            name: "hangs",
            pause,
            state: (),
            step: |()| Box::pin(std::future::pending()),
        });
        workers.spawn(Worker {
            name: "fails once",
            pause,
            state: 0,
            step: |count| {
                *count += 1;
                Box::pin(async { assert!(*count > 1, "the first step fails") })
            },
        });
        while workers.statuses()[0].steps < 3 {
            tokio::time::sleep(pause).await;
        }
        workers.stop().await;
        let [failing, hanging] = workers.statuses()[..] else { panic!("there are two workers") };
        assert_eq!((failing.name, failing.panics, failing.busy_since), ("fails once", 1, None));
        assert!(hanging.steps == 0 && hanging.busy_since.is_some(), "{hanging:?}");
        tokio::time::sleep(20 * pause).await;
        assert_eq!(workers.statuses()[0].steps, failing.steps);
    }
}
