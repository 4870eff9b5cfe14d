//! Repairs copies: replaces those on drained, lost or long unreachable backends, and adds, moves or drops copies
//! until each bucket has the number and spread that it wants. The shard's leader does this. It
//! walks over the live blobs of each backend that must be emptied and, in a repeated `census`, over all
//! others. Every change is a compare-and-set (`state/copy.rs`), so nothing is lost if the worker
//! restarts or if two of them do the same.
//!
//! R1: read a remaining copy and check it. R2: write it under a fresh key of this node's own epoch,
//! and sync. R3: `PutCopy` makes it a copy, usually in place of another one. After a crash between
//! R2 and R3 the sweep of the epoch deletes the new bytes. Surplus copies are dropped. Where no
//! copy is good, R1 reads from another region. `rebalance` takes the same steps to even out disks.

mod blob_repair;
mod census;
mod copy_policies;
mod damaged;
pub mod lost_copies;
mod lost_garbage;
pub mod move_sources;
mod fetch;
mod originals;
pub mod scrub;
pub mod suspects;
pub mod rebalance;
mod tier_notes;
mod walk;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use vaultaire_cluster::error::Error;
use vaultaire_cluster::runtime::throttle::Throttle;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::object::Location;
use vaultaire_proto::row::{BackendState, ShardBackend};
use vaultaire_proto::settle::settle_backend;
use vaultaire_proto::{BackendId, Consistency, GroupId, Operation};
use vaultaire_router::custody::Custodian;
use vaultaire_router::encryption::ring::KeyRing;

use crate::data::DataContext;
use crate::region_clients::RegionClients;
use crate::region_clients::holders::Rests;
use crate::repair::blob_repair::{BackendStates, RepairContext};
use crate::repair::copy_policies::CopyPolicies;
use crate::repair::damaged::DamagedCopyQueue;
use crate::repair::fetch::Fetcher;
use crate::repair::lost_garbage::LostGarbage;
use crate::repair::walk::{Tally, Walk, WalkProgress};

pub const PAUSE: Duration = Duration::from_secs(1);

/// Blobs per page of a walk, so that no walk waits until another is finished.
const PAGE: usize = 512;

const COPIES_IN_FLIGHT: usize = 8;

/// Repairs the copies of every shard that this node leads.
#[derive(Debug)]
pub struct Repairer {
    throttle: Arc<Throttle>,
    /// `None`: other regions are not asked.
    fetcher: Option<Fetcher>,
    walks: BTreeMap<(GroupId, Walk), WalkProgress>,
    /// The backends of each shard when it was looked at last.
    backends: BTreeMap<GroupId, BTreeMap<BackendId, BackendState>>,
    damaged: DamagedCopyQueue,
    lost_garbage: LostGarbage,
    paid_drops: Rests<Location>,
    /// The backends that new objects had to do without when this looked last.
    out: BTreeSet<BackendId>,
    down: BTreeSet<BackendId>,
    policies: CopyPolicies,
}

impl Repairer {
    /// The throttle limits the bytes that are copied.
    pub fn new(throttle: Arc<Throttle>) -> Self {
        Self {
            throttle,
            fetcher: None,
            walks: BTreeMap::new(),
            backends: BTreeMap::new(),
            damaged: DamagedCopyQueue::default(),
            lost_garbage: LostGarbage::default(),
            paid_drops: Rests::new(damaged::PAID_RETRY_AFTER_MAX),
            out: BTreeSet::new(),
            down: BTreeSet::new(),
            policies: CopyPolicies::default(),
        }
    }

    /// Lets other regions give what has no good copy here.
    pub fn with_regions(self, clients: Arc<RegionClients>, keys: Arc<KeyRing>) -> Self {
        Self { fetcher: Some(Fetcher::new(clients, keys, Arc::clone(&self.throttle))), ..self }
    }

    /// Lets a migrated object without an intact copy revert to its original.
    pub fn with_origins(mut self, custodian: Custodian) -> Self {
        self.damaged.custodian = Some(custodian);
        self
    }

    /// Gives every walk a turn, and repairs the copies that were reported as corrupt.
    pub async fn step(&mut self, context: &DataContext) {
        self.damaged.step(context, &self.throttle, self.fetcher.as_ref()).await;

        let policies = self.policies.have_changed(context.proposer.catalog()).await;
        let has_new_policy = policies.unwrap_or_else(|error| {
            tracing::debug!(%error, "the replication factors could not be read; will retry");
            false
        });

        let out = context.targets.out();
        let down = context.targets.down();
        // One that is back can take the copies that new objects lack, and one that is out lowers the
        // redundancy that the census reports.
        if self.out != out || self.down != down || has_new_policy {
            for (_, census) in self.walks.iter_mut().filter(|((_, walk), _)| *walk == Walk::Census)
            {
                if !down.is_subset(&self.down) {
                    census.begin_with_last_copies();
                }
                census.hurry();
            }
        }
        self.out = out;
        self.down = down;

        for shard in context.proposer.shards() {
            if !(context.leads)(shard) {
                self.walks.retain(|(of, _), _| *of != shard);
                continue;
            }
            if let Err(error) = self.repair_shard(context, shard).await {
                tracing::warn!(%shard, %error, "repair failed; will retry");
            }
        }
        let found =
            |count: fn(&Tally) -> u64| self.walks.values().map(|walk| count(&walk.last)).sum();
        context
            .metrics
            .copies_missing(found(|last| last.without_target), found(|last| last.unreadable));
        context.metrics.under_replicated(found(|last| last.under_replicated));
        context.metrics.blobs_counted(self.walks.values().map(|walk| walk.last.blobs).sum());
        if (context.leads)(GroupId::CONTROL)
            && let Err(error) = remove_lost_backends(context).await
        {
            tracing::warn!(%error, "lost backends could not be processed; will retry");
        }
    }

    async fn repair_shard(&mut self, context: &DataContext, shard: GroupId) -> Result<(), Error> {
        let catalog = context.proposer.catalog();
        let rows = queries::shard_backends(catalog, Consistency::Stale, shard).await?;
        let states = backend_states(&rows);
        let mut walks = vec![Walk::Census];
        for (backend, row) in &rows {
            if row.state.is_gone() {
                self.lost_garbage.forget(context, &self.throttle, shard, *backend).await?;
            }
            if states.leaving.contains(backend) && row.live_blobs > 0 {
                walks.push(Walk::Leave(*backend));
            }
        }
        self.walks.retain(|(of, walk), _| *of != shard || walks.contains(walk));
        // A backend that came or went may leave blobs short of copies, or have room for them.
        let backends: BTreeMap<_, _> = rows.iter().map(|(id, row)| (*id, row.state)).collect();
        if self.backends.get(&shard) != Some(&backends) {
            if let Some(census) = self.walks.get_mut(&(shard, Walk::Census)) {
                census.hurry();
            }
            self.backends.insert(shard, backends);
        }

        let repair = RepairContext {
            context,
            throttle: &self.throttle,
            fetcher: self.fetcher.as_ref(),
            paid_drops: &self.paid_drops,
            shard,
            states: &states,
        };
        for walk in walks {
            let progress =
                self.walks.entry((shard, walk)).or_insert_with(|| WalkProgress::new(walk));
            let has_moved = progress.advance(repair, &self.damaged.move_sources).await?;

            // If a copy went to another pool, the next census moves the others after it.
            if has_moved && let Some(census) = self.walks.get_mut(&(shard, Walk::Census)) {
                census.hurry();
            }
        }
        Ok(())
    }
}

/// Sorts backends by what their state in the shard means for copies.
fn backend_states(rows: &[(BackendId, ShardBackend)]) -> BackendStates {
    let of = |matches: fn(BackendState) -> bool| -> BTreeSet<BackendId> {
        rows.iter().filter(|(_, row)| matches(row.state)).map(|(id, _)| *id).collect()
    };
    BackendStates {
        leaving: of(|state| state != BackendState::Active),
        gone: of(BackendState::is_gone),
    }
}

/// Removes lost backends without live blobs or needed garbage. As every shard knows their state, they stay empty.
async fn remove_lost_backends(context: &DataContext) -> Result<(), Error> {
    let (catalog, fresh) = (context.proposer.catalog(), Consistency::Linearizable);
    let rows = queries::backends(catalog, Consistency::Stale).await?;
    for row in rows.into_iter().filter(|row| row.state == BackendState::Lost && row.settled) {
        let (live_blobs, _) = queries::live_data_of(catalog, fresh, row.id).await?;
        if live_blobs == 0 && !lost_garbage::remains(context, &row).await? {
            let set = Operation::SetBackendState { backend: row.id, state: BackendState::Removed };
            context.proposer.commit_accepted("a lost backend", GroupId::CONTROL, set).await?;
            let rows = queries::backends(catalog, fresh).await?;
            if let Some(removed) = rows.into_iter().find(|found| found.id == row.id) {
                settle_backend(catalog, removed).await?;
            }
            tracing::info!(backend = row.name, id = %row.id, "everything that this lost backend held has copies elsewhere");
        }
    }
    Ok(())
}
