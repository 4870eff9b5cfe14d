//! Prices the workload of an access log under each hosting option: the current provider, other providers, a cache, and
//! own disks.

mod own_disks;

use vaultaire_proto::money::NanoUsd;
use vaultaire_proto::prices::Book;
use vaultaire_proto::prices::calendar::DAY_S;

use crate::advice::actions::SAVING_MIN_NANOUSD;
use crate::bill::present::tier_of;
use crate::error::Error;
use crate::hosting::background::{self, CloudUse};
use crate::hosting::cache::{self, Cache};
use crate::hosting::charges::{
    MONTH_DAYS, OWN_GIGABYTE, amount, egress_in_days, for_bytes, month_egress, rent,
};
use crate::hosting::destination::Destination;
use crate::hosting::features::age_transitions;
use crate::hosting::option::{self, Costs, Feature, HostingOption, Kind};
use crate::hosting::outside::OutsideShares;
use crate::hosting::quantities::Quantities;
use crate::hosting::workload::{FeatureBill, Workload, cheapest_price};
use crate::hosting::{Inputs, providers};
use crate::logs::requests::RequestKind;
use crate::provider::Provider;
use crate::report::ByKind;
use crate::text::{days, size};
use crate::{guard, policies};

/// The cache sizes that are tried, as shares of the stored bytes.
const CACHE_SHARES: [f64; 5] = [0.01, 0.03, 0.1, 0.3, 1.0];

/// A node accepts no smaller cache.
const CACHE_BYTES_MIN: u64 = 4 << 20;

/// The size of a node's cache is rounded up to this.
const CACHE_STEP_BYTES: u64 = 1 << 30;

pub struct Estimator<'a> {
    inputs: Inputs<'a>,
    workload: &'a Workload<'a>,
    /// What the current provider charges for reading and deleting all objects, and for keeping the locked ones, without egress.
    removal_fees: f64,
    outside: OutsideShares,
}

impl<'a> Estimator<'a> {
    pub fn new(inputs: Inputs<'a>, workload: &'a Workload<'a>) -> Result<Self, Error> {
        for book in inputs.providers.iter().chain([inputs.book]) {
            providers::internet_price(book)?;
        }

        let fees = inputs.book.rounded(workload.remaining.fees).ok_or(Error::TooLarge)?;
        let removal_fees = fees.0 as f64 + locked_storage(inputs);
        Ok(Self { inputs, workload, removal_fees, outside: OutsideShares::of(inputs) })
    }

    /// The options at the current provider that need no cluster. The first option is to change nothing. Only a log of
    /// `days_needed` shows what the age rule costs.
    pub fn provider_features(&self, days_needed: u64) -> Vec<HostingOption> {
        let book = self.inputs.book;
        let unchanged = self.workload.features[0];
        let months = i128::from(self.inputs.assumptions.months);

        let options = self.workload.features.iter().map(|found| {
            let (name, description) = self.describe(found.feature);

            // The backlog is paid once, so the length of the log must not decide its weight.
            let backlog = (found.backlog_nanousd - unchanged.backlog_nanousd).max(0);
            let logged = (found.logged_backlog_nanousd - unchanged.logged_backlog_nanousd).max(0);
            let spreading_gain = amount(self.monthly(logged as f64)) - backlog / months;

            let mut costs = self.at_current_provider(found.bill);
            costs.requests_nanousd -= spreading_gain;

            let objection = match found.feature {
                Feature::AgeRule if self.workload.days < days_needed => Some(format!(
                    "a log of less than {} does not show its retrieval fees",
                    days(days_needed)
                )),
                Feature::AgeRule if self.inputs.advice.has_azure_overwrites => Some(
                    "overwritten blobs would inherit a colder tier, which its estimate omits"
                        .to_owned(),
                ),
                Feature::AgeRule if !self.inputs.advice.can_price_age_rule() => Some(
                    "its estimate may lack large request fees, as a warning explains".to_owned(),
                ),
                feature if self.adds_fees_to_rising_reads(feature) => Some(
                    "it has retrieval fees, and reads have risen sharply at the end of the log"
                        .to_owned(),
                ),
                Feature::IntelligentTiering(_) if self.autoclass_warms_objects() => Some(
                    "enabling it moves all objects to the hottest class, which its estimate omits"
                        .to_owned(),
                ),
                Feature::IntelligentTiering(_) | Feature::AgeRule
                    if self.saves_only_in_the_log(found) =>
                {
                    Some(
                        "it costs more than the current rules in the year after the log".to_owned(),
                    )
                }
                _ => None,
            };

            HostingOption {
                objection,
                transition_fee_nanousd: backlog,
                spreading_gain_nanousd: spreading_gain,
                growth_month_nanousd: amount(rent(book, found.growth_price, self.growth_bytes())),
                noncurrent_saving_nanousd: unchanged.noncurrent_month_nanousd
                    - found.noncurrent_month_nanousd,
                ..HostingOption::new(name, description, Kind::Feature(found.feature), costs)
            }
        });
        options.collect()
    }

    /// The data of a young bucket is not yet as old as it will be, so the log understates what its current rules save.
    fn saves_only_in_the_log(&self, found: &FeatureBill) -> bool {
        let unchanged = &self.workload.features[0];
        let logged =
            |own: &FeatureBill| self.at_current_provider(own.bill).monthly().iter().sum::<i128>();
        let next = |own: &FeatureBill| {
            own.next_month_nanousd + self.monthly((own.bill.requests + own.bill.retrieval) as f64)
        };

        logged(found) < logged(unchanged)
            && amount(next(found) - next(unchanged)) >= SAVING_MIN_NANOUSD
    }

    fn adds_fees_to_rising_reads(&self, feature: Feature) -> bool {
        let Inputs { book, advice, .. } = self.inputs;
        let mut transitions = advice.change.rules.iter().flat_map(|rule| &rule.transitions);

        let has_fees = match feature {
            Feature::AgeRule => true,
            Feature::LifecycleRules => {
                transitions.any(|new| book.tiers[tier_of(book, &new.storage_class)].retrieval.0 > 0)
            }
            Feature::Stay | Feature::IntelligentTiering(_) => false,
        };
        has_fees && advice.logged.as_ref().is_some_and(|logged| logged.has_rising_reads)
    }

    fn autoclass_warms_objects(&self) -> bool {
        Provider::of(self.inputs.book) == Some(Provider::Google)
            && self.workload.remaining.cold_bytes > 0
    }

    /// The name and the description of an option.
    fn describe(&self, feature: Feature) -> (&'static str, String) {
        let book = self.inputs.book;
        let with = |rules: &str| format!("{} with {rules}", book.provider);

        match feature {
            Feature::Stay => (option::STAY, format!("{}, unchanged", book.provider)),
            Feature::LifecycleRules => {
                (option::LIFECYCLE_RULES, with("the recommended lifecycle rules"))
            }
            Feature::IntelligentTiering(tier) => {
                (option::INTELLIGENT_TIERING, with(&book.tiers[tier].name))
            }
            Feature::AgeRule => {
                let transitions = age_transitions(self.inputs).into_iter().map(|transition| {
                    format!(
                        "{} after {}",
                        book.tiers[transition.tier].name,
                        days(transition.days.into())
                    )
                });
                (option::AGE_RULE, with(&transitions.collect::<Vec<_>>().join(" and ")))
            }
        }
    }

    /// A month at the current provider if all data that lives long enough were in its cheapest class, without any fee.
    pub fn cheapest_class_month(&self) -> i128 {
        let book = self.inputs.book;
        let spans = self.workload.spans;
        let price = cheapest_price(self.inputs);

        let storage = rent(book, price, self.workload.all.stored_bytes(spans));
        let surcharge =
            self.workload.short_lived_surcharge as f64 / (spans.storage_days * DAY_S as f64);
        amount(storage + rent(book, NanoUsd(1), surcharge) + self.current_egress())
    }

    /// The cheapest month without a cluster: under any simulated policy, or after the first moves.
    pub fn staying_month_min(&self) -> Option<i128> {
        let month = |bill: ByKind| self.at_current_provider(bill).monthly().iter().sum::<i128>();

        // Policies move only current objects.
        let current = self.inputs.advice.logged.as_ref().map(|logged| logged.today.by_kind);
        let noncurrent_month =
            month(self.workload.with_expiration) - month(current.unwrap_or_default());

        let simulated = self.inputs.report.into_iter().flat_map(|report| &report.policies);
        let months = simulated
            .filter(|(name, _)| !policies::needs_vaultaire(name))
            .map(|(_, bill)| month(bill.by_kind) + noncurrent_month);

        months.chain(self.settled_month()).min()
    }

    /// The fee of a NAT gateway for what clients inside the provider's network read and write.
    pub fn nat_gateway_month(&self) -> i128 {
        let book = self.inputs.book;

        // Other providers run no clients.
        if Provider::of(book).is_none() {
            return 0;
        }

        let inside_bytes = self.inside_download_bytes() + self.inside_upload_bytes();
        amount(self.monthly(for_bytes(book, providers::NAT_GATEWAY_GB, inside_bytes)))
    }

    /// What a move would add if the uploads that are assumed to come from outside came from inside.
    pub fn inside_uploads_month(&self) -> i128 {
        let book = self.inputs.book;
        if Provider::of(book).is_none() {
            return 0;
        }

        let all_egress = month_egress(book, self.monthly(self.workload.all.written_bytes as f64));
        amount(all_egress - self.writers_egress())
    }

    /// A month at the current provider once existing objects have reached their storage classes.
    fn settled_month(&self) -> Option<i128> {
        let others = amount(self.other_requests(self.inputs.book) + self.current_egress());

        Some(self.workload.settled_month_nanousd? + others)
    }

    /// None: the policy of a cluster was not simulated, or the provider has no storage classes for it.
    pub fn tiering(&self) -> Option<HostingOption> {
        let Inputs { book, options, advice, report, assumptions, .. } = self.inputs;
        let provider = advice.rules_provider?;
        let report = report?;
        let bill = report.guarded_after_migration.as_ref().or(report.policies.get(guard::NAME))?;
        let hot = book.hot_tier();

        // A migration copies every object to the hot tier and reads it back.
        let copying = self.moved_objects() * (hot.requests.put.0 + hot.requests.get.0) as f64
            + self.moved_parts() * hot.requests.part.0 as f64;

        let classes = options.allowed(book).into_iter().map(|tier| &book.tiers[tier]);
        let backups: f64 = classes.map(background::backups).sum();
        let uploads = self.workload.all.puts + u128::from(bill.transitions);
        let listings = background::listings(book, self.cloud_use(uploads));
        let retained_bytes = self.retained_bytes(self.workload.deleted_bytes);

        let mut costs = self.at_current_provider(bill.by_kind);
        costs.storage_nanousd +=
            self.at_current_provider(self.workload.noncurrent_in_cluster).storage_nanousd;
        costs.storage_nanousd += amount(rent(book, hot.storage, retained_bytes));
        costs.requests_nanousd += amount(backups + listings);
        costs.servers_nanousd = assumptions.cluster_month_nanousd();
        costs.exit_fee_nanousd = amount(self.removal_fees + copying);

        let mut classes = options.allowed(book).into_iter().map(|tier| &book.tiers[tier]);
        let objection = classes
            .find(|tier| !provider.moves_to(tier))
            .map(|tier| format!("its estimate includes {}, which a backend cannot use", tier.name));

        let description = format!("Vaultaire with automatic tiering at {}", book.provider);
        Some(HostingOption {
            objection,
            ..HostingOption::new(option::TIERING, description, Kind::Tiering, costs)
        })
    }

    /// The cheapest cache in front of `base`, which is one of the provider's features.
    pub fn cache(&self, base: &HostingOption) -> Result<HostingOption, Error> {
        let Inputs { book, assumptions, .. } = self.inputs;
        let mut caches: Vec<Cache> = self
            .cache_node_sizes()
            .into_iter()
            .map(|node_bytes| Cache::new(node_bytes, assumptions.servers))
            .collect();

        // Without clients outside, no size saves anything.
        if self.outside.downloads > 0.0 {
            cache::replay(self.inputs, self.workload.window, &mut caches)?;
        }

        let Kind::Feature(feature) = base.kind else {
            unreachable!("a cache is compared only in front of the current provider");
        };
        let uncertainties = self.cache_uncertainties();

        let options = caches.iter().map(|cache| {
            let total_bytes = i128::from(cache.node_bytes) * i128::from(assumptions.servers);
            let description =
                format!("{}, behind a Vaultaire cache of {}", base.description, size(total_bytes));
            let kind = Kind::Cache { node_bytes: cache.node_bytes, feature };

            // Only clients outside use the cache. They may cause every miss of the whole log.
            let outside_bytes = self.workload.all.read_bytes() * self.outside.downloads;
            let fetched_bytes = self.monthly(outside_bytes.min(cache.missed_bytes as f64));
            let from_provider = month_egress(book, fetched_bytes).min(self.outside_egress());
            let egress = from_provider + self.inside_egress() + self.bandwidth(outside_bytes);

            let costs = Costs {
                storage_nanousd: base.costs.storage_nanousd
                    + amount(self.disks(total_bytes as f64)),
                egress_nanousd: amount(egress),
                servers_nanousd: assumptions.cluster_month_nanousd(),
                ..base.costs
            };
            HostingOption {
                uncertainties: uncertainties.clone(),
                transition_fee_nanousd: base.transition_fee_nanousd,
                ..HostingOption::new(option::CACHE, description, kind, costs)
            }
        });

        let cheapest = options.min_by_key(|option| option.month_nanousd);
        Ok(cheapest.expect("at least one size is tried"))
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

    pub fn other_providers(&self) -> Vec<HostingOption> {
        let destinations = self.workload.destinations.iter();
        let direct = destinations.filter(|(destination, _)| destination.after_days.is_none());

        let options = direct.map(|(destination, split)| {
            let book = destination.book;
            let mut costs = self.at_destination(destination, &split.cloud);
            costs.requests_nanousd += amount(self.other_requests(book));

            let soft_deleted_bytes =
                self.kept_bytes(self.workload.deleted_bytes, providers::soft_delete_days(book));
            costs.storage_nanousd +=
                amount(rent(book, destination.class().storage, soft_deleted_bytes));

            // rclone's copies are new objects, which expire later than their originals.
            let byte_months =
                self.workload.remaining.restarted_byte_seconds as f64 / (MONTH_DAYS * DAY_S as f64);
            costs.exit_fee_nanousd += amount(rent(book, destination.class().storage, byte_months));

            let description = format!("{}, {}", book.provider, destination.class().name);
            HostingOption {
                objection: self.egress_objection(book, &split.cloud),
                growth_month_nanousd: self.growth_at(destination),
                ..HostingOption::new(&book.name, description, Kind::Provider, costs)
            }
        });
        options.collect()
    }

    fn egress_objection(&self, book: &Book, cloud: &Quantities) -> Option<String> {
        let times = providers::egress_times_stored_max(book)?;
        let is_exceeded = cloud.read_bytes_beyond(times, self.workload.spans) > 0.0;
        is_exceeded.then(|| {
            "the provider may limit an account that reads this much of its data".to_owned()
        })
    }

    /// `bill` covers the whole period. Its egress is replaced, so that all options share one assumption.
    fn at_current_provider(&self, bill: ByKind) -> Costs {
        let book = self.inputs.book;
        let storage = bill.storage + bill.early_delete + bill.monitoring + bill.restore_copy;
        let storage = storage as f64 * MONTH_DAYS / self.workload.spans.storage_days;
        let requests = self.monthly((bill.requests + bill.retrieval + bill.transitions) as f64);

        Costs {
            storage_nanousd: amount(storage),
            requests_nanousd: amount(requests + self.other_requests(book)),
            egress_nanousd: amount(self.current_egress()),
            ..Costs::default()
        }
    }

    /// No client is in the network of the destination, so every read from there is egress.
    fn at_destination(&self, destination: &Destination<'_>, cloud: &Quantities) -> Costs {
        let book = destination.book;
        let class = destination.class();

        let stored_bytes = cloud.stored_bytes(self.workload.spans);
        let billed_bytes = stored_bytes.max(providers::account_bytes_min(book) as f64);
        let requests = cloud.puts as f64 * class.requests.put.0 as f64
            + cloud.gets as f64 * class.requests.get.0 as f64
            + for_bytes(book, class.retrieval, cloud.read_bytes() + cloud.server_side_bytes as f64);
        let writing = self.moved_objects() * class.requests.put.0 as f64;

        Costs {
            storage_nanousd: amount(rent(book, class.storage, billed_bytes)),
            requests_nanousd: amount(self.monthly(requests)),
            egress_nanousd: amount(self.internet_egress(book, cloud, 1.0) + self.writers_egress()),
            servers_nanousd: 0,
            exit_fee_nanousd: amount(self.leaving_fees() + writing),
        }
    }

    /// The monthly cost of listings and other requests that transfer no object.
    fn other_requests(&self, book: &Book) -> f64 {
        let prices = book.hot_tier().requests;
        let first = (self.workload.window.from_s / DAY_S, RequestKind::List);

        let costs = self.inputs.log.requests.counts.range(first..).map(|((_, kind), count)| {
            let price = match kind {
                RequestKind::List => prices.list,
                RequestKind::Look => prices.get,
                RequestKind::Change => prices.put,
                RequestKind::Part => prices.part,
                RequestKind::Chunk | RequestKind::Complete | RequestKind::Abort => NanoUsd(0),
            };
            price.0 as f64 * *count as f64
        });
        self.monthly(costs.sum())
    }

    fn current_egress(&self) -> f64 {
        self.outside_egress() + self.inside_egress()
    }

    fn outside_egress(&self) -> f64 {
        self.internet_egress(self.inputs.book, &self.workload.all, self.outside.downloads)
    }

    fn inside_egress(&self) -> f64 {
        let Inputs { book, assumptions, .. } = self.inputs;
        let bytes = self.inside_download_bytes();
        self.monthly(for_bytes(book, NanoUsd(assumptions.inside_egress_gb_nanousd), bytes))
    }

    /// After a move, clients inside the current provider's network pay egress for what they write.
    fn writers_egress(&self) -> f64 {
        month_egress(self.inputs.book, self.monthly(self.inside_upload_bytes()))
    }

    fn inside_download_bytes(&self) -> f64 {
        self.workload.all.read_bytes() * (1.0 - self.outside.downloads)
    }

    fn inside_upload_bytes(&self) -> f64 {
        self.workload.all.written_bytes as f64 * (1.0 - self.outside.uploads)
    }

    fn internet_egress(&self, book: &Book, quantities: &Quantities, share: f64) -> f64 {
        let free_times = providers::free_egress_times_stored(book);
        let periods = quantities.billed_periods(free_times, share, self.workload.spans);
        self.monthly(periods.map(|period| egress_in_days(book, period.bytes, period.days)).sum())
    }

    /// What the current provider charges once for all data to leave.
    fn leaving_fees(&self) -> f64 {
        let read_bytes = self.workload.all.read_bytes() * self.outside.downloads;
        self.removal_fees + self.sending_all(self.inputs.book, read_bytes)
    }

    /// The egress cost of reading all data within one month. The part of a monthly free allowance that the period's
    /// reads leave unused is deducted.
    fn sending_all(&self, book: &Book, read_bytes: f64) -> f64 {
        let moved_bytes = self.moved_bytes();
        let allowance = providers::free_egress_times_stored(book) as f64 * moved_bytes;
        let free_bytes = (allowance - self.monthly(read_bytes)).max(0.0);

        month_egress(book, (moved_bytes - free_bytes).max(0.0))
    }

    /// The monthly cost of own disks.
    fn disks(&self, bytes: f64) -> f64 {
        bytes / OWN_GIGABYTE * self.inputs.assumptions.disk_gb_month_nanousd as f64
    }

    /// The monthly cost of sending these bytes from own servers during the period.
    fn bandwidth(&self, bytes: f64) -> f64 {
        self.monthly(bytes / OWN_GIGABYTE * self.inputs.assumptions.bandwidth_gb_nanousd as f64)
    }

    /// Converts a request-driven total for the whole period to a monthly average.
    fn monthly(&self, total: f64) -> f64 {
        total * MONTH_DAYS / self.workload.spans.request_days
    }

    /// The average over the period.
    fn stored_bytes(&self) -> f64 {
        self.workload.all.stored_bytes(self.workload.spans)
    }

    /// What growth adds to that average during the months of the ranking.
    fn growth_bytes(&self) -> f64 {
        self.workload.growth.added_bytes(self.workload.window, self.inputs.assumptions.months)
    }

    fn growth_at(&self, destination: &Destination<'_>) -> i128 {
        amount(rent(destination.book, destination.class().storage, self.growth_bytes()))
    }

    fn cloud_use(&self, uploads: u128) -> CloudUse {
        CloudUse {
            servers: self.inputs.assumptions.servers,
            days: self.workload.spans.request_days,
            uploads: uploads as f64,
            objects: self.moved_objects(),
        }
    }

    /// The average that a cluster keeps for its backups, if it deletes these bytes during the period.
    fn retained_bytes(&self, deleted_bytes: u128) -> f64 {
        self.kept_bytes(deleted_bytes, self.inputs.assumptions.backup_days)
    }

    /// The average that remains stored if these bytes are deleted during the period, and kept for some more days.
    fn kept_bytes(&self, deleted_bytes: u128, days: u32) -> f64 {
        let deleted_per_day = deleted_bytes as f64 / self.workload.spans.request_days;
        deleted_per_day * f64::from(days)
    }

    fn capacity_bytes(&self) -> f64 {
        self.stored_bytes().max(self.moved_bytes())
    }

    fn moved_bytes(&self) -> f64 {
        self.workload.remaining.bytes as f64
    }

    /// The parts in which a cluster uploads all data.
    fn moved_parts(&self) -> f64 {
        self.workload.remaining.parts as f64
    }

    fn moved_objects(&self) -> f64 {
        self.workload.remaining.objects as f64
    }
}

/// What locked versions cost after a move, within the months of the ranking.
fn locked_storage(inputs: Inputs<'_>) -> f64 {
    let Inputs { log, book, assumptions, .. } = inputs;

    let costs = log.stats.inventory.locked.after(log.last_s).map(|(class, days, bytes)| {
        let months = (days as f64 / MONTH_DAYS).min(f64::from(assumptions.months));
        rent(book, book.tiers[tier_of(book, class)].storage, bytes as f64) * months
    });
    costs.sum()
}
