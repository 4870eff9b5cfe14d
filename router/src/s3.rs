//! Dispatches each S3 operation to its file in `ops`.
//!
//! It is a custom route of s3s, behind its signature checks, and not an implementation of its trait
//! `S3`. That trait's parsing refuses what S3 ignores (a malformed Range or date), hides the XML
//! whose checksum must be verified, cannot read aws-chunked XML, and lets sub-resources fall
//! through to other operations.

use std::sync::Arc;

use async_trait::async_trait;
use futures::FutureExt;
use futures::future::{self, BoxFuture};
use http::{Extensions, HeaderMap, HeaderValue, Method, Uri};
use s3s::route::S3Route;
use s3s::{Body, S3Request, S3Response, S3Result};
use vaultaire_proto::row::Bucket;

use crate::auth::{self, AUTH_LOOKUP, Identity};
use crate::body::trailers::Trailers;
use crate::call::{Call, Context};
use crate::copy::spaces;
use crate::early_answer::{self, RequestLabels};
use crate::error::Error;
use crate::error::code::Code;
use crate::gate::{self, ParsedRequest};
use crate::operation::S3Operation;
use crate::reply::Reply;
use crate::{adopted, body_facts, condition, fast_path, ops, retries};

/// The route that s3s calls for every request.
#[derive(Debug)]
pub struct S3Handler {
    ctx: Arc<Context>,
}

impl S3Handler {
    pub fn new(ctx: Arc<Context>) -> Self {
        Self { ctx }
    }

    async fn answer(&self, request: S3Request<Body>) -> Result<Reply, Error> {
        let denied = || {
            Error::with(Code::AccessDenied, "Access Denied: sign the request with an access key.")
        };
        let S3Request {
            input,
            headers,
            mut extensions,
            credentials,
            trailing_headers,
            service,
            ..
        } = request;
        let parsed: ParsedRequest =
            extensions.remove().ok_or_else(|| Error::new(Code::NotImplemented))?;
        // SigV2 names no service.
        let expected = if parsed.operation == S3Operation::Sts { "sts" } else { "s3" };
        if credentials.is_some() && service.as_deref().unwrap_or("s3") != expected {
            let message = format!("Access Denied: sign for the service {expected}.");
            return Err(Error::with(Code::AccessDenied, message));
        }
        // s3s decodes the chunked bodies of signed requests alone.
        let is_undecoded = credentials.is_none() && gate::chunked::is_announced(&headers);
        if is_undecoded && gate::chunked::is_signed(&headers) {
            return Err(denied());
        }

        let (identity, row) = match credentials {
            // No request from the network can carry an extension.
            None => (extensions.remove::<Identity>().unwrap_or_default(), None),
            Some(credentials) => {
                let lookup = AUTH_LOOKUP.try_with(|lookup| lookup.take()).ok().flatten();
                let (identity, row) = lookup.ok_or_else(denied)?;
                if identity.access_key != credentials.access_key {
                    return Err(denied());
                }
                (identity, row)
            }
        };
        // s3s verifies the hash of a body only under SigV4.
        let body = if identity.user.is_none() || parsed.query.has("Signature") {
            fast_path::body::checked_if_declared(input, &headers)?
        } else {
            input
        };
        let (body, trailers) = if is_undecoded {
            let (payload, trailers) = gate::chunked::decode(body);
            (payload, Some(trailers))
        } else {
            (body, trailing_headers.map(Trailers::Signed))
        };

        let call = Call { body, trailers, ..admit(&self.ctx, parsed, headers, identity, row)? };
        respond(&self.ctx, call, extensions.remove()).await
    }
}

/// Dispatches a client's request. With `labels`, the response may begin before the work has ended.
pub(crate) fn respond(
    ctx: &Arc<Context>,
    call: Call,
    labels: Option<RequestLabels>,
) -> BoxFuture<'_, Result<Reply, Error>> {
    let Some(labels) = labels else { return dispatch_attempt(ctx, call) };

    let owned = Arc::clone(ctx);
    let work = async move { dispatch_attempt(&owned, call).await };
    early_answer::answer(Arc::clone(ctx), labels, work).boxed()
}

fn dispatch_attempt(ctx: &Arc<Context>, call: Call) -> BoxFuture<'_, Result<Reply, Error>> {
    if retries::is_retried_write(ctx, &call) {
        return retries::dispatch(ctx, call).boxed();
    }
    dispatch(ctx, call)
}

/// Builds the `Call`, still without a body, for an authenticated request.
pub(crate) fn admit(
    ctx: &Context,
    parsed: ParsedRequest,
    mut headers: HeaderMap,
    identity: Identity,
    row: Option<Bucket>,
) -> Result<Call, Error> {
    identity.admit(ctx, headers.get(auth::TOKEN).map(HeaderValue::as_bytes))?;
    adopted::refuse_loop(ctx, &headers)?;
    let ParsedRequest { id, operation, bucket, key, query, absent, address, .. } = parsed;
    for name in absent {
        headers.remove(name);
    }
    condition::remove_future_dates(&mut headers, &*ctx.clock);
    let (body, trailers) = (Body::empty(), None);
    Ok(Call {
        id,
        operation,
        bucket,
        key,
        query,
        headers,
        body,
        trailers,
        identity,
        row,
        address,
        inherits_tags: false,
        copy_headers: None,
        object_facts: None,
        copied_source: None,
        authorized_generation: None,
        ignored_keys: None,
    })
}

pub(crate) fn dispatch(ctx: &Arc<Context>, mut call: Call) -> BoxFuture<'_, Result<Reply, Error>> {
    if let Some(with_spaces) = spaces::other_reading(&call) {
        return spaces::copy_either(ctx, call, with_spaces).boxed();
    }

    if !body_facts::applies_to(call.operation) {
        return route(ctx, call);
    }

    let work = async move {
        body_facts::load(ctx, &mut call).await?;
        route(ctx, call).await
    };
    work.boxed()
}

pub(crate) fn route(ctx: &Arc<Context>, call: Call) -> BoxFuture<'_, Result<Reply, Error>> {
    match adopted::may_concern(&call) {
        true => adopted::handle(ctx, call).boxed(),
        false => serve_own(ctx, call),
    }
}

/// Answers from the cluster's own rows and backends.
///
/// Each operation has a future of its own size. One for all would be as large as the largest, and every
/// small GET would allocate and copy that much.
pub(crate) fn serve_own(ctx: &Arc<Context>, call: Call) -> BoxFuture<'_, Result<Reply, Error>> {
    match call.operation {
        S3Operation::ListBuckets => ops::list_buckets::handle(ctx, call).boxed(),
        S3Operation::CreateBucket => ops::create_bucket::handle(ctx, call).boxed(),
        S3Operation::DeleteBucket => ops::delete_bucket::handle(ctx, call).boxed(),
        S3Operation::HeadBucket => ops::head_bucket::handle(ctx, call).boxed(),
        S3Operation::GetBucketLocation => ops::get_bucket_location::handle(ctx, call).boxed(),
        S3Operation::GetBucketVersioning => ops::get_bucket_versioning::handle(ctx, call).boxed(),
        S3Operation::PutBucketVersioning => ops::put_bucket_versioning::handle(ctx, call).boxed(),
        S3Operation::GetBucketAcl | S3Operation::GetObjectAcl => {
            ops::get_acl::handle(ctx, call).boxed()
        }
        S3Operation::PutBucketAcl | S3Operation::PutObjectAcl => {
            ops::put_acl::handle(ctx, call).boxed()
        }
        S3Operation::GetBucketLifecycleConfiguration
        | S3Operation::PutBucketLifecycleConfiguration
        | S3Operation::DeleteBucketLifecycle => ops::bucket_lifecycle::handle(ctx, call).boxed(),
        S3Operation::GetBucketLogging
        | S3Operation::GetBucketRequestPayment
        | S3Operation::GetBucketAccelerateConfiguration => {
            ops::absent_configuration::handle(ctx, call).boxed()
        }
        S3Operation::GetBucketInventoryConfiguration
        | S3Operation::ListBucketInventoryConfigurations
        | S3Operation::PutBucketInventoryConfiguration
        | S3Operation::DeleteBucketInventoryConfiguration => {
            ops::bucket_inventory::handle(ctx, call).boxed()
        }
        S3Operation::GetBucketWebsite
        | S3Operation::PutBucketWebsite
        | S3Operation::DeleteBucketWebsite => ops::bucket_website::handle(ctx, call).boxed(),
        S3Operation::Sts => ops::sts::handle(ctx, call).boxed(),
        S3Operation::GetBucketReplication
        | S3Operation::PutBucketReplication
        | S3Operation::DeleteBucketReplication => {
            ops::bucket_replication::handle(ctx, call).boxed()
        }
        S3Operation::Replicate => ops::replicate::handle(ctx, call).boxed(),
        S3Operation::GetBucketPolicy
        | S3Operation::GetBucketPolicyStatus
        | S3Operation::PutBucketPolicy
        | S3Operation::DeleteBucketPolicy => ops::bucket_policy::handle(ctx, call).boxed(),
        S3Operation::GetPublicAccessBlock
        | S3Operation::PutPublicAccessBlock
        | S3Operation::DeletePublicAccessBlock => {
            ops::public_access_block::handle(ctx, call).boxed()
        }
        S3Operation::GetBucketCors | S3Operation::PutBucketCors | S3Operation::DeleteBucketCors => {
            ops::bucket_cors::handle(ctx, call).boxed()
        }
        S3Operation::GetBucketEncryption
        | S3Operation::PutBucketEncryption
        | S3Operation::DeleteBucketEncryption => ops::bucket_encryption::handle(ctx, call).boxed(),
        S3Operation::GetBucketTagging
        | S3Operation::PutBucketTagging
        | S3Operation::DeleteBucketTagging => ops::bucket_tagging::handle(ctx, call).boxed(),
        S3Operation::PutBucketRequestPayment
        | S3Operation::PutBucketAccelerateConfiguration
        | S3Operation::PutBucketLogging => ops::fixed_configuration::handle(ctx, call).boxed(),
        S3Operation::GetBucketNotificationConfiguration
        | S3Operation::PutBucketNotificationConfiguration => {
            ops::bucket_notification::handle(ctx, call).boxed()
        }
        S3Operation::GetBucketOwnershipControls
        | S3Operation::PutBucketOwnershipControls
        | S3Operation::DeleteBucketOwnershipControls => {
            ops::ownership_controls::handle(ctx, call).boxed()
        }
        S3Operation::GetObjectLockConfiguration | S3Operation::PutObjectLockConfiguration => {
            ops::object_lock_configuration::handle(ctx, call).boxed()
        }
        S3Operation::GetObjectLegalHold
        | S3Operation::GetObjectRetention
        | S3Operation::PutObjectLegalHold
        | S3Operation::PutObjectRetention => ops::object_lock::handle(ctx, call).boxed(),
        S3Operation::ListObjects => ops::list_objects::handle(ctx, call).boxed(),
        S3Operation::ListObjectsV2 => ops::list_objects_v2::handle(ctx, call).boxed(),
        S3Operation::ListObjectVersions => ops::list_object_versions::handle(ctx, call).boxed(),
        S3Operation::ListMultipartUploads => ops::list_multipart_uploads::handle(ctx, call).boxed(),
        S3Operation::DeleteObjects => ops::delete_objects::handle(ctx, call).boxed(),
        S3Operation::GetObject | S3Operation::HeadObject => {
            ops::get_object::handle(ctx, call).boxed()
        }
        S3Operation::PutObject => ops::put_object::handle(ctx, call).boxed(),
        // Handled by `service`, since s3s would buffer the form.
        S3Operation::PostObject => future::err(Error::new(Code::NotImplemented)).boxed(),
        S3Operation::CopyObject => ops::copy_object::handle(ctx, call).boxed(),
        S3Operation::DeleteObject => ops::delete_object::handle(ctx, call).boxed(),
        S3Operation::GetObjectAttributes => ops::get_object_attributes::handle(ctx, call).boxed(),
        S3Operation::GetObjectTagging => ops::get_object_tagging::handle(ctx, call).boxed(),
        S3Operation::PutObjectTagging => ops::put_object_tagging::handle(ctx, call).boxed(),
        S3Operation::DeleteObjectTagging => ops::delete_object_tagging::handle(ctx, call).boxed(),
        S3Operation::ListObjectAnnotations => {
            ops::list_object_annotations::handle(ctx, call).boxed()
        }
        S3Operation::RestoreObject => ops::restore_object::handle(ctx, call).boxed(),
        S3Operation::CreateMultipartUpload => {
            ops::create_multipart_upload::handle(ctx, call).boxed()
        }
        S3Operation::UploadPart => ops::upload_part::handle(ctx, call).boxed(),
        S3Operation::UploadPartCopy => ops::upload_part_copy::handle(ctx, call).boxed(),
        S3Operation::ListParts => ops::list_parts::handle(ctx, call).boxed(),
        S3Operation::CompleteMultipartUpload => {
            ops::complete_multipart_upload::handle(ctx, call).boxed()
        }
        S3Operation::AbortMultipartUpload => ops::abort_multipart_upload::handle(ctx, call).boxed(),
    }
}

#[async_trait]
impl S3Route for S3Handler {
    /// s3s only gets requests that passed the gate, and all of them are handled here.
    fn is_match(&self, _: &Method, _: &Uri, _: &HeaderMap, _: &mut Extensions) -> bool {
        true
    }

    /// Each operation checks access itself, against the rows that it reads.
    async fn check_access(&self, _: &mut S3Request<Body>) -> S3Result<()> {
        Ok(())
    }

    async fn call(&self, request: S3Request<Body>) -> S3Result<S3Response<Body>> {
        // `service` completes the error, since it knows the resource and the request id.
        let reply = self.answer(request).await.unwrap_or_else(|error| {
            let mut reply = Reply::new(Body::empty());
            reply.extensions_mut().insert(error);
            reply
        });
        let (parts, body) = reply.into_parts();
        let mut response = S3Response::with_status(body, parts.status);
        response.headers = parts.headers;
        response.extensions = parts.extensions;
        Ok(response)
    }
}

/// s3s requires an implementation of its trait. This one answers 501 to every operation.
#[derive(Debug)]
pub struct Unrouted;

impl s3s::S3 for Unrouted {}
