//! The members of the cluster. The rows say which nodes should belong to it. The leaders change the
//! Raft membership of their groups to match, and `Settle` records that all have done so. There is
//! one change at a time: a row that is neither `Member` nor `Removed`.

use crate::command::Operation;
use crate::command::members::MemberChange;
use crate::id::{NodeId, UserId};
use crate::level::EVALUATOR_LEVEL;
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::audit::Attribution;
use crate::row::{JoinToken, NodePhase, NodeRole, NodeRow};
use crate::state::context::{ApplyResult, Context};
use crate::state::key::{self, Prefix};
use crate::state::{cluster_status, generation, rows};
use crate::tables::{Reader, scan};

/// The node IDs of one catalog generation: more than can join while one node is cut off from the others.
const NODES: u64 = 1000;

/// All nodes, including removed ones, ordered by ID.
pub fn all(reader: &dyn Reader) -> Vec<NodeRow> {
    rows::all(reader, &key::all(Prefix::Node))
}

/// The voters and the learners that every group should have.
pub fn wanted_members(nodes: &[NodeRow]) -> (Vec<NodeId>, Vec<NodeId>) {
    let belongs = |row: &&NodeRow| match row.phase {
        NodePhase::Member | NodePhase::Joining | NodePhase::Changing => true,
        NodePhase::Leaving | NodePhase::Removed => false,
    };
    let of = |role: NodeRole| {
        nodes.iter().filter(belongs).filter(move |row| row.role == role).map(|row| row.id)
    };
    (of(NodeRole::Voter).collect(), of(NodeRole::Learner).collect())
}

/// What a node reports of itself at each start.
pub(crate) struct NodeReport<'a> {
    pub name: &'a str,
    pub address: &'a str,
    pub zone: &'a str,
    pub region: &'a str,
}

/// Records a start of a node. A late report of an earlier start changes nothing. The first node of
/// a cluster creates its own row; the others have had one since they joined.
pub(crate) fn register(
    context: &mut Context<'_>,
    id: NodeId,
    incarnation: u64,
    report: NodeReport<'_>,
) -> ApplyResult {
    let row_key = key::node(id);
    let (role, phase) = match rows::get::<NodeRow>(context.tables, &row_key) {
        Some(row) if row.phase == NodePhase::Removed => return Err(Rejection::NodeRemoved),
        Some(row) if row.incarnation > incarnation => return Ok(Response::Done),
        Some(row) => (row.role, row.phase),
        None if all(context.tables).is_empty() => (NodeRole::Voter, NodePhase::Member),
        None => return Err(Rejection::NoSuchNode),
    };
    let row = NodeRow {
        id,
        name: report.name.to_owned(),
        incarnation,
        address: report.address.to_owned(),
        role,
        phase,
        zone: report.zone.to_owned(),
        region: report.region.to_owned(),
    };
    rows::put(context.tables, row_key, &row);
    Ok(Response::Done)
}

pub(crate) fn change(context: &mut Context<'_>, change: &MemberChange) -> ApplyResult {
    let changed = match change {
        MemberChange::Invite { hash, expires_at }
        | MemberChange::InviteMany { hash, expires_at } => {
            let many = matches!(change, MemberChange::InviteMany { .. });
            let token = JoinToken {
                expires_at: *expires_at,
                used: false,
                many,
                admitted: None,
                creator: None,
            };
            invite(context, *hash, token);
            return Ok(Response::Done);
        }
        MemberChange::RevokeTokens => {
            withdraw(context, |_| true);
            return Ok(Response::Done);
        }
        MemberChange::Join { hash, name, address, role } => {
            join(context, *hash, name, address, *role)
        }
        MemberChange::Admit { hash, name, address, role } => {
            admit(context, *hash, name, address, *role)
        }
        MemberChange::SetRole { node, role } => set_role(context, *node, *role),
        MemberChange::Remove { node } => remove(context, *node),
        MemberChange::Settle { node, phase } => settle(context, *node, *phase),
    };
    changed.map(Response::Node)
}

/// Also deletes expired tokens, so that they do not accumulate.
fn invite(context: &mut Context<'_>, hash: [u8; 16], token: JoinToken) {
    let now = context.now;
    withdraw(context, |token| token.expires_at < now);
    rows::put(context.tables, key::join_token(hash), &token);
}

/// Records who has created a token, if the applied command has created one.
pub(crate) fn note_creator(context: &mut Context<'_>, by: &Attribution, operation: &Operation) {
    let Operation::ChangeMembers(
        MemberChange::Invite { hash, .. } | MemberChange::InviteMany { hash, .. },
    ) = operation.innermost()
    else {
        return;
    };
    if cluster_status::get(context.tables).command_level < EVALUATOR_LEVEL {
        return;
    }

    let token_key = key::join_token(*hash);
    if let Some(token) = rows::get::<JoinToken>(context.tables, &token_key) {
        let creator = by.assumed_by.or(by.user);
        rows::put(context.tables, token_key, &JoinToken { creator, ..token });
    }
}

/// Deletes the tokens of a user, so that enabling the user again does not revive them.
pub(crate) fn withdraw_tokens_of(context: &mut Context<'_>, user: UserId) {
    withdraw(context, |token| token.creator == Some(user));
}

/// Deletes invitations.
fn withdraw(context: &mut Context<'_>, which: impl Fn(&JoinToken) -> bool) {
    let withdrawn: Vec<Vec<u8>> = scan(&*context.tables, &key::all(Prefix::JoinToken))
        .filter(|(row_key, value)| which(&rows::decode(row_key, value)))
        .map(|(row_key, _)| row_key.to_vec())
        .collect();
    for row_key in withdrawn {
        context.tables.delete(&row_key);
    }
}

/// Removes every node but one, which becomes a voter. The recovered catalog cannot know which join tokens were used.
pub(crate) fn keep_only(
    context: &mut Context<'_>,
    recovered_node: NodeId,
) -> Result<(), Rejection> {
    let recovered_node = present(context, recovered_node)?;
    for row in all(context.tables).into_iter().filter(|row| row.id != recovered_node.id) {
        put(context, NodeRow { phase: NodePhase::Removed, ..row });
    }
    put(context, NodeRow { role: NodeRole::Voter, phase: NodePhase::Member, ..recovered_node });
    withdraw(context, |_| true);
    Ok(())
}

/// Like [`join`], but a node that has lost the response may ask again. The answer comes from the rows,
/// so it always needs a token that is valid now.
fn admit(
    context: &mut Context<'_>,
    hash: [u8; 16],
    name: &str,
    address: &str,
    role: NodeRole,
) -> Result<NodeRow, Rejection> {
    let token_key = key::join_token(hash);
    let token: Option<JoinToken> = rows::get(context.tables, &token_key);
    let token = token.filter(|token| context.now <= token.expires_at);
    let token = token.ok_or(Rejection::InvalidToken)?;

    // A deleted user is disabled too.
    if token.creator.is_some_and(|user| rows::user_rules::of(&*context.tables, user).is_disabled) {
        return Err(Rejection::InvalidToken);
    }

    let is_applicant = |row: &NodeRow| {
        let is_present = !matches!(row.phase, NodePhase::Leaving | NodePhase::Removed);
        let is_invited = token.many || token.admitted == Some(row.id);
        is_present && is_invited && row.name == name && row.address == address && row.role == role
    };
    if let Some(row) = all(context.tables).into_iter().find(is_applicant) {
        // A node that has run could vote twice in a term under its former ID. A gateway never votes.
        let is_replaceable = role == NodeRole::Gateway && token.many;
        let may_repeat = row.incarnation == 0 || is_replaceable;
        return if may_repeat { Ok(row) } else { Err(Rejection::AlreadyExists) };
    }

    let row = join(context, hash, name, address, role)?;
    if !token.many {
        let used = JoinToken { used: true, admitted: Some(row.id), ..token };
        rows::put(context.tables, token_key, &used);
    }
    Ok(row)
}

fn join(
    context: &mut Context<'_>,
    hash: [u8; 16],
    name: &str,
    address: &str,
    role: NodeRole,
) -> Result<NodeRow, Rejection> {
    if name.is_empty() || address.is_empty() {
        return Err(Rejection::Malformed);
    }
    let token_key = key::join_token(hash);
    let token: JoinToken = rows::get(context.tables, &token_key).ok_or(Rejection::InvalidToken)?;
    if token.used {
        return Err(Rejection::TokenUsed);
    }
    if token.expires_at < context.now {
        return Err(Rejection::InvalidToken);
    }
    let nodes = settled_nodes(context)?;
    let taken = |row: &NodeRow| row.phase != NodePhase::Removed && row.name == name;
    if nodes.iter().any(taken) {
        return Err(Rejection::AlreadyExists);
    }
    rows::put(context.tables, token_key, &JoinToken { used: !token.many, ..token });
    // Rows are never removed, so ids are never given twice.
    let last = nodes.last().map_or(0, |row| row.id.0);
    let row = NodeRow {
        id: NodeId(last.max(generation::first(context.generation, NODES)).saturating_add(1)),
        name: name.to_owned(),
        incarnation: 0,
        address: address.to_owned(),
        role,
        phase: NodePhase::Joining,
        // The node reports them when it starts.
        zone: String::new(),
        region: String::new(),
    };
    Ok(put(context, row))
}

fn set_role(context: &mut Context<'_>, node: NodeId, role: NodeRole) -> Result<NodeRow, Rejection> {
    let row = present(context, node)?;
    if row.role == role {
        return Ok(row);
    }
    // A gateway has no log, and other nodes rely on the votes and entries in a member's log.
    if [row.role, role].contains(&NodeRole::Gateway) {
        return Err(Rejection::Malformed);
    }
    let nodes = settled_nodes(context)?;
    if role != NodeRole::Voter {
        keeps_a_voter(&nodes, node)?;
    }
    Ok(put(context, NodeRow { role, phase: NodePhase::Changing, ..row }))
}

/// A node whose join or change of role hangs can still be removed, which ends that change.
fn remove(context: &mut Context<'_>, node: NodeId) -> Result<NodeRow, Rejection> {
    let row = present(context, node)?;
    match row.phase {
        NodePhase::Leaving => return Ok(row),
        NodePhase::Joining | NodePhase::Changing => {}
        NodePhase::Member | NodePhase::Removed => {
            settled_nodes(context)?;
        }
    }
    keeps_a_voter(&all(context.tables), node)?;
    Ok(put(context, NodeRow { phase: NodePhase::Leaving, ..row }))
}

fn settle(context: &mut Context<'_>, node: NodeId, phase: NodePhase) -> Result<NodeRow, Rejection> {
    let row: NodeRow = rows::get(context.tables, &key::node(node)).ok_or(Rejection::NoSuchNode)?;
    // Another change began meanwhile, and the groups have settled the one before it.
    if row.phase != phase {
        return Ok(row);
    }
    let phase = match row.phase {
        NodePhase::Joining | NodePhase::Changing | NodePhase::Member => NodePhase::Member,
        NodePhase::Leaving | NodePhase::Removed => NodePhase::Removed,
    };
    Ok(put(context, NodeRow { phase, ..row }))
}

fn put(context: &mut Context<'_>, row: NodeRow) -> NodeRow {
    rows::put(context.tables, key::node(row.id), &row);
    row
}

fn present(context: &Context<'_>, node: NodeId) -> Result<NodeRow, Rejection> {
    let row: NodeRow = rows::get(context.tables, &key::node(node)).ok_or(Rejection::NoSuchNode)?;
    if row.phase == NodePhase::Removed { Err(Rejection::NodeRemoved) } else { Ok(row) }
}

/// Every node, unless a change is in progress.
fn settled_nodes(context: &Context<'_>) -> Result<Vec<NodeRow>, Rejection> {
    let nodes = all(context.tables);
    let settled = |row: &NodeRow| matches!(row.phase, NodePhase::Member | NodePhase::Removed);
    match nodes.iter().all(settled) {
        true => Ok(nodes),
        false => Err(Rejection::MembershipChanging),
    }
}

fn keeps_a_voter(nodes: &[NodeRow], without: NodeId) -> Result<(), Rejection> {
    let stays = |row: &NodeRow| {
        row.id != without && row.role == NodeRole::Voter && row.phase == NodePhase::Member
    };
    match nodes.iter().any(stays) {
        true => Ok(()),
        false => Err(Rejection::LastVoter),
    }
}

#[cfg(test)]
mod tests;
