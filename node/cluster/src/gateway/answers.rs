//! Serves the catalog queries and commands that gateways (nodes without metadata) forward to this node, with
//! the same guarantees as local ones. Reads stay linearizable, because their read barrier begins after the
//! gateway has asked.

use vaultaire_proto::stored::Stored;
use vaultaire_proto::wire::v1 as wire;
use vaultaire_proto::wire::v1::query_response::Outcome;
use vaultaire_proto::{CatalogError, Command, Consistency, GroupId, Query};

use crate::catalog::commands::Proposer;
use crate::raft::forward::{fault, outcome_of};
use crate::refusal::{InvalidMessage, Refusal};

/// The answer of a node that is starting, and of a gateway.
const CLOSED: CatalogError = CatalogError::NoLeader { group: GroupId::CONTROL };

pub async fn query(
    proposer: Option<&Proposer>,
    request: wire::QueryRequest,
) -> Result<wire::QueryResponse, Refusal> {
    let asked = Query::decode(&request.query).map_err(|error| InvalidMessage(error.to_string()))?;
    let consistency = if request.stale { Consistency::Stale } else { Consistency::Linearizable };
    let answer = match proposer {
        Some(proposer) => proposer.catalog().query(asked, consistency).await,
        None => Err(CLOSED),
    };
    let outcome = match answer {
        Ok(answer) => Outcome::Answer(answer.encode()),
        Err(error) => Outcome::Fault(fault(&error).into()),
    };
    Ok(wire::QueryResponse { outcome: Some(outcome), now_ms: now(proposer) })
}

pub async fn commit(
    proposer: Option<&Proposer>,
    request: wire::CommitRequest,
) -> Result<wire::CommitResponse, Refusal> {
    let command =
        Command::decode(&request.command).map_err(|error| InvalidMessage(error.to_string()))?;
    // Bypasses the proposer's retries: the gateway has set the command's expiry, and retries it itself.
    let answer = match proposer {
        Some(proposer) => proposer.catalog().commit(command).await,
        None => Err(CLOSED),
    };
    Ok(wire::CommitResponse { outcome: Some(outcome_of(answer)), now_ms: now(proposer) })
}

/// This node's clock. While the node cannot answer, it is zero, which the receiver ignores.
fn now(proposer: Option<&Proposer>) -> u64 {
    proposer.map_or(0, |proposer| proposer.clock().now().0)
}
