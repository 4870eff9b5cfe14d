//! Queries the space and money that compression saves.

use serde::Serialize;
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;

use crate::client::Client;
use crate::output::{bytes, dollars};

/// The totals of the buckets that have compressed objects.
#[derive(Debug, Serialize)]
pub struct CompressionSaving {
    size_bytes: u64,
    #[serde(rename = "spared_bytes")]
    compression_saved_bytes: u64,
    /// None: the cluster has no prices.
    month_nano_usd: Option<i64>,
    is_estimate: bool,
}

impl CompressionSaving {
    /// Measures one bucket, or all. `None`: nothing is compressed.
    pub async fn measure(client: &Client, bucket: Option<&str>) -> Result<Option<Self>, Error> {
        let request = admin::MeasureCostsRequest { only_compressed: true, ..Default::default() };
        let mut costs = client.call(request).await?.costs;
        costs.retain(|cost| {
            cost.compression_saved_bytes > 0 && bucket.is_none_or(|name| cost.name == name)
        });
        Ok((!costs.is_empty()).then(|| Self {
            size_bytes: costs.iter().map(|cost| cost.size_bytes).sum(),
            compression_saved_bytes: costs.iter().map(|cost| cost.compression_saved_bytes).sum(),
            month_nano_usd: costs.iter().map(|cost| cost.spared_month_nano_usd).sum(),
            is_estimate: costs.iter().any(|cost| cost.is_estimate),
        }))
    }

    pub fn text(&self) -> String {
        let about = if self.is_estimate { "about " } else { "" };
        let less =
            self.month_nano_usd.map(|month| format!("{about}{} less a month, ", dollars(month)));
        let (spared, all) = (bytes(self.compression_saved_bytes), bytes(self.size_bytes));
        format!("compression: {}{spared} of {all} not stored", less.unwrap_or_default())
    }
}
