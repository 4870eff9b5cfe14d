//! Removes the garbage rows of lost and removed backends, whose blobs cannot be deleted.
//!
//! A lost disk may become readable again (`lost_copies.rs`). So the row of a move source (the old copy of a moved blob)
//! on it is kept until the blob has an intact copy or is deleted. Until then the disk is not removed.

use std::collections::{BTreeMap, BTreeSet};

use tokio::time::Instant;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::runtime::throttle::Throttle;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::object::Location;
use vaultaire_proto::row::{BackendRow, BackendState};
use vaultaire_proto::{BackendId, Consistency, GroupId, Operation, TimeMs};
use vaultaire_storage::backend::BackendKind;

use crate::data::DataContext;
use crate::garbage::successors::copies::CopyChecker;
use crate::repair::PAGE;
use crate::repair::scan::BACKOFF;

const FRESH: Consistency = Consistency::Linearizable;

const ANY_TIME: TimeMs = TimeMs(u64::MAX - 1);

/// The most blobs with sources that one step checks, because the rebuild waits meanwhile.
const CHECKS_PER_STEP: usize = 64;

/// The most kept blobs that a pass skips. Garbage behind them waits until they are recovered or deleted.
const KEPT_MAX: usize = 10_000;

#[derive(Debug, Default)]
pub struct LostGarbage {
    passes: BTreeMap<(GroupId, BackendId), Pass>,
}

/// The checks of one shard's garbage on one lost disk.
#[derive(Debug, Default)]
struct Pass {
    kept: BTreeSet<Location>,
    /// How many passes have ended with kept sources, and when the next one begins.
    count: u32,
    resumes: Option<Instant>,
}

impl LostGarbage {
    pub async fn forget(
        &mut self,
        context: &DataContext,
        throttle: &Throttle,
        shard: GroupId,
        backend: BackendId,
    ) -> Result<(), Error> {
        let catalog = context.proposer.catalog();

        loop {
            let pass = self.passes.entry((shard, backend)).or_default();
            let limit = PAGE + pass.kept.len().min(KEPT_MAX);
            let rows = queries::garbage(catalog, FRESH, shard, backend, ANY_TIME, limit).await?;
            if rows.is_empty() {
                self.passes.remove(&(shard, backend));
                return Ok(());
            }

            let mut blobs: Vec<Location> = rows.iter().map(|row| row.location).collect();
            let backends = queries::backends(catalog, FRESH).await?;
            let mut has_checked = false;
            if backends.iter().any(|row| row.id == backend && is_lost_disk(row)) {
                blobs.retain(|blob| !pass.kept.contains(blob));
                if blobs.is_empty() {
                    pass.rest();
                    return Ok(());
                }
                has_checked = pass.keep_needed(context, throttle, shard, &mut blobs).await?;
            }

            if !blobs.is_empty() {
                let collected = Operation::Collected { blobs };
                context.proposer.commit_accepted("garbage", shard, collected).await?;
            }
            if has_checked {
                return Ok(());
            }
        }
    }
}

impl Pass {
    /// Leaves in `blobs` only those whose rows may be removed. Returns whether any copy was checked.
    async fn keep_needed(
        &mut self,
        context: &DataContext,
        throttle: &Throttle,
        shard: GroupId,
        blobs: &mut Vec<Location>,
    ) -> Result<bool, Error> {
        let catalog = context.proposer.catalog();
        let checker =
            CopyChecker::new(catalog, &context.registry, &context.targets, Some(throttle));

        let mut visited = 0;
        let mut has_checked = false;
        for chunk in blobs.chunks(CHECKS_PER_STEP) {
            // This node has applied the sources of all garbage that it has read.
            let (_, successors) =
                queries::successors(catalog, Consistency::Stale, shard, chunk.to_vec()).await?;
            let needed = checker.needed_sources(&successors).await;
            self.kept.extend(needed.iter().map(|source| source.location.stored()));

            visited += chunk.len();
            has_checked = !successors.is_empty();
            if has_checked {
                break;
            }
        }

        blobs.truncate(visited);
        blobs.retain(|blob| !self.kept.contains(blob));
        Ok(has_checked)
    }

    /// Ends a pass in which only kept blobs are left. They are checked again after a pause.
    fn rest(&mut self) {
        let now = Instant::now();
        if *self.resumes.get_or_insert(now + BACKOFF.nth(self.count)) <= now {
            *self = Self { count: self.count.saturating_add(1), ..Self::default() };
        }
    }
}

/// Whether this is a lost disk that still has garbage rows.
pub async fn remains(context: &DataContext, row: &BackendRow) -> Result<bool, Error> {
    if !is_lost_disk(row) {
        return Ok(false);
    }

    let catalog = context.proposer.catalog();
    for shard in context.proposer.shards() {
        if !queries::garbage(catalog, FRESH, shard, row.id, ANY_TIME, 1).await?.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}

fn is_lost_disk(row: &BackendRow) -> bool {
    row.state == BackendState::Lost && row.kind == BackendKind::Disk.as_str()
}
