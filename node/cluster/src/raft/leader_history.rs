//! Detects that the leader's log has diverged from the entries that this node has applied. openraft assumes
//! that committed entries match the leader's, whatever their terms, since Raft never replaces them. That fails
//! if machines were rolled back to different moments. Without this check, the node would skip the leader's
//! entries at the indexes that it has already applied.

use std::sync::Arc;

use openraft::entry::RaftEntry;
use openraft::raft::AppendEntriesRequest;
use vaultaire_proto::planted::{self, PlantedFault};

use super::log_store::LogStore;
use super::types::{LogId, TypeConfig};
use crate::machine::Machine;

/// Checks the entries that one leader sends over one connection.
pub struct LeaderHistory {
    log: LogStore,
    machine: Arc<dyn Machine>,
    /// Up to where this node had applied the log when the connection began.
    applied: u64,
    is_known: bool,
}

impl LeaderHistory {
    pub fn new(log: LogStore, machine: Arc<dyn Machine>) -> Self {
        let applied = log.applied();
        Self { log, machine, applied, is_known: false }
    }

    /// Whether the leader has the entries that this node has applied. If not, this node stops, since it may hold
    /// the only remaining copy of acknowledged writes.
    pub fn agrees(&mut self, request: &AppendEntriesRequest<TypeConfig>) -> bool {
        let is_beyond = |id: &LogId| id.index() > self.log.applied();
        let is_trusted = self.is_known || planted::is(PlantedFault::AheadGoesOn);
        if is_trusted || request.prev_log_id.as_ref().is_some_and(is_beyond) {
            return true;
        }
        // A former leader may lack what was committed after its time.
        let last_term = self.log.term_at(self.log.applied());
        if last_term.is_some_and(|term| term > request.vote.leader_id.term) {
            return true;
        }
        let previous = request.prev_log_id.iter().copied();
        let sent = previous.chain(request.entries.iter().map(|entry| entry.log_id()));
        for id in sent.take_while(|id| id.index() <= self.log.applied()) {
            if !self.has(&id) {
                let why = self.log.ahead_from(id.index());
                tracing::error!(group = %self.log.group(), why, "this node is stopping");
                self.machine.end(&why);
                return false;
            }
            // Two logs that agree on an entry agree on all before it.
            self.is_known = id.index() >= self.applied;
        }
        true
    }

    /// An entry that was purged here, or replaced by a snapshot, cannot be compared.
    fn has(&self, id: &LogId) -> bool {
        let own = self.log.term_at(id.index()).filter(|_| self.log.knows_applied_entry(id.index()));
        own.is_none_or(|term| term == id.committed_leader_id().term)
    }
}
