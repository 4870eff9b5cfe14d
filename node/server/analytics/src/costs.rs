//! Computes the monthly storage cost of buckets and prefixes from the catalog and the price book. Deleted data that is
//! still stored is reported apart from them. Request costs are not included.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use futures::future::try_join_all;
use vaultaire_cluster::error::Error;
use vaultaire_data::backup::stored::retained_data;
use vaultaire_data::pricing::{gather, month_nano_usd};
use vaultaire_data::{buckets, packs};
use vaultaire_learner::live::quote::quotes;
use vaultaire_learner::live::savings::OfTier;
use vaultaire_proto::catalog::{ListItem, ListVersions, queries};
use vaultaire_proto::id::form::MEMBER_OVERHEAD_BYTES;
use vaultaire_proto::object::selector::VersionSelector;
use vaultaire_proto::object::{Location, Version, VersionEntry};
use vaultaire_proto::prices::Book;
use vaultaire_proto::row::{Bucket, BucketPhase};
use vaultaire_proto::transfer::Transfer;
use vaultaire_proto::{BucketId, Consistency, ObjectKey};
use vaultaire_runtime::grpc::handler::reads;
use vaultaire_runtime::grpc::names;
use vaultaire_runtime::{admin, handlers};

use crate::inventory::context::AnalyticsContext;
use crate::inventory::facts::BucketFacts;
use crate::inventory::reads::PublishedReads;

const FRESH: Consistency = Consistency::Linearizable;

/// How many pages of versions one call reads, and how many lines it answers with.
const PAGES_MAX: usize = 100;
const COSTS_MAX: usize = 100;

handlers! {
    context: AnalyticsContext;
    MeasureCostsRequest => measure, reads;
    LocateObjectsRequest => locate, reads;
}

async fn measure(
    ctx: &Arc<AnalyticsContext>,
    request: admin::MeasureCostsRequest,
) -> Result<admin::MeasureCostsResponse, Error> {
    let mut answer = match request.bucket.as_str() {
        "" => of_cluster(ctx, &request).await?,
        name => {
            let bucket = names::find_bucket(&ctx.proposer, name).await?;
            let folder = of_folder(ctx, &bucket, &request.prefix, PAGES_MAX).await?;
            let site_deleted = of_deleted_versions(ctx, vec![bucket], &request.prefix).await?;

            admin::MeasureCostsResponse { site_deleted: Some(site_deleted), ..folder }
        }
    };
    answer.costs.sort_by_key(|cost| Reverse((cost.month_nano_usd, cost.size_bytes)));
    // The caller sums the costs of compressed objects, so that list must not be truncated.
    if !request.only_compressed {
        answer.costs.truncate(COSTS_MAX);
    }
    Ok(answer)
}

async fn of_cluster(
    ctx: &Arc<AnalyticsContext>,
    request: &admin::MeasureCostsRequest,
) -> Result<admin::MeasureCostsResponse, Error> {
    let costs = of_buckets(ctx, request).await?;
    let mut answer = admin::MeasureCostsResponse { costs, ..Default::default() };
    if request.only_compressed {
        return Ok(answer);
    }

    let mut all = buckets::all(&ctx.proposer).await?;
    all.extend(queries::deleted_buckets(ctx.proposer.catalog(), FRESH).await?);
    answer.site_deleted = Some(of_deleted_versions(ctx, all, "").await?);

    let retained = retained_data(&ctx.proposer).await?;
    answer.backup_retained = Some(admin::StorageCost {
        size_bytes: retained.size_bytes,
        month_nano_usd: retained.month_nano_usd.map(|month| month.try_into().unwrap_or(i64::MAX)),
        ..admin::StorageCost::default()
    });
    Ok(answer)
}

/// The sum of the versions that a site keeps after their deletion, or after that of their bucket.
async fn of_deleted_versions(
    ctx: &AnalyticsContext,
    buckets: Vec<Bucket>,
    prefix: &str,
) -> Result<admin::StorageCost, Error> {
    let mut holders = Vec::new();
    for bucket in buckets {
        let is_deleted = bucket.phase == BucketPhase::Deleted;
        if is_deleted || bucket.rules.has_site_replicas {
            let area = bucket.id.recovery_area();
            holders.extend(queries::bucket_by_id(ctx.proposer.catalog(), FRESH, area).await?);
        }
        holders.extend(is_deleted.then_some(bucket));
    }

    let pages = (PAGES_MAX / holders.len().max(1)).max(1);
    let mut sum = admin::StorageCost { month_nano_usd: Some(0), ..Default::default() };
    for holder in &holders {
        let mut read = of_folder(ctx, holder, prefix, pages).await?;
        let is_partial = !read.stopped_at.is_empty();
        sum.is_estimate |= is_partial;

        // Only the size of a whole bucket is known without reading it.
        if is_partial && prefix.is_empty() {
            let rest = of_unread(ctx, holder, &read.costs).await?;
            read.costs.push(rest);
        }

        for cost in read.costs {
            let months = sum.month_nano_usd.zip(cost.month_nano_usd);
            sum.month_nano_usd = months.map(|(sum, month)| sum.saturating_add(month));
            sum.size_bytes += cost.size_bytes;
        }
    }
    Ok(sum)
}

/// The versions of a bucket that were not read, at the hot tier's price.
async fn of_unread(
    ctx: &AnalyticsContext,
    bucket: &Bucket,
    read: &[admin::StorageCost],
) -> Result<admin::StorageCost, Error> {
    let read_bytes = read.iter().map(|cost| cost.size_bytes).sum();
    let size_bytes = size_of_bucket(ctx, bucket.id).await?.saturating_sub(read_bytes);

    let facts = BucketFacts::read(ctx, bucket).await?;
    let month = facts.book.as_ref().map(|book| month_nano_usd(book, book.hot_tier(), size_bytes));
    Ok(admin::StorageCost { size_bytes, month_nano_usd: month, ..Default::default() })
}

async fn size_of_bucket(ctx: &AnalyticsContext, bucket: BucketId) -> Result<u64, Error> {
    let mut size_bytes = 0;
    for shard in ctx.proposer.shards() {
        let row = queries::shard_bucket(ctx.proposer.catalog(), FRESH, shard, bucket).await?;
        size_bytes += row.map_or(0, |row| row.size_bytes);
    }
    Ok(size_bytes)
}

async fn of_buckets(
    ctx: &Arc<AnalyticsContext>,
    request: &admin::MeasureCostsRequest,
) -> Result<Vec<admin::StorageCost>, Error> {
    let mut all = buckets::all(&ctx.proposer).await?;
    all.retain(|bucket| bucket.rules.adoption.is_none());
    if request.only_compressed {
        for bucket in std::mem::take(&mut all) {
            if buckets::to_proto(&ctx.proposer, bucket.clone()).await?.compression_saved_bytes > 0 {
                all.push(bucket);
            }
        }
    }
    if all.is_empty() {
        return Ok(Vec::new());
    }
    let planned = ctx.ledger.own_savings().await?.unwrap_or_default().tiers;
    let (pages, mut costs) = (PAGES_MAX / all.len().max(1), Vec::new());
    for bucket in &all {
        costs.push(of_bucket(ctx, bucket, &planned, pages).await?);
    }
    Ok(costs)
}

/// Exact if the bucket's versions fit into `pages` pages. Otherwise estimated from the last tiering plan.
pub async fn of_bucket(
    ctx: &Arc<AnalyticsContext>,
    bucket: &Bucket,
    planned: &[OfTier],
    pages: usize,
) -> Result<admin::StorageCost, Error> {
    let name = bucket.name.to_string();
    let row = names::find_any_bucket(&ctx.proposer, &format!("{}{name}", names::BUCKETS)).await?;
    let admin::Bucket { size_bytes, compression_saved_bytes, .. } =
        buckets::to_proto(&ctx.proposer, row).await?;
    let read = of_folder(ctx, bucket, "", pages).await?;
    let is_estimate = pages == 0 || !read.stopped_at.is_empty();
    let of_plan = planned.iter().filter(|tier| is_estimate && tier.bucket == name);
    let mut known: Vec<_> = of_plan.map(|tier| (tier.size_bytes, tier.month)).collect();
    if known.is_empty() {
        known.extend(read.costs.iter().map(|cost| {
            (cost.size_bytes - cost.compression_saved_bytes, cost.month_nano_usd.unwrap_or(0))
        }));
    }
    let rest_bytes = size_bytes
        .saturating_sub(compression_saved_bytes)
        .saturating_sub(known.iter().map(|(bytes, _)| bytes).sum());
    let book = gather::bucket_book(&ctx.history.objects, bucket).await.ok();
    let spared_month_nano_usd =
        book.as_ref().map(|book| compression_saving(book, &read.costs, compression_saved_bytes));
    let month_nano_usd = book.map(|book| {
        known
            .iter()
            .map(|(_, month)| *month)
            .fold(month_nano_usd(&book, book.hot_tier(), rest_bytes), i64::saturating_add)
    });
    Ok(admin::StorageCost {
        name,
        size_bytes,
        month_nano_usd,
        is_estimate,
        compression_saved_bytes,
        spared_month_nano_usd,
    })
}

/// The monthly value of the bytes that compression saves: extrapolated from the scanned objects, or else at the hot
/// tier's price.
fn compression_saving(
    book: &Book,
    read: &[admin::StorageCost],
    compression_saved_bytes: u64,
) -> i64 {
    let read_bytes: u64 = read.iter().map(|cost| cost.compression_saved_bytes).sum();
    let month: i64 = read.iter().filter_map(|cost| cost.spared_month_nano_usd).sum();
    match (i128::from(month) * i128::from(compression_saved_bytes)).checked_div(read_bytes.into()) {
        Some(month) => i64::try_from(month).unwrap_or(i64::MAX),
        None => month_nano_usd(book, book.hot_tier(), compression_saved_bytes),
    }
}

async fn of_folder(
    ctx: &AnalyticsContext,
    bucket: &Bucket,
    prefix: &str,
    pages: usize,
) -> Result<admin::MeasureCostsResponse, Error> {
    let catalog = ctx.proposer.catalog();
    let facts = BucketFacts::read(ctx, bucket).await?;

    let mut list = ListVersions {
        bucket: bucket.id,
        prefix: prefix.to_owned(),
        limit: queries::PAGE,
        ..ListVersions::default()
    };
    let mut sums: BTreeMap<String, admin::StorageCost> = BTreeMap::new();
    let mut known_packs: BTreeMap<Location, Option<admin::Pack>> = BTreeMap::new();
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
            let pack = match version.pack().map(|pack| known_packs.entry(pack)) {
                None => None,
                Some(Entry::Occupied(known)) => known.into_mut().as_ref(),
                Some(Entry::Vacant(unknown)) => {
                    let pack = packs::describe(catalog, Some(*unknown.key())).await?;
                    unknown.insert(pack).as_ref()
                }
            };
            let sum = sums.entry(below.unwrap_or_default().to_owned()).or_default();
            add(sum, &version, pack, &facts);
        }
        if !page.truncated {
            list.key_marker.clear();
            break;
        }
    }
    let costs = sums.into_iter().map(|(name, cost)| admin::StorageCost { name, ..cost });
    Ok(admin::MeasureCostsResponse {
        costs: costs.collect(),
        stopped_at: list.key_marker,
        ..Default::default()
    })
}

/// Adds the cost of one version. A tier without a price is priced as the hot tier.
fn add(
    sum: &mut admin::StorageCost,
    version: &Version,
    pack: Option<&admin::Pack>,
    facts: &BucketFacts,
) {
    sum.size_bytes += version.size_bytes;
    sum.compression_saved_bytes += version.compression_saved_bytes;
    let Some(book) = &facts.book else { return };
    let tier = facts
        .tier_of(version)
        .and_then(|name| book.tier(name))
        .or(book.tier(&book.hot_tier().name));
    let book = &packs::book_as_stored(book, tier, version.pack());
    let price = |bytes| {
        tier.and_then(|tier| {
            Some(quotes(book, (bytes, Transfer::default()), None, 0).get(tier)?.month)
        })
        .unwrap_or(0)
    };
    let month = price(version.billed_bytes());
    // A tier's minimum billable size may cancel out the saving from compression.
    let spared =
        if version.compression_saved_bytes > 0 { price(version.size_bytes) - month } else { 0 };
    let month = match pack.zip(tier) {
        Some((pack, tier)) => share_of_pack(book, tier, pack, version.billed_bytes()),
        None => month,
    };
    sum.month_nano_usd = Some(sum.month_nano_usd().saturating_add(month));
    sum.spared_month_nano_usd = Some(sum.spared_month_nano_usd().saturating_add(spared));
}

/// The cost of a whole pack is divided among its live members, by their size.
fn share_of_pack(book: &Book, tier: usize, pack: &admin::Pack, size_bytes: u64) -> i64 {
    let single = packs::book_as_stored(book, Some(tier), None);
    let whole = quotes(&single, (pack.size_bytes, Transfer::default()), None, 0)
        .get(tier)
        .map_or(0, |quote| quote.month);

    let own_bytes = size_bytes + MEMBER_OVERHEAD_BYTES;
    let all_bytes = pack.live_bytes + u64::from(pack.live_members) * MEMBER_OVERHEAD_BYTES;
    let share = i128::from(whole) * i128::from(own_bytes) / i128::from(all_bytes.max(own_bytes));
    i64::try_from(share).unwrap_or(i64::MAX)
}

async fn locate(
    ctx: &AnalyticsContext,
    request: admin::LocateObjectsRequest,
) -> Result<admin::LocateObjectsResponse, Error> {
    if request.keys.len() > queries::PAGE {
        return Err(Error::Usage(format!("ask for {} keys at most", queries::PAGE)));
    }
    let facts = BucketFacts::read(
        ctx,
        &names::find_bucket_with_rows(&ctx.proposer, &request.bucket).await?,
    )
    .await?;
    let (catalog, bucket) = (ctx.proposer.catalog(), facts.row.id);
    let keys: Vec<ObjectKey> =
        request.keys.iter().filter_map(|key| ObjectKey::parse(key).ok()).collect();
    let reads = keys
        .clone()
        .into_iter()
        .map(|key| queries::version_without_parts(catalog, Consistency::Stale, bucket, key, None));
    let entries = try_join_all(reads).await?;
    let mut answer = admin::LocateObjectsResponse::default();
    // The tiers are reported even if the read statistics are unavailable.
    let mut published = PublishedReads::open(&ctx.history.objects, bucket).await.ok().flatten();
    for (key, entry) in keys.iter().zip(entries) {
        let (key, Some(VersionEntry::Object(version))) = (key.as_str(), entry) else { continue };
        answer.tiers.extend(
            facts.tier_of(&version).map(|tier| (key.to_owned(), format!("{}{tier}", names::TIERS))),
        );
        let Some(known) = published.as_mut().filter(|known| version.modified <= known.until) else {
            continue;
        };
        match known.of(&ctx.history.objects, key).await {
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
