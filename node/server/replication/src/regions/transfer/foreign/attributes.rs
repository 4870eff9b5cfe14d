//! Replicates changed tags and locks to a third-party S3 service. They apply to the replica of their own version,
//! whether or not that is current, and never cause an upload: it would become the current object.

use vaultaire_proto::CatalogError;
use vaultaire_proto::object::{Version, VersionEntry};
use vaultaire_proto::row::link::Unsent;
use vaultaire_storage::region::foreign::ForeignStore;
use vaultaire_storage::region::foreign::description::{RemoteObject, Standing};
use vaultaire_storage::region::foreign::objects::search::Found;

use super::{RowTransfer, TransferError};
use crate::regions::board::TransferOutcome;
use crate::regions::transfer::Transfer;

impl Transfer {
    /// The row's version, if it has changed tags or a lock, so that its replica matters even if it is noncurrent.
    pub(super) async fn tagged_or_locked(
        &self,
        store: &ForeignStore,
        row: &Unsent,
    ) -> Result<Option<Version>, CatalogError> {
        let Some(VersionEntry::Object(version)) = self.find(row, false).await? else {
            return Ok(None);
        };

        let now = self.proposer.clock().now();
        let matters = store.needs_tags_of(&version) || version.has_shared_lock(now);
        Ok(matters.then_some(version))
    }
}

impl RowTransfer<'_> {
    pub(super) async fn update_attributes(&self) -> Result<(), TransferError> {
        let row = &self.parcel.row;
        let current = self.far.head().await?;
        let Some(entry) = self.transfer.find(row, false).await? else { return Ok(()) };
        if Standing::of(current.as_ref(), &entry) == Standing::Same {
            return self.update(current.as_ref(), &entry).await;
        }

        self.update_noncurrent().await
    }

    /// Updates the replica of a version that is not the destination's current one, or locks a copy in its place.
    pub(super) async fn update_noncurrent(&self) -> Result<(), TransferError> {
        let row = &self.parcel.row;
        let Some(version) = self.transfer.tagged_or_locked(self.store, row).await? else {
            return Ok(());
        };

        let now = self.transfer.proposer.clock().now();
        match self.far.find_replica(&version).await? {
            Found::Replica(replica) => {
                return self.update(Some(&replica), &VersionEntry::Object(version)).await;
            }
            // Its tags belong to the client that wrote it.
            Found::Copy(copy) => {
                self.confirm_lead().await?;
                return match self.far.lock(&copy, &version, now).await {
                    Ok(()) => Ok(()),
                    Err(error) => Err(self.after(TransferError::There(error)).await),
                };
            }
            Found::Nothing => {}
        }

        // Tags mean nothing without the version, but a client that sets a lock relies on its protection.
        if version.has_shared_lock(now) {
            let remote = &self.transfer.remote;
            let why = format!(
                "{remote} has no replica of this version to lock, and it cannot be added below a \
                 newer one. To send it and then the current version again, delete the key in \
                 {remote} without a version ID, and run `vaultaire replication retry` for this bucket"
            );
            return Err(TransferOutcome::Refused(why).into());
        }
        Ok(())
    }

    pub(super) async fn update(
        &self,
        replica: Option<&RemoteObject>,
        entry: &VersionEntry,
    ) -> Result<(), TransferError> {
        let (Some(replica), VersionEntry::Object(version)) = (replica, entry) else {
            return Ok(());
        };

        self.confirm_lead().await?;
        match self.far.update(replica, version, self.transfer.proposer.clock().now()).await {
            Ok(()) => Ok(()),
            Err(error) => Err(self.after(TransferError::There(error)).await),
        }
    }
}
