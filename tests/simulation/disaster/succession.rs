//! A node that goes on as the only member, and what an operator does with it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::raft::startup::Origin;
use vaultaire_data::verify::{Options, Verifier};
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::{Target, shard_of};
use vaultaire_proto::{Consistency, GroupId, Operation, Rejection, Response};

use crate::audit::{self, Place};
use crate::bootstrap::{BUCKET, CLUSTER, SHARDS};
use crate::node::{Node, RunningNode};
use crate::upload::uploads;

/// The generation of a node that goes on. The others are of the first one.
pub const GENERATION: u32 = 2;

/// How long such a node may take to start. It waits for nobody.
const STARTS_MAX: Duration = Duration::from_secs(60);

/// How often to ask a cluster that has no faults, but slow disks and clients that change the answer.
const ATTEMPTS_MAX: u32 = 20;

const PAUSE: Duration = Duration::from_millis(50);

/// Starts a stopped node, which must neither wait for the others nor found a cluster.
pub async fn recover_quorum(node: &Arc<Node>) -> Result<Arc<RunningNode>, String> {
    node.succeed(GENERATION);
    node.start(Origin::Joined { cluster: CLUSTER, fresh: false });
    let began = Instant::now();
    while began.elapsed() < STARTS_MAX {
        if let Some(ready) = node.ready() {
            return Ok(ready);
        }
        sleep(PAUSE).await;
    }
    Err(format!("node {} goes on alone and does not start", node.id))
}

/// The places of all copies that the rows of a node refer to.
pub async fn wanted(ready: &RunningNode) -> Result<BTreeSet<Place>, String> {
    let mut failed = String::new();
    for _ in 0..ATTEMPTS_MAX {
        match audit::wanted(ready).await {
            Ok(wanted) => return Ok(wanted),
            // An upload has ended before its parts were asked for, say.
            Err(why) => failed = why,
        }
        sleep(PAUSE).await;
    }
    Err(failed)
}

/// Aborts the uploads that a restore has opened again. Backups do not retain aborted or replaced parts.
pub async fn abort_uploads(node: &Node, ready: &RunningNode) -> Result<(), String> {
    let proposer = proposer(node, ready);
    let row = queries::bucket_by_id(proposer.catalog(), Consistency::Linearizable, BUCKET).await;
    let renewed = row.map_err(|error| error.to_string())?.map(|row| row.generation);

    for open in uploads(Some(ready)).await.ok_or("uploads are not answered")? {
        // A shard may not know the bucket's new generation yet.
        for bucket_generation in [1].into_iter().chain(renewed) {
            let target = Target { bucket: BUCKET, bucket_generation, key: open.key.clone() };
            let abort = Operation::AbortUpload { target, upload: open.id };
            let answer = proposer.commit(shard_of(BUCKET, &open.key, SHARDS), abort).await;
            if !matches!(
                answer.map_err(|error| error.to_string())?,
                Response::Rejected(Rejection::StaleConfig)
            ) {
                break;
            }
        }
    }
    Ok(())
}

/// Lets sweeps delete what no row knows, like `vaultaire cluster reconcile --let-go`.
pub async fn end_reconciliation(node: &Node, ready: &RunningNode) -> Result<(), String> {
    let options = Options { adopts: true, ..Options::default() };
    let (events, mut ignored) = mpsc::channel(1);
    let (proposer, targets) = (proposer(node, ready), Arc::clone(&ready.gateway.targets));
    let verifier = Verifier::new(proposer, node.registry(), targets, options, events);
    let ignores = async { while ignored.recv().await.is_some() {} };
    let (adopted, ()) = tokio::join!(verifier.adopt_epochs(), ignores);
    adopted.map_err(|error| error.to_string())?;
    commit(node, ready, Operation::EndReconciliation).await
}

/// Puts missing copies back whose bytes lie elsewhere, like `vaultaire cluster reconcile`.
pub async fn reconcile(node: &Node, ready: &RunningNode) -> Result<(), String> {
    let (proposer, targets) = (proposer(node, ready), Arc::clone(&ready.gateway.targets));
    let options = Options { unswept: true, relinks: true, ..Options::default() };
    let (events, mut ignored) = mpsc::channel(1);
    let verifier = Verifier::new(proposer, node.registry(), targets, options, events);
    let ignores = async { while ignored.recv().await.is_some() {} };
    let (reconciled, ()) = tokio::join!(verifier.run(), ignores);
    reconciled.map_err(|error| error.to_string())
}

/// Sets for how long garbage is kept, so that backups can refer to it.
pub async fn keep_for_backups(
    node: &Node,
    ready: &RunningNode,
    kept: Duration,
) -> Result<(), String> {
    let kept_ms = kept.as_millis() as u64;
    commit(node, ready, Operation::KeepForBackups { kept_ms }).await
}

async fn commit(node: &Node, ready: &RunningNode, operation: Operation) -> Result<(), String> {
    let proposer = proposer(node, ready);
    let committed = proposer.commit_accepted("this", GroupId::CONTROL, operation).await;
    committed.map(drop).map_err(|error| error.to_string())
}

pub fn proposer(node: &Node, ready: &RunningNode) -> Proposer {
    Proposer::new(Arc::clone(&ready.catalog) as _, Arc::clone(&node.wall) as _)
}
