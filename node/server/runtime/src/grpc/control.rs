//! Changes to the replicated metadata on behalf of an operator. A command is proposed only if every
//! node can apply it, so that a rolling upgrade never stops an older node.

use std::time::Duration;

use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::peer_services::command_level::CommandLevelCheck;
use vaultaire_proto::row::audit::Attribution;
use vaultaire_proto::{GroupId, Operation, Response};

/// Some calls work without a quorum, and must not wait long for one.
const NOTE_WAIT_MAX: Duration = Duration::from_secs(2);

/// Proposes commands to the control group.
#[derive(Clone, Debug)]
pub struct ControlPlane {
    pub proposer: Proposer,
    /// Checks which commands all nodes support.
    pub command_levels: CommandLevelCheck,
    /// Whether this node is a gateway, which has no groups.
    pub is_gateway: bool,
}

impl ControlPlane {
    /// Fails on a gateway, for calls that need the groups of this node.
    pub fn ensure_groups(&self) -> Result<(), Error> {
        if self.is_gateway {
            return Err(Error::Unmet(
                "this node is a gateway, which has no Raft groups: select another node with --admin or --data-dir"
                    .to_owned(),
            ));
        }
        Ok(())
    }

    /// Fails if some node may be unable to apply the command.
    pub async fn ensure_supported(&self, operation: &Operation) -> Result<(), Error> {
        self.command_levels.ensure(operation).await
    }

    /// Commits a command once every node can apply it.
    pub async fn propose(&self, subject: &str, operation: Operation) -> Result<(), Error> {
        self.ensure_groups()?;
        self.propose_anywhere(subject, operation).await.map(drop)
    }

    /// Like `propose`, but also allowed on a gateway.
    pub async fn propose_anywhere(
        &self,
        subject: &str,
        operation: Operation,
    ) -> Result<Response, Error> {
        // During an upgrade, a change may be committed without its audit record.
        self.ensure_supported(&operation.clone().without_attribution()).await?;
        self.proposer.commit_accepted(subject, GroupId::CONTROL, operation).await
    }

    /// Writes the audit record of a change that needed no command in the control group.
    pub async fn audit(&self, attribution: Attribution) {
        let proposer = self.proposer.clone().answering_within(NOTE_WAIT_MAX);
        if let Err(error) =
            proposer.commit(GroupId::CONTROL, Operation::NoteChange(attribution)).await
        {
            tracing::info!(%error, "a change may be missing from the audit log, and recorded only in this log");
        }
    }
}
