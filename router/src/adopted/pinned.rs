//! Reads from an adopted bucket's source bucket under a policy with conditions on object tags. Tags and content take
//! separate requests, and the key can be overwritten in between. So the object is identified before its tags are
//! read, and a response about another object is discarded.

use std::sync::Arc;
use std::time::Duration;

use http::header::{DATE, ETAG, LAST_MODIFIED};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode};
use vaultaire_proto::object::Version;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::state::pending_write_back::needs_write_back;
use vaultaire_storage::source_bucket::{AnswerBody, SourceRequest, VIA};

use super::cached;
use crate::access::{self, Existing, Wanted};
use crate::call::{Call, Context};
use crate::error::Error;
use crate::operation::S3Operation;
use crate::source_connections::SourceConnection;
use crate::{headers, http_date, limits, source_errors, source_objects};

/// The resolution of `Last-Modified`.
pub(super) const TIMESTAMP_RESOLUTION: Duration = Duration::from_secs(1);

/// Distinguishes the objects that a key has had.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ObjectStamp {
    version: Option<HeaderValue>,
    etag: Option<HeaderValue>,
    modified: Option<HeaderValue>,
}

impl ObjectStamp {
    pub(super) fn of(headers: &HeaderMap) -> Self {
        Self {
            version: version_id(headers).cloned(),
            etag: headers.get(ETAG).cloned(),
            modified: headers.get(LAST_MODIFIED).cloned(),
        }
    }
}

/// Sends an admitted read, and returns a response only about an object that the sender may read.
/// `row` is the object's row, if the cluster owns the bucket.
pub async fn read(
    ctx: &Context,
    call: &Call,
    bucket: &Bucket,
    source_bucket: &Arc<SourceConnection>,
    row: Option<&Version>,
) -> Result<Response<AnswerBody>, Error> {
    let wanted = Wanted::of(call);
    if call.operation == S3Operation::ListParts
        || !access::object::affects_decision(ctx, bucket, wanted).await?
    {
        return cached::send(ctx, call, bucket.id, source_bucket, row.and_then(Version::source_id))
            .await;
    }

    for _ in 0..limits::RESOLVE_ATTEMPTS_MAX {
        if let Some(answer) = Box::pin(attempt(ctx, call, bucket, source_bucket, row)).await? {
            return Ok(answer);
        }
    }
    Err(Error::slow_down(
        "The object changed while access to it was checked; send the request again.",
    ))
}

/// None: the object changed meanwhile.
async fn attempt(
    ctx: &Context,
    call: &Call,
    bucket: &Bucket,
    source_bucket: &Arc<SourceConnection>,
    row: Option<&Version>,
) -> Result<Option<Response<AnswerBody>>, Error> {
    let wanted = Wanted::of(call);
    let version = row.and_then(Version::source_id).or(wanted.version);
    let before = head(call, source_bucket, version).await?;
    if before.as_ref().is_some_and(stamp_can_recur) {
        tokio::time::sleep(TIMESTAMP_RESOLUTION).await;
    }

    let tags = match row.filter(|row| needs_write_back(row)) {
        Some(row) => row.attributes.tags.clone(),
        None => {
            let (tags, headers) =
                source_objects::source_tags(source_bucket, call.object_key()?, version).await?;
            let versions = version_id(&headers).zip(before.as_ref().and_then(version_id));
            if versions.is_some_and(|(tagged, seen)| tagged != seen) {
                return Ok(None);
            }
            tags
        }
    };
    access::check(ctx, bucket, Wanted { existing: Existing::SourceTags(&tags), ..wanted }).await?;

    let outcome = cached::send(ctx, call, bucket.id, source_bucket, version).await;
    let has_stamp = matches!(call.operation, S3Operation::GetObject | S3Operation::HeadObject);
    let after = match &outcome {
        Ok(_) if before.is_none() => return Ok(None),
        Ok(answer) if has_stamp && answer.status().is_success() => {
            Some(ObjectStamp::of(answer.headers()))
        }
        Ok(_) | Err(_) => head(call, source_bucket, version).await?.as_ref().map(ObjectStamp::of),
    };
    if after == before.as_ref().map(ObjectStamp::of) { outcome.map(Some) } else { Ok(None) }
}

/// None: there is no such object, or it is a delete marker.
async fn head(
    call: &Call,
    source_bucket: &SourceConnection,
    version: Option<&str>,
) -> Result<Option<HeaderMap>, Error> {
    let is_needed =
        |name: &str| name == VIA || name.starts_with("x-amz-server-side-encryption-customer-");
    let request = SourceRequest {
        method: Method::HEAD,
        key: call.object_key()?.as_str(),
        query: Vec::from_iter(version.map(|id| ("versionId", id))),
        headers: source_errors::kept_headers(&call.headers, is_needed),
        ..SourceRequest::default()
    };

    let absent = [StatusCode::NOT_FOUND, StatusCode::METHOD_NOT_ALLOWED];
    match source_bucket.send(request).await {
        Ok(answer) => Ok(Some(answer.into_parts().0.headers)),
        Err(error) if absent.contains(&error.status()) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Without version ids, an object that is replaced and written again within the same second has the
/// same stamp. Tags read in between would be those of the other object.
fn stamp_can_recur(headers: &HeaderMap) -> bool {
    let time = |name: HeaderName| http_date::parse(headers.get(name)?.to_str().ok()?);
    version_id(headers).is_none()
        && time(LAST_MODIFIED).zip(time(DATE)).is_some_and(|(modified, now)| now <= modified)
}

pub(super) fn version_id(headers: &HeaderMap) -> Option<&HeaderValue> {
    headers.get(headers::VERSION_ID).filter(|id| *id != "null")
}
