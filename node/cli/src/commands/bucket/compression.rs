//! `vaultaire bucket compression`: whether a bucket's new objects are compressed, and what that saves.

use serde_json::json;
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::names::BUCKETS;

use crate::client::Client;
use crate::client::compression::CompressionSaving;
use crate::output::Output;

#[derive(Debug, clap::Args)]
pub struct Args {
    name: String,
    /// Compress new objects when that saves space. Compression is transparent to clients.
    #[arg(long, conflicts_with = "off")]
    on: bool,
    /// Store new objects uncompressed.
    #[arg(long)]
    off: bool,
}

pub async fn run(
    client: Client,
    Args { name, on, off }: Args,
    output: Output,
) -> Result<(), Error> {
    let resource = format!("{BUCKETS}{name}");
    if on || off {
        client
            .call(admin::SetBucketCompressionRequest { name: resource.clone(), compresses: on })
            .await?;
    }
    let bucket = client.call(admin::GetBucketRequest { name: resource }).await?.bucket;
    let compresses = bucket.unwrap_or_default().compresses;
    let saving = CompressionSaving::measure(&client, Some(&name)).await?;
    output.print(&json!({ "name": name, "compresses": compresses, "saving": saving }), || {
        let how = if compresses { "compressed when that saves space" } else { "uncompressed" };
        let saving =
            saving.as_ref().map_or_else(String::new, |saving| format!("\n{}", saving.text()));
        format!(
            "new objects of bucket {name} are stored {how}; existing objects are unchanged{saving}"
        )
    })
}
