//! Sends the removal of a version or a delete marker to another cluster.

use vaultaire_proto::region::{FarRemoval, RegionAnswer, RegionRequest};
use vaultaire_proto::row::link::{Taken, Unsent};
use vaultaire_proto::row::tombstone::Removal;
use vaultaire_storage::region::RegionError;

use super::Transfer;
use crate::regions::board::Outcome;

impl Transfer {
    pub(super) async fn send_removal(
        &self,
        row: &Unsent,
        removal: Removal,
    ) -> Result<Outcome, Outcome> {
        let sent = FarRemoval {
            key: row.key.clone(),
            row: Taken { source: self.source, number: row.number, version: row.version },
            null: row.null,
            removal,
            bucket: self.bucket,
        };
        let request = RegionRequest::Remove { to: self.to().await?, removal: sent };

        let outcome = match self.region.ask(request, None).await {
            Ok(RegionAnswer::Done) => Outcome::Arrived,
            Ok(other) => self.outcome(RegionError::unexpected(&other)),
            // Only a row that replaces an undelivered marker is known to be needed there.
            Err(RegionError::OlderRelease) if removal == Removal::Cleared && !row.hides => {
                Outcome::Arrived
            }
            // Only this row fails, so objects continue to replicate.
            Err(RegionError::OlderRelease) => Outcome::Refused(format!(
                "{} must be upgraded before the removal of a delete marker can be replicated",
                self.remote
            )),
            Err(error) => self.outcome(error),
        };

        // The removal of a data version changes nothing that clients see at the destination.
        match outcome {
            Outcome::Refused(_) if !removal.is_of_marker() => Ok(Outcome::Arrived),
            outcome => Ok(outcome),
        }
    }
}
