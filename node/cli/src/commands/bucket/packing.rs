//! `vaultaire bucket packing`: whether a bucket's small objects move to other tiers in packs.

use std::time::Duration;

use serde_json::json;
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;
use vaultaire_runtime::config::gc::millis;
use vaultaire_runtime::grpc::names::BUCKETS;

use crate::client::Client;
use crate::output::{Output, all_bare};

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

#[derive(Debug, clap::Args)]
pub struct Args {
    name: String,
    /// Combine objects of up to 1 MiB into packs, so that request fees and minimum object sizes
    /// apply per pack.
    #[arg(long, conflicts_with = "off")]
    on: bool,
    /// Move objects individually. Existing packs are kept.
    #[arg(long)]
    off: bool,
    /// Rewrite a pack within this time after one of its objects is deleted. Packs are then not
    /// archived, because archived packs are not rewritten. `default` is 90 days and allows
    /// archiving.
    #[arg(long, value_name = "30d|default", value_parser = erase_within_ms)]
    erase_within: Option<u64>,
}

fn erase_within_ms(text: &str) -> Result<u64, humantime::DurationError> {
    match text {
        "default" => Ok(0),
        time => humantime::parse_duration(time).map(|time| millis(time).max(1)),
    }
}

pub async fn run(
    client: Client,
    Args { name, on, off, erase_within }: Args,
    output: Output,
) -> Result<(), Error> {
    let (bucket, packs) = (format!("{BUCKETS}{name}"), (on || off).then_some(on));
    if packs.is_some() || erase_within.is_some() {
        client
            .call(admin::SetPackingRequest {
                bucket: bucket.clone(),
                packs,
                erase_within_ms: erase_within,
            })
            .await?;
    }
    let admin::GetPackingResponse { packs, erase_within_ms, tiers } =
        client.call(admin::GetPackingRequest { bucket }).await?;
    let tiers = all_bare(&tiers);
    output.print(&json!({ "name": name, "packs": packs, "erase_within_ms": erase_within_ms, "tiers": tiers }), || {
        let how = match (packs, tiers.is_empty()) {
            (false, _) => "individually".to_owned(),
            (true, true) => "in packs once a tier supports them".to_owned(),
            (true, false) => format!("to {} in packs", tiers.join(", ")),
        };
        let within = match erase_within_ms % DAY_MS {
            0 => format!("{}d", erase_within_ms / DAY_MS),
            _ => humantime::format_duration(Duration::from_millis(erase_within_ms)).to_string(),
        };
        format!("small objects of bucket {name} move {how}\ndeleted data remains in a pack for up to {within}, and in an archived pack until all its objects are deleted")
    })
}
