//! Backends in the control group. Endpoints and credentials are not replicated: they stay in the
//! configuration of the nodes.

#[cfg(test)]
mod tests;

use crate::command::disks::PutDisk;
use crate::id::{BackendId, NodeId};
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::{BackendRow, BackendState, NodePhase, NodeRow, disk};
use crate::state::context::{ApplyResult, Context};
use crate::state::key::{self, Prefix};
use crate::state::{generation, member, reconciliation, rows};
use crate::tables::Reader;

/// The backend IDs of one catalog generation: more than can be added while one node is cut off from the others.
const BACKENDS: u64 = 1000;

/// All backends, including removed ones, ordered by ID.
pub fn all(reader: &dyn Reader) -> Vec<BackendRow> {
    rows::all(reader, &key::all(Prefix::Backend))
}

/// Adds a backend, or returns the row it has. A name and a node identify a backend. Backends of one
/// name on several nodes are a pool, and of one kind. The name of a lost or removed backend is free
/// again, its id is not.
pub(crate) fn put(
    context: &mut Context<'_>,
    name: &str,
    kind: &str,
    state: BackendState,
    node: Option<NodeId>,
) -> ApplyResult {
    if name.is_empty() {
        return Err(Rejection::Malformed);
    }
    let backends = all(context.tables);
    if has_other_kind(&backends, name, kind) {
        return Err(Rejection::AlreadyExists);
    }
    let row = match find(context, &backends, name, node) {
        // Shards do not know the node, so the row stays settled.
        Some(former) => BackendRow { node, ..former.clone() },
        None => BackendRow {
            id: next_id(context, &backends),
            name: name.to_owned(),
            kind: kind.to_owned(),
            generation: 1,
            state,
            settled: false,
            node,
            keeps_garbage: false,
            is_failing: false,
            damage_reported_at: None,
            disk: None,
        },
    };
    rows::put(context.tables, key::backend(row.id), &row);
    Ok(Response::Backend(row))
}

/// Adds a disk to a tier, or records its path and device. A disk never changes its tier.
pub(crate) fn put_disk(context: &mut Context<'_>, command: &PutDisk) -> ApplyResult {
    let PutDisk { name, node, disk: listed, recovered } = command;
    if listed.tier.is_empty() {
        return Err(Rejection::Malformed);
    }

    let backends = all(context.tables);
    let is_of_other_tier =
        |row: &BackendRow| !row.state.is_gone() && row.name == *name && row.tier() != listed.tier;
    if backends.iter().any(is_of_other_tier) || has_other_kind(&backends, &listed.tier, disk::KIND)
    {
        return Err(Rejection::AlreadyExists);
    }

    let response = match recovered {
        Some(id) => recover(context, *id, name, disk::KIND, Some(*node))?,
        None => put(context, name, disk::KIND, BackendState::Active, Some(*node))?,
    };
    let Response::Backend(row) = response else { return Ok(response) };

    // Shards know neither tiers nor devices, so a settled row stays settled.
    let row = BackendRow { disk: Some(listed.clone()), ..row };
    rows::put(context.tables, key::backend(row.id), &row);
    Ok(Response::Backend(row))
}

/// Whether a backend or a tier of this name is in use with another kind.
fn has_other_kind(backends: &[BackendRow], name: &str, kind: &str) -> bool {
    let mut in_use = backends.iter().filter(|row| !row.state.is_gone());
    in_use.any(|row| (row.name == name || row.tier() == name) && row.kind != kind)
}

fn next_id(context: &Context<'_>, backends: &[BackendRow]) -> BackendId {
    let first = generation::first(context.generation, BACKENDS);
    let last = backends.last().map_or(0, |row| row.id.0);
    BackendId(last.max(u32::try_from(first).unwrap_or(u32::MAX)).saturating_add(1))
}

/// Finds the backend of a name and a node. Rows from when clusters had one node have no node: they
/// belong to the first.
fn find<'rows>(
    context: &Context<'_>,
    backends: &'rows [BackendRow],
    name: &str,
    node: Option<NodeId>,
) -> Option<&'rows BackendRow> {
    let of = |node: Option<NodeId>| {
        let is_here = |row: &&BackendRow| !row.state.is_gone() && row.name == name;
        backends.iter().filter(is_here).find(move |row| row.node == node)
    };
    let first = member::all(context.tables).first().map(|row| row.id);
    of(node).or_else(|| of(None).filter(|_| node.is_some() && node == first))
}

/// Assigns a disk to the node that it was moved to. The former node must have been removed, or it would keep using
/// the disk.
pub(crate) fn move_to(context: &mut Context<'_>, id: BackendId, node: NodeId) -> ApplyResult {
    let former = get(context, id)?;
    if former.node == Some(node) {
        return Ok(Response::Backend(former));
    }
    let backends = all(context.tables);
    let is_taken = |row: &BackendRow| {
        !row.state.is_gone() && row.name == former.name && row.node == Some(node)
    };
    if backends.iter().any(is_taken) {
        return Err(Rejection::AlreadyExists);
    }
    let was_removed =
        |row: &NodeRow| former.node == Some(row.id) && row.phase == NodePhase::Removed;
    if former.state.is_gone() || !member::all(context.tables).iter().any(was_removed) {
        return Err(Rejection::WrongBackendState);
    }
    let row = BackendRow { node: Some(node), ..former };
    rows::put(context.tables, key::backend(id), &row);
    Ok(Response::Backend(row))
}

/// After a recovery, makes every shard accept the state of each backend again, even if it has seen a later one.
pub(crate) fn renew(context: &mut Context<'_>) {
    for row in all(context.tables) {
        let generation = row.generation.saturating_add(generation::CHANGES);
        let row = BackendRow { generation, settled: false, ..row };
        rows::put(context.tables, key::backend(row.id), &row);
    }
}

/// Moves a backend to its next state. Before it is removed, the proposer must have asked all shards
/// whether it is empty, after they learned that it is draining or lost: from then on it cannot gain
/// blobs.
pub(crate) fn set_state(
    context: &mut Context<'_>,
    id: BackendId,
    state: BackendState,
) -> ApplyResult {
    let former = get(context, id)?;
    let allowed = match former.state {
        _ if former.state == state => return Ok(Response::Backend(former)),
        BackendState::Active => matches!(state, BackendState::Draining | BackendState::Lost),
        BackendState::Draining => true,
        BackendState::Lost => state == BackendState::Removed,
        BackendState::Removed => false,
    };
    if !allowed {
        return Err(Rejection::WrongBackendState);
    }
    let generation = former.generation.saturating_add(1);
    let row = BackendRow { state, generation, settled: false, ..former };
    rows::put(context.tables, key::backend(id), &row);
    Ok(Response::Backend(row))
}

/// Suspends or resumes deletions on a backend. Workers read this before they delete, so shards need not know it.
pub(crate) fn keep_garbage(context: &mut Context<'_>, id: BackendId, kept: bool) -> ApplyResult {
    let row = BackendRow { keeps_garbage: kept, ..get(context, id)? };
    rows::put(context.tables, key::backend(id), &row);
    Ok(Response::Backend(row))
}

/// Only placement reads the flag, so shards need not know it.
pub(crate) fn set_failing(
    context: &mut Context<'_>,
    id: BackendId,
    is_failing: bool,
) -> ApplyResult {
    let row = BackendRow { is_failing, ..get(context, id)? };
    rows::put(context.tables, key::backend(id), &row);
    Ok(Response::Backend(row))
}

pub(crate) fn note_damage(context: &mut Context<'_>, id: BackendId) -> ApplyResult {
    let row = BackendRow { damage_reported_at: Some(context.now), ..get(context, id)? };
    rows::put(context.tables, key::backend(id), &row);
    Ok(Response::Backend(row))
}

/// Records that every shard has applied `generation`. An older one changes nothing.
pub(crate) fn settle(context: &mut Context<'_>, id: BackendId, generation: u64) -> ApplyResult {
    let mut row = get(context, id)?;
    if row.generation == generation {
        row.settled = true;
        rows::put(context.tables, key::backend(id), &row);
    }
    Ok(Response::Backend(row))
}

fn get(context: &Context<'_>, id: BackendId) -> Result<BackendRow, Rejection> {
    rows::get(context.tables, &key::backend(id)).ok_or(Rejection::NoSuchBackend)
}

/// Registers a backend under the id in its stored identity, which a restored catalog does not know. Its
/// blobs have no rows, so deletions wait for an operator again.
pub(crate) fn recover(
    context: &mut Context<'_>,
    id: BackendId,
    name: &str,
    kind: &str,
    node: Option<NodeId>,
) -> ApplyResult {
    if name.is_empty() {
        return Err(Rejection::Malformed);
    }

    let backends = all(context.tables);
    if let Some(row) = find(context, &backends, name, node).filter(|row| row.id == id) {
        return Ok(Response::Backend(row.clone()));
    }
    let has_name = |row: &BackendRow| {
        !row.state.is_gone() && row.name == name && (row.kind != kind || row.node == node)
    };
    if backends.iter().any(|row| row.id == id || has_name(row)) {
        return Err(Rejection::AlreadyExists);
    }

    let row = BackendRow {
        id,
        name: name.to_owned(),
        kind: kind.to_owned(),
        // A shard may have seen changes that the control group has lost.
        generation: generation::first(context.generation, generation::CHANGES).saturating_add(1),
        state: BackendState::Active,
        settled: false,
        node,
        keeps_garbage: false,
        is_failing: false,
        damage_reported_at: None,
        disk: None,
    };
    rows::put(context.tables, key::backend(id), &row);
    reconciliation::require(context);
    Ok(Response::Backend(row))
}
