//! `vaultaire bucket compression`: whether a bucket's new objects are compressed, and what that saves.

use serde::Serialize;
use serde_json::json;
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::names::BUCKETS;

use crate::client::Client;
use crate::output::{Output, bytes, dollars};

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

/// Of the buckets that have compressed objects.
#[derive(Debug, Serialize)]
pub struct CompressionSaving {
    size_bytes: u64,
    spared_bytes: u64,
    /// None: the cluster has no prices.
    month_nano_usd: Option<i64>,
    is_estimate: bool,
}

impl CompressionSaving {
    /// Of one bucket, or of all. `None`: nothing is compressed.
    pub async fn measure(client: &Client, bucket: Option<&str>) -> Result<Option<Self>, Error> {
        let request = admin::MeasureCostsRequest { only_compressed: true, ..Default::default() };
        let mut costs = client.call(request).await?.costs;
        costs.retain(|cost| cost.spared_bytes > 0 && bucket.is_none_or(|name| cost.name == name));
        Ok((!costs.is_empty()).then(|| Self {
            size_bytes: costs.iter().map(|cost| cost.size_bytes).sum(),
            spared_bytes: costs.iter().map(|cost| cost.spared_bytes).sum(),
            month_nano_usd: costs.iter().map(|cost| cost.spared_month_nano_usd).sum(),
            is_estimate: costs.iter().any(|cost| cost.is_estimate),
        }))
    }

    pub fn text(&self) -> String {
        let about = if self.is_estimate { "about " } else { "" };
        let less =
            self.month_nano_usd.map(|month| format!("{about}{} less a month, ", dollars(month)));
        let (spared, all) = (bytes(self.spared_bytes), bytes(self.size_bytes));
        format!("compression: {}{spared} of {all} not stored", less.unwrap_or_default())
    }
}
