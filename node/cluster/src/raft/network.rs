//! openraft's network for one group. A missing answer becomes `Unreachable`, after which openraft
//! waits before it tries again. Nothing is retried here.

use std::fmt;
use std::future::Future;
use std::iter::once;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::channel::mpsc;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, Stream, StreamExt, TryStreamExt};
use openraft::base::BoxFuture;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{EmptyNode, OptionalSend};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use vaultaire_proto::wire::v1 as wire;
use vaultaire_proto::{GroupId, NodeId, TimeMs};

use super::positions::OwnPosition;
use super::snapshot::SnapshotData;
use super::types::{TypeConfig, Vote};
use super::wire as messages;
use super::wire::Ballot;
use crate::peer::calls::{AppendResponses, CallError, Peers};
use crate::raft::snapshot::Snapshot;
use crate::refusal::InvalidMessage;
use crate::runtime::clock::NodeClock;
use crate::runtime::executor::Executor;
use crate::runtime::throttle::Throttle;
use crate::tables::stream::ResumePoint;

/// Chunks of a snapshot that are read ahead of the connection.
const SNAPSHOT_CHUNKS_AHEAD: usize = 4;

/// A peer that answers none of its requests for this long is given up: its disk hangs, or it is
/// gone. A busy disk takes less, and the group continues with its other members meanwhile.
const ANSWER_MAX: Duration = Duration::from_secs(10);

/// How long a peer may take to read and check what it already has of a snapshot.
const PROGRESS_MAX: Duration = Duration::from_secs(60);

/// How long a stream may take to open. On a new connection that is three round trips, which
/// openraft's own limit, a part of the heartbeat's interval, allows only between near nodes.
const OPEN_MAX: Duration = Duration::from_secs(2);

/// The pause after a stream could not be opened. openraft pauses only between streams of entries, so
/// each linearizable read would otherwise dial a dead member for its heartbeat.
const OPENED_AGAIN_AFTER: Duration = Duration::from_millis(100);

#[derive(Clone, Debug)]
pub struct Network {
    pub group: GroupId,
    pub peers: Arc<dyn Peers>,
    /// Learns the times of the other nodes' clocks.
    pub clock: Arc<NodeClock>,
    /// Learns each commit index before a follower does.
    pub position: Arc<OwnPosition>,
    pub sending: SnapshotSending,
    /// Cancelled when the group has stopped. openraft waits for the end of every open stream, and keeps
    /// the journal open meanwhile.
    pub closed: CancellationToken,
}

#[derive(Clone, Debug)]
pub struct SnapshotSending {
    /// The executor on which the rows are read.
    pub place: Executor,
    pub chunk_bytes: usize,
    /// Shared by all groups of a node, which has other work to do while it sends snapshots.
    pub throttle: Arc<Throttle>,
}

#[derive(Debug)]
pub struct PeerClient {
    group: GroupId,
    target: NodeId,
    peers: Arc<dyn Peers>,
    clock: Arc<NodeClock>,
    position: Arc<OwnPosition>,
    sending: SnapshotSending,
    closed: CancellationToken,
    /// The open stream of heartbeats, between two of them. The lock only lets threads share it.
    heartbeats: Mutex<Option<Heartbeats>>,
}

/// A stream that takes single requests, one after the other. Opening one for each heartbeat would
/// cost more than the heartbeat.
struct Heartbeats {
    requests: mpsc::Sender<AppendEntriesRequest<TypeConfig>>,
    answers: BoxStream<'static, AppendOutcome>,
}

impl fmt::Debug for Heartbeats {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Heartbeats").finish_non_exhaustive()
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = PeerClient;

    async fn new_client(&mut self, target: u64, _node: &EmptyNode) -> PeerClient {
        let Network { group, peers, clock, position, sending, closed } = self.clone();
        PeerClient {
            group,
            target: NodeId(target),
            peers,
            clock,
            position,
            sending,
            closed,
            heartbeats: Mutex::default(),
        }
    }
}

impl PeerClient {
    /// Asks where to continue a snapshot. A peer of an older release cannot tell and gets all of
    /// it. If there is no answer this fails, since a new start would throw away what the peer has.
    async fn start(
        &self,
        head: &wire::snapshot_part::Head,
    ) -> Result<ResumePoint, Unreachable<TypeConfig>> {
        let asked = wire::SnapshotProgressRequest { head: Some(head.clone()) };
        let progress = self.peers.snapshot_progress(self.target, PROGRESS_MAX, asked).await;
        let start = match progress {
            Ok(progress) => messages::read_snapshot_progress(progress),
            Err(CallError::Refused(_)) => ResumePoint::default(),
            Err(error @ CallError::Failed(_)) => return Err(Unreachable::new(&error)),
        };
        if start.chunks > 0 {
            tracing::info!(
                group = %self.group, to = %self.target, chunks = start.chunks, rows = start.rows,
                "an interrupted snapshot transfer resumes"
            );
        }
        Ok(start)
    }

    /// Opens a stream of entries.
    async fn open(
        &self,
        input: impl Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + 'static,
    ) -> Result<BoxStream<'static, AppendOutcome>, RPCError<TypeConfig>> {
        let unanswered = Arc::new(AtomicUsize::new(0));
        let (sent, clock) = (Arc::clone(&unanswered), Arc::clone(&self.clock));
        let position = Arc::clone(&self.position);
        let requests = input.map(move |request| {
            sent.fetch_add(1, Ordering::Relaxed);
            let message = messages::append_request(request, clock.own());
            position.raise_committed(message.committed.map_or(0, |committed| committed.index));
            message
        });
        let opening = self.peers.append(self.target, self.group, requests.boxed());
        let answers = match tokio::time::timeout(OPEN_MAX, opening).await {
            Ok(Ok(answers)) => answers,
            Ok(Err(error)) => {
                tokio::time::sleep(OPENED_AGAIN_AFTER).await;
                return Err(Unreachable::new(&error).into());
            }
            Err(_) => return Err(no_answer("did not answer in time").into()),
        };
        let (target, clock) = (self.target, Arc::clone(&self.clock));
        let answers = answers.inspect_ok(move |answer| {
            clock.record_clock(target, TimeMs(answer.clock_ms));
        });
        let state = Some((answers.boxed(), unanswered));
        Ok(stream::unfold(state, next_answer).boxed())
    }

    /// Sends a single request and waits for its answer. The stream stays open for the next one,
    /// unless the answer is missing or a refusal, or this future is dropped.
    ///
    /// The caller drops it after the heartbeat's interval. So the first request travels with the
    /// opening of its stream: after it, the two round trips would never fit between far nodes.
    async fn heartbeat(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
    ) -> Result<Option<AppendOutcome>, RPCError<TypeConfig>> {
        let mut open = match self.heartbeats.get_mut().take() {
            Some(mut open) if !open.requests.is_closed() => {
                open.requests.try_send(request).map_err(|_| no_answer("has closed the stream"))?;
                open
            }
            _ => {
                let (requests, later) = mpsc::channel(0);
                let input = stream::iter([request]).chain(later);
                Heartbeats { requests, answers: self.open(input).await? }
            }
        };
        let answer = open.answers.next().await;
        if matches!(answer, Some(Ok(Ok(_)))) {
            *self.heartbeats.get_mut() = Some(open);
        }
        Ok(answer)
    }

    async fn ballot(
        &self,
        request: VoteRequest<TypeConfig>,
        ballot: Ballot,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let message = messages::vote_request(self.group, &request, ballot);
        // All the time that openraft waits, since a round trip and the voter's sync must fit.
        let answer =
            or_unreachable(self.peers.vote(self.target, option.hard_ttl(), message).await)?;
        // Before the vote counts, so that a new leader knows the clocks of a majority.
        self.clock.record_clock(self.target, TimeMs(answer.clock_ms));
        Ok(messages::read_vote_response(answer).map_err(invalid)?)
    }
}

fn or_unreachable<T>(answer: Result<T, CallError>) -> Result<T, Unreachable<TypeConfig>> {
    answer.map_err(|error| Unreachable::new(&error))
}

fn invalid(error: InvalidMessage) -> NetworkError<TypeConfig> {
    NetworkError::new(&error)
}

type AppendOutcome = Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>;

impl RaftNetworkV2<TypeConfig> for PeerClient {
    type SnapshotData = SnapshotData;

    /// Mostly for heartbeats: a stream with one request.
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> AppendOutcome {
        let ttl = option.soft_ttl();
        let once = stream::once(std::future::ready(request)).boxed();
        let answer = async {
            let mut answers = self.stream_append(once, option).await?;
            answers.next().await.unwrap_or_else(|| Err(no_answer("ended without an answer").into()))
        };
        match tokio::time::timeout(ttl, answer).await {
            Ok(answer) => answer,
            Err(_) => Err(no_answer("did not answer in time").into()),
        }
    }

    fn stream_append<'s, S>(
        &'s mut self,
        mut input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, AppendOutcome>, RPCError<TypeConfig>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        // openraft sends a heartbeat as a stream with one request. The length of others is unknown.
        let is_heartbeat = input.size_hint() == (1, Some(1));
        let opened = async move {
            if !is_heartbeat {
                let opened = self.closed.run_until_cancelled(self.open(input)).await;
                let answers = opened.ok_or_else(|| no_answer("is no longer needed"))??;
                return Ok(answers.take_until(self.closed.clone().cancelled_owned()).boxed());
            }

            let Some(request) = input.next().await else { return Ok(stream::empty().boxed()) };
            // openraft sends no further heartbeat until this one ends, and sets no limit itself. A
            // stream that has gone silent would cost the leader its lease.
            let answer = tokio::time::timeout(option.hard_ttl(), self.heartbeat(request)).await;
            let answer = answer.map_err(|_| no_answer("did not answer in time"))??;
            Ok(stream::iter(answer).boxed())
        };
        opened.boxed()
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.ballot(request, Ballot::Vote, option).await
    }

    /// No answer is an error, not a grant as by openraft's default: that peer has not agreed.
    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.ballot(request, Ballot::PreVote, option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let head = messages::snapshot_head(self.group, &vote, &snapshot.meta);
        // Kept for the next attempt, which resumes where this one breaks off.
        let _pin = snapshot.snapshot.pin();
        let send = async {
            let start = self.start(&head).await?;
            let head = wire::snapshot_part::Head { first_chunk: start.chunks, ..head };
            let parts = parts(head, snapshot.snapshot, start, &self.sending);
            or_unreachable(self.peers.install_snapshot(self.target, parts).await)
        };
        tokio::select! {
            biased;
            closed = cancel => Err(closed.into()),
            answer = send => {
                let vote = messages::read_vote(answer?.vote).map_err(invalid)?;
                Ok(SnapshotResponse::new(vote))
            }
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let message = messages::transfer_request(self.group, &request);
        let answer = self.peers.transfer_leader(self.target, option.hard_ttl(), message).await;
        Ok(messages::read_transfer_response(or_unreachable(answer)?).map_err(invalid)?)
    }
}

fn no_answer(how: &str) -> Unreachable<TypeConfig> {
    Unreachable::from_string(format!("the peer {how}"))
}

type OpenStream = (AppendResponses, Arc<AtomicUsize>);

/// Waits for the next answer; without a limit only if no request is open. An error ends the stream.
async fn next_answer(state: Option<OpenStream>) -> Option<(AppendOutcome, Option<OpenStream>)> {
    let (mut answers, unanswered) = state?;
    let answer = loop {
        let waiting = unanswered.load(Ordering::Relaxed);
        match tokio::time::timeout(ANSWER_MAX, answers.next()).await {
            Ok(answer) => break answer,
            // These requests were open during the whole wait.
            Err(_) if waiting > 0 => {
                return Some((Err(no_answer("does not answer any more").into()), None));
            }
            Err(_) => {}
        }
    };
    let answer = match answer? {
        Ok(answer) => answer,
        Err(error) => return Some((Err(Unreachable::new(&error).into()), None)),
    };
    unanswered.fetch_sub(1, Ordering::Relaxed);
    match messages::read_append_response(answer) {
        Ok(result) => {
            let open = result.is_ok().then_some((answers, unanswered));
            Some((Ok(result), open))
        }
        Err(error) => Some((Err(invalid(error).into()), None)),
    }
}

/// The messages of a snapshot. Rows are read on `place`, and never far ahead of the connection.
fn parts(
    head: wire::snapshot_part::Head,
    data: SnapshotData,
    start: ResumePoint,
    sending: &SnapshotSending,
) -> BoxStream<'static, wire::SnapshotPart> {
    use wire::snapshot_part::Part;
    let (mut chunks, chunk_bytes) = (None, sending.chunk_bytes);
    let read = std::iter::from_fn(move || {
        if chunks.is_none() {
            let read = data.chunks_from(start.clone(), chunk_bytes);
            chunks = Some(read.unwrap_or_else(|error| Box::new(once(Err(error)))));
        }
        match chunks.as_mut()?.next()? {
            Ok(chunk) => Some(Part::Chunk(chunk)),
            Err(error) => {
                // The peer sees an incomplete snapshot and discards it.
                tracing::warn!(%error, "a snapshot could not be read to its end");
                None
            }
        }
    });
    let parts = once(Part::Head(head)).chain(read.fuse());
    let parts = sending.place.stream(SNAPSHOT_CHUNKS_AHEAD, parts);
    let throttle = Arc::clone(&sending.throttle);
    let due = parts.then(move |part| {
        let throttle = Arc::clone(&throttle);
        async move {
            if let Part::Chunk(chunk) = &part {
                throttle.take(chunk.len() as u64).await;
            }
            wire::SnapshotPart { part: Some(part) }
        }
    });
    due.boxed()
}
