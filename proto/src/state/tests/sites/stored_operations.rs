//! The rows of stored operations.

use super::pair;
use super::world::Site;
use crate::command::Operation;
use crate::id::NodeId;
use crate::response::Response;
use crate::row::stored_operation::{STORED_MAX, StoredOperationChange, StoredOperationKind};

fn begin() -> StoredOperationChange {
    let kind = StoredOperationKind::Verification;

    StoredOperationChange::Begin { kind, node: NodeId(1), checkpoint: Vec::new() }
}

fn is_accepted(site: &mut Site, id: u32, change: StoredOperationChange) -> bool {
    site.run(Operation::ChangeStoredOperation { id, change }) == Response::Done
}

#[test]
fn a_cancelled_operation_cannot_complete_and_only_an_ended_one_makes_room() {
    let [mut site, _] = pair();
    let count = STORED_MAX as u32;
    assert!((1..=count).all(|id| is_accepted(&mut site, id, begin())));
    assert!(!is_accepted(&mut site, count + 1, begin()));

    let complete = || StoredOperationChange::Complete { checkpoint: Vec::new() };
    assert!(is_accepted(&mut site, 2, StoredOperationChange::Cancel));
    assert!(!is_accepted(&mut site, 2, complete()));

    assert!(is_accepted(&mut site, count + 1, begin()));
    assert!(is_accepted(&mut site, 1, complete()));
}
