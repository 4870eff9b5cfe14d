//! Makes the Raft membership of every group match the node rows. Each node does this for the groups
//! that it leads. The control group's leader records when all groups have made the change.

use std::time::Duration;

use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::peer::pool::PeerPool;
use vaultaire_cluster::raft::group::Groups;
use vaultaire_cluster::raft::members::TargetMembership;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::members::MemberChange;
use vaultaire_proto::row::{NodePhase, NodeRow};
use vaultaire_proto::state::member;
use vaultaire_proto::{Consistency, GroupId, Operation};

pub const PAUSE: Duration = Duration::from_millis(500);

/// Compares and adjusts once; a failure is logged and retried in the next step.
pub async fn step(groups: &Groups, proposer: &Proposer, pool: &PeerPool) {
    if let Err(error) = reconcile(groups, proposer, pool).await {
        tracing::warn!(%error, "the membership could not be changed; will retry");
    }
}

async fn reconcile(groups: &Groups, proposer: &Proposer, pool: &PeerPool) -> Result<(), Error> {
    if !groups.replicas().iter().any(|replica| replica.leads()) {
        return Ok(());
    }
    let nodes = queries::nodes(proposer.catalog(), Consistency::Stale).await?;
    // Usually there is nothing to do, which a stale read shows without contacting other nodes.
    if !nodes.iter().any(is_under_way) && all_groups_have(groups, &wanted(&nodes))? {
        return Ok(());
    }
    // The leader must not decide by rows that are older than its leadership.
    let nodes = queries::nodes(proposer.catalog(), Consistency::Linearizable).await?;
    let wanted = wanted(&nodes);
    for replica in groups.replicas() {
        replica.step_towards(&wanted).await?;
    }
    let leads_control = groups.replicas().first().is_some_and(|control| control.leads());
    let Some(row) = nodes.iter().find(|row| is_under_way(row)).filter(|_| leads_control) else {
        return Ok(());
    };
    // Check cheaply first: a barrier may wait for an election, which should not delay other groups.
    if !all_groups_have(groups, &wanted)? {
        return Ok(());
    }
    for replica in groups.replicas() {
        replica.barrier.pass().await?;
    }
    if !all_groups_have(groups, &wanted)? {
        return Ok(());
    }
    let settle = MemberChange::Settle { node: row.id, phase: row.phase };
    let operation = Operation::ChangeMembers(settle);
    proposer.commit_accepted("a node", GroupId::CONTROL, operation).await?;
    tracing::info!(node = %row.id, phase = ?row.phase, by = %pool.node(), "a membership change is complete");
    Ok(())
}

fn wanted(nodes: &[NodeRow]) -> TargetMembership {
    let (voters, learners) = member::wanted_members(nodes);
    TargetMembership::new(voters, learners)
}

/// Whether all groups have these members, as far as this node has applied their logs.
fn all_groups_have(groups: &Groups, wanted: &TargetMembership) -> Result<bool, Error> {
    for replica in groups.replicas() {
        if !replica.has(wanted)? {
            return Ok(false);
        }
    }
    Ok(true)
}

fn is_under_way(row: &NodeRow) -> bool {
    match row.phase {
        NodePhase::Joining | NodePhase::Changing | NodePhase::Leaving => true,
        NodePhase::Member | NodePhase::Removed => false,
    }
}
