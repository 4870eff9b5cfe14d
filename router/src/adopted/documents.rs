//! Builds the requests with an XML body that are forwarded to an adopted bucket's source bucket. If a permission
//! depends on the body, it is serialized again from the checked values, since the store's parser may interpret
//! the client's XML differently.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use http::header::CONTENT_LENGTH;
use http::{HeaderMap, HeaderValue, Method};
use s3s::dto;
use vaultaire_proto::object::ChecksumAlgorithm;
use vaultaire_proto::object::guards::Retention;
use vaultaire_storage::source_bucket::{Payload, SourceRequest};

use super::{object_size, request};
use crate::body::xml;
use crate::call::{Call, Context};
use crate::error::Error;
use crate::markup::Markup;
use crate::operation::S3Operation;
use crate::ops::{object_lock as lock_ops, restore_object};
use crate::source_connections::SourceConnection;
use crate::tags::{self, Tagged, Tagging};
use crate::{body_facts, checksum, http_date, object_lock, reply, source_errors};

pub async fn request<'a>(
    ctx: &Context,
    call: &'a mut Call,
    source_bucket: &SourceConnection,
) -> Result<SourceRequest<'a>, Error> {
    if body_facts::applies_to(call.operation) {
        body_facts::remove(&mut call.headers);
    }

    let (method, document) = match call.operation {
        S3Operation::CompleteMultipartUpload => return completion(ctx, call, source_bucket).await,
        S3Operation::PutObjectRetention => (Method::PUT, retention(ctx, call).await?),
        S3Operation::PutObjectLegalHold => (Method::PUT, legal_hold(ctx, call).await?),
        S3Operation::PutObjectTagging => (Method::PUT, tagging(ctx, call).await?),
        S3Operation::RestoreObject => (
            Method::POST,
            reply::serialized(&restore_object::read_request(ctx, call).await?)?.into(),
        ),
        _ => (Method::PUT, xml::bytes(ctx, call).await?),
    };
    Ok(with_document(call, method, document))
}

async fn retention(ctx: &Context, call: &mut Call) -> Result<Bytes, Error> {
    let asked = lock_ops::read_retention(ctx, call).await?;

    let mut xml = Markup::new();
    xml.open_root("Retention");
    if let Some(Retention { mode, until }) = asked {
        xml.element("Mode", object_lock::mode_name(mode));
        xml.element("RetainUntilDate", &http_date::iso8601(until));
    }
    xml.close("Retention");
    Ok(xml.finish().into())
}

async fn legal_hold(ctx: &Context, call: &mut Call) -> Result<Bytes, Error> {
    let status = if lock_ops::read_legal_hold(ctx, call).await? { "ON" } else { "OFF" };

    let mut xml = Markup::new();
    xml.open_root("LegalHold").element("Status", status).close("LegalHold");
    Ok(xml.finish().into())
}

async fn tagging(ctx: &Context, call: &mut Call) -> Result<Bytes, Error> {
    let Tagging(tag_set) = xml::required(ctx, call).await?;
    tags::of_xml(tag_set.clone(), Tagged::Object)?;
    Ok(reply::serialized(&dto::Tagging { tag_set })?.into())
}

/// The checksum headers of CompleteMultipartUpload describe the object, and not the XML body.
async fn completion<'a>(
    ctx: &Context,
    call: &'a mut Call,
    source_bucket: &SourceConnection,
) -> Result<SourceRequest<'a>, Error> {
    let of_object = take_checksums(&mut call.headers);
    let document = xml::bytes(ctx, call).await?;
    object_size::check(source_bucket, call, &document).await?;

    let mut request = with_document(call, Method::POST, document);
    request.headers.extend(of_object);
    Ok(request)
}

/// The client's checksums of its document were verified here. MD5 is the one that all stores know.
pub fn with_document(call: &Call, method: Method, document: Bytes) -> SourceRequest<'_> {
    let mut request = request::of(call, method);
    take_checksums(&mut request.headers);
    let md5 = checksum::of_bytes(ChecksumAlgorithm::Md5, &document).map(|md5| BASE64.encode(md5));
    if let Some(md5) = md5.and_then(|md5| HeaderValue::try_from(md5).ok()) {
        request.headers.insert("content-md5", md5);
    }
    request.headers.insert(CONTENT_LENGTH, document.len().into());
    SourceRequest { payload: Payload::Document(document), ..request }
}

fn take_checksums(headers: &mut HeaderMap) -> HeaderMap {
    let taken = source_errors::kept_headers(headers, |name| {
        name.starts_with("x-amz-") && name.contains("-checksum-")
    });
    taken.keys().for_each(|name| _ = headers.remove(name));
    taken
}
