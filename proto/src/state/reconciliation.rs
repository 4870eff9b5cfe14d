//! Suspends deletions while the backends may hold acknowledged objects that the metadata has lost, and resumes them.

use crate::response::Response;
use crate::row::ClusterStatus;
use crate::state::context::Context;
use crate::state::{cluster_status, remote, session};

/// Suspends deletions until [`end_reconciliation`]: a blob without a row may be an object that a lost node has
/// acknowledged.
pub(crate) fn require(context: &mut Context<'_>) {
    remote::forget_notes(context);
    session::forget_at_site(context);

    let status = cluster_status::get(context.tables);
    cluster_status::put(context, ClusterStatus { unreconciled_since: Some(context.now), ..status });
}

/// Ends the suspension of deletions after a recovery. An operator's pause stays in effect.
pub(crate) fn end(context: &mut Context<'_>) -> Response {
    let status = cluster_status::get(context.tables);
    cluster_status::put(context, ClusterStatus { unreconciled_since: None, ..status })
}
