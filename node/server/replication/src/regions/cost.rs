//! Estimates the cost of replicating a bucket to one destination, from the price books of both regions. It lists the
//! bucket's versions, and changes nothing. If a book lacks a price, the amount is absent and never zero.

pub mod first_copy;

#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use vaultaire_cluster::error::Error;
use vaultaire_data::archives::requests::RestorePrices;
use vaultaire_data::buckets::version_pages::VersionPages;
use vaultaire_data::pricing::gather;
use vaultaire_data::region_clients;
use vaultaire_learner::live::terms;
use vaultaire_proto::catalog::{ListedVersion, queries};
use vaultaire_proto::money::NanoUsd;
use vaultaire_proto::object::archived::RestoreSpeed;
use vaultaire_proto::object::replication_status::ReplicationStatus;
use vaultaire_proto::object::{Body, Version, VersionEntry};
use vaultaire_proto::prices::Book;
use vaultaire_proto::prices::copying::{CopyFees, UploadPrices};
use vaultaire_proto::prices::exact::ExactAmount;
use vaultaire_proto::region::{RegionAnswer, RegionRequest, RemoteBucket, TierPrice};
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::replication::ReplicationRule;
use vaultaire_proto::transfer::Volume;
use vaultaire_proto::{BackendId, Consistency, ObjectKey, TimeMs};
use vaultaire_runtime::admin;
use vaultaire_storage::region::RegionError;

use crate::regions::ReplicationContext;
use crate::regions::lineage::shared_epoch;
use crate::regions::transfer::RESTORED_DAYS;

const FRESH: Consistency = Consistency::Linearizable;
const PAGE: usize = 5000;
const DAY_MS: u64 = 24 * 3_600_000;
const MONTH_MS: u64 = 30 * DAY_MS;
/// The names under which a price book may list egress to another region, if it has no price for the remote's own name.
const DESTINATIONS: [&str; 2] = ["other-region", "internet"];

/// The proposed rules for one destination.
#[derive(Clone, Debug)]
pub struct Planned {
    pub rules: Vec<ReplicationRule>,
    /// Whether the existing versions would be replicated too.
    pub has_pass: bool,
    /// Whether the bucket has replicated there before.
    pub was_linked: bool,
}

pub async fn estimate(
    ctx: &ReplicationContext,
    bucket: &Bucket,
    mut planned: Planned,
) -> Result<admin::ReplicationCost, Error> {
    planned.rules.sort_by_key(|rule| Reverse(rule.priority));
    let catalog = ctx.proposer.catalog();
    let prefix = match planned.rules.as_slice() {
        [only] => only.filter.prefix.clone().unwrap_or_default(),
        _ => String::new(),
    };
    let (here, there) = (here(ctx, bucket).await?, there(ctx, bucket, &planned.rules).await?);
    let mut survey = Survey::new(planned, here, there, bucket.created..ctx.proposer.clock().now());

    let mut pages = VersionPages::new(bucket.id, prefix, PAGE);
    while let Some(page) = pages.next(catalog).await? {
        for ListedVersion { key, entry, .. } in &page {
            match entry {
                VersionEntry::Object(version) => survey.add(key, version),
                VersionEntry::DeleteMarker(_) => survey.add_marker(key, entry.replication()),
            }
        }
    }
    Ok(survey.priced())
}

/// The prices of this region.
#[derive(Debug)]
struct Here {
    /// The price book, with the names of the cluster's tiers. The error tells the operator what to do.
    book: Result<Book, String>,
    hot: String,
    tiers: BTreeMap<BackendId, String>,
}

async fn here(ctx: &ReplicationContext, bucket: &Bucket) -> Result<Here, Error> {
    let book = match gather::bucket_book(&ctx.objects, bucket).await {
        Err(Error::Unmet(why)) => Err(why),
        book => Ok(book?),
    };
    let rows = queries::backends(ctx.proposer.catalog(), FRESH).await?;
    let tiers = rows.iter().map(|row| (row.id, row.tier().to_owned())).collect();
    Ok(Here { book, hot: gather::hot_tier(&ctx.objects), tiers })
}

/// The prices that the destination has reported.
#[derive(Debug)]
struct There {
    /// One for each rule. The error says why there are none.
    prices: Result<Vec<TierPrice>, String>,
    sends_back: bool,
    /// Whether it is a plain S3 service.
    is_foreign: bool,
}

async fn there(
    ctx: &ReplicationContext,
    bucket: &Bucket,
    rules: &[ReplicationRule],
) -> Result<There, Error> {
    let Some(ReplicationRule { remote, destination, .. }) = rules.first() else {
        return Ok(There { prices: Ok(Vec::new()), sends_back: false, is_foreign: false });
    };
    let to = region_clients::remote_bucket(ctx.proposer.catalog(), bucket.id, destination.clone())
        .await?;
    let site_epoch = shared_epoch(ctx.proposer.catalog(), bucket.id, remote, destination).await?;
    let to = RemoteBucket { site_epoch, ..to };
    let storage_classes = rules.iter().map(|rule| rule.storage_class.clone()).collect();
    let request = RegionRequest::Inspect { to, storage_classes, needs_lock: false };
    let region = ctx.regions.named(remote).await?;
    let is_foreign = region.foreign().is_some();
    let (why, sends_back) = match region_clients::ask(&*region, request).await {
        Ok(RegionAnswer::Greeting { prices, sends_back, .. }) if prices.len() == rules.len() => {
            return Ok(There { prices: Ok(prices), sends_back, is_foreign });
        }
        Ok(RegionAnswer::Greeting { sends_back, .. }) => {
            ("does not report its prices: look them up at its provider".to_owned(), sends_back)
        }
        Ok(other) => (RegionError::unexpected(&other).to_string(), false),
        Err(error) => (error.to_string(), false),
    };
    Ok(There { prices: Err(format!("{remote} {why}")), sends_back, is_foreign })
}

#[derive(Clone, Copy, Debug, Default)]
struct Sum {
    versions: u64,
    volume: Volume,
    size_bytes: u64,
    /// The size after rounding up to the destination's minimum billed size.
    billed_bytes: u64,
}

impl Sum {
    fn add(&mut self, version: &Version, billed_bytes_min: u64) {
        self.versions += 1;
        self.volume.add(Volume::of(version));
        self.size_bytes = self.size_bytes.saturating_add(version.size_bytes);
        self.billed_bytes =
            self.billed_bytes.saturating_add(version.size_bytes.max(billed_bytes_min));
    }
}

/// Totals by the local tier that is read, and by the index of the rule.
type Sums = BTreeMap<(String, usize), Sum>;

/// Sums up the versions of a bucket.
#[derive(Debug)]
struct Survey {
    planned: Planned,
    here: Here,
    there: There,
    now: TimeMs,
    /// How far back writes count as recent.
    recent_ms: u64,
    recent: Sums,
    existing: Sums,
    /// The restore costs, by archive tier.
    restores: BTreeMap<String, RestorePrices>,
    archived: Sum,
    known: u64,
    /// The last key of which a version or a delete marker would be sent. The listing has the newest first.
    sent_key: Option<ObjectKey>,
}

impl Survey {
    fn new(planned: Planned, here: Here, there: There, life: std::ops::Range<TimeMs>) -> Self {
        // The first minutes of a bucket say little about a month.
        let recent_ms = life.end.since_ms(life.start).clamp(DAY_MS, MONTH_MS);
        let (recent, existing, restores) = Default::default();
        let (now, archived) = (life.end, Sum::default());
        Self {
            planned,
            here,
            there,
            now,
            recent_ms,
            recent,
            existing,
            restores,
            archived,
            known: 0,
            sent_key: None,
        }
    }

    /// Adds a version if the replication of existing objects would select it.
    fn add(&mut self, key: &ObjectKey, version: &Version) {
        let mut rules = self.planned.rules.iter().enumerate();
        let found = rules.find(|(_, rule)| rule.selects(key, &version.attributes.tags));
        let found = found.filter(|(_, rule)| !rule.excludes_object(version));
        let Some((place, rule)) = found else { return };
        let price = self.there.prices.iter().flatten().nth(place);
        let billed_bytes_min = price.map_or(0, |price| price.billed_bytes_min);
        let (is_own, is_known) = match version.replication.status {
            ReplicationStatus::Unasked | ReplicationStatus::Local | ReplicationStatus::Failed => {
                (true, false)
            }
            ReplicationStatus::Completed | ReplicationStatus::Pending => {
                (true, self.planned.was_linked)
            }
            ReplicationStatus::Replica => (false, self.there.sends_back),
        };
        // A new version is sent before it changes tier, and a new replica is not forwarded.
        if is_own && self.now.since_ms(version.modified) <= self.recent_ms {
            let sum = self.recent.entry((self.here.hot.clone(), place)).or_default();
            sum.add(version, billed_bytes_min);
        }
        if !self.planned.has_pass {
            return;
        }

        // A plain S3 service gets only the newest version of a key, and the locked ones.
        let is_superseded = self.there.is_foreign && self.sent_key.as_ref() == Some(key);
        if is_superseded && !version.has_shared_lock(self.now) {
            return;
        }

        let stays_archived = version.archived.is_some() && !rule.restores_archives;
        if !stays_archived {
            self.sent_key = Some(key.clone());
        }

        if is_known {
            self.known += 1;
        } else if stays_archived {
            self.archived.add(version, 0);
        } else {
            let tier = self.here.tier_of(version);
            if version.archived.as_ref().is_some_and(|archived| !archived.is_readable(self.now)) {
                let restores = self.restores.entry(tier.clone()).or_default();
                restores.add(self.here.book.as_ref().ok(), version, RESTORED_DAYS, self.now);
            }
            self.existing.entry((tier, place)).or_default().add(version, billed_bytes_min);
        }
    }

    /// A delete marker costs nothing, but may be sent in the place of the versions below it.
    fn add_marker(&mut self, key: &ObjectKey, status: ReplicationStatus) {
        let rule = self.planned.rules.iter().find(|rule| rule.selects(key, &[]));
        if status != ReplicationStatus::Local && rule.is_some_and(|rule| rule.sends_markers) {
            self.sent_key = Some(key.clone());
        }
    }

    fn priced(&self) -> admin::ReplicationCost {
        let remote = self.planned.rules.first().map_or("", |rule| &rule.remote);
        let book = self.here.book.as_ref().ok();
        let egress = self.here.egress(remote);
        let price = egress.map(|(_, price)| price);
        let restores = self.restores.values().map(|prices| {
            // An archive without the cheapest speed restores at its usual one.
            let offer = prices.of(RestoreSpeed::Bulk).or_else(|| prices.of(RestoreSpeed::Standard));
            offer.filter(|_| prices.unpriced == 0).map(|(amount, _)| amount)
        });
        let existing = admin::ReplicasCost {
            restores_nano_usd: restores.sum(),
            ..self.cost(&self.existing, price, MONTH_MS)
        };
        let tiers = self.there.prices.iter().flatten().map(|price| price.tier.clone());
        admin::ReplicationCost {
            existing: self.planned.has_pass.then_some(existing),
            month: Some(self.cost(&self.recent, price, self.recent_ms)),
            recent_ms: self.recent_ms,
            archived_versions: self.archived.versions,
            archived_bytes: self.archived.size_bytes,
            known_versions: self.known,
            price_book: book.map(|book| book.name.clone()).unwrap_or_default(),
            egress_to: egress.map(|(to, _)| to.to_owned()).unwrap_or_default(),
            egress_nano_usd: price.and_then(|price| i64::try_from(price.0).ok()),
            tiers: tiers.collect::<BTreeSet<_>>().into_iter().collect(),
            unknown: self.unknown(remote, price),
        }
    }

    /// Prices the writes of the period `within_ms`, extrapolated to a month.
    fn cost(&self, sums: &Sums, egress: Option<NanoUsd>, within_ms: u64) -> admin::ReplicasCost {
        let in_month =
            |amount: i128| amount.saturating_mul(MONTH_MS.into()) / i128::from(within_ms);
        let count = |of: fn(&Sum) -> u64| {
            let all = sums.values().map(|sum| i128::from(of(sum))).sum();
            u64::try_from(in_month(all)).unwrap_or(u64::MAX)
        };
        let total = |of: &dyn Fn(&str, usize, &Sum) -> Option<i128>| {
            let all: Option<i128> =
                sums.iter().map(|((tier, rule), sum)| of(tier, *rule, sum)).sum();
            all.map(|all| i64::try_from(in_month(all)).unwrap_or(i64::MAX))
        };
        let book = self.here.book.as_ref().ok();
        let far = |rule: usize| {
            let price = self.there.prices.iter().flatten().nth(rule)?;
            Some((price, price.gibibyte_month?))
        };
        let nano_usd = |amount: ExactAmount| Some(book?.rounded(amount)?.0);
        let fees = |tier: &str, sum: &Sum| self.here.fees(tier, sum.volume);
        admin::ReplicasCost {
            versions: count(|sum| sum.versions),
            size_bytes: count(|sum| sum.size_bytes),
            egress_nano_usd: total(&|_, _, sum| nano_usd(book?.for_bytes(egress?, sum.size_bytes))),
            retrieval_nano_usd: total(&|tier, _, sum| nano_usd(fees(tier, sum)?.retrieval)),
            reads_nano_usd: total(&|tier, _, sum| nano_usd(fees(tier, sum)?.gets)),
            restores_nano_usd: Some(0),
            writes_nano_usd: total(&|_, rule, sum| {
                Some(upload_prices(far(rule)?.0).total(sum.volume.transfer).0)
            }),
            storage_nano_usd: total(&|_, rule, sum| {
                let (price, gibibyte) = far(rule)?;
                let beside =
                    i128::from(price.object_month).checked_mul(sum.volume.transfer.blobs.into())?;
                (i128::from(gibibyte).checked_mul(sum.billed_bytes.into())? >> 30)
                    .checked_add(beside)
            }),
        }
    }

    /// Advice for the operator about each missing price.
    fn unknown(&self, remote: &str, egress: Option<NanoUsd>) -> Vec<String> {
        let mut unknown = BTreeSet::new();
        match &self.here.book {
            Err(why) => _ = unknown.insert(why.clone()),
            Ok(book) => {
                if egress.is_none() {
                    unknown.insert(format!(
                        "the price book {} has no egress to {remote}: add `[[egress]]` with `to = \"{remote}\"` and `gb`, and give it to `vaultaire tier prices`",
                        book.name
                    ));
                }
                let tiers = self.existing.keys().map(|(tier, _)| tier);
                unknown.extend(tiers.filter(|tier| book.tier(tier).is_none()).map(|tier| {
                    format!(
                        "tier {tier} has no price: set one with `vaultaire tier price {tier} PRICE`"
                    )
                }));
                let archives = self.restores.iter().filter(|(_, prices)| prices.unpriced > 0);
                unknown.extend(archives.filter(|(tier, _)| book.tier(tier).is_some()).map(
                    |(tier, _)| {
                        format!(
                            "the price of tier {tier} does not cover restores: set an archive \
                        price with `vaultaire tier price {tier} PRICE`"
                        )
                    },
                ));
            }
        }
        match &self.there.prices {
            Err(why) => _ = unknown.insert(why.clone()),
            Ok(prices) => {
                let lacking = prices.iter().filter(|price| price.gibibyte_month.is_none());
                unknown.extend(lacking.map(|TierPrice { tier, .. }| {
                    format!("tier {tier} of {remote} has no price: run `vaultaire tier prices BOOK {tier}=PRICE` there")
                }));
            }
        }
        unknown.into_iter().collect()
    }
}

fn upload_prices(price: &TierPrice) -> UploadPrices {
    UploadPrices {
        blob: NanoUsd(price.put.into()),
        start: NanoUsd(price.multipart_start.into()),
        part: NanoUsd(price.part.into()),
    }
}

impl Here {
    /// The price of a gigabyte that is sent to a remote, with its name in the book.
    fn egress<'a>(&self, remote: &'a str) -> Option<(&'a str, NanoUsd)> {
        let book = self.book.as_ref().ok()?;
        let mut names = [remote].into_iter().chain(DESTINATIONS);
        names.find_map(|to| Some((to, terms::egress(book, to)?)))
    }

    /// In a bucket's book, retrieval includes the egress from a cloud backend to the nodes.
    fn fees(&self, tier: &str, volume: Volume) -> Option<CopyFees> {
        let book = self.book.as_ref().ok()?;
        Some(book.copy_fees(&book.tiers[book.tier(tier)?], volume))
    }

    /// The tier of a version's first blob. Listings omit the parts of a large object.
    fn tier_of(&self, version: &Version) -> String {
        let blob = match &version.body {
            Body::Whole(blob) => Some(blob),
            Body::Parts(parts) => parts.first().map(|part| &part.blob),
            Body::Manifest { .. } | Body::Original { .. } => None,
        };
        let held = blob.and_then(|blob| self.tiers.get(&blob.copies.first()?.backend));
        held.or(version.tiered.as_ref().map(|sent| &sent.tier)).unwrap_or(&self.hot).clone()
    }
}
