//! The options of `vaultaire adopt` that tell plans about a store.

use serde_json::{Value, json};
use vaultaire_cluster::error::Error;
use vaultaire_server::admin::AdoptionPlanning;

use crate::tier::book_text;

/// Takes back what an option has said.
const NONE: &str = "none";

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Saving")]
pub struct PlanningArgs {
    /// The store's prices: a built-in book or a file [default: those of its region at AWS].
    #[arg(long, value_name = "NAME|FILE")]
    prices: Option<String>,
    /// Where the store delivers its own access log, or none.
    #[arg(long, value_name = "s3://BUCKET/PREFIX")]
    log: Option<String>,
    /// Nobody has read at the store directly since it was adopted, so the cluster's log is enough.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    all_traffic_here: Option<bool>,
    /// Where S3 Inventory delivers, or none [default: the bucket is listed each night].
    #[arg(long, value_name = "s3://BUCKET/PREFIX")]
    inventory: Option<String>,
    /// Where the nodes are, for the price of transfer: same-region, other-region or internet.
    #[arg(long, value_name = "PLACE")]
    nodes_in: Option<String>,
    /// Bring objects that are read again back up by a copy, which gives them a new date and perhaps ETag.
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
