//! `vaultaire analytics inventory`: writes cluster-wide tables of objects and accesses to a bucket, for SQL
//! queries. Inventories of single buckets are configured through the S3 API.

use clap::Subcommand;
use serde_json::json;
use vaultaire_analytics::inventory::{ACCESSES, ALL};
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::names::BUCKETS;

use crate::client::{Client, NodeArgs, refused};
use crate::output::analytics::{cut_short, run_in_words, run_to_json};
use crate::output::{Output, bare, table};

pub type Args = NodeArgs<Command>;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List inventories and the result of their last run.
    List,
    /// Configure a nightly inventory of all buckets, starting now.
    All {
        #[command(flatten)]
        destination: Destination,
        /// Include noncurrent versions and delete markers.
        #[arg(long)]
        versions: bool,
    },
    /// Configure a nightly export of the access log, starting now.
    #[command(alias = "accesses")]
    AccessLog(Destination),
    /// Generate the inventories of a bucket now, or the cluster-wide ones if no bucket is given.
    #[command(alias = "now")]
    Run { bucket: Option<String> },
}

#[derive(Debug, clap::Args)]
pub struct Destination {
    /// The destination, such as s3://reports/cluster. Anyone who can read it sees the object keys
    /// of all buckets.
    #[arg(long, required_unless_present = "off", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    to: Option<String>,
    /// Write CSV instead of Parquet.
    #[arg(long)]
    csv: bool,
    /// Disable the export. Existing files are kept.
    #[arg(long, conflicts_with = "to")]
    off: bool,
}

impl Destination {
    fn request(self, id: &str) -> admin::SetClusterInventoryRequest {
        admin::SetClusterInventoryRequest {
            id: id.to_owned(),
            destination: self.to.unwrap_or_default(),
            is_csv: self.csv,
            has_all_versions: false,
        }
    }
}

pub async fn run(args: Args, output: Output) -> Result<(), Error> {
    let client = args.target.connect().await?;
    match args.command {
        Command::List => {
            print(&client.call(admin::ListInventoriesRequest::default()).await?.inventories, output)
        }
        Command::All { destination, versions } => {
            set(
                &client,
                admin::SetClusterInventoryRequest {
                    has_all_versions: versions,
                    ..destination.request(ALL)
                },
                output,
            )
            .await
        }
        Command::AccessLog(destination) => {
            set(&client, destination.request(ACCESSES), output).await
        }
        Command::Run { bucket } => {
            let bucket = bucket.map(|name| format!("{BUCKETS}{name}")).unwrap_or_default();
            let (mut answers, mut written) =
                (client.call(admin::WriteInventoriesRequest { bucket }).await?, Vec::new());

            let activity = output.activity("writing inventories");
            while let Some(answer) = answers.message().await.map_err(refused)? {
                written.extend(answer.inventory);
            }
            drop(activity);

            match written.iter().find_map(|one| {
                Some((&one.id, &one.run.as_ref().filter(|run| !run.problem.is_empty())?.problem))
            }) {
                Some((id, problem)) => Err(Error::Unmet(format!("inventory {id}: {problem}"))),
                None if written.is_empty() => Err(cut_short()),
                None => print(&written, output),
            }
        }
    }
}

async fn set(
    client: &Client,
    request: admin::SetClusterInventoryRequest,
    output: Output,
) -> Result<(), Error> {
    client.call(request.clone()).await?;
    output.print(&json!({ "id": request.id, "destination": request.destination }), || match request
        .destination
        .as_str()
    {
        "" => "the export is disabled; existing files are kept".to_owned(),
        to => format!(
            "the export is written to {to}, now and nightly: `vaultaire analytics inventory list` shows the result"
        ),
    })
}

fn print(inventories: &[admin::Inventory], output: Output) -> Result<(), Error> {
    let to_json = |one: &admin::Inventory| json!({ "bucket": bare(&one.bucket), "id": one.id, "destination": one.destination, "enabled": one.is_enabled, "run": one.run.as_ref().map(run_to_json) });
    let row = |one: &admin::Inventory| {
        let state = one
            .run
            .as_ref()
            .filter(|_| one.is_enabled)
            .map_or_else(|| "disabled".to_owned(), run_in_words);
        let bucket = if one.bucket.is_empty() { "(all)" } else { bare(&one.bucket) };
        vec![bucket.to_owned(), one.id.clone(), one.destination.escape_debug().to_string(), state]
    };
    output.print(&json!({ "inventories": Vec::from_iter(inventories.iter().map(to_json)) }), || {
        table(&["BUCKET", "INVENTORY", "DESTINATION", "LAST RUN"], inventories.iter().map(row))
    })
}
