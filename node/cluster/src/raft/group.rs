//! All Raft groups of a node: started, monitored, and stopped in order. `replica` is one group, and
//! `startup` opens the data directory.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};
use vaultaire_proto::GroupId;
use vaultaire_proto::row::ClusterRow;

use super::allowed_commands::AllowedCommands;
use super::directory::Directory;
use super::disk_watchdog::{self, DiskStall};
use super::replica::{GroupMetrics, NodeServices, Replica};
use super::startup::{GroupsConfig, Startup};
use super::sync_batcher::{SyncBatcher, WriteCounter};
use super::{clocks, purge};
use crate::error::Error;
use crate::journal::handle::Journal;
use crate::journal::{Report, Stats};
use crate::runtime::executor::{Executor, blocking};
use crate::tables::Store;

/// How long a shutdown waits for openraft's tasks to drop the journal.
const RELEASE_WAIT: Duration = Duration::from_secs(5);
const RELEASE_POLL: Duration = Duration::from_millis(5);

/// How long a shutdown waits for other nodes to take over the leadership.
const TRANSFER_LEADERSHIP_WAIT: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub struct StartedGroups {
    pub groups: Groups,
    pub cluster: ClusterRow,
    pub report: StartReport,
}

#[derive(Clone, Debug)]
pub struct StartReport {
    /// Whether this start created the cluster.
    pub founded: bool,
    pub took_ms: u64,
    pub journal: Report,
    /// Where each group's log ended before this start. If other nodes vote too, they may have had a longer log,
    /// and this node may know that those entries were acknowledged.
    pub log_ends: BTreeMap<GroupId, u64>,
}

/// The Raft groups of this node. The owner stops them with `shutdown`.
pub struct Groups {
    groups: Vec<Arc<Replica>>,
    /// `None` if this node has no groups.
    store: Option<Arc<Store>>,
    sync_batcher: Arc<SyncBatcher>,
    directory: Arc<Directory>,
    journal: Mutex<Option<Arc<Journal>>>,
    tasks: Mutex<Vec<JoinHandle<()>>>,
    stop: CancellationToken,
    place: Executor,
    stall: Arc<DiskStall>,
    allowed_commands: Arc<AllowedCommands>,
    /// Stops the tasks if `shutdown` is never called.
    _guard: DropGuard,
}

impl std::fmt::Debug for Groups {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Groups").field("groups", &self.groups.len()).finish_non_exhaustive()
    }
}

impl Groups {
    /// For a gateway, which has no groups.
    pub fn none() -> Self {
        let stop = CancellationToken::new();
        Self {
            groups: Vec::new(),
            store: None,
            sync_batcher: Arc::new(SyncBatcher::new(Weak::new())),
            directory: Arc::default(),
            journal: Mutex::default(),
            tasks: Mutex::default(),
            _guard: stop.clone().drop_guard(),
            stop,
            place: Executor::Threads,
            stall: Arc::default(),
            allowed_commands: Arc::default(),
        }
    }

    /// Opens the data, starts every group, and founds the cluster if there is none. Returns once
    /// all groups have a leader and have applied everything that may have been acknowledged before.
    ///
    /// Boxed, so that openraft is compiled here and not in the crate that awaits it.
    #[inline(never)]
    pub fn start(config: GroupsConfig) -> BoxFuture<'static, Result<StartedGroups, Error>> {
        Box::pin(async move {
            let began = Instant::now();
            let directory = Arc::clone(&config.directory);
            let (node, clock) = (config.node, Arc::clone(&config.clock));
            let place = config.machine.place();
            let (mut startup, journal_report) = Startup::open(config).await?;
            let control = startup.start_control_group().await?;
            let cluster = startup.cluster_row(&control)?;
            let mut groups = vec![control];
            groups.extend(startup.start_shards(&cluster).await?);
            let stop = startup.services.stop.clone();
            startup.spawn(purge::run(groups.clone(), stop.clone()));
            startup.spawn(clocks::report_wrong_clocks(node, clock, stop.clone()));
            let stall = Arc::default();
            let watched =
                (groups.clone(), Arc::clone(&startup.services.journal), Arc::clone(&stall));
            startup.spawn(disk_watchdog::run(watched.0, watched.1, watched.2, stop.clone()));
            let took_ms = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
            let Startup { services, store, tasks, founded, guard, mut log_ends, terms, .. } =
                startup;
            for group in groups.iter().filter(|group| !group.is_sole_voter()) {
                let term = terms.get(&group.id).copied().unwrap_or(u64::MAX);
                log_ends.insert(group.id, group.last_applied_until(term));
            }
            let NodeServices { journal, sync_batcher, .. } = services;
            let report = StartReport { founded, took_ms, journal: journal_report, log_ends };
            tracing::info!(groups = groups.len(), founded, took_ms, "the Raft groups are ready");
            let (journal, tasks) = (Mutex::new(Some(journal)), Mutex::new(tasks));
            Ok(StartedGroups {
                groups: Self {
                    groups,
                    store: Some(store),
                    sync_batcher,
                    directory,
                    journal,
                    tasks,
                    stop,
                    place,
                    stall,
                    allowed_commands: Arc::default(),
                    _guard: guard,
                },
                cluster,
                report,
            })
        })
    }

    /// One item per group, the control group first.
    pub fn metrics(&self) -> Vec<GroupMetrics> {
        self.groups.iter().map(|group| group.metrics()).collect()
    }

    /// This node's groups, the control group first.
    pub fn replicas(&self) -> &[Arc<Replica>] {
        &self.groups
    }

    /// The executor for blocking work.
    pub fn place(&self) -> &Executor {
        &self.place
    }

    pub fn allowed_commands(&self) -> &Arc<AllowedCommands> {
        &self.allowed_commands
    }

    pub fn stall(&self) -> Arc<DiskStall> {
        Arc::clone(&self.stall)
    }

    /// Sets the function that counts this node's writes in progress, which decides how many
    /// commands share a sync. Commands for groups that other nodes lead do not count.
    pub fn count_writes_with(&self, writes: WriteCounter) {
        let shards: Vec<Weak<Replica>> = self.groups.iter().skip(1).map(Arc::downgrade).collect();
        self.sync_batcher.count_writes_with(Box::new(move || {
            let leads = |shard: &&Weak<Replica>| shard.upgrade().is_some_and(|shard| shard.leads());
            let led = shards.iter().filter(leads).count() as u64;
            writes().saturating_mul(led).checked_div(shards.len() as u64).unwrap_or(0)
        }));
    }

    /// Transfers the leadership of every group that this node leads, so that its absence need not
    /// be noticed first. Where no other node can take over, an election follows.
    pub async fn transfer_leadership(&self) {
        let handed = self
            .groups
            .iter()
            .map(|group| group.transfer_leadership_to_any(TRANSFER_LEADERSHIP_WAIT));
        join_all(handed).await;
    }

    /// `None` once it is closed. A shutdown waits for the returned reference.
    pub fn open_journal(&self) -> Option<Arc<Journal>> {
        self.journal.lock().clone()
    }

    /// The journal's counters; zero once it is closed.
    pub fn journal(&self) -> Stats {
        self.journal.lock().as_ref().map(|journal| journal.stats()).unwrap_or_default()
    }

    /// Syncs the tables. Writes are durable without it; it shortens the start after a power cut.
    pub async fn persist(&self) -> Result<(), Error> {
        let Some(store) = self.store.clone() else { return Ok(()) };
        blocking(&self.place, move || {
            store.persist();
            Ok(())
        })
        .await
    }

    /// Refuses new commands, finishes queued ones, then stops Raft and tables. Idempotent.
    pub async fn shutdown(&self) -> Result<(), Error> {
        let Some(journal) = self.journal.lock().take() else { return Ok(()) };
        self.stop.cancel();
        self.directory.clear();
        let tasks = std::mem::take(&mut *self.tasks.lock());
        for task in tasks {
            if let Err(error) = task.await {
                tracing::error!(%error, "a Raft task failed before it was stopped");
            }
        }
        // A second call would find nothing to stop, so each step runs even if one before failed.
        let mut result = Ok(());
        for group in &self.groups {
            result = result.and(group.shutdown().await);
        }
        let store = self.store.clone();
        let closed = blocking(&self.place, move || {
            store.iter().for_each(|store| store.close());
            Ok(())
        });
        let result = result.and(closed.await);
        release(journal, self.groups.len()).await;
        result
    }
}

/// Waits until openraft's last task has dropped the journal, so that it is closed when the groups are
/// dropped. Each of them keeps it until then, to answer questions about its log.
async fn release(journal: Arc<Journal>, groups: usize) {
    let deadline = Instant::now() + RELEASE_WAIT;
    while Arc::strong_count(&journal) > groups + 1 {
        if Instant::now() >= deadline {
            return tracing::warn!(
                "the journal is still in use; it is closed when its last user finishes"
            );
        }
        tokio::time::sleep(RELEASE_POLL).await;
    }
}
