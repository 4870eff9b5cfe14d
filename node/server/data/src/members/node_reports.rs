//! Queries nodes for their state, and computes how many log entries each is behind the others.

use std::collections::BTreeMap;

use futures::future::join_all;
use vaultaire_cluster::peer_services::command_level;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::NodePhase;
use vaultaire_proto::wire::v1 as wire;
use vaultaire_proto::{Consistency, NodeId};

use crate::members::MembersContext;

/// What a node reports about itself, or why it does not answer.
pub type NodeReply = Result<wire::DescribeResponse, String>;

/// Asks a node for its report.
pub async fn ask_one(ctx: &MembersContext, node: NodeId) -> NodeReply {
    command_level::describe(&ctx.pool, &ctx.about, node).await
}

/// The largest lag of a node in any group, in log entries behind the most advanced node. `None` if it does not respond.
pub async fn behind(ctx: &MembersContext, node: NodeId) -> Option<u64> {
    let rows = queries::nodes(ctx.proposer.catalog(), Consistency::Stale).await.ok()?;
    let here = rows.iter().filter(|row| row.phase != NodePhase::Removed);
    let replies: Vec<(NodeId, NodeReply)> =
        join_all(here.map(|row| async { (row.id, ask_one(ctx, row.id).await) })).await;
    let own = replies.iter().find(|(id, _)| *id == node)?.1.clone().ok()?;
    let all: Vec<NodeReply> = replies.into_iter().map(|(_, reply)| reply).collect();
    entries_behind(&own, &furthest(&all))
}

/// The largest lag of a node in any group, in log entries.
pub fn entries_behind(
    report: &wire::DescribeResponse,
    furthest: &BTreeMap<u32, u64>,
) -> Option<u64> {
    let behind = report.groups.iter().map(|state| {
        let most = furthest.get(&state.group).copied().unwrap_or_default();
        most.saturating_sub(state.applied)
    });
    behind.max()
}

/// The highest index that any node has applied, for each group.
pub fn furthest(replies: &[NodeReply]) -> BTreeMap<u32, u64> {
    let mut furthest = BTreeMap::new();
    for state in replies.iter().flatten().flat_map(|reply| &reply.groups) {
        let applied = furthest.entry(state.group).or_insert(state.applied);
        *applied = state.applied.max(*applied);
    }
    furthest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_behind_by_what_another_has_applied_more() {
        let state = |group, applied| wire::GroupState { group, term: 3, leads: false, applied };
        let report = |groups| Ok(wire::DescribeResponse { groups, ..Default::default() });
        let all = [
            report(vec![state(0, 10), state(1, 50)]),
            Err("no answer".to_owned()),
            report(vec![state(0, 12), state(1, 20)]),
        ];
        assert_eq!(furthest(&all), BTreeMap::from([(0, 12), (1, 50)]));
    }
}
