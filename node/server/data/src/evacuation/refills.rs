//! Finds the settings that would move objects into an evacuated tier again.

use vaultaire_cluster::error::Error;
use vaultaire_proto::Consistency;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::lifecycle::LifecycleRule;

use crate::buckets;
use crate::tiers::TiersContext;

const FRESH: Consistency = Consistency::Linearizable;

pub async fn describe(ctx: &TiersContext, tier: &str) -> Result<Vec<String>, Error> {
    let catalog = ctx.proposer.catalog();
    let mut causes = Vec::new();

    let watermarks = queries::cluster_status(catalog, FRESH).await?.watermarks;
    for watermark in watermarks.iter().filter(|watermark| watermark.to == tier) {
        causes.push(format!("the watermark of tier {}", watermark.tier));
    }

    let (_, configured) = queries::tiers(catalog, FRESH).await?;
    let leads_there = |rule: &LifecycleRule| {
        let mut classes = rule.all_transitions().map(|transition| &transition.storage_class);
        rule.is_enabled
            && classes
                .any(|class| ctx.targets.tier_of(class, &configured).is_some_and(|to| to == tier))
    };
    for bucket in buckets::all(&ctx.proposer).await? {
        let extras = queries::bucket_extras(catalog, Consistency::Stale, bucket.id).await?;
        if extras.lifecycle.iter().any(leads_there) {
            causes.push(format!("a lifecycle rule of bucket {}", bucket.name));
        }
    }
    Ok(causes)
}
