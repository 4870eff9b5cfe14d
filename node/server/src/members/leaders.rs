//! Spreads the leaders of the Raft groups over the voters. The group's number determines its
//! preferred voter. A leader hands over to that voter if it is healthy and the current leadership
//! is at least 20 seconds old, so that elections and manual transfers have effect for a while.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::raft::group::Groups;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::{Consistency, GroupId};

pub const PAUSE: Duration = Duration::from_secs(2);

/// A leadership younger than this is not handed over.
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
    /// Hands over at most one leadership.
    pub async fn step(&mut self, groups: &Groups, proposer: &Proposer) {
        if let Err(error) = self.spread(groups, proposer).await {
            tracing::warn!(%error, "leads stay where they are for the next round");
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
        let (voters, _) = vaultaire_proto::state::member::wanted_members(&nodes);
        for replica in groups.replicas().iter().filter(|replica| settled(&replica.id)) {
            let Some(preferred) = preferred(replica.id, &voters) else { return Ok(()) };
            let followers = replica.followers();
            let Some(follower) = followers.get(&preferred.0) else { continue };
            let is_healthy = follower.behind_entries <= BEHIND_ENTRIES_MAX
                && follower.heard_ms_ago.is_some_and(|ago| ago <= SILENCE_MAX_MS);
            if is_healthy {
                return replica.hand_over(&[preferred.0].into()).await;
            }
        }
        Ok(())
    }
}

fn preferred<T: Copy>(group: GroupId, voters: &[T]) -> Option<T> {
    let index = usize::from(group.0).checked_rem(voters.len())?;
    voters.get(index).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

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
