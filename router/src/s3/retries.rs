//! Records in the Raft log a client's retry of a write that may have ended without a command, such as a copy of a
//! missing object.  A stalled node may still hold the first attempt, which could succeed later and undo newer writes.
//! `apply` rejects that attempt only if the log has its retry.

use std::sync::Arc;

use http::StatusCode;
use vaultaire_proto::level::RETRY_SCOPE_LEVEL;
use vaultaire_proto::{GroupId, Operation as Command};

use crate::call::{Call, Context, attempt};
use crate::error::Error;
use crate::reply::Reply;
use crate::{access, commit, s3};

pub fn is_retried_write(ctx: &Context, call: &Call) -> bool {
    attempt::number(call).is_some_and(|number| number > 1)
        && call.identity.user.is_some()
        && !call.operation.is_read()
        && ctx.catalog.supports(RETRY_SCOPE_LEVEL)
}

pub async fn dispatch(ctx: &Arc<Context>, call: Call) -> Result<Reply, Error> {
    let request = call.request_id();
    let object = call.bucket.clone().zip(call.key.clone());
    let outcome = s3::dispatch_spellings(ctx, call).await;

    // After a server error, the client must expect that the write can still take effect. Denied requests must not
    // be able to fill the log.
    let needs_record = match &outcome {
        Ok(_) => object.is_none(),
        Err(error) => error.status().is_client_error() && error.status() != StatusCode::FORBIDDEN,
    };
    if !needs_record {
        return outcome;
    }

    let group = match object {
        None => Some(GroupId::CONTROL),
        Some((bucket, key)) => {
            access::read(ctx, &bucket).await?.map(|bucket| ctx.shard(&bucket, &key))
        }
    };
    if let Some(group) = group {
        // A rejection means that a later retry is recorded.
        commit::commit(ctx, group, request, Command::NoteRetry).await?;
    }
    outcome
}
