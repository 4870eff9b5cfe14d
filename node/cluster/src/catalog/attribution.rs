//! Carries an admin call's attribution (who made which change, for the audit log) in task-local storage. The
//! proposer attaches it to the call's commands, so that no handler can forget it.

use std::cell::RefCell;

use vaultaire_proto::row::audit::Attribution;
use vaultaire_proto::{GroupId, Operation};

tokio::task_local! {
    /// `None` once a command has written the audit record.
    static UNRECORDED: RefCell<Option<Attribution>>;
}

/// Runs a change with an attribution. Returns the attribution if no command has written its audit record.
pub async fn scope<T>(
    attribution: Option<Attribution>,
    change: impl Future<Output = T>,
) -> (T, Option<Attribution>) {
    let change = async { (change.await, UNRECORDED.with(RefCell::take)) };
    UNRECORDED.scope(RefCell::new(attribution), change).await
}

/// An attribution to the current caller, for a step whose effect remains even if the whole change fails.
pub fn for_step(action: &str, subject: &str) -> Option<Attribution> {
    let change = UNRECORDED.try_with(|unrecorded| unrecorded.borrow().clone()).ok()??;
    Some(Attribution {
        action: action.to_owned(),
        subject: subject.to_owned(),
        details: String::new(),
        ..change
    })
}

/// Amends the current attribution before the next command, for example with values that the handler generates.
pub fn amend(change: impl FnOnce(&mut Attribution)) {
    // Outside an admin call there is no record.
    let _ = UNRECORDED.try_with(|unrecorded| unrecorded.borrow_mut().as_mut().map(change));
}

/// The attribution for a command. Preparatory commands get none, because the change itself may still fail.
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
