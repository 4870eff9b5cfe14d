//! Prices each hosting option in the log and in each scenario after it. This file has what the options share, such as
//! egress and the exit fee.

mod staying;
mod cached;
mod tiering;
mod other_providers;
mod own_disks;

use vaultaire_proto::money::NanoUsd;
use vaultaire_proto::prices::Book;
use vaultaire_proto::prices::calendar::DAY_S;

use crate::bill::present::tier_of;
use crate::error::Error;
use crate::hosting::background::CloudUse;
use crate::hosting::charges::{
    MONTH_DAYS, OWN_GIGABYTE, amount, egress_in_days, for_bytes, month_egress, rent,
};
use crate::hosting::load::Load;
use crate::hosting::option::{Costs, Estimate};
use crate::hosting::outside::OutsideShares;
use crate::hosting::quantities::Quantities;
use crate::hosting::scenarios::{self, Demand, Scenario, Storage};
use crate::hosting::workload::Workload;
use crate::hosting::{Inputs, providers};
use crate::logs::requests::RequestKind;
use crate::provider::Provider;

pub struct Estimator<'a> {
    inputs: Inputs<'a>,
    workload: &'a Workload<'a>,
    /// The scenarios other than the expected one.
    pub scenarios: Vec<Scenario>,
    /// An average month of the log, each expected month after it, and those of each other scenario.
    logged: Load<'a>,
    pub expected: Vec<Load<'a>>,
    others: Vec<Vec<Load<'a>>>,
    /// What the current provider charges for reading and deleting all objects, and for keeping the locked ones, without egress.
    removal_fees: f64,
    outside: OutsideShares,
}

impl<'a> Estimator<'a> {
    pub fn new(inputs: Inputs<'a>, workload: &'a Workload<'a>) -> Result<Self, Error> {
        for book in inputs.providers.iter().chain([inputs.book]) {
            providers::internet_price(book)?;
        }

        let logged = Load::of_log(inputs, workload);
        let storage = Storage {
            forecast: &workload.forecast,
            average_bytes: logged.stored_bytes,
            last_bytes: workload.remaining.bytes as f64,
            month_nanousd: logged.staying[0].storage_nanousd as f64,
        };
        let demand = Demand::expected(storage);
        let scenarios = scenarios::others(storage, &workload.downloads, workload.window);

        let loads = |demand| {
            let months = 0..inputs.assumptions.months as usize;
            months.map(|month| Load::of_forecast(inputs, workload, demand, month)).collect()
        };
        let fees = inputs.book.rounded(workload.remaining.fees).ok_or(Error::TooLarge)?;

        Ok(Self {
            inputs,
            workload,
            logged,
            expected: loads(demand),
            others: scenarios.iter().map(|scenario| loads(scenario.demand)).collect(),
            scenarios,
            removal_fees: fees.0 as f64 + locked_storage(inputs),
            outside: OutsideShares::of(inputs),
        })
    }

    /// `price` gives the monthly costs of an option.
    fn estimate(&self, exit_fee: f64, price: impl Fn(&Load<'_>) -> Costs) -> Estimate {
        let months =
            |loads: &Vec<Load<'_>>| loads.iter().map(|load| price(load).month_nanousd()).collect();

        let expected = Vec::from_iter(self.expected.iter().map(&price));

        Estimate {
            costs: Costs { exit_fee_nanousd: amount(exit_fee), ..price(&self.logged) },
            expected_months: expected.iter().map(Costs::month_nanousd).collect(),
            expected_egress_nanousd: expected.iter().map(|costs| costs.egress_nanousd).sum(),
            other_months: self.others.iter().map(months).collect(),
        }
    }

    /// The fee of a NAT gateway for what clients inside the provider's network read and write.
    pub fn nat_gateway_month(&self) -> i128 {
        let book = self.inputs.book;

        // Other providers run no clients.
        if Provider::of(book).is_none() {
            return 0;
        }

        let inside_bytes =
            self.inside_download_bytes(&self.logged) + self.inside_upload_bytes(&self.logged);
        amount(for_bytes(book, providers::NAT_GATEWAY_GB, inside_bytes))
    }

    /// What a move would add if the uploads that are assumed to come from outside came from inside.
    pub fn inside_uploads_month(&self) -> i128 {
        let book = self.inputs.book;
        if Provider::of(book).is_none() {
            return 0;
        }

        amount(month_egress(book, self.logged.uploads.bytes) - self.writers_egress(&self.logged))
    }

    /// Adds the requests that transfer no object, and egress.
    fn at_current_provider(&self, costs: Costs, load: &Load<'_>) -> Costs {
        Costs {
            requests_nanousd: costs.requests_nanousd
                + amount(self.other_requests(self.inputs.book, load)),
            egress_nanousd: amount(self.outside_egress(load) + self.inside_egress(load)),
            ..costs
        }
    }

    /// The monthly cost of listings and other requests that transfer no object.
    fn other_requests(&self, book: &Book, load: &Load<'_>) -> f64 {
        let prices = book.hot_tier().requests;
        let first = (self.workload.window.from_s / DAY_S, RequestKind::List);
        let logged_bytes = self.logged.uploads.bytes;
        let upload_share = if logged_bytes > 0.0 { load.uploads.bytes / logged_bytes } else { 1.0 };

        let costs = self.inputs.log.requests.counts.range(first..).map(|((_, kind), count)| {
            let price = match kind {
                RequestKind::List => prices.list.0 as f64,
                RequestKind::Look => prices.get.0 as f64,
                RequestKind::Change => prices.put.0 as f64,
                RequestKind::Part => prices.part.0 as f64 * upload_share,
                RequestKind::Chunk | RequestKind::Complete | RequestKind::Abort => 0.0,
            };
            price * *count as f64
        });
        self.monthly(costs.sum())
    }

    fn outside_egress(&self, load: &Load<'_>) -> f64 {
        let share = self.outside.downloads * load.outside_read_share;
        self.internet_egress(self.inputs.book, &self.workload.all, share, load.stored_bytes)
    }

    fn inside_egress(&self, load: &Load<'_>) -> f64 {
        let Inputs { book, assumptions, .. } = self.inputs;
        for_bytes(
            book,
            NanoUsd(assumptions.inside_egress_gb_nanousd),
            self.inside_download_bytes(load),
        )
    }

    /// After a move, clients inside the current provider's network pay egress for what they write.
    fn writers_egress(&self, load: &Load<'_>) -> f64 {
        month_egress(self.inputs.book, self.inside_upload_bytes(load))
    }

    /// The bytes that all clients read in a month.
    fn download_bytes(&self, load: &Load<'_>) -> f64 {
        self.monthly(self.workload.all.read_bytes()) * load.read_share
    }

    fn inside_download_bytes(&self, load: &Load<'_>) -> f64 {
        self.download_bytes(load) * (1.0 - self.outside.downloads)
    }

    fn inside_upload_bytes(&self, load: &Load<'_>) -> f64 {
        load.uploads.bytes * (1.0 - self.outside.uploads)
    }

    /// The monthly cost of a share of some reads, at a provider that stores these bytes.
    fn internet_egress(
        &self,
        book: &Book,
        reads: &Quantities,
        share: f64,
        stored_bytes: f64,
    ) -> f64 {
        let free_bytes = providers::free_egress_times_stored(book) as f64 * stored_bytes;
        let spans = self.workload.spans;

        // Reads that began during the log first make more months as busy as the busiest, and only then exceed it.
        let repetitions = share.clamp(1.0, reads.peak_read_ratio(spans));
        let periods = reads.billed_periods(free_bytes, share / repetitions, spans);
        let cost: f64 = periods.map(|period| egress_in_days(book, period.bytes, period.days)).sum();

        self.monthly(cost * repetitions)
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

    /// The cost of sending these bytes from own servers.
    fn bandwidth(&self, bytes: f64) -> f64 {
        bytes / OWN_GIGABYTE * self.inputs.assumptions.bandwidth_gb_nanousd as f64
    }

    fn monthly(&self, total: f64) -> f64 {
        self.workload.spans.monthly(total)
    }

    fn cloud_use(&self, uploads_per_month: f64) -> CloudUse {
        CloudUse {
            servers: self.inputs.assumptions.servers,
            days: MONTH_DAYS,
            uploads: uploads_per_month,
            objects: self.moved_objects(),
        }
    }

    fn capacity_bytes(&self) -> f64 {
        self.logged.stored_bytes.max(self.moved_bytes())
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
