//! Reads many catalog rows of one shard at once, for background maintenance. A node with metadata reads them
//! from one view, which is much cheaper than a query for each row. A gateway has no rows, and sends those queries.

use futures::{StreamExt, TryStreamExt, stream};
use vaultaire_proto::catalog::{ScanPosition, queries};
use vaultaire_proto::id::form::BlobForm;
use vaultaire_proto::level::MOVE_SOURCES_LEVEL;
use vaultaire_proto::object::{Blob, Body, Location, VersionEntry};
use vaultaire_proto::row::BlobRow;
use vaultaire_proto::row::move_source::MoveSource;
use vaultaire_proto::state::key::{self, Prefix};
use vaultaire_proto::state::query::answer;
use vaultaire_proto::state::{copy, move_source, rows};
use vaultaire_proto::tables::{Reader, scan};
use vaultaire_proto::{
    Answer, BackendId, BlobKey, CatalogError, Consistency, EpochId, GroupId, NodeId, Query,
};

use crate::catalog::commands::Proposer;

/// A gateway's concurrent queries share one confirmation of the Raft leader.
const QUERIES_IN_FLIGHT: usize = 64;

/// Versions per read. Each may have 10,000 parts, so this bounds how far a page exceeds its size.
const VERSIONS_PER_READ: usize = 64;

#[derive(Clone, Copy, Debug)]
pub struct BulkReader<'node> {
    pub proposer: &'node Proposer,
    pub shard: GroupId,
    pub consistency: Consistency,
}

#[derive(Debug, Default)]
pub struct VersionPage {
    pub rows: Vec<(ScanPosition, VersionEntry)>,
    /// Whether the page ends because of its size.
    pub is_full: bool,
}

impl BulkReader<'_> {
    /// For each copy, the live blob that it belongs to.
    pub async fn blobs_of(self, copies: Vec<Location>) -> Result<Vec<Option<Blob>>, CatalogError> {
        let Self { proposer, shard, consistency } = self;
        let Some(replicas) = proposer.replicas() else {
            let ask = |one| queries::blob_of(proposer.catalog(), consistency, shard, one);
            return ask_each(copies, ask).await;
        };

        let read = move |reader: &dyn Reader| {
            copies.into_iter().map(|one| copy::blob_of(reader, one)).collect()
        };
        replicas.read(shard, consistency, read).await
    }

    /// The row of each copy.
    pub async fn blob_rows(
        self,
        copies: Vec<Location>,
    ) -> Result<Vec<Option<BlobRow>>, CatalogError> {
        let Self { proposer, shard, consistency } = self;
        let Some(replicas) = proposer.replicas() else {
            let ask = |one| queries::blob_row(proposer.catalog(), consistency, one);
            return ask_each(copies, ask).await;
        };

        let read = move |reader: &dyn Reader| {
            copies.into_iter().map(|one| rows::get(reader, &key::blob(one))).collect()
        };
        replicas.read(shard, consistency, read).await
    }

    /// For each copy, the move sources of its blob: old copies that a move released, and that are not deleted yet.
    pub async fn sources_of(
        self,
        copies: Vec<Location>,
    ) -> Result<Vec<Vec<MoveSource>>, CatalogError> {
        let Self { proposer, shard, consistency } = self;
        let catalog = proposer.catalog();

        let Some(replicas) = proposer.replicas() else {
            // A node of an earlier release does not know the query.
            if queries::cluster_status(catalog, consistency).await?.command_level
                < MOVE_SOURCES_LEVEL
            {
                return Ok(vec![Vec::new(); copies.len()]);
            }
            let ask = |one| queries::sources_of(catalog, consistency, shard, one);
            return ask_each(copies, ask).await;
        };

        let read = move |reader: &dyn Reader| {
            // Move sources exist only for minutes, so most shards have none.
            if scan(reader, &key::all(Prefix::MoveSource)).next().is_none() {
                return vec![Vec::new(); copies.len()];
            }
            copies.into_iter().map(|one| move_source::of_copy(reader, one)).collect()
        };
        replicas.read(shard, consistency, read).await
    }

    /// False only if the backend certainly has no move source.
    pub async fn may_have_sources(self, backend: BackendId) -> Result<bool, CatalogError> {
        let Some(replicas) = self.proposer.replicas() else { return Ok(true) };

        let prefix = [key::all(Prefix::MoveSource), backend.0.to_be_bytes().to_vec()].concat();
        let read = move |reader: &dyn Reader| scan(reader, &prefix).next().is_some();
        replicas.read(self.shard, self.consistency, read).await
    }

    /// The next versions with their parts, as in [`queries::versions`], until they have `blobs` blobs.
    pub async fn versions(
        self,
        after: Option<ScanPosition>,
        blobs: usize,
    ) -> Result<VersionPage, CatalogError> {
        let Self { proposer, shard, consistency } = self;
        let Some(replicas) = proposer.replicas() else {
            let rows =
                queries::versions(proposer.catalog(), consistency, shard, after, blobs).await?;
            return Ok(VersionPage { is_full: rows.len() == blobs, rows });
        };

        let read = move |reader: &dyn Reader| version_page(reader, shard, after, blobs);
        replicas.read(shard, consistency, read).await
    }
}

/// A location that sorts before every blob of a backend: write epochs are log indexes, which begin at one.
pub fn first_location(backend: BackendId) -> Location {
    let (shard, node, epoch) = (GroupId(0), NodeId(0), EpochId(0));
    Location {
        backend,
        key: BlobKey { generation: 0, shard, node, epoch, seq: 0, form: BlobForm::Single },
    }
}

async fn ask_each<T, F: Future<Output = Result<T, CatalogError>>>(
    copies: Vec<Location>,
    ask: impl Fn(Location) -> F,
) -> Result<Vec<T>, CatalogError> {
    let asked: Vec<F> = copies.into_iter().map(ask).collect();
    stream::iter(asked).buffered(QUERIES_IN_FLIGHT).try_collect().await
}

fn version_page(
    reader: &dyn Reader,
    shard: GroupId,
    mut after: Option<ScanPosition>,
    blobs_min: usize,
) -> VersionPage {
    let mut page = VersionPage::default();
    let mut blobs = 0;

    while blobs < blobs_min {
        let query = Query::Versions { shard, after, limit: VERSIONS_PER_READ };
        let Answer::Versions(read) = answer(reader, &query) else { return page };
        let is_last = read.len() < VERSIONS_PER_READ;

        after = read.last().map(|(position, _)| position.clone());
        blobs += read.iter().map(|(_, entry)| weight(entry)).sum::<usize>();
        page.rows.extend(read);
        if is_last {
            return page;
        }
    }
    VersionPage { is_full: true, ..page }
}

/// A row without blobs counts as one, so that it also ends a page.
fn weight(entry: &VersionEntry) -> usize {
    match entry {
        VersionEntry::Object(version) => match &version.body {
            Body::Parts(parts) => parts.len().max(1),
            Body::Whole(_) | Body::Manifest { .. } | Body::Original { .. } => 1,
        },
        VersionEntry::DeleteMarker(_) => 1,
    }
}
