//! Records in the catalog which copies in clouds are corrupt or suspected to be. Garbage collection
//! does not read those copies and may run on another node, so it would otherwise delete their sources
//! while the reports wait for repair. Repair withdraws the record if a copy proves to be intact.

use std::time::Duration;

use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_proto::Operation;
use vaultaire_proto::object::Location;

use crate::backends::condition::is_on_disk;
use crate::data::DataContext;
use crate::repair::move_sources::sources_of;

pub const PAUSE: Duration = Duration::from_millis(250);

/// Records the reports of this node's reads and scrubs.
pub async fn step(context: &DataContext) {
    let damaged = &context.targets.damaged;

    for copy in damaged.unrecorded() {
        if !is_on_disk(&context.registry, copy)
            && let Err(error) = note_condition(&context.proposer, copy, true).await
        {
            tracing::debug!(?copy, %error, "a corrupt copy is not recorded yet");
            continue;
        }
        damaged.set_recorded(copy);
    }
}

/// Commits nothing for a blob without sources.
pub async fn note_condition(
    proposer: &Proposer,
    copy: Location,
    is_corrupt: bool,
) -> Result<(), Error> {
    let sources = sources_of(proposer.catalog(), copy).await?;
    if sources.iter().all(|source| source.corrupt_copies.contains(&copy) == is_corrupt) {
        return Ok(());
    }

    let note = Operation::NoteCopyCondition { copy, is_corrupt };
    proposer.commit_accepted("a copy", copy.key.shard, note).await.map(drop)
}
