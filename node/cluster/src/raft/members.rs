//! Changes a group's Raft membership to the one that the catalog specifies, one step at a time, on its leader.
//! A node votes only after it has caught up: a voter that is behind would delay every commit.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::{ChangeMembers, EmptyNode, Instant, RaftMetrics};
use vaultaire_proto::NodeId;

use super::replica::Replica;
use super::snapshot;
use super::types::{LogId, StoredMembership, TypeConfig};
use crate::error::Error;

/// A node that lacks no more entries than this may vote: it gets them while it becomes a voter.
const BEHIND_MAX: u64 = 500;

/// A follower that has been silent for this much longer than another one may be dead.
const SILENCE_MAX_MS: u64 = 2_000;

/// A new leader, or a node that has just started, needs a few heartbeats to be in contact.
const CONTACT_ATTEMPTS_MAX: usize = 20;
const CONTACT_PAUSE: Duration = Duration::from_millis(100);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TargetMembership {
    pub voters: BTreeSet<u64>,
    pub learners: BTreeSet<u64>,
}

impl TargetMembership {
    pub fn new(voters: Vec<NodeId>, learners: Vec<NodeId>) -> Self {
        let ids = |nodes: Vec<NodeId>| nodes.into_iter().map(|node| node.0).collect();
        Self { voters: ids(voters), learners: ids(learners) }
    }

    fn all(&self) -> BTreeSet<u64> {
        self.voters.union(&self.learners).copied().collect()
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum MembershipStep {
    AddLearners(BTreeSet<u64>),
    SetVoters(BTreeSet<u64>),
    /// The leader itself must leave, or lose its vote.
    TransferLeadership,
    RemoveNodes(BTreeSet<u64>),
    /// A node has to catch up, or an earlier step is not committed yet.
    Wait,
    Nothing,
}

struct MembershipView {
    node: u64,
    voters: BTreeSet<u64>,
    nodes: BTreeSet<u64>,
    /// No change is in progress.
    steady: bool,
    /// The new voters of a joint membership that is committed, but was not completed.
    halfway: Option<BTreeSet<u64>>,
    caught_up: BTreeSet<u64>,
}

impl MembershipView {
    fn of(metrics: &RaftMetrics<TypeConfig>, committed: &StoredMembership) -> Self {
        let membership = &metrics.membership_config;
        let configs = membership.membership().get_joint_config();
        let last = metrics.last_log_index.unwrap_or(0);
        let near = |matched: &Option<LogId>| {
            matched.as_ref().is_some_and(|id| id.index().saturating_add(BEHIND_MAX) >= last)
        };
        let replication = metrics.replication.iter().flatten();
        let is_committed = committed == &**membership;
        Self {
            node: metrics.id,
            voters: membership.voter_ids().collect(),
            nodes: membership.nodes().map(|(node, _)| *node).collect(),
            steady: configs.len() == 1 && is_committed,
            halfway: configs.last().filter(|_| configs.len() > 1 && is_committed).cloned(),
            caught_up: replication.filter(|(_, at)| near(at)).map(|(node, _)| *node).collect(),
        }
    }

    fn next(&self, wanted: &TargetMembership) -> MembershipStep {
        let set_voters = |voters: BTreeSet<u64>| match voters.contains(&self.node) {
            true => MembershipStep::SetVoters(voters),
            false => MembershipStep::TransferLeadership,
        };
        // A change of voters takes two entries. The current leader completes what another began.
        if let Some(voters) = &self.halfway {
            return set_voters(voters.clone());
        }
        if !self.steady {
            return MembershipStep::Wait;
        }
        let missing: BTreeSet<u64> = wanted.all().difference(&self.nodes).copied().collect();
        if !missing.is_empty() {
            return MembershipStep::AddLearners(missing);
        }
        let stay = self.voters.intersection(&wanted.voters);
        let come = wanted.voters.iter().filter(|node| self.caught_up.contains(node));
        let voters: BTreeSet<u64> = stay.chain(come).copied().collect();
        // Voters are removed only after their replacements have joined.
        let complete = voters == wanted.voters;
        let voters = if complete { voters } else { self.voters.union(&voters).copied().collect() };
        if voters != self.voters {
            return set_voters(voters);
        }
        if !complete {
            return MembershipStep::Wait;
        }
        let spare: BTreeSet<u64> = self.nodes.difference(&wanted.all()).copied().collect();
        if spare.is_empty() { MembershipStep::Nothing } else { MembershipStep::RemoveNodes(spare) }
    }
}

/// Another member of a group, as the leader sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerProgress {
    pub behind_entries: u64,
    /// `None` if never.
    pub heard_ms_ago: Option<u64>,
}

impl Replica {
    /// The other members, if this node leads the group.
    pub fn followers(&self) -> BTreeMap<u64, FollowerProgress> {
        let metrics = self.raft().metrics().borrow_watched().clone();
        let last = metrics.last_log_index.unwrap_or(0);
        let heartbeat = metrics.heartbeat.unwrap_or_default();
        let replication = metrics.replication.unwrap_or_default();
        let others = replication.into_iter().filter(|(node, _)| *node != metrics.id);
        others
            .map(|(node, matched)| {
                let at = matched.as_ref().map_or(0, LogId::index);
                let heard = heartbeat.get(&node).copied().flatten();
                let ago = heard.map(|heard| heard.elapsed().as_millis());
                let follower = FollowerProgress {
                    behind_entries: last.saturating_sub(at),
                    heard_ms_ago: ago.map(|ago| u64::try_from(ago).unwrap_or(u64::MAX)),
                };
                (node, follower)
            })
            .collect()
    }

    /// Takes one step towards the wanted membership, if this node leads the group.
    pub async fn step_towards(&self, wanted: &TargetMembership) -> Result<(), Error> {
        if !self.leads() || wanted.voters.is_empty() {
            return Ok(());
        }
        let committed = self.committed_membership();
        let metrics = self.raft().metrics().borrow_watched().clone();
        let step = MembershipView::of(&metrics, &committed).next(wanted);
        if step != MembershipStep::Nothing && step != MembershipStep::Wait {
            tracing::info!(group = %self.id, ?step, ?wanted, "changing the membership of a group");
        }
        let change = match step {
            MembershipStep::Nothing | MembershipStep::Wait => return Ok(()),
            MembershipStep::TransferLeadership => {
                return self.transfer_leadership(&wanted.voters).await;
            }
            MembershipStep::AddLearners(ids) => {
                let nodes = ids.into_iter().map(|id| (id, EmptyNode::default()));
                ChangeMembers::AddNodes(nodes.collect())
            }
            // A node that loses its vote stays a learner until the last step removes it.
            MembershipStep::SetVoters(ids) => ChangeMembers::ReplaceAllVoters(ids),
            MembershipStep::RemoveNodes(ids) => ChangeMembers::RemoveNodes(ids),
        };
        match self.raft().change_membership(change, true).await {
            Ok(_) => Ok(()),
            // Another node leads now, and continues.
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(_))) => Ok(()),
            // A new leader must first commit an entry of its own term. The next step tries again.
            Err(RaftError::APIError(ClientWriteError::ChangeMembershipError(
                ChangeMembershipError::UncommittedLeaderLog(_),
            ))) => Ok(()),
            Err(error) => {
                Err(Error::Engine { what: "consensus", why: format!("group {}: {error}", self.id) })
            }
        }
    }

    /// Hands the leadership to the live candidate that has caught up the most.
    pub async fn transfer_leadership(&self, candidates: &BTreeSet<u64>) -> Result<(), Error> {
        for _ in 0..CONTACT_ATTEMPTS_MAX {
            let followers = self.followers();
            if !followers.keys().any(|node| candidates.contains(node)) {
                return Ok(());
            }

            if let Some(node) = successor(&followers, candidates) {
                tracing::info!(group = %self.id, to = node, "transferring leadership");
                let handed = self.raft().trigger().transfer_leader(node).await;
                return handed.map_err(|error| engine(&error));
            }
            tokio::time::sleep(CONTACT_PAUSE).await;
        }

        Err(Error::Unmet(format!(
            "group {} keeps its leader, since no candidate answers; see `vaultaire cluster members`",
            self.id
        )))
    }

    /// If this node leads, transfers the leadership to any other voter, and waits until another node leads.
    pub async fn transfer_leadership_to_any(&self, wait: Duration) {
        let voters: BTreeSet<u64> = self.committed_membership().voter_ids().collect();
        if !self.leads() || voters.len() < 2 {
            return;
        }
        if let Err(error) = self.transfer_leadership(&voters).await {
            tracing::warn!(group = %self.id, %error, "leadership was not transferred");
            return;
        }
        let here = self.raft().metrics().borrow_watched().id;
        let elsewhere = move |metrics: &RaftMetrics<TypeConfig>| {
            metrics.current_leader.is_some_and(|leader| leader != here)
        };
        let moved = self.raft().wait(Some(wait)).metrics(elsewhere, "another leader").await;
        if moved.is_err() {
            tracing::warn!(group = %self.id, "the leadership transfer timed out; an election will choose a leader");
        }
    }

    /// Whether the group has exactly the wanted members, as far as this node has applied its log.
    /// Call it only after a read barrier: a node that is behind may still see an old membership.
    pub fn has(&self, wanted: &TargetMembership) -> Result<bool, Error> {
        let meta = self.table.meta_of(&self.table.view())?;
        let described = snapshot::describe(&meta);
        let members = described.map_err(|error| engine(&error))?.last_membership;
        let voters: BTreeSet<u64> = members.voter_ids().collect();
        let nodes: BTreeSet<u64> = members.nodes().map(|(node, _)| *node).collect();
        Ok(members.membership().get_joint_config().len() == 1
            && voters == wanted.voters
            && nodes == wanted.all())
    }

    fn committed_membership(&self) -> StoredMembership {
        let server = self.raft().server_metrics();
        let server = server.borrow_watched();
        (*server.committed_membership_config).clone()
    }
}

fn engine(error: &dyn std::error::Error) -> Error {
    Error::Engine { what: "consensus", why: error.to_string() }
}

/// In an idle group, a dead follower has all entries too, so the log alone cannot decide. Silence is
/// relative, since a leader whose disk has stalled may have heard nobody for a while.
fn successor(
    followers: &BTreeMap<u64, FollowerProgress>,
    candidates: &BTreeSet<u64>,
) -> Option<u64> {
    let shortest_ms = followers.values().filter_map(|follower| follower.heard_ms_ago).min()?;
    let is_live = |ago: u64| ago - shortest_ms <= SILENCE_MAX_MS;
    followers
        .iter()
        .filter(|(node, follower)| {
            candidates.contains(node) && follower.heard_ms_ago.is_some_and(is_live)
        })
        .min_by_key(|(_, follower)| (follower.behind_entries, follower.heard_ms_ago))
        .map(|(node, _)| *node)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(nodes: &[u64]) -> BTreeSet<u64> {
        nodes.iter().copied().collect()
    }

    fn wanted(voters: &[u64], learners: &[u64]) -> TargetMembership {
        TargetMembership { voters: set(voters), learners: set(learners) }
    }

    /// A group led by node 1.
    fn observed(voters: &[u64], learners: &[u64], caught_up: &[u64]) -> MembershipView {
        MembershipView {
            node: 1,
            voters: set(voters),
            nodes: voters.iter().chain(learners).copied().collect(),
            steady: true,
            halfway: None,
            caught_up: set(caught_up),
        }
    }

    #[test]
    fn a_new_voter_follows_first_and_votes_when_it_has_caught_up() {
        let target = wanted(&[1, 2], &[]);
        assert_eq!(observed(&[1], &[], &[1]).next(&target), MembershipStep::AddLearners(set(&[2])));
        assert_eq!(observed(&[1], &[2], &[1]).next(&target), MembershipStep::Wait);
        let caught_up = observed(&[1], &[2], &[1, 2]);
        assert_eq!(caught_up.next(&target), MembershipStep::SetVoters(set(&[1, 2])));
        assert_eq!(observed(&[1, 2], &[], &[1, 2]).next(&target), MembershipStep::Nothing);
    }

    #[test]
    fn who_leaves_stays_until_its_replacement_votes() {
        let target = wanted(&[1, 2, 4], &[]);
        let behind = observed(&[1, 2, 3], &[4], &[1, 2, 3]);
        assert_eq!(behind.next(&target), MembershipStep::Wait);
        let ready = observed(&[1, 2, 3], &[4], &[1, 2, 3, 4]);
        assert_eq!(ready.next(&target), MembershipStep::SetVoters(set(&[1, 2, 4])));
        let voted = observed(&[1, 2, 4], &[3], &[1, 2, 4]);
        assert_eq!(voted.next(&target), MembershipStep::RemoveNodes(set(&[3])));
    }

    #[test]
    fn a_leader_that_goes_hands_over_first() {
        let target = wanted(&[2, 3], &[]);
        assert_eq!(
            observed(&[1, 2, 3], &[], &[1, 2, 3]).next(&target),
            MembershipStep::TransferLeadership
        );
        let demoted = wanted(&[2, 3], &[1]);
        assert_eq!(
            observed(&[1, 2, 3], &[], &[1, 2, 3]).next(&demoted),
            MembershipStep::TransferLeadership
        );
    }

    #[test]
    fn one_change_is_finished_before_the_next() {
        let unsteady = MembershipView { steady: false, ..observed(&[1], &[2], &[1, 2]) };
        assert_eq!(unsteady.next(&wanted(&[1, 2], &[])), MembershipStep::Wait);
    }

    #[test]
    fn a_change_that_another_leader_left_halfway_is_finished() {
        let halfway = |voters: &[u64]| MembershipView {
            steady: false,
            halfway: Some(set(voters)),
            ..observed(&[1, 2, 3], &[], &[1, 2, 3])
        };
        let target = wanted(&[1, 3], &[2]);
        assert_eq!(halfway(&[1, 2, 3]).next(&target), MembershipStep::SetVoters(set(&[1, 2, 3])));
        assert_eq!(halfway(&[2, 3]).next(&target), MembershipStep::TransferLeadership);
    }

    #[test]
    fn learners_never_vote() {
        let target = wanted(&[1], &[2]);
        assert_eq!(observed(&[1], &[2], &[1, 2]).next(&target), MembershipStep::Nothing);
        let voted = observed(&[1, 2], &[], &[1, 2]);
        assert_eq!(voted.next(&target), MembershipStep::SetVoters(set(&[1])));
    }

    #[test]
    fn the_leadership_goes_only_to_a_follower_that_answers() {
        let follower =
            |behind_entries, heard_ms_ago| FollowerProgress { behind_entries, heard_ms_ago };
        let followers = BTreeMap::from([
            (2, follower(3, Some(900))),
            (3, follower(3, Some(50))),
            (4, follower(7, Some(1))),
            (8, follower(0, Some(15_000))),
            (9, follower(0, None)),
        ]);
        assert_eq!(successor(&followers, &[2, 3, 4, 8, 9].into()), Some(3));
        assert_eq!(successor(&followers, &[8, 9].into()), None);
    }
}
