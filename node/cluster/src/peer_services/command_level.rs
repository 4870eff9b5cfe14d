//! Determines the cluster's command level, which says which kinds of commands every node's release can apply.
//! During a rolling upgrade, a new kind is proposed only after every node has confirmed that it knows it. The
//! level is then recorded in the catalog, so that a node that is down later cannot block new kinds again.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::timeout;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::level::{COMMAND_LEVEL_MIN, supported_command_level};
use vaultaire_proto::row::{NodePhase, NodeRow};
use vaultaire_proto::wire::v1 as wire;
use vaultaire_proto::{CatalogError, Consistency, GroupId, NodeId, Operation};

use crate::catalog::commands::Proposer;
use crate::error::Error;
use crate::peer::pool::PeerPool;
use crate::peer_services::about::NodeReporter;
use crate::raft::allowed_commands::AllowedCommands;

/// How often the leader of the control group checks whether an upgrade is complete. Some
/// safeguards begin only then, and afterwards a check reads one local row.
pub const PAUSE: Duration = Duration::from_secs(2);

/// How long a node may take to answer one question.
pub const ANSWER_WAIT_MAX: Duration = Duration::from_secs(2);

/// Asks all nodes which kinds of commands they can apply, and keeps the result.
#[derive(Clone, Debug)]
pub struct CommandLevelCheck {
    proposer: Proposer,
    pool: Arc<PeerPool>,
    about: Arc<NodeReporter>,
    command_level: Arc<AllowedCommands>,
}

impl CommandLevelCheck {
    pub fn new(
        proposer: &Proposer,
        pool: &Arc<PeerPool>,
        about: &Arc<NodeReporter>,
        command_level: &Arc<AllowedCommands>,
    ) -> Self {
        let (proposer, pool) = (proposer.clone(), Arc::clone(pool));
        Self { proposer, pool, about: Arc::clone(about), command_level: Arc::clone(command_level) }
    }

    /// Every node that was not removed. Joining and leaving ones apply the log too.
    pub async fn nodes(&self) -> Result<Vec<NodeRow>, Error> {
        let nodes = queries::nodes(self.proposer.catalog(), Consistency::Linearizable).await?;
        Ok(nodes.into_iter().filter(|row| row.phase != NodePhase::Removed).collect())
    }

    /// Fails if some node may be unable to apply the command.
    pub async fn ensure(&self, operation: &Operation) -> Result<(), Error> {
        if self.command_level.allow(operation) || self.is_recorded(operation).await? {
            return Ok(());
        }
        self.learn(&self.nodes().await?).await?;
        match self.command_level.allow(operation) {
            true => Ok(()),
            false => Err(Error::Catalog(CatalogError::Unsupported)),
        }
    }

    /// Asks these nodes, which must be all there are, and allows what every one of them can apply.
    /// Returns their answers; if one does not answer, nothing changes.
    pub async fn learn(&self, nodes: &[NodeRow]) -> Result<Vec<wire::DescribeResponse>, Error> {
        let told =
            join_all(nodes.iter().map(|row| describe(&self.pool, &self.about, row.id))).await;
        let mut all = Vec::new();
        for (row, told) in nodes.iter().zip(told) {
            all.push(told.map_err(|why| Error::Unmet(no_answer_text(row.id, &why)))?);
        }
        let command_level = all.iter().map(|told| told.command_level.max(COMMAND_LEVEL_MIN)).min();
        let command_level = command_level.unwrap_or(COMMAND_LEVEL_MIN);
        self.command_level.learn(command_level);
        self.record(command_level).await?;
        Ok(all)
    }

    /// Whether the recorded level allows the command, no matter which nodes are up now.
    async fn is_recorded(&self, operation: &Operation) -> Result<bool, Error> {
        let catalog = self.proposer.catalog();
        self.command_level
            .learn(queries::cluster_status(catalog, Consistency::Stale).await?.command_level);
        Ok(self.command_level.allow(operation))
    }

    /// Records the command level, if all nodes know the command that does so.
    async fn record(&self, command_level: u32) -> Result<(), Error> {
        let raise = Operation::RaiseCommandLevel { command_level };
        let recorded = queries::cluster_status(self.proposer.catalog(), Consistency::Stale)
            .await?
            .command_level;
        if command_level <= recorded || !self.command_level.allow(&raise) {
            return Ok(());
        }
        let subject = "the command level of the cluster";
        self.proposer.commit_accepted(subject, GroupId::CONTROL, raise).await?;
        Ok(())
    }

    /// Fetches the recorded level, for gateways, which have no local rows.
    pub async fn follow(&self) {
        let catalog = self.proposer.catalog();
        if let Ok(status) = queries::cluster_status(catalog, Consistency::Stale).await {
            self.command_level.learn(status.command_level);
        }
    }

    /// Raises the recorded level if all nodes run a release that can apply more.
    pub async fn step(&self) {
        let status = queries::cluster_status(self.proposer.catalog(), Consistency::Stale).await;
        if status.is_ok_and(|status| status.command_level >= supported_command_level()) {
            return;
        }
        let learned = async { self.learn(&self.nodes().await?).await };
        if let Err(error) = learned.await {
            tracing::debug!(%error, "new features are unavailable until every node confirms that it supports them");
        }
    }
}

/// What a node reports about itself, or why it does not answer.
pub async fn describe(
    pool: &PeerPool,
    about: &NodeReporter,
    node: NodeId,
) -> Result<wire::DescribeResponse, String> {
    if node == pool.node() {
        return Ok(about.report());
    }
    answer(pool.describe(node, ANSWER_WAIT_MAX)).await
}

/// The error text for a node whose answer is required.
pub fn no_answer_text(node: NodeId, why: &str) -> String {
    format!(
        "node {node} does not answer: {why}; this operation requires all nodes: start it, or \
         remove it with `vaultaire cluster remove {node} --lost`"
    )
}

/// Waits for an answer, for [`ANSWER_WAIT_MAX`] at most.
pub async fn answer<T, E: std::fmt::Display>(
    asked: impl Future<Output = Result<T, E>>,
) -> Result<T, String> {
    match timeout(ANSWER_WAIT_MAX, asked).await {
        Ok(answer) => answer.map_err(|error| error.to_string()),
        Err(_) => Err(format!("no answer within {} s", ANSWER_WAIT_MAX.as_secs())),
    }
}
