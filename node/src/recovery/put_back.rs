//! Finds out at a start whether the rows were put back to an earlier moment than the stores: from a
//! snapshot of the machine, say, while the objects are on other disks. Objects that were acknowledged
//! since have no row then, and a sweep would take them for unfinished uploads.
//!
//! Each disk has a note of how far the shards were a few seconds ago. In clouds, every key tells a log index
//! that was acknowledged before it was given out, so a list is enough.

use std::collections::BTreeMap;
use std::sync::Arc;

use vaultaire_proto::planted::{self, PlantedFault};
use vaultaire_proto::row::EpochState;
use vaultaire_proto::{BackendKey, BlobKey, Consistency, GroupId, NodeId, Operation};
use vaultaire_storage::backend::{Backend, LIST_PAGE_MAX};
use vaultaire_storage::registry::Registry;

use crate::catalog::commands::Proposer;
use crate::catalog::queries;
use crate::error::Error;
use crate::peer::command_level::CommandLevelCheck;
use crate::workers::marks::MarkFolder;

/// Most keys of an epoch tell the same, so a few pages of a store are enough.
const PAGES_MAX: usize = 10;

/// Where the log of each shard ended, before this start added anything.
pub type LogEnds = BTreeMap<GroupId, u64>;

/// Lets all deletions wait if a store knows of changes that the log does not have. Called before the
/// epochs are closed that the node had open: only those can have objects that no row knows.
pub async fn check(
    proposer: &Proposer,
    support: &CommandLevelCheck,
    registry: &Registry,
    node: NodeId,
    ends: &LogEnds,
) -> Result<(), Error> {
    let Some(proof) = proof(proposer, registry, node, ends).await? else { return Ok(()) };
    tracing::error!(
        backend = proof.backend,
        log_end = proof.log_end,
        acknowledged = proof.acknowledged,
        "the rows of this node were put back to an earlier moment than its objects, and lack what was acknowledged since. \
         Nothing is deleted until somebody has looked: `vaultaire catalog reconcile` lists what no row knows"
    );
    support.ensure(&Operation::KeepUnknown).await?;
    proposer.commit_accepted("deletions", GroupId::CONTROL, Operation::KeepUnknown).await?;
    Ok(())
}

/// A store that knows of later entries than the log has.
struct Proof {
    backend: String,
    log_end: u64,
    acknowledged: u64,
}

async fn proof(
    proposer: &Proposer,
    registry: &Registry,
    node: NodeId,
    ends: &LogEnds,
) -> Result<Option<Proof>, Error> {
    if planted::is(PlantedFault::OldRowsTrusted) {
        return Ok(None);
    }
    let own = || registry.all().into_iter().filter(|one| !one.is_relayed());
    let (folder, all) = (MarkFolder::new(proposer.catalog().cluster(), node), ends.values().sum());
    for backend in own().filter(|backend| backend.kind().is_of_node()) {
        if let Some(noted) = folder.newest(&backend).await.filter(|noted| *noted > all) {
            let backend = backend.name().to_owned();
            return Ok(Some(Proof { backend, log_end: all, acknowledged: noted }));
        }
    }
    for (shard, end) in ends {
        for epoch in queries::epochs(proposer.catalog(), Consistency::Stale, *shard).await? {
            if epoch.node != node || epoch.state != EpochState::Open {
                continue;
            }
            let (generation, epoch) = (epoch.generation, epoch.id);
            let any = BlobKey { generation, shard: *shard, node, epoch, seq: 0 };
            for backend in own() {
                let newest = newest_acknowledged(proposer, &backend, &any).await;
                if let Some(newest) = newest.filter(|newest| newest > end) {
                    let backend = backend.name().to_owned();
                    return Ok(Some(Proof { backend, log_end: *end, acknowledged: newest }));
                }
            }
        }
    }
    Ok(None)
}

/// The newest change that the keys of an epoch tell of. `None`: there are none, or the store does not
/// answer, and nothing is deleted there either.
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
