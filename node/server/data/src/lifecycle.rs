//! Admin calls that preview the effect of a bucket's lifecycle rules, and confirm rules that would remove much at once.
//! The `worker` executes the actions that a `scan` of the bucket finds.

pub mod worker;
pub mod scan;
pub mod sites;

use std::sync::Arc;

use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_proto::Consistency;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::lifecycle::{LifecycleRule, LifecycleState};
use vaultaire_proto::row::{Bucket, BucketPhase};
use vaultaire_router::ops::bucket_lifecycle;
use vaultaire_router::targets::BackendSelector;
use vaultaire_runtime::grpc::handler::{Effect, reads};
use vaultaire_runtime::grpc::names;
use vaultaire_runtime::{admin, handlers};

use crate::accesses::objects::InternalBucket;
use crate::lifecycle::scan::{Amount, Preview, TieredRules};
use crate::pricing::gather;
use crate::{buckets, pricing};

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// The context of the admin calls for lifecycle rules.
#[derive(Debug)]
pub struct LifecycleContext {
    pub proposer: Proposer,
    pub targets: Arc<BackendSelector>,
    pub objects: InternalBucket,
}

handlers! {
    context: LifecycleContext;
    PreviewLifecycleRequest => preview, reads;
    ConfirmLifecycleRequest => confirm, |request| Effect::on(&request.bucket);
}

async fn preview(
    ctx: &LifecycleContext,
    request: admin::PreviewLifecycleRequest,
) -> Result<admin::PreviewLifecycleResponse, Error> {
    let bucket = names::find_bucket(&ctx.proposer, &request.bucket).await?;
    let catalog = ctx.proposer.catalog();
    let rules = match request.rules_xml.as_str() {
        "" => {
            queries::bucket_extras(catalog, Consistency::Linearizable, bucket.id).await?.lifecycle
        }
        text => bucket_lifecycle::parse(text)
            .map_err(|error| Error::Usage(error.message().to_owned()))?,
    };
    if rules.is_empty() {
        return Err(no_rules(&bucket));
    }
    let at = ctx.proposer.clock().now().plus_ms(u64::from(request.days).saturating_mul(DAY_MS));
    let rules = TieredRules::of(catalog, &ctx.targets, bucket.id, rules).await?;
    let preview = worker::preview(&ctx.proposer, &bucket, &rules, at).await?;
    Ok(admin::PreviewLifecycleResponse {
        state: state(bucket.rules.lifecycle).into(),
        all: Some(amount(preview.all)),
        removed: Some(amount(preview.removed)),
        hidden: Some(amount(preview.hidden)),
        moved: Some(amount(preview.moved)),
        uploads: preview.uploads,
        month_nano_usd: month_nano_usd(ctx, &bucket, &preview).await,
    })
}

/// Confirms rules that are on hold because they would remove much at once, or may be outdated after a recovery.
async fn confirm(
    ctx: &LifecycleContext,
    request: admin::ConfirmLifecycleRequest,
) -> Result<admin::ConfirmLifecycleResponse, Error> {
    let bucket = names::find_bucket(&ctx.proposer, &request.bucket).await?;
    match bucket.rules.lifecycle {
        LifecycleState::Absent => return Err(no_rules(&bucket)),
        LifecycleState::Active => {}
        LifecycleState::Unchecked | LifecycleState::Held => {
            worker::decide(&ctx.proposer, &bucket, LifecycleState::Active).await?;
        }
    }
    Ok(admin::ConfirmLifecycleResponse {})
}

/// Holds the rules of every bucket in which they can expire versions, and returns the number of such buckets.
pub async fn hold_expirations(proposer: &Proposer) -> Result<u64, Error> {
    let mut held = 0;
    for bucket in buckets::all(proposer).await? {
        // Rules neither run nor can be held while their bucket is being migrated.
        let has_rules =
            bucket.rules.lifecycle != LifecycleState::Absent && bucket.rules.adoption.is_none();
        if bucket.phase != BucketPhase::Open || !has_rules {
            continue;
        }

        let extras =
            queries::bucket_extras(proposer.catalog(), Consistency::Linearizable, bucket.id)
                .await?;
        if !extras.lifecycle.iter().any(expires_versions) {
            continue;
        }

        if bucket.rules.lifecycle != LifecycleState::Held {
            worker::decide(proposer, &bucket, LifecycleState::Held).await?;
        }
        held += 1;
    }
    Ok(held)
}

fn expires_versions(rule: &LifecycleRule) -> bool {
    rule.is_enabled
        && (rule.expire_days.is_some()
            || rule.expire_at.is_some()
            || rule.noncurrent_days.is_some())
}

fn no_rules(bucket: &Bucket) -> Error {
    Error::Unmet(format!(
        "bucket {} has no lifecycle rules; set them over S3, with PutBucketLifecycleConfiguration",
        bucket.name
    ))
}

/// The monthly storage cost of the data that would be removed, with all copies. `None`: the cluster has no prices.
async fn month_nano_usd(ctx: &LifecycleContext, bucket: &Bucket, preview: &Preview) -> Option<i64> {
    let book = gather::bucket_book(&ctx.objects, bucket).await.ok()?;
    let costs = preview.by_tier.iter().map(|(name, size_bytes)| {
        let tier = book.tier(name).and_then(|place| book.tiers.get(place));
        pricing::month_nano_usd(&book, tier.unwrap_or(book.hot_tier()), *size_bytes)
    });
    Some(costs.fold(0, i64::saturating_add))
}

fn amount(amount: Amount) -> admin::StoredAmount {
    admin::StoredAmount { versions: amount.versions, size_bytes: amount.size_bytes }
}

fn state(state: LifecycleState) -> admin::LifecycleState {
    match state {
        LifecycleState::Absent => admin::LifecycleState::Unspecified,
        LifecycleState::Unchecked => admin::LifecycleState::Unchecked,
        LifecycleState::Held => admin::LifecycleState::Held,
        LifecycleState::Active => admin::LifecycleState::Active,
    }
}
