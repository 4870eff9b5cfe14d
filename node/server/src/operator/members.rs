//! Changes of the members of the cluster. They are rows; `workers::membership` carries them out.

use futures::future::join_all;
use vaultaire_cluster::catalog::commands::{accepted, rejected, request_id};
use vaultaire_cluster::catalog::queries;
use vaultaire_cluster::error::Error;
use vaultaire_proto::command::members::MemberChange;
use vaultaire_proto::row::{NodePhase, NodeRow};
use vaultaire_proto::state::member;
use vaultaire_proto::wire::v1::DescribeResponse;
use vaultaire_proto::{Consistency, GroupId, NodeId, Operation, Rejection, Response};

use crate::operator::context::AdminContext;
use crate::operator::node_reports::ask_one;

/// The row of a node that was not removed.
pub async fn known(ctx: &AdminContext, node: NodeId) -> Result<NodeRow, Error> {
    let nodes = queries::nodes(ctx.proposer.catalog(), Consistency::Linearizable).await?;
    let row = nodes.into_iter().find(|row| row.id == node && row.phase != NodePhase::Removed);
    row.ok_or_else(|| rejected(&format!("node {node}"), Rejection::NoSuchNode))
}

/// Commits a change, under a request id that is derived from the caller's `id`.
pub async fn change(
    ctx: &AdminContext,
    call: &str,
    node: NodeId,
    id: &str,
    change: MemberChange,
) -> Result<NodeRow, Error> {
    let subject = format!("node {node}");
    let request = request_id(call, &subject, id);
    let operation = Operation::ChangeMembers(change);
    let answer = ctx.proposer.commit_as(request, GroupId::CONTROL, operation).await?;
    match accepted(&subject, answer)? {
        Response::Node(row) => Ok(row),
        _ => Err(Error::UnexpectedAnswer { question: "change members" }),
    }
}

/// Fails unless a majority of the voters that would remain can be reached.
pub async fn ensure_quorum_without(ctx: &AdminContext, without: NodeId) -> Result<(), Error> {
    let nodes = queries::nodes(ctx.proposer.catalog(), Consistency::Linearizable).await?;
    let left: Vec<NodeId> =
        member::wanted_members(&nodes).0.into_iter().filter(|node| *node != without).collect();
    // `apply` refuses that too, but a dry run never gets there.
    if left.is_empty() {
        accepted(&format!("node {without}"), Response::Rejected(Rejection::LastVoter))?;
    }
    let replies = join_all(left.iter().map(|node| ask_one(ctx, *node))).await;
    // A node that is starting answers before it can vote in every group.
    let groups = usize::from(ctx.proposer.catalog().cluster().shards) + 1;
    let votes = |reply: &&DescribeResponse| reply.groups.len() == groups;
    let alive = replies.iter().flatten().filter(votes).count();
    match alive * 2 > left.len() {
        true => Ok(()),
        false => Err(Error::Unmet(format!(
            "without node {without} there would be {} voter(s), and only {alive} of them can be reached: \
             no majority, so that nothing could be written; start the others first",
            left.len()
        ))),
    }
}
