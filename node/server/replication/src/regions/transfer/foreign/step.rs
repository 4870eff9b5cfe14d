//! Decides what a replication backlog row must write to a third-party S3 service, from the key's local versions and its
//! current object at that service.

use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::shard_of;
use vaultaire_proto::object::{Version, VersionEntry};
use vaultaire_proto::row::link::Unsent;
use vaultaire_proto::row::tombstone::Removal;
use vaultaire_proto::{CatalogError, Consistency, VersionId};
use vaultaire_storage::region::foreign::description::{RemoteObject, Standing};

use super::{RowTransfer, TransferError};
use crate::regions::board::TransferOutcome;
use crate::regions::newest::Search;

pub(super) enum Step {
    /// Nothing needs to be written. Holds the version that the destination has, if that is known.
    Done(Option<VersionId>),
    /// A write is needed, after which the destination has this version.
    Write(Option<VersionId>, Change),
    /// The version that was chosen has been removed meanwhile.
    Repeat,
}

pub(super) enum Change {
    /// Uploads a version. The backlog row is adjusted to that version.
    Put(Box<(Unsent, Version)>),
    AddMarker,
}

impl RowTransfer<'_> {
    /// The step for the row of a version or a delete marker.
    pub(super) async fn step_forward(
        &self,
        current: Option<&RemoteObject>,
    ) -> Result<Step, TransferError> {
        let row = self.search().successor(&self.parcel.row).await?;
        let is_own = row.version == self.parcel.row.version;
        let Some(entry) = self.transfer.find(&row, true).await? else {
            return Ok(if is_own { Step::Done(None) } else { Step::Repeat });
        };

        let reached = Some(row.version);
        let is_object = matches!(entry, VersionEntry::Object(_));
        let why = match Standing::of(current, &entry) {
            Standing::Behind => return Ok(Step::Write(reached, change_to(row, entry))),
            Standing::Ahead if is_object && self.is_erased(current).await? => {
                return Ok(Step::Write(reached, change_to(row, entry)));
            }
            Standing::Same if is_own => {
                self.update(current, &entry).await?;
                return Ok(Step::Done(reached));
            }
            Standing::Same | Standing::Ahead => return Ok(Step::Done(reached)),
            Standing::Overwritten => {
                "a later object under this key, which somebody else has written; delete that, or write the key here again"
            }
            Standing::Itself => "this version: it is this cluster, or one of its regions",
        };
        Err(TransferOutcome::Refused(format!("{} has {why}", self.transfer.remote)).into())
    }

    /// The step for the row of a removal. If the destination serves a version that a client has permanently deleted
    /// here, the remaining version is written over it. The deleted one stays there as a noncurrent version.
    pub(super) async fn step_back(
        &self,
        current: Option<&RemoteObject>,
    ) -> Result<Step, TransferError> {
        let serves_erased = self.is_erased(current).await?;

        if let Some(row) = self.search().remaining(&self.parcel.row).await? {
            match self.transfer.find(&row, true).await? {
                None => return Ok(Step::Repeat),
                Some(entry @ VersionEntry::Object(_)) => {
                    // The destination may still show a deletion that the removed version would have superseded.
                    let is_uncovered = row.version < self.parcel.row.version;
                    let is_missing = Standing::of(current, &entry) == Standing::Behind;
                    if serves_erased || is_uncovered && is_missing {
                        return Ok(Step::Write(None, change_to(row, entry)));
                    }
                    return Ok(Step::Done(None));
                }
                Some(VersionEntry::DeleteMarker(_)) => {}
            }
        }

        // Only a row that has passed the mass-deletion guard may hide the key.
        if serves_erased && self.parcel.row.hides {
            return Ok(Step::Write(None, Change::AddMarker));
        }
        Ok(Step::Done(None))
    }

    async fn is_erased(&self, current: Option<&RemoteObject>) -> Result<bool, CatalogError> {
        let Some((id, _)) = current.and_then(|object| object.origin) else { return Ok(false) };

        let catalog = self.transfer.proposer.catalog();
        let bucket = self.transfer.bucket;
        let key = self.parcel.row.key.clone();
        let shard = shard_of(bucket, &key, catalog.cluster().shards);
        let tombstone = queries::tombstone(catalog, Consistency::Stale, shard, bucket, key, id);
        Ok(tombstone.await?.is_some_and(|row| row.removal == Removal::Erased))
    }

    fn search(&self) -> Search<'_> {
        Search {
            catalog: self.transfer.proposer.catalog(),
            reader: &self.transfer.reader,
            bucket: self.transfer.bucket,
            link: self.transfer.order.link,
        }
    }
}

fn change_to(row: Unsent, entry: VersionEntry) -> Change {
    match entry {
        VersionEntry::Object(version) => Change::Put(Box::new((row, version))),
        VersionEntry::DeleteMarker(_) => Change::AddMarker,
    }
}
