//! The invariants, named as in `.github/ARCHITECTURE.md`, and the situations that a search must reach.
//! Without those, a search that finds no violation would mean little.

use std::collections::BTreeSet;

use stateright::Property;
use vaultaire_proto::object::Location;

use crate::bounds::{Bounds, RequestKind, Workers};
use crate::model::Protocol;
use crate::shard;
use crate::view::{BlobPhase, EpochPhase};
use crate::world::{AnswerKind, Observation, Request, World};

pub const I1: &str = "I1 a visible version has its bytes";
pub const I2: &str = "I2 a backend key is given out once";
pub const I3: &str = "I3 no bytes of a live blob are deleted";
pub const I4: &str = "I4 every key at the backend is somebody's";
pub const I4_IN_THE_END: &str = "I4 when all is quiet, nothing is left but what is visible";
pub const I5: &str = "I5 a condition holds when its write takes effect";
pub const I6: &str = "I6 a request takes effect once, and its answer says what happened";
pub const I9: &str = "I9 a placement epoch grows with every change of copies";
pub const MOVES: &str = "what moves bytes changes no version";
pub const I7: &str = "I7 nothing is committed through a closed epoch";
pub const ROWS: &str = "the rows agree with each other";

/// All invariants, and the situations that are reachable within the bounds.
pub fn of(protocol: &Protocol) -> Vec<Property<Protocol>> {
    let mut all = vec![
        Property::always(I1, bytes_are_there),
        Property::always(I2, keys_differ),
        Property::always(I3, |_, world: &World| !world.saw(Observation::LiveBytesDeleted)),
        Property::always(I4, keys_have_owners),
        Property::always(I4_IN_THE_END, |_, world: &World| !world.is_quiet() || is_clean(world)),
        Property::always(I5, |_, world: &World| !world.saw(Observation::ConditionIgnored)),
        Property::always(I6, |_, world: &World| world.requests.iter().all(once)),
        Property::always(I7, |_, world: &World| !world.saw(Observation::ThroughClosedEpoch)),
        Property::always(I9, |_, world: &World| !world.saw(Observation::PlaceEpochKept)),
        Property::always(MOVES, |_, world: &World| !world.saw(Observation::VersionMoved)),
        Property::always(ROWS, |_, world: &World| world.shard.view.violation.is_none()),
    ];
    if protocol.fault.is_none() {
        all.extend(reachable(&protocol.bounds));
    }
    all
}

fn reachable(bounds: &Bounds) -> Vec<Property<Protocol>> {
    let mut all = Vec::new();
    let mut reach = |within: bool, name: &'static str, met: fn(&Protocol, &World) -> bool| {
        if within {
            all.push(Property::sometimes(name, met));
        }
    };
    reach(true, "a zombie upload is swept", |_, w| w.saw(Observation::ZombieSwept));
    reach(true, "bytes of a closed epoch are refused", |_, w| w.saw(Observation::EpochClosed));
    reach(true, "all is quiet and an object is visible", |_, w| {
        w.is_quiet() && w.shard.view.head.is_some()
    });
    let repeats = bounds.repeats > 0;
    reach(repeats, "a repeated proposal is answered from memory", |_, w| {
        w.saw(Observation::RepeatAnswered)
    });
    reach(
        bounds.has_earlier_release(),
        "a retry with new bytes is answered from memory",
        |_, w| w.saw(Observation::RetryAnswered),
    );
    let creates = bounds.requests.contains(&RequestKind::Create);
    reach(creates, "a condition fails", |_, w| w.saw(Observation::Refused));
    reach(bounds.ticks > 0, "a command comes too late", |_, w| w.saw(Observation::Late));
    reach(bounds.ticks > 1 && repeats, "an outcome is no longer known", |_, w| {
        w.saw(Observation::OutcomeUnknown)
    });
    let (deposes, several) = (bounds.workers == Workers::OnTwoNodes, bounds.requests.len() > 1);
    reach(deposes, "a deposed sweeper deletes", |_, w| w.saw(Observation::DeposedSweeper));
    reach(deposes && several, "a deposed collector deletes", |_, w| {
        w.saw(Observation::DeposedCollector)
    });
    if bounds.copies == 0 {
        return all;
    }
    reach(true, "a copy takes the place of another", |_, w| w.saw(Observation::CopyReplaced));
    reach(true, "a copy of a closed epoch is refused", |_, w| w.saw(Observation::CopyRefused));
    reach(several || bounds.copies > 1, "a copy comes too late and is refused", |_, w| {
        w.saw(Observation::Superseded)
    });
    reach(repeats, "a copy is proposed again and known", |_, w| w.saw(Observation::CopyRepeated));
    let two = bounds.backends > 1;
    reach(two, "a copy comes beside another", |_, w| w.saw(Observation::CopyAdded));
    reach(two, "all is quiet and there are two copies", |_, w| {
        w.is_quiet() && w.shard.view.copies().len() > 1
    });
    reach(bounds.drops > 0, "a copy is let go of", |_, w| w.saw(Observation::CopyDropped));
    reach(bounds.drops > 1, "the last copy is kept", |_, w| w.saw(Observation::LastCopyKept));
    all
}

/// I1. The bytes must be those that were committed, not others written under the same key.
fn bytes_are_there(_: &Protocol, world: &World) -> bool {
    let Some(head) = &world.shard.view.head else { return true };
    let is_there = |copy: &Location| {
        world.stored.get(copy).is_some_and(|stored| shard::etag(stored.bytes) == head.etag)
    };
    !head.copies.is_empty() && head.copies.iter().all(is_there)
}

fn keys_differ(_: &Protocol, world: &World) -> bool {
    let attempts = &world.attempts;
    attempts.iter().enumerate().all(|(place, attempt)| {
        attempt.place.is_none()
            || attempts.iter().skip(place + 1).all(|other| other.place != attempt.place)
    })
}

/// I4. A key without an owner would stay forever, since nothing looks for it.
fn keys_have_owners(protocol: &Protocol, world: &World) -> bool {
    let view = &world.shard.view;
    world.stored.keys().all(|place| match view.blobs.get(place) {
        Some(BlobPhase::Live | BlobPhase::Garbage) => true,
        Some(BlobPhase::Spent) | None => match view.phase(place.key.node, place.key.epoch) {
            Some(EpochPhase::Open) => true,
            Some(EpochPhase::Closed(done)) => {
                let mut swept = shard::BACKENDS.into_iter().zip(done);
                let sweeps = u32::from(protocol.bounds.sweeps);
                swept.any(|(backend, done)| backend == place.backend && done < sweeps)
            }
            Some(EpochPhase::Swept) | None => false,
        },
    })
}

/// Whether the backends and the blob rows hold the copies of the visible version, and nothing else.
fn is_clean(world: &World) -> bool {
    let view = &world.shard.view;
    let visible: BTreeSet<Location> = view.copies().iter().copied().collect();
    world.stored.keys().eq(&visible)
        && view.blobs.keys().eq(&visible)
        && view.blobs.values().all(|life| *life == BlobPhase::Live)
}

/// I6: at most one change, none after the answer, and an answer that matches the change.
fn once(request: &Request) -> bool {
    if request.changes > 1 || request.contradicted {
        return false;
    }
    let Some(answer) = request.answer else { return true };
    let truthful = match answer.kind {
        AnswerKind::Put(version) => answer.changes == 1 && request.made == Some(version),
        AnswerKind::Deleted => true,
        AnswerKind::Refused(_) => request.changes == 0,
    };
    truthful && answer.changes == request.changes
}
