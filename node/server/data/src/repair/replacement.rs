//! Writes the copy that replaces a corrupt or missing one. It goes to the same backend if that still works, because
//! there is no other place if every node already has a copy.

use vaultaire_cluster::error::Error;
use vaultaire_proto::BackendId;
use vaultaire_proto::object::{Blob, Location};
use vaultaire_router::place::plan::{Change, Desired, Step};

use crate::data::DataContext;
use crate::repair::batch::Policies;
use crate::repair::blob_repair::{self, BlobRepair, Preparation, RepairOutcome};

impl BlobRepair<'_> {
    /// Puts a new copy in the place of this damaged one, or elsewhere if its backend fails.
    pub async fn replace(&self, blob: &Blob) -> Result<RepairOutcome, Error> {
        let backend = self.copy.backend;

        // The scan replaces it from another copy, if one is intact.
        if self.states.leaving.contains(&backend) {
            return Ok(RepairOutcome::Failed);
        }

        if self.context.targets.is_failing(backend) {
            if let Some(other) = self.other_backend(blob).await? {
                return self.replace_on(blob, other).await;
            }
            if self.is_surplus(blob).await? {
                return self.remove(blob).await;
            }
        }

        let in_place = self.replace_on(blob, backend).await;
        if matches!(in_place, Err(Error::Storage(_)))
            && let Some(other) = self.other_backend(blob).await?
        {
            return self.replace_on(blob, other).await;
        }
        in_place
    }

    async fn replace_on(&self, blob: &Blob, to: BackendId) -> Result<RepairOutcome, Error> {
        let mut sources = self.states.remaining(blob);
        sources.retain(|other| *other != self.copy);

        self.carry_out(blob, sources, &Change::new(Some(to), Some(self.copy))).await
    }

    /// Whether the rebuild has replaced this copy already.
    async fn is_surplus(&self, blob: &Blob) -> Result<bool, Error> {
        let DataContext { targets, registry, .. } = self.context;
        let wanted = Policies::default().of(self.context, self.owner.bucket()).await?.count;

        let mut others = self.states.remaining(blob);
        others.retain(|one| {
            !targets.is_failing(one.backend) && targets.is_reachable(registry, one.backend)
        });
        Ok(others.len() >= wanted as usize)
    }

    async fn remove(&self, blob: &Blob) -> Result<RepairOutcome, Error> {
        let mut others = self.states.remaining(blob);
        others.retain(|other| *other != self.copy);

        self.carry_out(blob, others, &Change::new(None, Some(self.copy))).await
    }

    async fn carry_out(
        &self,
        blob: &Blob,
        sources: Vec<Location>,
        change: &Change,
    ) -> Result<RepairOutcome, Error> {
        match self.prepare(blob, sources, change).await? {
            Preparation::Ready(repair) => {
                blob_repair::commit(self.context, self.shard, vec![repair]).await
            }
            Preparation::Ended(outcome) => Ok(outcome),
        }
    }

    /// Where the copy would go if its backend were lost. `None` for a blob's only copy, which determines the tier.
    async fn other_backend(&self, blob: &Blob) -> Result<Option<BackendId>, Error> {
        let DataContext { targets, registry, .. } = self.context;
        let copies = Policies::default().of(self.context, self.owner.bucket()).await?;

        let mut states = self.states.clone();
        states.gone.insert(self.copy.backend);
        let step = targets.plan(registry, blob, &states, Desired { copies, ..Desired::default() });

        Ok(match step {
            Step::Change(change) if !states.remaining(blob).is_empty() => {
                change.add.into_iter().find(|to| *to != self.copy.backend)
            }
            Step::Change(_) | Step::Rebalance(_) | Step::Keep | Step::Wait(_) => None,
        })
    }
}
