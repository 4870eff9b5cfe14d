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

/// A record with the caller of the running change, for a step that lasts even if the change fails.
pub fn for_step(action: &str, subject: &str) -> Option<Attribution> {
    let change = UNRECORDED.try_with(|unrecorded| unrecorded.borrow().clone()).ok()??;
    Some(Attribution {
        action: action.to_owned(),
        subject: subject.to_owned(),
        details: String::new(),
        ..change
    })
}

/// Adds to the record of the running change, before its next command. For values that a handler generates.
pub fn amend(change: impl FnOnce(&mut Attribution)) {
    // Outside an admin call there is no record.
    let _ = UNRECORDED.try_with(|unrecorded| unrecorded.borrow_mut().as_mut().map(change));
}

/// What a command has to carry. Those that only prepare a change carry nothing, since it may still fail.
pub(super) fn of(group: GroupId, operation: &Operation) -> Option<Attribution> {
    let prepares = matches!(
        operation,
        Operation::RaiseCommandLevel { .. } | Operation::CreateLogBucket | Operation::CompareRows
    );
    if group.is_shard() || prepares {
        return None;
    }
    UNRECORDED.try_with(|unrecorded| unrecorded.borrow().clone()).ok()?
}

pub(super) fn note_recorded() {
    UNRECORDED.with(RefCell::take);
}
