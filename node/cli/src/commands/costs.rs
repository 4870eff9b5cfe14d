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
    let value = json!({
        "costs": found.costs.iter().map(to_json).collect::<Vec<_>>(),
        "stopped_at": stopped_at,
        "site_deleted": found.site_deleted.as_ref().map(amount_to_json),
        "backup_retained": found.backup_retained.as_ref().map(amount_to_json),
    });
    output.print(&value, || {
        let mut lines = vec![table(&["NAME", "SIZE", "MONTHLY COST"], found.costs.iter().map(row))];
        lines.extend(
            stopped_at.map(|key| format!("only keys up to {key:?} were read: use a longer prefix")),
        );

        lines.extend(note(
            found.site_deleted.as_ref(),
            "deleted versions that this site keeps",
            "site deleted",
        ));
        lines.extend(note(
            found.backup_retained.as_ref(),
            "deleted data that backups retain",
            "backup list",
        ));
        lines.join("\n")
    })
}

/// States the stored data that the table omits. An amount that was not reported is not zero.
fn note(cost: Option<&admin::StorageCost>, subject: &str, command: &str) -> Option<String> {
    let amount = match cost {
        None => "any".to_owned(),
        Some(cost) if cost.size_bytes == 0 => return None,
        Some(cost) => {
            let about = if cost.is_estimate { "about " } else { "" };
            let month = cost.month_nano_usd.map(|month| format!(" ({} a month)", dollars(month)));
            format!("{about}{}{} of", bytes(cost.size_bytes), month.unwrap_or_default())
        }
    };
    Some(format!("not included: {amount} {subject}; see `vaultaire {command}`"))
}

fn amount_to_json(cost: &admin::StorageCost) -> serde_json::Value {
    json!({
        "size_bytes": cost.size_bytes,
        "month_nano_usd": cost.month_nano_usd,
        "is_estimate": cost.is_estimate,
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
