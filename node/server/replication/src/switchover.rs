//! Switchovers: planned moves of the clients of a bucket, or of a whole site, to another region.
//!
//! An admin call stores the switchover, and the `worker` on the control group's leader takes it through
//! its `phases`. `apply` keeps the write block in step with them. The caller only watches, so a switchover
//! outlasts its command and any leader.

mod checks;
mod phases;
pub mod worker;

use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::BucketPhase;
use vaultaire_proto::row::switchover::{
    Switchover, SwitchoverChange, SwitchoverPhase, SwitchoverPlan,
};
use vaultaire_proto::{BucketId, Operation};
use vaultaire_runtime::grpc::handler::{Effect, reads};
use vaultaire_runtime::grpc::names;
use vaultaire_runtime::{admin, handlers};

use self::checks::Scope;
use crate::regions::{ReplicationContext, stored_switchovers};
use crate::sites::condition;
use crate::sites::entries::{FRESH, STALE};

const TIMEOUT_DEFAULT_MS: u64 = 5 * 60 * 1000;

/// The default write block of a single bucket is short, since no health check shows it.
const BUCKET_HOLD_DEFAULT_MS: u64 = 10_000;

handlers! {
    context: ReplicationContext;
    StartSwitchoverRequest => start,
        |request| Effect::on(if request.is_site { "site" } else { &request.bucket });
    ListSwitchoversRequest => list, reads;
    CancelSiteSwitchoverRequest => cancel_for_site, |_| Effect::on("site");
}

async fn start(
    ctx: &ReplicationContext,
    request: admin::StartSwitchoverRequest,
) -> Result<admin::StartSwitchoverResponse, Error> {
    if request.is_site != request.bucket.is_empty() || request.to.is_empty() {
        let rule = "a switchover needs a destination, and either a bucket or `is_site`";
        return Err(Error::Usage(rule.to_owned()));
    }

    let bucket = match request.bucket.as_str() {
        "" => None,
        name => Some(names::find_bucket(&ctx.proposer, name).await?.id),
    };
    let default_hold_ms = if request.is_site { u64::MAX } else { BUCKET_HOLD_DEFAULT_MS };
    let plan = SwitchoverPlan {
        to: request.to,
        hold_ms: request.hold_ms.unwrap_or(default_hold_ms),
        timeout_ms: request.timeout_ms.unwrap_or(TIMEOUT_DEFAULT_MS),
        compares: !request.skips_comparison,
        ignores_uploads: request.ignores_uploads,
    };

    let last = stored_switchovers::find(&ctx.proposer, FRESH, bucket).await?;
    if let Some(running) = last.filter(Switchover::is_running) {
        if running.plan != plan {
            return Err(Error::Unmet(format!(
                "a switchover to {} with other options is in progress: wait for its end, or stop it with --cancel",
                running.plan.to
            )));
        }
        return Ok(admin::StartSwitchoverResponse { id: running.id });
    }

    // The worker would wait until its timeout for a site that is down or runs an older release.
    if request.is_site {
        condition::of_site(ctx, &plan.to).await?;
    } else {
        Scope { ctx, bucket, to: &plan.to }.links().await.map_err(checks::Obstacle::into_error)?;
    }

    let id = rand::random();
    propose(ctx, bucket, id, SwitchoverChange::Begin { plan }).await?;
    Ok(admin::StartSwitchoverResponse { id })
}

async fn cancel_for_site(
    ctx: &ReplicationContext,
    _: admin::CancelSiteSwitchoverRequest,
) -> Result<admin::CancelSiteSwitchoverResponse, Error> {
    if let Some(row) = stored_switchovers::find(&ctx.proposer, FRESH, None).await? {
        propose(ctx, None, row.id, SwitchoverChange::Cancel).await?;
        stored_switchovers::settle_buckets(&ctx.proposer).await?;
    }

    let blocked_buckets = condition::blocked_buckets(ctx).await?;
    Ok(admin::CancelSiteSwitchoverResponse { blocked_buckets })
}

async fn propose(
    ctx: &ReplicationContext,
    bucket: Option<BucketId>,
    id: u64,
    change: SwitchoverChange,
) -> Result<(), Error> {
    let operation = Operation::ChangeSwitchover { bucket, id, change };
    ctx.control.propose_anywhere("switchover", operation).await.map(drop)
}

async fn list(
    ctx: &ReplicationContext,
    _: admin::ListSwitchoversRequest,
) -> Result<admin::ListSwitchoversResponse, Error> {
    let catalog = ctx.proposer.catalog();
    let now = ctx.proposer.clock().now();

    let mut switchovers = Vec::new();
    for row in stored_switchovers::all(&ctx.proposer, FRESH).await? {
        let mut blocked_until = row.blocked_until();
        let mut bucket = String::new();
        if let Some(id) = row.bucket {
            let found = queries::bucket_by_id(catalog, STALE, id).await?;
            let Some(found) = found.filter(|one| one.phase != BucketPhase::Deleted) else {
                continue;
            };
            blocked_until = found.rules.writes_blocked_until();
            bucket = found.name.to_string();
        }

        let writes_blocked_until_ms = blocked_until.filter(|at| *at > now).map(|at| at.0);
        switchovers.push(admin::Switchover { bucket, writes_blocked_until_ms, ..to_message(row) });
    }

    switchovers.sort_by(|one, other| one.bucket.cmp(&other.bucket));
    Ok(admin::ListSwitchoversResponse { switchovers })
}

fn to_message(row: Switchover) -> admin::Switchover {
    let phase = match row.phase {
        SwitchoverPhase::CatchingUp => admin::SwitchoverPhase::CatchingUp,
        SwitchoverPhase::Confirming => admin::SwitchoverPhase::Confirming,
        SwitchoverPhase::Succeeded => admin::SwitchoverPhase::Succeeded,
        SwitchoverPhase::Failed => admin::SwitchoverPhase::Failed,
        SwitchoverPhase::Cancelled => admin::SwitchoverPhase::Cancelled,
    };
    admin::Switchover {
        id: row.id,
        to: row.plan.to,
        phase: phase.into(),
        phase_began_ms: row.phase_began.0,
        failure: row.failure,
        compares: row.plan.compares,
        buckets: row.progress.buckets,
        compared_buckets: row.progress.compared_buckets,
        complete_until_ms: row.progress.complete_until.0,
        unreplicated_versions: row.progress.unreplicated_versions,
        omits_attributes: row.progress.omits_attributes,
        ..admin::Switchover::default()
    }
}
