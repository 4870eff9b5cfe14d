//! Writes the copy that replaces a damaged one. It goes to the same backend if that still works: where
//! every node has a copy already, there is no other place for it.

use std::time::Duration;

use vaultaire_cluster::error::Error;
use vaultaire_proto::BackendId;
use vaultaire_proto::object::{Blob, Location};
use vaultaire_router::place::plan::{Change, Desired, Step};
use vaultaire_storage::error::Error as StorageError;

use crate::backends::condition::{CopyCondition, inspect, is_on_disk};
use crate::data::DataContext;
use crate::repair::batch::Policies;
use crate::repair::blob_repair::{self, BlobRepair, Preparation, PreparedRepair, RepairOutcome};
use crate::repair::failing_disks;

/// One failed read of a new copy may be a passing fault.
const READ_BACK_ATTEMPTS: usize = 3;

/// Samples slow a rebuild by at most this rate for each disk.
const SAMPLED_BYTES_PER_SECOND: u64 = 4 << 20;
const SAMPLE_PAUSE_MIN: Duration = Duration::from_secs(1);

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

        match self.prepare(blob, others, &Change::new(None, Some(self.copy))).await? {
            Preparation::Ready(repair) => {
                blob_repair::commit(self.context, self.shard, vec![repair]).await
            }
            Preparation::Ended(outcome) => Ok(outcome),
        }
    }

    /// Reads back some of the copies of a rebuild or a drain, so that a disk which corrupts writes is found
    /// before they count.
    pub(super) async fn sample(&self, blob: &Blob, repair: &PreparedRepair) -> Result<(), Error> {
        let DataContext { targets, registry, .. } = self.context;
        let Some(new) = repair.new_copy().filter(|new| is_on_disk(registry, *new)) else {
            return Ok(());
        };

        let pause =
            SAMPLE_PAUSE_MIN.max(Duration::from_secs(blob.size_bytes / SAMPLED_BYTES_PER_SECOND));
        if targets.damaged.takes_sample(new.backend, pause) {
            Box::pin(self.read_back(blob, new)).await?;
        }
        Ok(())
    }

    /// A disk that has damaged one copy may do the same to its replacement.
    async fn read_back(&self, blob: &Blob, new: Location) -> Result<(), Error> {
        let mut reason = String::new();

        for _ in 0..READ_BACK_ATTEMPTS {
            match inspect(self.context, self.throttle, blob, new).await {
                CopyCondition::Good | CopyCondition::Archived => return Ok(()),
                CopyCondition::Unknown(why) => return Err(Error::Found(why)),
                CopyCondition::Unreadable(why) if failing_disks::is_of_host(&why) => {
                    return Err(Error::Found(why));
                }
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
