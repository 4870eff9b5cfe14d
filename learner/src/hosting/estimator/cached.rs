//! Prices a cluster that caches reads in front of the current provider.

use crate::error::Error;
use crate::hosting::Inputs;
use crate::hosting::cache::{self, Cache};
use crate::hosting::charges::{amount, month_egress};
use crate::hosting::estimator::Estimator;
use crate::hosting::load::Load;
use crate::hosting::option::{self, Costs, Feature, HostingOption, Kind};
use crate::text::size;

/// The cache sizes that are tried, as shares of the stored bytes.
const CACHE_SHARES: [f64; 5] = [0.01, 0.03, 0.1, 0.3, 1.0];

/// A node accepts no smaller cache.
const CACHE_BYTES_MIN: u64 = 4 << 20;

/// The size of a node's cache is rounded up to this.
const CACHE_STEP_BYTES: u64 = 1 << 30;

impl Estimator<'_> {
    /// The cheapest cache in front of `base`, which is one of the provider's features.
    pub fn cache(&self, base: &HostingOption) -> Result<HostingOption, Error> {
        let assumptions = self.inputs.assumptions;
        let mut caches: Vec<Cache> = self
            .cache_node_sizes()
            .into_iter()
            .map(|node_bytes| Cache::new(node_bytes, assumptions.servers))
            .collect();

        // Without clients outside, no size saves anything.
        if self.outside.downloads > 0.0 {
            cache::replay(self.inputs, self.workload.window, &mut caches)?;
        }

        let feature =
            base.feature().expect("a cache is compared only in front of the current provider");
        let uncertainties = self.cache_uncertainties();

        let options = caches.iter().map(|cache| {
            let total_bytes = i128::from(cache.node_bytes) * i128::from(assumptions.servers);
            let description =
                format!("{}, behind a Vaultaire cache of {}", base.description, size(total_bytes));
            let kind = Kind::Cache { node_bytes: cache.node_bytes, feature };
            let estimate = self.estimate(0.0, |load| self.behind_cache(feature, cache, load));

            HostingOption {
                uncertainties: uncertainties.clone(),
                transition_fee_nanousd: base.transition_fee_nanousd,
                ..HostingOption::new(option::CACHE, description, kind, estimate)
            }
        });

        let cheapest = options.min_by_key(|option| option.ranked_cost_nanousd);
        Ok(cheapest.expect("at least one size is tried"))
    }

    fn behind_cache(&self, feature: Feature, cache: &Cache, load: &Load<'_>) -> Costs {
        let Inputs { book, assumptions, .. } = self.inputs;
        let base = self.staying(feature, load);
        let cache_bytes = cache.node_bytes as f64 * f64::from(assumptions.servers);

        // Only clients outside use the cache. They may cause every miss of the whole log.
        let monthly = |logged_bytes: f64| self.monthly(logged_bytes) * load.outside_read_share;
        let outside_bytes = monthly(self.workload.all.read_bytes() * self.outside.downloads);
        let fetched_bytes = outside_bytes.min(monthly(cache.missed_bytes as f64));
        let from_provider = month_egress(book, fetched_bytes).min(self.outside_egress(load));

        Costs {
            storage_nanousd: base.storage_nanousd + amount(self.disks(cache_bytes)),
            egress_nanousd: amount(
                from_provider + self.inside_egress(load) + self.bandwidth(outside_bytes),
            ),
            servers_nanousd: assumptions.cluster_month_nanousd(),
            ..base
        }
    }

    /// Each text continues "because".
    fn cache_uncertainties(&self) -> Vec<String> {
        let log = self.inputs.log;
        let mut reasons = Vec::new();

        if log.cacheability.lacks_a_bucket(&log.names) {
            let keys = "no inventory shows whether objects are encrypted with KMS or a customer's key, \
                        which bypass the cache";
            reasons.push(keys.to_owned());
        }
        if self.outside.downloads > 0.0 && !self.outside.are_readers_known {
            let readers = "the log does not show which reads come from outside, and only those fill the cache";
            reasons.push(readers.to_owned());
        }
        reasons
    }

    fn cache_node_sizes(&self) -> Vec<u64> {
        let assumptions = self.inputs.assumptions;
        let servers = u64::from(assumptions.servers);
        if let Some(total_bytes) = assumptions.cache_bytes {
            return vec![total_bytes.div_ceil(servers).max(CACHE_BYTES_MIN)];
        }

        let sizes = CACHE_SHARES.map(|share| {
            let node_bytes = (self.capacity_bytes() * share) as u64 / servers;
            node_bytes.div_ceil(CACHE_STEP_BYTES).max(1).saturating_mul(CACHE_STEP_BYTES)
        });
        sizes.into()
    }
}
