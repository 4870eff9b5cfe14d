//! `vaultaire tier watermark`: the usage above which objects are moved out of a tier.

use serde_json::{Value, json};
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::names::TIERS;

use crate::client::Client;
use crate::output::{Output, bare};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// A tier of disks, such as hot.
    tier: String,
    /// The used share of its disks, from 1 to 99.
    #[arg(value_parser = percent, required_unless_present = "off", requires = "to")]
    percent: Option<u32>,
    /// The tier that takes the objects. It cannot be an archive.
    #[arg(long, value_name = "TIER")]
    to: Option<String>,
    /// Remove the watermark. Moves that are already queued continue.
    #[arg(long, conflicts_with_all = ["percent", "to"])]
    off: bool,
}

pub async fn run(args: Args, client: Client, output: Output) -> Result<(), Error> {
    let Args { tier, percent, to, off } = args;
    let watermark = percent.zip(to).filter(|_| !off);
    let watermark =
        watermark.map(|(percent, to)| admin::TierWatermark { percent, to: format!("{TIERS}{to}") });

    let name = format!("{TIERS}{tier}");
    client.call(admin::SetTierWatermarkRequest { name, watermark: watermark.clone() }).await?;

    let value = json!({ "name": tier, "watermark": to_json(watermark.as_ref()) });
    output.print(&value, || match &watermark {
        Some(admin::TierWatermark { percent, to }) => format!(
            "whenever {tier} is more than {percent}% full, its least-read objects move to {}",
            bare(to)
        ),
        None => format!("{tier} has no watermark"),
    })
}

pub fn to_json(watermark: Option<&admin::TierWatermark>) -> Value {
    json!(
        watermark
            .map(|watermark| json!({ "percent": watermark.percent, "to": bare(&watermark.to) }))
    )
}

fn percent(text: &str) -> Result<u32, String> {
    let number = text.strip_suffix('%').unwrap_or(text);
    number.parse().map_err(|_| "expected a whole percentage, such as 80".to_owned())
}
