//! Checks a moved blob before the source of its move is deleted. Until then the source may be the
//! last intact copy: the new one can be corrupt, missing or on a backend that has failed.
//!
//! A copy on a disk is read whole. A copy in a cloud is checked by its size, because reading it back
//! can cost more than the move saves; the provider verified its checksum during the upload. A copy
//! that repair has found to be corrupt never counts.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::{StreamExt, stream};
use parking_lot::Mutex;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::runtime::throttle::Throttle;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::level::MOVE_SOURCES_LEVEL;
use vaultaire_proto::object::Location;
use vaultaire_proto::row::Garbage;
use vaultaire_proto::row::move_source::{MoveSource, Successor};
use vaultaire_proto::{Consistency, GroupId, Operation, TimeMs};

use crate::verify::bytes::{CopyStatus, RecordedBlob, UnresponsiveBackends, check_copy};
use crate::workers::WorkerContext;

const CHECKS_IN_FLIGHT: usize = 8;

/// A source that is kept is checked again after this fraction of its age, within these bounds.
const RECHECK_AGE_DIVISOR: u64 = 8;
const RECHECK_MIN_MS: u64 = 2000;
const RECHECK_MAX_MS: u64 = 24 * 3600 * 1000;

/// Makes a shard record the sources of moves, once every node can apply that.
pub async fn track_sources(context: &WorkerContext, shard: GroupId) -> Result<(), Error> {
    let catalog = context.proposer.catalog();
    let level = queries::cluster_status(catalog, Consistency::Stale).await?.kinds;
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
    context: &'page WorkerContext,
    reads: Option<&'page Throttle>,
    shard: GroupId,
    unresponsive: UnresponsiveBackends,
    /// The end of the last member that was found in each pack in a cloud. One request serves the
    /// members before it too.
    present_bytes: Mutex<BTreeMap<Location, u64>>,
    /// The garbage whose successors were checked, and when its newest source was released.
    checked: BTreeMap<Location, TimeMs>,
}

impl<'page> SuccessorCheck<'page> {
    pub fn new(
        context: &'page WorkerContext,
        reads: Option<&'page Arc<Throttle>>,
        shard: GroupId,
    ) -> Self {
        Self {
            context,
            reads: reads.map(Arc::as_ref),
            shard,
            unresponsive: UnresponsiveBackends::default(),
            present_bytes: Mutex::default(),
            checked: BTreeMap::new(),
        }
    }

    /// The rows that may be deleted now. All of them are on one backend.
    pub async fn dispensable(&mut self, rows: &[Garbage]) -> Result<Vec<Dispensable>, Error> {
        let catalog = self.context.proposer.catalog();
        let garbage = rows.iter().map(|row| row.location).collect();
        // This node has applied the sources of all garbage that it has read.
        let (_, successors) =
            queries::successors(catalog, Consistency::Stale, self.shard, garbage).await?;

        // No request is paid for while nothing may be deleted.
        if let Some(first) = successors.first() {
            self.context.may_collect(first.source.location.backend).await?;
        }
        for Successor { source, .. } in &successors {
            let released = self.checked.entry(source.location.stored()).or_default();
            *released = source.released.max(*released);
        }

        let needed = self.needed_sources(&successors).await;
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

    async fn needed_sources<'a>(&self, successors: &'a [Successor]) -> Vec<&'a MoveSource> {
        // In reverse order, the last member of a pack is usually checked first.
        let checks = successors.iter().rev().map(|successor| async move {
            let is_needed =
                !self.has_intact_copy(successor).await && !self.is_missing(&successor.source).await;
            is_needed.then_some(&successor.source)
        });

        let checks: Vec<_> = checks.collect();
        let needed: Vec<_> = stream::iter(checks).buffered(CHECKS_IN_FLIGHT).collect().await;
        needed.into_iter().flatten().collect()
    }

    async fn has_intact_copy(&self, Successor { source, blob }: &Successor) -> bool {
        let damaged = &self.context.targets.damaged;

        for copy in blob.copies.iter().copied() {
            if source.corrupt_copies.contains(&copy) || damaged.is_reported(copy) {
                // Repair keeps its queue in memory, and this node may have restarted.
                damaged.report(copy);
                continue;
            }

            match self.status(copy, source).await {
                CopyStatus::Intact { .. } => return true,
                CopyStatus::NoAnswer { .. } | CopyStatus::NotAsked { .. } => {}
                CopyStatus::Missing
                | CopyStatus::WrongSize { .. }
                | CopyStatus::WrongChecksum { .. }
                | CopyStatus::Unreadable { .. } => {
                    damaged.report(copy);
                }
            }
        }
        false
    }

    async fn status(&self, copy: Location, source: &MoveSource) -> CopyStatus {
        let catalog = self.context.proposer.catalog();
        let states = queries::shard_backends(catalog, Consistency::Stale, self.shard).await;
        let is_usable = states.is_ok_and(|states| {
            states.iter().any(|(id, row)| *id == copy.backend && !row.state.is_gone())
        });
        let backend = self.context.registry.get(copy.backend).ok().filter(|_| is_usable);
        let Some(backend) = backend else {
            return CopyStatus::NotAsked { why: "its backend is lost or not open".to_owned() };
        };

        if backend.kind().is_of_node() {
            if let Some(reads) = self.reads {
                reads.take(source.size_bytes).await;
            }
            return self.check(copy, source, true).await;
        }

        let Some((pack, extent)) = copy.in_pack() else {
            return self.check(copy, source, false).await;
        };
        let end = extent.range().end;
        if self.present_bytes.lock().get(&pack).is_some_and(|present| *present >= end) {
            return CopyStatus::Intact { checked_bytes: 0 };
        }

        let status = self.check(copy, source, false).await;
        if matches!(status, CopyStatus::Intact { .. }) && extent.size_bytes > 0 {
            let mut present_bytes = self.present_bytes.lock();
            let present = present_bytes.entry(pack).or_default();
            *present = end.max(*present);
        }
        status
    }

    /// After a restore from a backup, the metadata can name a source that was deleted long ago.
    /// The deletion itself checks the identity of the backend.
    async fn is_missing(&self, source: &MoveSource) -> bool {
        self.check(source.location, source, false).await == CopyStatus::Missing
    }

    async fn check(&self, copy: Location, source: &MoveSource, reads_whole: bool) -> CopyStatus {
        let recorded = RecordedBlob { size_bytes: source.size_bytes, crc64nvme: source.crc64nvme };
        let key = copy.key.backend_key(self.context.proposer.catalog().cluster().cluster);
        let backends = (&*self.context.registry, &self.unresponsive);

        check_copy(backends, copy.backend, &key, recorded, reads_whole).await
    }
}
