//! Blobs that have no copy outside a backend, and so would be lost with it unless another region has them.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use futures::{StreamExt, TryStreamExt, stream};
use tokio::sync::mpsc;
use tokio::time::timeout;
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::object::{Blob, Location};
use vaultaire_proto::row::move_source::MoveSource;
use vaultaire_proto::row::{BackendRow, BlobOwner, BlobRow, BlobState};
use vaultaire_proto::{BackendId, Consistency, GroupId};
use vaultaire_runtime::grpc::handler::reads;
use vaultaire_runtime::grpc::labels::full_backend;
use vaultaire_runtime::grpc::method::Answers;
use vaultaire_runtime::grpc::{names, streams};
use vaultaire_runtime::{admin, handlers};

use crate::decommission::DecommissionContext;
use crate::decommission::needed_sources::NeededSources;
use crate::decommission::survivors::{Extent, SurvivorCheck};
use crate::region_clients::holders::{Holders, Holding, SharedBlob};
use crate::repair::first_location;
use crate::repair::move_sources::sources_of;

const FRESH: Consistency = Consistency::Linearizable;

/// How many losses wait for a slow caller before the scan waits too.
const LOSSES_MAX: usize = 64;

/// How many blobs are looked up at the same time. They share one confirmation of the leader.
const LOOKUPS_IN_FLIGHT: usize = 64;

/// How many of the affected objects an error names.
const EXAMPLES_MAX: usize = 3;

/// How long a backend may take to identify itself before it counts as unreachable.
const ANSWER_MAX: Duration = Duration::from_secs(2);

const SOURCE_MAY_EXIST: &str = "the source of a recent move may still exist, and repair uses it for a backend that is declared lost";

const OTHER_COPIES_ARE_BAD: &str = "the other copies are corrupt, missing or unreadable, so this backend may hold the last intact one";

const OTHER_COPY_IS_UNREACHABLE: &str = "another copy is on a backend that cannot be reached, so this backend may hold the last intact one";

const NEW_COPY_IS_BAD: &str =
    "the new copy is corrupt, missing or unreachable, so this backend may hold the last intact one";

handlers! {
    context: DecommissionContext;
    ListLossesRequest => list, reads;
}

/// Streams every blob of a backend that has no copy elsewhere.
async fn list(
    ctx: &DecommissionContext,
    request: admin::ListLossesRequest,
) -> Result<Answers<admin::Loss>, Error> {
    let rows = queries::backends(ctx.proposer.catalog(), FRESH).await?;
    let row = names::backend(&request.name, &rows)?;
    let backend = row.id;
    let sources = NeededSources::on(ctx, row).await?.listed;
    let cluster = ctx.proposer.catalog().cluster().cluster;
    let answering = answering(ctx).await;
    let extent = if request.check_all { Extent::All } else { Extent::needed_for(row) };
    let survivors = SurvivorCheck::new(Arc::clone(&ctx.registry), cluster, answering, extent);

    let (proposer, holders) = (ctx.proposer.clone(), Holders::new(Arc::clone(&ctx.regions)));
    Ok(streams::start(&ctx.stop, LOSSES_MAX, move |sender| async move {
        for source in sources {
            let Some(loss) = loss(&proposer, as_live_row(source)).await? else { continue };
            if sender
                .send(Ok(admin::Loss { doubt: NEW_COPY_IS_BAD.to_owned(), ..loss }))
                .await
                .is_err()
            {
                return Ok(());
            }
        }
        for shard in proposer.shards() {
            stream_shard(&proposer, &holders, &survivors, shard, backend, &sender).await?;
        }

        if request.with_summary {
            let summary = Some(survivors.summary());
            let _ = sender.send(Ok(admin::Loss { summary, ..admin::Loss::default() })).await;
        }
        Ok(())
    }))
}

pub fn as_live_row(source: MoveSource) -> BlobRow {
    let MoveSource { bucket, key, version, size_bytes, crc64nvme, .. } = source;
    BlobRow {
        size_bytes,
        crc64nvme,
        state: BlobState::Live(BlobOwner::Version { bucket, key, version }),
    }
}

async fn stream_shard(
    proposer: &Proposer,
    holders: &Holders,
    survivors: &SurvivorCheck,
    shard: GroupId,
    backend: BackendId,
    sender: &mpsc::Sender<Result<admin::Loss, Error>>,
) -> Result<(), Error> {
    let mut scan = SoleCopyScan::new(proposer, shard, backend).await?;
    scan.survivors = Some(survivors);
    while let Some(page) = scan.page().await? {
        for loss in losses(&scan, holders, &[backend], page).await? {
            // A failed send means that the caller has left.
            if sender.send(Ok(loss)).await.is_err() {
                return Ok(());
            }
        }
    }
    Ok(())
}

/// The backends that this node can reach, and that identify themselves correctly.
pub async fn answering(ctx: &DecommissionContext) -> BTreeSet<BackendId> {
    let asked = ctx.registry.all().into_iter().map(|backend| async move {
        let answer = timeout(ANSWER_MAX, backend.identify()).await;
        matches!(answer, Ok(Ok(()))).then(|| backend.id())
    });
    join_all(asked).await.into_iter().flatten().collect()
}

/// Blobs that would be lost together with some backends.
#[derive(Debug, Default)]
pub struct OnlyCopies {
    pub blobs: u64,
    examples: Vec<String>,
    /// Further blobs, which other regions have.
    in_regions: u64,
    /// Why it is not known of some whether another region has them.
    doubt: String,
    /// Backends that have other copies of them and cannot be reached.
    silent: Vec<String>,
}

impl fmt::Display for OnlyCopies {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let examples = self.examples.join(", ");
        write!(out, "{} blob(s) (such as {examples}) have no other copy", self.blobs)?;
        if !self.silent.is_empty() {
            write!(out, " than on {}, which cannot be reached", self.silent.join(" and "))?;
        }
        if !self.doubt.is_empty() {
            write!(out, " here ({})", self.doubt)?;
        }
        match self.in_regions {
            0 => Ok(()),
            blobs => write!(out, ", and {blobs} more will be recovered from other regions"),
        }
    }
}

/// Counts the blobs that are on these backends, and on no other that answers, nor in a region that does.
pub async fn only_copies(
    ctx: &DecommissionContext,
    going: &[BackendId],
    answering: &BTreeSet<BackendId>,
) -> Result<OnlyCopies, Error> {
    let (proposer, mut only) = (&ctx.proposer, OnlyCopies::default());
    let rows = queries::backends(proposer.catalog(), FRESH).await?;
    let (mut elsewhere, holders) = (BTreeSet::new(), Holders::new(Arc::clone(&ctx.regions)));
    let cluster = proposer.catalog().cluster().cluster;
    let needs_all =
        |row: &BackendRow| going.contains(&row.id) && Extent::needed_for(row) == Extent::All;
    let extent = if rows.iter().any(needs_all) { Extent::All } else { Extent::Sample };
    let survivors =
        SurvivorCheck::new(Arc::clone(&ctx.registry), cluster, answering.clone(), extent);
    for backend in going {
        for shard in proposer.shards() {
            let mut scan = SoleCopyScan::new(proposer, shard, *backend).await?;
            scan.survivors = Some(&survivors);
            scan.other_backends.retain(|id| answering.contains(id) && !going.contains(id));
            while let Some(page) = scan.page().await? {
                let copies = page.iter().flat_map(|(_, blob)| &blob.copies);
                elsewhere.extend(copies.map(|copy| copy.backend));
                losses(&scan, &holders, going, page)
                    .await?
                    .into_iter()
                    .for_each(|loss| only.count(loss));
            }
        }
    }
    let is_silent = |row: &&BackendRow| {
        let is_staying = !row.state.is_gone() && !going.contains(&row.id);
        elsewhere.contains(&row.id) && is_staying && !answering.contains(&row.id)
    };
    only.silent = rows.iter().filter(is_silent).map(full_backend).collect();
    let gone = |rows: &[BackendRow]| rows.iter().filter(|row| row.state.is_gone()).count();
    match gone(&queries::backends(proposer.catalog(), FRESH).await?) == gone(&rows) {
        true => Ok(only),
        false => Err(Error::Unmet(
            "another backend that may have held the other copies was declared lost meanwhile: try again"
                .to_owned(),
        )),
    }
}

impl OnlyCopies {
    pub fn add_sources(&mut self, sources: &NeededSources) {
        self.blobs = self.blobs.saturating_add(sources.count);

        let room = EXAMPLES_MAX.saturating_sub(self.examples.len());
        self.examples.extend(sources.listed.iter().take(room).map(|source| source.key.to_string()));
    }

    fn count(&mut self, loss: admin::Loss) {
        if !loss.remote.is_empty() {
            self.in_regions = self.in_regions.saturating_add(1);
            return;
        }
        self.blobs = self.blobs.saturating_add(1);
        if self.examples.len() < EXAMPLES_MAX {
            self.examples.push(format!("{}/{}", loss.bucket, loss.object_key));
        }
        if self.doubt.is_empty() {
            self.doubt = loss.doubt;
        }
    }
}

/// Reads what one shard has on a backend, page by page.
pub struct SoleCopyScan<'node> {
    proposer: &'node Proposer,
    shard: GroupId,
    /// The backends where another copy counts.
    other_backends: BTreeSet<BackendId>,
    /// `None`: a copy on those backends counts unchecked.
    survivors: Option<&'node SurvivorCheck>,
    after: Location,
}

impl<'node> SoleCopyScan<'node> {
    /// At first, another copy counts on every backend that is not lost or removed.
    pub async fn new(
        proposer: &'node Proposer,
        shard: GroupId,
        backend: BackendId,
    ) -> Result<Self, Error> {
        let states = queries::shard_backends(proposer.catalog(), FRESH, shard).await?;
        let other_backends =
            states.iter().filter(|(id, row)| *id != backend && !row.state.is_gone());
        let other_backends = other_backends.map(|(id, _)| *id).collect();
        Ok(Self {
            proposer,
            shard,
            other_backends,
            survivors: None,
            after: first_location(backend),
        })
    }

    /// The blobs of the next page that have no other copy that counts. `None` at the end.
    pub async fn page(&mut self) -> Result<Option<Vec<(BlobRow, Blob)>>, Error> {
        let (catalog, shard, backend) = (self.proposer.catalog(), self.shard, self.after.backend);
        let page = queries::blobs(catalog, FRESH, shard, Some(self.after), queries::PAGE).await?;
        let here: Vec<_> =
            page.into_iter().take_while(|(copy, _)| copy.backend == backend).collect();
        let Some((last, _)) = here.last() else { return Ok(None) };
        self.after = *last;

        let scan = &*self;
        let lookups = here.into_iter().map(|(copy, row)| async move {
            let Some(blob) = queries::blob_of(catalog, FRESH, shard, copy).await? else {
                return Ok::<_, Error>(None);
            };
            Ok(scan.is_alone(&blob).await.then_some((row, blob)))
        });
        let found = stream::iter(lookups.collect::<Vec<_>>()).buffered(LOOKUPS_IN_FLIGHT);
        Ok(Some(found.try_collect::<Vec<_>>().await?.into_iter().flatten().collect()))
    }

    async fn is_alone(&self, blob: &Blob) -> bool {
        let others = self.other_copies(blob);
        match self.survivors {
            Some(survivors) => survivors.are_all_unusable(blob, &others).await,
            None => others.is_empty(),
        }
    }

    /// Why the other copies of a blob of [`Self::page`] do not count. Empty: it has none.
    fn doubt_about(&self, blob: &Blob) -> &'static str {
        let others = self.other_copies(blob);
        let is_reachable =
            |copy: &Location| self.survivors.is_none_or(|check| check.is_reachable(*copy));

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

/// Says of each blob whose it is, and whether another region has it.
async fn losses(
    scan: &SoleCopyScan<'_>,
    holders: &Holders,
    going: &[BackendId],
    page: Vec<(BlobRow, Blob)>,
) -> Result<Vec<admin::Loss>, Error> {
    let proposer = scan.proposer;
    let lookups = page.into_iter().map(|(row, blob)| async move {
        let shared = match (&row.state, blob.copies.first()) {
            (BlobState::Live(owner), Some(copy)) => {
                SharedBlob::of(proposer.catalog(), *copy, owner).await?
            }
            (
                BlobState::Live(_)
                | BlobState::Pack(_)
                | BlobState::Garbage { .. }
                | BlobState::Spent,
                _,
            ) => None,
        };
        let Some(mut loss) = loss(proposer, row).await? else { return Ok::<_, Error>(None) };
        scan.doubt_about(&blob).clone_into(&mut loss.doubt);
        if has_source_elsewhere(proposer, &blob, going).await? {
            SOURCE_MAY_EXIST.clone_into(&mut loss.doubt);
        }

        let Some(shared) = shared else { return Ok(Some(loss)) };
        Ok(Some(match holders.find(&shared).await {
            Holding::Has(remote) => admin::Loss { remote, ..loss },
            Holding::Lacks => loss,
            Holding::Unknown(doubt) => admin::Loss { doubt, ..loss },
        }))
    });
    let found = stream::iter(lookups.collect::<Vec<_>>()).buffered(LOOKUPS_IN_FLIGHT);
    Ok(found.try_collect::<Vec<_>>().await?.into_iter().flatten().collect())
}

async fn has_source_elsewhere(
    proposer: &Proposer,
    blob: &Blob,
    going: &[BackendId],
) -> Result<bool, Error> {
    let Some(copy) = blob.copies.first() else { return Ok(false) };
    let sources = sources_of(proposer.catalog(), *copy).await?;

    let holds_copy = |backend| blob.copies.iter().any(|copy| copy.backend == backend);
    let mut backends = sources.iter().map(|source| source.location.backend);
    Ok(backends.any(|backend| !holds_copy(backend) && !going.contains(&backend)))
}

/// The object or part that a live blob belongs to.
pub async fn loss(proposer: &Proposer, row: BlobRow) -> Result<Option<admin::Loss>, Error> {
    let BlobState::Live(owner) = row.state else { return Ok(None) };
    let (bucket, key, version_id, upload_id) = match owner {
        BlobOwner::Version { bucket, key, version } => {
            (bucket, key, version.to_string(), String::new())
        }
        BlobOwner::Part { bucket, key, upload, .. } => {
            (bucket, key, String::new(), upload.to_string())
        }
    };
    let name = queries::bucket_by_id(proposer.catalog(), Consistency::Stale, bucket).await?;
    Ok(Some(admin::Loss {
        bucket: name.map_or_else(|| bucket.to_string(), |row| row.name.to_string()),
        object_key: key.to_string(),
        version_id,
        upload_id,
        size_bytes: row.size_bytes,
        ..admin::Loss::default()
    }))
}
