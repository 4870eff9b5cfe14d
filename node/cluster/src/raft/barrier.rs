//! The read barrier of a Raft group, which makes reads linearizable. A read waits until this node has applied
//! everything that was committed when it arrived, and is then served from a view of the rows taken after that.
//! A confirmation is a majority's proof that the leader, and so its commit index, is still current.
//!
//! R1: A read uses only a confirmation that was requested after the read arrived. R2: A confirmation is used
//! once. R3: It names the leader's term; if this node has heard of another leader since, it asks again. R4: A
//! read uses one view, taken after it passed the barrier. There are no leases, so no answer depends on a clock.
//!
//! Most reads are confirmed by asking the voters for their terms (`positions`). Raft's ReadIndex confirms the
//! others: after an election, during a membership change, and while nodes run an earlier release.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{LinearizableReadError, RaftError};
use openraft::metrics::RaftServerMetrics;
use openraft::type_config::alias::WatchReceiverOf;
use openraft::{ReadPolicy, ServerState};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use vaultaire_proto::planted::{self, PlantedFault};
use vaultaire_proto::wire::v1 as wire;
use vaultaire_proto::wire::v1::group_position::Leadership;
use vaultaire_proto::{CatalogError, GroupId, NodeId};

use super::forward::{LeaderClient, ReadPoint};
use super::positions::{Confirmation, OwnPosition, PositionClient, Verdict, is_majority};
use super::proposer::not_queued;
use super::types::{StoredMembership, TypeConfig};
use crate::raft::state_machine::Raft;
use crate::tables::table::Table;

/// Reads that may wait for one confirmation.
const QUEUE_MAX: usize = 8192;

/// A read that takes longer is answered as if there were no leader, and the client repeats it.
const READ_WAIT: Duration = Duration::from_secs(5);

/// How often a confirmation is requested if elections keep overtaking it.
const ATTEMPTS_MAX: usize = 3;

/// Where a confirmation takes this long, as between regions, a read waits a moment for others. A
/// gateway asks for access key and bucket in two calls, and the second would else wait for the
/// confirmation of the first, and then for its own.
const GATHER_FROM: Duration = Duration::from_millis(20);
const GATHER_FOR: Duration = Duration::from_millis(1);

enum PendingRead {
    /// A read on this node, released once the node has applied the confirmed index.
    Read(oneshot::Sender<Result<(), CatalogError>>),
    /// Another node's read, which needs only the index, and only from the leader itself.
    Point(oneshot::Sender<Result<ReadPoint, CatalogError>>),
}

pub struct Barrier {
    group: GroupId,
    node: u64,
    table: Arc<Table>,
    server: WatchReceiverOf<TypeConfig, RaftServerMetrics<TypeConfig>>,
    queue: mpsc::Sender<PendingRead>,
    own: Arc<OwnPosition>,
    others: Arc<PositionClient>,
}

impl Barrier {
    /// Also returns the task that the owner of the group must run until `stop` is cancelled.
    pub fn new(
        raft: Raft,
        table: Arc<Table>,
        forward: LeaderClient,
        own: Arc<OwnPosition>,
        others: Arc<PositionClient>,
        stop: CancellationToken,
    ) -> (Self, impl Future<Output = ()> + Send + 'static) {
        let (queue, waiting) = mpsc::channel(QUEUE_MAX);
        let server = raft.server_metrics();
        let (group, node) = (forward.group, forward.node.0);
        let task = BarrierTask { raft, table: Arc::clone(&table), forward };
        (Self { group, node, table, server, queue, own, others }, task.run(waiting, stop))
    }

    /// Returns once a view of the group's table holds every write acknowledged before this call.
    pub async fn pass(&self) -> Result<(), CatalogError> {
        if self.is_sole_voter() || planted::is(PlantedFault::ReadWithoutBarrier) {
            return Ok(());
        }

        let Some(index) = self.index_by_positions().await else {
            return self.pass_confirmed().await;
        };
        if self.table.applied().is_some_and(|applied| applied.index >= index) {
            return Ok(());
        }
        applied_in_time(self.group, &self.table, index).await
    }

    /// `None`: the positions confirm no index.
    async fn index_by_positions(&self) -> Option<u64> {
        if self.queue.is_closed() {
            return None;
        }

        let (leader, term, mut asked) = {
            let server = self.server.borrow_watched();
            let voters: Vec<u64> = server.membership_config.voter_ids().collect();
            (server.current_leader?, server.vote.leader_id.term, voters)
        };
        if is_majority(&asked, &[self.node, leader]) {
            asked = vec![leader];
        }

        let mut confirmation = Confirmation::new(leader, term);
        let mut verdict = confirmation.add(self.node, Some(&self.position()));
        asked.retain(|node| *node != self.node && verdict == Verdict::Open);

        let ask = |node: u64| {
            let answer = self.others.ask(NodeId(node));
            async move { (node, answer.await.ok()) }
        };
        let mut answers: FuturesUnordered<_> = asked.into_iter().map(ask).collect();
        let group = u32::from(self.group.0);

        loop {
            match verdict {
                Verdict::Confirmed(index) => return Some(index),
                Verdict::Impossible => return None,
                Verdict::Open => {}
            }

            let (node, positions) = answers.next().await?;
            let mut groups = positions.iter().flat_map(|positions| &positions.groups);
            verdict = confirmation.add(node, groups.find(|position| position.group == group));
        }
    }

    pub fn position(&self) -> wire::GroupPosition {
        let term = self.own.term();
        wire::GroupPosition { group: self.group.0.into(), term, leadership: self.leadership(term) }
    }

    /// The voters come from the metrics, which may lack the latest proposed membership. That one is joint,
    /// so each of its majorities still contains one of these voters: see [`Self::is_sole_voter`].
    fn leadership(&self, term: u64) -> Option<Leadership> {
        let voters = {
            let server = self.server.borrow_watched();
            let members = &server.membership_config;
            let leads = server.state == ServerState::Leader && server.vote.leader_id.term == term;
            let is_settled = members.log_id() == server.committed_membership_config.log_id();

            let [voters] = members.get_joint_config().as_slice() else { return None };
            (leads && is_settled).then(|| voters.iter().copied().collect())?
        };

        // Only then does the index cover all that earlier leaders have committed.
        let has_applied_own = self.table.applied().is_some_and(|applied| applied.term == term);
        has_applied_own.then(|| Leadership { index: self.own.committed(), voters })
    }

    /// Like `pass`, but always has the leader confirm that it still leads.
    pub async fn pass_confirmed(&self) -> Result<(), CatalogError> {
        let (release, released) = oneshot::channel();
        self.wait(PendingRead::Read(release), released).await
    }

    /// The read index, if this node leads the group: for a read on another node.
    pub async fn own_read_point(&self) -> Result<ReadPoint, CatalogError> {
        let (release, released) = oneshot::channel();
        self.wait(PendingRead::Point(release), released).await
    }

    async fn wait<T>(
        &self,
        waiting: PendingRead,
        released: oneshot::Receiver<Result<T, CatalogError>>,
    ) -> Result<T, CatalogError> {
        let queued = self.queue.try_send(waiting);
        queued.map_err(|error| not_queued(self.group, &error))?;
        in_time(self.group, released).await?
    }

    /// Whether only this node can have acknowledged writes, so that its own tables hold them all.
    ///
    /// A node acknowledges a write only after its rows are in its own tables (`tables::writer`). So
    /// it is enough that no other node acknowledges writes now, and that this one has applied those
    /// that others acknowledged before:
    /// * This node leads, and it is the only voter of the committed and of the effective
    ///   membership. Others can elect a leader only under a membership that does not need this
    ///   node's vote. That takes two entries: a joint membership, which still needs the vote, and
    ///   one more. The Raft core publishes the first in the metrics read here before it takes the
    ///   proposal of the second, since it publishes at the start of each round. This node would
    ///   also stop leading if it voted for another, but only a voter with its whole log could ask
    ///   for that, and there is none. No clock or task stands between the core and these metrics.
    /// * It has applied an entry of its own term, and so everything committed in earlier terms.
    ///   What it acknowledged in this term before a restart was applied before any read
    ///   (`Replica::recover`).
    pub fn is_sole_voter(&self) -> bool {
        let term = {
            let server = self.server.borrow_watched();
            let alone =
                |membership: &StoredMembership| is_only(membership.get_joint_config(), self.node);
            let leads = server.state == ServerState::Leader;
            if !(leads
                && alone(&server.membership_config)
                && alone(&server.committed_membership_config))
            {
                return false;
            }
            server.vote.leader_id.term
        };
        self.table.applied().is_some_and(|applied| applied.term == term)
    }
}

fn is_only(configs: &[BTreeSet<u64>], node: u64) -> bool {
    matches!(configs, [voters] if voters.len() == 1 && voters.contains(&node))
}

struct BarrierTask {
    raft: Raft,
    table: Arc<Table>,
    forward: LeaderClient,
}

impl BarrierTask {
    /// Requests one confirmation at a time. It serves every read that arrived before the request.
    async fn run(self, mut queue: mpsc::Receiver<PendingRead>, stop: CancellationToken) {
        let (mut waiting, mut took) = (Vec::new(), Duration::ZERO);
        loop {
            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                count = queue.recv_many(&mut waiting, QUEUE_MAX) => if count == 0 {
                    return;
                },
            }
            if took >= GATHER_FROM {
                sleep(GATHER_FOR).await;
                waiting.extend(std::iter::from_fn(|| queue.try_recv().ok()).take(QUEUE_MAX));
            }
            let began = Instant::now();
            self.serve(waiting.drain(..), &mut queue).await;
            took = began.elapsed();
        }
    }

    /// Answers the waiting reads. A failed send is ignored: that caller has stopped waiting.
    async fn serve(
        &self,
        waiting: impl Iterator<Item = PendingRead>,
        queue: &mut mpsc::Receiver<PendingRead>,
    ) {
        let own = self.own_point().await;
        let mut reads = Vec::new();
        for waiting in waiting {
            match waiting {
                PendingRead::Point(release) => drop(release.send(own.clone())),
                PendingRead::Read(release) => reads.push(release),
            }
        }
        if reads.is_empty() {
            return;
        }
        let point = match own {
            Err(CatalogError::NoLeader { .. }) => self.leaders_point().await,
            own => own,
        };
        while planted::is(PlantedFault::ReadIndexReused)
            && let Ok(PendingRead::Read(late)) = queue.try_recv()
        {
            reads.push(late);
        }
        let result = match point {
            Ok(point) => applied_in_time(self.forward.group, &self.table, point.index).await,
            Err(error) => Err(error),
        };
        for release in reads {
            drop(release.send(result.clone()));
        }
    }

    /// Asks the other members to confirm that this node leads. Fails at once if it does not.
    async fn own_point(&self) -> Result<ReadPoint, CatalogError> {
        let confirmed = self.raft.get_read_linearizer(ReadPolicy::ReadIndex).await;
        match confirmed {
            Ok(read) => {
                let term = self.leader().map_or(0, |(_, term)| term);
                Ok(ReadPoint { term, index: read.read_log_id().index() })
            }
            Err(RaftError::APIError(
                LinearizableReadError::ForwardToLeader(_)
                | LinearizableReadError::QuorumNotEnough(_),
            )) => Err(CatalogError::NoLeader { group: self.forward.group }),
            Err(RaftError::Fatal(error)) => {
                tracing::warn!(group = %self.forward.group, %error, "a group is not serving reads");
                Err(CatalogError::Stopped)
            }
        }
    }

    async fn leaders_point(&self) -> Result<ReadPoint, CatalogError> {
        let no_leader = CatalogError::NoLeader { group: self.forward.group };
        for _ in 0..ATTEMPTS_MAX {
            let Some((leader, term)) = self.leader() else { return Err(no_leader) };
            if NodeId(leader) == self.forward.node {
                return Err(no_leader);
            }
            let point = self.forward.read_index(NodeId(leader)).await?;
            // Valid only if this node knew the term before the call and has heard of none later.
            if point.term == term && self.leader() == Some((leader, term)) {
                return Ok(point);
            }
        }
        Err(no_leader)
    }

    /// The leader and its term, as far as this node knows.
    fn leader(&self) -> Option<(u64, u64)> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics.current_leader.map(|leader| (leader, metrics.current_term))
    }
}

/// Waits, with a timeout, for a future that ends without a result only if the group is stopped.
async fn in_time<T, E>(
    group: GroupId,
    result: impl Future<Output = Result<T, E>>,
) -> Result<T, CatalogError> {
    match timeout(READ_WAIT, result).await {
        Ok(result) => result.map_err(|_| CatalogError::Stopped),
        Err(_) => Err(CatalogError::NoLeader { group }),
    }
}

async fn applied_in_time(group: GroupId, table: &Table, index: u64) -> Result<(), CatalogError> {
    timeout(READ_WAIT, table.wait_applied(index))
        .await
        .map_err(|_| CatalogError::NoLeader { group })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_membership_of_one_is_alone() {
        let set = |nodes: &[u64]| nodes.iter().copied().collect::<BTreeSet<_>>();
        assert!(is_only(&[set(&[1])], 1));
        assert!(!is_only(&[set(&[1])], 2));
        assert!(!is_only(&[set(&[1, 2])], 1));
        assert!(!is_only(&[set(&[1]), set(&[1, 2, 3])], 1), "a joint membership needs both");
        assert!(!is_only(&[], 1));
    }
}
