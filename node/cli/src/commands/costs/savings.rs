//! `vaultaire costs savings`: what tiers have saved, net of every fee.

mod stores;

use serde::Serialize;
use serde_json::json;
use vaultaire_cluster::error::Error;
use vaultaire_learner::live::savings::Savings;
use vaultaire_runtime::admin;

use crate::client::Target;
use crate::client::compression::CompressionSaving;
use crate::output::Output;
use crate::output::savings::{read, text};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Show only this bucket: its costs, tier usage and planned moves.
    #[arg(long)]
    bucket: Option<String>,
    /// Show the metered costs of cloud backends in this month and the last, for all buckets together.
    #[arg(long, conflicts_with = "bucket")]
    stores: bool,
    #[command(flatten)]
    comparison: stores::BillArgs,
    #[command(flatten)]
    target: Target,
}

#[derive(Serialize)]
struct AllSavings<'plan> {
    #[serde(flatten)]
    tiers: &'plan Savings,
    #[serde(skip_serializing_if = "Option::is_none")]
    compression: Option<CompressionSaving>,
}

pub async fn run(args: Args, output: Output) -> Result<(), Error> {
    if args.stores {
        return stores::show(&args.target, output).await;
    }
    if !args.comparison.bill.is_empty() {
        return stores::compare(&args.comparison, &args.target, output).await;
    }

    let client = args.target.connect().await?;
    let request = admin::GetSavingsRequest {};
    let bucket = args.bucket.as_deref();
    let tiers = client.call(request).await.and_then(|found| read(&found.savings_json, bucket));
    // An older node does not support this call.
    let compression = CompressionSaving::measure(&client, bucket).await.unwrap_or_default();
    match (tiers, compression) {
        (Ok(tiers), compression) => {
            let line = compression.as_ref().map_or_else(String::new, |saving| saving.text() + "\n");
            output.print(&AllSavings { tiers: &tiers, compression }, || line + &text(&tiers))
        }
        (Err(error), Some(saving)) => {
            let value = json!({ "compression": saving, "tiers_problem": error.to_string() });
            output.print(&value, || format!("{}\ntiers: {error}", saving.text()))
        }
        (Err(error), None) => Err(error),
    }
}
