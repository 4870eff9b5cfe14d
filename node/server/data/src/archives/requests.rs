//! Restores from archive tiers that an operator requests: estimates their cost at each speed, and commits the requests.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use tokio::sync::mpsc;
use vaultaire_cluster::catalog::commands::rejected;
use vaultaire_cluster::error::Error;
use vaultaire_proto::command::archives::RequestRestore;
use vaultaire_proto::command::{Target, shard_of};
use vaultaire_proto::object::archived::RestoreSpeed;
use vaultaire_proto::object::{Body, Location, Version};
use vaultaire_proto::prices::{Book, Restore, Tier};
use vaultaire_proto::row::Bucket;
use vaultaire_proto::tier_prices::TierPrices;
use vaultaire_proto::{Consistency, ObjectKey, Operation, Rejection, Response, TimeMs};
use vaultaire_runtime::admin;

use crate::buckets::object_pages::ObjectPages;
use crate::packs;
use crate::pricing::gather;
use crate::tiers::TiersContext;

const IN_FLIGHT: usize = 64;

const DAY_MS: u64 = 24 * 3_600_000;

/// Converts the monthly storage prices of a price book to daily ones.
const MONTH_DAYS: i128 = 30;

/// The provider whose restore moves a blob out of the archive, and bills the rest of its minimum storage duration.
const ABANDONS: &str = "Azure Blob Storage";

/// What restoring some versions costs, by speed.
#[derive(Clone, Debug, Default)]
pub struct RestorePrices {
    /// For each speed: the cost in nano-dollars, the longest duration in hours, and the number of versions.
    speeds: BTreeMap<RestoreSpeed, (i128, u32, u64)>,
    versions: u64,
    pub unpriced: u64,
    packs: BTreeSet<Location>,
    tier_prices: Option<TierPrices>,
}

impl RestorePrices {
    /// Prices a tier that has a built-in book by that book. The book of the cluster's tiers does not say how each
    /// provider bills a restored copy.
    pub fn with_books_of(tier_prices: TierPrices) -> Self {
        Self { tier_prices: Some(tier_prices), ..Self::default() }
    }

    /// Adds a version that is currently archived. A pack is restored as a whole, so it is counted once.
    pub async fn add_stored(
        &mut self,
        ctx: &TiersContext,
        book: Option<&Book>,
        version: &Version,
        days: u32,
    ) -> Result<(), Error> {
        if version.pack().is_some_and(|pack| self.packs.contains(&pack)) {
            return Ok(());
        }
        let pack = packs::describe(ctx.proposer.catalog(), version.pack()).await?;
        let whole = pack.map(|pack| Version {
            size_bytes: pack.size_bytes,
            compression_saved_bytes: 0,
            ..version.clone()
        });
        self.add(book, whole.as_ref().unwrap_or(version), days, ctx.proposer.clock().now());
        Ok(())
    }

    /// Adds a version without querying the catalog, as if it were not in a pack.
    pub fn add(&mut self, book: Option<&Book>, version: &Version, days: u32, now: TimeMs) {
        let tier = version.tiered.as_ref().map(|tiered| tiered.tier.as_str());
        let class = self.tier_prices.as_ref().and_then(|prices| prices.of(tier?));
        let priced = match class.filter(|class| class.is_built_in) {
            Some(class) => Some((&class.book, class.tier())),
            None => book.and_then(|book| Some((book, book.tiers.get(book.tier(tier?)?)?))),
        };
        let Some((book, tier)) = priced.filter(|(_, tier)| !tier.speeds.is_empty()) else {
            self.unpriced += 1;
            return;
        };
        self.versions += 1;
        self.packs.extend(version.pack());
        let remaining_duration = remaining_duration(book, tier, version, now);
        for offered in &tier.speeds {
            let Some(speed) = speed_named(&offered.name) else { continue };
            let sum = self.speeds.entry(speed).or_default();
            let amount =
                price(book, &offered.restore, version, days).saturating_add(remaining_duration);
            *sum = (sum.0.saturating_add(amount), sum.1.max(offered.restore.hours), sum.2 + 1);
        }
    }

    /// The cost and duration at one speed, if all archives involved offer it.
    pub fn of(&self, speed: RestoreSpeed) -> Option<(i64, u32)> {
        let (amount, hours, versions) = self.speeds.get(&speed)?;
        let nano_usd = i64::try_from(*amount).unwrap_or(i64::MAX);
        (*versions == self.versions).then_some((nano_usd, *hours))
    }

    fn offers(&self) -> Vec<admin::RestoreOffer> {
        let offers = RestoreSpeed::ALL.into_iter().filter_map(|speed| {
            let (nano_usd, hours) = self.of(speed)?;
            Some(admin::RestoreOffer { speed: speed.name().to_owned(), hours, nano_usd })
        });
        let mut offers: Vec<_> = offers.collect();
        offers.sort_by_key(|offer| offer.nano_usd);
        offers
    }
}

/// Parses the name of a speed in a price book. Azure calls its fast speed `high`.
fn speed_named(name: &str) -> Option<RestoreSpeed> {
    match name {
        "high" => Some(RestoreSpeed::Expedited),
        _ => RestoreSpeed::parse(name),
    }
}

/// Whether the price of a restore includes the early deletion fee.
pub fn restore_ends_duration(book: &Book) -> bool {
    book.provider == ABANDONS
}

/// The early deletion fee for a blob whose restore ends its minimum storage duration prematurely.
fn remaining_duration(book: &Book, tier: &Tier, version: &Version, now: TimeMs) -> i128 {
    if !restore_ends_duration(book) {
        return 0;
    }
    let since = version.tiered.as_ref().map_or(version.modified, |tiered| tiered.since);
    let stayed = now.since_ms(since) / DAY_MS;
    let left = u64::from(tier.min_duration_days).saturating_sub(stayed);
    let per_gigabyte = tier.storage.0.saturating_mul(i128::from(left)) / MONTH_DAYS;
    per_gigabyte.saturating_mul(i128::from(version.billed_bytes()))
        / i128::from(book.gigabyte.bytes())
}

/// The cost of a restore: a request for each blob, the retrieval, and the storage of the copies in the hot tier.
fn price(book: &Book, restore: &Restore, version: &Version, days: u32) -> i128 {
    let blobs = match &version.body {
        Body::Whole(_) | Body::Original { .. } => 1,
        Body::Parts(parts) => parts.len() as i128,
        Body::Manifest { parts } => i128::from(*parts),
    };
    let kept = book.hot_tier().storage.0.saturating_mul(i128::from(days)) / MONTH_DAYS;
    let per_gigabyte = restore.retrieval.0.saturating_add(kept);
    let of_bytes = per_gigabyte.saturating_mul(i128::from(version.billed_bytes()));
    let of_bytes = of_bytes / i128::from(book.gigabyte.bytes());
    restore.request.0.saturating_mul(blobs).saturating_add(of_bytes)
}

/// Restores objects of one bucket, or only estimates the cost.
pub struct Restoring {
    pub ctx: Arc<TiersContext>,
    pub bucket: Bucket,
    pub days: u32,
    /// `None`: only the cost is estimated.
    pub speed: Option<RestoreSpeed>,
}

type ProgressSender = mpsc::Sender<Result<admin::RestoreObjectsResponse, Error>>;

/// The running totals of one request.
struct Tally {
    counts: admin::RestoreObjectsResponse,
    prices: RestorePrices,
}

impl Tally {
    fn response(&self, done: bool) -> admin::RestoreObjectsResponse {
        let offers = self.prices.offers();
        let unpriced_objects = self.prices.unpriced;
        admin::RestoreObjectsResponse { offers, unpriced_objects, done, ..self.counts.clone() }
    }
}

impl Restoring {
    /// Restores one object, or all with a prefix.
    pub async fn run(
        self,
        one: Option<(ObjectKey, Version)>,
        prefix: String,
        progress: &ProgressSender,
    ) -> Result<(), Error> {
        let book = gather::cluster_book(&self.ctx.objects).await.ok();
        let tier_prices =
            TierPrices::read(self.ctx.proposer.catalog(), Consistency::Linearizable).await?;
        let prices = RestorePrices::with_books_of(tier_prices);
        let mut tally = Tally { counts: admin::RestoreObjectsResponse::default(), prices };

        if let Some((key, version)) = one {
            self.restore(&mut tally, book.as_ref(), vec![(key, version)]).await?;
        } else {
            let mut pages = ObjectPages::new(self.bucket.id, prefix);
            while let Some(page) = pages.next(self.ctx.proposer.catalog()).await? {
                let objects = page.into_iter().map(|object| (object.key, object.version)).collect();
                self.restore(&mut tally, book.as_ref(), objects).await?;
                if progress.send(Ok(tally.response(false))).await.is_err() {
                    return Ok(());
                }
            }
        }
        let _ = progress.send(Ok(tally.response(true))).await;
        Ok(())
    }

    async fn restore(
        &self,
        tally: &mut Tally,
        book: Option<&Book>,
        objects: Vec<(ObjectKey, Version)>,
    ) -> Result<(), Error> {
        let now = self.ctx.proposer.clock().now();
        let mut wanted = Vec::new();
        for (key, version) in objects {
            let Some(archived) = &version.archived else { continue };
            let is_underway = archived.restore.is_some_and(|restore| restore.is_underway);
            if is_underway || archived.is_readable(now) {
                tally.counts.readable_objects += 1;
                continue;
            }
            tally.counts.objects += 1;
            tally.counts.size_bytes = tally.counts.size_bytes.saturating_add(version.size_bytes);
            tally.prices.add_stored(&self.ctx, book, &version, self.days).await?;
            wanted.push((key, version));
        }
        let Some(speed) = self.speed else { return Ok(()) };
        let asked: Vec<_> =
            wanted.into_iter().map(|(key, version)| self.request(key, version, speed)).collect();
        stream::iter(asked).buffer_unordered(IN_FLIGHT).try_collect::<Vec<()>>().await?;
        Ok(())
    }

    async fn request(
        &self,
        key: ObjectKey,
        version: Version,
        speed: RestoreSpeed,
    ) -> Result<(), Error> {
        request(&self.ctx, &self.bucket, key, (&version, self.days, speed)).await
    }
}

/// Requests the restore of one version, unless it is already requested or readable.
pub async fn request(
    ctx: &TiersContext,
    bucket: &Bucket,
    key: ObjectKey,
    (version, days, speed): (&Version, u32, RestoreSpeed),
) -> Result<(), Error> {
    let shard = shard_of(bucket.id, &key, ctx.proposer.catalog().cluster().shards);
    let subject = key.clone();
    let Bucket { id: bucket, generation: bucket_generation, .. } = *bucket;
    let target = Target { bucket, bucket_generation, key };
    let request =
        RequestRestore { target, version: version.id, days, speed, renews: false, replaces: None };
    match ctx.proposer.commit(shard, Operation::RequestRestore(request)).await? {
        // The version may have been deleted or moved out of its archive meanwhile.
        Response::RestoreRequested { .. }
        | Response::Rejected(
            Rejection::NotArchived | Rejection::NoSuchVersion | Rejection::NoSuchBucket,
        ) => Ok(()),
        Response::Rejected(rejection) => Err(rejected(subject.as_str(), rejection)),
        _ => Err(Error::UnexpectedAnswer { question: "restore" }),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use vaultaire_proto::object::{Attributes, Blob, TierAssignment};
    use vaultaire_proto::{ETag, UserId, VersionId};

    use super::*;

    #[test]
    fn azure_bills_the_rest_of_a_stay_too() {
        let book = vaultaire_proto::prices::books::named("azure-eastus").unwrap();
        let tiered = TierAssignment { tier: "Archive".to_owned(), since: TimeMs(0), transition: 1 };
        let version = Version {
            id: VersionId::default(),
            null: true,
            owner: UserId(1),
            size_bytes: 100 << 30,
            etag: ETag::whole([0; 16]),
            checksum: None,
            modified: TimeMs(0),
            compression_saved_bytes: 0,
            place_epoch: 1,
            is_migrated: false,
            alias: None,
            attributes: Attributes::default(),
            body: Body::Whole(Blob::default()),
            tiered: Some(tiered),
            archived: None,
            replication: Default::default(),
        };
        let price = |speed, day: u64| {
            let mut prices = RestorePrices::default();
            prices.add(Some(&book), &version, 3, TimeMs(day * DAY_MS));
            prices.of(speed).unwrap().0
        };
        // 100 GB for 150 days at 0.00099 dollars a month.
        let rest = price(RestoreSpeed::Standard, 30) - price(RestoreSpeed::Standard, 180);
        assert_eq!(rest, 495_000_000);
        assert!(price(RestoreSpeed::Expedited, 180) > 4 * price(RestoreSpeed::Standard, 180));

        // The same holds beside tiers of other providers.
        let row = |name: &str, price: &str| vaultaire_proto::row::Tier {
            name: name.to_owned(),
            storage_class: String::new(),
            price: price.to_owned(),
        };
        let rows = vec![row("Archive", "azure-eastus/Archive"), row("hot", "self-hosted/fast")];
        let tier_prices = TierPrices::new(String::new(), rows);
        let combined = crate::pricing::book::of_cluster(&tier_prices, "hot").unwrap();

        let mut prices = RestorePrices::with_books_of(tier_prices);
        prices.add(Some(&combined), &version, 3, TimeMs(30 * DAY_MS));
        assert_eq!(prices.of(RestoreSpeed::Standard).unwrap().0, price(RestoreSpeed::Standard, 30));
    }
}
