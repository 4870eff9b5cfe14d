//! Writes the copy that replaces a damaged one. It goes to the same backend if that still works: where
//! every node has a copy already, there is no other place for it.

use vaultaire_cluster::error::Error;
use vaultaire_proto::BackendId;
use vaultaire_proto::object::{Blob, Location};
use vaultaire_router::place::plan::{Change, Desired, Step};
use vaultaire_storage::error::Error as StorageError;

use crate::backends::condition::{CopyCondition, inspect, is_on_disk};
use crate::data::DataContext;
use crate::repair::batch::Policies;
use crate::repair::blob_repair::{self, BlobRepair, Preparation, RepairOutcome};
use crate::repair::failing_disks;

/// One failed read of a new copy may be a passing fault.
const READ_BACK_ATTEMPTS: usize = 3;

impl BlobRepair<'_> {
    /// Puts a new copy in the place of this damaged one, or elsewhere if its backend fails.
    pub async fn replace(&self, blob: &Blob) -> Result<RepairOutcome, Error> {
        let backend = self.copy.backend;

        // The scan replaces it from another copy, if one is intact.
        if self.states.leaving.contains(&backend) {
            return Ok(RepairOutcome::Failed);
        }

        if self.context.targets.is_failing(backend)
            && let Some(other) = self.other_backend(blob).await?
        {
            return self.replace_on(blob, other).await;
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

        let change = Change::new(Some(to), Some(self.copy));
        let repair = match self.prepare(blob, sources, &change).await? {
            Preparation::Ready(repair) => repair,
            Preparation::Ended(outcome) => return Ok(outcome),
        };

        // A cloud would charge for the read, and verifies its own writes.
        if let Some(new) = repair.new_copy().filter(|new| is_on_disk(&self.context.registry, *new))
        {
            self.read_back(blob, new).await?;
        }
        blob_repair::commit(self.context, self.shard, vec![repair]).await
    }

    /// A disk that has damaged one copy may do the same to its replacement.
    async fn read_back(&self, blob: &Blob, new: Location) -> Result<(), Error> {
        let mut reason = String::new();

        for _ in 0..READ_BACK_ATTEMPTS {
            match inspect(self.context, self.throttle, blob, new).await {
                CopyCondition::Good | CopyCondition::Archived => return Ok(()),
                CopyCondition::Unknown(why) => return Err(Error::Found(why)),
                CopyCondition::Damaged(why) | CopyCondition::Unreadable(why) => reason = why,
            }
        }

        let evidence = format!("a copy that was just written cannot be read: {reason}");
        failing_disks::record(self.context, new.backend, &evidence).await?;

        let subject = format!("a new copy on backend {}", new.backend);
        Err(StorageError::Corrupt { subject, reason }.into())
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
