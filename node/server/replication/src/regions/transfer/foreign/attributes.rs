//! Replicates changed tags and locks to a third-party S3 service. They apply to the replica of their own version,
//! whether or not that is current, and never cause an upload: it would become the current object.

use vaultaire_proto::object::{Version, VersionEntry};
use vaultaire_proto::row::link::Unsent;
use vaultaire_proto::{CatalogError, TimeMs};
use vaultaire_storage::region::foreign::ForeignStore;
use vaultaire_storage::region::foreign::description::{RemoteObject, Standing};

use super::{RowTransfer, TransferError};
use crate::regions::board::TransferOutcome;
use crate::regions::transfer::Transfer;

impl Transfer {
    /// The row's version, if it has tags or locks that it was not written with.
    pub(super) async fn changed_version(
        &self,
        store: &ForeignStore,
        row: &Unsent,
    ) -> Result<Option<Version>, CatalogError> {
        let Some(VersionEntry::Object(version)) = self.find(row, false).await? else {
            return Ok(None);
        };

        let now = self.proposer.clock().now();
        let is_changed = store.needs_tags_of(&version) || has_new_lock(row, &version, now);
        Ok(is_changed.then_some(version))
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

    /// Updates the replica of a version that is not the destination's current one.
    pub(super) async fn update_noncurrent(&self) -> Result<(), TransferError> {
        let row = &self.parcel.row;
        let Some(version) = self.transfer.changed_version(self.store, row).await? else {
            return Ok(());
        };
        if let Some(replica) = self.far.find_replica(&version).await? {
            return self.update(Some(&replica), &VersionEntry::Object(version)).await;
        }

        // Tags mean nothing without the version, but a client that sets a lock relies on its protection. A pass
        // only meets such versions, and need not send the noncurrent ones.
        let is_of_change = !row.is_whole || row.revision > 0;
        if is_of_change && has_new_lock(row, &version, self.transfer.proposer.clock().now()) {
            let remote = &self.transfer.remote;
            let why = format!(
                "{remote} has no replica of this version to lock: a newer version was sent in its \
                 place, or it was removed there"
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

/// Whether a lock is in force that was set after the version was written.
fn has_new_lock(row: &Unsent, version: &Version, now: TimeMs) -> bool {
    let history = version.lock_history();
    let is_held = version.attributes.guards.legal_hold;
    let is_retained = version.shared_retention().is_some_and(|retention| retention.until > now);

    // Below command level 22, a change of a lock leaves no record.
    let may_be_unrecorded = !row.has_lock_history && !row.is_whole;
    is_held && (history.hold_changed.is_some() || may_be_unrecorded)
        || is_retained && (history.retention_changed.is_some() || may_be_unrecorded)
}
