//! The steps that are possible in a world. The checker tries them in every order.

use vaultaire_proto::object::Location;
use vaultaire_proto::{BackendId, EpochId, NodeId};

use crate::bounds::{RequestKind, Workers};
use crate::fault::Fault;
use crate::model::Protocol;
use crate::shard;
use crate::view::{BlobPhase, EpochPhase};
use crate::world::{EpochOf, Purpose, Stage, WorkerTask, World};

/// One step. `heard` says whether the one who started it learns of its result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// A gateway opens a write epoch.
    Open { gateway: usize, heard: bool },
    /// A client's request or retry reaches a gateway.
    Begin { request: usize, gateway: usize },
    /// A worker reads a copy and begins to write another one. It may act on this much later.
    Copy { gateway: usize, beside: Location, to: BackendId, replaces: bool },
    /// A worker reads that there are several copies, and decides to drop one.
    Discard { copy: Location },
    /// An upload arrives completely at the backend. The waiting gateway then proposes.
    Arrive { attempt: usize },
    /// All uploads of an attempt that have not arrived are lost.
    Vanish { attempt: usize },
    /// The gateway stops waiting for an upload, because its client has gone or the time is up.
    Abandon { attempt: usize },
    /// A fault: a gateway proposes before its bytes have arrived.
    ProposeEarly { attempt: usize },
    /// A copy of a command is committed and applied.
    Apply { attempt: usize, heard: bool },
    /// An epoch is closed, by its gateway or by another node. The gateway may still write under it.
    Close { node: NodeId, epoch: EpochId },
    /// A gateway crashes and restarts.
    Crash { gateway: usize },
    /// Time passes.
    Tick,
    /// Another node becomes leader. The former leader does not know yet.
    Elect,
    /// The leader's collector reads the garbage on a backend.
    TakeGarbage { backend: BackendId },
    /// The leader's sweeper lists a closed epoch on a backend, and looks up the keys' rows.
    TakeSweep { node: NodeId, epoch: EpochId, backend: BackendId },
    /// A worker deletes what it found before.
    Delete { worker: usize },
    /// A worker commits that it has deleted. If it does not hear the answer, it may commit again.
    Commit { worker: usize, heard: bool },
    /// A worker forgets its task, and never reports what it deleted.
    Drop { worker: usize },
    /// A page of rows of a swept epoch is removed.
    Prune { node: NodeId, epoch: EpochId },
}

pub fn possible(protocol: &Protocol, world: &World, actions: &mut Vec<Action>) {
    gateways(protocol, world, actions);
    clients(protocol, world, actions);
    movers(protocol, world, actions);
    for attempt in 0..world.attempts.len() {
        attempts(protocol, world, attempt, actions);
    }
    epochs(protocol, world, actions);
    workers(protocol, world, actions);
    if world.now < protocol.bounds.ticks {
        actions.push(Action::Tick);
    }
}

fn gateways(protocol: &Protocol, world: &World, actions: &mut Vec<Action>) {
    let bounds = &protocol.bounds;
    for (gateway, state) in world.gateways.iter().enumerate() {
        if state.epochs < bounds.epochs[gateway] {
            actions.push(Action::Open { gateway, heard: true });
            // An epoch that the gateway does not know of is only useful if it can open another.
            if state.epochs + 1 < bounds.epochs[gateway] {
                actions.push(Action::Open { gateway, heard: false });
            }
        }
        if state.crashes < bounds.crashes[gateway] && state.epochs > 0 {
            actions.push(Action::Crash { gateway });
        }
    }
}

fn clients(protocol: &Protocol, world: &World, actions: &mut Vec<Action>) {
    let bounds = &protocol.bounds;
    let served = |purpose: &Purpose| matches!(purpose, Purpose::Serve { .. });
    if begun(world, served) >= bounds.attempts {
        return;
    }
    for (request, state) in world.requests.iter().enumerate() {
        let made = begun(world, |purpose| *purpose == Purpose::Serve { request });
        // A client repeats a request for less time than the shard remembers it.
        let patient = protocol.fault == Some(Fault::ClientTooPatient)
            || state.began.is_none_or(|began| world.now <= began + 1);
        if state.answer.is_some() || made >= usize::from(bounds.tries) || !patient {
            continue;
        }
        let kind = bounds.requests[request];
        // Identical requests begin in their order. Other orders lead to equivalent worlds.
        let alike = |former: usize| bounds.requests[former] == kind;
        if (0..request).any(|former| alike(former) && world.requests[former].began.is_none()) {
            continue;
        }
        let decides = protocol.fault == Some(Fault::ConditionAtGateway);
        if decides && kind == RequestKind::Create && world.shard.view.head.is_some() {
            continue;
        }
        for (gateway, state) in world.gateways.iter().enumerate() {
            // A DELETE is the same at every gateway.
            let possible = match kind {
                RequestKind::Put | RequestKind::Create => state.open.is_some(),
                RequestKind::Delete => gateway == 0,
            };
            if possible {
                actions.push(Action::Begin { request, gateway });
            }
        }
    }
}

/// The number of attempts with a given purpose.
fn begun(world: &World, of: impl Fn(&Purpose) -> bool) -> usize {
    world.attempts.iter().filter(|attempt| of(&attempt.purpose)).count()
}

/// The changes of copies that workers of any node may start, possibly after reading stale rows.
/// Here they read the current rows and act later. The new key is assigned at the read instead of
/// the write, which makes no observable difference.
fn movers(protocol: &Protocol, world: &World, actions: &mut Vec<Action>) {
    let bounds = &protocol.bounds;
    let copies = world.shard.view.copies();
    let copied = begun(world, |purpose| matches!(purpose, Purpose::Copy { .. }));
    if copied < usize::from(bounds.copies) {
        for (gateway, state) in world.gateways.iter().enumerate() {
            if state.open.is_some() {
                for (beside, to, replaces) in moves(copies, bounds.backends) {
                    actions.push(Action::Copy { gateway, beside, to, replaces });
                }
            }
        }
    }
    let dropped = begun(world, |purpose| matches!(purpose, Purpose::Drop { .. }));
    if dropped < usize::from(bounds.drops) && copies.len() > 1 {
        actions.extend(copies.iter().map(|copy| Action::Discard { copy: *copy }));
    }
}

/// The possible copies: the source, the target backend, and whether the new copy replaces the
/// source. With a single backend, copies move within it. With several, no backend gets two.
fn moves(copies: &[Location], backends: u8) -> impl Iterator<Item = (Location, BackendId, bool)> {
    let is_free =
        move |to: BackendId| backends == 1 || copies.iter().all(|copy| copy.backend != to);
    let free = shard::BACKENDS.into_iter().take(backends.into()).filter(move |to| is_free(*to));
    free.flat_map(move |to| {
        let replaced = copies.iter().map(move |copy| (*copy, to, true));
        let added = copies.first().filter(|_| backends > 1).map(|copy| (*copy, to, false));
        replaced.chain(added)
    })
}

fn attempts(protocol: &Protocol, world: &World, attempt: usize, actions: &mut Vec<Action>) {
    let state = &world.attempts[attempt];
    if state.uploads > 0 {
        actions.push(Action::Arrive { attempt });
        actions.push(Action::Vanish { attempt });
    }
    if state.stage == Stage::Uploading {
        if protocol.fault == Some(Fault::MetadataBeforeBytes) {
            actions.push(Action::ProposeEarly { attempt });
        }
        actions.push(Action::Abandon { attempt });
    }
    if state.commands > 0 {
        if state.stage == Stage::Proposed {
            actions.push(Action::Apply { attempt, heard: true });
        }
        actions.push(Action::Apply { attempt, heard: false });
    }
}

fn epochs(protocol: &Protocol, world: &World, actions: &mut Vec<Action>) {
    let free = world.tasks[world.leader].is_none();
    for epoch in &world.shard.view.epochs {
        let (node, id) = (epoch.node, epoch.id);
        match epoch.phase {
            EpochPhase::Open => {
                actions.push(Action::Close { node, epoch: id });
                if protocol.fault == Some(Fault::SweepOfOpenEpoch) && free {
                    let [backend, ..] = shard::BACKENDS;
                    actions.push(Action::TakeSweep { node, epoch: id, backend });
                }
            }
            EpochPhase::Closed(done) if free => {
                let sweeps = u32::from(protocol.bounds.sweeps);
                let there = shard::BACKENDS.into_iter().zip(done);
                for (backend, done) in there.take(protocol.bounds.backends.into()) {
                    let last = done + 1 == sweeps;
                    let due = !last || is_last_due(protocol, world, (node, id), backend);
                    if done < sweeps && due {
                        actions.push(Action::TakeSweep { node, epoch: id, backend });
                    }
                }
            }
            EpochPhase::Closed(_) => {}
            EpochPhase::Swept => actions.push(Action::Prune { node, epoch: id }),
        }
    }
}

/// The last sweep is due once no upload of the epoch can arrive any more, and commits about earlier
/// deletions have been applied or have expired.
fn is_last_due(protocol: &Protocol, world: &World, epoch: EpochOf, backend: BackendId) -> bool {
    let arriving = world.is_written(epoch, backend);
    let collecting = world.is_collected_early(epoch, backend);
    match protocol.fault {
        Some(Fault::SweepWithoutGrace) => true,
        Some(Fault::CollectedTooLate) => !arriving,
        _ => !arriving && !collecting,
    }
}

fn workers(protocol: &Protocol, world: &World, actions: &mut Vec<Action>) {
    if protocol.bounds.workers == Workers::OnTwoNodes {
        actions.push(Action::Elect);
    }
    if world.tasks[world.leader].is_none() {
        let all = protocol.fault == Some(Fault::CollectorIgnoresRows);
        for backend in shard::BACKENDS {
            let blobs = world.shard.view.blobs.iter();
            let mut there = blobs.filter(|(place, _)| place.backend == backend);
            if there.any(|(_, life)| all || *life == BlobPhase::Garbage) {
                actions.push(Action::TakeGarbage { backend });
            }
        }
    }
    for (worker, work) in world.tasks.iter().enumerate() {
        let deleted = match work {
            None => continue,
            Some(WorkerTask::Collect { deleted, .. } | WorkerTask::Sweep { deleted, .. }) => {
                *deleted
            }
        };
        match deleted {
            // A task that was only read has no effect yet, so dropping it makes no difference.
            false => actions.push(Action::Delete { worker }),
            true => actions.extend([
                Action::Commit { worker, heard: true },
                Action::Commit { worker, heard: false },
                Action::Drop { worker },
            ]),
        }
    }
}
