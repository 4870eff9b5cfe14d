//! The worker that stores metadata backups on the backends that hold the data.
//!
//! `plan` decides which backups each backend gets. Each `destination` runs in its own task, so that a slow cloud delays
//! no disk, and writes a `chain` of full and incremental backups. `retention` deletes old backups, `scrub` finds
//! corrupt ones, `mirror_disk` chooses the disk for the log mirror (a synchronous copy of a sole voter's log), and
//! `health` reports problems.

pub mod plan;
mod destination;
pub mod chain;
mod retention;
mod scrub;
mod mirror_disk;
mod health;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, Semaphore};
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;
use tracing::Instrument;
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::peer_services::command_level::CommandLevelCheck;
use vaultaire_cluster::runtime::executor::{Executor, blocking};
use vaultaire_proto::catalog::queries;
use vaultaire_proto::{Consistency, GroupId, NodeId, Operation, TimeMs};
use vaultaire_router::targets::BackendSelector;
use vaultaire_runtime::config::settings::BackupSettings;
use vaultaire_runtime::metrics::Metrics;
use vaultaire_storage::config::DiskConfig;
use vaultaire_storage::registry::Registry;

use self::destination::{Destination, Report, Urgency};
use self::mirror_disk::Devices;
use self::plan::Plan;
use crate::backup::create::BackupSource;

pub const PAUSE: Duration = Duration::from_secs(5);

/// How long a step waits for its destinations. Slower ones continue in the background.
const STEP_WAIT_MAX: Duration = Duration::from_secs(5);

/// How long startup waits for the first backup, which the log mirror needs.
const START_WAIT_MAX: Duration = Duration::from_secs(30);

const CONCURRENT_SCANS_MAX: usize = 2;

/// The parts of a node that backups need.
#[derive(Debug)]
pub struct KeeperContext {
    pub is_enabled: bool,
    pub settings: Option<BackupSettings>,
    pub node: NodeId,
    pub data_dir: PathBuf,
    /// The disks of this node, by the names of their backends.
    pub disks: BTreeMap<String, DiskConfig>,
    pub source: BackupSource,
    pub registry: Arc<Registry>,
    pub targets: Arc<BackendSelector>,
    pub proposer: Proposer,
    pub support: CommandLevelCheck,
    pub metrics: Arc<Metrics>,
}

#[derive(Debug)]
pub struct BackupKeeper {
    ctx: KeeperContext,
    devices: AsyncMutex<Devices>,
    /// The disks on other devices than the data directory.
    separate_disks: Mutex<BTreeSet<String>>,
    running: Mutex<BTreeMap<String, RunningDestination>>,
    scans: Arc<Semaphore>,
    needs_mirror: AtomicBool,
}

#[derive(Debug)]
struct RunningDestination {
    plan: Plan,
    since: TimeMs,
    /// Locked by its task.
    destination: Arc<AsyncMutex<Destination>>,
    report: Arc<Mutex<Report>>,
    task: Option<AbortOnDropHandle<()>>,
}

impl KeeperContext {
    fn leads(&self) -> bool {
        self.source.groups.replicas().first().is_some_and(|control| control.leads())
    }
}

impl BackupKeeper {
    pub fn new(ctx: KeeperContext) -> Self {
        Self {
            ctx,
            devices: AsyncMutex::default(),
            separate_disks: Mutex::default(),
            running: Mutex::default(),
            scans: Arc::new(Semaphore::new(CONCURRENT_SCANS_MAX)),
            needs_mirror: AtomicBool::new(false),
        }
    }

    /// Attaches the log mirror before a sole voter serves.
    pub async fn start(&self) {
        if !self.ctx.source.groups.replicas().first().is_some_and(|control| control.is_sole_voter())
        {
            return;
        }

        // After an upgrade, default backups wait for the new command level.
        self.ctx.support.step().await;

        // A disk that fails is replaced in the second round.
        for _ in 0..2 {
            self.begin(Urgency::WhenDue).await;
            self.wait_for(|plan| plan.has_mirror, START_WAIT_MAX / 2).await;
            if self.has_mirror() {
                break;
            }
        }

        // A new passphrase decrypts no backup until the next full backup is stored.
        self.wait_for(|plan| plan.passphrase.is_some(), STEP_WAIT_MAX / 2).await;
    }

    pub async fn step(&self) {
        self.begin(Urgency::WhenDue).await;
        self.wait_for(|_| true, STEP_WAIT_MAX).await;
        self.publish_metrics().await;
    }

    /// Stores the latest changes on all destinations that respond in time.
    pub async fn flush(&self) {
        self.wait_for(|_| true, STEP_WAIT_MAX / 2).await;
        self.begin(Urgency::Now).await;
        self.wait_for(|_| true, STEP_WAIT_MAX).await;
    }

    /// Cancels the backups in progress. The mirror stays attached until the journal closes.
    pub fn stop(&self) {
        self.running.lock().clear();
    }

    /// Starts a task for each destination that has none.
    async fn begin(&self, urgency: Urgency) {
        if !self.ctx.is_enabled {
            return;
        }
        let plans = match self.plans().await {
            Ok(plans) => plans,
            Err(error) => return tracing::warn!(%error, "backups are postponed"),
        };

        let mut running = self.running.lock();
        running.retain(|name, _| plans.contains_key(name));

        for (name, plan) in plans {
            let span = tracing::warn_span!("backup", backend = name);
            let entry = running.entry(name).or_insert_with(|| self.new_destination(&plan));
            entry.plan = plan.clone();

            if let Ok(mut destination) = Arc::clone(&entry.destination).try_lock_owned() {
                let run = async move { destination.run(&plan, urgency).await };
                entry.task = Some(AbortOnDropHandle::new(tokio::spawn(run.instrument(span))));
            }
        }
    }

    fn new_destination(&self, plan: &Plan) -> RunningDestination {
        let report = Arc::default();
        let destination = Destination::new(
            self.ctx.source.clone(),
            Arc::clone(&self.ctx.targets),
            Arc::clone(&self.scans),
            Arc::clone(&report),
        );
        RunningDestination {
            plan: plan.clone(),
            since: self.ctx.source.clock.now(),
            destination: Arc::new(destination.into()),
            report,
            task: None,
        }
    }

    async fn plans(&self) -> Result<BTreeMap<String, Plan>, Error> {
        let status =
            queries::cluster_status(self.ctx.proposer.catalog(), Consistency::Stale).await?;
        self.retain_data(status.kept_for_backups_ms).await?;
        let mut plans = plan::all(&self.ctx, &status).await?;

        let mut devices = self.devices.lock().await;
        let separate_disks = devices.separate_disks(&self.ctx.data_dir, &plans).await;
        let chosen = mirror_disk::choose(&self.ctx, &separate_disks, &plans, &self.reports());
        *self.separate_disks.lock() = separate_disks;

        let had_mirror = self.needs_mirror.swap(chosen.is_some(), Ordering::Relaxed);

        let others = plans
            .iter()
            .filter(|(name, plan)| Some(*name) != chosen.as_ref() && plan.backend.is_some());
        let other_disks = others.filter_map(|(_, plan)| plan.disk.clone()).collect();

        if let Some(plan) = chosen.and_then(|name| plans.get_mut(&name)) {
            plan.has_mirror = true;
            plan.other_disks = other_disks;
        } else if (had_mirror || self.has_mirror())
            && let Some(journal) = self.ctx.source.groups.open_journal()
        {
            blocking(&Executor::Threads, move || {
                journal.detach_mirror();
                Ok(())
            })
            .await?;
        }
        Ok(plans)
    }

    /// Makes all nodes keep the deleted data that a scheduled backup may refer to.
    async fn retain_data(&self, current_ms: u64) -> Result<(), Error> {
        let wanted_ms = self.ctx.settings.as_ref().map(|settings| settings.kept_ms);
        let Some(kept_ms) = wanted_ms.filter(|wanted| *wanted != current_ms && self.ctx.leads())
        else {
            return Ok(());
        };

        let keep = Operation::KeepForBackups { kept_ms };
        self.ctx.support.ensure(&keep).await?;
        self.ctx.proposer.commit_accepted("backups", GroupId::CONTROL, keep).await.map(drop)
    }

    async fn wait_for(&self, is_meant: fn(&Plan) -> bool, wait_max: Duration) {
        let meant =
            |one: &RunningDestination| is_meant(&one.plan).then(|| Arc::clone(&one.destination));
        let destinations = Vec::from_iter(self.running.lock().values().filter_map(meant));

        let all_idle = async {
            for destination in destinations {
                drop(destination.lock().await);
            }
        };
        _ = timeout(wait_max, all_idle).await;
    }

    fn reports(&self) -> BTreeMap<String, Report> {
        self.running
            .lock()
            .iter()
            .map(|(name, one)| (name.clone(), one.report.lock().clone()))
            .collect()
    }

    fn has_mirror(&self) -> bool {
        self.reports().values().any(|report| report.mirror.is_attached())
    }
}
