//! A follower's calls to the leader of a Raft group, and the encoding of the answers. They forward batches of
//! commands, and request the read index for linearizable reads. `rpc_handler` answers them.

use std::sync::Arc;
use std::time::Duration;

use vaultaire_proto::stored::Stored;
use vaultaire_proto::wire::v1 as wire;
use vaultaire_proto::wire::v1::propose_response::{Outcome, outcome};
use vaultaire_proto::{CatalogError, Command, Entry, GroupId, NodeId, Response, TimeMs};

use crate::peer::calls::{CallError, Peers};

/// How long the leader may take to answer commands; then their outcome is unknown. Half of what a
/// request has (`WAIT_MAX`), so that another leader can be asked if the first one hangs.
pub const OUTCOME_WAIT: Duration = Duration::from_secs(4);

/// How long a leader may take to confirm that it leads, before it or another one is asked again.
const READ_INDEX_WAIT: Duration = Duration::from_secs(2);

pub type CommandResult = Result<Response, CatalogError>;

/// The term of a confirmed leader, and the index that a read must wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadPoint {
    pub term: u64,
    pub index: u64,
}

#[derive(Clone, Debug)]
pub struct LeaderClient {
    pub group: GroupId,
    /// This node.
    pub node: NodeId,
    pub peers: Arc<dyn Peers>,
}

impl LeaderClient {
    /// Proposes commands at the leader. Returns one answer for each.
    pub async fn propose(&self, leader: NodeId, commands: Vec<Command>) -> Vec<CommandResult> {
        let (group, count) = (self.group, commands.len());
        // The leader stamps the entry with its own clock.
        let entry = Entry { stamped_at: TimeMs::default(), commands }.encode();
        let message = wire::ProposeRequest { group: u32::from(group.0), entry };
        let outcomes = match self.peers.propose(leader, OUTCOME_WAIT, message).await {
            Ok(response) => response.outcomes,
            Err(error) => {
                tracing::debug!(%group, %leader, %error, "commands were not answered");
                let error = match error {
                    CallError::Refused(_) => CatalogError::NoLeader { group },
                    CallError::Failed(_) => CatalogError::OutcomeUnknown { group },
                };
                return vec![Err(error); count];
            }
        };
        let mut answers: Vec<CommandResult> =
            outcomes.into_iter().map(|outcome| read_outcome(group, outcome)).collect();
        answers.resize(count, Err(CatalogError::OutcomeUnknown { group }));
        answers
    }

    /// Asks the leader to confirm that it leads, after this call began.
    pub async fn read_index(&self, leader: NodeId) -> Result<ReadPoint, CatalogError> {
        let group = self.group;
        let message = wire::ReadIndexRequest { group: u32::from(group.0) };
        match self.peers.read_index(leader, READ_INDEX_WAIT, message).await {
            Ok(wire::ReadIndexResponse { index: Some(id), term, .. }) => {
                return Ok(ReadPoint { term, index: id.index });
            }
            Ok(_) => {}
            Err(error) => tracing::debug!(%group, %leader, %error, "a read was not confirmed"),
        }
        Err(CatalogError::NoLeader { group })
    }
}

pub fn read_outcome(group: GroupId, outcome: Outcome) -> CommandResult {
    match outcome.outcome {
        Some(outcome::Outcome::Response(bytes)) => Response::decode(&bytes).map_err(|error| {
            tracing::error!(%group, %error, "the answer to a command cannot be read");
            CatalogError::OutcomeUnknown { group }
        }),
        Some(outcome::Outcome::Fault(fault)) => Err(read_fault(group, fault)),
        None => Err(CatalogError::OutcomeUnknown { group }),
    }
}

pub fn read_fault(group: GroupId, fault: i32) -> CatalogError {
    match wire::Fault::try_from(fault) {
        // The other node is stopping, not this one, so a new leader will follow.
        Ok(wire::Fault::NoLeader | wire::Fault::Stopped) => CatalogError::NoLeader { group },
        Ok(wire::Fault::Busy) => CatalogError::Busy { group },
        Ok(wire::Fault::Unsupported) => CatalogError::Unsupported,
        Ok(wire::Fault::OutcomeUnknown | wire::Fault::Unspecified) | Err(_) => {
            CatalogError::OutcomeUnknown { group }
        }
    }
}

/// Encodes an error for the calling node.
pub fn fault(error: &CatalogError) -> wire::Fault {
    match error {
        CatalogError::NoLeader { .. } => wire::Fault::NoLeader,
        CatalogError::OutcomeUnknown { .. } => wire::Fault::OutcomeUnknown,
        CatalogError::Busy { .. } => wire::Fault::Busy,
        // Only the asking node looks at the type of an answer.
        CatalogError::Stopped | CatalogError::WrongAnswer { .. } => wire::Fault::Stopped,
        CatalogError::Unsupported => wire::Fault::Unsupported,
    }
}

/// Encodes the outcome of one command for the calling node.
pub fn outcome_of(answer: CommandResult) -> Outcome {
    let outcome = match answer {
        Ok(response) => outcome::Outcome::Response(response.encode()),
        Err(error) => outcome::Outcome::Fault(fault(&error).into()),
    };
    Outcome { outcome: Some(outcome) }
}
