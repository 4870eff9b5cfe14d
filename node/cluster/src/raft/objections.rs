//! Before a node starts its Raft groups, it asks the other nodes whether they object to its log. They object
//! if it was removed, or has lost entries that it acknowledged, for example because its data directory is an
//! older copy. It would otherwise wait for a leader for ever. They also object if it has applied entries
//! that they lack, because they were rolled back to an earlier moment.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use vaultaire_proto::NodeId;
use vaultaire_proto::planted::{self, PlantedFault};
use vaultaire_proto::row::{NodePhase, NodeRole};
use vaultaire_proto::state::member;

use crate::data_dir::recovery_hints;
use crate::error::Error;
use crate::exclusion::{Exclusion, Reason};
use crate::journal::handle::Journal;
use crate::peer::calls::{HeldLog, Peers};
use crate::tables::table::Table;

/// Nodes that do not answer by then are not waited for: they may be started later. The answer
/// takes a round trip, and up to four more until a majority has confirmed a busy leader.
const ANSWER_MAX: Duration = Duration::from_secs(2);

/// The other nodes to ask, from the control group's rows.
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

    let mut exclusions = join_all(calls).await.into_iter().flatten();
    exclusions.find_map(to_error).map_or(Ok(()), Err)
}

/// `None`: the refusal is no reason for this node to stop.
fn to_error(Exclusion { reason, message }: Exclusion) -> Option<Error> {
    let (what, advice) = match reason {
        Reason::PeerFenced => return None,
        Reason::Diverged if planted::is(PlantedFault::AheadGoesOn) => return None,
        Reason::Fenced => return Some(superseded(message)),
        Reason::Removed => ("this node is not a member", recovery_hints::JOIN_ANEW),
        Reason::Diverged => ("this node has changes that the cluster lacks", recovery_hints::AHEAD),
        Reason::LostEntries => ("this node has lost log entries", recovery_hints::REJOIN),
    };

    Some(Error::Engine { what, why: format!("{message}; {advice}") })
}

/// The error of a node that must stop, because the cluster was recovered without it.
pub fn superseded(why: String) -> Error {
    Error::Engine { what: "this node is stopping", why }
}
