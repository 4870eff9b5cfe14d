//! Code shared by the audits of unversioned and versioned buckets. An audit compares a migrating bucket's catalog rows
//! with a listing of its source bucket.

use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use vaultaire_cluster::error::Error;
use vaultaire_proto::command::migration::MigrationChange;
use vaultaire_proto::row::migration::Audit;
use vaultaire_proto::row::source_bucket::AdoptionMode;

use crate::{KEYS_AT_ONCE, MigrationState};

/// The delay before a difference is checked again. By then, most forwarded writes have updated their rows.
pub const NOTED_AFTER: Duration = Duration::from_secs(2);

/// The most keys that one step checks individually.
pub const SUSPECTS_MAX: usize = 1000;

/// The catalog change that records a step. A clean, complete audit during indexing begins the cutover.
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

/// Runs the futures concurrently, and collects their `Some` results in order.
pub fn all<T, F: Future<Output = Result<Option<T>, Error>>>(
    work: impl Iterator<Item = F>,
) -> impl Future<Output = Result<Vec<T>, Error>> {
    let outcomes = stream::iter(Vec::from_iter(work)).buffered(KEYS_AT_ONCE);
    outcomes.try_filter_map(futures::future::ok).try_collect()
}
