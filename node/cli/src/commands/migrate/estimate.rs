//! Estimates the time of a migration from a few timed reads at the source, and its cost from price books.

use std::time::Duration;

use futures::TryStreamExt;
use futures::future::join_all;
use reqwest::header::{HeaderValue, RANGE};
use serde::Serialize;
use tokio::time::Instant;
use vaultaire_cluster::error::Error;
use vaultaire_learner::live::terms;
use vaultaire_learner::stake::rounded;
use vaultaire_planning::learning::adopted::store;
use vaultaire_proto::prices::Book;
use vaultaire_proto::prices::exact::ExactAmount;
use vaultaire_proto::row::CopyPolicy;
use vaultaire_proto::tier_prices::PriceClass;
use vaultaire_proto::transfer::{PART_BYTES, Volume};
use vaultaire_runtime::admin::{self, MigrationStage};
use vaultaire_storage::source_bucket::SourceRequest;

use super::inspection::BucketPlan;
use super::session::Session;
use super::source::BucketAtSource;
use crate::client::Client;
use crate::output::{bytes, dollars};

const SMALL_READ_BYTES: u64 = 4 << 10;
const LARGE_READ_BYTES: u64 = 32 << 20;

/// A move reads an object, and its tags.
const REQUESTS_PER_VERSION: f64 = 2.0;

/// None: it is unknown.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Estimate {
    seconds: Option<u64>,
    sampled_objects: u64,
    sampled_bytes: u64,
    transfer_nano_usd: Option<i64>,
    upload_nano_usd: Option<i64>,
    /// Requests, retrieval and egress for verifying the copies when the migration finishes.
    read_back_nano_usd: Option<i64>,
    storage_month_nano_usd: Option<i64>,
}

impl Estimate {
    pub async fn make(
        session: &Session,
        buckets: &[BucketPlan],
        tier: &admin::Tier,
    ) -> Result<Self, Error> {
        let book = session
            .retry(async |client: Client| client.call(admin::GetPriceBookRequest {}).await)
            .await?;
        let book = Book::parse(&book.text).ok();

        let mut estimate =
            Self { transfer_nano_usd: buckets.iter().map(transfer_cost).sum(), ..Self::default() };
        if let Some(class) = PriceClass::find(book.as_ref(), &tier.price) {
            estimate.price_destination(buckets, tier, &class);
        }

        let size_bytes = buckets.iter().map(BucketPlan::remaining_bytes).sum();
        estimate.seconds = estimate.measure(buckets, size_bytes).await;
        Ok(estimate)
    }

    fn price_destination(
        &mut self,
        buckets: &[BucketPlan],
        tier: &admin::Tier,
        class: &PriceClass,
    ) {
        let mut moved = Volume::default();
        let mut verified = Volume::default();
        for plan in buckets.iter().filter(|plan| !plan.is_finished()) {
            let totals = plan.inventory.as_ref().map(|listed| listed.totals).unwrap_or_default();
            let indexed = plan.state.migration.as_ref();
            let indexed = indexed.filter(|_| plan.state.stage() != MigrationStage::Indexing);
            let versions = indexed.map_or(totals.versions, |migration| migration.originals);

            moved.add(volume(versions, plan.remaining_bytes()));
            // The final check also reads the objects that earlier runs have moved.
            verified.add(volume(totals.versions, totals.size_bytes));
        }

        let book = &class.book;
        let copies = CopyPolicy::default().count.min(tier.disks).max(1);
        let upload = book.copy_fees(class.tier(), moved).upload.times(copies.into());
        let storage = book.for_bytes(class.tier().storage, moved.size_bytes);

        self.upload_nano_usd = rounded(book, upload).ok();
        self.read_back_nano_usd = rounded(book, read_back(tier, class, verified)).ok();
        self.storage_month_nano_usd = rounded(book, storage).ok();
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
             request fees; uploads to the tier {}; reading the copies back {}; storage of one copy \
             per month {}.",
            or_unknown(self.transfer_nano_usd),
            or_unknown(self.upload_nano_usd),
            or_unknown(self.read_back_nano_usd),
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

/// A move keeps the parts of an object, whose sizes are not listed. They are assumed to have the common default size.
fn volume(versions: u64, size_bytes: u64) -> Volume {
    Volume::of_totals(versions + size_bytes / PART_BYTES, size_bytes)
}

fn read_back(tier: &admin::Tier, class: &PriceClass, volume: Volume) -> ExactAmount {
    let fees = class.book.copy_fees(class.tier(), volume);

    // Only the size of an archived copy is checked.
    if class.tier().restore.is_some() {
        return fees.gets;
    }

    let is_in_cloud = tier.disks == 0;
    let sent_bytes = if is_in_cloud { volume.size_bytes } else { 0 };
    fees.read() + class.book.for_bytes(terms::egress_to_nodes(class), sent_bytes)
}

fn transfer_cost(plan: &BucketPlan) -> Option<i64> {
    let book = store::book(plan.source.client.source_bucket()).ok()??;
    let price = terms::egress(&book, "internet")?;
    rounded(&book, book.for_bytes(price, plan.remaining_bytes())).ok()
}
