//! Answers `backend recover`: opens the directory of a lost disk, and passes each blob that the
//! metadata still has on that disk to `repair::lost_copies`.
//! Blobs that the metadata does not know need `recovery::returned_disk`.

use std::path::PathBuf;
use std::sync::Arc;

use futures::{StreamExt, stream};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use vaultaire_cluster::blobs::client::name_with_node;
use vaultaire_cluster::catalog::bulk::first_location;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::runtime::throttle::Throttle;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::{BackendRow, BlobState};
use vaultaire_proto::{BackendId, BlobKey, Consistency, GroupId};
use vaultaire_runtime::grpc::handler::Effect;
use vaultaire_runtime::grpc::method::Answers;
use vaultaire_runtime::grpc::{names, streams};
use vaultaire_runtime::{admin, handlers};
use vaultaire_storage::backend::{Backend, BackendKind, LIST_PAGE_MAX};
use vaultaire_storage::backends::disk::Disk;
use vaultaire_storage::backends::disk::pack::UNINDEXED;
use vaultaire_storage::error::Error as StorageError;
use vaultaire_storage::identity::{Claim, ExpectedIdentity, FIRST_GENERATION};
use vaultaire_storage::registry::Registry;

use crate::data::DataContext;
use crate::decommission::losses::{as_live_row, loss};
use crate::repair::lost_copies::{LostCopies, Recovery};

const FRESH: Consistency = Consistency::Linearizable;

const ANSWERS_MAX: usize = 64;

/// Small, because each blob may be a pack that holds the old copies of a thousand moved blobs.
const PAGE: usize = 64;

/// Few, because the disk may be failing.
const COPIES_IN_FLIGHT: usize = 4;

type Sender = mpsc::Sender<Result<admin::RecoveredBlob, Error>>;

pub struct LostDiskContext {
    pub data: DataContext,
    /// The rate limit of repair.
    pub throttle: Arc<Throttle>,
    pub stop: CancellationToken,
}

handlers! {
    context: LostDiskContext;
    RecoverBackendRequest => recover, |request| Effect::on(&request.name);
}

async fn recover(
    ctx: &Arc<LostDiskContext>,
    request: admin::RecoverBackendRequest,
) -> Result<Answers<admin::RecoveredBlob>, Error> {
    let rows = queries::backends(ctx.data.proposer.catalog(), FRESH).await?;
    let directory = PathBuf::from(&request.directory);
    let row = find(&request.name, &rows)?.clone();
    let name = request.name.trim_start_matches(names::BACKENDS);
    if !row.state.is_gone() || row.kind != BackendKind::Disk.as_str() {
        return Err(Error::Unmet(format!(
            "backend {name} is not a lost disk; `vaultaire backend list` shows lost disks with names such as hot@3#7"
        )));
    }

    let disk = Registry::default();
    disk.insert(Arc::new(open(ctx, &row, name, directory).await?))?;

    let shared = Arc::clone(ctx);
    Ok(streams::start(&ctx.stop, ANSWERS_MAX, move |answers| async move {
        let copies = LostCopies { context: &shared.data, throttle: &shared.throttle, disk: &disk };
        for shard in shared.data.proposer.shards() {
            recover_shard(&copies, shard, row.id, &answers).await?;
        }

        if may_hold_unknown(&shared, &*disk.get(row.id)?).await? {
            let last = admin::RecoveredBlob { may_hold_unknown: true, ..Default::default() };
            let _ = answers.send(Ok(last)).await;
        }
        Ok(())
    }))
}

/// A lost disk keeps its name after its removal, because it may still hold unknown blobs. Its ID may be
/// omitted if no other lost or removed disk has the name.
fn find<'rows>(name: &str, rows: &'rows [BackendRow]) -> Result<&'rows BackendRow, Error> {
    let own = name.trim_start_matches(names::BACKENDS);
    let is_meant = |row: &&BackendRow| {
        let with_node = row.node.map(|node| name_with_node(&row.name, node));
        let mut forms = with_node.into_iter().chain([row.name.clone()]);
        row.state.is_gone() && forms.any(|form| own == form || own == format!("{form}#{}", row.id))
    };

    match rows.iter().filter(is_meant).collect::<Vec<_>>().as_slice() {
        [] => names::backend(name, rows),
        [only] => Ok(only),
        _ => Err(Error::Usage(format!(
            "several lost disks had the name {own}; specify {own}#ID, with the backend_id in the disk's identity.json"
        ))),
    }
}

async fn open(
    ctx: &LostDiskContext,
    row: &BackendRow,
    name: &str,
    directory: PathBuf,
) -> Result<Disk, Error> {
    if !directory.is_absolute() {
        return Err(Error::Usage("specify the directory as an absolute path".to_owned()));
    }

    let cluster = ctx.data.proposer.catalog().cluster();
    let claim = Claim {
        id: row.id,
        name: name.to_owned(),
        cluster: cluster.cluster.to_string(),
        generation: cluster.generation,
        recovered_node: cluster.recovered_node,
        expect: ExpectedIdentity::Ours,
    };

    let shown = directory.display().to_string();
    Disk::open_for_reading(directory, claim).await.map_err(|error| {
        let why = match error {
            StorageError::IdentityMissing { .. } => "it has no identity.json".to_owned(),
            StorageError::IdentityMismatch { found, .. } => format!("it holds {found}"),
            other => other.to_string(),
        };
        Error::Unmet(format!(
            "this node cannot open {shown} as backend {name}: {why}. Mount the disk on the node that receives the command, and specify the directory that was the backend's `path`"
        ))
    })
}

async fn recover_shard(
    copies: &LostCopies<'_>,
    shard: GroupId,
    backend: BackendId,
    answers: &Sender,
) -> Result<(), Error> {
    let proposer = &copies.context.proposer;
    let mut after = first_location(backend);

    while !answers.is_closed() {
        let mut page = queries::blobs(proposer.catalog(), FRESH, shard, Some(after), PAGE).await?;
        page.retain(|(copy, _)| copy.backend == backend);
        let Some((last, _)) = page.last() else { break };
        after = *last;

        // Skips pack members, which would repeat the move sources that are found for their pack.
        let stored = page.iter().map(|(copy, _)| *copy).filter(|copy| copy.in_pack().is_none());
        let (_, successors) =
            queries::successors(proposer.catalog(), FRESH, shard, stored.collect()).await?;
        page.retain(|(_, row)| matches!(row.state, BlobState::Live(_)));
        page.extend(
            successors.into_iter().map(|one| (one.source.location, as_live_row(one.source))),
        );

        let recoveries = page.into_iter().map(|(source, row)| async move {
            let problem = match copies.recover(source).await? {
                Recovery::NotNeeded => return Ok::<_, Error>(None),
                Recovery::Copied => String::new(),
                Recovery::Failed(why) => why,
            };
            let blob = loss(proposer, row).await?;
            Ok(Some(admin::RecoveredBlob { blob, problem, may_hold_unknown: false }))
        });

        let mut outcomes = stream::iter(recoveries.collect::<Vec<_>>()).buffered(COPIES_IN_FLIGHT);
        while let Some(outcome) = outcomes.next().await {
            // A failed send means that the caller has left.
            if let Some(answer) = outcome?
                && answers.send(Ok(answer)).await.is_err()
            {
                break;
            }
        }
    }
    Ok(())
}

/// Whether a restore or a recovery may have removed the rows of blobs on the disk.
async fn may_hold_unknown(ctx: &LostDiskContext, disk: &dyn Backend) -> Result<bool, Error> {
    let catalog = ctx.data.proposer.catalog();
    let cluster = catalog.cluster();
    if queries::cluster_status(catalog, FRESH).await?.unreconciled_since.is_some() {
        return Ok(true);
    }
    if cluster.generation <= FIRST_GENERATION {
        return Ok(false);
    }

    let prefix = format!("w/{}/", cluster.cluster);
    if !disk.list(&format!("{UNINDEXED}{prefix}"), None, 1).await?.is_empty() {
        return Ok(true);
    }

    let mut after = None;
    loop {
        let page = disk.list(&prefix, after.as_ref(), LIST_PAGE_MAX).await?;
        let mut keys =
            page.iter().filter_map(|blob| BlobKey::from_backend_key(&blob.key, cluster.cluster));
        if keys.any(|key| key.generation < cluster.generation) {
            return Ok(true);
        }

        let Some(last) = page.last() else { return Ok(false) };
        after = Some(last.key.clone());
    }
}
