//! Keeps two separate copies of retained data: deleted blobs on disks that are kept because backups refer to them. The
//! repair scan finds them, the scrub checks them, and the planner for live blobs places new copies. Intact copies are
//! never removed, because backups refer to them. No backup knows the location of a new copy, so a restore relinks it,
//! as it does after a move.

pub mod blobs;

use std::collections::BTreeSet;

use blobs::{RetainedBlob, RetainedCopy, RetainedReader};
use futures::future::join_all;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::id::form::BlobForm;
use vaultaire_proto::object::{Blob, Location};
use vaultaire_proto::row::{BlobRow, BlobState, CopyPolicy};
use vaultaire_proto::{BackendId, BlobKey, BucketName, Consistency, Operation};
use vaultaire_router::epochs::KeyLease;
use vaultaire_router::place::plan::{Step, backends_of};
use vaultaire_runtime::health::repair::RepairCounts;

use super::batch::{Policies, ShardRepair};
use super::read_back;
use crate::backends::blob_check::RecordedBlob;
use crate::backends::blob_copy::{self, CopyError};
use crate::backends::condition::is_in_cloud;
use crate::data::DataContext;
use crate::placement;
use crate::repair::copy_checks;

/// Retained data is copied only to disks with this much free space, which is reserved for new objects.
const FREE_PERCENT_MIN: u64 = 10;

/// The repairs that the retained data in one page of the scan needs.
#[derive(Debug, Default)]
pub struct Findings {
    /// One copy of each blob that needs another.
    pub tasks: Vec<Location>,
    /// Packs in use without a second intact copy of their deleted members. A compaction makes them garbage.
    pub unprotected_packs: BTreeSet<Location>,
    pub problems: RepairCounts,
}

/// The next step for one retained blob.
enum Verdict {
    NoAction,
    /// The blob lacks redundancy, but its tier offers no safer placement.
    Exposed,
    CopyTo(BackendId),
    /// The blob needs another copy, but no disk can take it.
    UnderReplicated,
    /// No copy is left to read from.
    Lost,
}

struct RetainedRepair<'step> {
    repair: ShardRepair<'step>,
    reader: RetainedReader<'step>,
    down: BTreeSet<BackendId>,
}

pub async fn assess(
    repair: ShardRepair<'_>,
    page: &[(Location, BlobRow)],
) -> Result<Findings, Error> {
    let mut found = Findings::default();
    let Some(retained) = RetainedRepair::open(repair).await? else { return Ok(found) };
    let mut policies = Policies::default();

    for (copy, row) in page {
        // A copy in a cloud needs no second one, and matters here only if it is lost.
        let is_intact_in_cloud = is_in_cloud(&repair.context.registry, *copy)
            && !retained.reader.is_damaged(*copy).await?;
        if !retained.reader.retention.covers(*copy, row) || is_intact_in_cloud {
            continue;
        }

        let blob = retained.reader.blob_of(*copy, row).await?;
        if matches!(row.state, BlobState::Pack(_)) {
            found.unprotected_packs.extend(retained.is_unprotected(*copy, &blob).then_some(*copy));
            continue;
        }

        // Each blob counts at its first copy.
        let first = blob.copies.iter().filter(|one| one.is_garbage()).map(|one| one.location).min();
        if first != Some(*copy) {
            continue;
        }
        match retained.judge(&blob, &mut policies).await? {
            Verdict::NoAction => {}
            Verdict::CopyTo(_) => found.tasks.push(*copy),
            Verdict::Exposed => found.problems.retained_exposed += 1,
            Verdict::UnderReplicated => found.problems.retained_short += 1,
            Verdict::Lost => found.problems.retained_lost += 1,
        }
    }
    Ok(found)
}

/// Returns how many of the tasks have failed.
pub async fn run_batch(repair: ShardRepair<'_>, tasks: &[Location]) -> Result<usize, Error> {
    let Some(retained) = RetainedRepair::open(repair).await? else { return Ok(0) };
    let runs = Vec::from_iter(tasks.iter().map(|copy| retained.reconcile(*copy)));

    let errors = Vec::from_iter(join_all(runs).await.into_iter().filter_map(Result::err));
    if let Some(error) = errors.first() {
        tracing::warn!(blobs = errors.len(), %error, "retained data could not be copied; will retry");
    }
    Ok(errors.len())
}

impl<'step> RetainedRepair<'step> {
    async fn open(repair: ShardRepair<'step>) -> Result<Option<Self>, Error> {
        let Some(retention) = repair.retention else { return Ok(None) };

        let reader =
            RetainedReader::open(&repair.context.proposer, repair.shard, retention).await?;
        Ok(Some(Self { repair, reader, down: repair.context.targets.disks_to_rebuild() }))
    }

    fn intact<'blob>(&self, blob: &'blob RetainedBlob) -> Vec<&'blob RetainedCopy> {
        let working = blob.copies.iter().filter(|copy| !self.down.contains(&copy.location.backend));
        working.filter(|copy| !copy.is_damaged).collect()
    }

    fn is_unprotected(&self, pack: Location, blob: &RetainedBlob) -> bool {
        let is_working =
            !self.down.contains(&pack.backend) && !self.repair.states.gone.contains(&pack.backend);
        is_working && self.intact(blob).len() < CopyPolicy::default().count as usize
    }

    async fn judge(&self, blob: &RetainedBlob, policies: &mut Policies) -> Result<Verdict, Error> {
        let DataContext { targets, registry, .. } = self.repair.context;
        let intact = self.intact(blob);
        if intact.is_empty()
            && blob.has_known_copies()
            && !self.reader.retention.is_internal(blob.bucket)
        {
            return Ok(Verdict::Lost);
        }
        let Some(source) = intact.iter().find(|copy| copy.is_garbage()) else {
            return Ok(Verdict::NoAction);
        };

        // A disk that returns or fails causes another pass.
        let copies = Vec::from_iter(intact.iter().map(|copy| copy.location));
        if copies.iter().any(|copy| {
            is_in_cloud(registry, *copy) || !targets.is_reachable(registry, copy.backend)
        }) {
            return Ok(Verdict::NoAction);
        }

        let placed = Blob {
            size_bytes: source.row.size_bytes,
            crc64nvme: source.row.crc64nvme,
            copies,
            ..Blob::default()
        };
        let locations = blob.copies.iter().map(|copy| copy.location);
        let down = Vec::from_iter(locations.filter(|copy| self.down.contains(&copy.backend)));

        let default = CopyPolicy::default();
        let verdict = self.plan(&placed, &down, default);
        if matches!(verdict, Verdict::NoAction) {
            return Ok(verdict);
        }

        let own = match blob.bucket {
            Some(bucket) => policies.of(self.repair.context, bucket).await?,
            None => self.policy_by_label(source.location).await?.unwrap_or(default),
        };
        Ok(if own.count < default.count { self.plan(&placed, &down, own) } else { verdict })
    }

    fn plan(&self, blob: &Blob, down: &[Location], policy: CopyPolicy) -> Verdict {
        let DataContext { targets, registry, .. } = self.repair.context;
        let without_target = if blob.copies.len() < policy.count as usize {
            Verdict::UnderReplicated
        } else {
            Verdict::NoAction
        };

        let target =
            match self.repair.plan(&self.with_failed_copy(blob, down, policy), policy, &mut []) {
                Step::Change(change) => change.add.first().copied(),
                Step::Keep | Step::Rebalance(_) => None,
                Step::Wait(_) => return without_target,
            };
        let Some(target) = target else {
            // The planner also keeps a blob for whose failed copy no disk is left.
            if !down.is_empty() {
                return without_target;
            }

            let is_exposed = targets.is_less_safe_than_new(&backends_of(&blob.copies), policy);
            return if is_exposed { Verdict::Exposed } else { Verdict::NoAction };
        };

        let space = targets.condition(target).space;
        let is_filled = space
            .is_some_and(|space| space.free_bytes < space.total_bytes / 100 * FREE_PERCENT_MIN);
        let is_disk = registry.get(target).is_ok_and(|backend| backend.kind().is_of_node());
        if is_disk && !is_filled { Verdict::CopyTo(target) } else { without_target }
    }

    /// Adds failed copies to the blob for planning. The planner rebuilds only copies that a failed disk held, and the
    /// rows of retained data omit copies on lost disks.
    fn with_failed_copy(&self, intact: &Blob, down: &[Location], policy: CopyPolicy) -> Blob {
        let mut blob = intact.clone();
        blob.copies.extend(down);
        let failed =
            self.repair.states.gone.first().filter(|_| blob.copies.len() < policy.count as usize);

        if let Some((&backend, &copy)) = failed.zip(intact.copies.first()) {
            blob.copies.push(Location { backend, ..copy });
        }
        blob
    }

    /// Finds the copy policy from the blob's label, if its row names no bucket. The labels of packs and of encrypted
    /// blobs name none either.
    async fn policy_by_label(&self, copy: Location) -> Result<Option<CopyPolicy>, Error> {
        if copy.key.form == BlobForm::Pack {
            return Ok(None);
        }

        let DataContext { proposer, registry, .. } = self.repair.context;
        let key = copy.key.backend_key(proposer.catalog().cluster().cluster);
        self.repair.throttle.yield_to_clients().await;

        // An unreadable label must not stop the scan. The attempt to copy the blob reports it.
        let Ok(found) = registry.get(copy.backend)?.describe(&key).await else { return Ok(None) };
        let Ok(name) = BucketName::parse(&found.attributes.bucket) else { return Ok(None) };
        let row = queries::bucket(proposer.catalog(), Consistency::Stale, name).await?;
        Ok(row.and_then(|row| row.copies))
    }

    /// Repairs one blob. It is assessed again, since it may have been queued for long.
    async fn reconcile(&self, copy: Location) -> Result<(), Error> {
        let ShardRepair { context, shard, .. } = self.repair;
        let row = queries::blob_row(context.proposer.catalog(), Consistency::Stale, copy).await?;
        let Some(row) = row else { return Ok(()) };

        let blob = self.reader.blob_of(copy, &row).await?;
        let Verdict::CopyTo(backend) = self.judge(&blob, &mut Policies::default()).await? else {
            return Ok(());
        };
        let Some(source) = self.intact(&blob).into_iter().find(|one| one.is_garbage()) else {
            return Ok(());
        };

        let (key, lease) = match self.write_copy(source, backend).await {
            Ok(written) => written,
            Err(CopyError::Source(error)) => {
                context.targets.damaged.report(source.location);
                return Err(error.into());
            }
            Err(CopyError::Other(error)) => return Err(error),
        };

        let operation = Operation::CopyGarbage {
            source: source.location,
            copy: Location { backend, key },
            damaged: blob
                .copies
                .iter()
                .filter(|one| one.is_damaged)
                .map(|one| one.location)
                .collect(),
        };
        let has_succeeded =
            placement::commit_operation(context, shard, operation, &[lease]).await?;
        has_succeeded
            .then_some(())
            .ok_or_else(|| Error::Problem("its source has changed".to_owned()))
    }

    async fn write_copy(
        &self,
        source: &RetainedCopy,
        to: BackendId,
    ) -> Result<(BlobKey, KeyLease), CopyError> {
        let DataContext { proposer, registry, epochs, .. } = self.repair.context;
        let cluster = proposer.catalog().cluster().cluster;
        let from = source.location;

        self.repair.throttle.yield_to_clients().await;
        self.repair.throttle.take(source.row.size_bytes).await;
        let expected = copy_checks::expected_content(registry, cluster, from, &source.row).await;
        let RecordedBlob { size_bytes, crc64nvme } = expected.map_err(CopyError::Source)?;

        let disk = registry.get(from.backend).map_err(CopyError::Source)?;
        let described = disk.describe(&from.key.backend_key(cluster)).await;
        let mut label = described.map_err(CopyError::Source)?.attributes;
        label.mark_retained();

        let blob = Blob { size_bytes, crc64nvme, ..Blob::default() };
        let bytes = blob_copy::open_copy(registry, cluster, &blob, from)
            .await
            .map_err(CopyError::Source)?;
        let target = registry.get(to).map_err(|error| CopyError::Other(error.into()))?;
        let lease =
            blob_copy::reserve_key(epochs, self.repair.shard).await.map_err(CopyError::Other)?;

        let key = BlobKey { form: from.key.form, ..lease.key };
        blob_copy::store(&*target, &key.backend_key(cluster), &label, size_bytes, bytes).await?;

        let written = Location { backend: to, key };
        read_back::verify(self.repair.context, &blob, written, &[])
            .await
            .map_err(CopyError::Other)?;
        Ok((key, lease))
    }
}
