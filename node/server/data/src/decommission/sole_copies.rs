//! Scans one shard's blobs on a backend for those that have no other copy, and would be lost with that backend.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt, TryStreamExt, stream};
use vaultaire_cluster::catalog::bulk::{BulkReader, first_location};
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::object::{Blob, Location};
use vaultaire_proto::row::move_source::MoveSource;
use vaultaire_proto::row::{BlobOwner, BlobState};
use vaultaire_proto::{BackendId, BucketId, Consistency, GroupId};
use vaultaire_runtime::admin;

use crate::decommission::remaining_copies::RemainingCopyCheck;
use crate::region_clients::holders::{Holders, Holding, SharedBlob};

const FRESH: Consistency = Consistency::Linearizable;
const STALE: Consistency = Consistency::Stale;

/// How many blobs are checked at the same time, on other backends or in other regions.
const CHECKS_IN_FLIGHT: usize = 64;

const SOURCE_MAY_EXIST: &str = "the source of a recent move may still exist, and repair uses it for a backend that is declared lost";

const OTHER_COPIES_ARE_BAD: &str = "the other copies are corrupt, missing or unreadable, so this backend may hold the last intact one";

const OTHER_COPY_IS_UNREACHABLE: &str = "another copy is on a backend that cannot be reached, so this backend may hold the last intact one";

pub struct SoleCopyScan<'node> {
    proposer: &'node Proposer,
    shard: GroupId,
    /// The backends where another copy counts.
    pub(super) other_backends: BTreeSet<BackendId>,
    /// `None`: a copy on those backends counts unchecked.
    pub(super) remaining_copies: Option<&'node RemainingCopyCheck>,
    after: Location,
}

/// The properties of a bucket that the report of a loss needs.
struct BucketFacts {
    name: String,
    /// Whether other regions may have its objects.
    is_shared: bool,
}

impl<'node> SoleCopyScan<'node> {
    /// At first, another copy counts on every backend that is not lost or removed.
    pub async fn new(
        proposer: &'node Proposer,
        shard: GroupId,
        backend: BackendId,
    ) -> Result<Self, Error> {
        let states = queries::shard_backends(proposer.catalog(), FRESH, shard).await?;
        let others = states.iter().filter(|(id, row)| *id != backend && !row.state.is_gone());
        let other_backends = others.map(|(id, _)| *id).collect();

        let after = first_location(backend);
        Ok(Self { proposer, shard, other_backends, remaining_copies: None, after })
    }

    /// The blobs of the next page that have no other copy that counts. `None` at the end.
    pub async fn page(&mut self) -> Result<Option<Vec<(BlobOwner, Blob)>>, Error> {
        let Some(blobs) = self.next_blobs().await? else { return Ok(None) };

        let scan = &*self;
        let checks = blobs.into_iter().map(|(owner, blob)| async move {
            scan.is_alone(&blob).await.then_some((owner, blob))
        });
        let checked = stream::iter(checks.collect::<Vec<_>>()).buffered(CHECKS_IN_FLIGHT);
        Ok(Some(checked.filter_map(std::future::ready).collect().await))
    }

    async fn next_blobs(&mut self) -> Result<Option<Vec<(BlobOwner, Blob)>>, Error> {
        let catalog = self.proposer.catalog();
        let backend = self.after.backend;

        let mut page =
            queries::blobs(catalog, FRESH, self.shard, Some(self.after), queries::PAGE).await?;
        page.retain(|(copy, _)| copy.backend == backend);
        let Some((last, _)) = page.last() else { return Ok(None) };
        self.after = *last;

        let live = page.into_iter().filter_map(|(copy, row)| {
            let BlobState::Live(owner) = row.state else { return None };
            let blob = Blob {
                size_bytes: row.size_bytes,
                crc64nvme: row.crc64nvme,
                copies: vec![copy],
                ..Blob::default()
            };
            Some((owner, blob))
        });
        let live: Vec<(BlobOwner, Blob)> = live.collect();

        // If the other backends are empty, no version can name another copy.
        let states = queries::shard_backends(catalog, FRESH, self.shard).await?;
        if states.iter().all(|(id, row)| *id == backend || row.live_blobs == 0) {
            return Ok(Some(live));
        }

        let blobs = self.reader(FRESH).blobs_of(first_copies(&live)).await?;
        let found =
            live.into_iter().zip(blobs).filter_map(|((owner, _), blob)| Some((owner, blob?)));
        Ok(Some(found.collect()))
    }

    /// Finds the object of each blob on a page, and whether another region has it.
    pub async fn losses(
        &self,
        holders: &Holders,
        going: &[BackendId],
        page: Vec<(BlobOwner, Blob)>,
    ) -> Result<Vec<admin::Loss>, Error> {
        if page.is_empty() {
            return Ok(Vec::new());
        }
        let buckets = self.buckets_of(&page).await?;
        let sources = self.reader(STALE).sources_of(first_copies(&page)).await?;

        let mut losses = Vec::with_capacity(page.len());
        let mut questions = Vec::new();
        for ((owner, blob), sources) in page.iter().zip(sources) {
            let bucket = &buckets[&owner.bucket()];
            if bucket.is_shared {
                questions.push(self.ask_regions(holders, losses.len(), owner, blob));
            }

            let doubt = match has_source_elsewhere(blob, &sources, going) {
                true => SOURCE_MAY_EXIST,
                false => self.doubt_about(blob),
            };
            let loss = loss_of(owner, bucket.name.clone(), blob.size_bytes);
            losses.push(admin::Loss { doubt: doubt.to_owned(), ..loss });
        }

        let mut answers = stream::iter(questions).buffered(CHECKS_IN_FLIGHT);
        while let Some((place, holding)) = answers.try_next().await? {
            match holding {
                Holding::Has(remote) => losses[place].remote = remote,
                Holding::Lacks => {}
                Holding::Unknown(doubt) => losses[place].doubt = doubt,
            }
        }
        Ok(losses)
    }

    /// Asks the other regions for a blob. Returns `place` unchanged, so that the caller can order the answers.
    async fn ask_regions(
        &self,
        holders: &Holders,
        place: usize,
        owner: &BlobOwner,
        blob: &Blob,
    ) -> Result<(usize, Holding<String>), Error> {
        let holding = match SharedBlob::of(self.proposer.catalog(), blob.copies[0], owner).await? {
            Some(shared) => holders.find(&shared).await,
            None => Holding::Lacks,
        };
        Ok((place, holding))
    }

    async fn buckets_of(
        &self,
        page: &[(BlobOwner, Blob)],
    ) -> Result<BTreeMap<BucketId, BucketFacts>, Error> {
        let catalog = self.proposer.catalog();
        let ids: BTreeSet<BucketId> = page.iter().map(|(owner, _)| owner.bucket()).collect();

        let mut buckets = BTreeMap::new();
        for id in ids {
            let row = queries::bucket_by_id(catalog, STALE, id).await?;
            let in_shard = queries::shard_bucket(catalog, STALE, self.shard, id).await?;

            let name = row.map_or_else(|| id.to_string(), |row| row.name.to_string());
            let is_shared = in_shard.is_some_and(|row| row.shared.is_some());
            buckets.insert(id, BucketFacts { name, is_shared });
        }
        Ok(buckets)
    }

    fn reader(&self, consistency: Consistency) -> BulkReader<'node> {
        BulkReader { proposer: self.proposer, shard: self.shard, consistency }
    }

    async fn is_alone(&self, blob: &Blob) -> bool {
        let others = self.other_copies(blob);
        match self.remaining_copies {
            Some(remaining_copies) if !others.is_empty() => {
                Box::pin(remaining_copies.are_all_unusable(blob, &others)).await
            }
            Some(_) | None => others.is_empty(),
        }
    }

    /// Why the other copies of a blob of [`Self::page`] do not count. Empty: it has none.
    fn doubt_about(&self, blob: &Blob) -> &'static str {
        let others = self.other_copies(blob);
        let is_reachable =
            |copy: &Location| self.remaining_copies.is_none_or(|check| check.is_reachable(*copy));

        if others.is_empty() {
            ""
        } else if others.iter().all(is_reachable) {
            OTHER_COPIES_ARE_BAD
        } else {
            OTHER_COPY_IS_UNREACHABLE
        }
    }

    fn other_copies(&self, blob: &Blob) -> Vec<Location> {
        let counts = |copy: &Location| self.other_backends.contains(&copy.backend);
        blob.copies.iter().copied().filter(counts).collect()
    }
}

/// Each of these blobs was found by one of its copies, so it has a first one.
fn first_copies(blobs: &[(BlobOwner, Blob)]) -> Vec<Location> {
    blobs.iter().map(|(_, blob)| blob.copies[0]).collect()
}

fn has_source_elsewhere(blob: &Blob, sources: &[MoveSource], going: &[BackendId]) -> bool {
    let holds_copy = |backend| blob.copies.iter().any(|copy| copy.backend == backend);
    let mut backends = sources.iter().map(|source| source.location.backend);
    backends.any(|backend| !holds_copy(backend) && !going.contains(&backend))
}

pub fn loss_of(owner: &BlobOwner, bucket: String, size_bytes: u64) -> admin::Loss {
    let loss = admin::Loss { bucket, size_bytes, ..admin::Loss::default() };

    match owner {
        BlobOwner::Version { key, version, .. } => {
            admin::Loss { object_key: key.to_string(), version_id: version.to_string(), ..loss }
        }
        BlobOwner::Part { key, upload, .. } => {
            admin::Loss { object_key: key.to_string(), upload_id: upload.to_string(), ..loss }
        }
    }
}
