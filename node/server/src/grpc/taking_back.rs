//! `vaultaire catalog take-back` as a stream of the admin API.

use std::sync::Arc;

use tokio::sync::mpsc;
use vaultaire_cluster::error::Error;

use crate::admin;
use crate::grpc::buckets;
use crate::grpc::streams::{self, Answers};
use crate::operator::context::AdminContext;
use crate::operator::taking_back::{find, take_back};

/// How many answers wait for a slow caller before the next object is made.
const ANSWERS_MAX: usize = 64;

pub async fn stream(
    ctx: &Arc<AdminContext>,
    request: admin::TakeBackRequest,
) -> Result<Answers<admin::TakeBackResponse>, Error> {
    // A bucket that was made after the last backup has to be made again first.
    buckets::find(ctx, &request.bucket).await?;
    let own = Arc::clone(ctx);
    Ok(streams::start(&ctx.stop, ANSWERS_MAX, move |answers| async move {
        run(&own, request, answers).await
    }))
}

async fn run(
    ctx: &AdminContext,
    request: admin::TakeBackRequest,
    answers: mpsc::Sender<Result<admin::TakeBackResponse, Error>>,
) -> Result<(), Error> {
    let bucket = buckets::find(ctx, &request.bucket).await?;
    for (key, found) in find(ctx, &bucket, &request.prefix).await? {
        let refusal = match request.validate_only {
            true => None,
            false => take_back(ctx, &bucket, &key, &found).await?,
        };
        let answer = admin::TakeBackResponse {
            key: key.as_str().to_owned(),
            size_bytes: found.size_bytes,
            written_ms: found.written_ms,
            refusal: refusal.unwrap_or_default(),
        };
        // A failed send means that the caller has left.
        if answers.send(Ok(answer)).await.is_err() {
            return Ok(());
        }
    }
    Ok(())
}
