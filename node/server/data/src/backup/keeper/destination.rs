//! Keeps the metadata backups on one backend current: decides which backup is due, and when to retry after a failure.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};
use vaultaire_cluster::error::Error;
use vaultaire_cluster::runtime::executor::{Executor, blocking};
use vaultaire_proto::TimeMs;
use vaultaire_router::targets::BackendSelector;
use vaultaire_runtime::config::gc::millis;
use vaultaire_storage::backoff::Backoff;
use vaultaire_storage::error::Class;

use super::chain::{self, Chain, Extension};
use super::plan::Plan;
use super::{retention, scrub};
use crate::backup::create::BackupSource;
use crate::backup::mirror::{MirrorFile, MirrorHandle};

const CHANGES_BACKOFF: Backoff = Backoff::new(Duration::from_secs(5), Duration::from_secs(60));

/// The backoff after a failed full backup, whose upload may have been billed.
const FULL_BACKOFF: Backoff = Backoff::new(Duration::from_secs(20), Duration::from_secs(3600));

/// Only backups on disks are scrubbed. A cloud provider checks its own media, and charges for reads.
const SCRUB_EVERY: Duration = Duration::from_secs(6 * 3600);

const RUN_MAX: Duration = Duration::from_secs(12 * 3600);

/// With this much new log, an incremental backup is due early, so that the log can be purged.
const PENDING_BYTES_MAX: u64 = 16 << 20;

/// A disk gets a full backup early once its incremental ones exceed both this and twice the last full one.
const CHANGES_BYTES_MAX: u64 = 256 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Urgency {
    WhenDue,
    /// Store an incremental backup now, regardless of the interval.
    Now,
}

/// The state of a destination, readable while a backup runs.
#[derive(Clone, Debug, Default)]
pub struct Report {
    pub full_at: TimeMs,
    pub restorable_until: TimeMs,
    pub problem: Option<String>,
    pub mirror: MirrorHandle,
}

#[derive(Debug)]
pub struct Destination {
    source: BackupSource,
    targets: Arc<BackendSelector>,
    /// Limits how many destinations read all tables at once.
    scans: Arc<Semaphore>,
    report: Arc<Mutex<Report>>,
    chain: Option<Chain>,
    /// When the last incremental backup was stored, and how many log bytes this process had written by then.
    last_changes: Option<(Instant, u64)>,
    has_old_backups: bool,
    /// When the full backup was written or last read.
    checked_at: Option<Instant>,
    /// When the newest mirror on this disk began.
    mirror_began: TimeMs,
    failures: Failures,
    full_failures: Failures,
}

#[derive(Debug, Default)]
struct Failures {
    count: u32,
    last: Option<(Instant, String)>,
}

impl Destination {
    pub fn new(
        source: BackupSource,
        targets: Arc<BackendSelector>,
        scans: Arc<Semaphore>,
        report: Arc<Mutex<Report>>,
    ) -> Self {
        Self {
            source,
            targets,
            scans,
            report,
            chain: None,
            last_changes: None,
            has_old_backups: false,
            checked_at: None,
            mirror_began: TimeMs(0),
            failures: Failures::default(),
            full_failures: Failures::default(),
        }
    }

    pub async fn run(&mut self, plan: &Plan, urgency: Urgency) {
        if urgency == Urgency::WhenDue && self.failures.is_waiting() {
            return;
        }

        let outcome = timeout(RUN_MAX, self.store_due(plan, urgency)).await;
        let outcome =
            outcome.unwrap_or_else(|_| Err(Error::engine("the backend", "it does not respond")));
        self.failures.record(outcome, CHANGES_BACKOFF);

        let failure = self.failures.last.as_ref().or(self.full_failures.last.as_ref());
        self.report.lock().problem = failure.map(|(_, why)| why.clone());
    }

    async fn store_due(&mut self, plan: &Plan, urgency: Urgency) -> Result<(), Error> {
        let closed = || Error::Unmet("it is not open on this node".to_owned());
        let backend = plan.backend.as_ref().ok_or_else(closed)?;
        if let Some(disk) = plan.disk.clone().filter(|_| !self.has_mirror()) {
            end_mirrors(disk).await?;
        }

        // The second round begins a new chain in place of a broken one.
        for _ in 0..2 {
            let settings = chain::fingerprint(&self.source, plan);
            let mut chain = match self.chain.take().filter(|chain| chain.label.settings == settings)
            {
                Some(chain) => chain,
                None => Chain::open(&self.source, backend, plan).await?,
            };
            chain.backend = Arc::clone(backend);

            let is_intact = self.extend(&mut chain, plan, urgency).await;
            if !matches!(is_intact, Ok(false)) {
                self.chain = Some(chain);
                return is_intact.map(drop);
            }
        }
        Err(Error::Unmet("the log was purged during the full backup".to_owned()))
    }

    /// Returns whether the chain can still be continued.
    async fn extend(
        &mut self,
        chain: &mut Chain,
        plan: &Plan,
        urgency: Urgency,
    ) -> Result<bool, Error> {
        // Startup and `flush` wait for this run.
        let is_awaited = urgency == Urgency::Now || self.last_changes.is_none();

        // The incremental backup comes first, since a full backup takes long.
        let is_due = self.are_changes_due(plan, urgency);
        if chain.full.is_some() && is_due && !self.store_changes(chain, plan).await? {
            return Ok(false);
        }

        if !is_awaited
            && plan.disk.is_some()
            && self.checked_at.is_none_or(|at| at.elapsed() >= SCRUB_EVERY)
        {
            self.scrub(chain).await;
        }

        if self.is_full_due(chain, plan) && !self.full_failures.is_waiting() {
            // Without incremental backups, each full backup is a chain of its own.
            if plan.changes_every.is_none() {
                chain.skip_to_present(plan)?;
            }

            // The log mirror cannot start before the first backup on its disk, so that backup skips the queue.
            let permit = if plan.has_mirror { None } else { self.scans.acquire().await.ok() };
            let stored = chain.store_full(plan).await;
            drop(permit);

            if self.full_failures.record(stored, FULL_BACKOFF) {
                tracing::info!(backend = chain.backend.name(), "a metadata backup was stored");
                self.has_old_backups = true;
                self.checked_at = Some(Instant::now());
                if !self.store_changes(chain, plan).await? {
                    return Ok(false);
                }
            }
        }

        if let Some(full) = &chain.full {
            let mut report = self.report.lock();
            report.full_at = full.taken_at;
            report.restorable_until = report.restorable_until.max(full.taken_at);
        }
        if self.has_old_backups && chain.full.is_some() {
            retention::delete_old(&chain.backend, self.source.cluster.cluster, plan, &chain.label)
                .await?;
            self.has_old_backups = false;
        }
        Ok(true)
    }

    /// Makes a full backup due if the present ones cannot be restored.
    async fn scrub(&mut self, chain: &mut Chain) {
        let Some(full) = &chain.full else { return };
        self.checked_at = Some(Instant::now());

        if let Err(error) = scrub::check(&self.source, chain, full).await {
            tracing::warn!(%error, "a metadata backup cannot be restored, and will be replaced; check this disk");
            self.report.lock().restorable_until = TimeMs(0);
            chain.full = None;
        }
    }

    fn are_changes_due(&self, plan: &Plan, urgency: Urgency) -> bool {
        let Some(every) = plan.changes_every else { return false };
        let Some((stored_at, log_bytes)) = self.last_changes else { return true };

        urgency == Urgency::Now
            || stored_at.elapsed() >= every
            || self.log_bytes() - log_bytes >= PENDING_BYTES_MAX
            || (plan.has_mirror && !self.has_mirror())
    }

    fn is_full_due(&self, chain: &Chain, plan: &Plan) -> bool {
        let Some(full) = &chain.full else { return true };
        let is_outgrown = chain.changes_bytes > CHANGES_BYTES_MAX.max(2 * full.size_bytes);

        self.source.clock.now() >= full.taken_at.plus_ms(millis(plan.every))
            || (is_outgrown && plan.disk.is_some() && !plan.is_scheduled)
    }

    /// Returns whether the chain can still be continued.
    async fn store_changes(&mut self, chain: &mut Chain, plan: &Plan) -> Result<bool, Error> {
        let began = (Instant::now(), self.log_bytes());
        if !has_both_ends(chain).await? {
            // If the backup was deleted from the backend, blobs may have been deleted too.
            if chain.full.is_some() {
                self.targets.damaged.request_scrub(chain.backend.id());
            }
            self.report.lock().restorable_until = TimeMs(0);
            return Ok(false);
        }

        let Extension::CompleteUntil(until) = chain.store_changes(plan).await? else {
            return Ok(false);
        };
        self.last_changes = Some(began);
        self.report.lock().restorable_until = until;

        if let Some(disk) = plan.disk.clone() {
            self.renew_mirror(chain, plan, disk, until).await?;
        }
        Ok(true)
    }

    /// Starts a new log mirror at the end of the chain, and deletes the mirror files that the chain has superseded.
    async fn renew_mirror(
        &mut self,
        chain: &mut Chain,
        plan: &Plan,
        disk: PathBuf,
        until: TimeMs,
    ) -> Result<(), Error> {
        if plan.has_mirror {
            let began_at = chain.next_name();
            let file = MirrorFile::new(&disk, self.source.cluster.generation, began_at);
            let start = chain.empty_increment(plan);
            let journal = chain.journal()?;
            let cipher = chain.cipher(plan);
            let other_disks = plan.other_disks.clone();

            let attach = move || file.attach(&journal, start, cipher, other_disks);
            let handle = blocking(&Executor::Threads, attach).await?;
            self.report.lock().mirror = handle;
            self.mirror_began = began_at;
        }

        let needed_since = if self.has_mirror() { self.mirror_began } else { until };
        let plan = plan.clone();
        blocking(&Executor::Threads, move || {
            for file in MirrorFile::list(&disk)? {
                if file.began_at < needed_since && retention::may_delete(&plan, file.began_at) {
                    std::fs::remove_file(&file.path)
                        .map_err(|source| Error::file("remove", &file.path, source))?;
                }
            }
            Ok(())
        })
        .await
    }

    fn has_mirror(&self) -> bool {
        self.report.lock().mirror.is_attached()
    }

    fn log_bytes(&self) -> u64 {
        self.source.groups.replicas().iter().map(|replica| replica.appended_bytes()).sum()
    }
}

impl Failures {
    fn is_waiting(&self) -> bool {
        self.last.as_ref().is_some_and(|(retry_at, _)| Instant::now() < *retry_at)
    }

    /// Returns whether the outcome is a success.
    fn record(&mut self, outcome: Result<(), Error>, backoff: Backoff) -> bool {
        let Err(error) = outcome else {
            *self = Self::default();
            return true;
        };

        let pause = backoff.nth(self.count);
        tracing::warn!(%error, ?pause, "a backup failed; will retry");
        self.count = self.count.saturating_add(1);
        self.last = Some((Instant::now() + pause, error.to_string()));
        false
    }
}

/// Whether the full backup and the last increment still exist. An evacuation, an operator, a provider's lifecycle rule
/// or the rollback of a store may have removed them.
async fn has_both_ends(chain: &Chain) -> Result<bool, Error> {
    let Some(full) = &chain.full else { return Ok(false) };

    for key in [&full.key].into_iter().chain(&chain.last_increment) {
        match chain.backend.head(key).await {
            Ok(_) => {}
            Err(error) if error.class() == Class::Missing => return Ok(false),
            Err(error) => return Err(error.into()),
        }
    }
    Ok(true)
}

/// Marks the mirror files on a disk as ended. The journal no longer writes there, so none may claim to be complete.
async fn end_mirrors(disk: PathBuf) -> Result<(), Error> {
    let end_all = move || MirrorFile::list(&disk)?.iter_mut().try_for_each(MirrorFile::end);
    blocking(&Executor::Threads, end_all).await
}
