//! Records in the catalog which copies in clouds are corrupt or suspected to be. Garbage collection does not read those
//! copies and may run on another node, so it would otherwise delete the old copy of a moved blob while the report about
//! the new one waits for repair. Repair withdraws the record if a copy proves to be intact.
//!
//! For a disk, the catalog records only the time of the last report, after which its node checks a sample.

use std::time::Duration;

use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::level::PLACEMENT_LEVEL;
use vaultaire_proto::object::Location;
use vaultaire_proto::{BackendId, Consistency, GroupId, Operation};

use crate::backends::condition::is_on_disk;
use crate::data::DataContext;
use crate::repair::move_sources::sources_of;

pub const PAUSE: Duration = Duration::from_millis(250);

/// Limits the commands that the reports of one disk cause.
const DISK_REPORT_EVERY_MS: u64 = 10_000;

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

    for backend in damaged.take_suspected() {
        if !matches!(note_disk_damage(&context.proposer, backend).await, Ok(true)) {
            damaged.suspect(backend);
        }
    }
}

/// Returns `false` if the report must wait.
async fn note_disk_damage(proposer: &Proposer, backend: BackendId) -> Result<bool, Error> {
    let catalog = proposer.catalog();
    let rows = queries::backends(catalog, Consistency::Stale).await?;
    let disk = rows.iter().find(|row| row.id == backend && row.node.is_some());
    let Some(disk) = disk.filter(|_| catalog.supports(PLACEMENT_LEVEL)) else { return Ok(true) };

    let now = proposer.clock().now();
    if disk.damage_reported_at.is_some_and(|at| now.0.abs_diff(at.0) < DISK_REPORT_EVERY_MS) {
        return Ok(false);
    }

    let note = Operation::NoteDiskDamage { backend };
    proposer.commit_accepted("a damaged disk", GroupId::CONTROL, note).await?;
    Ok(true)
}

/// Records whether a copy is corrupt. Commits nothing for a blob that has no old copies from a move.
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
