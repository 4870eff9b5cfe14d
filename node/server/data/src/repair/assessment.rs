//! For one page of the repair scan, counts the redundancy of the blobs and selects those whose copies must change.

use std::collections::BTreeMap;

use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::{ScanPosition, queries};
use vaultaire_proto::object::{Blob, Location, VersionEntry};
use vaultaire_proto::row::{BlobOwner, BlobRow, BlobState, named_key};
use vaultaire_proto::{BackendId, BucketId, Consistency};
use vaultaire_router::place::Redundancy;
use vaultaire_router::place::balance::Balance;
use vaultaire_router::place::plan::{Step, backends_of};
use vaultaire_runtime::blob_counts::BlobCounts;
use vaultaire_runtime::health::repair::RepairCounts;

use super::batch::{Policies, ShardRepair, Task};
use crate::data::DataContext;
use crate::data::versions::{blobs_of, is_first_row};

/// The blobs that a pass changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Scope {
    #[default]
    All,
    /// Blobs with reachable copies on at most one disk.
    LastCopies,
}

pub struct Assessment<'step> {
    pub tasks: Vec<Task>,
    pub blobs: BlobCounts,
    pub problems: RepairCounts,
    repair: ShardRepair<'step>,
    scope: Scope,
    balances: Vec<Balance>,
    policies: Policies,
    /// Cached findings. Blobs of one bucket with copies on the same backends need the same change, except for
    /// rebalancing.
    known: BTreeMap<(BucketId, Vec<BackendId>), Finding>,
    lost_keys: BTreeMap<(BucketId, u32), bool>,
}

#[derive(Clone, Copy)]
struct Finding {
    redundancy: Redundancy,
    problems: RepairCounts,
    needs_change: bool,
}

impl<'step> Assessment<'step> {
    pub fn new(repair: ShardRepair<'step>, scope: Scope, balances: Vec<Balance>) -> Self {
        Self {
            tasks: Vec::new(),
            blobs: BlobCounts::default(),
            problems: RepairCounts::default(),
            repair,
            scope,
            balances,
            policies: Policies::default(),
            known: BTreeMap::new(),
            lost_keys: BTreeMap::new(),
        }
    }

    /// A version's row names all copies of its blobs, so no other row is read.
    pub async fn add_versions(
        &mut self,
        page: &[(ScanPosition, VersionEntry)],
    ) -> Result<(), Error> {
        let catalog = self.repair.context.proposer.catalog();

        for (position, entry) in page {
            let VersionEntry::Object(version) = entry else { continue };
            if !is_first_row(catalog, Consistency::Stale, position, version).await? {
                continue;
            }

            let ScanPosition { bucket, key, .. } = position;
            let owner =
                BlobOwner::Version { bucket: *bucket, key: key.clone(), version: version.id };
            for blob in blobs_of(version) {
                self.add(blob, &owner).await?;
            }
        }
        Ok(())
    }

    /// The parts of open uploads belong to no version yet. Each counts at its first copy.
    pub async fn add_parts(&mut self, page: &[(Location, BlobRow)]) -> Result<(), Error> {
        let parts = Vec::from_iter(page.iter().filter_map(|(copy, row)| {
            let BlobState::Live(owner @ BlobOwner::Part { .. }) = &row.state else { return None };
            Some((*copy, owner))
        }));
        if parts.is_empty() {
            return Ok(());
        }

        let blobs =
            self.repair.reader().blobs_of(parts.iter().map(|(copy, _)| *copy).collect()).await?;
        for ((copy, owner), blob) in parts.into_iter().zip(blobs) {
            if let Some(blob) = blob.filter(|blob| blob.copies.iter().min() == Some(&copy)) {
                self.add(&blob, owner).await?;
            }
        }
        Ok(())
    }

    async fn add(&mut self, blob: &Blob, owner: &BlobOwner) -> Result<(), Error> {
        let kind = (owner.bucket(), backends_of(&blob.copies));
        let finding = match self.known.get(&kind) {
            Some(known) if self.balances.is_empty() => *known,
            _ => self.examine(blob, owner.bucket()).await?,
        };
        self.known.insert(kind, finding);

        self.blobs.count(finding.redundancy);
        self.problems = self.problems + finding.problems;
        self.problems.undecryptable += u64::from(self.has_lost_key(blob, owner.bucket()).await?);
        if let Some(&copy) = blob.copies.first().filter(|_| finding.needs_change) {
            self.tasks.push(Task { copy, owner: owner.clone(), size_bytes: blob.size_bytes });
        }
        Ok(())
    }

    async fn has_lost_key(&mut self, blob: &Blob, bucket: BucketId) -> Result<bool, Error> {
        let number =
            blob.blob_encryption.as_ref().map_or(0, |blob_encryption| blob_encryption.ring_key);
        let is_of_ring = (1..named_key::NUMBER_MIN).contains(&number);
        let Some(fetcher) = self.repair.fetcher.filter(|_| is_of_ring) else { return Ok(false) };
        if let Some(known) = self.lost_keys.get(&(bucket, number)) {
            return Ok(*known);
        }

        // Internal objects are not counted, because no operator could delete them. A key manager's outage is a separate
        // problem.
        let catalog = self.repair.context.proposer.catalog();
        let is_lost = fetcher.keys.is_lost(number).await.unwrap_or(false)
            && queries::cluster_status(catalog, Consistency::Stale).await?.log_bucket
                != Some(bucket);

        self.lost_keys.insert((bucket, number), is_lost);
        Ok(is_lost)
    }

    async fn examine(&mut self, blob: &Blob, bucket: BucketId) -> Result<Finding, Error> {
        let DataContext { targets, registry, .. } = self.repair.context;
        let copies = self.policies.of(self.repair.context, bucket).await?;

        let held = backends_of(&self.repair.states.remaining(blob));
        let redundancy = targets.redundancy(registry, &held);
        if held.is_empty() {
            return Ok(Finding {
                redundancy,
                problems: RepairCounts::default(),
                needs_change: true,
            });
        }

        let step = self.repair.plan(blob, copies, &mut self.balances);
        let reachable = held.iter().filter(|id| targets.is_reachable(registry, **id)).count();
        let is_degraded =
            !redundancy.is_in_cloud && reachable < blob.copies.len().min(copies.count as usize);

        // The planner keeps a blob that already has as many copies as the remaining disks allow.
        let is_rebuild_due = is_degraded && held.iter().any(|id| targets.down().contains(id));
        let is_blocked = match step {
            // A blob with all its copies only waits to be spread onto the unavailable node or disk, which is no problem
            // unless that backend is being drained and will never take a copy.
            Step::Wait(_) => {
                reachable < copies.count as usize
                    || targets.out().is_subset(&self.repair.states.leaving)
            }
            Step::Keep | Step::Rebalance(_) => is_rebuild_due,
            Step::Change(_) => false,
        };

        // A drain replaces a copy that still counts.
        let is_drained = |copy: &Location| self.repair.states.leaving.contains(&copy.backend);
        let lacks_copy = matches!(&step, Step::Change(change) if !change.add.is_empty() && !change.remove.iter().any(is_drained));

        let is_exposed = matches!(step, Step::Keep | Step::Rebalance(_))
            && !is_degraded
            && targets.is_less_safe_than_new(&held, copies);

        let problems = RepairCounts {
            exposed: is_exposed.into(),
            in_repair: (lacks_copy && !is_degraded).into(),
            without_backend: is_blocked.into(),
            degraded: (is_degraded && !is_blocked).into(),
            unavailable: (reachable == 0).into(),
            ..RepairCounts::default()
        };

        let is_in_scope =
            self.scope == Scope::All || (!redundancy.is_in_cloud && redundancy.devices <= 1);
        let needs_change = is_in_scope && matches!(step, Step::Change(_) | Step::Rebalance(_));
        Ok(Finding { redundancy, problems, needs_change })
    }
}
