//! Executes the changes to a blob's copies that `place::plan` in the router has planned. Repair, rebalancing and moves
//! between tiers all take these steps, and packs take the last one.
//!
//! P1: read an existing copy and verify it. P2: write and sync it under a new key in this node's write epoch. P3:
//! commit `SetPlacement`. After a crash before P3, the epoch's sweep deletes the new blob as an orphan. A change that
//! only removes copies verifies the remaining ones instead of P1 and P2.

use vaultaire_cluster::catalog::commands::unexpected;
use vaultaire_cluster::error::Error;
use vaultaire_proto::command::MovedBlob;
use vaultaire_proto::command::placement::SetPlacement;
use vaultaire_proto::object::{Blob, Location};
use vaultaire_proto::{BackendId, GroupId, Operation, Rejection, Response};
use vaultaire_router::epochs::KeyLease;
use vaultaire_router::place::plan::Change;

use crate::backends::blob_copy::{self, CopySource};
use crate::backends::condition::{CopyCondition, inspect, is_in_cloud};
use crate::data::DataContext;
use crate::data::suspension::{self, AttemptError};

/// One planned change of a blob.
pub struct Execution<'step> {
    /// The blob with all its copies. The blob in `source` has only the copies that may be read.
    pub blob: &'step Blob,
    pub source: CopySource<'step>,
    pub change: &'step Change,
    pub proof: RemovalProof,
    /// Whether new copies are read back and verified before the commit.
    pub reads_back: bool,
    /// Whether a failure must say if a provider has charged for it. That costs a request.
    pub is_billed: bool,
}

/// The remaining copies that must be intact before a copy is removed without a replacement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemovalProof {
    One,
    /// For a copy in an archive, the right size suffices.
    OneOrArchived,
    AllReachable,
}

/// A change whose new copies are stored, and have no rows yet.
pub struct PreparedChange {
    pub moved: MovedBlob,
    /// These leases keep the write epochs of the new copies open until the outcome of the commit is known.
    pub leases: Vec<KeyLease>,
}

pub enum PrepareError {
    /// No copy can be read at the moment.
    NoSource {
        is_paid: bool,
    },
    /// A copy that was to remain is corrupt or missing.
    Damaged {
        copy: Location,
        why: String,
    },
    Other(AttemptError),
}

impl Execution<'_> {
    /// P1 and P2.
    pub async fn prepare(&self) -> Result<PreparedChange, PrepareError> {
        if self.change.add.is_empty() {
            self.verify_remaining().await?;
        }

        let mut added = Vec::new();
        let mut leases = Vec::new();
        for backend in fullest_first(self.source.context, &self.change.add) {
            let lease = self.write_copy(backend, leases.len()).await?;
            added.push(Location { backend, key: lease.key });
            leases.push(lease);
        }
        Ok(PreparedChange { moved: MovedBlob::new(self.blob, &added, &self.change.remove), leases })
    }

    async fn write_copy(
        &self,
        backend: BackendId,
        earlier_copies: usize,
    ) -> Result<KeyLease, PrepareError> {
        let CopySource { context, shard, .. } = self.source;
        let has_paid = self.is_billed && earlier_copies > 0;
        let failed = |error, is_paid| PrepareError::Other(AttemptError { error, is_paid });

        let lease = blob_copy::reserve_key(&context.epochs, shard).await;
        let lease = lease.map_err(|error| failed(error, has_paid))?;
        let attempted = Location { backend, key: lease.key };

        let lease = match self.source.copy_to_key(backend, lease).await {
            Ok(Some(lease)) => lease,
            Ok(None) => {
                let is_paid = has_paid || (self.is_billed && self.has_reachable_source().await);
                return Err(PrepareError::NoSource { is_paid });
            }
            Err(error) => {
                let was_stored =
                    self.is_billed && suspension::was_stored(context, attempted, &error).await;
                return Err(failed(error, has_paid || was_stored));
            }
        };

        if self.reads_back {
            let verified = self.source.verify(Location { backend, key: lease.key }).await;
            verified.map_err(|error| failed(error.into(), self.is_billed))?;
        }
        Ok(lease)
    }

    /// Tells an outage from a read that failed after bytes were transferred, as that of a corrupt copy does.
    async fn has_reachable_source(&self) -> bool {
        let DataContext { proposer, registry, .. } = self.source.context;
        let cluster = proposer.catalog().cluster().cluster;

        for copy in &self.source.blob.copies {
            if let Ok(backend) = registry.get(copy.backend)
                && backend.get(&copy.key.backend_key(cluster), Some(0..1)).await.is_ok()
            {
                return true;
            }
        }
        false
    }

    async fn verify_remaining(&self) -> Result<(), PrepareError> {
        let CopySource { context, throttle, blob, .. } = self.source;
        let needs_all = self.proof == RemovalProof::AllReachable;

        let mut remaining = blob.copies.clone();
        remaining.retain(|copy| !self.change.remove.contains(copy));
        remaining.retain(|copy| {
            !needs_all || context.targets.is_reachable(&context.registry, copy.backend)
        });

        // An intact copy on a disk saves the price of reading one in a cloud.
        remaining.sort_by_key(|copy| is_in_cloud(&context.registry, *copy));

        let mut damage = None;
        let mut doubt = remaining.is_empty().then(|| "no other copy is reachable".to_owned());
        for copy in remaining {
            match inspect(context, throttle, blob, copy).await {
                CopyCondition::Archived if self.proof == RemovalProof::One => {
                    doubt = Some("the other copy is archived; restore the object".to_owned());
                }
                CopyCondition::Good | CopyCondition::Archived if needs_all => {}
                CopyCondition::Good | CopyCondition::Archived => return Ok(()),
                CopyCondition::Damaged(why) => damage = Some(PrepareError::Damaged { copy, why }),
                CopyCondition::Unreadable(why) | CopyCondition::Unknown(why) => doubt = Some(why),
            }
        }

        let doubt = doubt.map(|why| PrepareError::Other(Error::Problem(why).into()));
        damage.or(doubt).map_or(Ok(()), Err)
    }
}

/// Orders backends for writing, the fullest first. Otherwise each attempt that fails at a full disk would leave a copy
/// on the others.
pub fn fullest_first(context: &DataContext, backends: &[BackendId]) -> Vec<BackendId> {
    let mut ordered = backends.to_vec();
    ordered.sort_by_cached_key(|id| {
        context.targets.condition(*id).space.map_or(u64::MAX, |space| space.free_bytes)
    });
    ordered
}

/// P3. Returns false if no change is known to have succeeded: the rows then show what is left to do.
pub async fn commit(
    context: &DataContext,
    shard: GroupId,
    set: SetPlacement,
    leases: Vec<KeyLease>,
) -> Result<bool, Error> {
    let mut has_succeeded = false;

    for operation in set.into_operations(context.proposer.catalog()) {
        has_succeeded |= commit_operation(context, shard, operation, &leases).await?;
    }
    Ok(has_succeeded)
}

pub async fn commit_operation(
    context: &DataContext,
    shard: GroupId,
    operation: Operation,
    leases: &[KeyLease],
) -> Result<bool, Error> {
    match context.proposer.commit(shard, operation).await? {
        Response::Done => Ok(true),
        // `Unknown`: a retry after a lost response.
        Response::Rejected(Rejection::Superseded | Rejection::Unknown) => Ok(false),
        Response::Rejected(Rejection::EpochClosed) => {
            leases.iter().for_each(|lease| context.epochs.forget(&lease.key));
            Err(Error::Problem("a write epoch was closed meanwhile".to_owned()))
        }
        other => Err(unexpected(&format!("new copies in shard {shard}"), "set placement", other)),
    }
}
