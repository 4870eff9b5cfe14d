//! Finds the blobs whose only copies are on a given backend. They would be lost with it, unless another region has
//! them.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio::sync::mpsc;
use tokio::time::timeout;
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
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
use crate::decommission::remaining_copies::{Extent, RemainingCopyCheck};
use crate::decommission::sole_copies::{SoleCopyScan, loss_of};
use crate::region_clients::holders::Holders;

const FRESH: Consistency = Consistency::Linearizable;

/// How many results are buffered for a slow caller before the scan waits.
const LOSSES_MAX: usize = 1024;

/// How many of the affected objects an error names.
const EXAMPLES_MAX: usize = 3;

/// How long a backend may take to identify itself before it counts as unreachable.
const ANSWER_MAX: Duration = Duration::from_secs(2);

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
    let remaining_copies =
        RemainingCopyCheck::new(Arc::clone(&ctx.registry), cluster, answering, extent);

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
            stream_shard(&proposer, &holders, &remaining_copies, shard, backend, &sender).await?;
        }

        if request.with_summary {
            let summary = Some(remaining_copies.summary());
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
    remaining_copies: &RemainingCopyCheck,
    shard: GroupId,
    backend: BackendId,
    sender: &mpsc::Sender<Result<admin::Loss, Error>>,
) -> Result<(), Error> {
    let mut scan = SoleCopyScan::new(proposer, shard, backend).await?;
    scan.remaining_copies = Some(remaining_copies);

    // The scan ends when its caller leaves, even if there is nothing to send.
    while !sender.is_closed()
        && let Some(page) = scan.page().await?
    {
        for loss in scan.losses(holders, &[backend], page).await? {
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
    /// The number of further blobs, which other regions have.
    in_regions: u64,
    /// Why other regions could not be checked for some blobs.
    doubt: String,
    /// Unreachable backends that have other copies of these blobs.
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

/// Counts the blobs on these backends that have no copy on another reachable backend or in a reachable region.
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
    let remaining_copies =
        RemainingCopyCheck::new(Arc::clone(&ctx.registry), cluster, answering.clone(), extent);
    for backend in going {
        for shard in proposer.shards() {
            let mut scan = SoleCopyScan::new(proposer, shard, *backend).await?;
            scan.remaining_copies = Some(&remaining_copies);
            scan.other_backends.retain(|id| answering.contains(id) && !going.contains(id));
            while let Some(page) = scan.page().await? {
                let copies = page.iter().flat_map(|(_, blob)| &blob.copies);
                elsewhere.extend(copies.map(|copy| copy.backend));
                for loss in scan.losses(&holders, going, page).await? {
                    only.count(loss);
                }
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

/// The object or part that a live blob belongs to.
pub async fn loss(proposer: &Proposer, row: BlobRow) -> Result<Option<admin::Loss>, Error> {
    let BlobState::Live(owner) = row.state else { return Ok(None) };
    let bucket = owner.bucket();
    let found = queries::bucket_by_id(proposer.catalog(), Consistency::Stale, bucket).await?;

    let name = found.map_or_else(|| bucket.to_string(), |found| found.name.to_string());
    Ok(Some(loss_of(&owner, name, row.size_bytes)))
}
