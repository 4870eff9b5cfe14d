//! Completes a write that was forwarded to an adopted bucket's source bucket. A migration may have begun to index
//! the bucket meanwhile, so its mode is read again. If the catalog has rows for its objects by then, the write is
//! acknowledged only once they reflect it. The write's `permit`, the record that delays the migration's cutover,
//! is released then, or expires if the outcome is unknown.

use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use http::header::CONTENT_LENGTH;
use http::{HeaderMap, Response};
use tokio::time::sleep;
use vaultaire_proto::command::migration::Occasion;
use vaultaire_proto::planted::{self, PlantedFault};
use vaultaire_proto::row::key_rules::KeyRules;
use vaultaire_proto::row::source_bucket::AdoptionMode;
use vaultaire_proto::{BucketId, ETag, ObjectKey};
use vaultaire_storage::source_bucket::AnswerBody;
use vaultaire_storage::source_bucket::documents::texts;

use super::answer;
use super::permit::Permit;
use crate::adopted::permissions;
use crate::call::{Call, Context};
use crate::error::Error;
use crate::migration::{self, MigratingBucket};
use crate::operation::S3Operation;
use crate::{headers, limits, markup};

const KEYS_AT_ONCE: usize = 32;

/// An attempt fails if another write of the key gets its row first.
const ATTEMPTS_MAX: u32 = 16;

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
        (Op::PutObject | Op::DeleteObject, Ok(answer)) => {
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
            Op::PutObject | Op::DeleteObject | Op::CopyObject | Op::CompleteMultipartUpload,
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
            is_forwarded.then_some(answer).ok_or_else(permissions::changing)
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
        return row.rules.is_forwarded().then_some(()).ok_or_else(permissions::changing);
    }

    // The write may have begun before the bucket had these normalization rules.
    let keys = Vec::from_iter(keys.iter().map(|key| row.rules.keys.normalize(key)));
    let bucket = MigratingBucket::open(ctx, row).await?;
    let notes = Vec::from_iter(keys.iter().map(|key| note_key(&bucket, key, etag, version)));
    let counted: Result<Vec<bool>, _> =
        stream::iter(notes).buffer_unordered(KEYS_AT_ONCE).try_collect().await;
    match counted.inspect_err(|error| tracing::warn!(%error, "a write to a source bucket was not recorded in the metadata"))
    {
        Ok(counted) if !counted.contains(&false) => Ok(()),
        Ok(_) | Err(_) => Err(permissions::changing()),
    }
}

/// Records the write of one key. Returns false if it must not be acknowledged, as when the key was changed in the
/// cluster meanwhile.
pub async fn note_key(
    bucket: &MigratingBucket,
    key: &ObjectKey,
    etag: Option<ETag>,
    version: Option<&str>,
) -> Result<bool, Error> {
    if bucket.is_versioned() {
        // A bucket that does not normalize keys does not know which spelling the source bucket has written.
        let other = KeyRules::ALL.normalize(key);
        return Ok(Box::pin(bucket.follow_versions(key, version)).await?
            && (other == *key || Box::pin(bucket.follow_versions(&other, version)).await?));
    }

    let mut counts = false;
    for attempt in 1..=ATTEMPTS_MAX {
        let observation = bucket.look(key).await?;
        if counts && observation.is_explained() {
            break;
        }
        if !bucket.commit_observation(&observation, Occasion::Forwarded { etag }).await? {
            sleep(limits::BACKOFF_FIRST * attempt).await;
            continue;
        }
        // The row of an object that is still at the source bucket follows the source bucket, even if its tags were
        // changed here.
        counts |= observation.pending_write_back.is_none()
            || observation.head.as_ref().is_some_and(|head| head.is_original());
        // A deletion leaves nothing that a compare-and-set could see, so a new row needs a second look.
        if observation.pending_write_back.is_some()
            || observation.head.is_some()
            || observation.found.is_none()
        {
            break;
        }
    }
    // Once the migration is finishing, no new row may refer to an object in the source bucket.
    Ok(counts
        && !matches!(
            bucket.mode_now().await?,
            None | Some(AdoptionMode::Finishing | AdoptionMode::Finished)
        ))
}
