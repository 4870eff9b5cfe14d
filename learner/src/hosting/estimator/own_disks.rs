//! Prices the hosting options with own disks, alone or in front of a cloud, and computes the capacity that they need.

use vaultaire_proto::prices::calendar::DAY_S;

use crate::hosting::charges::{OWN_GIGABYTE, amount, for_bytes, rent};
use crate::hosting::destination::{Destination, Split};
use crate::hosting::estimator::Estimator;
use crate::hosting::option::{self, CloudClass, Costs, HostingOption, Kind};
use crate::hosting::{background, providers};

impl Estimator<'_> {
    pub fn own_disks(&self) -> HostingOption {
        let assumptions = self.inputs.assumptions;
        let copies = f64::from(assumptions.stored_copies());
        let retained_bytes = self.retained_bytes(self.workload.deleted_bytes);
        let disk_bytes = (self.stored_bytes() + retained_bytes) * copies;

        let costs = Costs {
            storage_nanousd: amount(self.disks(disk_bytes)),
            requests_nanousd: 0,
            egress_nanousd: amount(
                self.bandwidth(self.workload.all.read_bytes()) + self.writers_egress(),
            ),
            servers_nanousd: assumptions.cluster_month_nanousd(),
            exit_fee_nanousd: amount(self.leaving_fees()),
        };

        // A short log ends before backups retain their usual amount.
        let logged_peak_bytes = self.workload.occupancy.peak_bytes();
        let peak_bytes = logged_peak_bytes.max(self.capacity_bytes() + retained_bytes);

        let kind = Kind::OwnDisks { peak_bytes: (peak_bytes * copies) as u64 };
        let description = "Vaultaire on own disks".to_owned();
        self.on_own_disks(HostingOption {
            growth_month_nanousd: amount(self.disks(self.growth_bytes() * copies)),
            ..HostingOption::new(option::OWN_DISKS, description, kind, costs)
        })
    }

    /// The cheapest combination of a cloud class and the age at which objects move there.
    pub fn own_disks_and_cloud(&self) -> Option<HostingOption> {
        let months = self.inputs.assumptions.months;
        let options = self.workload.destinations.iter().filter_map(|(destination, split)| {
            let is_limited = self.egress_objection(destination.book, &split.cloud).is_some();
            let after_days = destination.after_days.filter(|_| !is_limited)?;
            Some(self.disks_in_front(destination, split, after_days))
        });
        options.min_by_key(|option| option.total_nanousd(months))
    }

    fn disks_in_front(
        &self,
        destination: &Destination<'_>,
        split: &Split,
        after_days: u32,
    ) -> HostingOption {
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
        let costs = self.split_costs(destination, split);
        let option = HostingOption::new(option::OWN_DISKS_AND_CLOUD, description, kind, costs);

        let mut option = self.on_own_disks(option);
        option.growth_month_nanousd = self.growth_at(destination);
        option.redundancy += ", then provider's";
        option.survives += ", which only objects in the cloud survive";
        option
    }

    fn split_costs(&self, destination: &Destination<'_>, split: &Split) -> Costs {
        let assumptions = self.inputs.assumptions;
        let book = destination.book;
        let class = destination.class();

        // Backups also retain the copies that a move leaves on the disks.
        let young_bytes =
            split.disk_byte_seconds as f64 / (self.workload.spans.storage_days * DAY_S as f64);
        let retained_bytes =
            self.retained_bytes(split.disk_deleted_bytes + split.cloud.written_bytes);
        let disk_bytes = (young_bytes + retained_bytes) * f64::from(assumptions.stored_copies());

        let cloud_deleted_bytes = self.workload.deleted_bytes - split.disk_deleted_bytes;
        let retention = rent(book, class.storage, self.retained_bytes(cloud_deleted_bytes));
        let background = background::backups(class)
            + background::listings(book, self.cloud_use(split.cloud.puts));
        let sent_bytes = self.workload.all.read_bytes() + split.cloud.written_bytes as f64;

        // The servers upload every object, and read it back once to verify the migration.
        let moved_bytes = self.moved_bytes();
        let part_price = class.requests.part.0 as f64;
        let uploading = moved_bytes / OWN_GIGABYTE * assumptions.bandwidth_gb_nanousd as f64
            + self.moved_parts() * part_price;
        let verifying = self.moved_objects() * class.requests.get.0 as f64
            + for_bytes(book, class.retrieval, moved_bytes)
            + self.sending_all(book, split.cloud.read_bytes());

        let mut costs = self.at_destination(destination, &split.cloud);
        costs.storage_nanousd += amount(self.disks(disk_bytes) + retention);
        costs.requests_nanousd +=
            amount(background + self.monthly(split.cloud.parts as f64 * part_price));
        costs.egress_nanousd += amount(self.bandwidth(sent_bytes));
        costs.servers_nanousd = assumptions.cluster_month_nanousd();
        costs.exit_fee_nanousd += amount(uploading + verifying);
        costs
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
