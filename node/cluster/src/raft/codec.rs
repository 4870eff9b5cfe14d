//! How Raft's own data is encoded in journal and tables: payloads, votes and memberships, each
//! behind a kind or a version. Commands are encoded by proto's `convert` and stay as they are.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Buf, BufMut, Bytes};
use openraft::EmptyNode;
use openraft::vote::RaftLeaderIdExt;

use super::types::{LeaderId, LogId, Membership, Payload, Proposal, StoredMembership, Vote};
use crate::journal::Position;

/// Kinds of payloads. They are stored, so a number never gets another meaning.
const BLANK: u8 = 1;
const NORMAL: u8 = 2;
const MEMBERSHIP: u8 = 3;

/// Version of votes and memberships.
const VERSION: u8 = 1;

/// Bytes that this release does not write.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{what} cannot be read ({why}); if it was written by a newer release, start that one")]
pub struct DecodeError {
    what: &'static str,
    why: &'static str,
}

/// The stored form of an encoded entry, which is copied only here.
pub fn proposal(entry: &[u8]) -> Proposal {
    let mut bytes = Vec::with_capacity(1 + entry.len());
    bytes.push(NORMAL);
    bytes.extend_from_slice(entry);
    Proposal(Bytes::from(bytes))
}

pub fn entry_of(proposal: &Proposal) -> &[u8] {
    proposal.0.get(1..).unwrap_or_default()
}

pub fn encode_payload(payload: Payload) -> Bytes {
    match payload {
        Payload::Blank => Bytes::from_static(&[BLANK]),
        Payload::Normal(proposal) => proposal.0,
        Payload::Membership(membership) => {
            let mut bytes = vec![MEMBERSHIP];
            put_membership(&mut bytes, &membership);
            Bytes::from(bytes)
        }
    }
}

pub fn decode_payload(bytes: Bytes) -> Result<Payload, DecodeError> {
    match bytes.first() {
        Some(&BLANK) => Ok(Payload::Blank),
        Some(&NORMAL) => Ok(Payload::Normal(Proposal(bytes))),
        Some(&MEMBERSHIP) => Ok(Payload::Membership(get_membership(&mut &bytes[1..])?)),
        Some(_) | None => Err(DecodeError { what: "a log entry", why: "its kind is unknown" }),
    }
}

pub fn encode_vote(vote: &Vote) -> Bytes {
    let mut bytes = vec![VERSION];
    bytes.put_u64(vote.leader_id.term);
    bytes.put_u64(vote.leader_id.voted_for);
    bytes.put_u8(u8::from(vote.committed));
    Bytes::from(bytes)
}

pub fn decode_vote(mut bytes: &[u8]) -> Result<Vote, DecodeError> {
    let what = "a vote";
    version(&mut bytes, what)?;
    let term = number(&mut bytes, what)?;
    let voted_for = number(&mut bytes, what)?;
    let committed = match bytes {
        [0] => false,
        [1] => true,
        _ => return Err(DecodeError { what, why: "it has another length" }),
    };
    Ok(Vote { leader_id: LeaderId { term, voted_for }, committed })
}

/// Encodes a membership with the log id of its entry.
pub fn encode_stored(stored: &StoredMembership) -> Vec<u8> {
    let mut bytes = vec![VERSION];
    match stored.log_id() {
        Some(id) => {
            bytes.push(1);
            bytes.put_u64(id.committed_leader_id().term);
            bytes.put_u64(id.index());
        }
        None => bytes.push(0),
    }
    put_membership(&mut bytes, stored.membership());
    bytes
}

/// Empty bytes stand for a group that has not applied a membership yet.
pub fn decode_stored(mut bytes: &[u8]) -> Result<StoredMembership, DecodeError> {
    let what = "a membership";
    if bytes.is_empty() {
        return Ok(StoredMembership::default());
    }
    version(&mut bytes, what)?;
    let log_id = match byte(&mut bytes, what)? {
        0 => None,
        _ => {
            let term = number(&mut bytes, what)?;
            Some(log_id(Position { term, index: number(&mut bytes, what)? }))
        }
    };
    Ok(StoredMembership::new(log_id, get_membership(&mut bytes)?))
}

pub fn log_id(position: Position) -> LogId {
    // The term alone identifies a committed leader, since a term has only one.
    LogId::new(LeaderId::new_committed(position.term, 0), position.index)
}

pub fn position(id: &LogId) -> Position {
    Position { term: id.committed_leader_id().term, index: id.index() }
}

fn put_membership(bytes: &mut Vec<u8>, membership: &Membership) {
    let configs = membership.get_joint_config();
    put_len(bytes, configs.len());
    for voters in configs {
        put_len(bytes, voters.len());
        voters.iter().for_each(|voter| bytes.put_u64(*voter));
    }
    let nodes: Vec<u64> = membership.nodes().map(|(node, _)| *node).collect();
    put_len(bytes, nodes.len());
    nodes.iter().for_each(|node| bytes.put_u64(*node));
}

fn get_membership(bytes: &mut &[u8]) -> Result<Membership, DecodeError> {
    let what = "a membership";
    let mut configs = Vec::new();
    for _ in 0..get_len(bytes, what)? {
        let mut voters = BTreeSet::new();
        for _ in 0..get_len(bytes, what)? {
            voters.insert(number(bytes, what)?);
        }
        configs.push(voters);
    }
    let mut nodes = BTreeMap::new();
    for _ in 0..get_len(bytes, what)? {
        nodes.insert(number(bytes, what)?, EmptyNode::default());
    }
    if !bytes.is_empty() {
        return Err(DecodeError { what, why: "it is longer than it says" });
    }
    Membership::new(configs, nodes)
        .map_err(|_| DecodeError { what, why: "a voter is no node of it" })
}

/// Far more voters than there can be. A larger number means damage.
const MEMBERS_MAX: usize = 4096;

fn put_len(bytes: &mut Vec<u8>, length: usize) {
    bytes.put_u32(u32::try_from(length).unwrap_or(u32::MAX));
}

fn get_len(bytes: &mut &[u8], what: &'static str) -> Result<usize, DecodeError> {
    match usize::try_from(bytes.try_get_u32().map_err(|_| cut_short(what))?) {
        Ok(length) if length <= MEMBERS_MAX => Ok(length),
        Ok(_) | Err(_) => Err(DecodeError { what, why: "it has too many members" }),
    }
}

fn version(bytes: &mut &[u8], what: &'static str) -> Result<(), DecodeError> {
    match byte(bytes, what)? {
        VERSION => Ok(()),
        _ => Err(DecodeError { what, why: "its version is unknown" }),
    }
}

fn byte(bytes: &mut &[u8], what: &'static str) -> Result<u8, DecodeError> {
    bytes.try_get_u8().map_err(|_| cut_short(what))
}

fn number(bytes: &mut &[u8], what: &'static str) -> Result<u64, DecodeError> {
    bytes.try_get_u64().map_err(|_| cut_short(what))
}

fn cut_short(what: &'static str) -> DecodeError {
    DecodeError { what, why: "it is cut short" }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use proptest::prelude::*;

    use super::*;

    fn voters() -> impl Strategy<Value = BTreeSet<u64>> {
        prop::collection::btree_set(0_u64..9, 1..5)
    }

    proptest! {
        #[test]
        fn votes_and_memberships_round_trip(
            term: u64, node: u64, committed: bool, at in any::<Option<(u64, u64)>>(),
            configs in prop::collection::vec(voters(), 1..3), learners in voters(),
        ) {
            let vote = Vote { leader_id: LeaderId { term, voted_for: node }, committed };
            prop_assert_eq!(decode_vote(&encode_vote(&vote)).unwrap(), vote);
            let nodes: BTreeMap<u64, EmptyNode> = configs
                .iter()
                .flatten()
                .chain(&learners)
                .map(|node| (*node, EmptyNode::default()))
                .collect();
            let membership = Membership::new(configs, nodes).unwrap();
            let log_id = at.map(|(term, index)| log_id(Position { term, index }));
            let stored = StoredMembership::new(log_id, membership.clone());
            let bytes = encode_stored(&stored);
            prop_assert_eq!(decode_stored(&bytes).unwrap(), stored);
            for cut in 1..bytes.len() {
                prop_assert!(decode_stored(&bytes[..cut]).is_err());
            }
            let payload = Payload::Membership(membership);
            prop_assert_eq!(decode_payload(encode_payload(payload.clone())).unwrap(), payload);
        }

        #[test]
        fn proposals_pass_through(entry: Vec<u8>) {
            let proposal = proposal(&entry);
            prop_assert_eq!(entry_of(&proposal), entry.as_slice());
            let payload = Payload::Normal(proposal);
            prop_assert_eq!(decode_payload(encode_payload(payload.clone())).unwrap(), payload);
        }
    }

    #[test]
    fn what_was_never_written_is_refused() {
        assert_eq!(decode_payload(encode_payload(Payload::Blank)).unwrap(), Payload::Blank);
        assert!(decode_payload(Bytes::new()).is_err());
        assert!(decode_payload(Bytes::from_static(&[9])).is_err());
        assert!(decode_vote(&[]).is_err());
        assert!(decode_vote(&[2; 18]).is_err());
    }
}
