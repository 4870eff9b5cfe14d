//! Reads the object and the tags that a copy from or to an adopted bucket streams through this node. The reads are
//! made as requests of the copy's sender.

use std::sync::Arc;

use http::header::{DATE, LAST_MODIFIED};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use s3s::{Body, dto};
use vaultaire_proto::object::access::source_digest;
use vaultaire_storage::source_bucket::VIA;

use super::SourceChecksum;
use crate::access::{self, facts, rules};
use crate::accesses::AccessKind;
use crate::adopted::pinned::{ObjectStamp, TIMESTAMP_RESOLUTION, version_id};
use crate::adopted::{self, answer};
use crate::body::xml;
use crate::call::{Call, Context};
use crate::copy_source::SourceName;
use crate::error::Error;
use crate::error::code::Code;
use crate::operation::S3Operation;
use crate::query::Query;
use crate::reply::Reply;
use crate::{copy, http_date, limits, source_errors};

/// The prefix of the headers that apply to the copy's source.
const OF_SOURCE: &str = "x-amz-copy-source-";

/// Data and tags take separate requests. Both are discarded unless they belong to the same object.
pub(super) async fn read_with_tags(
    ctx: &Arc<Context>,
    call: &Call,
    named: &SourceName,
    checksum: SourceChecksum,
) -> Result<(Reply, Vec<(String, String)>), Error> {
    for _ in 0..limits::RESOLVE_ATTEMPTS_MAX {
        let row = row_digest(ctx, named).await?;
        let response = read(ctx, call, named, checksum).await?;
        let seen = response.headers().clone();
        if seen.get("x-amz-tagging-count").is_none_or(|count| count == "0") {
            return Ok((response, Vec::new()));
        }

        if row.is_none() && stamp_can_recur(ctx, &seen) {
            tokio::time::sleep(TIMESTAMP_RESOLUTION).await;
        }
        let (tags, tagged) = tags(ctx, call, named).await?;

        let is_same = if let Some((read, tagged)) = version_id(&seen).zip(version_id(&tagged)) {
            read == tagged
        } else if row.is_some() {
            row == row_digest(ctx, named).await?
        } else {
            let head =
                adopted::dispatch(ctx, request_for(call, named, S3Operation::HeadObject)).await?;
            ObjectStamp::of(head.headers()) == ObjectStamp::of(&seen)
        };
        if is_same {
            return Ok((response, tags));
        }
    }
    Err(Error::slow_down("The source object keeps changing; send the request again."))
}

/// Identifies the current object, if the cluster's rows decide which one that is.
async fn row_digest(ctx: &Context, named: &SourceName) -> Result<Option<u64>, Error> {
    let bucket = access::read(ctx, &named.bucket).await?;
    let Some(bucket) = bucket.filter(|row| !row.rules.is_forwarded() && named.version.is_none())
    else {
        return Ok(None);
    };
    Ok(rules::existing(ctx, bucket.id, &named.key, None).await?.as_ref().map(source_digest))
}

/// Whether a later object can still get the same ETag and `Last-Modified`.
fn stamp_can_recur(ctx: &Context, object: &HeaderMap) -> bool {
    let time = |name| http_date::parse_any(object.get(name)?.to_str().ok()?);
    let now = time(DATE).unwrap_or_else(|| ctx.clock.wall());

    let is_recent =
        |modified| u128::from(now.since_ms(modified)) <= TIMESTAMP_RESOLUTION.as_millis();
    version_id(object).is_none() && time(LAST_MODIFIED).is_none_or(is_recent)
}

/// A request of the same sender about the source.
pub(super) fn about(call: &Call, named: &SourceName, operation: S3Operation, query: Query) -> Call {
    let mut headers =
        source_errors::kept_headers(&call.headers, |name| name == "x-amz-date" || name == VIA);
    facts::copy_headers(&call.headers, &mut headers, &facts::OF_SENDER);
    if let Some(owner) = call.headers.get("x-amz-source-expected-bucket-owner") {
        headers.insert("x-amz-expected-bucket-owner", owner.clone());
    }
    Call {
        id: call.id.clone(),
        operation,
        bucket: Some(named.bucket.clone()),
        key: Some(named.key.clone()),
        query,
        headers,
        body: Body::empty(),
        trailers: None,
        identity: call.identity.clone(),
        row: None,
        address: call.address,
        inherits_tags: operation == S3Operation::GetObjectTagging,
        copy_headers: None,
        object_facts: None,
        copied_source: None,
        authorized_generation: None,
        ignored_keys: None,
    }
}

/// A GET or HEAD with the conditions, the range and the key that the copy has for its source.
fn request_for(call: &Call, named: &SourceName, operation: S3Operation) -> Call {
    let query = named.version.iter().map(|id| ("versionId", id.as_str())).collect();
    let mut get = about(call, named, operation, query);

    for (name, value) in &call.headers {
        let name = match name.as_str().strip_prefix(OF_SOURCE) {
            Some(rest) if rest.starts_with("server-side-") => format!("x-amz-{rest}"),
            Some("range") if call.operation != S3Operation::UploadPartCopy => continue,
            Some(rest) => rest.to_owned(),
            None => continue,
        };
        get.headers.extend(HeaderName::try_from(name).map(|name| (name, value.clone())));
    }
    get
}

pub(super) async fn read(
    ctx: &Arc<Context>,
    call: &Call,
    named: &SourceName,
    source_checksum: SourceChecksum,
) -> Result<Reply, Error> {
    let mut get = request_for(call, named, S3Operation::GetObject);
    if source_checksum == SourceChecksum::Keep {
        get.headers.insert("x-amz-checksum-mode", HeaderValue::from_static("ENABLED"));
    }
    let reply = match adopted::dispatch(ctx, get).await {
        Ok(reply) if reply.status() != StatusCode::NOT_MODIFIED => reply,
        Err(error) if error.status() != StatusCode::NOT_MODIFIED => return Err(error),
        Ok(_) | Err(_) => return Err(Error::new(Code::PreconditionFailed)),
    };
    // A GET ignores a range that it cannot read, and cuts one that is too long.
    let Some(AccessKind::Get { size_bytes, sent_bytes }) = answer::access(&reply) else {
        return Err(source_errors::unavailable());
    };
    let wanted = match call.operation == S3Operation::UploadPartCopy {
        true => copy::part_range(call, size_bytes)?,
        false => copy::check_size(size_bytes).map(|()| 0..size_bytes)?,
    };
    if wanted.end - wanted.start == sent_bytes {
        Ok(reply)
    } else {
        Err(source_errors::unavailable())
    }
}

/// The tags of the source, and the headers of their response.
async fn tags(
    ctx: &Arc<Context>,
    call: &Call,
    named: &SourceName,
) -> Result<(Vec<(String, String)>, HeaderMap), Error> {
    let version = named.version.as_deref().map(|id| ("versionId", id));
    let query = [("tagging", "")].into_iter().chain(version).collect();
    let reply =
        adopted::dispatch(ctx, about(call, named, S3Operation::GetObjectTagging, query)).await?;
    let (response, mut body) = reply.into_parts();
    let document = body.store_all_limited(limits::XML_BODY_BYTES_MAX as usize).await;
    let tagging: dto::Tagging = xml::parse(&document.map_err(|_| source_errors::unavailable())?)?;

    let pair = |tag: dto::Tag| (tag.key.unwrap_or_default(), tag.value.unwrap_or_default());
    Ok((tagging.tag_set.into_iter().map(pair).collect(), response.headers))
}
