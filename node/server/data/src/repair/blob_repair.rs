//! Repairs one blob: finds its next step towards what the bucket wants, and takes it.

use std::collections::BTreeSet;

use vaultaire_cluster::catalog::commands::unexpected;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::runtime::throttle::Throttle;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::PutCopy;
use vaultaire_proto::object::{Blob, Body, Location, VersionEntry};
use vaultaire_proto::planted::{self, PlantedFault};
use vaultaire_proto::row::{BlobOwner, Bucket, CopyPolicy};
use vaultaire_proto::{BackendId, Consistency, GroupId, Operation, Rejection, Response, steps};
use vaultaire_router::epochs::KeyLease;
use vaultaire_router::place::Redundancy;
use vaultaire_router::place::upkeep::{HeldCopies, UpkeepStep};
use vaultaire_storage::backend::BlobAttributes;
use vaultaire_storage::registry::Registry;

use crate::backends::blob_copy::{self, CopyError, CopySource};
use crate::backends::blob_label;
use crate::backends::condition::{CopyCondition, inspect, is_in_cloud};
use crate::data::DataContext;
use crate::region_clients::holders::{Holding, Rests};
use crate::repair::census::Scope;
use crate::repair::fetch::Fetcher;
use crate::repair::tier_notes::note_replacement;

/// Backends that must not keep copies, as the shard knows them.
#[derive(Debug)]
pub struct BackendStates {
    /// Every backend that is not active.
    pub leaving: BTreeSet<BackendId>,
    /// The lost and removed ones among them, which cannot be read.
    pub gone: BTreeSet<BackendId>,
}

/// What the repairs of one shard have in common.
#[derive(Clone, Copy)]
pub struct RepairContext<'step> {
    pub context: &'step DataContext,
    pub throttle: &'step Throttle,
    pub fetcher: Option<&'step Fetcher>,
    pub paid_drops: &'step Rests<Location>,
    pub shard: GroupId,
    pub states: &'step BackendStates,
}

impl<'step> RepairContext<'step> {
    pub fn of(self, copy: Location, owner: BlobOwner) -> BlobRepair<'step> {
        let Self { context, throttle, fetcher, shard, states, .. } = self;
        let paid_drops = Some(self.paid_drops);
        BlobRepair { context, throttle, fetcher, paid_drops, shard, copy, owner, states }
    }
}

/// The repair of a blob, found by one of its live copies.
pub struct BlobRepair<'step> {
    pub context: &'step DataContext,
    pub throttle: &'step Throttle,
    pub fetcher: Option<&'step Fetcher>,
    /// The surplus copies whose drop has failed after a paid read. `None`: no copy is dropped.
    pub paid_drops: Option<&'step Rests<Location>>,
    pub shard: GroupId,
    pub copy: Location,
    pub owner: BlobOwner,
    pub states: &'step BackendStates,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    /// Write a copy to a backend, in addition to the copy `beside` or in its place.
    Put {
        to: BackendId,
        beside: Location,
        replaces: bool,
    },
    Drop(Location),
    Nothing(RepairOutcome),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RepairOutcome {
    NothingToDo,
    /// A copy was added, moved or dropped.
    Moved,
    /// The object or its copies changed meanwhile.
    Superseded,
    Unreadable,
    WithoutTarget,
    /// The next pass tries again.
    Failed,
}

#[derive(Clone, Copy, Debug)]
pub struct Finding {
    pub outcome: RepairOutcome,
    /// The blob's redundancy before the repair, for one of its copies only.
    pub redundancy: Option<Redundancy>,
    /// Whether unreachable backends left it with too few copies, for that copy only.
    pub is_degraded: bool,
}

impl From<RepairOutcome> for Finding {
    fn from(outcome: RepairOutcome) -> Self {
        Self { outcome, redundancy: None, is_degraded: false }
    }
}

impl BlobRepair<'_> {
    /// The finding for a blob with a readable copy. `None`: a copy must be added, moved or dropped.
    pub async fn assess(&self, blob: &Blob, scope: Scope) -> Result<Option<Finding>, Error> {
        let copies = policy_of(self.bucket().await?.as_ref());
        let finding = self.describe(blob, copies);
        let may_wait = scope == Scope::LastCopies
            && !matches!(finding.redundancy, Some(Redundancy::Disks(..=1)));

        Ok(match self.next_action(blob, copies) {
            Action::Nothing(outcome) => Some(Finding { outcome, ..finding }),
            Action::Put { .. } | Action::Drop(_) => may_wait.then_some(finding),
        })
    }

    pub async fn run(&self) -> Finding {
        self.try_run().await.unwrap_or_else(|error| self.failed(&error).into())
    }

    async fn try_run(&self) -> Result<Finding, Error> {
        // A stale answer is safe, as every change is a compare-and-set.
        let catalog = self.context.proposer.catalog();
        let blob = queries::blob_of(catalog, Consistency::Stale, self.shard, self.copy).await?;
        let Some(blob) = blob else { return Ok(RepairOutcome::Superseded.into()) };

        let bucket = self.bucket().await?;
        let finding = self.describe(&blob, policy_of(bucket.as_ref()));
        let outcome = self.attempt(blob, bucket.as_ref()).await;
        Ok(Finding { outcome: outcome.unwrap_or_else(|error| self.failed(&error)), ..finding })
    }

    fn failed(&self, error: &Error) -> RepairOutcome {
        tracing::warn!(copy = ?self.copy, %error, "a copy could not be moved");
        RepairOutcome::Failed
    }

    async fn bucket(&self) -> Result<Option<Bucket>, Error> {
        let catalog = self.context.proposer.catalog();
        Ok(queries::bucket_by_id(catalog, Consistency::Stale, self.owner.bucket()).await?)
    }

    /// The finding for a blob that stays as it is.
    fn describe(&self, blob: &Blob, copies: CopyPolicy) -> Finding {
        let redundancy = self.redundancy(blob);
        let reachable = blob.copies.iter().filter(|copy| self.is_reachable(**copy)).count();
        let is_short = reachable < blob.copies.len().min(copies.count as usize);

        let is_degraded = is_short && matches!(redundancy, Some(Redundancy::Disks(_)));
        Finding { outcome: RepairOutcome::NothingToDo, redundancy, is_degraded }
    }

    fn is_reachable(&self, copy: Location) -> bool {
        self.context.targets.is_reachable(&self.context.registry, copy.backend)
    }

    /// A blob is counted at its first copy that may stay, or else at its first.
    fn redundancy(&self, blob: &Blob) -> Option<Redundancy> {
        let rank = |copy: &&Location| (self.states.leaving.contains(&copy.backend), **copy);
        if blob.copies.iter().min_by_key(rank) != Some(&self.copy) {
            return None;
        }

        let held = blob.copies.iter().map(|copy| copy.backend);
        let held: Vec<BackendId> = held.filter(|id| !self.states.gone.contains(id)).collect();
        Some(self.context.targets.redundancy(&self.context.registry, &held))
    }

    /// The large futures are boxed, because a page has hundreds of these.
    async fn attempt(&self, blob: Blob, bucket: Option<&Bucket>) -> Result<RepairOutcome, Error> {
        let readable = |copy: &Location| !self.states.gone.contains(&copy.backend);
        let left: Vec<Location> = blob.copies.iter().copied().filter(readable).collect();
        if left.is_empty() {
            return Box::pin(self.fetch_lost(&blob)).await;
        }
        match self.next_action(&blob, policy_of(bucket)) {
            Action::Nothing(outcome) => Ok(outcome),
            Action::Drop(copy) => Box::pin(self.drop_unless_resting(&blob, copy)).await,
            Action::Put { to, beside, replaces } => {
                let put = PutCopy { blob: blob.clone(), beside, replaces };
                let attributes = blob_copy::attributes(&self.owner, bucket);
                Box::pin(self.put_copy(put, to, Blob { copies: left, ..blob }, attributes)).await
            }
        }
    }

    /// `left` is the blob with the copies that can be read.
    async fn put_copy(
        &self,
        put: PutCopy,
        to: BackendId,
        left: Blob,
        attributes: BlobAttributes,
    ) -> Result<RepairOutcome, Error> {
        let Self { context, throttle, shard, .. } = *self;
        let source = CopySource { context, throttle, shard, blob: &left, attributes: &attributes };
        if let Some(lease) = source.copy(to).await? {
            return self.commit(put, to, lease).await;
        }
        match self.fetch_damaged(&left, to).await? {
            Holding::Has(lease) => self.commit(put, to, lease).await,
            // The remaining copies cannot be read at the moment, but their backends may come back.
            Holding::Lacks | Holding::Unknown(_) => Ok(RepairOutcome::Failed),
        }
    }

    /// Decides on one step towards what the bucket wants.
    fn next_action(&self, blob: &Blob, copies: CopyPolicy) -> Action {
        let BackendStates { leaving, gone } = self.states;
        let is_lost = gone.contains(&self.copy.backend);
        let left = || blob.copies.iter().copied().filter(|copy| !gone.contains(&copy.backend));
        let (mut drained, kept): (Vec<Location>, Vec<Location>) =
            left().partition(|copy| leaving.contains(&copy.backend));
        // A blob whose copies can all stay is handled once, for the first of them.
        let is_staying = !leaving.contains(&self.copy.backend);
        if is_staying && (kept.iter().min() != Some(&self.copy) || !drained.is_empty()) {
            return Action::Nothing(RepairOutcome::NothingToDo);
        }
        drained.sort_by_key(|copy| *copy != self.copy);
        let ids = |some: &[Location]| some.iter().map(|copy| copy.backend).collect::<Vec<_>>();
        let lost = blob.copies.len().saturating_sub(kept.len()).saturating_sub(drained.len());
        let held = HeldCopies { kept: &ids(&kept), leaving: &ids(&drained), lost };
        let at = |id: BackendId| drained.iter().chain(&kept).copied().find(|one| one.backend == id);
        let nothing = Action::Nothing(RepairOutcome::NothingToDo);
        match self.context.targets.upkeep(&self.context.registry, held, copies) {
            UpkeepStep::Wait => Action::Nothing(RepairOutcome::WithoutTarget),
            UpkeepStep::Add(to) => Action::Put { to, beside: self.copy, replaces: is_lost },
            UpkeepStep::Move(from, to) => {
                at(from).map_or(nothing, |beside| Action::Put { to, beside, replaces: true })
            }
            // A copy that cannot be read is the first to drop.
            UpkeepStep::Keep | UpkeepStep::Drop(_) if is_lost => Action::Drop(self.copy),
            UpkeepStep::Drop(id) => at(id).map_or(nothing, Action::Drop),
            UpkeepStep::Keep if is_staying => nothing,
            UpkeepStep::Keep => Action::Nothing(RepairOutcome::WithoutTarget),
        }
    }

    /// Each attempt may read a copy in a cloud whole, so the pause after a failure doubles.
    async fn drop_unless_resting(
        &self,
        blob: &Blob,
        copy: Location,
    ) -> Result<RepairOutcome, Error> {
        let is_paid = blob.copies.iter().any(|other| is_in_cloud(&self.context.registry, *other));
        let Some(rests) = self.paid_drops.filter(|_| is_paid) else {
            return self.drop_copy(blob, copy).await;
        };
        if rests.why(&copy).is_some() {
            return Ok(RepairOutcome::Failed);
        }

        let outcome = self.drop_copy(blob, copy).await;
        if matches!(outcome, Ok(RepairOutcome::Moved | RepairOutcome::Superseded)) {
            rests.succeeded(&copy);
        } else {
            rests.failed(copy, "no other copy is known to be intact");
        }
        outcome
    }

    /// Lets go of a copy, once one that stays was looked at. If all of those are damaged, and this one
    /// is not, one of them is replaced first.
    async fn drop_copy(&self, blob: &Blob, copy: Location) -> Result<RepairOutcome, Error> {
        let Self { context, throttle, states, .. } = *self;
        let stays = |other: &Location| *other != copy && !states.gone.contains(&other.backend);
        let mut damaged = None;
        let mut unknown = None;
        let mut has_good = false;

        // A good copy on a disk saves the price of reading one in a cloud.
        let mut staying: Vec<Location> = blob.copies.iter().copied().filter(stays).collect();
        staying.sort_by_key(|other| is_in_cloud(&context.registry, *other));

        // A disk that has just returned may lack its copy, so a surplus copy needs all others.
        let needs_all = !states.leaving.contains(&copy.backend)
            && !staying.iter().any(|other| is_in_cloud(&context.registry, *other));
        if needs_all {
            staying.retain(|other| self.is_reachable(*other));
            let wanted = policy_of(self.bucket().await?.as_ref()).count as usize;
            let left = blob.copies.iter().copied().filter(stays).count();
            if staying.len() < wanted.min(left) {
                return Ok(RepairOutcome::NothingToDo);
            }
        }

        for other in staying {
            match inspect(context, throttle, blob, other).await {
                // Its size is no reason to forget a copy that `backend recover` may still read.
                CopyCondition::Archived if states.gone.contains(&copy.backend) => {
                    unknown = Some("the other copy is archived; restore the object".to_owned());
                }
                CopyCondition::Good | CopyCondition::Archived => {
                    has_good = true;
                    if !needs_all {
                        break;
                    }
                }
                CopyCondition::Damaged(why) => damaged = Some((other, why)),
                CopyCondition::Unreadable(why) | CopyCondition::Unknown(why) => unknown = Some(why),
            }
        }

        let has_doubt = needs_all && (damaged.is_some() || unknown.is_some());
        match (has_good && !has_doubt, damaged, unknown) {
            (true, ..) => self.commit_drop(copy).await,
            (false, Some((other, why)), _) => {
                let owner = self.owner.clone();
                BlobRepair { copy: other, owner, ..*self }.replace(blob.clone(), &why).await
            }
            (false, None, why) => Err(Error::Found(why.unwrap_or_default())),
        }
    }

    pub async fn commit_drop(&self, copy: Location) -> Result<RepairOutcome, Error> {
        match self.context.proposer.commit(self.shard, Operation::DropCopy { copy }).await? {
            Response::Done => {
                steps::reach(steps::CrashPoint::CopyDropped);
                Ok(RepairOutcome::Moved)
            }
            Response::Rejected(Rejection::Superseded) => Ok(RepairOutcome::Superseded),
            other => Err(unexpected(&format!("the copy at {copy:?}"), "drop copy", other)),
        }
    }

    /// R1 and R2 for bytes that ordinary reads do not reach: `source` is read through `sources`.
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

        // Only the label of the source has the sealed name.
        if blob.sealing.is_some() {
            let backend = sources.get(source.backend).map_err(CopyError::Source)?;
            let described = backend.describe(&source.key.backend_key(cluster)).await;
            let stored = described.map_err(CopyError::Source)?.attributes;
            names.sealed_name = blob_label::sealed_name(stored);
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

    /// R3: makes the new bytes a copy of the blob.
    pub async fn commit(
        &self,
        put: PutCopy,
        to: BackendId,
        lease: KeyLease,
    ) -> Result<RepairOutcome, Error> {
        let context = self.context;
        steps::reach(steps::CrashPoint::CopyMade);
        let put = match planted::is(PlantedFault::CopyUnchecked) {
            true => self.with_current_blob(put).await?,
            false => put,
        };
        let size_bytes = put.blob.size_bytes;
        let replaced = put.replaces.then_some(put.beside.backend);
        let new = Location { backend: to, key: lease.key };
        let put = PutCopy { blob: Blob { copies: vec![new], ..put.blob }, ..put };
        let committed = context.proposer.commit(self.shard, Operation::PutCopy(put)).await;
        drop(lease);
        match committed? {
            Response::Done => {
                steps::reach(steps::CrashPoint::CopyAdded);
                context.metrics.copy_moved(size_bytes);

                if let Some(former) = replaced
                    && let Err(error) = note_replacement(context, &self.owner, former, new).await
                {
                    tracing::warn!(%error, "the ledger may miss the move of a copy to another tier");
                }
                Ok(RepairOutcome::Moved)
            }
            // `Unknown`: a retry after a lost answer. The next pass sees what the command did.
            Response::Rejected(Rejection::Superseded | Rejection::Unknown) => {
                Ok(RepairOutcome::Superseded)
            }
            Response::Rejected(Rejection::EpochClosed) => {
                context.epochs.forget(&new.key);
                Ok(RepairOutcome::Failed)
            }
            other => Err(unexpected(&format!("a copy at {new:?}"), "put copy", other)),
        }
    }

    /// A planted fault: copies the blob of whichever version is current.
    async fn with_current_blob(&self, put: PutCopy) -> Result<PutCopy, Error> {
        let BlobOwner::Version { bucket, key, .. } = &self.owner else { return Ok(put) };
        let catalog = self.context.proposer.catalog();
        let fresh = Consistency::Linearizable;
        let current =
            queries::version_without_parts(catalog, fresh, *bucket, key.clone(), None).await?;
        let Some(VersionEntry::Object(version)) = current else { return Ok(put) };
        let Body::Whole(blob) = version.body else { return Ok(put) };
        let beside = match blob.copies.contains(&put.beside) {
            true => Some(put.beside),
            false => blob.copies.first().copied(),
        };
        Ok(beside.map_or(put.clone(), |beside| PutCopy { blob, beside, ..put }))
    }
}

fn policy_of(bucket: Option<&Bucket>) -> CopyPolicy {
    bucket.and_then(|row| row.copies).unwrap_or_default()
}
