//! Answers the calls of other members of a group: the receiving side of `network`.

use std::sync::Arc;

use futures::future::join_all;
use futures::{Stream, StreamExt};
use tokio::time::timeout;
use vaultaire_proto::steps::{self, CrashPoint};
use vaultaire_proto::stored::Stored;
use vaultaire_proto::wire::v1 as wire;
use vaultaire_proto::{CatalogError, Entry, NodeId, TimeMs};

use super::forward::{OUTCOME_WAIT, ReadPoint, fault, outcome_of};
use super::leader_history::LeaderHistory;
use super::replica::Replica;
use super::snapshot::SnapshotData;
use super::snapshot_inbox::SnapshotInbox;
use super::wire as messages;
use super::wire::Ballot;
use crate::raft::snapshot::Snapshot;
use crate::refusal::{InvalidMessage, Refusal, stopped};

impl Replica {
    /// Receives entries and heartbeats. Answers come in order. The stream ends with the first
    /// refusal or invalid message.
    pub fn append(
        &self,
        requests: impl Stream<Item = wire::AppendRequest> + Send + 'static,
    ) -> impl Stream<Item = Result<wire::AppendResponse, Refusal>> + Send + 'static {
        let group = self.id;
        let (heard, own) = (Arc::clone(&self.clock), Arc::clone(&self.clock));
        let mut history = LeaderHistory::new(self.log.clone(), Arc::clone(&self.machine));
        let requests = requests
            .inspect(move |request| {
                if let Some(leader) = &request.vote {
                    heard.record_clock(NodeId(leader.node), TimeMs(request.clock_ms));
                }
            })
            .map(messages::read_append_request)
            .take_while(move |request| {
                if let Err(error) = request {
                    tracing::warn!(%group, %error, "a log replication stream was interrupted");
                }
                std::future::ready(request.is_ok())
            })
            .filter_map(|request| std::future::ready(request.ok()))
            .take_while(move |request| std::future::ready(history.agrees(request)));
        let answers = self.raft().stream_append(requests);
        answers.map(move |answer| match answer {
            Ok(answer) => Ok(messages::append_response(answer, own.own())),
            Err(error) => Err(stopped(error)),
        })
    }

    pub async fn ballot(&self, request: wire::VoteRequest) -> Result<wire::VoteResponse, Refusal> {
        let followed = if request.leadership_transfer {
            Some(self.raft().with_raft_state(|state| *state.vote_ref()).await.map_err(stopped)?)
        } else {
            None
        };

        let (request, ballot) = messages::read_vote_request(request, followed)?;
        let answer = match ballot {
            Ballot::Vote => self.raft().vote(request).await,
            Ballot::PreVote => self.raft().pre_vote(request).await,
        };
        Ok(messages::vote_response(&answer.map_err(stopped)?, self.clock.own()))
    }

    pub async fn take_over(
        &self,
        request: wire::TransferLeaderRequest,
    ) -> Result<wire::TransferLeaderResponse, Refusal> {
        let request = messages::read_transfer_request(request)?;
        let answer = self.raft().handle_transfer_leader(request).await.map_err(stopped)?;
        Ok(messages::transfer_response(answer))
    }

    /// How much of a snapshot has already been received, so that the sender can resume it.
    pub async fn snapshot_progress(
        &self,
        landing: &SnapshotInbox,
        head: wire::snapshot_part::Head,
    ) -> Result<wire::SnapshotProgressResponse, Refusal> {
        // A transfer that is refused later has already used some of the sender's rate. The retries of waiting
        // groups could use all of it, and leave none for the transfer that they wait for.
        landing.ensure_free()?;

        let (_, described) = messages::read_snapshot_head(head)?;
        let received = landing.progress(self.id, described).await;
        let start = received.map(|received| received.start).unwrap_or_default();
        Ok(messages::snapshot_progress(start))
    }

    /// Receives a snapshot into a file, checks all of it, and only then hands it to Raft.
    pub async fn install<E: std::fmt::Display>(
        &self,
        landing: &SnapshotInbox,
        head: wire::snapshot_part::Head,
        chunks: impl Stream<Item = Result<bytes::Bytes, E>> + Send,
    ) -> Result<wire::SnapshotResponse, Refusal> {
        let _permit = landing.land()?;
        let first = head.first_chunk;
        let (vote, meta) = messages::read_snapshot_head(head)?;
        let partial_snapshot = self.partial_snapshot.begin(landing, self.id);
        let mut receiver = landing.open(self.id, first, &meta).await?;
        let mut chunks = std::pin::pin!(chunks);
        while let Some(chunk) = chunks.next().await {
            let chunk = chunk.map_err(|error| Refusal::BrokeOff(error.to_string()))?;
            let mut writing = receiver;
            let run = landing.place.run(move || writing.write(&chunk).map(|()| writing));
            receiver = match run.await.map_err(stopped)? {
                Ok(receiver) => receiver,
                Err(error) => {
                    landing.discard(self.id).await;
                    self.partial_snapshot.end();
                    return Err(error.into());
                }
            };
        }
        let described = meta.clone();
        let run = landing.place.run_aside(move || receiver.finish(&described));
        let finished = run.await.map_err(stopped)?;
        drop(partial_snapshot);
        self.partial_snapshot.end();
        let received = finished?;
        steps::reach(CrashPoint::SnapshotReceived);
        tracing::info!(group = %self.id, last = ?meta.last_log_id, gone_on_at = first, "installing a snapshot");
        let snapshot = Snapshot { meta, snapshot: SnapshotData::Received(received) };
        let answer = self.raft().install_full_snapshot(vote, snapshot).await.map_err(stopped)?;
        Ok(wire::SnapshotResponse { vote: Some(messages::vote(&answer.vote)) })
    }

    /// Handles commands from a node that takes this one for the leader.
    pub async fn take_proposals(
        &self,
        request: wire::ProposeRequest,
    ) -> Result<wire::ProposeResponse, Refusal> {
        let entry =
            Entry::decode(&request.entry).map_err(|error| InvalidMessage(error.to_string()))?;
        if let Some(other) = entry.commands.iter().find(|command| command.group != self.id) {
            return Err(InvalidMessage(format!("a command of group {}", other.group)).into());
        }
        // They are not forwarded again, or they could circulate between nodes.
        let (leads, group) = (self.leads(), self.id);
        let answers = entry.commands.into_iter().map(|command| async move {
            match leads {
                true => timeout(OUTCOME_WAIT, self.proposer.propose(command))
                    .await
                    .unwrap_or(Err(CatalogError::OutcomeUnknown { group })),
                false => Err(CatalogError::NoLeader { group }),
            }
        });
        let outcomes = join_all(answers).await.into_iter().map(outcome_of);
        Ok(wire::ProposeResponse { outcomes: outcomes.collect() })
    }

    /// Confirms for another node that this one leads.
    pub async fn take_read_index(&self) -> wire::ReadIndexResponse {
        match self.barrier.own_read_point().await {
            Ok(ReadPoint { term, index }) => wire::ReadIndexResponse {
                index: Some(wire::LogId { term, index }),
                fault: wire::Fault::Unspecified.into(),
                term,
            },
            Err(error) => {
                wire::ReadIndexResponse { index: None, fault: fault(&error).into(), term: 0 }
            }
        }
    }
}
