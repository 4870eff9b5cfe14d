//! Lists the noncurrent versions of tiered buckets for the savings report. No plan moves them, but they are paid for.

use std::collections::{BTreeMap, HashMap};

use vaultaire_cluster::error::Error;
use vaultaire_data::buckets::version_pages::VersionPages;
use vaultaire_data::pricing::gather::TieredBuckets;
use vaultaire_learner::live::day::BucketRules;
use vaultaire_learner::live::noncurrent::{NoncurrentTotals, NoncurrentVersion};
use vaultaire_learner::live::savings::Savings;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::prices::Book;
use vaultaire_proto::row::Versioning;
use vaultaire_proto::{BackendId, Consistency};

use super::planner::Planner;
use super::stock;

pub async fn add_to(
    savings: &mut Savings,
    planner: &Planner,
    (buckets, rules): (&TieredBuckets, &BTreeMap<String, BucketRules>),
    book: &Book,
) -> Result<(), Error> {
    let catalog = planner.objects.proposer.catalog();
    let rows = queries::backends(catalog, Consistency::Linearizable).await?;
    let tiers: HashMap<BackendId, String> =
        rows.iter().map(|row| (row.id, row.tier().to_owned())).collect();

    for (bucket, _) in buckets.values().filter(|(bucket, _)| bucket.versioning != Versioning::Off) {
        let Some(rules) = rules.get(bucket.name.as_str()) else { continue };
        let mut totals = NoncurrentTotals::new(book, &rules.terms, savings.until);
        let mut pages = VersionPages::new(bucket.id, String::new(), queries::PAGE);

        while let Some(page) = pages.next(catalog).await? {
            let noncurrent = page.into_iter().filter(|listed| !listed.latest);

            for version in noncurrent.filter_map(|listed| listed.entry.object()) {
                // A listing omits the parts of a large object, and with them its backends.
                let held = stock::common_tier(&version.body, &tiers);
                let sent = version.tiered.as_ref();
                let tier = held.as_ref().or(sent.map(|sent| &sent.tier));
                let entered = sent.map_or(version.modified, |sent| sent.since);

                totals.add(NoncurrentVersion {
                    tier: tier.unwrap_or(&book.hot_tier().name),
                    entered_s: planner.notes.clock.of(entered).0 / 1000,
                    size_bytes: version.billed_bytes(),
                    is_packed: version.pack().is_some(),
                });
            }
        }
        totals.add_to(savings, bucket.name.as_str()).map_err(Error::simulation)?;
    }
    Ok(())
}
