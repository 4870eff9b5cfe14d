//! Prices the hosting options with own disks, alone or in front of a cloud, and computes the capacity that they need.

use crate::hosting::charges::{amount, for_bytes};
use crate::hosting::destination::{Destination, Split};
use crate::hosting::estimator::Estimator;
use crate::hosting::load::Load;
use crate::hosting::option::{self, CloudClass, Costs, HostingOption, Kind};
use crate::hosting::{background, providers};

impl Estimator<'_> {
    pub fn own_disks(&self) -> HostingOption {
        let assumptions = self.inputs.assumptions;
        let copies = f64::from(assumptions.stored_copies());

        let estimate = self.estimate(self.leaving_fees(), |load| Costs {
            storage_nanousd: amount(self.disks((load.stored_bytes + load.retained_bytes) * copies)),
            egress_nanousd: amount(
                self.bandwidth(self.download_bytes(load)) + self.writers_egress(load),
            ),
            servers_nanousd: assumptions.cluster_month_nanousd(),
            ..Costs::default()
        });

        // A short log ends before backups retain their usual amount.
        let logged_peak_bytes = self.workload.occupancy.peak_bytes();
        let peak_bytes = logged_peak_bytes.max(self.capacity_bytes() + self.logged.retained_bytes);

        let kind = Kind::OwnDisks { peak_bytes: (peak_bytes * copies) as u64 };
        let description = "Vaultaire on own disks".to_owned();
        self.on_own_disks(HostingOption::new(option::OWN_DISKS, description, kind, estimate))
    }

    /// The cheapest combination of a cloud class and the age at which objects move there.
    pub fn own_disks_and_cloud(&self) -> Option<HostingOption> {
        let destinations = self.workload.destinations.iter().enumerate();
        let options = destinations.filter_map(|(index, (destination, split))| {
            let is_limited = self.egress_objection(destination.book, &split.cloud).is_some();
            let after_days = destination.after_days.filter(|_| !is_limited)?;
            Some(self.disks_in_front(index, after_days))
        });
        options.min_by_key(|option| option.ranked_cost_nanousd)
    }

    fn disks_in_front(&self, index: usize, after_days: u32) -> HostingOption {
        let (destination, split) = &self.workload.destinations[index];
        let book = destination.book;
        let spans = self.workload.spans;
        let copies = f64::from(self.inputs.assumptions.stored_copies());

        let peak_bytes = split.occupancy.steady_peak_bytes(spans.request_days.round() as usize);
        let free_times = providers::free_egress_times_stored(book);
        let is_egress_free =
            free_times > 0 && split.cloud.read_bytes_beyond(free_times, spans) <= 0.0;
        let kind = Kind::OwnDisksAndCloud {
            peak_bytes: (peak_bytes * copies) as u64,
            after_days,
            cloud: Box::new(CloudClass { book: book.clone(), tier: destination.tier }),
            is_egress_free,
        };

        let description = format!(
            "Vaultaire on own disks for {after_days} days, then {}, {}",
            book.provider,
            destination.class().name
        );
        let exit_fee = self.migration_fees(destination, split);
        let estimate = self.estimate(exit_fee, |load| self.behind_disks(index, load));
        let option = HostingOption::new(option::OWN_DISKS_AND_CLOUD, description, kind, estimate);

        let mut option = self.on_own_disks(option);
        option.redundancy += ", then provider's";
        option.survives += ", which only objects in the cloud survive";
        option
    }

    fn behind_disks(&self, index: usize, load: &Load<'_>) -> Costs {
        let assumptions = self.inputs.assumptions;
        let (destination, _) = &self.workload.destinations[index];
        let store = &load.stores[index];
        let class = destination.class();

        let disk_bytes = store.disk_bytes * f64::from(assumptions.stored_copies());
        let background = background::backups(class)
            + background::listings(destination.book, self.cloud_use(store.uploads.objects));
        let parts = store.uploads.parts * class.requests.part.0 as f64;

        let mut costs = self.at_destination(index, load);
        costs.storage_nanousd += amount(self.disks(disk_bytes));
        costs.requests_nanousd += amount(background + parts);
        costs.egress_nanousd +=
            amount(self.bandwidth(self.download_bytes(load) + store.uploads.bytes));
        costs.servers_nanousd = assumptions.cluster_month_nanousd();
        costs
    }

    /// The servers upload every object, and read it back once to verify the migration.
    fn migration_fees(&self, destination: &Destination<'_>, split: &Split) -> f64 {
        let book = destination.book;
        let class = destination.class();
        let moved_bytes = self.moved_bytes();

        let uploading =
            self.bandwidth(moved_bytes) + self.moved_parts() * class.requests.part.0 as f64;
        let verifying = self.moved_objects() * class.requests.get.0 as f64
            + for_bytes(book, class.retrieval, moved_bytes)
            + self.sending_all(book, split.cloud.read_bytes());

        self.moving_fees(destination) + uploading + verifying
    }

    fn on_own_disks(&self, option: HostingOption) -> HostingOption {
        let copies = self.inputs.assumptions.stored_copies();
        if copies <= 1 {
            let why = "one disk failure would lose data: set --copies and --servers to at least 2";
            return HostingOption {
                redundancy: "1 copy".to_owned(),
                survives: "no disk failure".to_owned(),
                objection: Some(why.to_owned()),
                ..option
            };
        }

        let failures = match copies - 1 {
            1 => "one disk or server".to_owned(),
            count => format!("{count} disks or servers"),
        };
        HostingOption {
            redundancy: format!("{copies} copies"),
            survives: format!("the loss of {failures}, but not of the site"),
            ..option
        }
    }
}
