//! Completes a write that was forwarded to an adopted bucket's source bucket. A migration may have begun to index
//! the bucket meanwhile, so its mode is read again. If the catalog has rows for its objects by then, the write is
//! acknowledged only once they reflect it. The write's `permit`, the record that delays the migration's cutover,
//! is released then, or expires if the outcome is unknown.

use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use http::header::CONTENT_LENGTH;
use http::{HeaderMap, Response};
use vaultaire_proto::planted::{self, PlantedFault};
use vaultaire_proto::row::source_bucket::AdoptionMode;
use vaultaire_proto::{BucketId, ETag, ObjectKey};
use vaultaire_storage::source_bucket::AnswerBody;
use vaultaire_storage::source_bucket::documents::texts;

use super::answer;
use super::permit::Permit;
use crate::call::{Call, Context};
use crate::error::Error;
use crate::migration::{self, MigratingBucket};
use crate::operation::S3Operation;
use crate::{headers, limits, markup, source_errors};

const KEYS_AT_ONCE: usize = 32;

type ForwardResult = Result<Response<AnswerBody>, Error>;

/// Returns the source bucket's response to a write of one key, if the write may be acknowledged.
pub async fn confirm(
    ctx: &Arc<Context>,
    call: &Call,
    bucket: BucketId,
    permit: Permit,
    outcome: ForwardResult,
) -> ForwardResult {
    use S3Operation as Op;
    let keys = [call.object_key()?.clone()];
    match (call.operation, outcome) {
        (Op::PutObject | Op::PostObject | Op::DeleteObject, Ok(answer)) => {
            let etag = migration::etag_in(answer.headers());
            let version = version_in(answer.headers());
            note(ctx, bucket, &keys, etag, version.as_deref()).await?;
            permit.release();
            Ok(answer)
        }
        // These operations take effect after their status was sent.
        (Op::CopyObject | Op::CompleteMultipartUpload, Ok(mut answer)) => {
            let (ctx, id) = (Arc::clone(ctx), call.id.clone());
            let version = version_in(answer.headers());
            let noted = move |document: Bytes| async move {
                let etag = texts(&document, &["ETag"])
                    .ok()
                    .and_then(|texts| ETag::parse(texts.first()?).ok());
                let Err(error) = note(&ctx, bucket, &keys, etag, version.as_deref()).await else {
                    permit.release();
                    return document;
                };
                error.xml("", &id, ctx.clock.now()).replacen(markup::DECLARATION, "", 1).into()
            };
            answer.headers_mut().remove(CONTENT_LENGTH);
            Ok(answer.map(|body| answer::with_document(body, noted)))
        }
        // The write may have taken effect despite the error, or may still do so.
        (
            Op::PutObject
            | Op::PostObject
            | Op::DeleteObject
            | Op::CopyObject
            | Op::CompleteMultipartUpload,
            Err(error),
        ) if error.status().is_server_error() => {
            _ = tokio::time::timeout(
                limits::ANSWER_SILENCE_MAX,
                note(ctx, bucket, &keys, None, None),
            )
            .await;
            Err(error)
        }
        (_, Err(error)) if error.status().is_server_error() => Err(error),
        // A migration may already have copied the former tags or locks.
        (
            Op::PutObjectTagging
            | Op::DeleteObjectTagging
            | Op::PutObjectRetention
            | Op::PutObjectLegalHold,
            Ok(answer),
        ) => {
            let is_forwarded = migration::bucket(ctx, bucket).await?.rules.is_forwarded();
            permit.release();
            is_forwarded.then_some(answer).ok_or_else(source_errors::changing)
        }
        (_, outcome) => {
            permit.release();
            outcome
        }
    }
}

fn version_in(response: &HeaderMap) -> Option<String> {
    response.get(headers::VERSION_ID)?.to_str().ok().map(str::to_owned)
}

/// Updates the rows of keys that were written or deleted, if the bucket has rows. `etag` and `version` are
/// those of the source bucket's response.
pub async fn note(
    ctx: &Arc<Context>,
    bucket: BucketId,
    keys: &[ObjectKey],
    etag: Option<ETag>,
    version: Option<&str>,
) -> Result<(), Error> {
    let row = migration::bucket(ctx, bucket).await?;
    if !row.rules.adoption.is_some_and(AdoptionMode::tracks_source)
        || planted::is(PlantedFault::ForwardedUnnoted)
    {
        return row.rules.is_forwarded().then_some(()).ok_or_else(source_errors::changing);
    }

    // The write may have begun before the bucket had these normalization rules.
    let keys = Vec::from_iter(keys.iter().map(|key| row.rules.keys.normalize(key)));
    let bucket = MigratingBucket::open(ctx, row).await?;
    let notes =
        Vec::from_iter(keys.iter().map(|key| migration::note_key(&bucket, key, etag, version)));
    let counted: Result<Vec<bool>, _> =
        stream::iter(notes).buffer_unordered(KEYS_AT_ONCE).try_collect().await;
    match counted.inspect_err(|error| tracing::warn!(%error, "a write to a source bucket was not recorded in the metadata"))
    {
        Ok(counted) if !counted.contains(&false) => Ok(()),
        Ok(_) | Err(_) => Err(source_errors::changing()),
    }
}
