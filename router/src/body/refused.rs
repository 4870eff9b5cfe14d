//! Deletes the stored bytes of a refused write before its client learns of the refusal. A record of the refusal
//! could be lost with the metadata, and salvage, which re-creates objects from blobs without metadata, would then
//! turn the bytes into an object.

use futures::future;
use http::StatusCode;
use tokio::time::timeout;
use vaultaire_proto::level::DEFAULT_BACKUPS_LEVEL;
use vaultaire_proto::object::Location;
use vaultaire_proto::{Operation, Rejection, Response};

use crate::body::store::UncommittedBlob;
use crate::call::Context;
use crate::error::Error;
use crate::{commit, limits, request_id};

/// Returns the error for the client: that of the failed commit, or an unknown outcome if the bytes remain.
pub async fn discard(ctx: &Context, error: Error, written: &UncommittedBlob) -> Error {
    // Failed conditions are frequent. `apply` discards their bytes, and the envelope that is stored with the
    // blob keeps salvage from using them.
    if error.status() == StatusCode::PRECONDITION_FAILED {
        return error;
    }

    // A 503 counts as a refusal too, since the client may only see the refusal of its retry. But without
    // the catalog, nothing can prove that the bytes are unreferenced.
    if error.is_from_catalog() || !ctx.catalog.supports(DEFAULT_BACKUPS_LEVEL) {
        return error;
    }

    let deleted = timeout(limits::ANSWER_SILENCE_MAX, delete(ctx, written)).await;
    if matches!(deleted, Ok(Ok(()))) {
        return error;
    }

    tracing::warn!(refusal = %error, cause = ?deleted, "the bytes of a refused upload were not deleted");
    if error.status().is_server_error() { error } else { Rejection::Unknown.into() }
}

async fn delete(ctx: &Context, written: &UncommittedBlob) -> Result<(), Error> {
    make_garbage(ctx, written).await?;

    let deletions = written.blob.copies.iter().map(|copy| delete_copy(ctx, *copy));
    future::join_all(deletions).await.into_iter().collect()
}

async fn make_garbage(ctx: &Context, written: &UncommittedBlob) -> Result<(), Error> {
    let discard = Operation::DiscardRefused { blob: written.blob.clone() };
    match commit::commit(ctx, written.lease.key.shard, request_id::fresh(), discard).await? {
        Response::Done => Ok(()),
        _ => Err(Rejection::Unknown.into()),
    }
}

async fn delete_copy(ctx: &Context, copy: Location) -> Result<(), Error> {
    let key = copy.key.backend_key(ctx.catalog.cluster().cluster);
    Ok(ctx.registry.get(copy.backend)?.delete(&key).await?)
}
