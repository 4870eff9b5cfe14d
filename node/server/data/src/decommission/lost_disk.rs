//! Answers `backend recover`: opens the directory of a lost disk, and passes each blob that the
//! metadata still has on that disk to `repair::lost_copies`.

use std::path::PathBuf;
use std::sync::Arc;

use futures::{StreamExt, stream};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::runtime::throttle::Throttle;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::{BackendRow, BackendState, BlobState};
use vaultaire_proto::{BackendId, Consistency, GroupId};
use vaultaire_runtime::grpc::handler::Effect;
use vaultaire_runtime::grpc::labels::short_backend;
use vaultaire_runtime::grpc::method::Answers;
use vaultaire_runtime::grpc::{names, streams};
use vaultaire_runtime::{admin, handlers};
use vaultaire_storage::backend::BackendKind;
use vaultaire_storage::backends::disk::Disk;
use vaultaire_storage::backends::identity::{Claim, ExpectedIdentity};
use vaultaire_storage::error::Error as StorageError;
use vaultaire_storage::registry::Registry;

use crate::data::DataContext;
use crate::decommission::losses::loss;
use crate::repair::first_location;
use crate::repair::lost_copies::{LostCopies, Recovery};

const FRESH: Consistency = Consistency::Linearizable;

const ANSWERS_MAX: usize = 64;

/// Few, because the disk may be failing.
const COPIES_IN_FLIGHT: usize = 4;

pub struct LostDiskContext {
    pub data: DataContext,
    /// The limit of repair.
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
    let row = names::backend(&request.name, &rows)?.clone();
    let name = short_backend(&row, &rows);
    if row.state != BackendState::Lost || row.kind != BackendKind::Disk.as_str() {
        return Err(Error::Unmet(format!(
            "backend {name} is not a lost disk; `vaultaire backend list` shows lost disks with names such as hot@3#7"
        )));
    }

    let disk = Registry::default();
    disk.insert(Arc::new(open(ctx, &row, &name, request.directory.into()).await?))?;

    let shared = Arc::clone(ctx);
    Ok(streams::start(&ctx.stop, ANSWERS_MAX, move |answers| async move {
        let copies = LostCopies {
            context: &shared.data,
            throttle: &shared.throttle,
            disk: &disk,
            tier: &row.name,
        };
        for shard in shared.data.proposer.shards() {
            recover_shard(&copies, shard, row.id, &answers).await?;
        }
        Ok(())
    }))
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
        survivor: cluster.survivor,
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
    answers: &mpsc::Sender<Result<admin::RecoveredBlob, Error>>,
) -> Result<(), Error> {
    let proposer = &copies.context.proposer;
    let mut after = first_location(backend);

    while !answers.is_closed() {
        let mut page =
            queries::blobs(proposer.catalog(), FRESH, shard, Some(after), queries::PAGE).await?;
        page.retain(|(copy, _)| copy.backend == backend);
        let Some((last, _)) = page.last() else { break };
        after = *last;

        let recoveries = page.into_iter().map(|(copy, row)| async move {
            let BlobState::Live(owner) = &row.state else { return Ok::<_, Error>(None) };
            let problem = match copies.recover(copy, owner).await? {
                Recovery::NotNeeded => return Ok(None),
                Recovery::Copied => String::new(),
                Recovery::Failed(why) => why,
            };
            Ok(Some(admin::RecoveredBlob { blob: loss(proposer, row).await?, problem }))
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
