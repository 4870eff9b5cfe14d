//! Checks the new copies (successors) of a moved blob before its old copy (the move source) is deleted. The source may
//! be the last intact copy, because the new one can be corrupt, missing or on a failed backend.

pub mod copies;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use vaultaire_cluster::error::Error;
use vaultaire_cluster::runtime::throttle::Throttle;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::level::MOVE_SOURCES_LEVEL;
use vaultaire_proto::object::Location;
use vaultaire_proto::row::Garbage;
use vaultaire_proto::row::move_source::Successor;
use vaultaire_proto::{Consistency, GroupId, Operation, TimeMs};

use self::copies::CopyChecker;
use crate::data::DataContext;

/// A source that is kept is checked again after this fraction of its age, within these bounds.
const RECHECK_AGE_DIVISOR: u64 = 8;
const RECHECK_MIN_MS: u64 = 2000;
const RECHECK_MAX_MS: u64 = 24 * 3600 * 1000;

/// Makes a shard record the sources of moves, once every node can apply that.
pub async fn track_sources(context: &DataContext, shard: GroupId) -> Result<(), Error> {
    let catalog = context.proposer.catalog();
    let level = queries::cluster_status(catalog, Consistency::Stale).await?.command_level;
    if level < MOVE_SOURCES_LEVEL {
        return Ok(());
    }

    let (is_tracked, _) =
        queries::successors(catalog, Consistency::Stale, shard, Vec::new()).await?;
    if !is_tracked {
        context.proposer.commit_accepted("garbage", shard, Operation::TrackMoveSources).await?;
    }
    Ok(())
}

/// Garbage that is not the last intact copy of a live blob.
#[derive(Clone, Copy, Debug)]
pub struct Dispensable(Garbage);

impl Dispensable {
    pub fn row(&self) -> &Garbage {
        &self.0
    }
}

/// The checks of one page of a shard's garbage.
pub struct SuccessorCheck<'page> {
    context: &'page DataContext,
    shard: GroupId,
    copies: CopyChecker<'page>,
    /// The garbage whose successors were checked, and when its newest source was released.
    checked: BTreeMap<Location, TimeMs>,
}

impl<'page> SuccessorCheck<'page> {
    pub fn new(
        context: &'page DataContext,
        reads: Option<&'page Arc<Throttle>>,
        shard: GroupId,
    ) -> Self {
        let catalog = context.proposer.catalog();
        let reads = reads.map(Arc::as_ref);
        let copies = CopyChecker::new(catalog, &context.registry, &context.targets, reads);

        Self { context, shard, copies, checked: BTreeMap::new() }
    }

    /// The rows that may be deleted now. All of them are on one backend.
    pub async fn dispensable(&mut self, rows: &[Garbage]) -> Result<Vec<Dispensable>, Error> {
        let catalog = self.context.proposer.catalog();
        let garbage = rows.iter().map(|row| row.location).collect();
        // This node has applied the sources of all garbage that it has read.
        let (_, successors) =
            queries::successors(catalog, Consistency::Stale, self.shard, garbage).await?;

        // Avoids billed requests while deletions are paused.
        if let Some(first) = successors.first() {
            self.context.may_collect(first.source.location.backend).await?;
        }
        for Successor { source, .. } in &successors {
            let released = self.checked.entry(source.location.stored()).or_default();
            *released = source.released.max(*released);
        }

        let needed = self.copies.needed_sources(&successors).await;
        if let Some(first) = needed.first() {
            self.context.metrics.move_sources_kept(needed.len());
            tracing::warn!(
                sources = needed.len(), bucket = %first.bucket, key = %first.key, version = %first.version,
                "garbage collection keeps the former copies of moved objects, because no new copy \
                 is known to be intact; check `vaultaire backend list` and `vaultaire verify`"
            );
        }

        let is_needed =
            |row: &Garbage| needed.iter().any(|source| source.location.stored() == row.location);
        Ok(rows.iter().filter(|row| !is_needed(row)).copied().map(Dispensable).collect())
    }

    /// Postpones the garbage that was checked and still exists, so that it delays no other garbage
    /// and its checks are not repeated every second. `until` is the time up to which garbage is due.
    /// Returns the number of postponed blobs.
    pub async fn postpone_rest(
        mut self,
        deleted: &[Location],
        until: TimeMs,
    ) -> Result<usize, Error> {
        for location in deleted {
            self.checked.remove(location);
        }
        let Some(newest) = self.checked.values().max() else { return Ok(0) };

        let age_ms = until.0.saturating_sub(newest.0);
        let wait_ms = (age_ms / RECHECK_AGE_DIVISOR).clamp(RECHECK_MIN_MS, RECHECK_MAX_MS);
        let blobs: Vec<Location> = self.checked.into_keys().collect();
        let count = blobs.len();

        let postpone = Operation::PostponeGarbage { blobs, ready_at: until.plus_ms(wait_ms) };
        self.context.proposer.commit_accepted("garbage", self.shard, postpone).await?;
        Ok(count)
    }
}
