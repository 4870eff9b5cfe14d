//! Takes over a disk that was declared lost, as a new backend. The metadata then knows none of its blobs,
//! as for a disk that was added after a backup, so `cluster reconcile` and `cluster salvage` examine them.

use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::peer_services::command_level::CommandLevelCheck;
use vaultaire_proto::row::BackendRow;
use vaultaire_runtime::config::settings::NamedBackend;
use vaultaire_storage::backends::disk::identity;
use vaultaire_storage::config::BackendConfig;
use vaultaire_storage::identity::{Claim, ExpectedIdentity};

use crate::backends::existing::stored_identity;
use crate::recovery::rollback;

/// Gives the disk the identity of `claim`, if that is a new backend and the disk is a lost or removed one.
pub async fn take_over(
    proposer: &Proposer,
    support: &CommandLevelCheck,
    named: &NamedBackend,
    claim: &Claim,
    rows: &[BackendRow],
) -> Result<(), Error> {
    let BackendConfig::Disk(disk) = &named.config else { return Ok(()) };
    let found = stored_identity(named, proposer.catalog().cluster().cluster).await?;
    let Some(found) = found.filter(|found| found.generation() <= claim.generation) else {
        return Ok(());
    };

    let is_gone = rows.iter().any(|row| row.id == found.backend() && row.state.is_gone());
    if !is_gone || claim.expect != ExpectedIdentity::FreshOrOurs {
        return Ok(());
    }

    // Deletions must be paused before a sweep can see the disk's blobs.
    rollback::require_reconciliation(proposer, support).await?;
    identity::write(&claim.identity(), &disk.path)
        .map_err(|source| Error::file("write the identity of", &disk.path, source))?;

    tracing::warn!(
        backend = named.name,
        "a lost disk is taken over as a new backend. Nothing is deleted until you run `vaultaire cluster reconcile`"
    );
    Ok(())
}
