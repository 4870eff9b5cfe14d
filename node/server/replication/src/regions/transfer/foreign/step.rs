//! Decides what a replication backlog row must write to a third-party S3 service, from the key's local versions and its
//! current object at that service.

use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::shard_of;
use vaultaire_proto::object::selector::VersionSelector;
use vaultaire_proto::object::{Version, VersionEntry};
use vaultaire_proto::row::link::Unsent;
use vaultaire_proto::row::tombstone::Removal;
use vaultaire_proto::{BucketId, CatalogError, Consistency, VersionId};
use vaultaire_storage::region::foreign::description::{RemoteObject, Standing};

use super::{RowTransfer, TransferError, WriteOrder};
use crate::regions::board::TransferOutcome;
use crate::regions::newest::Search;

/// The version that a write is to make current at the destination.
#[derive(Clone, Copy)]
pub(super) enum Goal<'a> {
    /// A locked version, which a newer one will follow.
    Locked(&'a Unsent),
    /// The row's own version or delete marker, or the newer one that takes its place.
    Newest(&'a Unsent),
    /// Whatever the row's removal has left.
    Remaining,
}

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
    pub(super) async fn step_to_locked(
        &self,
        row: &Unsent,
        current: Option<&RemoteObject>,
    ) -> Result<Step, TransferError> {
        Ok(match self.transfer.find(row, true).await? {
            Some(entry) if Standing::of(current, &entry) == Standing::Behind => {
                Step::Write(Some(row.version), change_to(row.clone(), entry))
            }
            Some(_) | None => Step::Done(None),
        })
    }

    /// The step for the row of a version or a delete marker. `row` names the version to send for it.
    pub(super) async fn step_forward(
        &self,
        row: Unsent,
        current: Option<&RemoteObject>,
    ) -> Result<Step, TransferError> {
        let is_own = row.version == self.parcel.row.version;
        let Some(entry) = self.transfer.find(&row, true).await? else {
            if is_own {
                return Ok(Step::Done(None));
            }

            let why = format!("{:?} has changed while it was being sent", row.key);
            return Err(TransferOutcome::Failed(why).into());
        };

        let reached = Some(row.version);
        let is_object = matches!(entry, VersionEntry::Object(_));
        let is_replica = current.is_some_and(|object| object.origin.is_some());
        let is_changed = !row.is_whole || row.revision > 0;
        let now = self.transfer.proposer.clock().now();
        let has_lock =
            matches!(&entry, VersionEntry::Object(version) if version.has_shared_lock(now));

        let why = match Standing::of(current, &entry) {
            Standing::Behind => return Ok(Step::Write(reached, change_to(row, entry))),
            Standing::Ahead if is_object && self.is_erased(current).await? => {
                return Ok(Step::Write(reached, change_to(row, entry)));
            }
            Standing::Ahead if self.is_lost(current).await? => {
                return Ok(Step::Write(reached, change_to(row, entry)));
            }
            Standing::Same if is_own => {
                self.update(current, &entry).await?;
                return Ok(Step::Done(reached));
            }
            // Another client's copy of the same object stands for the version, but needs its lock.
            Standing::Ahead if is_own && (is_replica || is_changed || has_lock) => {
                self.update_noncurrent().await?;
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

    /// Whether this cluster wrote the destination's current version, and has since lost it in a restore or a rollback.
    async fn is_lost(&self, current: Option<&RemoteObject>) -> Result<bool, CatalogError> {
        let catalog = self.transfer.proposer.catalog();
        let cluster = catalog.cluster();
        let Some((id, modified)) = current.and_then(|object| object.origin) else {
            return Ok(false);
        };
        // A version of another region may still be on its way here.
        if !id.is_written_by(cluster.cluster, modified) {
            return Ok(false);
        }

        // Several buckets may replicate to one destination.
        let WriteOrder { link, leader, .. } = &self.transfer.order;
        let mut links =
            queries::links(catalog, Consistency::Stale, leader.shard, None).await?.links;
        links.retain(|progress| progress.link.id == *link);

        for progress in links {
            if self.is_known(progress.link.bucket, id).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Whether a bucket has this version of the key, or remembers its removal.
    async fn is_known(&self, bucket: BucketId, id: VersionId) -> Result<bool, CatalogError> {
        let catalog = self.transfer.proposer.catalog();
        let key = &self.parcel.row.key;
        let fresh = Consistency::Linearizable;

        let selector = Some(VersionSelector::Id(id));
        let version = queries::version_without_parts(catalog, fresh, bucket, key.clone(), selector);
        if version.await?.is_some() {
            return Ok(true);
        }

        let shard = shard_of(bucket, key, catalog.cluster().shards);
        let tombstone = queries::tombstone(catalog, fresh, shard, bucket, key.clone(), id);
        Ok(tombstone.await?.is_some())
    }

    pub(super) fn search(&self) -> Search<'_> {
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
