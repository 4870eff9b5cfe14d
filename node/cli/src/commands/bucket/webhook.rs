//! `vaultaire bucket webhook`: manages the URLs that receive event notifications. Each bucket selects its events
//! and webhooks through the S3 API.

use std::path::PathBuf;

use clap::Subcommand;
use serde_json::{Value, json};
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;

use crate::arguments::endpoint::{self, EndpointArgs};
use crate::arguments::files::read_text;
use crate::client::{Client, NodeArgs};
use crate::output::{Output, table, time};

pub type Args = NodeArgs<Command>;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List webhooks and their pending events.
    List,
    /// Create or replace a webhook.
    // A webhook may use plain HTTP without this flag.
    #[command(mut_arg("allow_http", |flag| flag.hide(true)))]
    Set {
        name: String,
        /// The URL that receives events, such as https://example.com/hook.
        #[arg(long)]
        url: String,
        /// A file containing a token to send as `Authorization: Bearer`.
        #[arg(long)]
        bearer_file: Option<PathBuf>,
        /// A PEM file of CA certificates for the webhook, used instead of the system's.
        #[arg(long, value_name = "FILE")]
        ca_file: Option<PathBuf>,
        /// The format of the messages.
        #[arg(long, value_enum, default_value_t = Format::S3)]
        format: Format,
        #[command(flatten)]
        connection: EndpointArgs,
    },
    /// Delete a webhook that no bucket's notification configuration uses.
    Delete { name: String },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    S3,
    Minio,
}

pub async fn run(args: Args, output: Output) -> Result<(), Error> {
    let client = args.target.connect().await?;
    match args.command {
        Command::List => {
            let request = admin::ListWebhooksRequest {};
            let listed = client.call(request).await?;
            let webhooks = listed.webhooks;
            let value = json!({ "webhooks": webhooks.iter().map(to_json).collect::<Vec<_>>() });
            output.print(&value, || {
                let header = ["WEBHOOK", "URL", "PENDING", "SINCE", "LOST", "CONNECTION"];
                table(&header, webhooks.iter().map(row))
            })
        }
        Command::Set { name, url, bearer_file, ca_file, format, connection } => {
            let has_minio_format = format == Format::Minio;
            endpoint::ensure_understood(&client, connection.is_set() || ca_file.is_some()).await?;

            let token = match bearer_file {
                Some(path) => std::fs::read_to_string(&path)
                    .map_err(|source| Error::file("read", &path, source))?
                    .trim()
                    .to_owned(),
                None => String::new(),
            };
            let endpoint = connection.read()?;
            if endpoint.allow_http == Some(false) {
                return Err(Error::Usage(
                    "the URL of a webhook decides on plain HTTP; use https://".to_owned(),
                ));
            }
            let request = admin::PutWebhookRequest {
                name: name.clone(),
                url,
                token,
                authority: ca_file.as_deref().map(read_text).transpose()?.unwrap_or_default(),
                endpoint: Some(endpoint),
                has_minio_format,
            };
            client.call(request).await?;
            if has_minio_format {
                confirm_minio_format(&client, &name).await?;
            }

            let arn = format!("arn:vaultaire:sqs::{name}:webhook");
            output.print(&json!({ "name": name, "arn": arn }), || {
                format!("set webhook {name}: use {arn} in bucket notification configurations")
            })
        }
        Command::Delete { name } => {
            let request = admin::DeleteWebhookRequest { name: name.clone() };
            client.call(request).await?;
            output.print(&json!({ "deleted": name }), || format!("deleted webhook {name}"))
        }
    }
}

/// A node of an earlier release ignores the format.
async fn confirm_minio_format(client: &Client, name: &str) -> Result<(), Error> {
    let listed = client.call(admin::ListWebhooksRequest {}).await?;
    if listed.webhooks.iter().any(|webhook| webhook.name == name && webhook.has_minio_format) {
        return Ok(());
    }

    Err(Error::Unmet(format!(
        "webhook {name} has the format s3; upgrade all nodes, and repeat the command"
    )))
}

fn row(webhook: &admin::Webhook) -> Vec<String> {
    vec![
        webhook.name.clone(),
        webhook.url.clone(),
        webhook.waiting.to_string(),
        webhook.waiting_since_ms.map_or_else(|| "-".to_owned(), time),
        webhook.lost.to_string(),
        endpoint::in_words(webhook.endpoint.as_ref()),
    ]
}

fn to_json(webhook: &admin::Webhook) -> Value {
    json!({
        "name": webhook.name,
        "url": webhook.url,
        "has_token": webhook.has_token,
        "waiting": webhook.waiting,
        "waiting_since_ms": webhook.waiting_since_ms,
        "lost": webhook.lost,
        "format": if webhook.has_minio_format { "minio" } else { "s3" },
        "connection": endpoint::to_json(webhook.endpoint.as_ref()),
    })
}
