//! Totals the data that an evacuation has to move, and estimates its cost. `--max-usd` relies on the estimate, so
//! where a fee is uncertain, the higher one counts: small objects are priced as if they were not written in packs.

use std::collections::BTreeMap;

use vaultaire_cluster::error::Error;
use vaultaire_learner::stake::rounded;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::object::archived::RestoreSpeed;
use vaultaire_proto::object::{Blob, Version};
use vaultaire_proto::prices::copying::CopyFees;
use vaultaire_proto::prices::exact::ExactAmount;
use vaultaire_proto::row::BackendRow;
use vaultaire_proto::tier_prices::{PriceClass, TierPrices};
use vaultaire_proto::transfer::Volume;
use vaultaire_proto::{Consistency, TimeMs};
use vaultaire_runtime::admin;

use super::evacuees::{self, Cursor, Evacuee, RESTORED_DAYS, Repeats, TierBackends};
use crate::archives::requests::{self, RestorePrices};
use crate::pricing::{book, gather};
use crate::stored_operations;
use crate::tiers::TiersContext;
use crate::tiers::mover::version_move::blobs_of;

const FRESH: Consistency = Consistency::Linearizable;

pub async fn make(
    ctx: &TiersContext,
    (from, to): (&str, &str),
    speed: RestoreSpeed,
) -> Result<admin::PlanEvacuationResponse, Error> {
    let catalog = ctx.proposer.catalog();
    let tier = TierBackends::of(&ctx.proposer, from).await?;
    let rows = queries::backends(catalog, FRESH).await?;
    let tier_prices = TierPrices::read(catalog, FRESH).await?;
    let cluster_book = gather::cluster_book(&ctx.objects).await.ok();

    let mut planned = admin::PlanEvacuationResponse {
        cluster: catalog.cluster().cluster.to_string(),
        can_start: stored_operations::are_supported(&ctx.proposer, FRESH).await?,
        bytes_per_second: ctx.move_limits.bytes.per_second(),
        ..admin::PlanEvacuationResponse::default()
    };
    let mut estimate = Estimate::new(&tier_prices, &rows, from, to);
    let mut restores = RestorePrices::with_books_of(tier_prices.clone());
    let mut destination_copies = BTreeMap::new();
    let mut held_copies = 0_u64;

    let mut cursor = Some(Cursor::FIRST);
    while let Some(position) = cursor {
        let (versions, next) = evacuees::scan(ctx, &tier, position, Repeats::Skipped).await?;
        let now = ctx.proposer.clock().now();
        cursor = next;

        for Evacuee { bucket, version, .. } in &versions {
            planned.versions += 1;
            planned.size_bytes = planned.size_bytes.saturating_add(version.billed_bytes());

            if needs_restore(version, now) {
                planned.archived_versions += 1;
                planned.archived_bytes =
                    planned.archived_bytes.saturating_add(version.billed_bytes());
                restores.add_stored(ctx, cluster_book.as_ref(), version, RESTORED_DAYS).await?;
            }

            let written = *destination_copies.entry(bucket.id).or_insert_with(|| {
                let copies = book::copies(&rows, bucket.copies.unwrap_or_default());
                copies.get(to).map_or(1, |count| u64::from(*count))
            });
            for blob in blobs_of(version.clone()) {
                let held = tier.copies_of(&blob);
                held_copies = held_copies.saturating_add(held);

                if let Some(estimate) = estimate.as_mut().filter(|_| held > 0) {
                    estimate.add(version, &blob, Copies { held, written }, now);
                }
            }
        }
    }

    let (restore_nano_usd, restore_hours) = restores.of(speed).unwrap_or_default();
    planned.restore_hours = restore_hours;
    planned.upload_parts = tier.live_blobs(catalog).await?.saturating_sub(held_copies);

    if let Some(estimate) = estimate {
        let fees = estimate.fees().saturating_add(restore_nano_usd);
        planned.nano_usd = (restores.unpriced == 0).then_some(fees);
        planned.egress_nano_usd = estimate.egress();
    }
    Ok(planned)
}

fn needs_restore(version: &Version, now: TimeMs) -> bool {
    version.archived.as_ref().is_some_and(|archived| !archived.is_readable(now))
}

/// The copies of one blob in the source, and those that the destination gets.
#[derive(Clone, Copy)]
struct Copies {
    held: u64,
    written: u64,
}

/// The costs of an evacuation other than restores.
struct Estimate {
    source: Side,
    destination: Side,
    /// By the source's book.
    early_deletion: ExactAmount,
}

impl Estimate {
    /// None: one of the tiers has no price.
    fn new(prices: &TierPrices, rows: &[BackendRow], from: &str, to: &str) -> Option<Self> {
        Some(Self {
            source: Side::new(prices, rows, from)?,
            destination: Side::new(prices, rows, to)?,
            early_deletion: ExactAmount::ZERO,
        })
    }

    fn add(&mut self, version: &Version, blob: &Blob, copies: Copies, now: TimeMs) {
        let volume = Volume::of_blob(blob.size_bytes);
        self.source.volume.add(volume);
        for _ in 0..copies.written {
            self.destination.volume.add(volume);
        }

        let PriceClass { book, class, .. } = &self.source.class;
        let is_in_restore = needs_restore(version, now) && requests::restore_ends_duration(book);
        if book.tiers[*class].min_duration_days == 0 || is_in_restore {
            return;
        }

        let cards = if version.pack().is_some() {
            book.cards(blob.size_bytes)
        } else {
            book.single_cards(blob.size_bytes)
        };
        let entered = version.tiered.as_ref().map_or(version.modified, |sent| sent.since);
        let fee = book.early_deletion(&cards[*class], entered.0 / 1000, now.0 / 1000);
        self.early_deletion += fee.times(copies.held.into());
    }

    fn fees(&self) -> i64 {
        let leaving = self.source.fees().read() + self.early_deletion;

        // Each new copy is read back, and is looked up once more before the former copy is deleted.
        let fees = self.destination.fees();
        let arriving = fees.upload + fees.read() + fees.gets;

        self.source.nano_usd(leaving).saturating_add(self.destination.nano_usd(arriving))
    }

    fn egress(&self) -> i64 {
        self.source.egress().saturating_add(self.destination.egress())
    }
}

/// One of the two tiers. Each has the units of its own book.
struct Side {
    class: PriceClass,
    is_in_cloud: bool,
    /// What is read from it.
    volume: Volume,
}

impl Side {
    fn new(prices: &TierPrices, rows: &[BackendRow], tier: &str) -> Option<Self> {
        let mut backends = rows.iter().filter(|row| row.tier() == tier && !row.state.is_gone());
        let is_in_cloud = backends.any(|row| row.node.is_none());

        // `Book::cards` then gives the share of a pack, for the objects that are in one.
        let mut class = prices.of(tier)?.clone();
        class.book.tiers[class.class].takes_packs = true;

        Some(Self { class, is_in_cloud, volume: Volume::default() })
    }

    fn fees(&self) -> CopyFees {
        let volume = if self.is_in_cloud { self.volume } else { self.volume.on_disks() };
        self.class.book.copy_fees(self.class.tier(), volume)
    }

    fn egress(&self) -> i64 {
        let sent_bytes = if self.is_in_cloud { self.volume.size_bytes } else { 0 };
        self.nano_usd(self.class.book.egress_max(sent_bytes))
    }

    fn nano_usd(&self, amount: ExactAmount) -> i64 {
        rounded(&self.class.book, amount).unwrap_or(i64::MAX)
    }
}
