//! Disaster recovery: one node continues as the cluster after the others are lost, with its own metadata or that of a
//! backup. The command runs while the node is stopped, and leaves a request in its data directory. The next start
//! executes it (`raft::takeover`) and begins a new catalog generation (`vaultaire_proto::state::generation`), which
//! fences the former nodes. Blobs without a catalog row are then kept until an operator salvages them (`salvage`) or
//! allows their deletion. This file handles the related admin calls.

pub mod former_cluster;
pub mod rollback;
pub mod returned_disk;
pub mod used_epochs;
pub mod relink;
pub mod sources;
pub mod replay;
pub mod rebuild;
pub mod self_repair;
pub mod restored;
pub mod survey;
pub mod lost_changes;
pub mod recovered_node;
pub mod salvage;
pub mod generations;
pub mod marks;

use std::sync::Arc;

use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::{Consistency, Operation};
use vaultaire_router::key_ring::KeyRing;
use vaultaire_router::salvage::Salvager;
use vaultaire_runtime::grpc::control::ControlPlane;
use vaultaire_runtime::grpc::handler::Effect;
use vaultaire_runtime::{admin, handlers};
use vaultaire_storage::registry::Registry;

use crate::backends::sync::BackendSync;
use crate::lifecycle;
use crate::verify::tally::Tally;
use crate::verify::{Event, Options, Verifier, VerifyContext};

/// How many findings are buffered.
const EVENTS_MAX: usize = 64;

/// The context of the admin calls that reconcile and salvage.
#[derive(Debug)]
pub struct RecoveryContext {
    pub proposer: Proposer,
    pub control: ControlPlane,
    pub registry: Arc<Registry>,
    pub backend_sync: Arc<BackendSync>,
    /// Decrypts the names in the labels of blobs.
    pub keys: Arc<KeyRing>,
    pub salvager: Salvager,
    /// Ends long streams when the node stops.
    pub stop: CancellationToken,
    pub verify: Arc<VerifyContext>,
}

handlers! {
    context: RecoveryContext;
    LetUnknownGoRequest => end_reconciliation, |_| Effect::on("deletions");
    DeclareRollbackRequest => declare_rollback, |_| Effect::on("deletions");
}

/// A node cannot always detect a rollback, because the disks with its evidence may be rolled back too.
async fn declare_rollback(
    ctx: &RecoveryContext,
    _request: admin::DeclareRollbackRequest,
) -> Result<admin::DeclareRollbackResponse, Error> {
    ctx.control.ensure_groups()?;
    rollback::declare(&ctx.proposer, &ctx.control.command_levels).await?;
    Ok(admin::DeclareRollbackResponse {})
}

/// Resumes deletions after a recovery. First registers the write epochs of unknown blobs, so that sweeps can find them.
async fn end_reconciliation(
    ctx: &RecoveryContext,
    request: admin::LetUnknownGoRequest,
) -> Result<admin::LetUnknownGoResponse, Error> {
    ctx.control.ensure_groups()?;
    ctx.backend_sync.catch_up(&ctx.proposer).await?;

    // The server examines every blob itself: the caller's list may be outdated, or may not exist.
    let options = Options { reads_clouds: request.read_clouds, ..Options::default() };
    reconcile(ctx, options).await?.ensure_accepted(&request)?;

    let options = Options { adopts: true, ..Options::default() };
    // Individual findings are discarded here.
    let (events, mut ignored) = mpsc::channel(EVENTS_MAX);
    let adopted = Verifier::of_admin(&ctx.verify, options, events).adopt_epochs();
    let (adopted, ()) = tokio::join!(adopted, async { while ignored.recv().await.is_some() {} });
    adopted?;

    // The lost changes may have removed a rule, or locked a version that a rule expires. Every recovery, restore and
    // rollback resumes deletions here, so none can run such a rule unconfirmed.
    let status = queries::cluster_status(ctx.proposer.catalog(), Consistency::Linearizable).await?;
    let held_buckets = if status.unreconciled_since.is_some() && !request.has_all_changes {
        lifecycle::hold_expirations(&ctx.proposer).await?
    } else {
        0
    };

    ctx.control.propose("deletions", Operation::EndReconciliation).await?;
    Ok(admin::LetUnknownGoResponse { held_buckets })
}

/// Relinks the blobs that have moved, and counts the other findings.
async fn reconcile(ctx: &RecoveryContext, options: Options) -> Result<Tally, Error> {
    let options = Options { unswept: true, relinks: true, ..options };
    let (events, mut received) = mpsc::channel(EVENTS_MAX);
    let checking = Verifier::of_admin(&ctx.verify, options, events).run();

    let counting = async {
        let mut tally = Tally::default();
        while let Some(event) = received.recv().await {
            if let Event::Finding(finding) = event? {
                tally.count(&finding);
            }
        }
        Ok(tally)
    };

    let ((), tally) = tokio::try_join!(checking, counting)?;
    Ok(tally)
}
