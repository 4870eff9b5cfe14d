//! Converts the row and the command of a stored operation (a long-running admin task) to and from protobuf.

use super::shape::{Choice, ConversionError, Field, Wire};
use crate::row::stored_operation::{StoredOperation, StoredOperationChange};
use crate::wire::v1 as wire;
use crate::wire::v1::stored_operation_change::{self, Change as ChangeOneof};

record!(
    StoredOperation, "stored operation", { id, kind, node, phase, checkpoint, failure },
    renamed { began: began_ms, changed: changed_ms }
);

choice!(
    StoredOperationChange => ChangeOneof in stored_operation_change, "change of a stored operation",
    units [Cancel],
    records {
        Begin { kind, node, checkpoint },
        Save { checkpoint },
        Complete { checkpoint },
        Fail { failure },
    },
);
wrapped!(StoredOperationChange in wire::StoredOperationChange, change);
