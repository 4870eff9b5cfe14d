//! Forwards DeleteObjects to an adopted bucket's source bucket. Only the keys that the sender may delete are
//! forwarded. The others are added to the response as errors.

use std::sync::Arc;

use http::Method;
use s3s::dto;
use vaultaire_proto::ObjectKey;
use vaultaire_proto::row::Bucket;
use vaultaire_storage::source_bucket;
use vaultaire_storage::source_bucket::documents::texts;

use super::conditions::{self, Expected};
use super::permit::Permit;
use super::{documents, forwarded, permissions};
use crate::access::{self, Wanted, actions};
use crate::accesses::AccessKind;
use crate::call::{Call, Context};
use crate::error::Error;
use crate::markup::Markup;
use crate::operation::S3Operation;
use crate::ops::delete_objects;
use crate::reply::{self, Reply};
use crate::source_connections::SourceConnection;
use crate::{gate, http_date, source_errors, source_keys};

const ROOT: &str = "DeleteResult";

pub async fn handle(
    ctx: &Arc<Context>,
    mut call: Call,
    bucket: &Bucket,
    source_bucket: &SourceConnection,
) -> Result<Reply, Error> {
    let dto::Delete { objects, quiet } = delete_objects::read_request(ctx, &mut call).await?;
    let mut permitted = Vec::new();
    let mut refused = Vec::new();
    for object in objects {
        match authorize(ctx, &call, bucket, &object).await {
            Ok(key) => permitted.push((key, object)),
            Err(error) => refused.push((object, error)),
        }
    }

    let written = Vec::from_iter(permitted.iter().map(|(key, _)| key.clone()));
    let mode = conditions::deletion_mode(
        source_bucket,
        permitted.iter().any(|(_, object)| has_condition(object)),
    );
    let permit = Permit::acquire(ctx, &call, bucket, &written, mode)
        .await?
        .ok_or_else(source_errors::changing)?;

    let mut allowed = Vec::new();
    let mut keys = Vec::new();
    for (key, object) in permitted {
        match check_conditions(source_bucket, &key, &object).await {
            Ok(()) => {
                keys.push(key);
                allowed.push(object);
            }
            Err(error) => refused.push((object, error)),
        }
    }

    let mut xml = Markup::new();
    xml.open_root(ROOT);
    if !allowed.is_empty() {
        let document = reply::serialized(&dto::Delete { objects: allowed, quiet })?;
        let answer = permit
            .protect(source_bucket.send(documents::with_document(
                &call,
                Method::POST,
                document.into(),
            )))
            .await?;
        let outcome =
            source_bucket::whole(answer.into_body()).await.map_err(source_errors::error)?;
        xml.verbatim(
            lines(&String::from_utf8_lossy(&outcome)).ok_or_else(source_errors::unavailable)?,
        );
        let failed = texts(&outcome, &["Error", "Key"]).map_err(source_errors::error)?;
        // A request can name several versions of a key, of which only some fail.
        for name in &failed {
            if let Some(place) = keys.iter().position(|key| key.as_str() == name.as_str()) {
                keys.remove(place);
            }
        }
        keys.iter().for_each(|key| ctx.log_access(&bucket.name, key, AccessKind::Delete));

        keys.sort();
        keys.dedup();
        forwarded::note(ctx, bucket.id, &keys, None, None).await?;
    }
    permit.release();

    for (object, error) in refused {
        xml.open("Error").element("Key", &object.key);
        if let Some(version) = &object.version_id {
            xml.element("VersionId", version);
        }
        xml.element("Code", error.code()).element("Message", error.message()).close("Error");
    }
    xml.close(ROOT);
    Ok(reply::raw_xml(xml.finish()))
}

async fn authorize(
    ctx: &Context,
    call: &Call,
    bucket: &Bucket,
    object: &dto::ObjectIdentifier,
) -> Result<ObjectKey, Error> {
    let (key, version) = (gate::object_key(&object.key)?, object.version_id.as_deref());
    permissions::check_version(version)?;
    source_keys::check_not_ownership_marker(&bucket.rules.keys.normalize(&key))?;
    let actions = actions::of(S3Operation::DeleteObject, version.is_some());
    let if_match = object.e_tag.as_ref().map(|etag| etag.value());
    let wanted = Wanted { version, if_match, ..Wanted::of(call).with(actions, &key) };
    access::check(ctx, bucket, wanted).await?;
    source_keys::check_other_readings(ctx, bucket, wanted).await?;
    permissions::check_bypass(ctx, bucket, wanted).await?;
    Ok(key)
}

fn has_condition(object: &dto::ObjectIdentifier) -> bool {
    object.e_tag.is_some() || object.size.is_some() || object.last_modified_time.is_some()
}

async fn check_conditions(
    source_bucket: &SourceConnection,
    key: &ObjectKey,
    object: &dto::ObjectIdentifier,
) -> Result<(), Error> {
    let etag = object.e_tag.as_ref().map(|etag| etag.value());
    let size = object.size.map(|size| size.to_string());
    let modified = object.last_modified_time.as_ref().map(|time| {
        // An impossible date matches no object.
        http_date::of_timestamp(time).map(http_date::imf).unwrap_or_default()
    });
    let expected = Expected { etag, size: size.as_deref(), modified: modified.as_deref() };
    conditions::check_deletion(source_bucket, key.as_str(), object.version_id.as_deref(), expected)
        .await
}

/// The content of the store's result document. None: it is another document, such as an error after a 200.
fn lines(document: &str) -> Option<&str> {
    let (_, inner) = document.split_once(&format!("<{ROOT}"))?.1.split_once('>')?;
    Some(inner.rsplit_once(&format!("</{ROOT}")).map_or("", |(lines, _)| lines))
}
