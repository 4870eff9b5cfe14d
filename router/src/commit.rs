//! Commits the commands of S3 requests to the catalog, within one deadline. If the bucket's configuration changes
//! meanwhile, access is checked again and the command is repeated. Retries after a missing leader or an unknown
//! outcome are left to the catalog.

use tokio::time::{Instant, timeout_at};
use vaultaire_proto::catalog::{WAIT_MAX, queries};
use vaultaire_proto::command::Target;
use vaultaire_proto::level::{BUCKET_RULES_LEVEL, RETRY_SCOPE_LEVEL};
use vaultaire_proto::response::DeleteOutcome;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::source_bucket::AdoptionMode;
use vaultaire_proto::{Command, Consistency, GroupId, ObjectKey, Operation, Rejection, Response};
use vaultaire_storage::backoff::Backoff;

use crate::access::{self, Wanted};
use crate::accesses::AccessKind;
use crate::call::{Call, Context};
use crate::error::Error;
use crate::request_id::ScopedRequestId;
use crate::source_errors::changing;
use crate::{audit, limits, quota, regions, reports};

/// How long a request may wait for the cluster from now on. Called after the body was received, so
/// that a slow upload does not use up the time.
pub fn deadline() -> Instant {
    Instant::now() + WAIT_MAX
}

/// Commits one command. A rejection is returned as a response, not as an error.
pub async fn commit(
    ctx: &Context,
    group: GroupId,
    request: impl Into<ScopedRequestId>,
    operation: Operation,
) -> Result<Response, Error> {
    commit_by(ctx, deadline(), group, request.into(), operation).await
}

async fn commit_by(
    ctx: &Context,
    deadline: Instant,
    group: GroupId,
    ScopedRequestId { id: request, scope }: ScopedRequestId,
    mut operation: Operation,
) -> Result<Response, Error> {
    if ctx.catalog.supports(RETRY_SCOPE_LEVEL) {
        operation = operation.with_retry_scope(scope);
    }

    let not_after = ctx.clock.now().plus_ms(limits::ms(limits::COMMIT_NOT_AFTER));
    let command = Command { group, request, not_after, operation };
    let backoff = Backoff::new(limits::BACKOFF_FIRST, limits::BACKOFF_MAX);
    let mut pause = backoff.first();
    loop {
        let wait = deadline.duration_since(Instant::now());
        let committed = ctx.catalog.commit_within(command.clone(), wait).await;
        let response = committed.inspect_err(|error| {
            tracing::warn!(%group, %request, %error, "a command was abandoned");
        })?;
        // The shard does not have the bucket's new configuration yet, or another change of the
        // bucket is not known to every shard. Both take a moment; set-up tools change much at once.
        let is_early = match response {
            Response::Rejected(Rejection::ConfigAhead) => true,
            Response::Rejected(Rejection::OperationAborted) => !group.is_shard(),
            _ => false,
        };
        if !is_early || Instant::now() + pause >= deadline {
            return Ok(response);
        }
        tokio::time::sleep(pause).await;
        pause = backoff.after(pause);
    }
}

/// The object that a command changes, and the request that asks for it.
#[derive(Debug)]
pub struct ObjectCommand<'a> {
    pub bucket: &'a Bucket,
    pub key: &'a ObjectKey,
    /// The permissions that are checked again if the bucket changes meanwhile.
    pub wanted: Wanted<'a>,
    pub request: ScopedRequestId,
    /// The bytes that it adds, which have to fit into quotas.
    pub adds_bytes: u64,
}

impl<'a> ObjectCommand<'a> {
    /// The command of a request that changes one object.
    pub fn of(call: &'a Call, bucket: &'a Bucket, key: &'a ObjectKey) -> Self {
        Self { bucket, key, wanted: Wanted::of(call), request: call.request_id(), adds_bytes: 0 }
    }

    pub fn adding(self, adds_bytes: u64) -> Self {
        Self { adds_bytes, ..self }
    }
}

/// Commits a command on an object. If the bucket changed meanwhile, or an object that the permission
/// depends on, access is checked again before the command is repeated. Rejections become errors.
pub async fn on_object(
    ctx: &Context,
    command: ObjectCommand<'_>,
    operation: impl Fn(Target) -> Operation,
) -> Result<Response, Error> {
    on_object_by(ctx, deadline(), command, operation).await
}

/// Like [`on_object`], for one of many commands that share a deadline.
pub async fn on_object_by(
    ctx: &Context,
    deadline: Instant,
    command: ObjectCommand<'_>,
    operation: impl Fn(Target) -> Operation,
) -> Result<Response, Error> {
    let mut bucket = command.bucket.clone();
    let mut changes = 0;
    while changes < limits::STALE_CONFIG_ATTEMPTS_MAX {
        regions::check_no_switchover(ctx, &bucket, command.wanted.call)?;
        check_writable(&bucket)?;
        let target = Target {
            bucket: bucket.id,
            bucket_generation: bucket.generation,
            key: command.key.clone(),
        };
        let shard = ctx.shard(&bucket, command.key);
        let guarded = access::object::guard_write(ctx, &bucket, command.wanted, operation(target));
        let proposed =
            timeout_at(deadline, guarded).await.map_err(|_| Rejection::StaleConfig)??;
        let proposed = audit::of_object(ctx, &bucket, command.wanted, proposed).await?;
        let proposed = reports::with_initiator(ctx, &bucket, command.wanted, proposed);
        // Otherwise the tiering planner would take the unchanged data for new data in the hot tier.
        let is_logged = !matches!(proposed.innermost(), Operation::ReplaceMetadata(_));
        match commit_by(ctx, deadline, shard, command.request, proposed).await? {
            Response::Rejected(Rejection::QuotaExceeded) => {
                quota::make_room(ctx, deadline, &bucket, command.key, command.adds_bytes).await?;
            }
            Response::Rejected(Rejection::StaleConfig) => {
                changes += 1;
                let again =
                    timeout_at(deadline, access::reload(ctx, &bucket.name, command.wanted)).await;
                let now = again.map_err(|_| Rejection::StaleConfig)??;
                if now.id != bucket.id {
                    // Deleted and created again: this is another bucket, perhaps with other shards.
                    return Err(Rejection::NoSuchBucket.into());
                }
                bucket = now;
            }
            Response::Rejected(rejection) => return Err(rejection.into()),
            response => {
                match &response {
                    Response::Put(put) => ctx.epochs.acknowledge(shard, put.version.log_index()),
                    Response::Replicated { index, .. } => ctx.epochs.acknowledge(shard, *index),
                    _ => {}
                }
                if is_logged {
                    log_change(ctx, command.bucket, command.key, &response);
                }
                return Ok(response);
            }
        }
    }
    Err(Rejection::StaleConfig.into())
}

/// Reports to the access log that a version was written or an object is gone.
fn log_change(ctx: &Context, bucket: &Bucket, key: &ObjectKey, response: &Response) {
    match response {
        Response::Put(put) => {
            let size_bytes = put.size_bytes.saturating_sub(put.compression_saved_bytes);
            ctx.log_access(&bucket.name, key, AccessKind::Put { size_bytes });
        }
        // A delete marker hides the object. Removing one of several versions does not.
        Response::Deleted(DeleteOutcome { version, marker, .. })
            if version.is_none() || *marker =>
        {
            ctx.log_access(&bucket.name, key, AccessKind::Delete);
        }
        _ => {}
    }
}

/// Commits a command to the control group. Rejections become errors.
pub async fn control(
    ctx: &Context,
    request: impl Into<ScopedRequestId>,
    operation: Operation,
) -> Result<Response, Error> {
    match commit(ctx, GroupId::CONTROL, request, operation).await? {
        Response::Rejected(rejection) => Err(rejection.into()),
        response => Ok(response),
    }
}

/// Whether every node's release supports bucket rules. Until then, a request that only confirms the default
/// succeeds without being stored, as before the upgrade.
pub async fn can_store_rules(ctx: &Context) -> Result<bool, Error> {
    let status = queries::cluster_status(&*ctx.catalog, Consistency::Linearizable).await?;
    Ok(status.command_level >= BUCKET_RULES_LEVEL)
}

/// Refuses a write to an adopted bucket unless the catalog is authoritative for it and no rollback is ending that.
/// The shard rejects a command that was prepared under another mode than its own.
pub fn check_writable(bucket: &Bucket) -> Result<(), Error> {
    match bucket.rules.is_forwarded() || bucket.rules.adoption == Some(AdoptionMode::Closing) {
        true => Err(changing()),
        false => Ok(()),
    }
}

#[cfg(test)]
mod tests;
