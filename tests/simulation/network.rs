//! The network between nodes. Messages take time, links can be cut in one or both directions, calls
//! and answers get lost, and a stream keeps its order until its connection breaks, as over TCP and
//! HTTP/2. Messages are passed on without encoding.

mod peers;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use peers::SimulatedPeers;
use tokio::time::{Instant, sleep};
use vaultaire_cluster::peer::calls::Peers;
use vaultaire_cluster::raft::directory::Directory;
use vaultaire_cluster::raft::replica::Replica;
use vaultaire_cluster::raft::snapshot_inbox::SnapshotInbox;
use vaultaire_proto::wire::v1 as wire;
use vaultaire_proto::{GroupId, NodeId};

use super::dice::Dice;
use super::trace::Trace;

/// How long either side keeps a silent connection.
const KEEP_ALIVE: Duration = Duration::from_secs(3);

/// How often to resend a message while the link is cut.
const SENT_AGAIN: Duration = Duration::from_millis(100);

/// A running process, as the other nodes reach it.
#[derive(Clone)]
struct Endpoint {
    life: u64,
    directory: Arc<Directory>,
    landing: Arc<SnapshotInbox>,
}

#[derive(Debug, Default)]
pub struct LinkConditions {
    /// Cut links, as sender and receiver.
    pub cut: BTreeSet<(NodeId, NodeId)>,
    /// The least and the greatest latency of a message.
    pub takes_ms: (u64, u64),
    /// The time that every message is on its way besides, between far nodes. Messages of a stream
    /// spend it side by side.
    pub way: Duration,
    /// How many of 1,000 calls get lost, and how many answers.
    pub lost_permille: u64,
}

impl LinkConditions {
    pub fn normal() -> Self {
        Self { cut: BTreeSet::new(), takes_ms: (1, 4), way: Duration::ZERO, lost_permille: 0 }
    }
}

#[derive(Default)]
struct State {
    endpoints: BTreeMap<NodeId, Endpoint>,
    conditions: LinkConditions,
    voted: Option<Voted>,
    /// The leader of each group and term.
    leaders: BTreeMap<(GroupId, u64), u64>,
    violations: Vec<String>,
}

/// Called when a node has granted its vote, before the answer is sent.
pub type Voted = Arc<dyn Fn(NodeId) + Send + Sync>;

#[derive(Clone)]
pub struct Network {
    state: Arc<Mutex<State>>,
    dice: Dice,
    trace: Trace,
}

impl fmt::Debug for Network {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Network").finish_non_exhaustive()
    }
}

impl Network {
    pub fn new(dice: Dice, trace: Trace) -> Self {
        let state = State { conditions: LinkConditions::normal(), ..State::default() };
        Self { state: Arc::new(Mutex::new(state)), dice, trace }
    }

    pub fn change(&self, change: impl FnOnce(&mut LinkConditions)) {
        change(&mut self.state.lock().conditions);
    }

    /// Calls the function for every vote that is granted from now on.
    pub fn watch_votes(&self, voted: Option<Voted>) {
        self.state.lock().voted = voted;
    }

    fn votes(&self, node: NodeId) {
        let voted = self.state.lock().voted.clone();
        if let Some(voted) = voted {
            voted(node);
        }
    }

    /// Records the sender as leader of its term. There must be only one.
    fn leads(&self, group: GroupId, vote: Option<&wire::Vote>) {
        let Some(vote) = vote.filter(|vote| vote.committed) else { return };
        let state = &mut *self.state.lock();
        let first = *state.leaders.entry((group, vote.term)).or_insert(vote.node);
        if first != vote.node {
            let nodes = format!("nodes {first} and {}", vote.node);
            let what = format!("group {group} has two leaders in term {}: {nodes}", vote.term);
            state.violations.push(what);
        }
    }

    pub fn forget_leaders(&self) {
        self.state.lock().leaders.clear();
    }

    /// The groups of all processes, also of those that are still starting.
    pub fn groups(&self) -> Vec<(NodeId, Arc<Replica>)> {
        let state = self.state.lock();
        let of = |(node, endpoint): (&NodeId, &Endpoint)| {
            let node = *node;
            endpoint.directory.all().into_iter().map(move |replica| (node, replica))
        };
        state.endpoints.iter().flat_map(of).collect()
    }

    pub fn violations(&self) -> Vec<String> {
        self.state.lock().violations.clone()
    }

    pub fn arrive(&self, (node, life): End, directory: Arc<Directory>, landing: SnapshotInbox) {
        let endpoint = Endpoint { life, directory, landing: Arc::new(landing) };
        self.state.lock().endpoints.insert(node, endpoint);
    }

    pub fn leave(&self, node: NodeId, life: u64) {
        let mut state = self.state.lock();
        if state.endpoints.get(&node).is_some_and(|endpoint| endpoint.life == life) {
            state.endpoints.remove(&node);
        }
    }

    /// The connections from a process to all others.
    pub fn peers(&self, node: NodeId, life: u64) -> Arc<dyn Peers> {
        Arc::new(SimulatedPeers::new(self.clone(), node, life))
    }

    fn endpoint(&self, node: NodeId) -> Option<Endpoint> {
        self.state.lock().endpoints.get(&node).cloned()
    }

    fn lives(&self, (node, life): End) -> bool {
        self.endpoint(node).is_some_and(|endpoint| endpoint.life == life)
    }

    fn takes(&self) -> Duration {
        let (from, to) = self.state.lock().conditions.takes_ms;
        self.dice.ms(from, to)
    }

    fn way(&self) -> Duration {
        self.state.lock().conditions.way
    }

    /// Waits while a message is on its way between far nodes.
    async fn travel(&self) {
        let way = self.way();
        if !way.is_zero() {
            sleep(way).await;
        }
    }

    fn loses(&self) -> bool {
        let lost = self.state.lock().conditions.lost_permille;
        self.dice.permille(lost)
    }

    /// Delivers a message from one process to another. While the link is cut, the message is
    /// resent. This fails if the link stays cut or one of the processes ends. A message already in
    /// flight arrives even if its sender has ended.
    async fn deliver(&self, from: End, to: End) -> Result<(), ConnectionBroken> {
        if !self.lives(from) {
            return Err(ConnectionBroken);
        }
        let abandoned = Instant::now() + KEEP_ALIVE;
        sleep(self.takes()).await;
        while self.is_cut(from.0, to.0) {
            if Instant::now() >= abandoned || !self.lives(from) {
                return Err(ConnectionBroken);
            }
            sleep(SENT_AGAIN).await;
        }
        if self.lives(to) { Ok(()) } else { Err(ConnectionBroken) }
    }

    fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        self.state.lock().conditions.cut.contains(&(from, to))
    }
}

/// A process at one end of a connection: node and life.
type End = (NodeId, u64);

#[derive(Clone, Copy, Debug)]
struct ConnectionBroken;
