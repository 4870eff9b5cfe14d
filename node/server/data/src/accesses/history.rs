//! The access history that tiering plans and analytics share, and the choice of the node that does their nightly work.
//! The planning node holds the digests (local caches of the access log), so it also writes the inventories.

use std::sync::Arc;

use tokio::sync::Mutex;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::{NodePhase, NodeRole};
use vaultaire_proto::{Catalog, Consistency, NodeId};
use vaultaire_runtime::log_clock::LogClock;

use crate::accesses::digests::Digests;
use crate::accesses::objects::InternalBucket;

/// The stored access log, and this node's digests of it.
#[derive(Debug)]
pub struct AccessHistory {
    pub objects: InternalBucket,
    pub clock: LogClock,
    pub digests: Digests,
    /// Held while the log or its digests are read or rewritten. The planner holds the same lock.
    pub lock: Arc<Mutex<()>>,
}

/// Planning starts this long after midnight. By then other nodes have stored the end of their day.
pub const GRACE_S: u64 = 15 * 60;

/// The non-voting member that does the nightly work, if the cluster has one.
pub async fn first_learner(catalog: &dyn Catalog) -> Result<Option<NodeId>, Error> {
    let nodes = queries::nodes(catalog, Consistency::Stale).await?.into_iter();
    let learners =
        nodes.filter(|row| row.role == NodeRole::Learner && row.phase == NodePhase::Member);
    Ok(learners.map(|row| row.id).min())
}
