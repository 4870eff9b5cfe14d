//! Estimates the time of a migration from a few timed reads at the source, and its cost from price books.

use std::time::Duration;

use futures::TryStreamExt;
use futures::future::join_all;
use reqwest::header::{HeaderValue, RANGE};
use serde::Serialize;
use tokio::time::Instant;
use vaultaire_learner::live::terms;
use vaultaire_learner::stake::rounded;
use vaultaire_planning::learning::adopted::store;
use vaultaire_runtime::admin;
use vaultaire_storage::source_bucket::SourceRequest;

use super::inspection::BucketPlan;
use super::source::BucketAtSource;
use crate::output::{bytes, dollars};

const SMALL_READ_BYTES: u64 = 4 << 10;
const LARGE_READ_BYTES: u64 = 32 << 20;

/// A move reads an object, and its tags.
const REQUESTS_PER_VERSION: f64 = 2.0;

/// Some price books count 10^9 bytes, which an estimate can ignore.
const GIGABYTE: f64 = (1_u64 << 30) as f64;

/// None: it is unknown.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Estimate {
    seconds: Option<u64>,
    sampled_objects: u64,
    sampled_bytes: u64,
    transfer_nano_usd: Option<i64>,
    storage_month_nano_usd: Option<i64>,
}

impl Estimate {
    pub async fn make(buckets: &[BucketPlan], tier: &admin::Tier) -> Self {
        let size_bytes: u64 = buckets.iter().map(BucketPlan::remaining_bytes).sum();
        let stored = size_bytes as f64 / GIGABYTE;

        let mut estimate = Self {
            transfer_nano_usd: buckets.iter().map(transfer_cost).sum(),
            storage_month_nano_usd: tier
                .storage_nano_usd
                .map(|price| (price as f64 * stored) as i64),
            ..Self::default()
        };
        estimate.seconds = estimate.measure(buckets, size_bytes).await;
        estimate
    }

    async fn measure(&mut self, buckets: &[BucketPlan], size_bytes: u64) -> Option<u64> {
        let listed = || buckets.iter().filter_map(|plan| Some((plan, plan.inventory.as_ref()?)));
        let versions: u64 = listed().map(|(_, inventory)| inventory.totals.versions).sum();

        let (plan, inventory) = listed().max_by_key(|(_, inventory)| inventory.sample.len())?;
        let small = self.time_reads(&plan.source, &inventory.sample, SMALL_READ_BYTES).await?;
        let per_version = small.elapsed.as_secs_f64() / small.objects as f64 * REQUESTS_PER_VERSION;

        let largest =
            listed().filter_map(|(plan, inventory)| Some((plan, inventory.largest.clone()?)));
        let (plan, object) = largest.max_by_key(|(_, (_, size_bytes))| *size_bytes)?;

        // The time of a short read is that of its request, which is counted above.
        let is_large = object.1 > LARGE_READ_BYTES / 32;
        let mut per_byte = 0.0;
        if is_large {
            let large = self.time_reads(&plan.source, &[object], LARGE_READ_BYTES).await?;
            per_byte = large.elapsed.as_secs_f64() / large.size_bytes as f64;
        }

        Some((versions as f64 * per_version + size_bytes as f64 * per_byte).ceil() as u64)
    }

    /// Reads the start of all objects at once. None: none could be read.
    async fn time_reads(
        &mut self,
        bucket: &BucketAtSource,
        objects: &[(String, u64)],
        bytes_max: u64,
    ) -> Option<TimedReads> {
        let began = Instant::now();
        let reads = objects.iter().map(|(key, _)| read_start(bucket, key, bytes_max));
        let sizes = Vec::from_iter(join_all(reads).await.into_iter().flatten());

        let timed = TimedReads {
            objects: sizes.len() as u64,
            size_bytes: sizes.iter().sum(),
            elapsed: began.elapsed(),
        };
        self.sampled_objects += timed.objects;
        self.sampled_bytes += timed.size_bytes;
        (timed.size_bytes > 0).then_some(timed)
    }

    pub fn text(&self) -> String {
        let time = match self.seconds {
            None => "unknown, because no object could be read".to_owned(),
            Some(seconds) => format!(
                "{}, from {} timed reads ({}) by this machine. Writing and verifying in the \
                 cluster take additional time",
                humantime::format_duration(Duration::from_secs(seconds)),
                self.sampled_objects,
                bytes(self.sampled_bytes)
            ),
        };

        let or_unknown =
            |amount: Option<i64>| amount.map_or("unknown (no prices)".to_owned(), dollars);
        format!(
            "Estimated time: {time}.\nEstimated cost: transfer out of the source {}, without \
             request fees; storage of one copy per month {}.",
            or_unknown(self.transfer_nano_usd),
            or_unknown(self.storage_month_nano_usd)
        )
    }
}

struct TimedReads {
    objects: u64,
    size_bytes: u64,
    elapsed: Duration,
}

/// Returns how many bytes it has read.
async fn read_start(bucket: &BucketAtSource, key: &str, bytes_max: u64) -> Option<u64> {
    let mut request = SourceRequest { key, ..SourceRequest::default() };
    let range = HeaderValue::try_from(format!("bytes=0-{}", bytes_max - 1)).ok()?;
    request.headers.insert(RANGE, range);

    let mut body = bucket.client.send(request).await.ok()?.into_body();
    let mut size_bytes = 0;
    while size_bytes < bytes_max
        && let Some(chunk) = body.try_next().await.ok()?
    {
        size_bytes += chunk.len() as u64;
    }
    Some(size_bytes)
}

fn transfer_cost(plan: &BucketPlan) -> Option<i64> {
    let book = store::book(plan.source.client.source_bucket()).ok()??;
    let price = terms::egress(&book, "internet")?;
    rounded(&book, book.for_bytes(price, plan.remaining_bytes())).ok()
}
