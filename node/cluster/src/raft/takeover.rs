//! Disaster recovery: makes a node the only member of its Raft groups, before they start. The membership entry
//! is appended directly to the log, since no quorum is left to commit it. The whole log then counts as
//! committed. It contains the acknowledged writes as far as this node has received them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use openraft::EmptyNode;
use openraft::entry::RaftEntry;
use openraft::storage::RaftLogStorage;
use vaultaire_proto::{GroupId, NodeId};

use super::codec;
use super::log_store::LogStore;
use super::types::{Entry, LeaderId, Membership, Payload, Vote};
use crate::error::Error;
use crate::journal::Position;
use crate::journal::handle::Journal;
use crate::tables::table::Table;

/// Appends the entry that makes this node the group's only member. It is safe to repeat.
pub async fn claim(journal: &Arc<Journal>, table: &Table, node: NodeId) -> Result<(), Error> {
    let group = table.group();
    let fail =
        |error: std::io::Error| Error::engine("taking over", format!("group {group}: {error}"));
    let mut log = LogStore::new(Arc::clone(journal), group);
    let state = journal.state(group.0);
    let applied = table.applied();
    // Rows from a backup or a snapshot have no log before them.
    if let Some(upto) =
        applied.filter(|applied| state.last.is_none_or(|last| last.index < applied.index))
    {
        log.purge(codec::log_id(upto)).await.map_err(fail)?;
    }
    let Some(last) = journal.state(group.0).last else { return Err(nothing(group)) };
    let vote = state.vote.map(|vote| codec::decode_vote(&vote)).transpose();
    let vote = vote.map_err(|error| fail(std::io::Error::other(error)))?;
    let term = vote.map_or(0, |vote| vote.leader_id.term).max(last.term).saturating_add(1);
    let vote = Vote { leader_id: LeaderId { term, voted_for: node.0 }, committed: false };
    log.save_vote(&vote).await.map_err(fail)?;
    let voters = vec![BTreeSet::from([node.0])];
    let members = BTreeMap::from([(node.0, EmptyNode::default())]);
    let membership = Membership::new(voters, members)
        .map_err(|error| fail(std::io::Error::other(error.to_string())))?;
    let position = Position { term, index: last.index.saturating_add(1) };
    let entry = Entry::new(codec::log_id(position), Payload::Membership(membership));
    log.append_durably(entry).await.map_err(fail)
}

fn nothing(group: GroupId) -> Error {
    Error::Problem(format!(
        "this node has received no data of group {group} yet, so it cannot be used for quorum \
         recovery: recover another node"
    ))
}
