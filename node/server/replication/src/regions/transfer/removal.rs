//! Sends the removal of a version or a delete marker to another cluster.

use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::shard_of;
use vaultaire_proto::region::{RegionAnswer, RegionRequest, RemoteRemoval};
use vaultaire_proto::row::link::{Taken, Unsent};
use vaultaire_proto::row::tombstone::{Removal, Tombstone};
use vaultaire_proto::{CatalogError, Consistency};
use vaultaire_storage::region::RegionError;

use super::Transfer;
use super::permission::Authority;
use crate::regions::board::TransferOutcome;

impl Transfer {
    pub(super) async fn send_removal(
        &self,
        row: &Unsent,
        removal: Removal,
        authority: Authority,
    ) -> Result<TransferOutcome, TransferOutcome> {
        let to = self.to(authority).await?;
        let mut mirrored = None;
        if to.site_epoch != 0 && self.is_mirrored().await? {
            // Without its tombstone, the version has been restored since the row was read.
            let Some(tombstone) = self.tombstone(row).await? else {
                return Ok(TransferOutcome::Arrived);
            };
            mirrored = tombstone.mirrored;
        }

        let sent = RemoteRemoval {
            key: row.key.clone(),
            row: Taken { source: self.source, number: row.number, version: row.version },
            null: row.null,
            removal,
            bucket: self.bucket,
            mirrored: mirrored.clone(),
        };
        let request = RegionRequest::Remove { to, removal: sent };

        let outcome = match self.region.ask(request, None).await {
            Ok(RegionAnswer::Done) => TransferOutcome::Arrived,
            Ok(other) => self.outcome(RegionError::unexpected(&other)),
            // Only a row that replaces an undelivered marker is known to be needed there.
            Err(RegionError::OlderRelease) if removal == Removal::Cleared && !row.hides => {
                TransferOutcome::Arrived
            }
            // Only this row fails, so objects continue to replicate.
            Err(RegionError::OlderRelease) => TransferOutcome::Refused(format!(
                "{} must be upgraded before the removal of a delete marker can be replicated",
                self.remote
            )),
            Err(error) => self.outcome(error),
        };

        // Unless it is mirrored, the removal of a data version changes nothing that clients see at the destination.
        match outcome {
            TransferOutcome::Refused(_) if !removal.is_of_marker() && mirrored.is_none() => {
                Ok(TransferOutcome::Arrived)
            }
            outcome => Ok(outcome),
        }
    }

    async fn is_mirrored(&self) -> Result<bool, CatalogError> {
        let row = queries::bucket_by_id(self.proposer.catalog(), Consistency::Stale, self.bucket);
        Ok(row.await?.is_some_and(|row| row.rules.is_mirrored))
    }

    /// Reads the version's tombstone. The local catalog is at least as new as the backlog row, so a stale read
    /// suffices.
    async fn tombstone(&self, row: &Unsent) -> Result<Option<Tombstone>, CatalogError> {
        let catalog = self.proposer.catalog();
        let shard = shard_of(self.bucket, &row.key, catalog.cluster().shards);
        let key = row.key.clone();

        queries::tombstone(catalog, Consistency::Stale, shard, self.bucket, key, row.version).await
    }
}
