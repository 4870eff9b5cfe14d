//! Write epochs, which make it possible to find blobs that were uploaded but never committed. An epoch is a span of
//! one node's uploads to one shard, and is part of each blob's key. Once it is closed, none of its blobs can be
//! referenced for the first time, so a *sweep* may list the epoch and delete the blobs without a row. This costs one
//! LIST per thousand PUTs instead of a log entry before each upload. A *spent* row is that of a deleted blob.

use crate::id::{BackendId, BlobKey, EpochId, NodeId};
use crate::object::Location;
use crate::planted::{self, PlantedFault};
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::{BlobRow, BlobState, Epoch, EpochState, Sweep};
use crate::state::context::{ApplyResult, Context};
use crate::state::key::{self, Prefix};
use crate::state::rows;
use crate::tables::Reader;

/// A millisecond counts as much as a log entry.
const IDS_PER_MS: u64 = 1024;

/// Whether blobs of this epoch may be referenced for the first time. An epoch without a row counts
/// as closed.
pub fn is_open(reader: &(impl Reader + ?Sized), blob: &BlobKey) -> bool {
    planted::is(PlantedFault::ClosedEpochOpen)
        || of(reader, blob).is_some_and(|epoch| epoch.state == EpochState::Open)
}

/// Whether this epoch's spent blob rows are being deleted, or are gone with the epoch's own row.
pub fn is_swept(reader: &(impl Reader + ?Sized), blob: &BlobKey) -> bool {
    of(reader, blob).is_none_or(|epoch| epoch.state == EpochState::Swept)
}

fn of(reader: &(impl Reader + ?Sized), blob: &BlobKey) -> Option<Epoch> {
    rows::get(reader, &key::epoch(blob.generation, blob.node, blob.epoch))
}

/// Opens an epoch for a running node, and closes those from before its last restart.
pub(crate) fn open(context: &mut Context<'_>, node: NodeId, incarnation: u64) -> ApplyResult {
    let of_node = key::epochs_of_node(context.generation, node);
    let epochs: Vec<Epoch> = rows::all(context.tables, &of_node);
    if epochs.iter().any(|epoch| epoch.incarnation > incarnation) {
        return Err(Rejection::EpochClosed);
    }
    // An epoch that was found after a rollback may have the ID of a position that the log reaches again.
    let mut id = next_id(context);
    while epochs.iter().any(|epoch| epoch.id == id) {
        id = EpochId(id.0.saturating_add(1));
    }
    for epoch in epochs {
        if epoch.incarnation < incarnation && epoch.state == EpochState::Open {
            put_closed(context, epoch);
        }
    }
    let row = Epoch {
        node,
        id,
        generation: context.generation,
        incarnation,
        opened: context.now,
        state: EpochState::Open,
        pruned: None,
    };
    rows::put(context.tables, key::epoch_of(&row), &row);
    Ok(Response::EpochOpened { epoch: row.id, generation: context.generation })
}

/// After a rollback, the log reaches its positions again, but the time does not. An epoch with the ID of a
/// forgotten one would sweep that epoch's objects.
fn next_id(context: &Context<'_>) -> EpochId {
    // Sources are tracked from level 22 on, when all replicas compute this alike.
    let is_timed = rows::move_source::is_tracked(context.tables);
    let time = if is_timed { context.now.0.saturating_mul(IDS_PER_MS) } else { 0 };
    EpochId(context.position_number().saturating_add(time))
}

/// Closes an epoch for ever. A repeat succeeds.
pub(crate) fn close(context: &mut Context<'_>, row_key: &[u8]) -> ApplyResult {
    let row: Epoch = rows::get(context.tables, row_key).ok_or(Rejection::NoSuchEpoch)?;
    if row.state == EpochState::Open {
        put_closed(context, row);
    }
    Ok(Response::Done)
}

/// An epoch that has bytes on a backend, and no row.
pub(crate) struct FoundEpoch {
    pub generation: u32,
    pub node: NodeId,
    pub id: EpochId,
    /// Whether it may be of the present generation, since the rows were rolled back.
    pub is_forgotten: bool,
}

/// Adds the row of an epoch that this group never heard of, or has forgotten. It is closed, so nothing in it
/// is ever referenced for the first time.
pub(crate) fn adopt(context: &mut Context<'_>, found: FoundEpoch) -> ApplyResult {
    let FoundEpoch { generation, node, id, is_forgotten } = found;
    if generation > context.generation || (generation == context.generation && !is_forgotten) {
        return Err(Rejection::Malformed);
    }
    let row_key = key::epoch(generation, node, id);
    if rows::get::<Epoch>(context.tables, &row_key).is_none() {
        let state = EpochState::Closed { at: context.now, sweeps: Vec::new() };
        let (incarnation, opened) = (0, context.now);
        let row = Epoch { node, id, generation, incarnation, opened, state, pruned: None };
        rows::put(context.tables, row_key, &row);
    }
    Ok(Response::Done)
}

/// Closes every open epoch.
pub(crate) fn close_all(context: &mut Context<'_>) {
    for row in rows::all::<Epoch>(context.tables, &key::all(Prefix::Epoch)) {
        if row.state == EpochState::Open {
            put_closed(context, row);
        }
    }
}

fn put_closed(context: &mut Context<'_>, mut row: Epoch) {
    row.state = EpochState::Closed { at: context.now, sweeps: Vec::new() };
    rows::put(context.tables, key::epoch_of(&row), &row);
}

/// A finished sweep of one backend for one epoch.
pub(crate) struct FinishedSweep {
    pub backend: BackendId,
    /// How many sweeps of this backend were finished before.
    pub round: u32,
    pub last: bool,
}

/// Counts a sweep, unless another leader has counted the same round. After the last sweep of every
/// backend, the epoch is `Swept`.
pub(crate) fn record_sweep(
    context: &mut Context<'_>,
    row_key: &[u8],
    sweep: FinishedSweep,
) -> ApplyResult {
    let mut row: Epoch = rows::get(context.tables, row_key).ok_or(Rejection::NoSuchEpoch)?;
    let EpochState::Closed { sweeps, .. } = &mut row.state else {
        return Err(Rejection::NoSuchEpoch);
    };
    let FinishedSweep { backend, round, last } = sweep;
    match sweeps.iter_mut().find(|sweep| sweep.backend == backend) {
        Some(sweep) if sweep.done == round => {
            sweep.done = sweep.done.saturating_add(1);
            sweep.finished |= last;
        }
        None if round == 0 => sweeps.push(Sweep { backend, done: 1, finished: last }),
        Some(_) | None => return Ok(Response::Done),
    }
    if is_finished(context.tables, sweeps) {
        row.state = EpochState::Swept;
    }
    rows::put(context.tables, row_key.to_vec(), &row);
    Ok(Response::Done)
}

/// Whether some backend was swept for the last time, and so was every other that is not lost or
/// removed.
fn is_finished(reader: &dyn Reader, sweeps: &[Sweep]) -> bool {
    let finished = |id: BackendId| sweeps.iter().any(|sweep| sweep.finished && sweep.backend == id);
    sweeps.iter().any(|sweep| sweep.finished)
        && rows::shard_backends(reader)
            .into_iter()
            .all(|(id, backend)| backend.state.is_gone() || finished(id))
}

/// Marks epochs as `Swept` that waited only for a backend that is now lost or removed.
pub(crate) fn skip_gone_backends(context: &mut Context<'_>) {
    for mut row in rows::all::<Epoch>(context.tables, &key::all(Prefix::Epoch)) {
        if let EpochState::Closed { sweeps, .. } = &row.state
            && is_finished(context.tables, sweeps)
        {
            row.state = EpochState::Swept;
            rows::put(context.tables, key::epoch_of(&row), &row);
        }
    }
}

/// Reads a page of a swept epoch's blob rows and deletes the spent ones. After the last page, the
/// epoch's own row goes too. Live and garbage rows stay, since they lead from a backend to its
/// objects. The epoch's row keeps where the page ended, so that the next one starts there. No row
/// before that point can become spent later: `blob::collected` deletes the rows of swept epochs.
pub(crate) fn prune(context: &mut Context<'_>, row_key: &[u8], limit: u32) -> ApplyResult {
    let Some(mut row) = rows::get::<Epoch>(context.tables, row_key) else {
        return Ok(Response::Pruned { more: false });
    };
    if row.state != EpochState::Swept {
        return Err(Rejection::Malformed);
    }
    let limit = usize::try_from(limit.max(1)).unwrap_or(usize::MAX);
    let page = blob_page(context, &row, limit);
    for (location, spent) in &page {
        if *spent {
            context.tables.delete(&key::blob(*location));
        }
    }
    let more = page.len() >= limit;
    if more {
        row.pruned = page.last().map(|(location, _)| *location);
        rows::put(context.tables, row_key.to_vec(), &row);
    } else {
        context.tables.delete(row_key);
    }
    Ok(Response::Pruned { more })
}

/// The next blob rows of an epoch on all backends, lost and removed ones included, and whether each
/// is spent.
fn blob_page(context: &Context<'_>, row: &Epoch, limit: usize) -> Vec<(Location, bool)> {
    let mut page: Vec<(Location, bool)> = Vec::new();
    for (backend, _) in rows::shard_backends(context.tables) {
        let prefix = key::blobs_of_epoch(backend, row.generation, context.group, row.node, row.id);
        let after = row.pruned.map(key::blob).filter(|after| *after >= prefix);
        let rows =
            rows::after_row(context.tables, &prefix, after).filter_map(|(row_key, value)| {
                let blob: BlobRow = rows::decode(&row_key, &value);
                Some((key::split_blob(&row_key)?, blob.state == BlobState::Spent))
            });
        page.extend(rows.take(limit.saturating_sub(page.len())));
    }
    page
}
