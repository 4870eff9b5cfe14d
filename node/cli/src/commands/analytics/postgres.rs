//! `vaultaire analytics postgres`: manages PostgreSQL databases that receive a copy of the cluster's metadata.

use std::path::PathBuf;

use clap::Subcommand;
use serde_json::{Value, json};
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::names::BUCKETS;

use crate::applied;
use crate::arguments::endpoint;
use crate::arguments::files::read_text;
use crate::client::{Client, NodeArgs, refused};
use crate::output::analytics::{cut_short, run_in_words, run_to_json};
use crate::output::{Output, all_bare, table};

pub type Args = NodeArgs<Command>;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List databases and their pending changes.
    List,
    /// Add or update a database: test the connection, create the tables, and load them now and
    /// nightly.
    Set {
        name: String,
        /// The connection URL, such as postgres://vaultaire@db.example.com/storage.
        #[arg(long)]
        url: String,
        /// A file whose first line is the password.
        #[arg(long)]
        password_file: Option<PathBuf>,
        /// The CA certificate of the server, if the system does not trust it.
        #[arg(long)]
        ca_file: Option<PathBuf>,
        /// A PEM file with the only server certificates to accept, whatever their issuer, names and dates.
        #[arg(long, value_name = "FILE", conflicts_with = "ca_file")]
        pinned_certificate: Option<PathBuf>,
    },
    /// Load a bucket, then stream its changes to the database within seconds.
    Follow { name: String, bucket: String },
    /// Stop streaming a bucket's changes. The nightly load continues.
    Unfollow { name: String, bucket: String },
    /// Run the nightly load now.
    Load { name: String },
    /// Remove a database that follows no bucket. Its tables are kept.
    Delete { name: String },
}

pub async fn run(args: Args, output: Output) -> Result<(), Error> {
    let client = args.target.connect().await?;
    match args.command {
        Command::List => {
            let databases = client.call(admin::ListDatabasesRequest {}).await?.databases;
            output.print(
                &json!({ "databases": Vec::from_iter(databases.iter().map(to_json)) }),
                || {
                    table(
                        &[
                            "DATABASE",
                            "URL",
                            "FOLLOWS",
                            "PENDING",
                            "LOST",
                            "LAST LOAD",
                            "CONNECTION",
                        ],
                        databases.iter().map(row),
                    )
                },
            )
        }
        Command::Set { name, url, password_file, ca_file, pinned_certificate } => {
            endpoint::ensure_understood(&client, pinned_certificate.is_some()).await?;

            let pinned_certificates =
                pinned_certificate.as_deref().map(endpoint::read_pin).transpose()?;
            let password = text_of(password_file)?.lines().next().unwrap_or_default().to_owned();
            client
                .call(admin::PutDatabaseRequest {
                    name: name.clone(),
                    url,
                    password,
                    authority: ca_file.as_deref().map(read_text).transpose()?.unwrap_or_default(),
                    endpoint: Some(admin::EndpointOptions {
                        pinned_certificates,
                        ..Default::default()
                    }),
                })
                .await?;
            output.print(&json!({ "name": name, "arn": format!("arn:vaultaire:sqs::{name}:postgresql") }), || {
                format!("the schema vaultaire is loaded now and nightly; `vaultaire analytics postgres follow {name} BUCKET` also streams changes")
            })
        }
        Command::Follow { name, bucket } => {
            let resource = format!("{BUCKETS}{bucket}");
            client
                .call(admin::FollowBucketRequest {
                    name: name.clone(),
                    bucket: resource.clone(),
                    ends: false,
                })
                .await?;
            let unloaded = |error| {
                let step = format!("load the existing objects of bucket {bucket}");
                applied::stopped_before(
                    [step],
                    &format!("run `vaultaire analytics postgres load {name}`"),
                );
                Error::Unmet(format!(
                    "{name} follows {bucket}, but receives its existing objects only with the next load: {error}"
                ))
            };
            let objects = load(&client, output, &name, resource).await.map_err(unloaded)?;
            output.print(&json!({ "objects": objects }), || {
                format!("{name} has the {objects} object(s) of {bucket}, and follows it")
            })
        }
        Command::Unfollow { name, bucket } => {
            client
                .call(admin::FollowBucketRequest {
                    name: name.clone(),
                    bucket: format!("{BUCKETS}{bucket}"),
                    ends: true,
                })
                .await?;
            output.print(&json!({ "unfollowed": bucket }), || {
                format!("{name} now receives {bucket} only with the nightly load")
            })
        }
        Command::Load { name } => {
            let objects = load(&client, output, &name, String::new()).await?;
            output
                .print(&json!({ "objects": objects }), || format!("{name} has {objects} object(s)"))
        }
        Command::Delete { name } => {
            client.call(admin::DeleteDatabaseRequest { name: name.clone() }).await?;
            output.print(&json!({ "deleted": name }), || {
                format!("removed database {name}; its tables are kept")
            })
        }
    }
}

async fn load(client: &Client, output: Output, name: &str, bucket: String) -> Result<u64, Error> {
    let _activity = output.activity("loading objects");
    let mut answers =
        client.call(admin::LoadDatabaseRequest { name: name.to_owned(), bucket }).await?;
    Ok(answers.message().await.map_err(refused)?.ok_or_else(cut_short)?.objects)
}

/// Editors on Windows put a byte order mark before the text.
fn text_of(path: Option<PathBuf>) -> Result<String, Error> {
    let Some(path) = path else { return Ok(String::new()) };
    let text =
        std::fs::read_to_string(&path).map_err(|source| Error::file("read", &path, source))?;
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}

fn row(database: &admin::Database) -> Vec<String> {
    let admin::Database { name, url, buckets, waiting, lost, problem, load, endpoint } = database;
    let waiting =
        if problem.is_empty() { waiting.to_string() } else { format!("{waiting} ({problem})") };
    vec![
        name.clone(),
        url.clone(),
        all_bare(buckets).join(", "),
        waiting,
        lost.to_string(),
        load.as_ref().map(run_in_words).unwrap_or_default(),
        endpoint::in_words(endpoint.as_ref()),
    ]
}

fn to_json(database: &admin::Database) -> Value {
    let admin::Database { name, url, buckets, waiting, lost, problem, load, endpoint } = database;
    json!({
        "name": name, "url": url, "buckets": all_bare(buckets), "waiting": waiting, "lost": lost, "problem": problem,
        "connection": endpoint::to_json(endpoint.as_ref()),
        "load": load.as_ref().map(run_to_json),
    })
}
