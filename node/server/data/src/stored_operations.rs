//! Reads and changes stored operations: control group rows that hold the state and checkpoint of a long-running
//! verification or evacuation, so that it survives restarts.

use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::level::STORED_OPERATION_LEVEL;
use vaultaire_proto::row::stored_operation::{
    StoredOperation, StoredOperationChange, StoredOperationKind,
};
use vaultaire_proto::{Consistency, GroupId, Operation, Response};
use vaultaire_router::request_id;

pub fn new_id() -> u32 {
    let [.., a, b, c, d] = request_id::fresh().0;

    u32::from_be_bytes([a, b, c, d]).max(1)
}

pub async fn are_supported(proposer: &Proposer, consistency: Consistency) -> Result<bool, Error> {
    let status = queries::cluster_status(proposer.catalog(), consistency).await?;

    Ok(status.command_level >= STORED_OPERATION_LEVEL)
}

pub async fn all(
    proposer: &Proposer,
    consistency: Consistency,
    kind: StoredOperationKind,
) -> Result<Vec<StoredOperation>, Error> {
    if !are_supported(proposer, consistency).await? {
        return Ok(Vec::new());
    }

    let now = proposer.clock().now();
    let mut rows = queries::stored_operations(proposer.catalog(), consistency).await?;
    rows.retain(|row| row.kind == kind && !row.is_expired(now));
    Ok(rows)
}

pub async fn get(
    proposer: &Proposer,
    kind: StoredOperationKind,
    id: u32,
) -> Result<StoredOperation, Error> {
    let rows = all(proposer, Consistency::Linearizable, kind).await?;

    rows.into_iter().find(|row| row.id == id).ok_or_else(|| {
        Error::Unmet(format!(
            "operation {id} is not stored: `vaultaire operations` lists those in progress"
        ))
    })
}

/// Returns false if the operation has ended, or if too many are running for a new one.
pub async fn change(
    proposer: &Proposer,
    id: u32,
    change: StoredOperationChange,
) -> Result<bool, Error> {
    let operation = Operation::ChangeStoredOperation { id, change };
    let response = proposer.commit(GroupId::CONTROL, operation).await?;

    Ok(!matches!(response, Response::Rejected(_)))
}
