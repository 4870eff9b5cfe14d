//! Prices a cluster that moves objects between the storage classes of the current provider. Its moves follow from the
//! reads, so no rule forecasts them. Its forecast is that of the best way of staying, with the difference that the log
//! shows.

use crate::guard;
use crate::hosting::charges::{amount, rent};
use crate::hosting::estimator::Estimator;
use crate::hosting::load::{Load, monthly_costs};
use crate::hosting::option::{self, Costs, Estimate, HostingOption, Kind};
use crate::hosting::{Inputs, background};
use crate::pricing::idle_price;

impl Estimator<'_> {
    /// `staying` is one of the provider's features. None: the policy of a cluster was not simulated, or the provider has
    /// no storage classes for it.
    pub fn tiering(&self, staying: &HostingOption) -> Option<HostingOption> {
        let Inputs { book, options, advice, report, .. } = self.inputs;
        let provider = advice.rules_provider?;
        let report = report?;
        let bill = report.guarded_after_migration.as_ref().or(report.policies.get(guard::NAME))?;
        let feature = staying.feature()?;
        let spans = self.workload.spans;

        let mut logged = monthly_costs(bill.by_kind, spans);
        logged.storage_nanousd +=
            monthly_costs(self.workload.noncurrent_in_cluster, spans).storage_nanousd;

        // A migration copies every object to the hot tier and reads it back.
        let requests = book.hot_tier().requests;
        let copying = self.moved_objects() * (requests.put.0 + requests.get.0) as f64
            + self.moved_parts() * requests.part.0 as f64;

        let moves = self.monthly(bill.transitions as f64);
        let staying_month =
            |load: &Load<'_>| self.feature_costs(feature, load).month_nanousd() as f64;
        let logged_saving = staying_month(&self.logged) - logged.month_nanousd() as f64;
        let logged_excess = staying_month(&self.logged) - self.cheapest_class_month(&self.logged);

        let forecast = self.estimate(self.removal_fees + copying, |load| {
            // A saving is a share of what staying costs above the cheapest class, and ends once all data is there.
            let excess = (staying_month(load) - self.cheapest_class_month(load)).max(0.0);
            let saving = if logged_saving > 0.0 {
                excess * (logged_saving / logged_excess.max(logged_saving))
            } else {
                logged_saving
            };

            let storage = (staying_month(load) - saving).max(self.cheapest_class_month(load));
            self.with_cluster(
                Costs { storage_nanousd: amount(storage), ..Costs::default() },
                moves,
                load,
            )
        });

        let exit_fee_nanousd = forecast.costs.exit_fee_nanousd;
        let costs = self.with_cluster(Costs { exit_fee_nanousd, ..logged }, moves, &self.logged);

        let mut classes = options.allowed(book).into_iter().map(|tier| &book.tiers[tier]);
        let objection = classes
            .find(|tier| !provider.moves_to(tier))
            .map(|tier| format!("its estimate includes {}, which a backend cannot use", tier.name));

        let description = format!("Vaultaire with automatic tiering at {}", book.provider);
        let estimate = Estimate { costs, ..forecast };
        Some(HostingOption {
            objection,
            ..HostingOption::new(option::TIERING, description, Kind::Tiering, estimate)
        })
    }

    /// The storage of a month if all data were in the cheapest class that may be used.
    fn cheapest_class_month(&self, load: &Load<'_>) -> f64 {
        let Inputs { book, options, .. } = self.inputs;
        let prices = options.allowed(book).into_iter().map(|tier| idle_price(&book.tiers[tier]));

        rent(book, prices.min().unwrap_or_default(), load.stored_bytes)
    }

    /// Adds the servers, and what the cluster stores and requests for itself. It makes `moves` in a month.
    fn with_cluster(&self, costs: Costs, moves: f64, load: &Load<'_>) -> Costs {
        let Inputs { book, options, assumptions, .. } = self.inputs;

        let classes = options.allowed(book).into_iter().map(|tier| &book.tiers[tier]);
        let backups: f64 = classes.map(background::backups).sum();
        let listings = background::listings(book, self.cloud_use(load.uploads.objects + moves));

        let mut costs = self.at_current_provider(costs, load);
        costs.storage_nanousd += amount(rent(book, book.hot_tier().storage, load.retained_bytes));
        costs.requests_nanousd += amount(backups + listings);
        costs.servers_nanousd = assumptions.cluster_month_nanousd();
        costs
    }
}
