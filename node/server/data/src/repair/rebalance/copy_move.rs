//! Moves one copy to another disk of its tier.

use vaultaire_cluster::catalog::commands::unexpected;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::runtime::throttle::Throttle;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::PutCopy;
use vaultaire_proto::command::disks::MoveCopy;
use vaultaire_proto::object::{Blob, Location};
use vaultaire_proto::row::BlobOwner;
use vaultaire_proto::{BackendId, Operation, Rejection, Response, steps};
use vaultaire_router::place::balance::Balance;
use vaultaire_router::place::upkeep::{HeldCopies, UpkeepStep};
use vaultaire_storage::backend::BlobAttributes;

use super::STALE;
use crate::backends::blob_copy::{self, CopySource};
use crate::data::DataContext;

pub struct CopyMove {
    blob: Blob,
    from: Location,
    to: BackendId,
    attributes: BlobAttributes,
}

impl CopyMove {
    /// `None`: the copy stays where it is.
    pub async fn plan(
        context: &DataContext,
        balance: &mut Balance,
        from: Location,
        owner: &BlobOwner,
    ) -> Result<Option<Self>, Error> {
        let catalog = context.proposer.catalog();
        let blob = queries::blob_of(catalog, STALE, from.key.shard, from).await?;
        let Some(blob) = blob.filter(|blob| blob.size_bytes > 0) else { return Ok(None) };

        let bucket = queries::bucket_by_id(catalog, STALE, owner.bucket()).await?;
        let copies = bucket.as_ref().and_then(|row| row.copies).unwrap_or_default();
        let held: Vec<BackendId> = blob.copies.iter().map(|copy| copy.backend).collect();

        // Repair goes first: the copy that it adds or drops may be all that the blob needs.
        let all_stay = HeldCopies { kept: &held, leaving: &[], lost: 0 };
        if context.targets.upkeep(&context.registry, all_stay, copies) != UpkeepStep::Keep {
            return Ok(None);
        }
        let Some(to) = balance.plan(from.backend, &held, copies.spread, blob.size_bytes) else {
            return Ok(None);
        };

        let attributes = blob_copy::attributes(owner, bucket.as_ref());
        Ok(Some(Self { blob, from, to, attributes }))
    }

    pub fn is_of_blob(&self, copy: Location) -> bool {
        self.blob.copies.contains(&copy)
    }

    /// Returns the bytes that have moved. After a failure, the next pass tries again.
    pub async fn run(&self, context: &DataContext, throttle: &Throttle) -> u64 {
        self.attempt(context, throttle).await.unwrap_or_else(|error| {
            tracing::warn!(copy = ?self.from, %error, "a copy could not be moved to another disk");
            0
        })
    }

    async fn attempt(&self, context: &DataContext, throttle: &Throttle) -> Result<u64, Error> {
        let Self { blob, from, to, attributes } = self;
        let shard = from.key.shard;

        let source = CopySource { context, throttle, shard, blob, attributes };
        let Some(lease) = source.copy(*to).await? else { return Ok(0) };
        steps::reach(steps::CrashPoint::CopyMade);

        let new = Location { backend: *to, key: lease.key };
        let put = PutCopy {
            blob: Blob { copies: vec![new], ..blob.clone() },
            beside: *from,
            replaces: true,
        };
        let operation = Operation::MoveCopy(MoveCopy { put, from: blob.copies.clone() });
        let committed = context.proposer.commit(shard, operation).await;
        drop(lease);

        match committed? {
            Response::Done => {
                context.metrics.rebalanced(blob.size_bytes);
                Ok(blob.size_bytes)
            }
            // `Unknown`: a retry after a lost answer. The counters show what the command did.
            Response::Rejected(Rejection::Superseded | Rejection::Unknown) => Ok(0),
            Response::Rejected(Rejection::EpochClosed) => {
                context.epochs.forget(&new.key);
                Ok(0)
            }
            other => Err(unexpected(&format!("a copy at {new:?}"), "move copy", other)),
        }
    }
}
