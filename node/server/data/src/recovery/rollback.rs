//! Detects at startup that the metadata was rolled back to an earlier state than the backends, for example by a machine
//! snapshot that does not cover the data disks. Objects that were acknowledged since then have no row, and garbage
//! collection would delete them as unfinished uploads.
//!
//! Each disk has a mark with the shards' log position of a few seconds ago. In clouds a listing is enough, because
//! every blob key encodes a log index that was acknowledged before the key was issued.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::peer_services::command_level::CommandLevelCheck;
use vaultaire_cluster::raft::group::Groups;
use vaultaire_cluster::raft::replica::Replica;
use vaultaire_cluster::tables::table::Table;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::id::form::BlobForm;
use vaultaire_proto::level::REFILL_LEVEL;
use vaultaire_proto::planted::{self, PlantedFault};
use vaultaire_proto::row::{Epoch, EpochState, NodeRole};
use vaultaire_proto::{BackendKey, BlobKey, Consistency, GroupId, NodeId, Operation};
use vaultaire_router::epochs::OwnLog;
use vaultaire_storage::backend::{Backend, LIST_PAGE_MAX};
use vaultaire_storage::registry::Registry;

use crate::recovery::marks::MarkFolder;

/// Most keys of a write epoch encode the same log index, so a few pages of a listing are enough.
const PAGES_MAX: usize = 10;

/// Where the log of each group ended.
pub type LogEnds = BTreeMap<GroupId, u64>;

/// A node whose groups have just been started.
#[derive(Clone, Copy, Debug)]
pub struct Start<'a> {
    pub node: NodeId,
    pub groups: &'a Groups,
    /// The log ends before this start appended any entries.
    pub log_ends: &'a LogEnds,
}

/// Supplies this node's applied log indexes for new blob keys, which `check` later compares with the node's own log.
#[derive(Debug)]
pub struct AppliedEntries(BTreeMap<GroupId, Arc<Table>>);

impl AppliedEntries {
    pub fn of(groups: &Groups) -> Self {
        Self(
            groups
                .replicas()
                .iter()
                .map(|replica| (replica.id, Arc::clone(&replica.table)))
                .collect(),
        )
    }
}

impl OwnLog for AppliedEntries {
    fn applied(&self, shard: GroupId) -> u64 {
        self.0.get(&shard).and_then(|table| table.applied()).map_or(0, |applied| applied.index)
    }
}

/// Pauses all deletions if a backend shows a later position than the log. This must run before the node closes its
/// former write epochs, because closed epochs are swept.
pub async fn check(
    proposer: &Proposer,
    support: &CommandLevelCheck,
    registry: &Registry,
    start: Start<'_>,
) -> Result<(), Error> {
    if planted::is(PlantedFault::OldRowsTrusted) {
        return Ok(());
    }
    let mut stores = registry.all();
    stores.retain(|backend| !backend.is_relayed());
    let proof = match later_note(proposer, &stores, start).await {
        Some(proof) => Some(proof),
        None => later_key(proposer, &stores, start).await?,
    };
    let Some(proof) = proof else { return Ok(()) };
    tracing::error!(
        backend = proof.backend,
        log_end = proof.log_end,
        acknowledged = proof.acknowledged,
        "this node's metadata was rolled back to an earlier state than its object data, and lacks \
         what was acknowledged since. Nothing is deleted until you run `vaultaire cluster \
         reconcile`, which lists the unreferenced data"
    );
    declare(proposer, support).await
}

/// Records that the metadata lacks acknowledged changes.
pub async fn declare(proposer: &Proposer, support: &CommandLevelCheck) -> Result<(), Error> {
    await_refills(proposer).await?;
    require_reconciliation(proposer, support).await
}

/// Keeps clients at the regions that replicate here until they have sent the lost writes again, even if they cannot be
/// reached now.
async fn await_refills(proposer: &Proposer) -> Result<(), Error> {
    let catalog = proposer.catalog();
    let status = queries::cluster_status(catalog, Consistency::Linearizable).await?;
    if status.command_level < REFILL_LEVEL {
        return Ok(());
    }

    let notes = queries::recovery_point_notes(catalog, Consistency::Stale).await?;
    for name in BTreeSet::from_iter(notes.into_iter().map(|note| note.sender)) {
        let operation = Operation::AwaitRefill { name, is_awaited: true };
        proposer.commit_accepted("a refill", GroupId::CONTROL, operation).await?;
    }
    Ok(())
}

/// Pauses deletions until an operator has decided about the blobs that no row knows.
pub async fn require_reconciliation(
    proposer: &Proposer,
    support: &CommandLevelCheck,
) -> Result<(), Error> {
    support.ensure(&Operation::RequireReconciliation).await?;
    proposer
        .commit_accepted("deletions", GroupId::CONTROL, Operation::RequireReconciliation)
        .await?;
    close_all_epochs(proposer).await
}

/// Closes every write epoch. Unknown blobs in an open epoch count as uploads in progress, and are not offered for
/// salvage. A gateway that kept running would not close its epochs for minutes.
async fn close_all_epochs(proposer: &Proposer) -> Result<(), Error> {
    for shard in proposer.shards() {
        let epochs = queries::epochs(proposer.catalog(), Consistency::Linearizable, shard).await?;
        for Epoch { generation, node, id: epoch, state, .. } in epochs {
            if state == EpochState::Open {
                let close = Operation::CloseEpoch { generation, node, epoch };
                proposer.commit_accepted("an epoch of rolled-back metadata", shard, close).await?;
            }
        }
    }
    Ok(())
}

/// Evidence of a rollback: a backend that shows later entries than the log has.
struct Proof {
    backend: String,
    log_end: u64,
    acknowledged: u64,
}

async fn later_note(
    proposer: &Proposer,
    stores: &[Arc<dyn Backend>],
    start: Start<'_>,
) -> Option<Proof> {
    let folder = MarkFolder::new(proposer.catalog().cluster(), start.node);
    let log_end =
        start.log_ends.iter().filter(|(group, _)| group.is_shard()).map(|(_, end)| end).sum();
    for disk in stores.iter().filter(|backend| backend.kind().is_of_node()) {
        if let Some(acknowledged) = folder.newest(disk).await.filter(|noted| *noted > log_end) {
            return Some(Proof { backend: disk.name().to_owned(), log_end, acknowledged });
        }
    }
    None
}

/// Searches for a blob key that is ahead of the log, in the open write epochs of this node and of gateways, which have
/// no log of their own.
async fn later_key(
    proposer: &Proposer,
    stores: &[Arc<dyn Backend>],
    start: Start<'_>,
) -> Result<Option<Proof>, Error> {
    let catalog = proposer.catalog();
    let nodes = queries::nodes(catalog, Consistency::Stale).await?;
    let is_gateway = |node| nodes.iter().any(|row| row.id == node && row.role == NodeRole::Gateway);
    for shard in start.groups.replicas().iter().filter(|replica| replica.id.is_shard()) {
        let end_at_start = start.log_ends.get(&shard.id).copied().unwrap_or(0);
        let mut epochs = queries::epochs(catalog, Consistency::Stale, shard.id).await?;
        epochs.retain(|epoch| {
            epoch.state == EpochState::Open && (epoch.node == start.node || is_gateway(epoch.node))
        });
        for Epoch { generation, node, id: epoch, .. } in epochs {
            let any = BlobKey {
                generation,
                shard: shard.id,
                node,
                epoch,
                seq: 0,
                form: BlobForm::Single,
            };
            for store in stores {
                let acknowledged = newest_acknowledged(proposer, store, &any).await.unwrap_or(0);
                let log_end = match acknowledged > end_at_start && node != start.node {
                    // The gateway may have kept writing through other nodes while this one was down.
                    true => caught_up(proposer, shard).await?,
                    false => end_at_start,
                };
                if acknowledged > log_end {
                    return Ok(Some(Proof {
                        backend: store.name().to_owned(),
                        log_end,
                        acknowledged,
                    }));
                }
            }
        }
    }
    Ok(None)
}

/// The applied index of a shard, once this node has applied everything that was acknowledged until now.
async fn caught_up(proposer: &Proposer, shard: &Replica) -> Result<u64, Error> {
    queries::epochs(proposer.catalog(), Consistency::Linearizable, shard.id).await?;
    Ok(shard.table.applied().map_or(0, |applied| applied.index))
}

/// The highest log index that the keys of a write epoch encode. `None`: there are no keys, or the store does not
/// respond, in which case nothing is deleted there either.
async fn newest_acknowledged(
    proposer: &Proposer,
    backend: &Arc<dyn Backend>,
    any: &BlobKey,
) -> Option<u64> {
    let cluster = proposer.catalog().cluster().cluster;
    let prefix = any.epoch_prefix(cluster);
    let (mut newest, mut after) = (None, None::<BackendKey>);
    for _ in 0..PAGES_MAX {
        let page = backend.list(&prefix, after.as_ref(), LIST_PAGE_MAX).await.ok()?;
        let Some(last) = page.last() else { break };
        after = Some(last.key.clone());
        let keys = page.iter().filter_map(|blob| BlobKey::from_backend_key(&blob.key, cluster));
        newest = newest.max(keys.map(|key| key.acknowledged()).max());
    }
    newest
}
