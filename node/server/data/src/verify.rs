//! Verifies the catalog against the stored data while the node serves. `rows` checks that every referenced blob exists
//! and is intact, and `orphans` then checks that every stored blob has a row. Damaged copies are reported to the repair
//! worker. After a restore or rollback of the metadata, `relinking` relinks blobs that had moved since.

mod blocks;
pub mod compare;
pub mod orphans;
pub mod imported;
mod unindexed;
mod missing;
pub mod missing_copies;
mod duplicates;
pub mod lost_versions;
mod lost_keys;
mod relinking;
pub mod tally;
pub mod rows;
pub mod calls;
pub(crate) mod checkpoint;
mod messages;
mod outages;
mod run;
pub mod running;
pub mod stored;
pub mod relink;
mod unknown_blob;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::peer_services::command_level::CommandLevelCheck;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::object::Location;
use vaultaire_proto::row::{BackendRow, BlobOwner};
use vaultaire_proto::{BackendId, BucketId, Consistency, GroupId, NodeId, Operation, Response};
use vaultaire_router::key_ring::KeyRing;
use vaultaire_router::targets::BackendSelector;
use vaultaire_runtime::admin::{
    FindingKind, VerifyCheckpoint, VerifyPhase, VerifyProgress, VerifySummary,
};
use vaultaire_runtime::grpc::control::ControlPlane;
use vaultaire_runtime::grpc::labels::short_backend;
use vaultaire_storage::envelope::Envelope;
use vaultaire_storage::registry::Registry;

use crate::accesses::objects::InternalBucket;
use crate::backends::BackendsContext;
use crate::backends::blob_check::UnresponsiveBackends;
use crate::backends::sync::BackendSync;
use crate::verify::checkpoint::Start;
use crate::verify::compare::Comparer;
use crate::verify::missing_copies::MissingCopies;
use crate::verify::outages::Outages;
use crate::verify::relinking::Relinking;
use crate::verify::rows::Unchecked;
use crate::verify::running::RunningChecks;

/// Copies between two progress reports.
const PROGRESS_EVERY: u64 = 200;

/// A check waits up to five seconds until this node can reach all backends.
const BACKENDS_CHECKS_MAX: u32 = 20;
const BACKENDS_PAUSE: Duration = Duration::from_millis(250);

const STORE_MISSING_MAX: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    /// Whether to read every byte. Otherwise only presence and size are checked.
    pub checksums: bool,
    /// Limits the check to this backend.
    pub backend: Option<BackendId>,
    /// Whether to report blobs of earlier catalog generations that have no row, although a sweep will delete them.
    pub unswept: bool,
    /// Whether to register unknown write epochs of earlier generations, so that sweeps can delete their blobs.
    pub adopts: bool,
    /// Whether to relink missing copies to identical blobs elsewhere, while deletions are paused after a recovery.
    pub relinks: bool,
    /// Whether unencrypted blobs in clouds are read to identify them.
    pub reads_clouds: bool,
    /// How many more of those bytes may be read even without `reads_clouds`.
    pub cloud_read_bytes: u64,
    /// Whether archives are asked to restore the blobs that cannot be examined there.
    pub restores_archived: bool,
    pub adds_block_checksums: bool,
}

#[derive(Clone, Debug)]
pub enum Event {
    Progress(VerifyProgress),
    Finding(Finding),
    Checkpoint(Box<VerifyCheckpoint>),
    Summary(VerifySummary),
}

/// A problem that a check found. Fields that do not apply are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Finding {
    pub kind: FindingKind,
    pub backend: String,
    pub backend_key: String,
    pub bucket: String,
    pub object_key: String,
    pub version_id: String,
    /// The number of unchecked copies, if the finding is about a whole backend.
    pub unchecked_copies: u64,
    /// For a blob without a row: when it was written according to its backend, and its size.
    pub written_ms: u64,
    pub size_bytes: u64,
    /// The size of the object or part, according to that blob's label.
    pub content_bytes: Option<u64>,
    pub detail: String,
    /// Why a blob without a row could not be examined.
    pub unexamined_reason: String,
    pub is_archived: bool,
    /// Whether that blob is newer than every version of the key that it names, or is a lost version.
    pub is_unrecovered: bool,
    /// Whether that blob is under Object Lock, and no version has its content.
    pub is_locked: bool,
    /// Whether a later examination of that blob may succeed.
    pub may_get_name: bool,
    pub envelope: Option<Envelope>,
}

/// Receives the events. The check ends when the receiver is dropped.
pub type Events = mpsc::Sender<Result<Event, Error>>;

#[derive(Debug)]
pub struct Verifier {
    proposer: Proposer,
    registry: Arc<Registry>,
    targets: Arc<BackendSelector>,
    options: Options,
    events: Events,
    start: Start,
    sends_checkpoints: bool,
    outages: Outages,
    unresponsive: Arc<UnresponsiveBackends>,
    unchecked: BTreeMap<BackendId, Unchecked>,
    summary: VerifySummary,
    /// The progress counters that the summary does not include.
    progress: VerifyProgress,
    /// The internal bucket of the access log. It is checked but not counted, since clients cannot see it.
    log_bucket: Option<BucketId>,
    /// Whether deletions are paused because the metadata was restored or rolled back.
    keeps_unknown: bool,
    relinking: Option<Relinking>,
    salvaged: lost_versions::SalvagedVersions,
    /// Decrypts the object names in the labels of unknown blobs. `None`: they stay encrypted.
    keys: Option<Arc<KeyRing>>,
    /// For each master key seen so far, whether it is lost.
    lost_keys: BTreeMap<u32, bool>,
    /// The copies of the current page that already have a damage record.
    recorded_damage: Vec<Location>,
    /// Checks whether every node supports the commands that relink a copy.
    support: Option<CommandLevelCheck>,
    missing: MissingCopies,
    /// The bucket in which `missing` is stored. `None`: it is not stored.
    objects: Option<InternalBucket>,
}

impl Verifier {
    pub fn new(
        proposer: Proposer,
        registry: Arc<Registry>,
        targets: Arc<BackendSelector>,
        options: Options,
        events: Events,
    ) -> Self {
        Self {
            proposer,
            registry,
            targets,
            options,
            events,
            start: Start::default(),
            sends_checkpoints: false,
            outages: Outages::new(false),
            unresponsive: Arc::default(),
            unchecked: BTreeMap::new(),
            summary: VerifySummary::default(),
            progress: VerifyProgress::default(),
            log_bucket: None,
            keeps_unknown: false,
            relinking: options.relinks.then(Relinking::default),
            salvaged: lost_versions::SalvagedVersions::default(),
            keys: None,
            lost_keys: BTreeMap::new(),
            recorded_damage: Vec::new(),
            support: None,
            missing: MissingCopies::default(),
            objects: None,
        }
    }

    /// A check that can also decrypt names, and ask other nodes for their command level.
    pub fn of_admin(ctx: &VerifyContext, options: Options, events: Events) -> Self {
        let registry = Arc::clone(&ctx.registry);
        let targets = Arc::clone(&ctx.targets);

        Self {
            keys: Some(Arc::clone(&ctx.objects.keys)),
            objects: Some(ctx.objects.clone()),
            support: Some(ctx.control.command_levels.clone()),
            ..Self::new(ctx.proposer.clone(), registry, targets, options, events)
        }
    }

    /// Runs until the summary is sent, or an error makes further checks impossible.
    pub async fn run(mut self) -> Result<(), Error> {
        let started = Instant::now();
        self.await_backends().await?;
        self.count_totals().await?;
        let status = queries::cluster_status(self.proposer.catalog(), Consistency::Linearizable);
        let status = status.await?;
        self.log_bucket = status.log_bucket;
        self.keeps_unknown = status.unreconciled_since.is_some();
        if let Some(relinking) = &mut self.relinking {
            let rows =
                queries::backends(self.proposer.catalog(), Consistency::Linearizable).await?;
            relinking
                .lost_backends
                .extend(rows.iter().filter(|row| row.state.is_gone()).map(|row| row.id));
        }
        let shards: Vec<GroupId> = self.proposer.shards().collect();
        for shard in &shards {
            if !self.start.skips(VerifyPhase::Catalog, shard.0.into()) {
                self.check_blobs(*shard).await?;
            }
        }
        for shard in &shards {
            if !self.start.skips(VerifyPhase::Versions, shard.0.into()) {
                self.checkpoint(VerifyPhase::Versions, shard.0.into(), None).await?;
                self.check_versions(*shard).await?;
            }
        }
        let rows = queries::backends(self.proposer.catalog(), Consistency::Linearizable).await?;
        self.report_unchecked(&rows).await?;
        self.check_backends(&rows).await?;
        self.relink_missing().await?;
        if self.options.unswept {
            self.report_closed(&rows).await?;
        }
        self.store_missing().await;

        self.summary.counts_block_checksums = true;
        let took = started.elapsed().as_millis();
        self.summary.duration_ms = u64::try_from(took).unwrap_or(u64::MAX);
        self.send(Event::Summary(self.summary)).await
    }

    /// Saves the missing copies for the savings calculation. A failure does not end the check, whose findings matter
    /// more.
    async fn store_missing(&mut self) {
        let Some(objects) = &self.objects else { return };
        let is_complete = self.options.backend.is_none()
            && self.summary.unreadable == 0
            && !self.start.is_resumed();

        let store = Box::pin(std::mem::take(&mut self.missing).store(objects, is_complete));
        let error = match tokio::time::timeout(STORE_MISSING_MAX, store).await {
            Ok(Ok(())) => return,
            Ok(Err(error)) => error.to_string(),
            Err(elapsed) => elapsed.to_string(),
        };
        tracing::warn!(
            error,
            "savings may include missing copies until `vaultaire verify` runs again"
        );
    }

    /// Reports only the blobs without a row, and the backends that cannot be listed.
    pub async fn list_unknown(mut self) -> Result<(), Error> {
        self.await_backends().await?;
        let status = queries::cluster_status(self.proposer.catalog(), Consistency::Linearizable);
        self.keeps_unknown = status.await?.unreconciled_since.is_some();
        let rows = queries::backends(self.proposer.catalog(), Consistency::Linearizable).await?;
        self.check_backends(&rows).await?;
        self.report_closed(&rows).await
    }

    /// Registers the write epochs that only lost nodes knew, so that sweeps can delete their blobs.
    pub async fn adopt_epochs(mut self) -> Result<(), Error> {
        self.await_backends().await?;
        for backend in self.registry.all() {
            self.check_keys(&backend).await?;
        }
        let rows = queries::backends(self.proposer.catalog(), Consistency::Linearizable).await?;
        self.report_closed(&rows).await?;
        match self.summary.unreadable {
            0 => Ok(()),
            _ => Err(Error::Unmet("some backends could not be listed: try again".to_owned())),
        }
    }

    async fn check_backends(&mut self, rows: &[BackendRow]) -> Result<(), Error> {
        // A backend that has just become lost or removed is still registered, but cannot be read.
        let is_gone = |id| rows.iter().any(|row| row.id == id && row.state.is_gone());
        let mut backends = self.registry.all();
        backends.sort_by_key(|backend| backend.id());

        for backend in backends {
            let id = backend.id();
            if self.covers(id) && !is_gone(id) && !self.start.skips(VerifyPhase::Backends, id.0) {
                self.checkpoint(VerifyPhase::Backends, id.0, None).await?;
                self.check_keys(&backend).await?;
            }
        }
        Ok(())
    }

    /// Reports the backends that are not open on this node, such as an unmounted disk. Their content cannot be checked.
    async fn report_closed(&mut self, rows: &[BackendRow]) -> Result<(), Error> {
        let is_closed = |row: &&BackendRow| {
            !row.state.is_gone() && self.covers(row.id) && self.registry.get(row.id).is_err()
        };
        for row in rows.iter().filter(is_closed).collect::<Vec<_>>() {
            let (kind, backend) = (FindingKind::Unreadable, short_backend(row, rows));
            let detail = "its keys could not be listed: it is not open on this node".to_owned();
            self.report(Finding { kind, backend, detail, ..Finding::default() }).await?;
        }
        Ok(())
    }

    /// Waits until this node has registered the new backends of other nodes. If one does not appear, the check reports
    /// its copies as unreadable.
    async fn await_backends(&self) -> Result<(), Error> {
        for _ in 0..BACKENDS_CHECKS_MAX {
            let rows =
                queries::backends(self.proposer.catalog(), Consistency::Linearizable).await?;
            let is_there = |row: &BackendRow| {
                row.state.is_gone() || !self.covers(row.id) || self.registry.get(row.id).is_ok()
            };
            if rows.iter().all(is_there) {
                return Ok(());
            }
            tokio::time::sleep(BACKENDS_PAUSE).await;
        }
        Ok(())
    }

    fn covers(&self, backend: BackendId) -> bool {
        self.options.backend.is_none_or(|only| only == backend)
    }

    /// Sums the shards' counters of live data, for the progress bar.
    async fn count_totals(&mut self) -> Result<(), Error> {
        let held = queries::live_data(self.proposer.catalog(), Consistency::Stale).await?;
        for (id, (blobs, bytes)) in held {
            if self.covers(id) {
                let VerifyProgress { total_objects, total_bytes, .. } = &mut self.progress;
                *total_objects = total_objects.saturating_add(blobs);
                *total_bytes = total_bytes.saturating_add(bytes);
            }
        }
        Ok(())
    }

    /// Commits a command about a copy, if every node can apply it.
    async fn commit(&self, copy: Location, operation: Operation) -> Result<Response, Error> {
        if let Some(support) = &self.support {
            support.ensure(&operation).await?;
        }
        Ok(self.proposer.commit(copy.key.shard, operation).await?)
    }

    async fn send(&self, event: Event) -> Result<(), Error> {
        let gone = |_| Error::Problem("the client of this check has disconnected".to_owned());
        self.events.send(Ok(event)).await.map_err(gone)
    }

    async fn progress(&self, phase: VerifyPhase) -> Result<(), Error> {
        self.send(Event::Progress(self.progress_in(phase))).await
    }

    fn progress_in(&self, phase: VerifyPhase) -> VerifyProgress {
        VerifyProgress {
            phase: phase.into(),
            objects: self.summary.objects,
            blobs: self.summary.blobs,
            checked_bytes: self.summary.checked_bytes,
            ..self.progress
        }
    }

    /// Counts a checked copy, and reports progress now and then.
    async fn count_copy(&mut self) -> Result<(), Error> {
        self.summary.blobs += 1;
        match self.summary.blobs % PROGRESS_EVERY {
            0 => self.progress(VerifyPhase::Catalog).await,
            _ => Ok(()),
        }
    }

    async fn report(&mut self, finding: Finding) -> Result<(), Error> {
        let count = match finding.kind {
            FindingKind::Orphan => &mut self.summary.orphans,
            FindingKind::Dangling => &mut self.summary.dangling,
            FindingKind::ChecksumMismatch => &mut self.summary.checksum_mismatches,
            FindingKind::SizeMismatch => &mut self.summary.size_mismatches,
            FindingKind::Unreadable => &mut self.summary.unreadable,
            FindingKind::Inconsistent | FindingKind::Unspecified => &mut self.summary.inconsistent,
            FindingKind::Unswept => &mut self.summary.unswept,
            FindingKind::FoundAgain => &mut self.summary.found_again,
        };
        *count += finding.unchecked_copies.max(1);
        self.send(Event::Finding(finding)).await
    }

    /// Reports a problem of a blob: where it is stored, and its object as far as a row names it.
    async fn report_blob(
        &mut self,
        kind: FindingKind,
        location: Location,
        owner: Option<&BlobOwner>,
        detail: String,
    ) -> Result<(), Error> {
        let catalog = self.proposer.catalog();
        let backend = match self.registry.get(location.backend) {
            Ok(backend) => backend.name().to_owned(),
            Err(_) => location.backend.to_string(),
        };
        let (bucket, object_key, version_id) = match owner {
            Some(BlobOwner::Version { bucket, key, version }) => {
                (Some(*bucket), key.to_string(), version.to_string())
            }
            Some(BlobOwner::Part { bucket, key, upload, number }) => {
                (Some(*bucket), key.to_string(), format!("part {number} of upload {upload}"))
            }
            None => (None, String::new(), String::new()),
        };
        let bucket = match bucket {
            Some(id) => match queries::bucket_by_id(catalog, Consistency::Stale, id).await? {
                Some(row) => row.name.to_string(),
                None => id.to_string(),
            },
            None => String::new(),
        };
        let backend_key = location.key.backend_key(catalog.cluster().cluster).to_string();
        if matches!(kind, FindingKind::Dangling | FindingKind::SizeMismatch) {
            self.missing.add(location.backend.0, backend_key.clone());
        }

        let blob = Finding { kind, backend, backend_key, detail, ..Finding::default() };
        self.report(Finding { bucket, object_key, version_id, ..blob }).await
    }
}

/// The context of the admin calls that verify stored data or compare metadata replicas.
#[derive(Debug)]
pub struct VerifyContext {
    pub proposer: Proposer,
    pub control: ControlPlane,
    pub registry: Arc<Registry>,
    pub targets: Arc<BackendSelector>,
    pub backend_sync: Arc<BackendSync>,
    /// Its keys also decrypt the names in the labels of blobs.
    pub objects: InternalBucket,
    pub comparer: Arc<Comparer>,
    pub node: NodeId,
    /// Ends long streams when the node stops.
    pub stop: CancellationToken,
    pub backends: Arc<BackendsContext>,
    pub running: RunningChecks,
}
