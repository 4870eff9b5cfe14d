//! The configuration and status of nightly exports of object metadata: S3 inventories, and copies in PostgreSQL
//! databases.

use crate::id::{BucketId, UserId};
use crate::name::BucketName;
use crate::time::TimeMs;

/// An S3 inventory configuration, and the status of its runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inventory {
    /// None: it is about the whole cluster.
    pub bucket: Option<BucketId>,
    pub id: String,
    pub is_enabled: bool,
    pub is_weekly: bool,
    pub has_all_versions: bool,
    pub prefix: Option<String>,
    /// S3's optional fields, in the client's order.
    pub fields: Vec<String>,
    pub destination: InventoryDestination,
    pub run: NightlyRun,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InventoryDestination {
    pub bucket: BucketName,
    /// The owner of the destination bucket. A later bucket with that name and another owner receives nothing.
    pub owner: UserId,
    /// As the client has named the owner.
    pub account: Option<String>,
    pub prefix: Option<String>,
    /// Otherwise Parquet.
    pub is_csv: bool,
    /// The named key that the files are encrypted with. Empty: the cluster's. None: as the bucket says.
    pub key_id: Option<String>,
}

/// The additional settings of a webhook that is a PostgreSQL database. The webhook's token is the password.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Database {
    /// PEM. Empty: the system's authorities.
    pub authority: String,
    pub load: NightlyRun,
    /// Why the database does not accept changes. Empty: it does.
    pub problem: String,
}

/// The status of a nightly job since it was configured.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NightlyRun {
    pub configured: TimeMs,
    /// When the last attempt ended.
    pub tried: Option<TimeMs>,
    /// Why it failed. Empty: it did not.
    pub problem: String,
    /// When the last complete run began.
    pub completed: Option<TimeMs>,
    pub rows: u64,
}

impl NightlyRun {
    pub fn since(configured: TimeMs) -> Self {
        Self { configured, ..Self::default() }
    }

    /// Records a run. A run with earlier settings is ignored, and a failure does not clear the last success.
    pub fn note(&mut self, attempt: &Self) {
        if attempt.configured == self.configured {
            let Self { completed, rows, .. } =
                *if attempt.completed.is_some() { attempt } else { &*self };
            *self = Self { completed, rows, ..attempt.clone() };
        }
    }
}
