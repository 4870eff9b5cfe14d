//! Asks the other nodes, before a node's groups run, whether it may go on with what it has. It may
//! not after it was removed, nor when it has lost entries that it acknowledged: its data directory
//! is an older copy, say. Without this it would wait for a leader for ever. It may not go on either if
//! it has applied what the others do not know, since those were put back to an earlier moment.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use vaultaire_proto::NodeId;
use vaultaire_proto::planted::{self, PlantedFault};
use vaultaire_proto::row::{NodePhase, NodeRole};
use vaultaire_proto::state::member;

use crate::data_dir::recovery_hints;
use crate::error::Error;
use crate::journal::handle::Journal;
use crate::peer::calls::{HeldLog, Peers};
use crate::peer::{AHEAD, REMOVED, SUPERSEDED};
use crate::raft::startup::superseded;
use crate::tables::table::Table;

/// Nodes that do not answer by then are not waited for: they may be started later. The answer
/// takes a round trip, and up to four more until a majority has confirmed a busy leader.
const ANSWER_MAX: Duration = Duration::from_secs(2);

/// The nodes that may know better, from the rows of the control group.
pub fn others(control: &Table, node: NodeId) -> Vec<NodeId> {
    let rows = member::all(&control.view()).into_iter();
    let has_log = |role| matches!(role, NodeRole::Voter | NodeRole::Learner);
    let is_there = rows.filter(|row| {
        row.id != node
            && row.phase != NodePhase::Removed
            && has_log(row.role)
            && !row.address.is_empty()
    });
    is_there.map(|row| row.id).collect()
}

/// Fails if another node objects to this one in any of the groups.
pub async fn ensure_none(
    peers: &dyn Peers,
    journal: &Journal,
    others: &[NodeId],
    tables: &[Arc<Table>],
) -> Result<(), Error> {
    let ends = tables.iter().filter_map(|table| {
        let logged = journal.state(table.group().0).last.map(|last| last.index);
        // After a crash, entries of a snapshot may be in the tables alone.
        let applied = table.applied().map(|applied| applied.index);
        let held = HeldLog { end: logged.max(applied)?, applied: table.applied() };
        Some((table.group(), held))
    });
    let calls = ends.flat_map(|(group, held)| {
        others.iter().map(move |other| peers.objection(*other, group, held, ANSWER_MAX))
    });
    let mut objections = join_all(calls).await.into_iter().flatten();
    let is_heeded = |why: &String| !planted::is(PlantedFault::AheadGoesOn) || !why.contains(AHEAD);
    let Some(why) = objections.find(is_heeded) else { return Ok(()) };
    if why.contains(SUPERSEDED) {
        return Err(superseded(why));
    }
    let (what, advice) = match (why.contains(REMOVED), why.contains(AHEAD)) {
        (true, _) => ("the cluster does without this node", recovery_hints::JOIN_ANEW),
        (false, true) => ("this node knows more than the cluster", recovery_hints::AHEAD),
        (false, false) => ("the cluster does without this node", recovery_hints::REJOIN),
    };
    Err(Error::Engine { what, why: format!("{why}; {advice}") })
}
