//! Serves a migrating bucket after its cutover, when the cluster *owns* it. Requests are answered from the catalog,
//! as for any other bucket. Reads of *originals*, the objects whose data has not been moved yet, go to the source
//! bucket. An *unlisted* object is one that the source bucket's listings omitted, and that therefore has no row.

use std::sync::Arc;
use std::time::Duration;

use http::StatusCode;
use http::header::{IF_MATCH, IF_NONE_MATCH};
use tokio::time::{Instant, sleep, timeout};
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::migration::Occasion;
use vaultaire_proto::object::Version;
use vaultaire_proto::row::source_bucket::AdoptionMode;
use vaultaire_proto::row::{Bucket, Versioning};
use vaultaire_proto::{Consistency, ObjectKey};
use vaultaire_storage::source_bucket::SourceRequest;

use super::table::{self, Way};
use super::versions;
use crate::access::{self, Wanted};
use crate::adopted::originals::read_original;
use crate::call::{Call, Context};
use crate::error::Error;
use crate::error::code::Code;
use crate::migration::evidence::CopyCheck;
use crate::migration::{self, MigratingBucket};
use crate::operation::S3Operation;
use crate::ops::{self, get_object};
use crate::reply::Reply;
use crate::source_errors::changing;
use crate::{adopted, commit, limits, lookup, source_keys, source_objects};

/// How long a failed GET spends on confirming the damage and reverting the move.
const REVERT_WAIT_MAX: Duration = Duration::from_secs(5);

pub async fn handle(ctx: &Arc<Context>, mut call: Call, bucket: Bucket) -> Result<Reply, Error> {
    let writes = table::way(call.operation) == Way::Write;
    if writes && bucket.rules.adoption == Some(AdoptionMode::Closing) {
        call.row = Some(wait_for_closing(ctx, &bucket).await?);
        return adopted::dispatch(ctx, call).await;
    }

    discover_unlisted(ctx, &call, &bucket).await?;
    if call.operation == S3Operation::RestoreObject
        && let Some(original) = versions::original(ctx, &call, &bucket).await?
    {
        versions::pin(&mut call, &original);
        return Box::pin(super::write(ctx, call)).await;
    }

    match (is_for_source(ctx, &call, &bucket).await?, writes) {
        (true, true) => super::write(ctx, call).await,
        (true, false) => super::read(ctx, &mut call, None).await,
        (false, true) => write(ctx, call, &bucket).await,
        (false, false) => read(ctx, call, bucket).await,
    }
}

/// Asks the source bucket before a request relies on a key having no object there.
async fn discover_unlisted(ctx: &Arc<Context>, call: &Call, bucket: &Bucket) -> Result<(), Error> {
    let Some(key) = &call.key else { return Ok(()) };
    let version = call.query.get("versionId");
    let is_conditional =
        [IF_MATCH, IF_NONE_MATCH].iter().any(|name| call.headers.contains_key(name));

    match call.operation {
        S3Operation::CreateMultipartUpload
        | S3Operation::UploadPart
        | S3Operation::ListParts
        | S3Operation::AbortMultipartUpload => return Ok(()),
        S3Operation::PutObject | S3Operation::PostObject | S3Operation::CompleteMultipartUpload
            if !is_conditional =>
        {
            return Ok(());
        }
        // Deleting a newer object must not uncover an unlisted one.
        S3Operation::DeleteObject => {}
        _ if source_objects::selected(ctx, bucket, key, version).await?.is_some() => return Ok(()),
        _ => {}
    }

    match access::check(ctx, bucket, Wanted::of(call)).await {
        // The operation refuses the request itself.
        Err(error) if error.status() == StatusCode::FORBIDDEN => Ok(()),
        Err(error) => Err(error),
        Ok(()) => migration::discover(ctx, bucket, key, version).await,
    }
}

async fn wait_for_closing(ctx: &Context, bucket: &Bucket) -> Result<Bucket, Error> {
    let deadline = commit::deadline();
    while Instant::now() < deadline {
        sleep(limits::BACKOFF_MAX).await;
        let row = migration::bucket(ctx, bucket.id).await?;
        if row.rules.adoption != Some(AdoptionMode::Closing) {
            return Ok(row);
        }
    }
    Err(changing())
}

/// Whether the request continues a multipart upload that began in the source bucket before the cutover.
async fn is_for_source(ctx: &Context, call: &Call, bucket: &Bucket) -> Result<bool, Error> {
    let Some(key) = &call.key else { return Ok(false) };
    let Some(id) = call.query.get("uploadId").filter(|id| !id.trim().is_empty()) else {
        return Ok(false);
    };
    if let Ok(id) = lookup::upload_id(call) {
        match lookup::upload(ctx, bucket, key, id).await {
            Err(error) if error.is(Code::NoSuchUpload) => {}
            found => return found.map(|_| false),
        }
    }

    let extras =
        queries::bucket_extras(&*ctx.catalog, Consistency::Linearizable, bucket.id).await?;
    let has_left_source = migration::pending_write_back(ctx, bucket, key).await?.is_some()
        && !migration::head(ctx, bucket.id, key).await?.is_some_and(|head| head.is_original());
    if migration::keeps_source_unchanged(bucket, &extras) || has_left_source {
        return Ok(false);
    }
    access::check(ctx, bucket, Wanted::of(call)).await?;
    source_keys::check_other_readings(ctx, bucket, Wanted::of(call)).await?;
    let query = vec![("max-parts", "1"), ("uploadId", id)];
    let request = SourceRequest { key: key.as_str(), query, ..SourceRequest::default() };
    match ctx.source_connection(bucket).await?.send(request).await {
        Err(error) if error.status().is_server_error() => Err(error),
        // The cluster's key may write parts without the right to list them.
        Err(error) => Ok(error.status() == StatusCode::FORBIDDEN),
        Ok(_) => Ok(true),
    }
}

async fn write(ctx: &Arc<Context>, call: Call, bucket: &Bucket) -> Result<Reply, Error> {
    if call.operation != S3Operation::DeleteObject {
        source_keys::check_key(ctx, &call, bucket).await?;
    }
    ops::serve(ctx, call).await
}

async fn read(ctx: &Arc<Context>, mut call: Call, bucket: Bucket) -> Result<Reply, Error> {
    let key = call.key.clone().filter(|_| call.operation != S3Operation::ListParts);
    if key.is_some() && bucket.versioning != Versioning::Off {
        if let Some(original) = versions::original(ctx, &call, &bucket).await? {
            return Box::pin(versions::read(ctx, &mut call, bucket, &original)).await;
        }
    } else if let Some(key) = &key {
        let mut attempts = 0;
        while let Some(original) =
            migration::head(ctx, bucket.id, key).await?.filter(Version::is_original)
        {
            if attempts == limits::RESOLVE_ATTEMPTS_MAX {
                return Err(Error::slow_down("The object keeps changing; send the request again."));
            }
            attempts += 1;

            let outcome = read_original(ctx, &mut call, &original).await;
            if shows(&outcome, &original) || is_still_current(ctx, &bucket, key, &original).await? {
                return outcome;
            }
            call.row = Some(bucket.clone());
        }
    }
    let outcome = if call.operation == S3Operation::GetObject {
        Box::pin(get_with_fallback(ctx, &mut call, &bucket)).await
    } else {
        ops::serve(ctx, call).await
    };
    // A rollback removes the rows, so this result may be wrong if one has ended meanwhile.
    match (key.is_none() || outcome.is_err())
        && migration::bucket(ctx, bucket.id).await?.rules.is_forwarded()
    {
        true => Err(changing()),
        false => outcome,
    }
}

/// Serves a moved object from its remaining original if the cluster's copy cannot be read.
async fn get_with_fallback(
    ctx: &Arc<Context>,
    call: &mut Call,
    bucket: &Bucket,
) -> Result<Reply, Error> {
    let failure = match get_object::answer(ctx, call, None).await {
        Err(error) if error.status().is_server_error() => error,
        outcome => return outcome,
    };
    if bucket.versioning != Versioning::Off {
        return Box::pin(versions::read_moved(ctx, call, bucket)).await.ok_or(failure);
    }

    let owned = MigratingBucket::open(ctx, bucket.clone()).await?;
    let seen = owned.beside(call.object_key()?, None).await?;
    let has_stale_object =
        seen.pending_write_back.is_some_and(|row| row.is_moved && row.stale_object.is_some());
    // A concurrent GET may have reverted the move already.
    let Some(head) = seen.head.filter(|head| has_stale_object || head.is_original()) else {
        return Err(failure);
    };

    let revert = async {
        match owned.check_copy(&seen.key).await? {
            CopyCheck::Damaged(damaged) => owned.revert(damaged).await,
            CopyCheck::Passed(_) | CopyCheck::Archived | CopyCheck::Changed => Ok(()),
        }
    };
    if let Ok(Err(error)) = timeout(REVERT_WAIT_MAX, revert).await {
        tracing::warn!(key = %seen.key, %error, "a moved object cannot be read; trying its original");
    }

    call.row = Some(bucket.clone());
    match read_original(ctx, call, &head).await {
        Ok(reply) if migration::etag_in(reply.headers()) == Some(head.etag) => Ok(reply),
        Ok(_) | Err(_) => Err(failure),
    }
}

/// Whether the source bucket's response is consistent with the object that the row describes.
fn shows(outcome: &Result<Reply, Error>, original: &Version) -> bool {
    match outcome {
        Ok(reply) => migration::etag_in(reply.headers()).is_none_or(|etag| etag == original.etag),
        Err(error) => !error.is(Code::NoSuchKey) && !error.is(Code::PreconditionFailed),
    }
}

/// If the row is unchanged, the source bucket had an out-of-band write. The client gets the newer object only
/// once the catalog records that, or a later condition could still match the former object.
async fn is_still_current(
    ctx: &Arc<Context>,
    bucket: &Bucket,
    key: &ObjectKey,
    original: &Version,
) -> Result<bool, Error> {
    let head = migration::head(ctx, bucket.id, key).await?;
    if !head.is_some_and(|head| head.id == original.id && head.is_original()) {
        return Ok(false);
    }

    let owned = MigratingBucket::open(ctx, bucket.clone()).await?;
    let seen = owned.look(key).await?;
    let is_same_row = seen.head.as_ref().is_some_and(|head| head.id == original.id);
    Ok(is_same_row && owned.commit_observation(&seen, Occasion::Doubt).await?)
}
