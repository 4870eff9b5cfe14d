//! Makes a restored or rolled-back cluster resynchronize its replicas at a third-party S3 service.
//!
//! Another region reveals such a loss through its receipts and the last row that it has accepted. A service keeps
//! neither, so the sender derives both from the cluster's own record of restores. A new receipt history begins a
//! refill, which withdraws the recovery point, and an unknown row makes the status report the lost writes.

use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::link::{Heard, Link, Taken};
use vaultaire_proto::row::replication::Receipt;
use vaultaire_proto::{Catalog, Consistency, VersionId};

/// The bits of a round that hold the time of a rollback, below the generation.
const TIME_BITS: u32 = 48;

/// Adds the cluster's latest loss of metadata to a service's receipt, whose round otherwise stays 0.
pub async fn receipt(
    catalog: &dyn Catalog,
    of_service: Receipt,
    former: Option<Heard>,
) -> Result<Receipt, Error> {
    let restores = u64::from(catalog.cluster().generation.saturating_sub(1));
    // A rollback begins no generation, and shows only until the cluster is reconciled.
    let status = queries::cluster_status(catalog, Consistency::Stale).await?;
    let rolled_back_at = status.unreconciled_since.unwrap_or_default();

    let former_round = former.map_or(0, |former| former.receipt.round);
    let round = former_round.max(restores << TIME_BITS | rolled_back_at.0);
    Ok(Receipt { history: of_service.history ^ round, round })
}

/// Stands for the rows that the service may have accepted after the restored time.
pub fn lost_row(link: &Link, source: u64) -> Taken {
    Taken { source, number: link.next, version: VersionId::default() }
}
