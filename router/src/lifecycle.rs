//! Sets the header `x-amz-expiration`, which says when a lifecycle rule will expire an object.

use http::HeaderMap;
use http::header::HeaderValue;
use vaultaire_proto::ObjectKey;
use vaultaire_proto::lifecycle;
use vaultaire_proto::object::{Attributes, Body, Version};
use vaultaire_proto::response::PutOutcome;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::lifecycle::LifecycleState;

use crate::access::rules;
use crate::attributes::url_encode;
use crate::call::Context;
use crate::error::Error;
use crate::http_date;
use crate::reply::Reply;

const EXPIRATION: &str = "x-amz-expiration";

/// Sets the header for a current object, if a rule of its bucket lets it expire.
pub async fn describe(
    ctx: &Context,
    bucket: &Bucket,
    key: &ObjectKey,
    version: &Version,
    headers: &mut HeaderMap,
) -> Result<(), Error> {
    if !has_rules(bucket) {
        return Ok(());
    }
    let rules = rules::of(ctx, bucket).await?;
    if let Some((due, rule)) = lifecycle::expiry(&rules.lifecycle, key, version) {
        let (date, id) = (http_date::imf(due), url_encode(&rule.id));
        let text = format!("expiry-date=\"{date}\", rule-id=\"{id}\"");
        if let Ok(value) = HeaderValue::try_from(text) {
            headers.insert(EXPIRATION, value);
        }
    }
    Ok(())
}

/// The same for a version that was just written. The write has succeeded, so this cannot fail it.
pub async fn describe_write(
    ctx: &Context,
    (bucket, key): (&Bucket, &ObjectKey),
    put: &PutOutcome,
    attributes: &Attributes,
    answer: &mut Reply,
) {
    if !has_rules(bucket) {
        return;
    }

    // Rules look only at size, time and tags, so the stored row is not read back.
    let version = Version {
        id: put.version,
        null: put.null,
        alias: None,
        owner: bucket.owner,
        size_bytes: put.size_bytes,
        compression_saved_bytes: put.compression_saved_bytes,
        etag: put.etag,
        checksum: None,
        modified: put.modified,
        is_migrated: false,
        place_epoch: 0,
        attributes: attributes.clone(),
        body: Body::Parts(Vec::new()),
        tiered: None,
        archived: None,
        replication: Default::default(),
    };

    if let Err(error) = describe(ctx, bucket, key, &version, answer.headers_mut()).await {
        tracing::debug!(%error, "the expiry of a new object is not known");
    }
}

/// New rules count before they are checked, since clients expect the header once they have set them.
pub fn has_rules(bucket: &Bucket) -> bool {
    match bucket.rules.lifecycle {
        LifecycleState::Active | LifecycleState::Unchecked => true,
        LifecycleState::Absent | LifecycleState::Held => false,
    }
}
