//! Proposes commands to one Raft group, or forwards them to its leader. Commands that wait at the same time
//! share a log entry, and each gets its own response.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::errors::ClientWriteError;
use openraft::raft::ClientWriteResult;
use parking_lot::Mutex;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use vaultaire_proto::command::COMMANDS_PER_ENTRY_MAX;
use vaultaire_proto::steps::{self, CrashPoint};
use vaultaire_proto::stored::Stored;
use vaultaire_proto::{CatalogError, Clock, Command, Entry, GroupId, NodeId, Rejection, Response};

use super::codec;
use super::forward::LeaderClient;
use super::sync_batcher::SyncBatcher;
use super::types::{Callback, TypeConfig};
use crate::raft::state_machine::Raft;

/// Commands that may wait for an entry. Beyond that, clients are told to slow down.
const QUEUE_MAX: usize = 4096;

/// Entries in flight, from proposal to answer. Two keep the disk busy while the next one fills.
const ENTRIES_IN_FLIGHT_MAX: usize = 2;

/// A replicated entry costs every node a sync and several messages. So on a node with this many open
/// commands, a small entry waits for the one before it, and collects more commands meanwhile.
const BUSY_COMMANDS_MIN: u64 = 4;
const SMALL_ENTRY_COMMANDS: usize = 16;
const PREDECESSOR_WAIT_MAX: Duration = Duration::from_millis(20);

/// The size at which an entry is full, by estimate. A larger command gets an entry of its own.
const ENTRY_BYTES_MAX: usize = 256 << 10;

/// How long a group that is being stopped waits for its queued commands and its entries in flight.
const STOP_WAIT: Duration = Duration::from_secs(10);

/// The encoded size of a command by estimate, without its lists and texts that can be long.
const COMMAND_BYTES: usize = 400;

type Reply = oneshot::Sender<Result<Response, CatalogError>>;

struct QueuedCommand {
    command: Command,
    reply: Reply,
}

#[derive(Debug, Default)]
pub struct Counters {
    pub commands: AtomicU64,
    pub entries: AtomicU64,
}

pub struct Proposer {
    group: GroupId,
    sync_batcher: Arc<SyncBatcher>,
    queue: mpsc::Sender<QueuedCommand>,
    counters: Arc<Counters>,
}

impl Proposer {
    /// Also returns the task that the owner of the group must run. It ends soon after `stop` is
    /// cancelled. The log accepts no entry larger than `payload_bytes_max`.
    pub fn new(
        raft: Raft,
        forward: LeaderClient,
        clock: Arc<dyn Clock>,
        sync_batcher: Arc<SyncBatcher>,
        payload_bytes_max: usize,
        stop: CancellationToken,
    ) -> (Self, impl Future<Output = ()> + Send + 'static) {
        let (queue, waiting) = mpsc::channel(QUEUE_MAX);
        let counters = Arc::new(Counters::default());
        let in_flight = Arc::new(Semaphore::new(ENTRIES_IN_FLIGHT_MAX));
        let group = forward.group;
        let task = ProposerTask {
            raft,
            forward,
            clock,
            sync_batcher: Arc::clone(&sync_batcher),
            payload_bytes_max,
            counters: Arc::clone(&counters),
            in_flight,
            held: VecDeque::new(),
        };
        (Self { group, sync_batcher, queue, counters }, task.run(waiting, stop))
    }

    /// Proposes once, without a timeout. After `OutcomeUnknown`, or if the caller stops waiting,
    /// the command may or may not take effect.
    pub async fn propose(&self, command: Command) -> Result<Response, CatalogError> {
        let _guard = self.sync_batcher.track_command();
        let (reply, answer) = oneshot::channel();
        let queued = self.queue.try_send(QueuedCommand { command, reply });
        queued.map_err(|error| not_queued(self.group, &error))?;
        // The task may have dropped the command without an answer.
        answer.await.unwrap_or(Err(CatalogError::OutcomeUnknown { group: self.group }))
    }

    pub fn counters(&self) -> &Counters {
        &self.counters
    }

    /// How many commands wait for an entry.
    pub fn queued(&self) -> usize {
        QUEUE_MAX.saturating_sub(self.queue.capacity())
    }
}

/// The error for a request that a group's queue did not accept.
pub(super) fn not_queued<T>(group: GroupId, error: &TrySendError<T>) -> CatalogError {
    match error {
        TrySendError::Full(_) => CatalogError::Busy { group },
        TrySendError::Closed(_) => CatalogError::Stopped,
    }
}

struct ProposerTask {
    raft: Raft,
    forward: LeaderClient,
    clock: Arc<dyn Clock>,
    sync_batcher: Arc<SyncBatcher>,
    payload_bytes_max: usize,
    counters: Arc<Counters>,
    in_flight: Arc<Semaphore>,
    /// Taken from the queue, but not in an entry yet.
    held: VecDeque<QueuedCommand>,
}

impl ProposerTask {
    async fn run(mut self, queue: mpsc::Receiver<QueuedCommand>, stop: CancellationToken) {
        let group = self.forward.group;
        let finished = async {
            self.propose_all(queue, stop.clone()).await;

            let all = u32::try_from(ENTRIES_IN_FLIGHT_MAX).unwrap_or(u32::MAX);
            drop(self.in_flight.acquire_many(all).await);
        };

        // Without a quorum, entries get no answers, and so free no slot for the queued commands.
        let abandoned = async {
            stop.cancelled().await;
            sleep(STOP_WAIT).await;
        };

        tokio::select! {
            biased;
            () = finished => {}
            () = abandoned => tracing::warn!(%group, "stopping with entries whose outcome is not known"),
        }
    }

    /// Returns once `stop` was cancelled and all queued commands were proposed.
    async fn propose_all(
        &mut self,
        mut queue: mpsc::Receiver<QueuedCommand>,
        stop: CancellationToken,
    ) {
        let mut arrived = Vec::with_capacity(COMMANDS_PER_ENTRY_MAX);
        // Waits for a free slot first, so that commands that arrive meanwhile share the next entry.
        while let Ok(place) = Arc::clone(&self.in_flight).acquire_owned().await {
            let room = COMMANDS_PER_ENTRY_MAX.saturating_sub(self.held.len());
            if self.held.is_empty() {
                tokio::select! {
                    biased;
                    () = stop.cancelled(), if !queue.is_closed() => {
                        // New commands are refused from now on; queued ones are still proposed.
                        queue.close();
                        continue;
                    }
                    count = queue.recv_many(&mut arrived, room) => if count == 0 {
                        return;
                    },
                }
            } else {
                while arrived.len() < room {
                    let Ok(waiting) = queue.try_recv() else { break };
                    arrived.push(waiting);
                }
            }
            self.held.extend(arrived.drain(..));
            match self.remote_leader() {
                Some(leader) => self.forward_to(leader, place),
                None => {
                    self.wait_for_predecessor(&mut queue).await;
                    self.wait_for_batch(&mut queue, &mut arrived).await;
                    self.submit(place).await;
                }
            }
        }
    }

    /// The leader, if it is another node. If there is none, Raft refuses the proposal.
    fn remote_leader(&self) -> Option<NodeId> {
        if self.raft.is_leader() {
            return None;
        }
        let leader = self.raft.metrics().borrow_watched().current_leader;
        leader.map(NodeId).filter(|leader| *leader != self.forward.node)
    }

    /// Sends one entry's worth of commands to the leader. The slot is held until they are answered,
    /// so that commands that arrive meanwhile travel together.
    fn forward_to(&mut self, leader: NodeId, place: OwnedSemaphorePermit) {
        let (commands, replies) = self.take_entry();
        let forward = self.forward.clone();
        tokio::spawn(async move {
            let answers = forward.propose(leader, commands).await;
            steps::reach(CrashPoint::Proposed);
            drop(place);
            for (reply, answer) in replies.into_iter().zip(answers) {
                // The client may be gone. Its command took effect all the same.
                let _ = reply.send(answer);
            }
        });
    }

    async fn wait_for_predecessor(&mut self, queue: &mut mpsc::Receiver<QueuedCommand>) {
        let is_replicated = || {
            let server = self.raft.server_metrics();
            server.borrow_watched().membership_config.voter_ids().nth(1).is_some()
        };
        let is_busy = self.sync_batcher.commands() >= BUSY_COMMANDS_MIN;
        if self.in_flight.available_permits() > 0 || !is_busy || !is_replicated() {
            return;
        }

        let mut time_up = pin!(sleep(PREDECESSOR_WAIT_MAX));
        while self.held.len() < SMALL_ENTRY_COMMANDS {
            tokio::select! {
                biased;
                queued = queue.recv() => match queued {
                    Some(queued) => self.held.push_back(queued),
                    None => return,
                },
                _ = self.in_flight.acquire() => return,
                () = &mut time_up => return,
            }
        }
    }

    /// Waits for the batch of this entry, if that is worth it, and adds what arrives meanwhile.
    async fn wait_for_batch(
        &mut self,
        queue: &mut mpsc::Receiver<QueuedCommand>,
        arrived: &mut Vec<QueuedCommand>,
    ) {
        let Some(ticket) = self.sync_batcher.join(self.held.len()) else { return };
        loop {
            let room = COMMANDS_PER_ENTRY_MAX.saturating_sub(self.held.len());
            tokio::select! {
                biased;
                () = self.sync_batcher.wait_until_released(&ticket) => break,
                count = queue.recv_many(arrived, room), if room > 0 => {
                    self.held.extend(arrived.drain(..));
                    if count == 0 {
                        break;
                    }
                    self.sync_batcher.add(&ticket, count);
                }
            }
        }
    }

    async fn submit(&mut self, place: OwnedSemaphorePermit) {
        let (commands, replies) = self.take_entry();
        let count = commands.len();
        let entry = Entry { stamped_at: self.clock.now(), commands };
        let proposal = codec::proposal(&entry.encode());
        if proposal.0.len() > self.payload_bytes_max {
            return self.refuse(proposal.0.len(), replies);
        }
        self.counters.entries.fetch_add(1, Ordering::Relaxed);
        self.counters.commands.fetch_add(count as u64, Ordering::Relaxed);
        let group = self.forward.group;
        let waiting = Arc::new(Mutex::new(replies));
        let pending = Arc::clone(&waiting);
        let answer = Callback::new(move |outcome| {
            drop(place);
            send_replies(group, std::mem::take(&mut *pending.lock()), outcome);
        });
        let given = self.raft.client_write_ff(proposal, Some(answer)).await;
        steps::reach(CrashPoint::Proposed);
        if let Err(error) = given {
            tracing::warn!(%group, %error, commands = count, "a Raft group is not accepting proposals");
            // After this error Raft has not got the proposal and never will, so nothing is changed.
            send_error(std::mem::take(&mut *waiting.lock()), &CatalogError::Stopped);
        }
    }

    /// Refuses an entry that is too large for the journal, because openraft would treat that as a disk failure.
    fn refuse(&self, bytes: usize, replies: Vec<Reply>) {
        let (group, commands) = (self.forward.group, replies.len());
        tracing::error!(%group, bytes, commands, "commands that exceed the maximum size of a log entry were rejected");
        for reply in replies {
            let _ = reply.send(Ok(Response::Rejected(Rejection::Malformed)));
        }
    }

    fn take_entry(&mut self) -> (Vec<Command>, Vec<Reply>) {
        let mut bytes = 0;
        let (mut commands, mut replies) = (Vec::new(), Vec::new());
        while let Some(QueuedCommand { command, .. }) = self.held.front() {
            bytes += COMMAND_BYTES + command.operation.profile().variable_bytes;
            if commands.len() == COMMANDS_PER_ENTRY_MAX
                || (bytes > ENTRY_BYTES_MAX && !commands.is_empty())
            {
                break;
            }
            if let Some(QueuedCommand { command, reply }) = self.held.pop_front() {
                commands.push(command);
                replies.push(reply);
            }
        }
        (commands, replies)
    }
}

fn send_replies(group: GroupId, replies: Vec<Reply>, outcome: ClientWriteResult<TypeConfig>) {
    let unknown = || CatalogError::OutcomeUnknown { group };
    match outcome {
        Ok(response) => {
            let mut responses = response.data.0.into_iter();
            for reply in replies {
                // The client may be gone. Its command took effect all the same.
                let _ = reply.send(responses.next().ok_or_else(unknown));
            }
        }
        Err(error) => {
            let error = match error {
                // Not appended: nothing was changed.
                ClientWriteError::ForwardToLeader(_) => CatalogError::NoLeader { group },
                ClientWriteError::LogEntryDiscarded(_)
                | ClientWriteError::ChangeMembershipError(_)
                | ClientWriteError::PreconditionFailed(_) => unknown(),
            };
            send_error(replies, &error);
        }
    }
}

fn send_error(replies: Vec<Reply>, error: &CatalogError) {
    for reply in replies {
        let _ = reply.send(Err(error.clone()));
    }
}
