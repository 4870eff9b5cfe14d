//! `vaultaire costs`: lists the buckets or prefixes with the highest storage cost.

pub mod savings;
pub mod prices;

use serde_json::json;
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::names::BUCKETS;

use crate::arguments::s3_url;
use crate::client::Target;
use crate::output::{Output, bytes, dollars, table};

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(subcommand)]
    command: Option<Command>,
    /// A bucket or prefix, such as s3://photos/2023/ [default: all buckets].
    url: Option<String>,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Show the savings from tiering and compression, net of fees.
    Savings(savings::Args),
    /// Show, validate and compare price books.
    Prices(prices::Args),
}

pub async fn run(args: Args, output: Output) -> Result<(), Error> {
    match args.command {
        Some(_) if args.url.is_some() => Err(Error::Usage("a subcommand takes no URL".to_owned())),
        Some(Command::Savings(args)) => savings::run(args, output).await,
        Some(Command::Prices(args)) => prices::run(args, output),
        None => show(args, output).await,
    }
}

async fn show(args: Args, output: Output) -> Result<(), Error> {
    let folder = args.url.as_deref().map(|url| s3_url::parse(url, true)).transpose()?;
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
