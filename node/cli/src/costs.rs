//! `vaultaire costs`: what costs most to keep.

use serde_json::json;
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::names::BUCKETS;

use crate::client::Target;
use crate::output::{Output, bytes, dollars, table};
use crate::transition;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// A bucket or prefix, such as s3://photos/2023/ [default: all buckets].
    url: Option<String>,
    #[command(flatten)]
    target: Target,
}

pub async fn run(args: Args, output: Output) -> Result<(), Error> {
    let folder = args.url.as_deref().map(|url| transition::parse(url, true)).transpose()?;
    let request = folder.map(|(bucket, prefix)| admin::MeasureCostsRequest {
        bucket: format!("{BUCKETS}{bucket}"),
        prefix: prefix.to_owned(),
        only_compressed: false,
    });
    let found = args.target.connect().await?.call(request.unwrap_or_default()).await?;
    let stopped_at = Some(&found.stopped_at).filter(|key| !key.is_empty());
    let value = json!({ "costs": found.costs.iter().map(to_json).collect::<Vec<_>>(), "stopped_at": stopped_at });
    output.print(&value, || {
        let rest = stopped_at
            .map(|key| format!("\nonly keys up to {key:?} were read: use a longer prefix"));
        table(&["NAME", "SIZE", "MONTHLY COST"], found.costs.iter().map(row))
            + &rest.unwrap_or_default()
    })
}

fn to_json(cost: &admin::StorageCost) -> serde_json::Value {
    json!({
        "name": cost.name,
        "size_bytes": cost.size_bytes,
        "month_nano_usd": cost.month_nano_usd,
        "is_estimate": cost.is_estimate,
    })
}

fn row(cost: &admin::StorageCost) -> Vec<String> {
    let about = if cost.is_estimate { "about " } else { "" };
    let month = cost
        .month_nano_usd
        .map_or("no prices".to_owned(), |month| format!("{about}{}", dollars(month)));
    vec![cost.name.escape_debug().to_string(), bytes(cost.size_bytes), month]
}
