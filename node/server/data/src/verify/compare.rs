//! Checks that all replicas of each Raft group have the same metadata. The command `CompareRows`, which changes
//! nothing, is appended to each group's log. Each node hashes its rows as of exactly that entry, and these digests are
//! compared. A difference means a faulty disk or a bug. It is only reported, since only the majority suggests which
//! replica is right.
//!
//! `vaultaire cluster compare` runs the comparison, and the control group's leader runs it once a day.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::join_all;
use parking_lot::Mutex;
use tokio::time::Instant;
use vaultaire_cluster::catalog::commands::{self, Proposer};
use vaultaire_cluster::data_dir::recovery_hints::REJOIN;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::peer::pool::PeerPool;
use vaultaire_cluster::peer_services::about::NodeReporter;
use vaultaire_cluster::peer_services::command_level::{
    ANSWER_WAIT_MAX, CommandLevelCheck, answer, no_answer_text,
};
use vaultaire_cluster::raft::group::Groups;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::{NodePhase, NodeRole, NodeRow};
use vaultaire_proto::wire::v1 as wire;
use vaultaire_proto::{Consistency, GroupId, NodeId, Operation, RequestId};
use vaultaire_runtime::metrics::Metrics;

/// How often the worker checks whether a comparison is due; when the first one is due after a start,
/// a failure or a difference; and the time between two.
pub const PAUSE: Duration = Duration::from_secs(60);
const FIRST_AFTER: Duration = Duration::from_secs(60 * 60);
const INTERVAL: Duration = Duration::from_secs(24 * 60 * 60);

/// How long a node may take to digest a small group, how much longer for each copy of a blob, and how
/// often it is asked for the result.
const DIGEST_MAX: Duration = Duration::from_secs(5 * 60);
const DIGEST_MICROS_PER_COPY: u64 = 100;
const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub struct Comparer {
    proposer: Proposer,
    pool: Arc<PeerPool>,
    about: Arc<NodeReporter>,
    groups: Arc<Groups>,
    support: CommandLevelCheck,
    metrics: Arc<Metrics>,
    due: Mutex<Instant>,
    has_difference: AtomicBool,
    /// Held during a comparison, because a node keeps only the last digest of a group.
    running: tokio::sync::Mutex<()>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupComparison {
    pub group: GroupId,
    pub replicas: Vec<ReplicaDigest>,
}

/// The result of one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaDigest {
    pub node: NodeId,
    /// The digest, or why there is none.
    pub digest: Result<wire::RowsDigest, String>,
    /// Whether its rows differ from those of the majority.
    pub differs: bool,
}

impl Comparer {
    pub fn new(
        proposer: Proposer,
        pool: Arc<PeerPool>,
        about: Arc<NodeReporter>,
        groups: Arc<Groups>,
        metrics: Arc<Metrics>,
    ) -> Self {
        let support = CommandLevelCheck::new(&proposer, &pool, &about, groups.allowed_commands());
        let (due, running) =
            (Mutex::new(Instant::now() + FIRST_AFTER), tokio::sync::Mutex::default());
        let has_difference = AtomicBool::new(false);
        Self { proposer, pool, about, groups, support, metrics, due, has_difference, running }
    }

    /// Compares if it is due, and this node leads the control group or has reported a difference.
    pub async fn step(&self) {
        let leads = self.groups.replicas().first().is_some_and(|control| control.leads());
        let has_difference = || self.has_difference.load(Ordering::Relaxed);
        if !(leads || has_difference()) || Instant::now() < *self.due.lock() {
            return;
        }
        let next = match self.compare_routinely().await {
            Ok(()) if has_difference() => FIRST_AFTER,
            Ok(()) => INTERVAL,
            Err(error) => {
                tracing::warn!(%error, "the replicas are not compared this time");
                FIRST_AFTER
            }
        };
        *self.due.lock() = Instant::now() + next;
    }

    async fn compare_routinely(&self) -> Result<(), Error> {
        let nodes = self.support.nodes().await?;
        if nodes.iter().filter(|row| row.role != NodeRole::Gateway).count() < 2 {
            self.report(0);
            return Ok(());
        }

        for GroupComparison { group, replicas } in self.compare().await? {
            for ReplicaDigest { node, digest, .. } in replicas {
                if let Err(why) = digest {
                    tracing::warn!(%group, %node, why, "a replica was not compared; `vaultaire cluster compare` tries again");
                }
            }
        }
        Ok(())
    }

    /// Compares the replicas of every group, one group after the other. Refuses while a node is
    /// missing, joins or leaves, or while releases differ: they may encode the same row
    /// differently.
    pub async fn compare(&self) -> Result<Vec<GroupComparison>, Error> {
        let Ok(_running) = self.running.try_lock() else {
            return Err(Error::Unmet(
                "this node is already comparing the replicas: try again when it has finished"
                    .to_owned(),
            ));
        };
        let mut nodes = self.support.nodes().await?;
        self.ensure_equal(&nodes).await?;
        nodes.retain(|row| row.role != NodeRole::Gateway);
        let is_stable = |row: &&NodeRow| match row.phase {
            NodePhase::Joining | NodePhase::Leaving => false,
            NodePhase::Member | NodePhase::Changing | NodePhase::Removed => true,
        };
        if let Some(row) = nodes.iter().find(|row| !is_stable(row)) {
            return Err(Error::Unmet(format!(
                "node {} is joining or leaving: compare when `vaultaire cluster members` shows that it is done",
                row.id
            )));
        }
        let mut all = Vec::new();
        for group in std::iter::once(GroupId::CONTROL).chain(self.proposer.shards()) {
            all.push(self.compare_one(group, &nodes).await?);
        }
        let differ = all.iter().filter(|group| group.replicas.iter().any(|one| one.differs));
        self.report(differ.count());
        Ok(all)
    }

    /// Only this node can withdraw its report, so it compares again until the replicas are equal.
    fn report(&self, differing_groups: usize) {
        self.metrics.groups_that_differ(differing_groups);
        self.has_difference.store(differing_groups > 0, Ordering::Relaxed);

        if differing_groups > 0 {
            *self.due.lock() = Instant::now() + FIRST_AFTER;
        }
    }

    /// Ensures that all nodes can apply `CompareRows` and run the same release.
    async fn ensure_equal(&self, nodes: &[NodeRow]) -> Result<(), Error> {
        let replies = self.support.learn(nodes).await?;
        self.support.ensure(&Operation::CompareRows).await?;
        let mut releases: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (row, reply) in nodes.iter().zip(replies) {
            releases.entry(reply.version).or_default().push(row.id.to_string());
        }
        if releases.len() > 1 {
            let releases = releases
                .iter()
                .map(|(release, nodes)| format!("{release} on node(s) {}", nodes.join(", ")));
            let releases = releases.collect::<Vec<_>>().join("; ");
            return Err(Error::Unmet(format!(
                "different releases may write the same metadata differently ({releases}): compare after the upgrade"
            )));
        }
        Ok(())
    }

    async fn compare_one(
        &self,
        group: GroupId,
        nodes: &[NodeRow],
    ) -> Result<GroupComparison, Error> {
        let patience = self.digest_time_max(group).await?;
        let request = commands::fresh_request();
        let marked = self.proposer.commit_as(request, group, Operation::CompareRows).await?;
        commands::accepted("the replicas", marked)?;
        let digests =
            join_all(nodes.iter().map(|row| self.await_digest(row.id, group, request, patience)))
                .await;
        let replicas = nodes.iter().zip(digests);
        let replicas =
            replicas.map(|(row, digest)| ReplicaDigest { node: row.id, digest, differs: false });
        let mut comparison = GroupComparison { group, replicas: replicas.collect() };
        exclude_other_entries(&mut comparison.replicas);
        mark_differing(&mut comparison.replicas);
        for replica in comparison.replicas.iter().filter(|replica| replica.differs) {
            tracing::error!(
                %group, node = %replica.node, digest = ?replica.digest,
                "a node's metadata differs from the majority: {REJOIN}"
            );
        }
        Ok(comparison)
    }

    async fn digest_time_max(&self, group: GroupId) -> Result<Duration, Error> {
        if !group.is_shard() {
            return Ok(DIGEST_MAX);
        }

        let backends =
            queries::shard_backends(self.proposer.catalog(), Consistency::Stale, group).await?;
        let copies: u64 = backends.iter().map(|(_, row)| row.live_blobs).sum();
        Ok(DIGEST_MAX + Duration::from_micros(copies.saturating_mul(DIGEST_MICROS_PER_COPY)))
    }

    /// Polls a node for its digest. A node that got a snapshot instead of the entry never has one.
    async fn await_digest(
        &self,
        node: NodeId,
        group: GroupId,
        request: RequestId,
        patience: Duration,
    ) -> Result<wire::RowsDigest, String> {
        let deadline = Instant::now() + patience;
        loop {
            let reply = self.fetch_digest(node, group, request).await;
            match reply {
                Ok(wire::GetDigestResponse { digest: Some(digest) }) => return Ok(digest),
                Ok(_) | Err(_) if Instant::now() < deadline => {
                    tokio::time::sleep(POLL_INTERVAL).await
                }
                Ok(_) => return Err("it did not compute its metadata checksum in time".to_owned()),
                Err(why) => return Err(no_answer_text(node, &why)),
            }
        }
    }

    async fn fetch_digest(
        &self,
        node: NodeId,
        group: GroupId,
        request: RequestId,
    ) -> Result<wire::GetDigestResponse, String> {
        if node == self.pool.node() {
            let reply = self.about.digest(group, request);
            return reply.ok_or_else(|| "the group is not running".to_owned());
        }
        let message =
            wire::GetDigestRequest { group: u32::from(group.0), request: request.0.to_vec() };
        answer(self.pool.digest(node, ANSWER_WAIT_MAX, message)).await
    }
}

/// Discards digests of other log entries than the first replica's. A command with an unknown
/// outcome may be in the log twice, and each node keeps only one of the two digests.
fn exclude_other_entries(replicas: &mut [ReplicaDigest]) {
    let first = replicas.iter().filter_map(|replica| replica.digest.as_ref().ok()).next();
    let Some(index) = first.map(|digest| digest.index) else { return };
    for replica in replicas {
        let other = replica.digest.as_ref().map_or(index, |digest| digest.index);
        if other != index {
            replica.digest = Err(format!(
                "its metadata checksum was computed after entry {other}, the previous ones after {index}"
            ));
        }
    }
}

/// Marks the replicas that differ from the majority. Without a majority all of them differ.
fn mark_differing(replicas: &mut [ReplicaDigest]) {
    let mut votes: BTreeMap<Vec<u8>, usize> = BTreeMap::new();
    for digest in replicas.iter().filter_map(|replica| replica.digest.as_ref().ok()) {
        let count = votes.entry(digest.hash.clone()).or_default();
        *count = count.saturating_add(1);
    }
    if votes.len() < 2 {
        return;
    }
    let total: usize = votes.values().sum();
    let majority = votes.into_iter().find(|(_, count)| count * 2 > total).map(|(hash, _)| hash);
    for replica in replicas {
        replica.differs =
            replica.digest.as_ref().is_ok_and(|digest| Some(&digest.hash) != majority.as_ref());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replica(node: u64, index: u64, byte: Option<u8>) -> ReplicaDigest {
        let digest = byte.map(|byte| wire::RowsDigest { index, hash: vec![byte; 16], rows: 2 });
        let digest = digest.ok_or_else(|| "silent".to_owned());
        ReplicaDigest { node: NodeId(node), digest, differs: false }
    }

    fn differ(digests: &[Option<u8>]) -> Vec<bool> {
        let replicas = (1..).zip(digests).map(|(node, byte)| replica(node, 1, *byte));
        let mut replicas: Vec<_> = replicas.collect();
        mark_differing(&mut replicas);
        replicas.iter().map(|replica| replica.differs).collect()
    }

    #[test]
    fn rows_of_another_moment_are_not_compared() {
        let mut replicas = [replica(1, 7, Some(1)), replica(2, 8, Some(2)), replica(3, 7, Some(1))];
        exclude_other_entries(&mut replicas);
        mark_differing(&mut replicas);
        assert!(replicas.iter().all(|replica| !replica.differs));
        assert!(replicas[1].digest.as_ref().is_err_and(|why| why.contains("after entry 8")));
    }

    #[test]
    fn whoever_is_not_with_the_majority_differs() {
        assert_eq!(differ(&[Some(1), Some(1), Some(1)]), [false, false, false]);
        assert_eq!(differ(&[Some(1), Some(2), Some(1)]), [false, true, false]);
        assert_eq!(differ(&[Some(1), None, Some(1)]), [false, false, false], "silence is no row");
        assert_eq!(differ(&[Some(1), None, Some(2)]), [true, false, true], "nobody can tell");
        assert_eq!(differ(&[Some(1)]), [false]);
    }
}
