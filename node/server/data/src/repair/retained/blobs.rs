//! Reads which copies hold deleted data that backups retain, and which of them belong to one blob.
//!
//! The rows of a deleted version list its copies. Packs, and garbage from before `TrackRetention`, have no complete
//! list, so their copies are recognized by their key. An unrecognized copy only causes a surplus one.

use std::collections::BTreeSet;

use vaultaire_cluster::catalog::bulk::{BulkReader, first_location};
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::object::Location;
use vaultaire_proto::row::{BlobRow, BlobState};
use vaultaire_proto::{BackendId, BucketId, Consistency, GroupId};

use crate::data::retention::Retention;
use crate::repair::damage_records;

/// Stale reads are safe, because garbage never becomes live again.
const STALE: Consistency = Consistency::Stale;

#[derive(Debug, Default)]
pub struct RetainedBlob {
    pub bucket: Option<BucketId>,
    /// The copies, without those on lost and removed backends.
    pub copies: Vec<RetainedCopy>,
}

#[derive(Debug)]
pub struct RetainedCopy {
    pub location: Location,
    pub row: BlobRow,
    pub is_damaged: bool,
}

/// Reads the retained blobs of one shard.
pub struct RetainedReader<'step> {
    pub retention: Retention,
    pub rows: BulkReader<'step>,
    backends: BTreeSet<BackendId>,
    has_damage: bool,
}

impl RetainedBlob {
    /// Whether the list of copies is reliable. If not, the same content may exist under another key.
    pub fn has_known_copies(&self) -> bool {
        self.bucket.is_some() || self.copies.len() > 1
    }
}

impl RetainedCopy {
    /// Whether the copy is garbage. Otherwise it is a pack that is still in use.
    pub fn is_garbage(&self) -> bool {
        matches!(self.row.state, BlobState::Garbage { .. })
    }
}

impl<'step> RetainedReader<'step> {
    pub async fn open(
        proposer: &'step Proposer,
        shard: GroupId,
        retention: Retention,
    ) -> Result<Self, Error> {
        let catalog = proposer.catalog();
        let mut backends = queries::shard_backends(catalog, STALE, shard).await?;
        backends.retain(|(_, row)| !row.state.is_gone());
        let damaged = damage_records::page(catalog, shard, first_location(BackendId(0)), 1).await?;

        Ok(Self {
            retention,
            rows: BulkReader { proposer, shard, consistency: STALE },
            backends: backends.into_iter().map(|(id, _)| id).collect(),
            has_damage: !damaged.is_empty(),
        })
    }

    pub async fn blob_of(&self, copy: Location, row: &BlobRow) -> Result<RetainedBlob, Error> {
        let mut blob = RetainedBlob::default();
        let rows = if let BlobState::Garbage { bucket: Some(bucket), copies, .. } = &row.state {
            blob.bucket = Some(*bucket);
            let remaining = copies.iter().filter(|one| self.backends.contains(&one.backend));
            remaining.map(|one| (*one, row.clone())).collect()
        } else {
            self.search_copies(copy).await?
        };

        for (location, row) in rows {
            let is_damaged = self.is_damaged(location).await?;
            blob.copies.push(RetainedCopy { location, row, is_damaged });
        }
        Ok(blob)
    }

    pub async fn is_damaged(&self, copy: Location) -> Result<bool, Error> {
        let catalog = self.rows.proposer.catalog();
        Ok(self.has_damage && damage_records::is_recorded(catalog, copy).await?)
    }

    /// Looks on every backend for the key of this copy, and for the keys of the copies that repair has made.
    async fn search_copies(&self, copy: Location) -> Result<Vec<(Location, BlobRow)>, Error> {
        let mut seen = BTreeSet::from([copy.key]);
        let mut keys = vec![copy.key];
        let mut found = Vec::new();

        while let Some(key) = keys.pop() {
            let places =
                Vec::from_iter(self.backends.iter().map(|&backend| Location { backend, key }));
            let rows = self.rows.blob_rows(places.clone()).await?;

            for (place, row) in places.into_iter().zip(rows) {
                let Some(row) = row else { continue };
                if let BlobState::Garbage { copies, .. } = &row.state {
                    keys.extend(copies.iter().map(|one| one.key).filter(|key| seen.insert(*key)));
                }
                if matches!(row.state, BlobState::Pack(_)) || self.retention.covers(place, &row) {
                    found.push((place, row));
                }
            }
        }
        Ok(found)
    }
}
