//! Prices the use of another provider or storage class, directly or behind own disks.

use vaultaire_proto::prices::Book;

use crate::hosting::charges::{MONTH_S, amount, for_bytes, rent};
use crate::hosting::destination::Destination;
use crate::hosting::estimator::Estimator;
use crate::hosting::load::Load;
use crate::hosting::option::{Costs, HostingOption, Kind};
use crate::hosting::providers;
use crate::hosting::quantities::Quantities;

impl Estimator<'_> {
    pub fn other_providers(&self) -> Vec<HostingOption> {
        let destinations = self.workload.destinations.iter().enumerate();
        let direct = destinations.filter(|(_, (destination, _))| destination.after_days.is_none());

        let options = direct.map(|(index, (destination, split))| {
            let book = destination.book;

            // rclone's copies are new objects, which expire later than their originals.
            let byte_months =
                self.workload.remaining.restarted_byte_seconds as f64 / MONTH_S as f64;
            let exit_fee = self.moving_fees(destination)
                + rent(book, destination.class().storage, byte_months);

            let estimate = self.estimate(exit_fee, |load| {
                let mut costs = self.at_destination(index, load);
                costs.requests_nanousd += amount(self.other_requests(book, load));
                costs
            });

            let description = format!("{}, {}", book.provider, destination.class().name);
            HostingOption {
                objection: self
                    .egress_objection(book, &split.cloud)
                    .or_else(|| self.tag_objection(book)),
                ..HostingOption::new(&book.name, description, Kind::Provider, estimate)
            }
        });
        options.collect()
    }

    pub(super) fn egress_objection(&self, book: &Book, cloud: &Quantities) -> Option<String> {
        let times = providers::egress_times_stored_max(book)?;
        let is_exceeded = cloud.read_bytes_beyond(times, self.workload.spans) > 0.0;
        is_exceeded.then(|| {
            "the provider may limit an account that reads this much of its data".to_owned()
        })
    }

    fn tag_objection(&self, book: &Book) -> Option<String> {
        let mut rules = self.inputs.advice.change.present.rules.iter();
        let is_lost = providers::lacks_tag_filters(book) && rules.any(|rule| rule.deletes_by_tag);

        is_lost.then(|| {
            "a current rule deletes objects by their tags, and the provider has no such rules"
                .to_owned()
        })
    }

    /// No client is in the network of the destination, so every read from there is egress.
    pub(super) fn at_destination(&self, index: usize, load: &Load<'_>) -> Costs {
        let (destination, _) = &self.workload.destinations[index];
        let store = &load.stores[index];
        let cloud = store.reads;
        let book = destination.book;
        let class = destination.class();

        let billed_bytes = store.billed_bytes.max(providers::account_bytes_min(book) as f64);
        let logged_reads = cloud.gets as f64 * class.requests.get.0 as f64
            + for_bytes(book, class.retrieval, cloud.read_bytes() + cloud.server_side_bytes as f64);
        let requests = store.uploads.objects * class.requests.put.0 as f64
            + self.monthly(logged_reads) * load.read_share;
        let egress = self.internet_egress(book, cloud, load.read_share, store.billed_bytes);

        Costs {
            storage_nanousd: amount(rent(book, class.storage, billed_bytes)),
            requests_nanousd: amount(requests),
            egress_nanousd: amount(egress + self.writers_egress(load)),
            ..Costs::default()
        }
    }

    /// What both providers charge once for all data to move.
    pub(super) fn moving_fees(&self, destination: &Destination<'_>) -> f64 {
        self.leaving_fees() + self.moved_objects() * destination.class().requests.put.0 as f64
    }
}
