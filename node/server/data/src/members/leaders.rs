//! Spreads the leaders of the Raft groups over the voters in the cluster's own region, so that requests there need no
//! distant leader. If that region has no voter, all voters are used. A group's number determines its preferred voter. A
//! leader transfers the leadership to that voter if it is healthy and the current leadership is at least 20 seconds
//! old, so that elections and manual transfers last for a while.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::raft::group::Groups;
use vaultaire_cluster::raft::members::FollowerProgress;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::NodeRow;
use vaultaire_proto::state::member;
use vaultaire_proto::{Consistency, GroupId, NodeId};

pub const PAUSE: Duration = Duration::from_secs(2);

/// A leadership younger than this is not transferred.
const SETTLED_AFTER: Duration = Duration::from_secs(20);

/// The preferred voter must have answered within this time and lack at most so many log entries.
const SILENCE_MAX_MS: u64 = 1_000;
const BEHIND_ENTRIES_MAX: u64 = 100;

/// Balances the leaderships of this node; remembers when each began.
#[derive(Debug, Default)]
pub struct LeaderBalancer {
    leading_since: BTreeMap<GroupId, Instant>,
}

impl LeaderBalancer {
    /// Transfers at most one leadership.
    pub async fn step(&mut self, groups: &Groups, proposer: &Proposer) {
        if let Err(error) = self.spread(groups, proposer).await {
            tracing::warn!(%error, "leadership could not be rebalanced; will retry");
        }
    }

    async fn spread(&mut self, groups: &Groups, proposer: &Proposer) -> Result<(), Error> {
        let now = Instant::now();
        for replica in groups.replicas() {
            match replica.leads() {
                true => drop(self.leading_since.entry(replica.id).or_insert(now)),
                false => drop(self.leading_since.remove(&replica.id)),
            }
        }
        let settled = |group: &GroupId| {
            let since = self.leading_since.get(group);
            since.is_some_and(|since| now.duration_since(*since) >= SETTLED_AFTER)
        };
        if !groups.replicas().iter().any(|replica| settled(&replica.id)) {
            return Ok(());
        }
        let nodes = queries::nodes(proposer.catalog(), Consistency::Stale).await?;
        let voters = eligible(&nodes, &proposer.catalog().cluster().region);
        for replica in groups.replicas().iter().filter(|replica| settled(&replica.id)) {
            let followers = replica.followers();
            let is_healthy = |node: NodeId| followers.get(&node.0).is_some_and(is_healthy);
            if let Some(next) = successor(replica.id, replica.node(), &voters, is_healthy) {
                return replica.transfer_leadership(&[next.0].into()).await;
            }
        }
        Ok(())
    }
}

/// The voters that are to lead: those in the cluster's region, or all if none is.
fn eligible(nodes: &[NodeRow], region: &str) -> Vec<NodeId> {
    let (voters, _) = member::wanted_members(nodes);
    let is_home = |id: &NodeId| nodes.iter().any(|row| row.id == *id && row.region == region);
    let at_home: Vec<NodeId> = voters.iter().copied().filter(is_home).collect();
    if at_home.is_empty() { voters } else { at_home }
}

/// The node to transfer the leadership to, if any. If the preferred voter is unhealthy, a leader that is not eligible
/// chooses any healthy eligible voter.
fn successor(
    group: GroupId,
    leader: NodeId,
    eligible: &[NodeId],
    is_healthy: impl Fn(NodeId) -> bool,
) -> Option<NodeId> {
    let healthy: Vec<NodeId> = eligible.iter().copied().filter(|node| is_healthy(*node)).collect();
    match preferred(group, eligible)? {
        first if first == leader => None,
        first if healthy.contains(&first) => Some(first),
        _ if eligible.contains(&leader) => None,
        _ => preferred(group, &healthy),
    }
}

fn is_healthy(follower: &FollowerProgress) -> bool {
    follower.behind_entries <= BEHIND_ENTRIES_MAX
        && follower.heard_ms_ago.is_some_and(|ago| ago <= SILENCE_MAX_MS)
}

fn preferred<T: Copy>(group: GroupId, voters: &[T]) -> Option<T> {
    let index = usize::from(group.0).checked_rem(voters.len())?;
    voters.get(index).copied()
}

#[cfg(test)]
mod tests {
    use vaultaire_proto::row::{NodePhase, NodeRole};

    use super::*;

    #[test]
    fn voters_of_the_clusters_region_lead_if_there_are_any() {
        let row = |id, role, region: &str| NodeRow {
            id: NodeId(id),
            name: String::new(),
            incarnation: 1,
            address: String::new(),
            role,
            phase: NodePhase::Member,
            zone: String::new(),
            region: region.to_owned(),
        };
        let nodes = [
            row(1, NodeRole::Voter, "eu"),
            row(2, NodeRole::Voter, "us"),
            row(3, NodeRole::Voter, "eu"),
            row(4, NodeRole::Learner, "ap"),
        ];
        assert_eq!(eligible(&nodes, "eu"), [1, 3].map(NodeId));
        assert_eq!(eligible(&nodes, "ap"), [1, 2, 3].map(NodeId));
    }

    #[test]
    fn a_lead_comes_home_even_if_its_preferred_voter_is_down() {
        let [first, second, far] = [1, 2, 3].map(NodeId);
        let next = |leader, healthy: &[NodeId]| {
            successor(GroupId(0), leader, &[first, second], |node| healthy.contains(&node))
        };
        assert_eq!(next(far, &[first, second]), Some(first));
        assert_eq!(next(far, &[second]), Some(second));
        assert_eq!(next(far, &[]), None);
        assert_eq!(next(second, &[first, far]), Some(first));
        assert_eq!(next(second, &[far]), None);
        assert_eq!(next(first, &[second, far]), None);
    }

    #[test]
    fn leads_are_spread_evenly() {
        let voters = [1, 2, 3];
        let counts = |groups: u16| {
            let mut counts = BTreeMap::new();
            for group in 0..groups {
                *counts.entry(preferred(GroupId(group), &voters)).or_insert(0) += 1;
            }
            counts.into_values().collect::<Vec<u16>>()
        };
        assert_eq!(counts(5), [2, 2, 1]);
        assert_eq!(counts(9), [3, 3, 3]);
        assert_eq!(preferred::<u64>(GroupId(1), &[]), None);
    }
}
