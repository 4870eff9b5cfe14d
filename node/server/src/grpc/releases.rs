//! Releases deletions that the safety brake holds. `workers/brake.rs` decides what is held.

use vaultaire_cluster::catalog::commands::request_id;
use vaultaire_cluster::error::Error;
use vaultaire_proto::TimeMs;

use crate::admin;
use crate::grpc::backends;
use crate::operator::context::AdminContext;
use crate::workers::brake::RELEASE;

/// Lifts the brake of this node on a backend. It must be open here, since this node deletes from no
/// other.
pub async fn release(
    ctx: &AdminContext,
    request: &admin::ReleaseBackendRequest,
) -> Result<admin::ReleaseBackendResponse, Error> {
    let backend = backends::named(ctx, &request.name).await?;
    let answer = |until: TimeMs| Ok(admin::ReleaseBackendResponse { released_until_ms: until.0 });
    let until = backends::time_after(ctx, RELEASE);
    if request.validate_only {
        return answer(until);
    }
    let id = request_id("ReleaseBackend", &request.name, &request.request_id);
    if let Some(until) = ctx.releases.outcome(id) {
        return answer(until);
    }
    ctx.brake.release(backend.id());
    if !request.request_id.is_empty() {
        ctx.releases.remember(id, until);
    }
    answer(until)
}
