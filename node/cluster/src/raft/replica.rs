//! One running Raft group: its tables, its `proposer` for commands and its `barrier` for reads.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::errors::{InitializeError, RaftError};
use openraft::storage::{RaftLogReader, RaftLogStorage};
use openraft::{Config, EmptyNode, ServerState, SnapshotPolicy};
use tokio_util::sync::CancellationToken;
use vaultaire_proto::{CatalogError, GroupId, NodeId};

use super::barrier::Barrier;
use super::forward::LeaderClient;
use super::log_store::LogStore;
use super::network::{Network, SnapshotSending};
use super::positions::PositionClient;
use super::proposer::Proposer;
use super::snapshot_inbox::PartialSnapshot;
use super::state_machine::StateMachine;
use super::sync_batcher::SyncBatcher;
use super::types::{LogId, Vote};
use super::{agreement, clocks, codec, group_failure};
use crate::error::Error;
use crate::exclusion::{AHEAD, Exclusion, Reason};
use crate::journal::handle::Journal;
use crate::machine::Machine;
use crate::peer::calls::{HeldLog, Peers};
use crate::raft::state_machine::Raft;
use crate::runtime::clock::NodeClock;
use crate::runtime::executor::blocking;
use crate::runtime::throttle::Throttle;
use crate::tables::meta::Applied;
use crate::tables::table::Table;

/// The heartbeat interval. Each heartbeat costs work on every node, even when idle. Two may get lost within a
/// leader's lease. A leader waits no longer than this for the answer, so it also bounds the round trip
/// between voters.
const HEARTBEAT: Duration = Duration::from_millis(500);

/// openraft counts this from the end of the leader's lease, which is as long as the upper bound, so
/// a silent leader is replaced after 2.1 to 3 s. A busy disk delays far less: a leader that is only
/// slow must not be deposed. A vote must arrive, synced, within the lower bound.
const ELECTION_MIN: Duration = Duration::from_millis(600);
const ELECTION_MAX: Duration = Duration::from_millis(1500);

/// How long a snapshot may take to build, and openraft's timeout for a chunk of it.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(60);

/// How long a sole voter may take to lead and to apply its log before the start fails.
const RECOVERY_WAIT: Duration = Duration::from_secs(120);

/// How often a start checks whether the group has caught up, and how often it logs that it waits.
const CATCH_UP_POLL: Duration = Duration::from_millis(100);
const CATCH_UP_LOG_EVERY: Duration = Duration::from_secs(10);

/// A group's state as this node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupMetrics {
    pub group: GroupId,
    pub role: Role,
    pub term: u64,
    pub leader: Option<NodeId>,
    /// Log indexes; zero if there is none yet.
    pub last_log: u64,
    pub committed: u64,
    pub applied: u64,
    pub snapshot: u64,
    pub purged: u64,
    /// Since the process started.
    pub commands_total: u64,
    pub entries_total: u64,
    /// Commands that are not in a log entry yet.
    pub queued: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Leader,
    Follower,
    Candidate,
    Learner,
    /// Shut down, or failed: the log says why.
    Stopped,
}

impl Role {
    /// The name shown in output.
    pub fn name(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Follower => "follower",
            Self::Candidate => "candidate",
            Self::Learner => "learner",
            Self::Stopped => "stopped",
        }
    }
}

/// What all groups of a node share.
pub struct NodeServices {
    pub node: NodeId,
    /// Stamps new entries, and learns the stamps of applied ones.
    pub clock: Arc<NodeClock>,
    pub peers: Arc<dyn Peers>,
    pub positions: Arc<PositionClient>,
    pub machine: Arc<dyn Machine>,
    pub journal: Arc<Journal>,
    pub sync_batcher: Arc<SyncBatcher>,
    /// The rate limit for sent snapshots.
    pub throttle: Arc<Throttle>,
    /// Ends the tasks of all groups.
    pub stop: CancellationToken,
}

pub struct Replica {
    pub id: GroupId,
    pub table: Arc<Table>,
    pub proposer: Proposer,
    pub barrier: Barrier,
    raft: Raft,
    /// Ends the streams to other members.
    closed: CancellationToken,
    node: NodeId,
    pub(super) clock: Arc<NodeClock>,
    pub(super) log: LogStore,
    pub(super) machine: Arc<dyn Machine>,
    pub(super) partial_snapshot: PartialSnapshot,
}

impl std::fmt::Debug for Replica {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Replica").field("id", &self.id).finish_non_exhaustive()
    }
}

/// A background task of a group. The owner of the group waits for it when the group is stopped.
pub type GroupTask = std::pin::Pin<Box<dyn Future<Output = ()> + Send>>;

impl Replica {
    /// Starts Raft on the stored journal and tables.
    pub async fn start(
        group: GroupId,
        table: Arc<Table>,
        services: &NodeServices,
    ) -> Result<(Self, Vec<GroupTask>), Error> {
        let NodeServices { clock, peers, machine, journal, sync_batcher, throttle, stop, .. } =
            services;
        let node = services.node;
        let mut log = LogStore::new(Arc::clone(journal), group);
        if let Some(upto) = agreement::check(group, journal, &table)? {
            log.purge(codec::log_id(upto)).await.map_err(|error| engine(group, &error))?;
        }
        skip_used_terms(&mut log, &table, node).await.map_err(|error| engine(group, &error))?;
        let kept_log = log.clone();
        let rows = StateMachine::new(Arc::clone(&table), log.clone(), Arc::clone(clock))?;
        let config = Arc::new(config(group)?);
        let sending = SnapshotSending {
            place: machine.place(),
            chunk_bytes: machine.snapshot_chunk_bytes(),
            throttle: Arc::clone(throttle),
        };
        let closed = CancellationToken::new();
        let network = Network {
            group,
            peers: Arc::clone(peers),
            clock: Arc::clone(clock),
            position: log.position(),
            sending,
            closed: closed.clone(),
        };
        let raft = Raft::new(node.0, config, network, log, rows)
            .await
            .map_err(|error| engine(group, &error))?;
        let voters = clocks::track_voters(group, raft.clone(), Arc::clone(clock), stop.clone());
        let forward = LeaderClient { group, node, peers: Arc::clone(peers) };
        let (proposer, propose) = Proposer::new(
            raft.clone(),
            forward.clone(),
            Arc::clone(clock) as _,
            Arc::clone(sync_batcher),
            journal.payload_bytes_max(),
            stop.clone(),
        );
        let failure = group_failure::run(group, raft.clone(), Arc::clone(machine), stop.clone());
        let (barrier, confirm) = Barrier::new(
            raft.clone(),
            Arc::clone(&table),
            forward,
            kept_log.position(),
            Arc::clone(&services.positions),
            stop.clone(),
        );
        let tasks: Vec<GroupTask> =
            vec![Box::pin(propose), Box::pin(confirm), Box::pin(failure), Box::pin(voters)];
        let replica = Self {
            id: group,
            table,
            proposer,
            barrier,
            raft,
            closed,
            node,
            clock: Arc::clone(clock),
            log: kept_log,
            machine: Arc::clone(machine),
            partial_snapshot: PartialSnapshot::default(),
        };
        Ok((replica, tasks))
    }

    /// Whether the group has ever had members.
    pub async fn has_members(&self) -> Result<bool, Error> {
        self.raft.is_initialized().await.map_err(|error| engine(self.id, &error))
    }

    /// Makes this node the only member of the group.
    pub async fn bootstrap(&self) -> Result<(), Error> {
        let members = BTreeMap::from([(self.node.0, EmptyNode::default())]);
        match self.raft.initialize(members).await {
            Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
            Err(error) => Err(engine(self.id, &error)),
        }
    }

    pub fn node(&self) -> NodeId {
        self.node
    }

    /// Whether this node leads the group, as far as it knows.
    pub fn leads(&self) -> bool {
        self.raft.is_leader()
    }

    /// Why a starting node may not rejoin this group with the log that it has. `None` if it may.
    pub fn objection(&self, to: NodeId, held: HeldLog) -> Option<Exclusion> {
        if let Some(message) = self.lost_entries(to, held.end) {
            return Some(Exclusion { reason: Reason::LostEntries, message });
        }

        let message = self.foreign_entries(to, held.applied?)?;
        Some(Exclusion { reason: Reason::Diverged, message })
    }

    /// Detects that the node has applied entries that this leader's log lacks, as when machines were rolled back
    /// to different moments. It would skip the entries that are now at those indexes.
    fn foreign_entries(&self, to: NodeId, applied: Applied) -> Option<String> {
        let last = self.log.last_index();
        let found = self.log.term_at(applied.index);
        let why = match found {
            _ if applied.index > last => {
                let only = applied.index.saturating_sub(last);
                format!("this one ends at {last}: there are at least {only} changes {AHEAD}")
            }
            Some(term) if term != applied.term => {
                format!("this one has another entry there: there are changes {AHEAD}")
            }
            // The entry is the same, or was purged.
            Some(_) | None => return None,
        };
        let index = applied.index;
        Some(format!("node {to} has applied the log of group {} up to {index}, and {why}", self.id))
    }

    /// Detects that the node has lost entries that it acknowledged, and on which this leader relies.
    fn lost_entries(&self, to: NodeId, log_end: u64) -> Option<String> {
        let replication = self.raft.metrics().borrow_watched().replication.clone()?;
        let acknowledged = replication.get(&to.0)?.as_ref()?.index();
        (acknowledged > log_end).then(|| {
            format!(
                "node {to} has acknowledged entries of group {} up to {acknowledged}, and its log ends at {log_end}: its data directory is \
                 an older copy, or its disk has lost writes",
                self.id
            )
        })
    }

    /// Waits until this node has applied all that may have been acknowledged before the start.
    pub async fn recover(&self) -> Result<(), Error> {
        if !self.is_sole_voter() {
            return self.catch_up().await;
        }
        if !self.raft.is_leader() {
            // No other node can vote, so there is no reason to wait for the election timeout.
            self.raft.trigger().elect(false).await.map_err(|error| engine(self.id, &error))?;
        }
        let wait = self.raft.wait(Some(RECOVERY_WAIT));
        let led = wait.metrics(|metrics| metrics.current_leader.is_some(), "a leader").await;
        led.map_err(|error| engine(self.id, &error))?;
        let recovered = self.raft.wait_for_recovery(Some(RECOVERY_WAIT)).await;
        recovered.map_err(|error| engine(self.id, &error))?;
        Ok(())
    }

    /// Waits without a limit: the other members may be started hours later, and a new member has to
    /// fetch all rows of the cluster first.
    async fn catch_up(&self) -> Result<(), Error> {
        let began = tokio::time::Instant::now();
        let mut logged_at = began;
        loop {
            match self.barrier.pass_confirmed().await {
                Ok(()) => return Ok(()),
                Err(CatalogError::Stopped) => return Err(Error::Catalog(CatalogError::Stopped)),
                Err(_) => {}
            }
            if logged_at.elapsed() >= CATCH_UP_LOG_EVERY {
                logged_at = tokio::time::Instant::now();
                let metrics = self.metrics();
                tracing::warn!(
                    group = %self.id, waited_s = began.elapsed().as_secs(), leader = ?metrics.leader,
                    applied = metrics.applied,
                    "waiting for the other members of the cluster; if all have new addresses, `peer.seeds` says where to look"
                );
            }
            tokio::time::sleep(CATCH_UP_POLL).await;
        }
    }

    /// Allows or stops this node's heartbeats and elections.
    pub fn allow_leadership(&self, allowed: bool) {
        let config = self.raft.runtime_config();
        config.heartbeat(allowed);
        config.elect(allowed);
    }

    pub(super) fn raft(&self) -> &Raft {
        &self.raft
    }

    pub fn is_sole_voter(&self) -> bool {
        let server = self.raft.server_metrics();
        let voters: Vec<u64> = server.borrow_watched().membership_config.voter_ids().collect();
        voters == [self.node.0]
    }

    pub fn metrics(&self) -> GroupMetrics {
        // Copied at once: openraft cannot publish while its metrics are borrowed.
        let metrics = self.raft.metrics().borrow_watched().clone();
        let index = |id: &Option<LogId>| id.as_ref().map_or(0, LogId::index);
        let counters = self.proposer.counters();
        GroupMetrics {
            group: self.id,
            role: match metrics.state {
                ServerState::Leader => Role::Leader,
                ServerState::Follower => Role::Follower,
                ServerState::Candidate => Role::Candidate,
                ServerState::Learner => Role::Learner,
                ServerState::Shutdown => Role::Stopped,
            },
            term: metrics.current_term,
            leader: metrics.current_leader.map(NodeId),
            last_log: metrics.last_log_index.unwrap_or(0),
            committed: index(&metrics.local_committed),
            applied: self.table.applied().map_or(0, |applied| applied.index),
            snapshot: index(&metrics.snapshot),
            purged: index(&metrics.purged),
            commands_total: counters.commands.load(Ordering::Relaxed),
            entries_total: counters.entries.load(Ordering::Relaxed),
            queued: self.proposer.queued(),
        }
    }

    /// The index of the last applied entry whose term is at most `term`. Entries since this node started have
    /// later terms, unless another node has been the leader throughout.
    pub fn last_applied_until(&self, term: u64) -> u64 {
        let mut index = self.metrics().applied;
        while self.log.term_at(index).is_some_and(|found| found > term) {
            index = index.saturating_sub(1);
        }
        index
    }

    /// Payload bytes appended to this group's log since the process started.
    pub fn appended_bytes(&self) -> u64 {
        self.log.appended_bytes()
    }

    /// Syncs the tables and returns the last index that they hold durably.
    pub async fn snapshot(&self) -> Result<u64, Error> {
        let table = Arc::clone(&self.table);
        // openraft alone builds none if it has one of this index, like that of the start.
        let durable = blocking(self.table.place(), move || Ok(table.persist())).await?;
        let Some(applied) = durable else { return Ok(0) };
        self.raft.trigger().snapshot().await.map_err(|error| engine(self.id, &error))?;
        let reached = move |metrics: &openraft::RaftMetrics<super::types::TypeConfig>| {
            metrics.snapshot.as_ref().is_some_and(|id| id.index() >= applied.index)
        };
        let built = self.raft.wait(Some(SNAPSHOT_TIMEOUT)).metrics(reached, "a snapshot").await;
        built.map_err(|error| engine(self.id, &error))?;
        Ok(applied.index)
    }

    /// Drops snapshots that are no longer being sent or received. Called regularly.
    pub async fn remove_idle_snapshots(&self) {
        self.table.pins().remove_if_idle();
        self.partial_snapshot.remove_if_idle(self.id, self.table.place()).await;
    }

    /// Removes log entries up to `index`, but none after openraft's last snapshot.
    pub async fn purge(&self, index: u64) -> Result<(), Error> {
        self.raft.trigger().purge_log(index).await.map_err(|error| engine(self.id, &error))
    }

    pub async fn shutdown(&self) -> Result<(), Error> {
        let stopped = self.raft.shutdown().await;
        self.closed.cancel();
        stopped.map_err(|error| engine(self.id, &error))
    }
}

/// A sole voter may start with a log that has lost its end, and with it the latest vote. The node must
/// not be elected again in a term whose entries it has already applied.
async fn skip_used_terms(log: &mut LogStore, table: &Table, node: NodeId) -> std::io::Result<()> {
    let Some(applied) = table.applied() else { return Ok(()) };
    if log.read_vote().await?.is_some_and(|vote| vote.leader_id.term < applied.term) {
        log.save_vote(&Vote::new(applied.term, node.0)).await?;
    }
    Ok(())
}

fn config(group: GroupId) -> Result<Config, Error> {
    let ms = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let config = Config {
        cluster_name: format!("group-{group}"),
        heartbeat_interval: ms(HEARTBEAT),
        election_timeout_min: ms(ELECTION_MIN),
        election_timeout_max: ms(ELECTION_MAX),
        install_snapshot_timeout: ms(SNAPSHOT_TIMEOUT),
        // `purge` decides when the tables are synced and which entries may go then.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        enable_pre_vote: Some(true),
        // A restarted leader never resumes its term. With this setting it also waits for the election
        // timeout, instead of deposing the successor that the others may have elected.
        enable_leader_restore: Some(false),
        // Every read is confirmed by a majority, and waits for everything that was committed.
        enable_local_lease_read: Some(false),
        enable_relaxed_read: Some(false),
        ..Config::default()
    };
    config.validate().map_err(|error| engine(group, &error))
}

fn engine(group: GroupId, error: &dyn std::fmt::Display) -> Error {
    Error::Engine { what: "consensus", why: format!("group {group}: {error}") }
}
