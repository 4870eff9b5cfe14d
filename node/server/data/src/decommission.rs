//! Admin calls that take backends out of service. Before the `retirement` of a backend, `losses` lists the blobs that
//! have no copy elsewhere, and `needed_sources` the old copies of moved blobs that are still needed. `lost_disk` reads
//! a disk that reappears after it was declared lost.

pub mod retirement;
pub mod losses;
pub mod sole_copies;
pub mod lost_disk;
pub mod needed_sources;
mod retained_losses;
mod remaining_copies;

use std::sync::Arc;

use tokio_util::sync::CancellationToken;
use vaultaire_cluster::catalog::attribution;
use vaultaire_cluster::catalog::commands::{Proposer, request_id};
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::BackendState;
use vaultaire_proto::{Consistency, NodeId, Operation};
use vaultaire_router::targets::BackendSelector;
use vaultaire_runtime::grpc::control::ControlPlane;
use vaultaire_runtime::grpc::handler::Effect;
use vaultaire_runtime::grpc::names;
use vaultaire_runtime::{admin, handlers};
use vaultaire_storage::registry::Registry;

use crate::backends::missing::MissingBackends;
use crate::backends::to_proto;
use crate::decommission::retirement::{ensure_allowed, ensure_lost, set_state};
use crate::region_clients::RegionClients;

const FRESH: Consistency = Consistency::Linearizable;

/// The longest maintenance window, so that a forgotten one ends by itself.
const MAINTENANCE_MAX_MS: u64 = 7 * 24 * 60 * 60 * 1000;

/// The context of the admin calls that retire backends.
#[derive(Debug)]
pub struct DecommissionContext {
    pub proposer: Proposer,
    pub control: ControlPlane,
    pub registry: Arc<Registry>,
    pub targets: Arc<BackendSelector>,
    pub absent: Arc<MissingBackends>,
    pub regions: Arc<RegionClients>,
    pub node: NodeId,
    /// Ends long streams when the node stops.
    pub stop: CancellationToken,
}

handlers! {
    context: DecommissionContext;
    ChangeBackendRequest => change, |request| {
        Effect::on(&request.name).with_id(&request.request_id).unless(request.validate_only)
    };
    SetMaintenanceRequest => set_maintenance, |request| Effect::on(if request.duration_ms > 0 { "on" } else { "off" });
}

async fn set_maintenance(
    ctx: &DecommissionContext,
    request: admin::SetMaintenanceRequest,
) -> Result<admin::SetMaintenanceResponse, Error> {
    let duration_ms = request.duration_ms;
    if duration_ms > MAINTENANCE_MAX_MS {
        let why =
            "a maintenance window lasts at most 7 days; repeat the command later to extend it";
        return Err(Error::Usage(why.to_owned()));
    }

    ctx.control.propose("maintenance", Operation::SetMaintenance { duration_ms }).await?;
    let status = queries::cluster_status(ctx.proposer.catalog(), FRESH).await?;
    Ok(admin::SetMaintenanceResponse { until_ms: status.maintenance_until.map(|until| until.0) })
}

async fn change(
    ctx: &DecommissionContext,
    request: admin::ChangeBackendRequest,
) -> Result<admin::ChangeBackendResponse, Error> {
    let mut rows = queries::backends(ctx.proposer.catalog(), FRESH).await?;
    let row = names::backend(&request.name, &rows)?.clone();
    let to = match request.change() {
        admin::BackendChange::Drain => BackendState::Draining,
        admin::BackendChange::Activate => BackendState::Active,
        admin::BackendChange::Lose => BackendState::Lost,
        admin::BackendChange::Remove => BackendState::Removed,
        admin::BackendChange::Unspecified => {
            return Err(Error::Usage("specify the new state of the backend".to_owned()));
        }
    };
    ensure_allowed(ctx, &row, &rows, to).await?;
    if to == BackendState::Lost && row.state != to {
        ensure_lost(ctx, &row, &rows, request.accepted_losses).await?;
    }
    let row = match request.validate_only {
        true => row,
        false => {
            if to == BackendState::Active && row.is_failing {
                let trust = Operation::SetDiskFailing { backend: row.id, is_failing: false };
                let step = attribution::for_step("TrustDisk", &request.name);
                attribution::scope(step, ctx.control.propose("a disk", trust)).await.0?;
            }

            let id = request_id("ChangeBackend", &request.name, &request.request_id);
            let row = set_state(&ctx.proposer, row.id, to, Some(id)).await?;
            rows = queries::backends(ctx.proposer.catalog(), FRESH).await?;
            row
        }
    };
    let live_data = queries::live_data_of(ctx.proposer.catalog(), FRESH, row.id).await?;
    let operation = names::operation_of_backend(row.id);
    Ok(admin::ChangeBackendResponse { backend: Some(to_proto(&row, &rows, live_data)), operation })
}
