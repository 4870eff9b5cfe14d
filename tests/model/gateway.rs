//! Clients and gateways. A request is first uploaded as bytes and then proposed as a command, as in
//! `router`, with all delays and losses that can happen in between.

use vaultaire_proto::id::form::BlobForm;
use vaultaire_proto::object::Location;
use vaultaire_proto::{BackendId, BlobKey, Response};

use crate::bounds::RequestKind;
use crate::fault::Fault;
use crate::model::Protocol;
use crate::shard::{self, GENERATION, LogPosition, Proposal, SHARD};
use crate::worker;
use crate::world::{Attempt, Purpose, Stage, StoredBytes, World, node};

/// A gateway opens an epoch, which closes the epochs that it had before its last restart.
pub fn open(protocol: &Protocol, world: &mut World, gateway: usize, heard: bool) {
    let state = &world.gateways[gateway];
    // The number of the epoch is also its log index.
    let place = LogPosition { index: state.epochs + 1, now: world.now, not_after: u8::MAX };
    let proposal = Proposal::Open { node: node(gateway), incarnation: state.crashes };
    let (shard, response) = protocol.log.append(&world.shard, proposal, place);
    let Response::EpochOpened { epoch, .. } = response else {
        unreachable!("the newest life of a gateway may open an epoch: {response:?}")
    };
    world.shard = shard;
    let gateway = &mut world.gateways[gateway];
    gateway.epochs += 1;
    if heard {
        gateway.open = Some((epoch, 0));
    }
}

pub fn begin(protocol: &Protocol, world: &mut World, request: usize, gateway: usize) {
    let now = world.now;
    world.requests[request].began.get_or_insert(now);
    let purpose = Purpose::Serve { request };
    let mut attempt = Attempt::proposed(&protocol.bounds, purpose, gateway, now);
    match protocol.bounds.requests[request] {
        RequestKind::Delete => {}
        RequestKind::Put | RequestKind::Create => {
            let [backend, ..] = shard::BACKENDS;
            attempt.place = fresh_place(protocol, world, gateway, backend);
            attempt.stage = Stage::Uploading;
            attempt.uploads = 1 + protocol.bounds.resends;
            attempt.commands = 0;
        }
    }
    world.attempts.push(attempt);
}

/// A new key in the gateway's current epoch.
pub fn fresh_place(
    protocol: &Protocol,
    world: &mut World,
    gateway: usize,
    backend: BackendId,
) -> Option<Location> {
    let (epoch, given) = world.gateways[gateway].open.as_mut()?;
    let seq = u64::from(*given);
    match protocol.fault {
        Some(Fault::KeyReuse | Fault::StaleCollector) => {}
        _ => *given += 1,
    }
    let key = BlobKey {
        generation: GENERATION,
        shard: SHARD,
        node: node(gateway),
        epoch: *epoch,
        seq,
        form: BlobForm::Single,
    };
    Some(Location { backend, key })
}

pub fn arrive(protocol: &Protocol, world: &mut World, attempt: usize) {
    let state = &mut world.attempts[attempt];
    state.uploads -= 1;
    let zombie = state.stage == Stage::Over;
    let waited_for = state.stage == Stage::Uploading;
    let (bytes, source) = match state.purpose {
        Purpose::Serve { request } => (request, None),
        Purpose::Copy { bytes, beside, replaces } => (bytes, replaces.then_some(beside)),
        Purpose::Drop { .. } => unreachable!("nothing is uploaded to let go of something"),
    };
    if let Some(place) = state.place {
        world.stored.insert(place, StoredBytes { bytes, zombie });
    }
    if waited_for {
        propose(protocol, world, attempt);
    }
    if let (Some(source), Some(Fault::SourceDeletedFirst)) = (source, protocol.fault) {
        worker::remove(world, source);
    }
}

/// Sends the command of an attempt with all its repetitions. For the log it makes no difference
/// whether a repetition follows a failure or a delay.
pub fn propose(protocol: &Protocol, world: &mut World, attempt: usize) {
    let state = &mut world.attempts[attempt];
    state.stage = Stage::Proposed;
    state.commands = 1 + protocol.bounds.repeats;
}

pub fn crash(world: &mut World, gateway: usize) {
    let state = &mut world.gateways[gateway];
    state.crashes += 1;
    state.open = None;
    for attempt in &mut world.attempts {
        if attempt.gateway == gateway {
            attempt.stage = Stage::Over;
        }
    }
}
