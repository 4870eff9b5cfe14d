//! What buckets and folders cost to keep, from their rows and the price book. Requests are not in it.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::try_join_all;
use vaultaire_cluster::error::Error;
use vaultaire_learner::live::quote::quotes;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::catalog::{ListItem, ListVersions};
use vaultaire_proto::command::VersionSelector;
use vaultaire_proto::object::{Version, VersionEntry};
use vaultaire_proto::prices::Book;
use vaultaire_proto::row::{BackendRow, Bucket};
use vaultaire_proto::{Consistency, ObjectKey};

use crate::buckets;
use crate::grpc::context::AdminContext;
use crate::grpc::handler::{Handler, reads};
use crate::grpc::names;
use crate::learning::{gather, month_nano_usd};
use crate::tiers::mover::version_move::blobs_of;
use crate::{admin, handlers};

const FRESH: Consistency = Consistency::Linearizable;

/// How many pages of versions one call reads, and how many lines it answers with.
const PAGES_MAX: usize = 100;
const COSTS_MAX: usize = 100;

handlers! {
    MeasureCostsRequest => measure, reads;
    LocateObjectsRequest => locate, reads;
}

async fn measure(
    ctx: &Arc<AdminContext>,
    request: admin::MeasureCostsRequest,
) -> Result<admin::MeasureCostsResponse, Error> {
    let mut answer = match request.bucket.as_str() {
        "" => {
            admin::MeasureCostsResponse { costs: of_buckets(ctx).await?, stopped_at: String::new() }
        }
        name => {
            of_folder(ctx, &names::find_bucket(ctx, name).await?, &request.prefix, PAGES_MAX)
                .await?
        }
    };
    answer.costs.sort_by_key(|cost| Reverse((cost.month_nano_usd, cost.size_bytes)));
    answer.costs.truncate(COSTS_MAX);
    Ok(answer)
}

async fn of_buckets(ctx: &Arc<AdminContext>) -> Result<Vec<admin::StorageCost>, Error> {
    let mut all = buckets::all(ctx).await?;
    all.retain(|bucket| bucket.rules.adoption.is_none());
    let planned = ctx.planner.own_savings().await?.unwrap_or_default().tiers;
    let (pages, mut costs) = (PAGES_MAX / all.len().max(1), Vec::new());
    for bucket in all {
        let name = bucket.name.to_string();
        let counted = admin::GetBucketRequest { name: format!("{}{name}", names::BUCKETS) }
            .answer(ctx)
            .await?;
        let size_bytes = counted.bucket.unwrap_or_default().size_bytes;
        let read = of_folder(ctx, &bucket, "", pages).await?;
        let is_estimate = pages == 0 || !read.stopped_at.is_empty();
        let of_plan = planned.iter().filter(|tier| is_estimate && tier.bucket == name);
        let mut known: Vec<_> = of_plan.map(|tier| (tier.size_bytes, tier.month)).collect();
        if known.is_empty() {
            known.extend(
                read.costs.iter().map(|cost| (cost.size_bytes, cost.month_nano_usd.unwrap_or(0))),
            );
        }
        let rest_bytes = size_bytes.saturating_sub(known.iter().map(|(bytes, _)| bytes).sum());
        let month_nano_usd =
            gather::bucket_book(&ctx.planner.objects, &bucket).await.ok().map(|book| {
                known
                    .iter()
                    .map(|(_, month)| *month)
                    .fold(month_nano_usd(&book, book.hot_tier(), rest_bytes), i64::saturating_add)
            });
        costs.push(admin::StorageCost { name, size_bytes, month_nano_usd, is_estimate });
    }
    Ok(costs)
}

async fn of_folder(
    ctx: &AdminContext,
    bucket: &Bucket,
    prefix: &str,
    pages: usize,
) -> Result<admin::MeasureCostsResponse, Error> {
    let catalog = ctx.proposer.catalog();
    let (book, backends) = (
        gather::bucket_book(&ctx.planner.objects, bucket).await.ok(),
        queries::backends(catalog, FRESH).await?,
    );
    let mut list = ListVersions {
        bucket: bucket.id,
        prefix: prefix.to_owned(),
        limit: queries::PAGE,
        ..ListVersions::default()
    };
    let mut sums: BTreeMap<String, (u64, i64)> = BTreeMap::new();
    for _ in 0..pages {
        let page = queries::list_versions(catalog, FRESH, list.clone()).await?;
        for item in page.items {
            let ListItem::Entry(listed) = item else { continue };
            list.key_marker = listed.key.as_str().to_owned();
            list.version_marker = Some(VersionSelector::Id(listed.entry.id()));
            let Some(version) = listed.entry.object() else { continue };
            let below = list
                .key_marker
                .strip_prefix(prefix)
                .and_then(|rest| rest.split_inclusive('/').next());
            let (bytes, month) = sums.entry(below.unwrap_or_default().to_owned()).or_default();
            *bytes += version.size_bytes;
            *month = month
                .saturating_add(book.as_ref().map_or(0, |book| price(book, version, &backends)));
        }
        if !page.truncated {
            list.key_marker.clear();
            break;
        }
    }
    let costs = sums.into_iter().map(|(name, (size_bytes, month))| admin::StorageCost {
        name,
        size_bytes,
        month_nano_usd: book.as_ref().map(|_| month),
        is_estimate: false,
    });
    Ok(admin::MeasureCostsResponse { costs: costs.collect(), stopped_at: list.key_marker })
}

/// A tier without a price counts as the one of new objects.
fn price(book: &Book, version: Version, backends: &[BackendRow]) -> i64 {
    let quotes = quotes(book, version.size_bytes, None, 0);
    let tier = tier_of(version, backends)
        .and_then(|name| book.tier(&name))
        .or(book.tier(&book.hot_tier().name));
    tier.and_then(|tier| quotes.get(tier)).map_or(0, |quote| quote.month)
}

fn tier_of(mut version: Version, backends: &[BackendRow]) -> Option<String> {
    version.tiered.take().map(|sent| sent.tier).or_else(|| {
        let backend = blobs_of(version).first()?.copies.first()?.backend;
        backends.iter().find(|row| row.id == backend).map(|row| row.name.clone())
    })
}

async fn locate(
    ctx: &AdminContext,
    request: admin::LocateObjectsRequest,
) -> Result<admin::LocateObjectsResponse, Error> {
    if request.keys.len() > queries::PAGE {
        return Err(Error::Usage(format!("ask for {} keys at most", queries::PAGE)));
    }
    let (catalog, bucket) =
        (ctx.proposer.catalog(), names::find_bucket_with_rows(ctx, &request.bucket).await?.id);
    let backends = queries::backends(catalog, FRESH).await?;
    let keys: Vec<ObjectKey> =
        request.keys.iter().filter_map(|key| ObjectKey::parse(key).ok()).collect();
    let reads = keys
        .clone()
        .into_iter()
        .map(|key| queries::version_without_parts(catalog, Consistency::Stale, bucket, key, None));
    let entries = try_join_all(reads).await?;
    let tiers = keys.iter().zip(entries).filter_map(|(key, entry)| {
        let version =
            entry.and_then(VersionEntry::object).filter(|version| !version.is_original())?;
        let tier = tier_of(version, &backends).or_else(|| ctx.targets.hot_tier())?;
        Some((key.as_str().to_owned(), format!("{}{tier}", names::TIERS)))
    });
    Ok(admin::LocateObjectsResponse { tiers: tiers.collect() })
}
