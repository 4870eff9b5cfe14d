//! The catalog of a gateway, a node without metadata: every query and command is a call to a node that has
//! the metadata. If that node does not answer, the next one is tried, the nearest first. A command keeps its
//! request ID, so that it takes effect once.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::try_join_all;
use vaultaire_proto::catalog::{QueryScope, WAIT_MAX};
use vaultaire_proto::row::ClusterRow;
use vaultaire_proto::stored::Stored;
use vaultaire_proto::wire::v1 as wire;
use vaultaire_proto::wire::v1::query_response::Outcome;
use vaultaire_proto::{
    Answer, Catalog, CatalogError, Command, Consistency, GroupId, NodeId, Query, Response, TimeMs,
};

use super::nearest::{FirstAsked, by_preference};
use crate::catalog::attempts;
use crate::peer::calls::CallError;
use crate::peer::pool::PeerPool;
use crate::raft::allowed_commands::AllowedCommands;
use crate::raft::forward;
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
    first: FirstAsked,
}

impl MemberClient {
    pub fn new(pool: Arc<PeerPool>, clock: Arc<NodeClock>) -> Self {
        Self { pool, clock, first: FirstAsked::default() }
    }

    /// The next node to ask. When `to_ask` is empty, a new round over all nodes begins.
    fn next(&self, first: NodeId, to_ask: &mut VecDeque<NodeId>) -> Option<NodeId> {
        if to_ask.is_empty() {
            to_ask.extend(by_preference(self.pool.node(), first, &self.pool.gateway_nodes()));
        }
        to_ask.pop_front()
    }

    /// Switches to a nearer node, if one is serving.
    pub async fn return_to_nearest(&self, shards: u16) {
        let nodes = self.pool.gateway_nodes();
        let serves = |node| self.serves(node, shards);
        self.first.return_to_nearest(self.pool.node(), &nodes, serves).await;
    }

    /// Whether a node answers linearizable reads of every group. One that is cut off or far behind
    /// still answers stale ones.
    async fn serves(&self, node: NodeId, shards: u16) -> bool {
        let of_shards = (1..=shards).map(|shard| Query::ShardBackends { shard: GroupId(shard) });
        let reads = of_shards.chain([Query::Cluster]).map(|query| async move {
            let message = wire::QueryRequest { query: query.encode(), stale: false };
            let asked = within(ANSWER_WAIT, self.pool.query(node, ANSWER_WAIT, message)).await;
            read_answer(GroupId::CONTROL, asked)
        });
        try_join_all(reads).await.is_ok()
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
        let (first, mut to_ask) = (self.first.get(), VecDeque::new());
        attempts::retry_query(group, WAIT_MAX, || {
            let (node, message) = (self.next(first, &mut to_ask), message.clone());
            async move {
                let node = node.ok_or(CatalogError::NoLeader { group })?;
                let asked = within(ANSWER_WAIT, self.pool.query(node, ANSWER_WAIT, message)).await;
                self.clock.applied(TimeMs(asked.as_ref().map_or(0, |answer| answer.now_ms)));
                read_answer(group, asked).inspect(|_| self.first.replace(first, node))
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
        let (first, mut to_ask) = (self.first.get(), VecDeque::new());
        attempts::retry_command(group, wait, || {
            let (node, message) = (self.next(first, &mut to_ask), message.clone());
            async move {
                let node = node.ok_or(CatalogError::NoLeader { group })?;
                let asked = within(ANSWER_WAIT, self.pool.commit(node, ANSWER_WAIT, message)).await;
                self.clock.applied(TimeMs(asked.as_ref().map_or(0, |answer| answer.now_ms)));
                read_outcome(group, asked).inspect(|_| self.first.replace(first, node))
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
            tracing::error!(%group, %error, "the response to a query cannot be read");
            CatalogError::NoLeader { group }
        }),
        Ok(Some(Outcome::Fault(fault))) => Err(match forward::read_fault(group, fault) {
            CatalogError::OutcomeUnknown { group } => CatalogError::NoLeader { group },
            other => other,
        }),
        Ok(None) => Err(CatalogError::NoLeader { group }),
        Err(error) => {
            tracing::debug!(%group, %error, "a query was not answered");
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

/// The catalog as seen through other nodes.
#[derive(Debug)]
pub struct RemoteCatalog {
    pub cluster: ClusterRow,
    pub client: Arc<MemberClient>,
    /// `command_level` keeps it up to date.
    pub allowed_commands: Arc<AllowedCommands>,
}

#[async_trait]
impl Catalog for RemoteCatalog {
    fn cluster(&self) -> &ClusterRow {
        &self.cluster
    }

    fn supports(&self, level: u32) -> bool {
        self.allowed_commands.allow_level(level)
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
        self.client.commit(&self.allowed_commands.fit(command)?, wait).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
