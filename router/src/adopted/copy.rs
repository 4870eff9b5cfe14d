//! CopyObject and UploadPartCopy from or to an adopted bucket. The other store copies by itself if one access key
//! reaches both buckets. Otherwise the bytes pass through this node, as a GET and a PUT of the same sender, each with
//! its own permission check. An *edit* is a copy of an object onto itself.

mod source;

use std::sync::Arc;

use http::header::{CONTENT_LENGTH, ETAG, IF_MATCH};
use http::{HeaderMap, HeaderValue, Method};
use vaultaire_proto::command::migration::PermitMode;
use vaultaire_proto::level::REPLACE_METADATA_LEVEL;
use vaultaire_proto::object::access::source_digest;
use vaultaire_proto::row::Bucket;

use self::source::{about, read};
use super::permit::Permit;
use super::{answer, conditions, forwarded, permissions, request};
use crate::access::{self, Wanted, actions, new_object, rules};
use crate::call::{Call, Context};
use crate::copy_source::{self, SOURCE, SourceName};
use crate::error::Error;
use crate::error::code::Code;
use crate::markup::Markup;
use crate::operation::S3Operation;
use crate::ops::copy_object::in_place::restores_version;
use crate::ops::copy_object::{TRIES_MAX, is_failed_condition, replaces};
use crate::reply::{self, Reply};
use crate::{
    adopted, attributes, checksum, headers, http_date, ops, source_errors, source_keys,
    source_objects,
};

const SOURCE_IF_MATCH: &str = "x-amz-copy-source-if-match";

/// Whether a copy gets the checksum of its source. Another store may not support the algorithm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SourceChecksum {
    Keep,
    Omit,
}

pub async fn handle(ctx: &Arc<Context>, mut call: Call) -> Result<Reply, Error> {
    let is_adopted = |row: Option<&Bucket>| row.is_some_and(|row| row.rules.adoption.is_some());
    let mut named = copy_source::source_name(&call);
    let source = match &named {
        Ok(named) if Some(&named.bucket) == call.bucket.as_ref() => call.row.clone(),
        Ok(named) => access::read(ctx, &named.bucket).await?,
        Err(_) => None,
    };
    if let (Ok(named), Some(source)) = (&mut named, &source) {
        let actions = actions::of(S3Operation::GetObject, named.version.is_some());
        let sent = Wanted::of(&call).with(actions, &named.key);
        source_keys::check_spelling(
            ctx,
            source,
            Wanted { version: named.version.as_deref(), ..sent },
        )
        .await?;
        source_keys::normalize_source(&mut call, named, source.rules.keys)?;
    }

    let bucket = match call.row.as_ref().is_some_and(|row| row.rules.is_forwarded()) {
        true => permissions::to_write(ctx, &mut call).await?,
        false if is_adopted(source.as_ref()) || is_adopted(call.row.as_ref()) => {
            access::bucket(ctx, &mut call).await?
        }
        false => return ops::serve(ctx, call).await,
    };
    let named = named?;
    let actions = actions::of(S3Operation::GetObject, named.version.is_some());
    let wanted =
        Wanted { version: named.version.as_deref(), ..Wanted::of(&call).with(actions, &named.key) };
    let is_same_key = named.bucket == bucket.name && call.key.as_ref() == Some(&named.key);
    if let Some(source) =
        source.filter(|source| source.rules.is_forwarded() && bucket.rules.is_forwarded())
    {
        let (from, to) =
            (ctx.source_connection(&source).await?, ctx.source_connection(&bucket).await?);
        let may_overwrite = conditions::may_ignore(&to, &call);
        if may_overwrite {
            conditions::check_destination(&to, &call).await?;
        }

        // The source is the destination, and the store honors conditions on the source.
        let is_edit =
            is_same_key && named.version.is_none() && call.operation == S3Operation::CopyObject;
        let mut source_etag = call
            .headers
            .get(IF_MATCH)
            .filter(|etag| is_edit && may_overwrite && etag.as_bytes() != b"*")
            .cloned();

        // The store would copy whichever object is current by then, whatever its tags are. An edit is
        // still left to the store, because a GET and a PUT would undo a write between them.
        let is_beside = from.client.source_bucket().is_beside(to.client.source_bucket());
        let depends_on_object = is_beside
            && (access::object::affects_decision(ctx, &source, wanted).await?
                || new_object::needs_source_tags(ctx, &call, &bucket, (&source, &named)).await?);
        if is_beside && (is_edit || !depends_on_object) {
            if depends_on_object {
                access::reload(ctx, &named.bucket, wanted).await?;
                source_etag = Some(permitted_etag(ctx, &call, &named).await?);
                Box::pin(check_kept_tags(ctx, &call, &bucket, &named)).await?;
            } else {
                check_source(ctx, &source, wanted).await?;
            }

            // MinIO decides the conditions of a PUT atomically, but blocks a PUT during a GET of the same key.
            if may_overwrite && !is_same_key {
                return through_node(ctx, call, &named, SourceChecksum::Keep).await;
            }

            let is_part = call.operation == S3Operation::UploadPartCopy;
            let written = Vec::from_iter(call.key.clone().filter(|_| !is_part));

            // Otherwise a source can put the former content above a concurrent upload.
            let is_exclusive = may_overwrite || is_same_key;
            let mode = if is_exclusive { PermitMode::Exclusive } else { PermitMode::Shared };
            let Some(permit) = Permit::acquire(ctx, &call, &bucket, &written, mode).await? else {
                return super::after_cutover(ctx, call).await;
            };

            // Only a check under the permit stays true until the copy.
            if may_overwrite && let Err(error) = conditions::check_destination(&to, &call).await {
                permit.release();
                return Err(error);
            }

            let version =
                named.version.iter().map(|id| format!("?versionId={}", attributes::url_encode(id)));
            let place: String =
                [from.client.place_of(named.key.as_str())].into_iter().chain(version).collect();
            let mut request = request::of(&call, Method::PUT);
            request
                .headers
                .insert(SOURCE, place.try_into().map_err(|_| Error::new(Code::InvalidArgument))?);

            // The permission check has already evaluated the client's own condition on the source.
            if let Some(etag) = source_etag
                && (depends_on_object || !request.headers.contains_key(SOURCE_IF_MATCH))
            {
                request.headers.insert(SOURCE_IF_MATCH, etag);
            }

            let outcome = permit.protect(to.send(request)).await;
            return match forwarded::confirm(ctx, &call, bucket.id, permit, outcome).await {
                Ok(answer) => Ok(answer::reply(&call, &to, answer)),
                Err(error) => Err(access::hide_absence(ctx, &source, wanted, error).await),
            };
        }
    }

    // The GET that reads the source does not show how the copy was signed.
    access::reload(ctx, &named.bucket, wanted).await?;

    let replaces_source = call.operation == S3Operation::CopyObject
        && is_same_key
        && !restores_version(ctx, &bucket, &named).await?;
    if replaces_source
        && !bucket.rules.is_forwarded()
        && ctx.catalog.supports(REPLACE_METADATA_LEVEL)
    {
        return Box::pin(onto_itself(ctx, &call, &bucket, &named)).await;
    }

    let checksum =
        if bucket.rules.is_forwarded() { SourceChecksum::Omit } else { SourceChecksum::Keep };
    through_node(ctx, call, &named, checksum).await
}

/// Starts again after a concurrent change of the object, which the copy would otherwise undo.
async fn onto_itself(
    ctx: &Arc<Context>,
    call: &Call,
    bucket: &Bucket,
    named: &SourceName,
) -> Result<Reply, Error> {
    let current = async || {
        let version = rules::existing(ctx, bucket.id, &named.key, None).await?;
        Ok::<_, Error>(version.as_ref().map(source_digest))
    };

    for _ in 0..TRIES_MAX {
        let Some(digest) = current().await? else {
            // The read fails for an absent object, and indexes one that a listing has missed.
            read(ctx, call, named, SourceChecksum::Omit).await?;
            continue;
        };

        let attempt = Call {
            headers: call.headers.clone(),
            copied_source: Some(digest),
            ..about(call, named, call.operation, call.query.clone())
        };
        match through_node(ctx, attempt, named, SourceChecksum::Keep).await {
            Err(error) if is_failed_condition(&error) && current().await? != Some(digest) => {}
            outcome => return outcome,
        }
    }
    Err(Error::new(Code::SlowDown))
}

/// The ETag of an edited object, if the sender may read the object and it meets the conditions of the request.
async fn permitted_etag(
    ctx: &Arc<Context>,
    call: &Call,
    named: &SourceName,
) -> Result<HeaderValue, Error> {
    let response = read(ctx, call, named, SourceChecksum::Omit).await?;
    conditions::Expected::of(call).check(response.headers())?;

    response.headers().get(ETAG).cloned().ok_or_else(source_errors::unavailable)
}

/// Authorizes the tags that an object keeps when the store edits it.
async fn check_kept_tags(
    ctx: &Context,
    call: &Call,
    bucket: &Bucket,
    named: &SourceName,
) -> Result<(), Error> {
    if !new_object::needs_source_tags(ctx, call, bucket, (bucket, named)).await? {
        return Ok(());
    }

    let tags = source_objects::tags(ctx, bucket, &named.key, None).await?;
    let headers = call.headers.clone();
    let mut edit = Call { headers, ..about(call, named, call.operation, call.query.clone()) };
    new_object::check_copy(ctx, &mut edit, bucket, (bucket, named), &tags).await
}

/// Authorizes the tags that this node has read, before it writes them.
async fn check_inherited_tags(
    ctx: &Context,
    call: &mut Call,
    named: &SourceName,
    tags: &[(String, String)],
) -> Result<(), Error> {
    let missing = || Error::new(Code::NoSuchBucket);
    let source = access::read(ctx, &named.bucket).await?.ok_or_else(missing)?;
    let bucket = access::read(ctx, call.bucket_name()?).await?.ok_or_else(missing)?;
    new_object::check_copy(ctx, call, &bucket, (&source, named), tags).await
}

async fn check_source(ctx: &Context, source: &Bucket, wanted: Wanted<'_>) -> Result<(), Error> {
    permissions::check_version(wanted.version)?;
    access::check(ctx, source, wanted).await?;
    source_keys::check_other_readings(ctx, source, wanted).await?;
    access::check_source_owner(wanted.call, source)
}

async fn through_node(
    ctx: &Arc<Context>,
    mut call: Call,
    named: &SourceName,
    source_checksum: SourceChecksum,
) -> Result<Reply, Error> {
    let is_part = call.operation == S3Operation::UploadPartCopy;
    let inherits_tags = !is_part && !replaces(&call, "x-amz-tagging-directive")?;
    let (response, tags) = if inherits_tags {
        Box::pin(source::read_with_tags(ctx, &call, named, source_checksum)).await?
    } else {
        (read(ctx, &call, named, source_checksum).await?, Vec::new())
    };
    if !tags.is_empty() {
        Box::pin(check_inherited_tags(ctx, &mut call, named, &tags)).await?;
    }

    let (source, body) = response.into_parts();
    let mut headers = source_errors::kept_headers(&call.headers, |name| {
        !name.starts_with(SOURCE) && name != "content-md5"
    });
    if !is_part && !replaces(&call, "x-amz-metadata-directive")? {
        let describes = |name: &str| {
            attributes::CONTENT_HEADERS.contains(&name) || name.starts_with("x-amz-meta-")
        };
        headers = source_errors::kept_headers(&headers, |name| !describes(name));
        headers
            .extend(source_errors::kept_headers(&attributes::as_utf8(&source.headers), describes));
    }
    if inherits_tags {
        headers.remove("x-amz-tagging");
    }
    if !tags.is_empty() {
        headers.insert("x-amz-tagging", tagging_header(&tags)?);
    }
    for name in
        ["x-amz-metadata-directive", "x-amz-tagging-directive", "x-amz-decoded-content-length"]
    {
        headers.remove(name);
    }
    if source_checksum == SourceChecksum::Keep && !is_part {
        inherit_checksum(&source.headers, &mut headers)?;
    }
    let size = source.headers.get(CONTENT_LENGTH).ok_or_else(source_errors::unavailable)?;
    headers.insert(CONTENT_LENGTH, size.clone());
    let operation = if is_part { S3Operation::UploadPart } else { S3Operation::PutObject };
    let copy_headers = Some(Box::new(call.headers.clone()));
    let written = adopted::dispatch(
        ctx,
        Call { operation, headers, body, trailers: None, inherits_tags, copy_headers, ..call },
    )
    .await?;
    let mut reply = describe(
        ctx,
        if is_part { "CopyPartResult" } else { "CopyObjectResult" },
        written.headers(),
    );
    if let Some(version) = source.headers.get(headers::VERSION_ID) {
        reply.headers_mut().insert("x-amz-copy-source-version-id", version.clone());
    }
    Ok(reply)
}

fn tagging_header(tags: &[(String, String)]) -> Result<HeaderValue, Error> {
    let encoded = tags.iter().map(|(name, value)| {
        format!("{}={}", attributes::url_encode(name), attributes::url_encode(value))
    });
    Vec::from_iter(encoded).join("&").try_into().map_err(|_| source_errors::unavailable())
}

/// A composite checksum does not describe a single PUT.
fn inherit_checksum(source: &HeaderMap, put: &mut HeaderMap) -> Result<(), Error> {
    let has_parts = source.get(ETAG).is_some_and(|etag| etag.as_bytes().contains(&b'-'));
    if has_parts && source.get("x-amz-checksum-type").is_none_or(|kind| kind != "FULL_OBJECT") {
        return Ok(());
    }

    let requested = checksum::wanted(put)?;
    let inherited = checksum::ALL
        .into_iter()
        .filter(|algorithm| requested.is_none_or(|requested| requested == *algorithm))
        .map(checksum::header)
        .find_map(|name| Some((name, source.get(name)?)));

    if let Some((name, value)) = inherited.filter(|(_, value)| !value.as_bytes().contains(&b'-')) {
        put.insert(name, value.clone());
    }
    Ok(())
}

/// Builds the response to a copy from the headers of the response to its PUT.
fn describe(ctx: &Context, root: &str, written: &HeaderMap) -> Reply {
    let text = |name: &str| written.get(name).and_then(|value| value.to_str().ok());
    let mut xml = Markup::new();
    xml.open_root(root).element("ETag", text(ETAG.as_str()).unwrap_or_default());
    xml.element("LastModified", &http_date::iso8601(ctx.clock.now()));
    for algorithm in checksum::ALL {
        if let Some(value) = text(checksum::header(algorithm)) {
            xml.element(&format!("Checksum{}", checksum::name(algorithm)), value);
        }
    }
    xml.close(root);
    let mut reply = reply::raw_xml(xml.finish());
    let is_shown = |name: &str| name.starts_with("x-amz-") && !name.starts_with("x-amz-checksum-");
    reply.headers_mut().extend(source_errors::kept_headers(written, is_shown));
    reply
}
