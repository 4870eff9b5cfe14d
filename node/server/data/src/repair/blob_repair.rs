//! Executes one planned change of a blob's copies within its tier, from the best remaining source. The steps are those
//! of `placement`: P1 reads and verifies, P2 writes the new copy, and P3 commits.

use std::collections::BTreeSet;

use vaultaire_cluster::error::Error;
use vaultaire_cluster::runtime::throttle::Throttle;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::MovedBlob;
use vaultaire_proto::command::placement::{NewCopies, PlacementChange, SetPlacement};
use vaultaire_proto::object::{Blob, Body, Location, VersionEntry};
use vaultaire_proto::planted::{self, PlantedFault};
use vaultaire_proto::row::BlobOwner;
use vaultaire_proto::steps::{self, CrashPoint};
use vaultaire_proto::{BackendId, Consistency, GroupId};
use vaultaire_router::epochs::KeyLease;
use vaultaire_router::place::plan::{BackendStates, Change};
use vaultaire_storage::registry::Registry;

use crate::backends::blob_copy::{self, CopyError, CopySource};
use crate::backends::blob_label;
use crate::backends::condition::is_in_cloud;
use crate::data::DataContext;
use crate::placement::{self, Execution, PrepareError, PreparedChange, RemovalProof};
use crate::region_clients::holders::Holding;
use crate::repair::fetcher::Fetcher;
use crate::repair::read_back;
use crate::repair::tier_notes::note_replacement;

/// The repair of a blob, found by one of its live copies.
pub struct BlobRepair<'step> {
    pub context: &'step DataContext,
    pub throttle: &'step Throttle,
    pub fetcher: Option<&'step Fetcher>,
    pub shard: GroupId,
    pub copy: Location,
    pub owner: BlobOwner,
    pub states: &'step BackendStates,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RepairOutcome {
    NothingToDo,
    /// A copy was added, moved or removed.
    Moved,
    /// The object or its copies changed meanwhile.
    Superseded,
    Unreadable,
    /// The next pass tries again.
    Failed,
}

pub enum Preparation {
    Ready(PreparedRepair),
    Ended(RepairOutcome),
}

pub struct PreparedRepair {
    change: Box<PreparedChange>,
    owner: BlobOwner,
    pub is_rebalancing: bool,
}

impl BlobRepair<'_> {
    /// P1 and P2, from one of `sources`. The large futures are boxed, because a batch has hundreds of these.
    pub async fn prepare(
        &self,
        blob: &Blob,
        sources: Vec<Location>,
        change: &Change,
    ) -> Result<Preparation, Error> {
        let Self { context, throttle, shard, .. } = *self;
        let catalog = context.proposer.catalog();
        let bucket =
            queries::bucket_by_id(catalog, Consistency::Stale, self.owner.bucket()).await?;
        let attributes = &blob_copy::attributes(&self.owner, bucket.as_ref());

        let readable = &Blob { copies: sources, ..blob.clone() };
        let source = CopySource { context, throttle, shard, blob: readable, attributes };
        let proof = self.proof_for(readable, change);
        let execution =
            Execution { blob, source, change, proof, reads_back: false, is_billed: false };

        let preparation = match Box::pin(execution.prepare()).await {
            Ok(change) => Preparation::Ready(self.prepared(change)),
            Err(PrepareError::NoSource { .. }) => {
                Box::pin(self.reconstruct(blob, readable, change)).await?
            }
            Err(PrepareError::Damaged { copy, .. }) => {
                context.targets.damaged.report(copy);
                Preparation::Ended(RepairOutcome::Failed)
            }
            Err(PrepareError::Other(failure)) => return Err(failure.error),
        };

        if let Preparation::Ready(repair) = &preparation {
            for new in repair.change.moved.new_copies() {
                Box::pin(read_back::verify(context, blob, new, &change.remove)).await?;
            }
        }
        Ok(preparation)
    }

    fn proof_for(&self, blob: &Blob, change: &Change) -> RemovalProof {
        let removes = |backends: &BTreeSet<BackendId>| {
            change.remove.iter().any(|copy| backends.contains(&copy.backend))
        };
        let stays_in_cloud = |copy: &Location| {
            !change.remove.contains(copy) && is_in_cloud(&self.context.registry, *copy)
        };

        if removes(&self.states.gone) {
            // An archived copy can be checked only by size, which does not justify dropping a copy that `backend
            // recover` may still read.
            RemovalProof::One
        } else if removes(&self.states.leaving) || blob.copies.iter().any(stays_in_cloud) {
            RemovalProof::OneOrArchived
        } else {
            // A disk that has just returned may lack its copy.
            RemovalProof::AllReachable
        }
    }

    /// Prepares a new copy when none of the `readable` copies is intact.
    async fn reconstruct(
        &self,
        blob: &Blob,
        readable: &Blob,
        change: &Change,
    ) -> Result<Preparation, Error> {
        let Some(&to) = change.add.first() else {
            return Ok(Preparation::Ended(RepairOutcome::Failed));
        };
        let found = match self.combine_blocks(blob, to).await? {
            Some(lease) => Holding::Has(lease),
            None => self.fetch_damaged(readable, to).await?,
        };

        Ok(match found {
            Holding::Has(lease) => {
                Preparation::Ready(self.with_copy(blob, to, lease, &change.remove))
            }
            Holding::Lacks if readable.copies.is_empty() => {
                Preparation::Ended(RepairOutcome::Unreadable)
            }
            // The backends of the other copies, or another region, may come back.
            Holding::Lacks | Holding::Unknown(_) => Preparation::Ended(RepairOutcome::Failed),
        })
    }

    /// P1 and P2 from a copy that ordinary reads cannot reach: `source` is read through the registry `sources`.
    pub async fn copy_from(
        &self,
        sources: &Registry,
        blob: &Blob,
        source: Location,
        to: BackendId,
    ) -> Result<KeyLease, CopyError> {
        let Self { context, throttle, shard, copy, .. } = *self;
        let catalog = context.proposer.catalog();
        let cluster = catalog.cluster().cluster;

        let bucket = queries::bucket_by_id(catalog, Consistency::Stale, self.owner.bucket()).await;
        let bucket = bucket.map_err(|error| CopyError::Other(error.into()))?;
        let mut names = blob_copy::attributes(&self.owner, bucket.as_ref());

        // Only the label of the source has the encrypted name.
        if blob.blob_encryption.is_some() {
            let backend = sources.get(source.backend).map_err(CopyError::Source)?;
            let described = backend.describe(&source.key.backend_key(cluster)).await;
            let stored = described.map_err(CopyError::Source)?.attributes;
            names.encrypted_name = blob_label::encrypted_name(stored);
        }

        let label =
            blob_label::complete(context, (blob, copy), names).await.map_err(CopyError::Other)?;
        let lease =
            blob_copy::reserve_key(&context.epochs, shard).await.map_err(CopyError::Other)?;
        let target = context.registry.get(to);
        let target = target.map_err(|error| CopyError::Other(error.into()))?;

        throttle.take(blob.size_bytes).await;
        let bytes = blob_copy::open_copy(sources, cluster, blob, source).await;
        let bytes = bytes.map_err(CopyError::Source)?;
        let key = lease.key.backend_key(cluster);
        blob_copy::store(&*target, &key, &label, blob.size_bytes, bytes).await?;
        Ok(lease)
    }

    /// P3 for one copy that the caller has written.
    pub async fn commit_copy(
        &self,
        blob: &Blob,
        to: BackendId,
        lease: KeyLease,
        removed: &[Location],
    ) -> Result<RepairOutcome, Error> {
        let new = Location { backend: to, key: lease.key };
        Box::pin(read_back::verify(self.context, blob, new, removed)).await?;

        commit(self.context, self.shard, vec![self.with_copy(blob, to, lease, removed)]).await
    }

    fn with_copy(
        &self,
        blob: &Blob,
        to: BackendId,
        lease: KeyLease,
        removed: &[Location],
    ) -> PreparedRepair {
        let moved = MovedBlob::new(blob, &[Location { backend: to, key: lease.key }], removed);
        self.prepared(PreparedChange { moved, leases: vec![lease] })
    }

    fn prepared(&self, change: PreparedChange) -> PreparedRepair {
        PreparedRepair {
            change: Box::new(change),
            owner: self.owner.clone(),
            is_rebalancing: false,
        }
    }
}

/// P3 for all prepared changes, in one command.
pub async fn commit(
    context: &DataContext,
    shard: GroupId,
    mut repairs: Vec<PreparedRepair>,
) -> Result<RepairOutcome, Error> {
    let mut changes = Vec::new();
    let mut leases = Vec::new();
    for repair in &mut repairs {
        if planted::is(PlantedFault::CopyUnchecked) {
            repair.redirect_to_current_version(context).await?;
        }
        changes.push(PlacementChange::of(repair.change.moved.clone()));
        leases.append(&mut repair.change.leases);
    }
    if !leases.is_empty() {
        steps::reach(CrashPoint::CopyMade);
    }

    let set = SetPlacement { changes, new_copies: NewCopies::Written };
    if !placement::commit(context, shard, set, leases).await? {
        return Ok(RepairOutcome::Superseded);
    }

    for repair in &repairs {
        repair.report(context).await;
    }
    Ok(RepairOutcome::Moved)
}

impl PreparedRepair {
    async fn report(&self, context: &DataContext) {
        let moved = &self.change.moved;
        let Some(new) = moved.new_copies().next() else {
            return steps::reach(CrashPoint::CopyDropped);
        };
        steps::reach(CrashPoint::CopyAdded);

        if self.is_rebalancing {
            return context.metrics.rebalanced(moved.blob.size_bytes);
        }
        context.metrics.copy_moved(moved.blob.size_bytes);

        let former = moved.former_copies().next();
        if let Some(former) = former
            && let Err(error) = note_replacement(context, &self.owner, former.backend, new).await
        {
            tracing::warn!(%error, "the ledger may miss the move of a copy to another tier");
        }
    }

    /// A deliberate bug that tests can enable: gives the new copy to whichever version is current.
    async fn redirect_to_current_version(&mut self, context: &DataContext) -> Result<(), Error> {
        let BlobOwner::Version { bucket, key, .. } = &self.owner else { return Ok(()) };
        let catalog = context.proposer.catalog();
        let current = queries::version_without_parts(
            catalog,
            Consistency::Linearizable,
            *bucket,
            key.clone(),
            None,
        );

        if let Some(VersionEntry::Object(version)) = current.await?
            && let Body::Whole(blob) = version.body
        {
            let moved = &mut self.change.moved;
            *moved = MovedBlob::new(&blob, &moved.added().copies, &moved.removed().copies);
        }
        Ok(())
    }
}
