//! Estimates what the sender pays for the first copy of a bucket to a site that joins. A site has to answer within a
//! timeout, so only some versions are listed. The others count as being in the tiers that cost the most to read.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use vaultaire_cluster::error::Error;
use vaultaire_data::buckets::version_pages::VersionPages;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::prices::Book;
use vaultaire_proto::prices::exact::ExactAmount;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::site::call::BucketSurvey;
use vaultaire_proto::transfer::Volume;

use super::{FRESH, Here, PAGE, here};
use crate::regions::ReplicationContext;

/// The most versions that are listed for all buckets of a site together.
pub const LISTED_MAX: usize = 50_000;

/// By the name of the tier.
type Volumes = BTreeMap<String, Volume>;

/// Sets the amounts of a survey that has the bucket's size. It lists about `listed_max` versions at most.
pub async fn price(
    ctx: &ReplicationContext,
    (bucket, survey): (&Bucket, &mut BucketSurvey),
    remote: &str,
    listed_max: usize,
) -> Result<(), Error> {
    let catalog = ctx.proposer.catalog();
    let here = here(ctx, bucket).await?;
    let Ok(book) = &here.book else { return Ok(()) };

    let mut volumes = Volumes::new();
    let mut unlisted_bytes = survey.size_bytes;
    let page_size = listed_max.clamp(1, PAGE);
    let mut pages = VersionPages::new(bucket.id, String::new(), page_size);

    for _ in 0..listed_max.div_ceil(page_size) {
        let Some(page) = pages.next(catalog).await? else { break };

        for version in page.into_iter().filter_map(|listed| listed.entry.object()) {
            unlisted_bytes = unlisted_bytes.saturating_sub(version.size_bytes);

            // A join restores nothing.
            if version.archived.is_none() {
                volumes.entry(here.tier_of(&version)).or_default().add(Volume::of(&version));
            }
        }
    }

    if !pages.is_complete() {
        add_unlisted(&mut volumes, unlisted_bytes, book, stored(ctx, &here).await?);
    }

    let nano_usd = |amount| u64::try_from(book.rounded(amount)?.0).ok();
    let egress = here.egress(remote).map(|(_, price)| book.for_bytes(price, survey.size_bytes));
    let reading: Option<ExactAmount> =
        volumes.iter().map(|(tier, volume)| Some(here.fees(tier, *volume)?.read())).sum();

    survey.egress_nano_usd = egress.and_then(nano_usd);
    survey.reading_nano_usd = reading.and_then(nano_usd);
    Ok(())
}

/// What all buckets together have in each tier.
async fn stored(ctx: &ReplicationContext, here: &Here) -> Result<Volumes, Error> {
    let live = queries::live_data(ctx.proposer.catalog(), FRESH).await?;
    let mut stored = Volumes::new();

    for (backend, tier) in &here.tiers {
        if let Some((blobs, size_bytes)) = live.get(backend) {
            stored.entry(tier.clone()).or_default().add(Volume::of_totals(*blobs, *size_bytes));
        }
    }
    Ok(stored)
}

/// Assigns bytes to the readable tiers, the most expensive first, and to each at most as many as it holds.
fn add_unlisted(volumes: &mut Volumes, mut unlisted_bytes: u64, book: &Book, stored: Volumes) {
    let priced = |name: &str| book.tier(name).map(|tier| &book.tiers[tier]);
    let mut tiers = Vec::from_iter(stored);
    tiers.retain(|(name, _)| priced(name).is_none_or(|tier| tier.restore.is_none()));

    // A tier without a price comes first, since it can cost anything.
    tiers.sort_by_key(|(name, _)| priced(name).map(|tier| Reverse(tier.retrieval)));

    for (name, held) in tiers {
        let size_bytes = unlisted_bytes.min(held.size_bytes);
        if size_bytes == 0 {
            continue;
        }

        let blob_bytes = (held.size_bytes / held.transfer.blobs.max(1)).max(1);
        let volume = Volume::of_totals(size_bytes.div_ceil(blob_bytes), size_bytes);
        volumes.entry(name).or_default().add(volume);
        unlisted_bytes -= size_bytes;
    }
}

#[cfg(test)]
mod tests {
    use vaultaire_proto::prices::books;

    use super::*;

    #[test]
    fn unlisted_bytes_fill_the_most_expensive_readable_tiers_first() {
        let stored = ["STANDARD", "STANDARD_IA", "GLACIER_IR", "DEEP_ARCHIVE"]
            .map(|tier| (tier.to_owned(), Volume::of_totals(10, 1000)));
        let mut volumes = Volumes::new();
        add_unlisted(&mut volumes, 1500, &books::builtin(), Volumes::from(stored));

        let expected = Volumes::from([
            ("GLACIER_IR".to_owned(), Volume::of_totals(10, 1000)),
            ("STANDARD_IA".to_owned(), Volume::of_totals(5, 500)),
        ]);
        assert_eq!(volumes, expected);
    }
}
