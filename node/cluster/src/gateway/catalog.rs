//! The catalog of a gateway: every query and command is a call to a node that has rows. If that
//! node does not answer, the next one is tried, the nearest first. A command keeps its request id,
//! so that it takes effect once.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use vaultaire_proto::catalog::{QueryScope, WAIT_MAX};
use vaultaire_proto::convert::Stored;
use vaultaire_proto::row::{ClusterRow, NodePhase, NodeRole, NodeRow};
use vaultaire_proto::wire::v1 as wire;
use vaultaire_proto::wire::v1::query_response::Outcome;
use vaultaire_proto::{
    Answer, Catalog, CatalogError, Command, Consistency, GroupId, NodeId, Query, Response, TimeMs,
};

use crate::catalog::attempts;
use crate::peer::calls::CallError;
use crate::peer::pool::PeerPool;
use crate::raft::forward;
use crate::raft::kinds::AllowedCommands;
use crate::runtime::clock::NodeClock;

/// A node that takes longer hangs, or waits for an election whose result another node may know.
/// Half of the time of a request (`WAIT_MAX`), so that another node can be asked.
const ANSWER_WAIT: Duration = Duration::from_secs(4);

/// Sends calls to the nodes that have rows.
#[derive(Debug)]
pub struct MemberClient {
    pool: Arc<PeerPool>,
    /// Follows the clocks of the nodes that answer.
    clock: Arc<NodeClock>,
    /// The node that answered last, which is asked first.
    last: AtomicU64,
}

impl MemberClient {
    pub fn new(pool: Arc<PeerPool>, clock: Arc<NodeClock>) -> Self {
        Self { pool, clock, last: AtomicU64::new(0) }
    }

    /// The next node to ask. When `to_ask` is empty, a new round over all nodes begins.
    fn next(&self, to_ask: &mut VecDeque<NodeId>) -> Option<NodeId> {
        if to_ask.is_empty() {
            let last = NodeId(self.last.load(Ordering::Relaxed));
            to_ask.extend(by_preference(self.pool.node(), last, &self.pool.gateway_nodes()));
        }
        to_ask.pop_front()
    }

    fn answered(&self, node: NodeId) {
        let former = self.last.swap(node.0, Ordering::Relaxed);
        if former != node.0 {
            tracing::info!(%node, "asking this node from now on");
        }
    }

    /// Asks one node after the other until one answers. An error names `group`.
    pub async fn query(
        &self,
        group: GroupId,
        query: &Query,
        consistency: Consistency,
    ) -> Result<Answer, CatalogError> {
        let stale = consistency == Consistency::Stale;
        let message = wire::QueryRequest { query: query.encode(), stale };
        let mut to_ask = VecDeque::new();
        attempts::retry_query(group, WAIT_MAX, || {
            let (node, message) = (self.next(&mut to_ask), message.clone());
            async move {
                let node = node.ok_or(CatalogError::NoLeader { group })?;
                let asked = within(ANSWER_WAIT, self.pool.query(node, ANSWER_WAIT, message)).await;
                self.clock.applied(TimeMs(asked.as_ref().map_or(0, |answer| answer.now_ms)));
                read_answer(group, asked).inspect(|_| self.answered(node))
            }
        })
        .await
    }

    /// Sends a command to one node after the other until its outcome is definite.
    pub async fn commit(
        &self,
        command: &Command,
        wait: Duration,
    ) -> Result<Response, CatalogError> {
        let group = command.group;
        let message = wire::CommitRequest { command: command.encode() };
        let mut to_ask = VecDeque::new();
        attempts::retry_command(group, wait, || {
            let (node, message) = (self.next(&mut to_ask), message.clone());
            async move {
                let node = node.ok_or(CatalogError::NoLeader { group })?;
                let asked = within(ANSWER_WAIT, self.pool.commit(node, ANSWER_WAIT, message)).await;
                self.clock.applied(TimeMs(asked.as_ref().map_or(0, |answer| answer.now_ms)));
                read_outcome(group, asked).inspect(|_| self.answered(node))
            }
        })
        .await
    }
}

/// Limits the whole call, since connecting has no deadline of its own.
async fn within<T>(
    wait: Duration,
    asked: impl Future<Output = Result<T, CallError>>,
) -> Result<T, CallError> {
    match tokio::time::timeout(wait, asked).await {
        Ok(answer) => answer,
        Err(_) => Err(CallError::Failed(format!("no answer within {} ms", wait.as_millis()))),
    }
}

/// The outcome of a failed query is never unknown: it changes nothing, and can be repeated.
fn read_answer(
    group: GroupId,
    asked: Result<wire::QueryResponse, CallError>,
) -> Result<Answer, CatalogError> {
    match asked.map(|response| response.outcome) {
        Ok(Some(Outcome::Answer(bytes))) => Answer::decode(&bytes).map_err(|error| {
            tracing::error!(%group, %error, "the answer to a question cannot be read");
            CatalogError::NoLeader { group }
        }),
        Ok(Some(Outcome::Fault(fault))) => Err(match forward::read_fault(group, fault) {
            CatalogError::OutcomeUnknown { group } => CatalogError::NoLeader { group },
            other => other,
        }),
        Ok(None) => Err(CatalogError::NoLeader { group }),
        Err(error) => {
            tracing::debug!(%group, %error, "a question was not answered");
            Err(CatalogError::NoLeader { group })
        }
    }
}

fn read_outcome(
    group: GroupId,
    asked: Result<wire::CommitResponse, CallError>,
) -> Result<Response, CatalogError> {
    match asked.map(|response| response.outcome) {
        Ok(Some(outcome)) => forward::read_outcome(group, outcome),
        Ok(None) => Err(CatalogError::OutcomeUnknown { group }),
        Err(error) => {
            tracing::debug!(%group, %error, "a command was not answered");
            Err(match error {
                CallError::Refused(_) => CatalogError::NoLeader { group },
                CallError::Failed(_) => CatalogError::OutcomeUnknown { group },
            })
        }
    }
}

/// The node that answered last, then those of the same zone, then the others. Different gateways
/// begin with different nodes, to spread the load.
fn by_preference(here: NodeId, last: NodeId, nodes: &[NodeRow]) -> Vec<NodeId> {
    let zone = nodes.iter().find(|row| row.id == here).map(|row| &row.zone);
    let mut rows: Vec<&NodeRow> = nodes.iter().filter(|row| can_answer(row)).collect();
    let offset = usize::try_from(here.0).unwrap_or(0).checked_rem(rows.len()).unwrap_or(0);
    rows.rotate_left(offset);
    let is_near = |row: &NodeRow| !row.zone.is_empty() && Some(&row.zone) == zone;
    rows.sort_by_key(|row| (row.id != last, !is_near(row)));
    rows.into_iter().map(|row| row.id).collect()
}

fn can_answer(row: &NodeRow) -> bool {
    matches!(row.phase, NodePhase::Member | NodePhase::Changing) && row.role != NodeRole::Gateway
}

/// The catalog as seen through other nodes.
#[derive(Debug)]
pub struct RemoteCatalog {
    pub cluster: ClusterRow,
    pub client: MemberClient,
    /// `command_level` keeps it up to date.
    pub kinds: Arc<AllowedCommands>,
}

#[async_trait]
impl Catalog for RemoteCatalog {
    fn cluster(&self) -> &ClusterRow {
        &self.cluster
    }

    async fn query(&self, query: Query, consistency: Consistency) -> Result<Answer, CatalogError> {
        let group = match query.clone().scope(self.cluster.shards) {
            QueryScope::Group(group, _) => group,
            // These ask all shards. Errors do not tell which one failed, so they name the first.
            QueryScope::Objects(_) | QueryScope::Versions(_) | QueryScope::Uploads(_) => GroupId(1),
        };
        self.client.query(group, &query, consistency).await
    }

    async fn commit_within(
        &self,
        command: Command,
        wait: Duration,
    ) -> Result<Response, CatalogError> {
        self.client.commit(&self.kinds.fit(command)?, wait).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(id: u64, role: NodeRole, phase: NodePhase, zone: &str) -> NodeRow {
        let (id, zone) = (NodeId(id), zone.to_owned());
        let (name, address, region) = (String::new(), String::new(), String::new());
        NodeRow { id, name, incarnation: 1, address, role, phase, zone, region }
    }

    #[test]
    fn those_with_rows_are_asked_the_nearest_first() {
        let (voter, learner, gateway) = (NodeRole::Voter, NodeRole::Learner, NodeRole::Gateway);
        let member = NodePhase::Member;
        let nodes = vec![
            row(1, voter, member, "a"),
            row(2, voter, member, "b"),
            row(3, voter, member, "c"),
            row(4, learner, member, "b"),
            row(5, voter, NodePhase::Joining, "b"),
            row(6, voter, NodePhase::Removed, "b"),
            row(7, gateway, member, "b"),
            row(8, gateway, member, "b"),
        ];
        let ids = |ids: &[u64]| ids.iter().map(|id| NodeId(*id)).collect::<Vec<_>>();
        assert_eq!(by_preference(NodeId(8), NodeId(0), &nodes), ids(&[2, 4, 1, 3]));
        assert_eq!(by_preference(NodeId(7), NodeId(0), &nodes), ids(&[4, 2, 1, 3]));
        assert_eq!(by_preference(NodeId(7), NodeId(3), &nodes), ids(&[3, 4, 2, 1]));
        assert_eq!(by_preference(NodeId(7), NodeId(0), &[]), ids(&[]));
    }

    #[test]
    fn a_call_that_may_have_been_heard_leaves_a_command_unknown_and_a_question_unanswered() {
        let group = GroupId(2);
        let failed = || CallError::Failed("cut".to_owned());
        let refused = || CallError::Refused("foreign".to_owned());
        let unknown = Err(CatalogError::OutcomeUnknown { group });
        let no_leader = CatalogError::NoLeader { group };
        assert_eq!(read_outcome(group, Err(failed())), unknown);
        assert_eq!(read_outcome(group, Ok(wire::CommitResponse::default())), unknown);
        assert_eq!(read_outcome(group, Err(refused())), Err(no_leader.clone()));
        assert_eq!(read_answer(group, Err(failed())), Err(no_leader.clone()));
        let fault = Outcome::Fault(wire::Fault::OutcomeUnknown.into());
        let said = wire::QueryResponse { outcome: Some(fault), now_ms: 0 };
        assert_eq!(read_answer(group, Ok(said)), Err(no_leader));
    }
}
