//! Stores which regions must still send the data that this one has lost. Otherwise a restart while such a region is
//! unreachable would make this one ready with a part of its objects.

use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_data::buckets;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::level::REFILL_LEVEL;
use vaultaire_proto::{Consistency, GroupId, Operation};

/// Records that a region must send lost data again, or has done so.
pub async fn record(proposer: &Proposer, name: String, is_awaited: bool) -> Result<(), Error> {
    let status = queries::cluster_status(proposer.catalog(), Consistency::Stale).await?;
    if status.command_level >= REFILL_LEVEL {
        let operation = Operation::AwaitRefill { name, is_awaited };
        proposer.commit_accepted("a refill", GroupId::CONTROL, operation).await?;
    }
    Ok(())
}

/// Why clients must not return while the sender of lost data is unreachable. `None`: an operator has allowed stale
/// reads of every replicated bucket.
pub async fn interruption(proposer: &Proposer, sender: &str) -> Result<Option<String>, Error> {
    let mut replicated = buckets::all(proposer).await?;
    replicated.retain(|bucket| bucket.rules.has_replication);

    let now = Some(proposer.clock().now());
    let alternative = match replicated.iter().find(|bucket| bucket.rules.stale_reads_until <= now) {
        Some(bucket) => format!(
            ". `vaultaire replication allow-stale-reads {}` accepts the gaps of that bucket",
            bucket.name
        ),
        None if replicated.is_empty() => String::new(),
        None => return Ok(None),
    };

    Ok(Some(format!(
        "this region has lost data, and {sender} cannot be reached to send it again: if that region \
         is gone, run `vaultaire site remove {sender} --force` for a site, and otherwise delete the \
         remote{alternative}"
    )))
}
