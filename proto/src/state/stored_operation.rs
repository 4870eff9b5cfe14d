//! Applies the changes of stored operations: long-running admin tasks, such as a verification, that save checkpoints
//! in the control group. An operation that has ended never changes again.

use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::stored_operation::{
    STORED_MAX, StoredOperation, StoredOperationChange, StoredOperationPhase,
};
use crate::state::context::{ApplyResult, Context};
use crate::state::key::{self, Prefix};
use crate::state::rows;
use crate::tables::Reader;

pub fn all(reader: &dyn Reader) -> Vec<StoredOperation> {
    rows::all(reader, &key::all(Prefix::StoredOperation))
}

pub(crate) fn change(
    context: &mut Context<'_>,
    id: u32,
    change: &StoredOperationChange,
) -> ApplyResult {
    let found: Option<StoredOperation> = rows::get(context.tables, &key::stored_operation(id));

    let row = match (change, found) {
        (StoredOperationChange::Begin { kind, node, checkpoint }, None) => {
            make_room(context)?;
            StoredOperation {
                id,
                kind: *kind,
                node: *node,
                phase: StoredOperationPhase::Running,
                began: context.now,
                changed: context.now,
                checkpoint: checkpoint.clone(),
                failure: String::new(),
            }
        }
        (_, Some(row)) if row.is_running() => {
            StoredOperation { changed: context.now, ..advance(row, change)? }
        }
        (_, Some(_) | None) => return Err(Rejection::Superseded),
    };

    rows::put(context.tables, key::stored_operation(id), &row);
    Ok(Response::Done)
}

fn advance(
    mut row: StoredOperation,
    change: &StoredOperationChange,
) -> Result<StoredOperation, Rejection> {
    match change {
        StoredOperationChange::Begin { .. } => return Err(Rejection::AlreadyExists),
        StoredOperationChange::Save { checkpoint } => row.checkpoint.clone_from(checkpoint),
        StoredOperationChange::Complete { checkpoint } => {
            row.checkpoint.clone_from(checkpoint);
            row.phase = StoredOperationPhase::Completed;
        }
        StoredOperationChange::Fail { failure } => {
            row.failure.clone_from(failure);
            row.phase = StoredOperationPhase::Failed;
        }
        StoredOperationChange::Cancel => row.phase = StoredOperationPhase::Cancelled,
    }
    Ok(row)
}

fn make_room(context: &mut Context<'_>) -> Result<(), Rejection> {
    let stored = all(context.tables);
    if stored.len() < STORED_MAX {
        return Ok(());
    }

    let ended = stored.iter().filter(|row| !row.is_running() || row.is_expired(context.now));
    let oldest = ended.min_by_key(|row| row.changed).ok_or(Rejection::OperationAborted)?;

    context.tables.delete(&key::stored_operation(oldest.id));
    Ok(())
}
