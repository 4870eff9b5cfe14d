//! Saves metered usage to a file in the data directory when a node stops. The last node of a cluster shutdown has no
//! quorum to store its usage in the cluster, and does so from this file after its next start.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use vaultaire_cluster::error::Error;
use vaultaire_data::accesses::objects::json;
use vaultaire_learner::metering::quantities::{ByBucket, Usage};

const FILE_NAME: &str = "unsaved-usage.json";

/// Running totals by the name of their record, so storing one twice changes nothing.
pub type UsageRecords = BTreeMap<String, ByBucket<Usage>>;

#[derive(Debug)]
pub struct UnsavedFile(PathBuf);

impl UnsavedFile {
    pub fn new(data_dir: &Path) -> Self {
        Self(data_dir.join(FILE_NAME))
    }

    /// An unreadable file costs a few minutes of counts, which is no reason not to start.
    pub fn read(&self) -> UsageRecords {
        let records = match std::fs::read(&self.0) {
            Ok(bytes) => serde_json::from_slice(&bytes).map_err(std::io::Error::other),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(UsageRecords::new()),
            Err(error) => Err(error),
        };

        records.unwrap_or_else(|error| {
            tracing::warn!(path = %self.0.display(), %error, "usage of cloud backends from before the last stop is lost");
            UsageRecords::new()
        })
    }

    pub async fn write(&self, records: &UsageRecords) -> Result<(), Error> {
        let written = tokio::fs::write(&self.0, json(records)?).await;
        written.map_err(|error| Error::engine("saving the usage of cloud backends", error))
    }

    /// Removes the file. A failure is harmless, since its totals are then only stored again.
    pub async fn remove(&self) {
        _ = tokio::fs::remove_file(&self.0).await;
    }
}
