//! Checks the policy condition keys that describe a written object, where the request's headers do not have them.
//!
//! UploadPart and CompleteMultipartUpload have the keys of their upload, and a copy can inherit its source's
//! tags. Such a request is checked twice. The first check defers those keys, so that an unauthorized sender
//! learns nothing about uploads and sources. The second check has their values.
//!
//! Uploads in the source bucket of an adopted bucket, and those from before command level 23, have no recorded
//! values. For them, only the check of CreateMultipartUpload applies.

use std::sync::Arc;

use vaultaire_proto::level::EVALUATOR_LEVEL;
use vaultaire_proto::policy::Facts;
use vaultaire_proto::row::{Bucket, Upload};

use super::facts::{self, Asker, REQUEST_TAG, REQUEST_TAG_KEYS};
use super::rules::{self, SignerPolicies};
use super::{Existing, Wanted, actions, evaluation};
use crate::access::inherited_keys::{KEYS, TAGGING, copies_tags, is_tag_key};
use crate::call::{Call, Context};
use crate::copy_source::SourceName;
use crate::error::Error;
use crate::error::map::unexpected;
use crate::operation::S3Operation;

/// The condition keys that a new upload records. A policy can change during the upload, so all are recorded.
pub fn record(ctx: &Context, call: &Call, tags: &[(String, String)]) -> Result<String, Error> {
    if !ctx.catalog.supports(EVALUATOR_LEVEL) {
        return Ok(String::new());
    }

    let mut facts = facts::of(ctx, call, Asker { principal: None, owner: None }, KEYS.into_iter());
    facts.extend(of_tags(tags));
    serde_json::to_string(&facts).map_err(|_| unexpected("condition keys of an upload"))
}

/// The second check of a part or a completion.
pub async fn check_upload(
    ctx: &Context,
    call: &mut Call,
    bucket: &Bucket,
    upload: &Upload,
) -> Result<(), Error> {
    if upload.policy_facts.is_empty() {
        return Ok(());
    }

    let facts = serde_json::from_str(&upload.policy_facts)
        .map_err(|_| unexpected("condition keys of an upload"))?;
    call.object_facts = Some(Arc::new(facts));
    super::check(ctx, bucket, Wanted::of(call)).await
}

/// The second check of a copy, with the tags of its source. Releases have copied tags without an Allow
/// of the tagging actions, so only a Deny of those refuses the copy.
pub async fn check_copy(
    ctx: &Context,
    call: &mut Call,
    bucket: &Bucket,
    source: (&Bucket, &SourceName),
    source_tags: &[(String, String)],
) -> Result<(), Error> {
    if !copies_tags(call) {
        return Ok(());
    }

    call.object_facts = Some(Arc::new(of_tags(source_tags)));
    super::check(ctx, bucket, Wanted::of(call)).await?;
    if source_tags.is_empty() {
        return Ok(());
    }

    let existing = Existing::SourceTags(source_tags);
    let read = Wanted { existing, ..reading_tags(call, source.1) };
    for (bucket, wanted) in [(source.0, read), (bucket, writing_tags(call))] {
        if is_denied(ctx, bucket, wanted).await? {
            return Err(super::denied(wanted));
        }
    }
    Ok(())
}

/// Whether [`check_copy`] can refuse a copy that has passed the first check.
pub async fn needs_source_tags(
    ctx: &Context,
    call: &Call,
    bucket: &Bucket,
    (source, named): (&Bucket, &SourceName),
) -> Result<bool, Error> {
    if !copies_tags(call) {
        return Ok(false);
    }

    let read = reading_tags(call, named);
    if super::object::affects_decision(ctx, source, read).await?
        || is_denied(ctx, source, read).await?
    {
        return Ok(true);
    }
    if super::ownership_decides(ctx, bucket, &call.identity) {
        return Ok(false);
    }

    let rules = rules::of(ctx, bucket).await?;
    let signer = SignerPolicies::of(ctx, &call.identity).await?;
    Ok(rules.policy.iter().chain(signer.all()).any(|policy| policy.keys().any(is_tag_key))
        || is_denied(ctx, bucket, writing_tags(call)).await?)
}

fn reading_tags<'a>(call: &'a Call, source: &'a SourceName) -> Wanted<'a> {
    let actions = actions::of(S3Operation::GetObjectTagging, source.version.is_some());
    Wanted { version: source.version.as_deref(), ..Wanted::of(call).with(actions, &source.key) }
}

fn writing_tags(call: &Call) -> Wanted<'_> {
    Wanted { actions: TAGGING, ..Wanted::of(call) }
}

async fn is_denied(ctx: &Context, bucket: &Bucket, wanted: Wanted<'_>) -> Result<bool, Error> {
    Ok(!super::ownership_decides(ctx, bucket, wanted.identity)
        && Box::pin(evaluation::is_denied(ctx, bucket, wanted)).await?)
}

fn of_tags(tags: &[(String, String)]) -> Facts {
    let mut facts = Facts::new();
    for (name, value) in tags {
        let key = format!("{REQUEST_TAG}{}", name.to_ascii_lowercase());
        facts.entry(key).or_default().push(value.clone());
        facts.entry(REQUEST_TAG_KEYS.to_owned()).or_default().push(name.clone());
    }
    facts
}
