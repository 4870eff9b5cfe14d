//! Admin calls that set and remove watermarks. A watermark is the fill level above which objects move from a tier to
//! another one. The worker `capacity` in the planning crate queues those moves.

use vaultaire_cluster::error::Error;
use vaultaire_proto::Operation;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::watermark::{PERCENTS, Watermark, leads_to};
use vaultaire_proto::row::{CopyPolicy, disk};
use vaultaire_router::place::tier::TierError;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::names;

use super::{FRESH, TiersContext};
use crate::buckets;

pub async fn set_watermark(
    ctx: &TiersContext,
    request: admin::SetTierWatermarkRequest,
) -> Result<admin::SetTierWatermarkResponse, Error> {
    ctx.backend_sync.catch_up(&ctx.proposer).await?;
    let tier = names::tier(&ctx.targets, &request.name)?;
    let subject = format!("the watermark of {tier}");

    let operation = match request.watermark {
        None => Operation::RemoveWatermark { tier },
        Some(admin::TierWatermark { percent, to }) => {
            let watermark = Watermark { tier, percent, to: names::tier(&ctx.targets, &to)? };
            ensure_possible(ctx, &watermark).await?;
            Operation::SetWatermark(watermark)
        }
    };

    ctx.control.propose(&subject, operation).await?;
    Ok(admin::SetTierWatermarkResponse {})
}

/// `apply` refuses archives and cycles too, but gives no advice.
async fn ensure_possible(ctx: &TiersContext, watermark: &Watermark) -> Result<(), Error> {
    let Watermark { tier, percent, to } = watermark;
    if !PERCENTS.contains(percent) {
        let (least, most) = PERCENTS.into_inner();
        return Err(Error::Usage(format!("a watermark is a percentage from {least} to {most}")));
    }

    let catalog = ctx.proposer.catalog();
    let rows = queries::backends(catalog, FRESH).await?;
    if !rows.iter().any(|row| row.tier() == tier && row.kind == disk::KIND && !row.state.is_gone())
    {
        return Err(Error::Unmet(format!(
            "tier {tier} has no disks, so it has no size: set the watermark on a tier of disks"
        )));
    }

    let (_, tiers) = queries::tiers(catalog, FRESH).await?;
    let is_archive = |name: &&String| {
        tiers.iter().any(|row| row.name == **name && row.archive_class().is_some())
    };
    if let Some(archive) = [tier, to].into_iter().find(is_archive) {
        return Err(Error::Unmet(format!(
            "{archive} is an archive, whose objects must be restored before they can be read: \
             choose a tier with immediate access"
        )));
    }

    let mut others = queries::cluster_status(catalog, FRESH).await?.watermarks;
    others.retain(|other| other.tier != *tier);
    if to == tier || leads_to(&others, to, tier) {
        return Err(Error::Unmet(format!(
            "objects would move from {to} back to {tier}: choose another tier; `vaultaire tier list` \
             shows the watermarks"
        )));
    }

    // The worker checks each object, and reports those whose copies the destination cannot keep apart.
    let buckets = buckets::all(&ctx.proposer).await?;
    let policies = buckets.iter().filter_map(|bucket| bucket.copies);
    let least = policies.chain([CopyPolicy::default()]).min_by_key(|copies| copies.count);

    // A destination that is unreachable or full now may be available when it is needed.
    match ctx.targets.choose_in_tier(&ctx.registry, to, &[], least.unwrap_or_default()) {
        Ok(_) | Err(TierError::Away { .. }) => Ok(()),
        Err(unfit) => Err(Error::Unmet(unfit.to_string())),
    }
}
