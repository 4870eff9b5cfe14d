//! The off switch and the maximum lifetime of share links, for the cluster and for each bucket.

use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::changes::BucketChange;
use vaultaire_proto::command::identity::IdentityChange;
use vaultaire_proto::row::identity::{Entity, bucket_revision};
use vaultaire_proto::row::share::{LIFETIME_MAX_MS, ShareSettings};
use vaultaire_proto::settle::settle_bucket;
use vaultaire_proto::{BucketId, Consistency, Operation, Response};
use vaultaire_runtime::grpc::handler::{Effect, reads};
use vaultaire_runtime::grpc::names;
use vaultaire_runtime::{admin, handlers};

use crate::users::{IdentityContext, revisions};

const FRESH: Consistency = Consistency::Linearizable;

handlers! {
    context: IdentityContext;
    GetShareSettingsRequest => get, reads;
    SetShareSettingsRequest => set, |request| {
        let scope = if request.bucket.is_empty() { "the cluster" } else { &request.bucket };
        Effect::on(scope).with_revision()
    };
}

/// The stricter of the bucket's and the cluster's settings.
pub async fn effective(ctx: &IdentityContext, bucket: BucketId) -> Result<ShareSettings, Error> {
    let catalog = ctx.proposer.catalog();
    let (status, extras) = futures::try_join!(
        queries::cluster_status(catalog, FRESH),
        queries::bucket_extras(catalog, FRESH, bucket),
    )?;
    Ok(status.sharing.combined(extras.sharing))
}

async fn get(
    ctx: &IdentityContext,
    request: admin::GetShareSettingsRequest,
) -> Result<admin::GetShareSettingsResponse, Error> {
    let catalog = ctx.proposer.catalog();
    let mut revision = revisions::current(ctx, &Entity::Sharing).await?;
    let of_cluster = queries::cluster_status(catalog, FRESH).await?.sharing;

    let mut own = of_cluster;
    if !request.bucket.is_empty() {
        let bucket = names::find_any_bucket(&ctx.proposer, &request.bucket).await?;
        let extras = queries::bucket_extras(catalog, FRESH, bucket.id).await?;
        revision = bucket_revision(&bucket, &extras);
        own = extras.sharing;
    }

    let mut effective = own.combined(of_cluster);
    effective.lifetime_max_ms.get_or_insert(LIFETIME_MAX_MS);
    Ok(admin::GetShareSettingsResponse {
        settings: Some(to_proto(own)),
        effective: Some(to_proto(effective)),
        revision,
    })
}

async fn set(
    ctx: &IdentityContext,
    request: admin::SetShareSettingsRequest,
) -> Result<admin::SetShareSettingsResponse, Error> {
    let admin::ShareSettings { is_disabled, lifetime_max_ms } =
        request.settings.ok_or_else(|| Error::Usage("`settings` is missing".to_owned()))?;
    if lifetime_max_ms > LIFETIME_MAX_MS {
        return Err(Error::Usage("the maximum lifetime of links is ten years or less".to_owned()));
    }
    let lifetime_max_ms = (lifetime_max_ms > 0).then_some(lifetime_max_ms);
    let settings = ShareSettings { is_disabled, lifetime_max_ms };

    if request.bucket.is_empty() {
        revisions::change(
            ctx,
            "the share settings",
            Entity::Sharing,
            IdentityChange::SetSharing { settings },
        )
        .await?;
    } else {
        set_for_bucket(ctx, &request.bucket, settings).await?;
    }
    Ok(admin::SetShareSettingsResponse {})
}

async fn set_for_bucket(
    ctx: &IdentityContext,
    name: &str,
    settings: ShareSettings,
) -> Result<(), Error> {
    let catalog = ctx.proposer.catalog();
    // A bucket takes one change at a time.
    let bucket =
        settle_bucket(catalog, names::find_any_bucket(&ctx.proposer, name).await?).await?.id;

    let operation = Operation::ChangeBucket { bucket, change: BucketChange::Sharing(settings) };
    let response = revisions::propose(ctx, name, Entity::Bucket(bucket), operation).await?;
    if let Response::Bucket(row) = response {
        settle_bucket(catalog, row).await?;
    }
    Ok(())
}

fn to_proto(settings: ShareSettings) -> admin::ShareSettings {
    admin::ShareSettings {
        is_disabled: settings.is_disabled,
        lifetime_max_ms: settings.lifetime_max_ms.unwrap_or_default(),
    }
}
