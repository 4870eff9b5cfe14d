//! What is stored and transferred in one month: in an average month of a log, or in a month of its forecast. Each
//! hosting option has one function that prices such a month.

use vaultaire_proto::money::NanoUsd;
use vaultaire_proto::prices::Book;
use vaultaire_proto::prices::calendar::DAY_S;

use crate::hosting::charges::{MONTH_DAYS, amount, rent};
use crate::hosting::option::Costs;
use crate::hosting::quantities::{Quantities, Spans, Uploads};
use crate::hosting::scenarios::Demand;
use crate::hosting::workload::Workload;
use crate::hosting::{Inputs, providers};
use crate::pricing::idle_price;
use crate::report::ByKind;

/// More reads meet data that is already in the frequent access tier, so they never keep all of it there.
const IN_USE_SHARE_MAX: f64 = 0.9;

pub struct Load<'a> {
    /// The reads as a share of the log's average, and the same for those that pay the current provider's egress.
    pub read_share: f64,
    pub outside_read_share: f64,
    pub uploads: Uploads,
    /// One copy of all versions after a move, and what backups retain in addition.
    pub stored_bytes: f64,
    pub retained_bytes: f64,
    /// What each way of staying charges for storage and for the requests that transfer objects.
    pub staying: Vec<Costs>,
    /// For each destination.
    pub stores: Vec<StoreLoad<'a>>,
}

/// Both amounts include deleted data that is still kept.
pub struct StoreLoad<'a> {
    pub billed_bytes: f64,
    /// One copy of what is on the own disks in front of the destination.
    pub disk_bytes: f64,
    pub uploads: Uploads,
    /// The reads of the whole log that the destination serves.
    pub reads: &'a Quantities,
}

impl<'a> Load<'a> {
    pub fn of_log(inputs: Inputs<'_>, workload: &'a Workload<'_>) -> Self {
        let spans = workload.spans;
        let backup_days = inputs.assumptions.backup_days;

        let stores = workload.destinations.iter().map(|(destination, split)| {
            let has_disks = destination.after_days.is_some();
            let kept_days =
                if has_disks { backup_days } else { providers::soft_delete_days(destination.book) };
            let deleted_bytes = workload.deleted_bytes - split.disk_deleted_bytes;

            // Backups also retain the copies that a move leaves on the disks.
            let young_bytes = split.disk_byte_seconds as f64 / (spans.storage_days * DAY_S as f64);
            let left_bytes = split.disk_deleted_bytes + split.cloud.written_bytes;

            StoreLoad {
                billed_bytes: split.cloud.stored_bytes(spans)
                    + workload.kept_bytes(deleted_bytes, kept_days),
                disk_bytes: young_bytes + workload.kept_bytes(left_bytes, backup_days),
                uploads: split.cloud.monthly_uploads(spans),
                reads: &split.cloud,
            }
        });

        Self {
            read_share: 1.0,
            outside_read_share: 1.0,
            uploads: workload.all.monthly_uploads(spans),
            stored_bytes: workload.stored_bytes(),
            retained_bytes: workload.kept_bytes(workload.deleted_bytes, backup_days),
            staying: workload.features.iter().map(|own| monthly_costs(own.bill, spans)).collect(),
            stores: stores.collect(),
        }
    }

    /// `month` counts from 0.
    pub fn of_forecast(
        inputs: Inputs<'_>,
        workload: &'a Workload<'_>,
        demand: Demand,
        month: usize,
    ) -> Self {
        let Demand { upload_share, read_share, outside_read_share, do_reads_follow_data } = demand;
        let forecast = &workload.forecast;
        let stored_bytes = forecast.stored_bytes.at(month, upload_share);

        let data_share = stored_bytes / workload.stored_bytes().max(1.0);
        let trend = if do_reads_follow_data { data_share } else { 1.0 };

        // A version that is not renewed takes its reads with it when it ends.
        let staying = workload.features.iter().zip(&forecast.staying).map(|(logged, own)| {
            let fees = logged.reads.fees_nanousd * trend + own.reread_fees_nanousd[month];
            let in_use = logged.reads.storage_nanousd(inputs.book, month) * trend
                + own.frequent_access_nanousd[month];
            let frequent_access = with_more_reads(inputs.book, in_use, stored_bytes, read_share);

            Costs {
                storage_nanousd: amount(
                    own.unread_nanousd.at(month, upload_share) + frequent_access,
                ),
                requests_nanousd: amount(fees * read_share),
                ..Costs::default()
            }
        });
        let stores = forecast.stores.iter().zip(&workload.destinations);
        let stores = stores.map(|(store, (_, split))| StoreLoad {
            billed_bytes: store.billed_bytes.at(month, upload_share),
            disk_bytes: store.disk_bytes.at(month, upload_share),
            uploads: store.uploads.times(upload_share),
            reads: &split.settled_reads,
        });

        let expected_share = workload.read_share(month, trend);
        Self {
            read_share: read_share * expected_share,
            outside_read_share: outside_read_share * expected_share,
            uploads: forecast.uploads.times(upload_share),
            stored_bytes,
            retained_bytes: forecast.retained_bytes.at(month, upload_share),
            staying: staying.collect(),
            stores: stores.collect(),
        }
    }
}

/// Scales what frequent access costs. It cannot exceed the price of keeping nearly all data in that tier.
fn with_more_reads(book: &Book, cost_nanousd: f64, stored_bytes: f64, read_share: f64) -> f64 {
    let lowerings = book.tiers.iter().map(|tier| NanoUsd(tier.storage.0 - idle_price(tier).0));
    let limit = rent(book, lowerings.max().unwrap_or_default(), stored_bytes);

    (cost_nanousd * read_share).min(cost_nanousd.max(limit * IN_USE_SHARE_MAX))
}

/// The storage and requests in an average month of a bill for the whole log. Its egress is left out, so that all options
/// share one assumption.
pub fn monthly_costs(bill: ByKind, spans: Spans) -> Costs {
    let storage = bill.storage + bill.early_delete + bill.monitoring + bill.restore_copy;
    let requests = bill.requests + bill.retrieval + bill.transitions;

    Costs {
        storage_nanousd: amount(storage as f64 * MONTH_DAYS / spans.storage_days),
        requests_nanousd: amount(spans.monthly(requests as f64)),
        ..Costs::default()
    }
}
