//! The options of `vaultaire adopt` that describe the source bucket to the tiering planner: prices, access logs and
//! inventories.

use serde_json::{Value, json};
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin::AdoptionPlanning;

use crate::arguments::price_book::book_text;

/// The value that clears an option.
const NONE: &str = "none";

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Tiering options")]
pub struct PlanningArgs {
    /// The price book of the source: a built-in name or a file [default: AWS prices for its
    /// region].
    #[arg(long, value_name = "NAME|FILE")]
    prices: Option<String>,
    /// The location of the source's server access logs, or `none`.
    #[arg(long, value_name = "s3://BUCKET/PREFIX")]
    log: Option<String>,
    /// Declare that all reads since adoption went through the cluster, so its access log is
    /// complete.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    all_traffic_here: Option<bool>,
    /// The location of S3 Inventory reports, or `none` [default: list the bucket nightly].
    #[arg(long, value_name = "s3://BUCKET/PREFIX")]
    inventory: Option<String>,
    /// The location of the nodes relative to the source, for data transfer costs: same-region,
    /// other-region or internet.
    #[arg(long, value_name = "PLACE")]
    nodes_in: Option<String>,
    /// Copy objects back to a warmer storage class when they are read again. This changes their
    /// Last-Modified date and possibly their ETag.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    copy_up: Option<bool>,
}

impl PlanningArgs {
    pub fn request(self) -> Result<AdoptionPlanning, Error> {
        let said =
            |text: Option<String>| text.map(|text| if text == NONE { String::new() } else { text });
        Ok(AdoptionPlanning {
            prices: self.prices.as_deref().map(book_text).transpose()?,
            log: said(self.log),
            inventory: said(self.inventory),
            sees_all_reads: self.all_traffic_here,
            copies_up: self.copy_up,
            nodes_in: said(self.nodes_in),
        })
    }
}

pub fn to_json(planning: &AdoptionPlanning) -> Value {
    json!({
        "log": planning.log,
        "inventory": planning.inventory,
        "all_traffic_here": planning.sees_all_reads,
        "copy_up": planning.copies_up,
        "nodes_in": planning.nodes_in,
    })
}
