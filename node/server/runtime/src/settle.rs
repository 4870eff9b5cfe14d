//! Completes interrupted changes of buckets and backends. Such a change takes effect only once it is *settled*,
//! that is, propagated from the control group to every shard. If the propagating node crashes, the row stays
//! unsettled, and this worker propagates it again, which is idempotent.

use std::time::Duration;

use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_proto::Consistency;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::settle::{settle_backend, settle_bucket};

pub const PAUSE: Duration = Duration::from_secs(5);

/// Settles everything once; a failure is logged and retried in the next step.
pub async fn step(proposer: &Proposer) {
    if let Err(error) = settle_all(proposer).await {
        tracing::warn!(%error, "pending metadata changes could not be completed; will retry");
    }
}

pub async fn settle_all(proposer: &Proposer) -> Result<(), Error> {
    // A stale read is enough: propagating a row that was settled meanwhile changes nothing.
    let (catalog, stale) = (proposer.catalog(), Consistency::Stale);
    for bucket in queries::unsettled_buckets(catalog, stale).await? {
        tracing::info!(bucket = %bucket.name, generation = bucket.generation, "resuming an interrupted bucket change");
        settle_bucket(catalog, bucket).await?;
    }
    for backend in queries::backends(catalog, stale).await? {
        // A new backend is left to its own node, which settles it once it is open. After that, an empty disk counts
        // as lost.
        if !backend.settled && backend.generation > 1 {
            settle_backend(catalog, backend).await?;
        }
    }
    Ok(())
}
