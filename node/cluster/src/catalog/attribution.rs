//! Who has asked for the change that a task makes. The proposer adds that to commands, so that no
//! handler of a call can forget it.

use std::cell::RefCell;

use vaultaire_proto::row::audit::Attribution;
use vaultaire_proto::{GroupId, Operation};

tokio::task_local! {
    /// None: a command has left the record.
    static UNRECORDED: RefCell<Option<Attribution>>;
}

/// Runs a change. The attribution comes back if no command has left its record.
pub async fn scope<T>(
    attribution: Option<Attribution>,
    change: impl Future<Output = T>,
) -> (T, Option<Attribution>) {
    let change = async { (change.await, UNRECORDED.with(RefCell::take)) };
    UNRECORDED.scope(RefCell::new(attribution), change).await
}

/// What a command has to carry. Those that only prepare a change carry nothing, since it may still fail.
pub(super) fn of(group: GroupId, operation: &Operation) -> Option<Attribution> {
    let prepares = matches!(
        operation,
        Operation::RaiseKinds { .. } | Operation::CreateLogBucket | Operation::CompareRows
    );
    if group.is_shard() || prepares {
        return None;
    }
    UNRECORDED.try_with(|unrecorded| unrecorded.borrow().clone()).ok()?
}

pub(super) fn note_recorded() {
    UNRECORDED.with(RefCell::take);
}
