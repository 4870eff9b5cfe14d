//! Commits one operation to every shard.

use futures::future::try_join_all;

use crate::catalog::{Catalog, CatalogError};
use crate::command::placement::SetPlacement;
use crate::command::{Command, Operation};
use crate::id::{GroupId, RequestId};
use crate::level::PLACEMENT_LEVEL;
use crate::rejection::Rejection;
use crate::response::Response;
use crate::time::TimeMs;

/// A settle command changes nothing when repeated, so it needs no deadline.
const NO_DEADLINE: TimeMs = TimeMs(u64::MAX);

/// Commits to many shards at a time, so that this takes about as long as one. The operations must
/// be harmless to repeat.
pub(crate) async fn commit_to_shards(
    catalog: &dyn Catalog,
    operations: impl Iterator<Item = (GroupId, Operation)>,
) -> Result<Vec<(GroupId, Response)>, CatalogError> {
    let commits = operations.map(async |(shard, operation)| {
        Ok((shard, catalog.commit(repeatable(shard, operation)).await?))
    });
    try_join_all(commits).await
}

pub fn shards(catalog: &dyn Catalog) -> impl Iterator<Item = GroupId> + use<> {
    (1..=catalog.cluster().shards).map(GroupId)
}

/// A command that is harmless to repeat, so its request id does not matter.
pub(crate) fn repeatable(group: GroupId, operation: Operation) -> Command {
    Command { group, request: RequestId([0; 16]), not_after: NO_DEADLINE, operation }
}

/// The only valid rejection is that the group is not initialised yet, so a retry may succeed.
pub(crate) fn unexpected(group: GroupId, response: &Response) -> CatalogError {
    match response {
        Response::Rejected(Rejection::NotInitialised) => CatalogError::NoLeader { group },
        _ => CatalogError::OutcomeUnknown { group },
    }
}

impl SetPlacement {
    /// This command, or during an upgrade its equivalents that earlier releases can apply.
    pub fn into_operations(self, catalog: &dyn Catalog) -> Vec<Operation> {
        if catalog.supports(PLACEMENT_LEVEL) {
            return vec![Operation::SetPlacement(self)];
        }
        self.for_earlier_releases()
    }
}
