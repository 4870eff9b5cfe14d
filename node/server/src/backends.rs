//! Backends: what they hold and can do, and their states.
//!
//! `sync` keeps a node's backends in line with the rows, with `trials` of those that fail and
//! `write_to` for new objects. A start may find some `missing`, or `existing`. Before their
//! `retirement`, `losses` tells what has no copy elsewhere. `blob_copy` takes bytes from one to another.

pub mod labels;
pub mod sync;
pub mod trials;
pub mod write_to;
pub mod missing;
pub mod existing;
pub mod retirement;
pub mod losses;
pub mod needed_sources;
mod survivors;
pub mod blob_copy;
pub mod blob_label;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use ulid::Ulid;
use vaultaire_cluster::catalog::commands::request_id;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::raft::replica::Role;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::{BackendRow, BackendState};
use vaultaire_proto::{Consistency, GroupId, TimeMs};
use vaultaire_router::targets::Condition;
use vaultaire_storage::backend::Backend;
use vaultaire_storage::error::Error as StorageError;
use vaultaire_storage::probe::{ProbeResult, Verdict, clean, probe};

use crate::backends::labels::{full_backend, short_backend};
use crate::backends::retirement::{ensure_allowed, ensure_lost, set_state};
use crate::garbage::brake::Hold;
use crate::grpc::context::AdminContext;
use crate::grpc::handler::{Effect, reads};
use crate::grpc::names;
use crate::{admin, handlers};

const FRESH: Consistency = Consistency::Linearizable;

/// No probe takes longer, so what an older one wrote was left behind.
const PROBE_MAX_MS: u64 = 60 * 60 * 1000;

handlers! {
    ListBackendsRequest => list, reads;
    CheckBackendRequest => check, reads;
    ChangeBackendRequest => change, |request| {
        Effect::on(&request.name).with_id(&request.request_id).unless(request.validate_only)
    };
}

/// All backends fit on one page.
async fn list(
    ctx: &AdminContext,
    _: admin::ListBackendsRequest,
) -> Result<admin::ListBackendsResponse, Error> {
    let backends = all(ctx, FRESH).await?;
    Ok(admin::ListBackendsResponse { backends, next_page_token: String::new() })
}

/// Every backend that is not removed, with what all shards together store on it.
pub async fn all(
    ctx: &AdminContext,
    consistency: Consistency,
) -> Result<Vec<admin::Backend>, Error> {
    let catalog = ctx.proposer.catalog();
    let held = queries::live_data(catalog, consistency).await?;
    let rows = queries::backends(catalog, consistency).await?;
    let groups = ctx.groups.metrics().into_iter();
    let led: BTreeSet<GroupId> = groups
        .filter(|metrics| matches!(metrics.role, Role::Leader))
        .map(|metrics| metrics.group)
        .collect();
    let backends = rows.iter().filter(|row| row.state != BackendState::Removed).map(|row| {
        let sum = held.get(&row.id).copied().unwrap_or_default();
        let configured = ctx.registry.get(row.id).is_ok();
        let Condition { problem, space } = match row.state.is_gone() {
            true => Condition::default(),
            false => ctx.targets.condition(row.id),
        };
        let problem = ctx.absent.why(row.id).or(problem).unwrap_or_default();
        let hold = ctx.brake.hold(row.id, |shard| led.contains(&shard));
        let held_deletions = hold.map(|hold| hold_to_proto(ctx, hold));
        let released = ctx.brake.released_for(row.id);
        let released_until_ms = released.map(|left| time_after(ctx, left).0);
        admin::Backend {
            configured,
            problem,
            held_deletions,
            released_until_ms,
            free_bytes: space.map(|space| space.free_bytes),
            total_bytes: space.map(|space| space.total_bytes),
            ..to_proto(row, &rows, sum)
        }
    });
    Ok(backends.collect())
}

/// A backend as its row describes it. Its short name depends on `all` backends.
fn to_proto(
    row: &BackendRow,
    all: &[BackendRow],
    (live_blobs, live_bytes): (u64, u64),
) -> admin::Backend {
    let state = match row.state {
        BackendState::Active => admin::BackendState::Active,
        BackendState::Draining => admin::BackendState::Draining,
        BackendState::Lost => admin::BackendState::Lost,
        BackendState::Removed => admin::BackendState::Unspecified,
    };
    admin::Backend {
        name: format!("{}{}", names::BACKENDS, short_backend(row, all)),
        full_name: format!("{}{}", names::BACKENDS, full_backend(row)),
        backend_id: row.id.0,
        kind: row.kind.clone(),
        state: state.into(),
        live_blobs,
        live_bytes,
        node: row.node.map(|node| node.0),
        keeps_bytes: row.keeps_garbage,
        ..admin::Backend::default()
    }
}

async fn change(
    ctx: &AdminContext,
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

fn hold_to_proto(ctx: &AdminContext, hold: Hold) -> admin::HeldDeletions {
    admin::HeldDeletions {
        shards: hold.shards,
        live_bytes: hold.live_bytes,
        allowed_bytes: hold.allowed_bytes,
        deleted_bytes: hold.deleted_bytes,
        until_ms: time_after(ctx, hold.left).0,
    }
}

/// The wall-clock time when a period of the brake ends, which uses a monotonic clock.
pub fn time_after(ctx: &AdminContext, left: Duration) -> TimeMs {
    let ms = u64::try_from(left.as_millis()).unwrap_or(u64::MAX);
    ctx.proposer.clock().now().plus_ms(ms)
}

async fn check(
    ctx: &AdminContext,
    request: admin::CheckBackendRequest,
) -> Result<admin::CheckBackendResponse, Error> {
    let backend = named(ctx, &request.name).await?;
    let now = Ulid::new();
    let text = |ulid: Ulid| ulid.to_string().to_ascii_lowercase();
    let stale = Ulid::from_parts(now.timestamp_ms().saturating_sub(PROBE_MAX_MS), 0);
    if let Err(error) = clean(backend.as_ref(), &text(stale)).await {
        tracing::warn!(backend = backend.name(), %error, "blobs left by earlier probes were not deleted; the next probe retries");
    }
    let rows = probe(backend.as_ref(), &text(now)).await?;
    Ok(admin::CheckBackendResponse { probes: rows.into_iter().map(probe_to_proto).collect() })
}

/// Finds a backend that is open on this node by its resource name. The error tells an unreachable
/// backend from an unknown one. Works without a quorum.
pub async fn named(ctx: &AdminContext, name: &str) -> Result<Arc<dyn Backend>, Error> {
    let rows = queries::backends(ctx.proposer.catalog(), Consistency::Stale).await?;
    let row = names::backend(name, &rows)?;
    let name = short_backend(row, &rows);
    match ctx.absent.why(row.id) {
        Some(why) => Err(Error::BackendAbsent { name, why }),
        None => Ok(ctx.registry.get(row.id).map_err(|_| StorageError::UnknownBackend { name })?),
    }
}

fn probe_to_proto(row: ProbeResult) -> admin::Probe {
    let (outcome, detail) = match row.verdict {
        Verdict::Works => (admin::ProbeOutcome::Ok, String::new()),
        Verdict::Archived => (
            admin::ProbeOutcome::Unsupported,
            "an archive: blobs must be restored before they can be read".to_owned(),
        ),
        Verdict::Unasked => (
            admin::ProbeOutcome::Unsupported,
            "known only to a node that has this backend in its configuration".to_owned(),
        ),
        Verdict::RulesHidden => (
            admin::ProbeOutcome::Unsupported,
            "not checked: the credentials cannot read them; make sure that no rule expires or archives blobs".to_owned(),
        ),
        Verdict::Wrong(how) | Verdict::Fails(how) => (admin::ProbeOutcome::Failed, how),
    };
    admin::Probe {
        operation: row.operation.to_owned(),
        outcome: outcome.into(),
        duration_us: u64::try_from(row.took.as_micros()).unwrap_or(u64::MAX),
        detail,
    }
}
