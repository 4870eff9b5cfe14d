//! Sends the locked versions that a newer version would otherwise skip at a third-party S3 service. They go first and
//! oldest first, so the service's current object only moves forward. A version that is older than that object is never
//! sent: its own backlog row fails instead.

use vaultaire_proto::catalog::queries;
use vaultaire_proto::object::VersionEntry;
use vaultaire_proto::row::link::Unsent;
use vaultaire_proto::{CatalogError, Consistency};
use vaultaire_storage::region::foreign::description::RemoteObject;
use vaultaire_storage::region::foreign::objects::search::Found;

use super::step::Goal;
use super::{RowTransfer, TransferError, WriteOrder};
use crate::regions::board::TransferOutcome;

const STALE: Consistency = Consistency::Stale;

impl RowTransfer<'_> {
    /// Keeps `current` up to date. A version that is refused does not block the newer ones. If that is the row's own
    /// version, the refusal is returned.
    pub(super) async fn send_locked_below(
        &self,
        newest: &Unsent,
        current: &mut Option<RemoteObject>,
    ) -> Result<Option<TransferOutcome>, TransferError> {
        let mut own_refusal = None;

        // A delete marker there does not show which versions it hides. All are looked up before the first upload,
        // since a store that does not list the key can show their absence only while the key has no version.
        let mut missing = Vec::new();
        for row in self.awaited_below(newest, current.as_ref()).await? {
            let lacks = if current.is_none() { self.lacks_locked(&row).await } else { Ok(true) };
            match lacks {
                Ok(true) => missing.push(row),
                Ok(false) => {}
                Err(error) => self.note_refusal(&row, error, &mut own_refusal)?,
            }
        }

        self.far.remember(current.as_ref());
        for row in missing {
            if let Err(error) = self.reach(Goal::Locked(&row), current.clone()).await {
                self.note_refusal(&row, error, &mut own_refusal)?;
            }

            *current = self.far.head().await?;
            self.far.remember(current.as_ref());
        }
        Ok(own_refusal)
    }

    /// Returns any error but a refusal, so that no newer version overtakes one that can still be sent.
    fn note_refusal(
        &self,
        row: &Unsent,
        error: TransferError,
        own_refusal: &mut Option<TransferOutcome>,
    ) -> Result<(), TransferOutcome> {
        let outcome = match error {
            TransferError::Here(outcome) => outcome,
            TransferError::There(error) => self.transfer.foreign_outcome(error),
        };

        match outcome {
            TransferOutcome::Refused(_) if row.version == self.parcel.row.version => {
                *own_refusal = Some(outcome);
            }
            TransferOutcome::Arrived | TransferOutcome::Refused(_) => {}
            TransferOutcome::Missing
            | TransferOutcome::Wanted
            | TransferOutcome::Blocked(_)
            | TransferOutcome::Full(_)
            | TransferOutcome::Failed(_) => return Err(outcome),
        }
        Ok(())
    }

    /// Whether the row's version was locked after it was skipped, and no current object there is in its way.
    pub(super) async fn can_send_skipped(&self) -> Result<bool, TransferError> {
        Ok(self.far.head().await?.is_none() && self.lacks_locked(&self.parcel.row).await?)
    }

    /// Whether a version is locked, and the destination has neither a replica nor a copy of it.
    async fn lacks_locked(&self, row: &Unsent) -> Result<bool, TransferError> {
        let Some(VersionEntry::Object(version)) = self.transfer.find(row, false).await? else {
            return Ok(false);
        };

        let now = self.transfer.proposer.clock().now();
        Ok(version.has_shared_lock(now)
            && matches!(self.far.find_replica(&version).await?, Found::Nothing))
    }

    /// The locked versions between `current` and `newest` that are still to be replicated, oldest first.
    async fn awaited_below(
        &self,
        newest: &Unsent,
        current: Option<&RemoteObject>,
    ) -> Result<Vec<Unsent>, CatalogError> {
        let catalog = self.transfer.proposer.catalog();
        let bucket = self.transfer.bucket;
        let WriteOrder { link, leader, .. } = &self.transfer.order;

        // An ID without a timestamp may come from an earlier cluster, and then says nothing about the order.
        let sent = current.and_then(|object| object.origin).map(|(id, _)| id);
        let floor = sent.filter(|id| id.time().is_some());
        let now = self.transfer.proposer.clock().now();
        let locked = self.search().locked_between(floor, newest, now).await?;
        if locked.is_empty() {
            return Ok(locked);
        }

        // A pass may not have queued them yet.
        let links = queries::links(catalog, STALE, leader.shard, Some(bucket)).await?.links;
        if links.iter().any(|one| one.link.id == *link && one.link.is_passing()) {
            return Ok(locked);
        }

        let mut awaited = Vec::new();
        for row in locked {
            let places = queries::places_of(catalog, STALE, bucket, row.key.clone(), row.version);
            if places.await?.iter().any(|place| place.link == *link) {
                awaited.push(row);
            }
        }
        Ok(awaited)
    }
}
