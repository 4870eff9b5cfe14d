//! Searches current objects by the attributes that an inventory reports, such as tier, size and last read. The
//! caller must check who may see the results.

use std::sync::Arc;

use futures::future::BoxFuture;
use serde::Deserialize;
use vaultaire_cluster::catalog::views::ShardViews;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::{ListObjects, ListedObject, queries};
use vaultaire_proto::prices::calendar::DAY_S;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::{Consistency, TimeMs};

use crate::inventory::context::AnalyticsContext;
use crate::inventory::facts::{BucketFacts, ObjectFacts, current, entries};
use crate::inventory::reads::PublishedReads;

/// An object must match every field that is set.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ObjectFilter {
    pub key_contains: Option<String>,
    pub tier: Option<String>,
    pub larger_than: Option<u64>,
    pub smaller_than: Option<u64>,
    pub older_than_days: Option<u32>,
    /// Neither read nor written for this many days, counted back from the last inventory.
    pub not_read_for_days: Option<u32>,
    /// `name` or `name=value`.
    pub tag: Option<String>,
}

/// A search blocks the thread that polls it while it reads the catalog, so it needs a thread of its own.
pub struct ObjectSearch<'a> {
    ctx: &'a AnalyticsContext,
    bucket: Arc<BucketFacts>,
    filter: ObjectFilter,
    now: TimeMs,
    /// None on a gateway, which asks other nodes.
    views: Option<ShardViews>,
    reads: Option<PublishedReads>,
}

pub struct SearchedPage {
    /// Each match, with the number of rows scanned up to it.
    pub found: Vec<(usize, ObjectFacts)>,
    pub scanned: usize,
    /// None: these were the last rows.
    pub last_key: Option<String>,
}

impl<'a> ObjectSearch<'a> {
    pub fn begin(
        ctx: &'a AnalyticsContext,
        bucket: &'a Bucket,
        filter: ObjectFilter,
    ) -> BoxFuture<'a, Result<Self, Error>> {
        Box::pin(async move {
            let reads = PublishedReads::open(&ctx.history.objects, bucket.id).await?;
            if reads.is_none() && filter.not_read_for_days.is_some() {
                return Err(Error::Unmet(
                    "last reads are known only with the access log and an inventory: set one for this bucket, or run `vaultaire analytics inventory all`".to_owned(),
                ));
            }
            let views = if ctx.control.is_gateway {
                None
            } else {
                Some(ShardViews::take(&ctx.groups).await?)
            };
            Ok(Self {
                ctx,
                bucket: BucketFacts::read(ctx, bucket).await?,
                filter,
                now: ctx.proposer.clock().now(),
                views,
                reads,
            })
        })
    }

    pub fn reads_known_until(&self) -> Option<TimeMs> {
        self.reads.as_ref().map(|reads| reads.until)
    }

    pub fn page(
        &mut self,
        prefix: String,
        after: String,
        limit: usize,
    ) -> BoxFuture<'_, Result<SearchedPage, Error>> {
        Box::pin(async move {
            let list = ListObjects {
                bucket: self.bucket.row.id,
                prefix,
                after,
                limit,
                ..ListObjects::default()
            };
            let page = match &self.views {
                Some(views) => views.objects(list),
                None => {
                    queries::list(self.ctx.proposer.catalog(), Consistency::Linearizable, list)
                        .await?
                }
            };
            let listed = Vec::from_iter(entries(page.items));
            let last_key =
                listed.last().filter(|_| page.truncated).map(|last| last.key.as_str().to_owned());
            let (scanned, mut found) = (listed.len(), Vec::new());
            for (number, object) in (1..).zip(listed) {
                if self.row_fits(&object) {
                    found.extend(self.with_reads(object).await?.map(|facts| (number, facts)));
                }
            }
            Ok(SearchedPage { found, scanned, last_key })
        })
    }

    fn row_fits(&self, ListedObject { key, version }: &ListedObject) -> bool {
        let ObjectFilter {
            key_contains,
            tier,
            larger_than,
            smaller_than,
            older_than_days,
            tag,
            ..
        } = &self.filter;
        let has_tag = |wanted: &String| {
            version.attributes.tags.iter().any(|(name, value)| {
                wanted
                    .strip_prefix(name)
                    .is_some_and(|rest| rest.is_empty() || rest.strip_prefix('=') == Some(value))
            })
        };
        key_contains.as_ref().is_none_or(|part| key.as_str().contains(part))
            && tier.as_ref().is_none_or(|tier| self.bucket.tier_of(version) == Some(tier))
            && larger_than.is_none_or(|bytes| version.size_bytes > bytes)
            && smaller_than.is_none_or(|bytes| version.size_bytes < bytes)
            && is_days_before(version.modified, *older_than_days, self.now)
            && tag.as_ref().is_none_or(has_tag)
    }

    /// None: the object was used too recently to match the filter.
    async fn with_reads(&mut self, object: ListedObject) -> Result<Option<ObjectFacts>, Error> {
        let mut known = None;
        if let Some(published) = &mut self.reads {
            let (reads, written) = (
                published.of(&self.ctx.history.objects, object.key.as_str()).await?,
                object.version.modified,
            );
            let used = reads.last().map_or(written, |read| read.max(written));
            if !is_days_before(used, self.filter.not_read_for_days, published.until) {
                return Ok(None);
            }
            known = (written <= published.until).then_some(reads);
        }
        Ok(Some(self.bucket.describe(self.views.as_ref(), current(object), known)))
    }
}

fn is_days_before(time: TimeMs, days: Option<u32>, end: TimeMs) -> bool {
    days.is_none_or(|days| time.plus_ms(u64::from(days) * DAY_S * 1000) <= end)
}
