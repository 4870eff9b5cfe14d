//! Commands that change the members of the cluster.

use crate::id::NodeId;
use crate::row::{NodePhase, NodeRole};
use crate::time::TimeMs;

/// A change of the cluster's members. Rows record the desired state, and each group's leader then changes its Raft
/// membership to match.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberChange {
    /// Invites one node. `hash` is the hash of the secret in its join token.
    Invite { hash: [u8; 16], expires_at: TimeMs },
    /// The same for any number of nodes.
    InviteMany { hash: [u8; 16], expires_at: TimeMs },
    /// Deletes all join tokens.
    RevokeTokens,
    /// Gives an invited node its id.
    Join { hash: [u8; 16], name: String, address: String, role: NodeRole },
    /// The same, and gives the same id to a node that asks again before its first start.
    Admit { hash: [u8; 16], name: String, address: String, role: NodeRole },
    /// Changes the role of a member.
    SetRole { node: NodeId, role: NodeRole },
    /// Takes a node out of every group, for ever.
    Remove { node: NodeId },
    /// Records that the Raft membership of every group matches the node's row in `phase`.
    Settle { node: NodeId, phase: NodePhase },
}
