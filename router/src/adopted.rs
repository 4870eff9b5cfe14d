//! Handles requests to *adopted* buckets, whose objects stay in a *source bucket* at another provider.
//!
//! The cluster's access key there may allow more than any client should have, so no request is forwarded as it
//! came: its permissions are checked here, and a new request is built from its known parts. The source bucket
//! answers every request, even if the bytes are `cached`, so no response is stale. Only after the *cutover* of a
//! migration is the bucket `owned`, and served from the catalog's rows.

pub mod table;
pub mod clients;
pub(crate) mod permissions;
pub(crate) mod keys;
mod request;
mod pinned;
pub mod cached;
mod answer;
mod upload;
mod upload_listing;
mod documents;
mod object_size;
pub(crate) mod conditions;
mod deletions;
mod copy;
mod permit;
pub(crate) mod forwarded;
pub(crate) mod owned;
mod versions;
pub mod errors;
mod originals;

use std::sync::Arc;

use http::{HeaderMap, Method, StatusCode};
use vaultaire_proto::ObjectKey;
use vaultaire_proto::object::guards::Acl;
use vaultaire_proto::object::{Version, VersionEntry};
use vaultaire_proto::row::Bucket;
use vaultaire_proto::state::pending_write_back;
use vaultaire_storage::source_bucket::refusal::LOOP;
use vaultaire_storage::source_bucket::{self, SourceRequest, VIA};

use self::clients::SourceConnection;
use self::permit::Permit;
use self::table::Way;
use crate::accesses::AccessKind;
use crate::call::{Call, Context};
use crate::error::Error;
use crate::error::code::Code;
use crate::operation::S3Operation;
use crate::ops::get_acl;
use crate::reply::Reply;
use crate::{access, extraction, functions, object_lock, s3};

/// Whether the request may involve an adopted bucket. Most others skip this module by this cheap test.
pub fn may_concern(call: &Call) -> bool {
    let is_own = call.row.as_ref().is_some_and(|row| row.rules.is_ordinary());
    match table::way(call.operation) {
        Way::Copy => true,
        Way::Here => false,
        Way::Read | Way::Write | Way::Refused(_) => !is_own,
    }
}

pub async fn handle(ctx: &Arc<Context>, mut call: Call) -> Result<Reply, Error> {
    if call.row.is_none() {
        call.row = access::read(ctx, call.bucket_name()?).await?;
    }
    if matches!(table::way(call.operation), Way::Write | Way::Copy)
        && let Some(row) = call.row.take_if(|row| row.rules.is_forwarded())
    {
        call.row = Some(Box::pin(permit::wait_for_cutover(ctx, row)).await?);
    }
    if let Some(row) = &call.row {
        keys::check_spelling(ctx, row, access::Wanted::of(&call)).await?;
        let rules = row.rules.keys;
        keys::normalize(&mut call, rules)?;
    }

    let name = call.bucket_name()?.as_str();
    let row = call
        .row
        .as_ref()
        .ok_or_else(|| Error::new(Code::NoSuchBucket).detail("BucketName", name))?;
    match table::way(call.operation) {
        Way::Copy => Box::pin(copy::handle(ctx, call)).await,
        _ if row.rules.adoption.is_none() => s3::serve_own(ctx, call).await,
        Way::Here => s3::serve_own(ctx, call).await,
        // A client that asks for a function's result, such as a redaction, must not get the unprocessed object.
        Way::Read if let Some(name) = call.query.get(functions::request::FUNCTION) => {
            let refusal = functions::unknown(name);
            access::bucket(ctx, &mut call).await.and(Err(refusal))
        }
        Way::Read | Way::Write if !row.rules.is_forwarded() => {
            let bucket = row.clone();
            Box::pin(owned::handle(ctx, call, bucket)).await
        }
        Way::Read => read(ctx, &mut call, None).await,
        Way::Write => Box::pin(write(ctx, call)).await,
        Way::Refused(_)
            if call.operation == S3Operation::PutBucketNotificationConfiguration
                && !row.rules.is_forwarded() =>
        {
            s3::serve_own(ctx, call).await
        }
        Way::Refused(why) => {
            access::bucket(ctx, &mut call).await?;
            Err(why.error())
        }
    }
}

/// `row` is the object's row, if the cluster owns the bucket.
async fn read(ctx: &Context, call: &mut Call, row: Option<&Version>) -> Result<Reply, Error> {
    let bucket = permissions::to_read(ctx, call).await?;
    let source_bucket = ctx.source_buckets.of(ctx, &bucket).await?;
    let mut answer = match pinned::read(ctx, call, &bucket, &source_bucket, row).await {
        Ok(answer) => answer,
        Err(error) => {
            return Err(Box::pin(access::hide_absence(
                ctx,
                &bucket,
                access::Wanted::of(call),
                error,
            ))
            .await);
        }
    };
    if call.operation == S3Operation::GetObjectAcl {
        return get_acl::show(ctx, bucket.owner, &Acl::private(bucket.owner)).await;
    }
    if call.operation == S3Operation::GetObject
        && let Some(read) = answer::access(&answer)
    {
        ctx.log_access(&bucket.name, call.object_key()?, cached::at_source(read, &answer));
    }

    if call.operation == S3Operation::ListMultipartUploads {
        answer = Box::pin(upload_listing::confirm(call, &source_bucket, answer)).await?;
    }

    let mut reply = answer::reply(call, &source_bucket, answer);
    if let Some(row) = row.filter(|row| row.id.is_imported()) {
        versions::describe(call, &bucket, row, reply.headers_mut());
    }
    if call.identity.is_local && Box::pin(may_have_locks(call, &source_bucket, &reply)).await {
        reply.extensions_mut().insert(object_lock::LocksUnconfirmed);
    }
    if object_lock::may_need_hiding(call, &bucket, &reply) {
        let existing = access::Existing::Unread;
        Box::pin(object_lock::hide_unpermitted(ctx, call, &bucket, existing, &mut reply)).await?;
    }
    Ok(reply)
}

/// Whether the source bucket may have Object Lock. It is asked only for the HEAD of a version, which precedes a rename.
async fn may_have_locks(call: &Call, source_bucket: &SourceConnection, reply: &Reply) -> bool {
    if call.operation != S3Operation::HeadObject
        || !reply.headers().contains_key("x-amz-version-id")
    {
        return false;
    }

    let request = SourceRequest { query: vec![("object-lock", "")], ..SourceRequest::default() };
    let no_lock = [StatusCode::NOT_FOUND, StatusCode::NOT_IMPLEMENTED];
    !source_bucket.send(request).await.is_err_and(|error| no_lock.contains(&error.status()))
}

async fn write(ctx: &Arc<Context>, mut call: Call) -> Result<Reply, Error> {
    let bucket = permissions::to_write(ctx, &mut call).await?;
    if call.operation == S3Operation::PutObject {
        extraction::check(ctx, &call, &bucket).await?;
    }
    let source_bucket = ctx.source_buckets.of(ctx, &bucket).await?;

    let mut permit = Permit::default();
    if needs_permit_now(&source_bucket, &call)? {
        let written = [call.object_key()?.clone()];
        let mode = conditions::permit_mode(&source_bucket, &call);
        let Some(granted) = Permit::acquire(ctx, &call, &bucket, &written, mode).await? else {
            return after_cutover(ctx, call).await;
        };
        permit = granted;
    }

    if let Err(error) = permit.protect(conditions::check_write(&source_bucket, &call)).await {
        permit.release();
        let wanted = access::Wanted::of(&call);
        return Err(Box::pin(access::hide_absence(ctx, &bucket, wanted, error)).await);
    }

    let answer = match call.operation {
        S3Operation::DeleteObjects => {
            return deletions::handle(ctx, call, &bucket, &source_bucket).await;
        }
        S3Operation::PutObject | S3Operation::UploadPart => {
            upload::send(ctx, &mut call, &bucket, &source_bucket, &mut permit).await
        }
        S3Operation::DeleteObject
        | S3Operation::DeleteObjectTagging
        | S3Operation::AbortMultipartUpload => {
            permit.protect(source_bucket.send(request::of(&call, Method::DELETE))).await
        }
        S3Operation::CreateMultipartUpload => {
            source_bucket.send(request::of(&call, Method::POST)).await
        }
        _ => match documents::request(ctx, &mut call, &source_bucket).await {
            Ok(request) => permit.protect(source_bucket.send(request)).await,
            Err(error) => {
                permit.release();
                return Err(error);
            }
        },
    };
    let answer = match forwarded::confirm(ctx, &call, bucket.id, permit, answer).await {
        Ok(answer) => answer,
        Err(error) => {
            let wanted = access::Wanted::of(&call);
            return Err(Box::pin(access::hide_absence(ctx, &bucket, wanted, error)).await);
        }
    };
    if call.operation == S3Operation::DeleteObject {
        ctx.log_access(&bucket.name, call.object_key()?, AccessKind::Delete);
    }
    Ok(answer::reply(&call, &source_bucket, answer))
}

/// Whether a write needs its permit before its body is read. `deletions` must read the keys first.
fn needs_permit_now(source_bucket: &SourceConnection, call: &Call) -> Result<bool, Error> {
    Ok(match call.operation {
        // MinIO locks the key during a conditional PUT, which must then not wait for a permit.
        S3Operation::PutObject => {
            !upload::is_long(call)? || conditions::may_ignore(source_bucket, call)
        }
        S3Operation::DeleteObject
        | S3Operation::CreateMultipartUpload
        | S3Operation::CompleteMultipartUpload
        | S3Operation::PutObjectTagging
        | S3Operation::DeleteObjectTagging
        | S3Operation::PutObjectRetention
        | S3Operation::PutObjectLegalHold => true,
        _ => false,
    })
}

/// Dispatches a write again if the cutover happened before anything was sent or read.
async fn after_cutover(ctx: &Arc<Context>, call: Call) -> Result<Reply, Error> {
    s3::dispatch(ctx, Call { row: None, ..call }).await
}

/// The tags of an object, for a policy with conditions on tags. A missing object has none.
pub async fn tags(
    ctx: &Context,
    bucket: &Bucket,
    key: &ObjectKey,
    version: Option<&str>,
) -> Result<Vec<(String, String)>, Error> {
    let mut row = None;
    if !bucket.rules.is_forwarded() {
        row = versions::selected(ctx, bucket, key, version).await?.and_then(VersionEntry::object);
        if row.as_ref().is_none_or(pending_write_back::needs_write_back) {
            return Ok(row.map(|row| row.attributes.tags).unwrap_or_default());
        }
    }
    let version = row.as_ref().and_then(Version::source_id).or(version);

    // A key with `..` may resolve to a path outside the bucket, and has not been checked yet.
    permissions::other_readings(key.as_str())?;
    let source_bucket = ctx.source_buckets.of(ctx, bucket).await?;
    Ok(source_tags(&source_bucket, key, version).await?.0)
}

/// The tags at the source bucket, with the headers of its response.
async fn source_tags(
    source_bucket: &SourceConnection,
    key: &ObjectKey,
    version: Option<&str>,
) -> Result<(Vec<(String, String)>, HeaderMap), Error> {
    let version = version.map(|id| ("versionId", id));
    let query = [("tagging", "")].into_iter().chain(version).collect();
    let request = SourceRequest { key: key.as_str(), query, ..SourceRequest::default() };
    match source_bucket.send(request).await {
        Ok(answer) => {
            let (head, body) = answer.into_parts();
            let document = source_bucket::whole(body).await.map_err(errors::error)?;
            Ok((source_bucket::documents::tags(&document).map_err(errors::error)?, head.headers))
        }
        Err(error)
            if error.status() == StatusCode::NOT_FOUND || error.is(Code::MethodNotAllowed) =>
        {
            Ok((Vec::new(), HeaderMap::new()))
        }
        Err(error) => Err(error),
    }
}

/// Refuses a request that this cluster has sent to a source bucket itself.
pub fn refuse_loop(ctx: &Context, headers: &HeaderMap) -> Result<(), Error> {
    let mut passed = headers.get_all(VIA).iter().filter_map(|value| value.to_str().ok());
    if !passed.any(|clusters| clusters.contains(&ctx.catalog.cluster().cluster.to_string())) {
        return Ok(());
    }
    let message = "The address leads back to this cluster, or to a copy of it.".to_owned();
    Err(Error::foreign(LOOP, StatusCode::BAD_REQUEST, Some(message)))
}
