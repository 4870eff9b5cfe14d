//! The client for calls to other nodes, behind the trait [`Peers`]. This implementation uses gRPC over mutual
//! TLS, and simulations use a network with delays, losses and partitions. Nothing is retried here, and only
//! calls with a deadline time out.

use std::fmt::Debug;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use async_trait::async_trait;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt};
use tonic::transport::Channel;
use tonic::{Code, Response, Status};
use vaultaire_proto::wire::v1 as wire;
use vaultaire_proto::wire::v1::exchange_answer::Answer;
use vaultaire_proto::wire::v1::exchange_call::Call;
use vaultaire_proto::wire::v1::peer_client::PeerClient;
use vaultaire_proto::{GroupId, NodeId};

use super::exchange::Unanswered;
use super::pool::{ConnectionPurpose, PeerPool};
use super::{APPLIED, GROUP, LOG_END, MESSAGE_BYTES_MAX};
use crate::exclusion::{Exclusion, Reason};
use crate::tables::meta::Applied;
use crate::tables::table::Table;

/// A larger proposal gets its own call, so that it does not delay the reads on the shared stream (`exchange`).
const EXCHANGED_ENTRY_BYTES_MAX: usize = 64 << 10;

/// Why a call has no answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The call had no effect: it was not sent, or was refused before it was processed.
    #[error("{0}")]
    Refused(String),
    /// The call may have had its effect.
    #[error("{0}")]
    Failed(String),
}

/// How much of a group's log a starting node has.
#[derive(Clone, Copy, Debug)]
pub struct HeldLog {
    /// The last index of its log or of its tables, whichever is greater.
    pub end: u64,
    pub applied: Option<Applied>,
}

/// Answers to a stream of log entries, in order. An error is the last one.
pub type AppendResponses = BoxStream<'static, Result<wire::AppendResponse, CallError>>;

/// Calls from this node to all others.
#[async_trait]
pub trait Peers: Debug + Send + Sync {
    /// Sets the control group's table, which has the nodes' addresses. It may be stale.
    fn follow(&self, control: Arc<Table>);

    /// Asks a node whether this one may rejoin a group with the log that it has. `None` if it may, or if the
    /// node does not answer.
    async fn objection(
        &self,
        to: NodeId,
        group: GroupId,
        held: HeldLog,
        deadline: Duration,
    ) -> Option<Exclusion>;

    /// Waits until another node reports that the cluster was recovered without this one, and returns the reason.
    async fn superseded(&self) -> String;

    /// Opens a stream of log entries of one group.
    async fn append(
        &self,
        to: NodeId,
        group: GroupId,
        requests: BoxStream<'static, wire::AppendRequest>,
    ) -> Result<AppendResponses, CallError>;

    async fn vote(
        &self,
        to: NodeId,
        deadline: Duration,
        request: wire::VoteRequest,
    ) -> Result<wire::VoteResponse, CallError>;

    async fn transfer_leader(
        &self,
        to: NodeId,
        deadline: Duration,
        request: wire::TransferLeaderRequest,
    ) -> Result<wire::TransferLeaderResponse, CallError>;

    /// Asks how much of a snapshot the node has received before.
    async fn snapshot_progress(
        &self,
        to: NodeId,
        deadline: Duration,
        request: wire::SnapshotProgressRequest,
    ) -> Result<wire::SnapshotProgressResponse, CallError>;

    /// Sends a snapshot, head first, without a deadline.
    async fn install_snapshot(
        &self,
        to: NodeId,
        parts: BoxStream<'static, wire::SnapshotPart>,
    ) -> Result<wire::SnapshotResponse, CallError>;

    async fn propose(
        &self,
        to: NodeId,
        deadline: Duration,
        request: wire::ProposeRequest,
    ) -> Result<wire::ProposeResponse, CallError>;

    async fn read_index(
        &self,
        to: NodeId,
        deadline: Duration,
        request: wire::ReadIndexRequest,
    ) -> Result<wire::ReadIndexResponse, CallError>;

    /// Asks for the terms and indexes of all groups of a node.
    async fn positions(&self, to: NodeId, deadline: Duration)
    -> Result<wire::Positions, CallError>;
}

pub(super) fn client(
    pool: &PeerPool,
    to: NodeId,
    lane: ConnectionPurpose,
) -> Result<PeerClient<Channel>, CallError> {
    let channel = pool.channel(to, lane).map_err(|error| CallError::Refused(error.to_string()))?;
    Ok(PeerClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX))
}

fn to_call_error(status: &Status) -> CallError {
    let why = reason(status);
    match status.code() {
        // `Unimplemented` comes from an older release, which does not know the call.
        Code::FailedPrecondition | Code::PermissionDenied | Code::Unimplemented => {
            CallError::Refused(why)
        }
        _ => CallError::Failed(why),
    }
}

fn wrong_answer() -> CallError {
    CallError::Failed("the answer is of another kind than the call".to_owned())
}

/// The message with its root cause, which says most about a failed connection.
fn reason(status: &Status) -> String {
    let first = std::error::Error::source(status);
    match std::iter::successors(first, |&cause| cause.source()).last() {
        Some(cause) => format!("{}: {cause}", status.message()),
        None => status.message().to_owned(),
    }
}

/// A newtype for a boxed stream, without which the compiler cannot prove that the calls are `Send`.
struct BoxedStream<T>(BoxStream<'static, T>);

impl<T> Stream for BoxedStream<T> {
    type Item = T;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<T>> {
        self.0.as_mut().poll_next(context)
    }
}

impl PeerPool {
    fn answer<T>(&self, answer: Result<Response<T>, Status>) -> Result<T, CallError> {
        answer.map(Response::into_inner).map_err(|status| {
            if Reason::of(&status) == Some(Reason::Fenced) {
                self.stop_as_superseded(status.message());
            }
            to_call_error(&status)
        })
    }

    /// `None`: the call was not made, and had no effect.
    async fn exchanged(
        &self,
        to: NodeId,
        deadline: Duration,
        call: Call,
    ) -> Option<Result<Answer, CallError>> {
        match self.exchange(to, ConnectionPurpose::Control)?.call(call, deadline).await {
            Ok(answer) => Some(Ok(answer)),
            Err(Unanswered::Failed(status)) => Some(Err(to_call_error(&status))),
            Err(Unanswered::NotMade) => None,
        }
    }

    pub async fn describe(
        &self,
        to: NodeId,
        deadline: Duration,
    ) -> Result<wire::DescribeResponse, CallError> {
        let request = self.request(to, Some(deadline), wire::DescribeRequest {});
        self.answer(client(self, to, ConnectionPurpose::Control)?.describe(request).await)
    }

    /// Sends a catalog query to a node that stores the metadata.
    pub async fn query(
        &self,
        to: NodeId,
        deadline: Duration,
        query: wire::QueryRequest,
    ) -> Result<wire::QueryResponse, CallError> {
        let request = self.request(to, Some(deadline), query);
        self.answer(client(self, to, ConnectionPurpose::Control)?.query(request).await)
    }

    /// Sends a command to a node that has a log.
    pub async fn commit(
        &self,
        to: NodeId,
        deadline: Duration,
        command: wire::CommitRequest,
    ) -> Result<wire::CommitResponse, CallError> {
        let request = self.request(to, Some(deadline), command);
        self.answer(client(self, to, ConnectionPurpose::Control)?.commit(request).await)
    }

    /// Asks a node for the hash of its rows of a group.
    pub async fn digest(
        &self,
        to: NodeId,
        deadline: Duration,
        asked: wire::GetDigestRequest,
    ) -> Result<wire::GetDigestResponse, CallError> {
        let request = self.request(to, Some(deadline), asked);
        self.answer(client(self, to, ConnectionPurpose::Control)?.get_digest(request).await)
    }
}

#[async_trait]
impl Peers for PeerPool {
    fn follow(&self, control: Arc<Table>) {
        PeerPool::follow(self, control);
    }

    async fn objection(
        &self,
        to: NodeId,
        group: GroupId,
        held: HeldLog,
        deadline: Duration,
    ) -> Option<Exclusion> {
        let asked = wire::ReadIndexRequest { group: u32::from(group.0) };
        let mut request = self.request(to, Some(deadline), asked);
        // In the metadata, which an older release ignores.
        request.metadata_mut().insert(LOG_END, held.end.into());
        if let Some(Applied { term, index }) = held.applied
            && let Ok(applied) = format!("{term}-{index}").parse()
        {
            request.metadata_mut().insert(APPLIED, applied);
        }
        let mut client = client(self, to, ConnectionPurpose::Control).ok()?;
        let refusal = client.read_index(request).await.err()?;
        Exclusion::of(&refusal)
    }

    async fn superseded(&self) -> String {
        PeerPool::superseded(self).await
    }

    async fn append(
        &self,
        to: NodeId,
        group: GroupId,
        requests: BoxStream<'static, wire::AppendRequest>,
    ) -> Result<AppendResponses, CallError> {
        let mut request = self.request(to, None, BoxedStream(requests));
        request.metadata_mut().insert(GROUP, u64::from(group.0).into());
        let mut client = client(self, to, ConnectionPurpose::Control)?;
        let answers = self.answer(client.append(request).await)?;
        Ok(answers.map(|answer| answer.map_err(|status| to_call_error(&status))).boxed())
    }

    async fn vote(
        &self,
        to: NodeId,
        deadline: Duration,
        request: wire::VoteRequest,
    ) -> Result<wire::VoteResponse, CallError> {
        let request = self.request(to, Some(deadline), request);
        self.answer(client(self, to, ConnectionPurpose::Control)?.vote(request).await)
    }

    async fn transfer_leader(
        &self,
        to: NodeId,
        deadline: Duration,
        request: wire::TransferLeaderRequest,
    ) -> Result<wire::TransferLeaderResponse, CallError> {
        let request = self.request(to, Some(deadline), request);
        self.answer(client(self, to, ConnectionPurpose::Control)?.transfer_leader(request).await)
    }

    async fn snapshot_progress(
        &self,
        to: NodeId,
        deadline: Duration,
        request: wire::SnapshotProgressRequest,
    ) -> Result<wire::SnapshotProgressResponse, CallError> {
        let request = self.request(to, Some(deadline), request);
        self.answer(client(self, to, ConnectionPurpose::Bulk)?.snapshot_progress(request).await)
    }

    async fn install_snapshot(
        &self,
        to: NodeId,
        parts: BoxStream<'static, wire::SnapshotPart>,
    ) -> Result<wire::SnapshotResponse, CallError> {
        let request = self.request(to, None, BoxedStream(parts));
        let mut client = client(self, to, ConnectionPurpose::Bulk)?;
        self.answer(client.install_snapshot(request).await)
    }

    async fn propose(
        &self,
        to: NodeId,
        deadline: Duration,
        request: wire::ProposeRequest,
    ) -> Result<wire::ProposeResponse, CallError> {
        if request.entry.len() <= EXCHANGED_ENTRY_BYTES_MAX
            && let Some(answer) = self.exchanged(to, deadline, Call::Propose(request.clone())).await
        {
            let Answer::Proposed(response) = answer? else { return Err(wrong_answer()) };
            return Ok(response);
        }

        let request = self.request(to, Some(deadline), request);
        self.answer(client(self, to, ConnectionPurpose::Control)?.propose(request).await)
    }

    async fn read_index(
        &self,
        to: NodeId,
        deadline: Duration,
        request: wire::ReadIndexRequest,
    ) -> Result<wire::ReadIndexResponse, CallError> {
        let request = self.request(to, Some(deadline), request);
        self.answer(client(self, to, ConnectionPurpose::Control)?.read_index(request).await)
    }

    async fn positions(
        &self,
        to: NodeId,
        deadline: Duration,
    ) -> Result<wire::Positions, CallError> {
        let answer = self.exchanged(to, deadline, Call::Positions(wire::PositionsRequest {})).await;
        let answer = answer.ok_or_else(|| CallError::Refused("no exchange is open".to_owned()))?;

        let Answer::Positions(positions) = answer? else { return Err(wrong_answer()) };
        Ok(positions)
    }
}
