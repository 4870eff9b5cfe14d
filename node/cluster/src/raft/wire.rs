//! Converts Raft's messages to protobuf and back. Payloads stay encoded. Incoming messages are
//! checked for everything that openraft takes for granted.

use openraft::entry::RaftEntry;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderError, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use vaultaire_proto::wire::v1 as wire;
use vaultaire_proto::{GroupId, TimeMs};

use super::codec;
use super::types::{Entry, LeaderId, LogId, SnapshotMeta, TypeConfig, Vote};
use crate::journal::Position;
use crate::refusal::InvalidMessage;
use crate::tables::stream::ResumePoint;

pub fn vote(vote: &Vote) -> wire::Vote {
    wire::Vote {
        term: vote.leader_id.term,
        node: vote.leader_id.voted_for,
        committed: vote.committed,
    }
}

pub fn read_vote(vote: Option<wire::Vote>) -> Result<Vote, InvalidMessage> {
    let wire::Vote { term, node, committed } =
        vote.ok_or_else(|| InvalidMessage::missing("a vote"))?;
    Ok(Vote { leader_id: LeaderId { term, voted_for: node }, committed })
}

pub fn log_id(id: &LogId) -> wire::LogId {
    let Position { term, index } = codec::position(id);
    wire::LogId { term, index }
}

pub fn read_log_id(id: wire::LogId) -> LogId {
    codec::log_id(Position { term: id.term, index: id.index })
}

pub fn append_request(
    request: AppendEntriesRequest<TypeConfig>,
    clock: TimeMs,
) -> wire::AppendRequest {
    let entry = |entry: Entry| wire::LogEntry {
        id: Some(log_id(&entry.log_id)),
        payload: codec::encode_payload(entry.payload),
    };
    wire::AppendRequest {
        vote: Some(vote(&request.vote)),
        prev: request.prev_log_id.as_ref().map(log_id),
        entries: request.entries.into_iter().map(entry).collect(),
        committed: request.leader_commit.as_ref().map(log_id),
        clock_ms: clock.0,
    }
}

/// Refuses entries with gaps, which would make openraft stop the group.
pub fn read_append_request(
    request: wire::AppendRequest,
) -> Result<AppendEntriesRequest<TypeConfig>, InvalidMessage> {
    let prev_log_id = request.prev.map(read_log_id);
    let mut next = prev_log_id.as_ref().map(|id| id.index().saturating_add(1));
    let mut entries = Vec::with_capacity(request.entries.len());
    for wire::LogEntry { id, payload } in request.entries {
        let id = read_log_id(id.ok_or_else(|| InvalidMessage::missing("a log id"))?);
        if next.is_some_and(|next| next != id.index()) {
            return Err(InvalidMessage("its entries do not follow each other".to_owned()));
        }
        next = Some(id.index().saturating_add(1));
        let payload =
            codec::decode_payload(payload).map_err(|error| InvalidMessage(error.to_string()))?;
        entries.push(Entry::new(id, payload));
    }
    Ok(AppendEntriesRequest {
        vote: read_vote(request.vote)?,
        prev_log_id,
        entries,
        leader_commit: request.committed.map(read_log_id),
    })
}

/// A conflict's hint is not sent. Without one, the leader finds the last common entry by bisection.
pub fn append_response(result: AppendResult<TypeConfig>, clock: TimeMs) -> wire::AppendResponse {
    use wire::append_response::{Matching, Outcome};
    let outcome = match result {
        Ok(last) => Outcome::Matching(Matching { last: last.as_ref().map(log_id) }),
        Err(AppendError::Conflict { log_id: id, hint: _ }) => Outcome::Conflict(log_id(&id)),
        Err(AppendError::HigherVote(higher)) => Outcome::HigherVote(vote(&higher)),
    };
    wire::AppendResponse { outcome: Some(outcome), clock_ms: clock.0 }
}

pub fn read_append_response(
    response: wire::AppendResponse,
) -> Result<AppendResult<TypeConfig>, InvalidMessage> {
    use wire::append_response::Outcome;
    Ok(match response.outcome.ok_or_else(|| InvalidMessage::missing("an outcome"))? {
        Outcome::Matching(matching) => Ok(matching.last.map(read_log_id)),
        Outcome::Conflict(id) => Err(AppendError::Conflict { log_id: read_log_id(id), hint: None }),
        Outcome::HigherVote(vote) => Err(AppendError::HigherVote(read_vote(Some(vote))?)),
    })
}

/// Whether a request asks for a vote, or only whether one would be granted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ballot {
    Vote,
    PreVote,
}

pub fn vote_request(
    group: GroupId,
    request: &VoteRequest<TypeConfig>,
    ballot: Ballot,
) -> wire::VoteRequest {
    wire::VoteRequest {
        group: u32::from(group.0),
        vote: Some(vote(&request.vote)),
        last: request.last_log_id.as_ref().map(log_id),
        leadership_transfer: request.leadership_transfer_from.is_some(),
        pre_vote: ballot == Ballot::PreVote,
    }
}

/// `followed` is the receiver's own vote, which is needed only for a leadership transfer.
///
/// openraft lets a candidate bypass the lease only of the leader that asked for the transfer. The
/// message does not name that leader, but its term identifies it: the candidate campaigns in the
/// following term, and a term has only one leader.
pub fn read_vote_request(
    request: wire::VoteRequest,
    followed: Option<Vote>,
) -> Result<(VoteRequest<TypeConfig>, Ballot), InvalidMessage> {
    let last = request.last.map(read_log_id);
    let mut read = VoteRequest::<TypeConfig>::new(read_vote(request.vote)?, last);
    if request.leadership_transfer {
        let previous_term = read.vote.leader_id.term.checked_sub(1);
        read.leadership_transfer_from =
            followed.filter(|vote| vote.committed && Some(vote.leader_id.term) == previous_term);
    }

    Ok((read, if request.pre_vote { Ballot::PreVote } else { Ballot::Vote }))
}

pub fn vote_response(response: &VoteResponse<TypeConfig>, clock: TimeMs) -> wire::VoteResponse {
    wire::VoteResponse {
        vote: Some(vote(&response.vote)),
        granted: response.vote_granted,
        last: response.last_log_id.as_ref().map(log_id),
        clock_ms: clock.0,
    }
}

pub fn read_vote_response(
    response: wire::VoteResponse,
) -> Result<VoteResponse<TypeConfig>, InvalidMessage> {
    let last = response.last.map(read_log_id);
    Ok(VoteResponse::new(read_vote(response.vote)?, last, response.granted))
}

pub fn transfer_request(
    group: GroupId,
    request: &TransferLeaderRequest<TypeConfig>,
) -> wire::TransferLeaderRequest {
    wire::TransferLeaderRequest {
        group: u32::from(group.0),
        from: Some(vote(request.from_leader())),
        to: *request.to_node_id(),
        last: request.last_log_id().map(log_id),
    }
}

pub fn read_transfer_request(
    request: wire::TransferLeaderRequest,
) -> Result<TransferLeaderRequest<TypeConfig>, InvalidMessage> {
    let from = read_vote(request.from)?;
    Ok(TransferLeaderRequest::new(from, request.to, request.last.map(read_log_id)))
}

pub fn transfer_response(
    response: TransferLeaderResponse<TypeConfig>,
) -> wire::TransferLeaderResponse {
    use wire::transfer_leader_response::{LogNotFlushed, Refused, VoteChanged};
    let refused = match response {
        Ok(()) => None,
        Err(TransferLeaderError::VoteChanged { expected, actual }) => {
            let (expected, actual) = (Some(vote(&expected)), Some(vote(&actual)));
            Some(Refused::VoteChanged(VoteChanged { expected, actual }))
        }
        Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
            let (expected, actual) = (expected.as_ref().map(log_id), actual.as_ref().map(log_id));
            Some(Refused::LogNotFlushed(LogNotFlushed { expected, actual }))
        }
    };
    wire::TransferLeaderResponse { refused }
}

pub fn read_transfer_response(
    response: wire::TransferLeaderResponse,
) -> Result<TransferLeaderResponse<TypeConfig>, InvalidMessage> {
    use wire::transfer_leader_response::Refused;
    Ok(match response.refused {
        None => Ok(()),
        Some(Refused::VoteChanged(changed)) => Err(TransferLeaderError::VoteChanged {
            expected: read_vote(changed.expected)?,
            actual: read_vote(changed.actual)?,
        }),
        Some(Refused::LogNotFlushed(behind)) => Err(TransferLeaderError::LogNotFlushed {
            expected: behind.expected.map(read_log_id),
            actual: behind.actual.map(read_log_id),
        }),
    })
}

pub fn snapshot_head(group: GroupId, of: &Vote, meta: &SnapshotMeta) -> wire::snapshot_part::Head {
    wire::snapshot_part::Head {
        group: u32::from(group.0),
        vote: Some(vote(of)),
        last: meta.last_log_id.as_ref().map(log_id),
        membership: codec::encode_stored(&meta.last_membership),
        first_chunk: 0,
    }
}

pub fn snapshot_progress(start: ResumePoint) -> wire::SnapshotProgressResponse {
    let ResumePoint { chunks, rows, after } = start;
    wire::SnapshotProgressResponse { chunks, rows, after }
}

pub fn read_snapshot_progress(come: wire::SnapshotProgressResponse) -> ResumePoint {
    let wire::SnapshotProgressResponse { chunks, rows, after } = come;
    ResumePoint { chunks, rows, after }
}

pub fn read_snapshot_head(
    head: wire::snapshot_part::Head,
) -> Result<(Vote, SnapshotMeta), InvalidMessage> {
    let last_membership = codec::decode_stored(&head.membership)
        .map_err(|error| InvalidMessage(error.to_string()))?;
    let meta = SnapshotMeta { last_log_id: head.last.map(read_log_id), last_membership };
    Ok((read_vote(head.vote)?, meta))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn a_transfer_bypasses_only_the_lease_of_the_leader_that_asked_for_it() {
        let leader = Vote::new_committed(7, 1);
        let election = VoteRequest::<TypeConfig>::new(Vote::new(8, 2), None);
        let transfer = VoteRequest { leadership_transfer_from: Some(leader), ..election.clone() };
        let received = |request, followed| {
            let message = vote_request(GroupId(1), request, Ballot::Vote);
            read_vote_request(message, Some(followed)).unwrap().0
        };

        assert_eq!(received(&transfer, leader), transfer);
        assert_eq!(received(&election, leader), election);
        for other in [Vote::new_committed(6, 3), Vote::new_committed(8, 3), Vote::new(7, 3)] {
            assert_eq!(received(&transfer, other), election, "{other}");
        }
    }
}
