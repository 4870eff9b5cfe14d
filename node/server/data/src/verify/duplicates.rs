//! A blob without a row may be a later copy of a known blob: a repair replaced a corrupt copy, or a
//! move had not deleted its source yet. Such a duplicate is unreferenced only if a known copy was
//! just read and verified. Otherwise the duplicate is verified and relinked, or stays unexamined.

use std::collections::{BTreeMap, BTreeSet};

use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::object::{Blob, Location};
use vaultaire_proto::row::{BlobOwner, BlobState};
use vaultaire_proto::{Consistency, GroupId};
use vaultaire_router::salvage::examination::{Examination, Obstacle};

use crate::backends::blob_check::{CopyStatus, RecordedBlob, check_copy};
use crate::verify::Verifier;
use crate::verify::missing::{Loss, MissingCopy};
use crate::verify::unknown_blob::UnknownBlob;

/// Each batch takes one pass over the rows of all blobs.
const BATCH_MAX: usize = 200_000;

/// The fields of a blob's label that identify the known blob it may duplicate. Either name or checksum can be missing.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Signature {
    shard: GroupId,
    size_bytes: u64,
    object_key: String,
    crc64nvme: Option<u64>,
}

/// The blobs of one signature.
#[derive(Default)]
struct Group {
    unknown: Vec<(UnknownBlob, Examination)>,
    known: Vec<Location>,
}

impl Verifier {
    /// Reports a blob that is none of the missing copies, or defers it if it may be a duplicate.
    pub(super) async fn report_unless_duplicate(
        &mut self,
        unknown: UnknownBlob,
        examined: Examination,
    ) -> Result<(), Error> {
        let is_upload = examined.attributes.envelope.is_some_and(|own| own.is_upload_start);
        let is_readable =
            !matches!(examined.obstacle, Some(Obstacle::Archived | Obstacle::Unreadable(_)));
        let may_be_duplicate = self.keeps_unknown && is_readable && !is_upload;
        let Some(relinking) = self.relinking.as_mut().filter(|_| may_be_duplicate) else {
            return self.report_unknown(unknown, examined).await;
        };

        relinking.possible_duplicates.push((unknown, examined));
        if relinking.possible_duplicates.len() >= BATCH_MAX {
            Box::pin(self.check_duplicates()).await?;
        }
        Ok(())
    }

    pub(super) async fn check_duplicates(&mut self) -> Result<(), Error> {
        let Some(relinking) = &mut self.relinking else { return Ok(()) };
        let batch = std::mem::take(&mut relinking.possible_duplicates);
        if batch.is_empty() {
            return Ok(());
        }

        let mut groups = BTreeMap::<Signature, Group>::new();
        for (unknown, examined) in batch {
            let signature = Signature {
                shard: unknown.location.key.shard,
                size_bytes: unknown.size_bytes,
                object_key: examined.attributes.key.clone(),
                crc64nvme: examined.crc64nvme(),
            };
            groups.entry(signature).or_default().unknown.push((unknown, examined));
        }
        for shard in self.proposer.shards() {
            self.find_known_copies(shard, &mut groups).await?;
        }

        for group in groups.into_values() {
            let unverified = self.unverified_copies(&group).await?;
            self.relink_or_report(group.unknown, unverified).await?;
        }
        Ok(())
    }

    async fn find_known_copies(
        &self,
        shard: GroupId,
        groups: &mut BTreeMap<Signature, Group>,
    ) -> Result<(), Error> {
        let catalog = self.proposer.catalog();
        let mut after = None;

        loop {
            let page =
                queries::blobs(catalog, Consistency::Linearizable, shard, after, queries::PAGE)
                    .await?;
            let Some((last, _)) = page.last() else { return Ok(()) };
            after = Some(*last);

            for (copy, row) in page {
                let BlobState::Live(owner) = row.state else { continue };
                let (BlobOwner::Version { key, .. } | BlobOwner::Part { key, .. }) = owner;
                let checksum = Some(row.crc64nvme);

                for (name, crc64nvme) in
                    [(key.as_str(), checksum), (key.as_str(), None), ("", checksum)]
                {
                    let signature = Signature {
                        shard,
                        size_bytes: row.size_bytes,
                        object_key: name.to_owned(),
                        crc64nvme,
                    };
                    groups.entry(signature).and_modify(|group| group.known.push(copy));
                }
            }
        }
    }

    /// The copies of the blobs that the group may duplicate, and of which no copy is intact.
    async fn unverified_copies(&self, group: &Group) -> Result<Vec<MissingCopy>, Error> {
        let mut unverified = Vec::new();
        let mut with_intact_copy = BTreeSet::new();

        for copy in &group.known {
            let known =
                MissingCopy::describe(self.proposer.catalog(), *copy, Loss::Doubtful).await?;
            let Some(known) = known.filter(|_| !with_intact_copy.contains(copy)) else { continue };

            // A salvaged object resembles its source, and was written in a later generation.
            let may_duplicate = |(unknown, examined): &(UnknownBlob, Examination)| {
                known.is(examined).unwrap_or(copy.key.generation <= unknown.location.key.generation)
            };
            if !group.unknown.iter().any(may_duplicate) {
                continue;
            }

            if self.is_verified(*copy, &known.blob).await {
                with_intact_copy.extend(known.blob.copies);
            } else {
                unverified.push(known);
            }
        }

        unverified.retain(|known| !with_intact_copy.contains(&known.copy));
        Ok(unverified)
    }

    async fn is_verified(&self, copy: Location, blob: &Blob) -> bool {
        let Ok((backend, key)) = self.place(copy) else { return false };
        if !backend.kind().is_of_node() && !self.options.reads_clouds && !self.options.checksums {
            return false;
        }

        let recorded = RecordedBlob { size_bytes: blob.size_bytes, crc64nvme: blob.crc64nvme };
        let backends = (&*self.registry, &*self.unresponsive);
        let status = check_copy(backends, copy.backend, &key, recorded, true).await;

        // An archived copy does not count, because none of its bytes are checked.
        status == CopyStatus::Intact { checked_bytes: blob.size_bytes }
    }
}
