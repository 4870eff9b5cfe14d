//! What buckets and folders cost to keep, from their rows and the price book. Requests are not in it.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::try_join_all;
use vaultaire_cluster::error::Error;
use vaultaire_learner::live::quote::quotes;
use vaultaire_learner::live::savings::OfTier;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::catalog::{ListItem, ListVersions};
use vaultaire_proto::command::VersionSelector;
use vaultaire_proto::object::{Version, VersionEntry};
use vaultaire_proto::prices::Book;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::{Consistency, ObjectKey};

use crate::buckets;
use crate::grpc::context::AdminContext;
use crate::grpc::handler::{Handler, reads};
use crate::grpc::names;
use crate::inventory::facts::BucketFacts;
use crate::inventory::reads::PublishedReads;
use crate::learning::{gather, month_nano_usd};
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
    for bucket in &all {
        costs.push(of_bucket(ctx, bucket, &planned, pages).await?);
    }
    Ok(costs)
}

/// Exact if the bucket's versions fit into so many pages. Otherwise the last plan tells its tiers.
pub async fn of_bucket(
    ctx: &Arc<AdminContext>,
    bucket: &Bucket,
    planned: &[OfTier],
    pages: usize,
) -> Result<admin::StorageCost, Error> {
    let name = bucket.name.to_string();
    let counted =
        admin::GetBucketRequest { name: format!("{}{name}", names::BUCKETS) }.answer(ctx).await?;
    let size_bytes = counted.bucket.unwrap_or_default().size_bytes;
    let read = of_folder(ctx, bucket, "", pages).await?;
    let is_estimate = pages == 0 || !read.stopped_at.is_empty();
    let of_plan = planned.iter().filter(|tier| is_estimate && tier.bucket == name);
    let mut known: Vec<_> = of_plan.map(|tier| (tier.size_bytes, tier.month)).collect();
    if known.is_empty() {
        known.extend(
            read.costs.iter().map(|cost| (cost.size_bytes, cost.month_nano_usd.unwrap_or(0))),
        );
    }
    let rest_bytes = size_bytes.saturating_sub(known.iter().map(|(bytes, _)| bytes).sum());
    let month_nano_usd = gather::bucket_book(&ctx.planner.objects, bucket).await.ok().map(|book| {
        known
            .iter()
            .map(|(_, month)| *month)
            .fold(month_nano_usd(&book, book.hot_tier(), rest_bytes), i64::saturating_add)
    });
    Ok(admin::StorageCost { name, size_bytes, month_nano_usd, is_estimate })
}

async fn of_folder(
    ctx: &AdminContext,
    bucket: &Bucket,
    prefix: &str,
    pages: usize,
) -> Result<admin::MeasureCostsResponse, Error> {
    let catalog = ctx.proposer.catalog();
    let facts = BucketFacts::read(ctx, bucket).await?;
    let book = &facts.book;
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
            *month =
                month.saturating_add(book.as_ref().map_or(0, |book| price(book, &version, &facts)));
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
fn price(book: &Book, version: &Version, facts: &BucketFacts) -> i64 {
    let quotes = quotes(book, version.size_bytes, None, 0);
    let tier = facts
        .tier_of(version)
        .and_then(|name| book.tier(name))
        .or(book.tier(&book.hot_tier().name));
    tier.and_then(|tier| quotes.get(tier)).map_or(0, |quote| quote.month)
}

async fn locate(
    ctx: &AdminContext,
    request: admin::LocateObjectsRequest,
) -> Result<admin::LocateObjectsResponse, Error> {
    if request.keys.len() > queries::PAGE {
        return Err(Error::Usage(format!("ask for {} keys at most", queries::PAGE)));
    }
    let facts =
        BucketFacts::read(ctx, &names::find_bucket_with_rows(ctx, &request.bucket).await?).await?;
    let (catalog, bucket) = (ctx.proposer.catalog(), facts.row.id);
    let keys: Vec<ObjectKey> =
        request.keys.iter().filter_map(|key| ObjectKey::parse(key).ok()).collect();
    let reads = keys
        .clone()
        .into_iter()
        .map(|key| queries::version_without_parts(catalog, Consistency::Stale, bucket, key, None));
    let entries = try_join_all(reads).await?;
    let mut answer = admin::LocateObjectsResponse::default();
    // The tiers are worth an answer without them.
    let mut published = PublishedReads::open(&ctx.planner, bucket).await.ok().flatten();
    for (key, entry) in keys.iter().zip(entries) {
        let (key, Some(VersionEntry::Object(version))) = (key.as_str(), entry) else { continue };
        answer.tiers.extend(
            facts.tier_of(&version).map(|tier| (key.to_owned(), format!("{}{tier}", names::TIERS))),
        );
        let Some(known) = published.as_mut().filter(|known| version.modified <= known.until) else {
            continue;
        };
        match known.of(&ctx.planner, key).await {
            Ok(reads) => {
                _ = answer.last_read_ms.insert(
                    key.to_owned(),
                    reads.since(version.modified).last().unwrap_or_default().0,
                )
            }
            Err(_) => published = None,
        }
    }
    Ok(answer)
}
