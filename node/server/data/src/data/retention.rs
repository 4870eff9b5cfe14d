//! Decides which stored copies hold deleted data that scheduled backups still need.

use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::object::Location;
use vaultaire_proto::row::{BlobRow, BlobState};
use vaultaire_proto::{BucketId, Consistency, TimeMs};

/// Describes which deleted data the backups retain at one moment.
#[derive(Clone, Copy, Debug)]
pub struct Retention {
    /// Garbage that is due up to this time is no longer needed.
    pub expired: TimeMs,
    pub released_until: TimeMs,
    log_bucket: Option<BucketId>,
}

impl Retention {
    /// `None`: nothing is retained, or restored rows may describe bytes that were deleted long ago.
    /// With too short a `drain_ms`, released data counts as retained until it is collected.
    pub async fn current(proposer: &Proposer, drain_ms: u64) -> Result<Option<Self>, Error> {
        let status = queries::cluster_status(proposer.catalog(), Consistency::Stale).await?;
        if status.kept_for_backups_ms == 0 || status.unreconciled_since.is_some() {
            return Ok(None);
        }

        let aged = TimeMs(proposer.clock().now().0.saturating_sub(status.kept_for_backups_ms));
        Ok(Some(Self {
            expired: status.released_until.map_or(aged, |until| until.plus_ms(drain_ms).max(aged)),
            released_until: status.released_until.unwrap_or_default(),
            log_bucket: status.log_bucket,
        }))
    }

    pub fn covers(self, copy: Location, row: &BlobRow) -> bool {
        let has_expired =
            matches!(row.state, BlobState::Garbage { ready_at, .. } if ready_at <= self.expired);
        !has_expired && row.state.may_hold_deleted_content(copy.key.form)
    }

    /// Whether this is the cluster's internal bucket.
    pub fn is_internal(self, bucket: Option<BucketId>) -> bool {
        bucket.is_some() && bucket == self.log_bucket
    }
}
