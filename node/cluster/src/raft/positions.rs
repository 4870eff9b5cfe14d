//! Confirms linearizable reads without a round of Raft heartbeats. A position is a group's term and commit
//! index on one node. A node reports all its positions from memory, so one call serves every waiting read.
//!
//! A leader's index is confirmed if a majority of its voters are still in its term after the read has
//! arrived. A leader of a later term needs the vote of one of them, so it had committed nothing by then.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};
use vaultaire_proto::NodeId;
use vaultaire_proto::planted::{self, PlantedFault};
use vaultaire_proto::wire::v1 as wire;
use vaultaire_proto::wire::v1::group_position::Leadership;

use crate::peer::calls::Peers;

/// Reads that may wait for one node.
const WAITING_MAX: usize = 16_384;

const ANSWER_MAX: Duration = Duration::from_secs(1);

/// Calls to a node this far away overlap, so that a read does not wait for two round trips.
const FAR_FROM: Duration = Duration::from_millis(20);
const CALLS_PER_ROUND_TRIP: u32 = 4;

type Reply = oneshot::Sender<Arc<wire::Positions>>;

/// The term and the commit index of a group on this node. Both rise before another node or a reader can
/// learn of the new value. openraft's metrics are published only afterwards.
#[derive(Debug, Default)]
pub struct OwnPosition {
    term: AtomicU64,
    committed: AtomicU64,
}

impl OwnPosition {
    pub fn raise_term(&self, term: u64) {
        self.term.fetch_max(term, Ordering::SeqCst);
    }

    pub fn raise_committed(&self, index: u64) {
        self.committed.fetch_max(index, Ordering::SeqCst);
    }

    pub fn term(&self) -> u64 {
        self.term.load(Ordering::SeqCst)
    }

    pub fn committed(&self) -> u64 {
        self.committed.load(Ordering::SeqCst)
    }
}

/// Asks other nodes for their positions, with one call at a time to a near one. Shared by all groups.
#[derive(Debug)]
pub struct PositionClient {
    peers: Arc<dyn Peers>,
    queues: Mutex<BTreeMap<NodeId, Queue>>,
}

#[derive(Debug, Default)]
struct Queue {
    /// For the next call, because the one in progress began before these reads arrived (R1).
    waiting: Vec<Reply>,
    is_calling: bool,
    /// No read waits for a node until it has answered again.
    has_failed: bool,
    /// The duration of the last call.
    round_trip: Duration,
}

impl PositionClient {
    pub fn new(peers: Arc<dyn Peers>) -> Self {
        Self { peers, queues: Mutex::default() }
    }

    /// The sender is dropped if the node does not answer.
    pub fn ask(self: &Arc<Self>, node: NodeId) -> oneshot::Receiver<Arc<wire::Positions>> {
        let (reply, answer) = oneshot::channel();
        let mut queues = self.queues.lock();
        let queue = queues.entry(node).or_default();

        if !queue.has_failed && queue.waiting.len() < WAITING_MAX {
            queue.waiting.push(reply);
        }
        if !std::mem::replace(&mut queue.is_calling, true) {
            drop(queues);
            tokio::spawn(Arc::clone(self).call_while_asked(node));
        }
        answer
    }

    async fn call_while_asked(self: Arc<Self>, node: NodeId) {
        loop {
            let (served, round_trip) = self
                .with_queue(node, |queue| (std::mem::take(&mut queue.waiting), queue.round_trip));

            let call = Arc::clone(&self).call(node, served);
            if round_trip < FAR_FROM {
                call.await;
            } else {
                drop(timeout(round_trip / CALLS_PER_ROUND_TRIP, tokio::spawn(call)).await);
            }

            let is_asked_again = self.with_queue(node, |queue| {
                queue.is_calling = !queue.waiting.is_empty();
                queue.is_calling
            });
            if !is_asked_again {
                return;
            }
        }
    }

    async fn call(self: Arc<Self>, node: NodeId, mut served: Vec<Reply>) {
        let began = Instant::now();
        let answer = self.peers.positions(node, ANSWER_MAX).await.map(Arc::new);

        self.with_queue(node, |queue| {
            queue.has_failed = answer.is_err();
            queue.round_trip = if queue.has_failed { Duration::ZERO } else { began.elapsed() };

            if queue.has_failed || planted::is(PlantedFault::ReadIndexReused) {
                served.append(&mut queue.waiting);
            }
        });

        if let Ok(positions) = answer {
            served.into_iter().for_each(|reply| drop(reply.send(Arc::clone(&positions))));
        }
    }

    fn with_queue<T>(&self, node: NodeId, change: impl FnOnce(&mut Queue) -> T) -> T {
        change(self.queues.lock().entry(node).or_default())
    }
}

/// Collects the positions of one group for one read.
#[derive(Debug)]
pub struct Confirmation {
    leader: u64,
    term: u64,
    leadership: Option<Leadership>,
    in_term: Vec<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The read must wait until this index is applied.
    Confirmed(u64),
    Open,
    /// The leader has not answered, or has given no index.
    Impossible,
}

impl Confirmation {
    /// The leader and its term as far as this node knows.
    pub fn new(leader: u64, term: u64) -> Self {
        Self { leader, term, leadership: None, in_term: Vec::new() }
    }

    /// `None`: the node has not answered, or does not run the group.
    pub fn add(&mut self, node: u64, position: Option<&wire::GroupPosition>) -> Verdict {
        let position = position.filter(|position| position.term == self.term);
        if position.is_some() {
            self.in_term.push(node);
        }

        if node == self.leader {
            self.leadership = position.and_then(|position| position.leadership.clone());
            if self.leadership.is_none() {
                return Verdict::Impossible;
            }
        }

        match &self.leadership {
            Some(Leadership { index, voters }) if is_majority(voters, &self.in_term) => {
                Verdict::Confirmed(*index)
            }
            Some(_) | None => Verdict::Open,
        }
    }
}

pub fn is_majority(voters: &[u64], nodes: &[u64]) -> bool {
    voters.iter().filter(|voter| nodes.contains(voter)).count() > voters.len() / 2
}

#[cfg(test)]
mod tests {
    use super::*;

    const TERM: u64 = 7;

    fn follower(term: u64) -> Option<wire::GroupPosition> {
        Some(wire::GroupPosition { group: 1, term, leadership: None })
    }

    fn leader(term: u64, voters: &[u64]) -> Option<wire::GroupPosition> {
        let leadership = Some(Leadership { index: 40, voters: voters.to_vec() });
        Some(wire::GroupPosition { group: 1, term, leadership })
    }

    /// The verdict after the last position, if node 1 is thought to lead.
    fn verdict(positions: &[(u64, Option<wire::GroupPosition>)]) -> Option<Verdict> {
        let mut confirmation = Confirmation::new(1, TERM);
        let mut verdict = None;
        for (node, position) in positions {
            verdict = Some(confirmation.add(*node, position.as_ref()));
        }
        verdict
    }

    #[test]
    fn a_majority_in_the_term_confirms_the_index_of_the_leader() {
        let confirmed = Some(Verdict::Confirmed(40));
        assert_eq!(verdict(&[(2, follower(TERM)), (1, leader(TERM, &[1, 2, 3]))]), confirmed);
        assert_eq!(verdict(&[(2, follower(TERM)), (3, follower(TERM))]), Some(Verdict::Open));
    }

    #[test]
    fn only_voters_in_the_term_count() {
        let open = Some(Verdict::Open);
        let of_three = (1, leader(TERM, &[1, 2, 3]));

        assert_eq!(verdict(&[of_three.clone(), (2, follower(TERM + 1)), (3, None)]), open);
        assert_eq!(verdict(&[of_three, (4, follower(TERM))]), open, "a non-voting member");
        assert_eq!(verdict(&[(1, leader(TERM, &[1, 2, 3, 4])), (2, follower(TERM))]), open);
    }

    #[test]
    fn nothing_is_confirmed_without_the_leader() {
        for position in [None, follower(TERM), leader(TERM + 1, &[1])] {
            assert_eq!(verdict(&[(2, follower(TERM)), (1, position)]), Some(Verdict::Impossible));
        }
    }
}
