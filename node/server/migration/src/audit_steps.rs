//! The parts that the audits of objects and of versions have in common.

use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use vaultaire_cluster::error::Error;
use vaultaire_proto::command::migration::MigrationChange;
use vaultaire_proto::row::migration::Audit;
use vaultaire_proto::row::source_bucket::AdoptionMode;

use crate::{KEYS_AT_ONCE, MigrationState};

/// Most forwarded writes have got their rows by then, and need not count as differences.
pub const NOTED_AFTER: Duration = Duration::from_secs(2);

/// So many keys are looked at singly in one step.
pub const SUSPECTS_MAX: usize = 1000;

/// What records a step of a comparison.
pub fn conclude(
    migration: &MigrationState<'_>,
    mut audit: Audit,
    is_over: bool,
) -> MigrationChange {
    audit.differences = audit.differences.max(u64::from(!audit.example.is_empty()));

    if is_over && audit.differences == 0 && migration.mode == AdoptionMode::Indexing {
        return MigrationChange::Fence { audit };
    }
    MigrationChange::Audited { audit, is_over }
}

/// The outcomes that there are, in order.
pub fn all<T, F: Future<Output = Result<Option<T>, Error>>>(
    work: impl Iterator<Item = F>,
) -> impl Future<Output = Result<Vec<T>, Error>> {
    let outcomes = stream::iter(Vec::from_iter(work)).buffered(KEYS_AT_ONCE);
    outcomes.try_filter_map(futures::future::ok).try_collect()
}
