//! Samples of the row and the command of a stored operation.

use super::golden::Golden;
use super::samples::{NOW, entry};
use crate::command::Operation;
use crate::id::NodeId;
use crate::level::STORED_OPERATION_LEVEL;
use crate::row::stored_operation::{
    StoredOperation, StoredOperationChange, StoredOperationKind, StoredOperationPhase,
};

pub fn check(golden: &mut Golden) {
    let kind = StoredOperationKind::Verification;
    let node = NodeId(2);
    let row = StoredOperation {
        id: 7,
        kind,
        node,
        phase: StoredOperationPhase::Failed,
        began: NOW,
        changed: NOW,
        checkpoint: vec![1],
        failure: "late".to_owned(),
    };
    golden.check("stored_operation", &row);

    let change = StoredOperationChange::Begin { kind, node, checkpoint: vec![1] };
    let operation = Operation::ChangeStoredOperation { id: 7, change };
    assert_eq!(operation.profile().level, STORED_OPERATION_LEVEL);
    golden.check("entry.change_stored_operation", &entry(operation));
}
