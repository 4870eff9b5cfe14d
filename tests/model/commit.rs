//! The commit of a command: its effect on the shard, the observations that follow, and the answer.

use std::sync::Arc;

use vaultaire_proto::object::Location;
use vaultaire_proto::{Rejection, Response};

use crate::bounds::RequestKind;
use crate::model::Protocol;
use crate::shard::{self, LogPosition, Proposal, Shard};
use crate::view::{BlobPhase, EpochPhase, View};
use crate::world::{Answer, AnswerKind, Attempt, Observation, Observations, Purpose, Stage, World};

/// Commits and applies one copy of an attempt's command.
pub fn apply(protocol: &Protocol, world: &mut World, attempt: usize, heard: bool) {
    let before = Arc::clone(&world.shard);
    let state = world.attempts[attempt].clone();
    let proposal = proposal(protocol, &state);
    let (index, not_after) = (world.versions + 1, state.not_after);
    let place = LogPosition { index, now: world.now, not_after };
    let (after, response) = protocol.log.append(&before, proposal, place);
    world.attempts[attempt].commands -= 1;
    look(world, &before, &after, &state);
    match state.purpose {
        Purpose::Serve { request } => {
            let create = protocol.bounds.requests[request] == RequestKind::Create;
            let (before, after) = (&before.view, &after.view);
            served(&mut world.observed, before, after, &response, state.place, create);
            count(world, before, after, request);
        }
        Purpose::Copy { replaces, .. } => copied(&mut world.observed, &response, replaces),
        Purpose::Drop { copy } => {
            let last = after.view.copies() == [copy];
            dropped(&mut world.observed, &response, last);
        }
    }
    world.shard = after;
    if heard {
        hear(world, attempt, &state, &response);
    }
}

fn proposal(protocol: &Protocol, attempt: &Attempt) -> Proposal {
    let scoped = !protocol.bounds.has_earlier_release();

    match (attempt.purpose, attempt.place) {
        (Purpose::Serve { request }, Some(blob)) => {
            let create = protocol.bounds.requests[request] == RequestKind::Create;
            Proposal::Put { request, blob, create, scoped }
        }
        (Purpose::Serve { request }, None) => Proposal::Delete { request, scoped },
        (Purpose::Copy { bytes, beside, replaces }, Some(new)) => {
            Proposal::Copy { bytes, new, beside, replaces }
        }
        (Purpose::Copy { .. }, None) => unreachable!("a copy has a place"),
        (Purpose::Drop { copy }, _) => Proposal::Drop { copy },
    }
}

/// Records observations that must never occur.
fn look(world: &mut World, before: &Shard, after: &Shard, attempt: &Attempt) {
    let observed = &mut world.observed;
    if let Some(place) = attempt.place {
        let known = before.view.blobs.contains_key(&place);
        let live = after.view.blobs.get(&place) == Some(&BlobPhase::Live);
        let open = before.view.phase(place.key.node, place.key.epoch) == Some(EpochPhase::Open);
        if live && !known && !open {
            observed.add(Observation::ThroughClosedEpoch);
        }
    }
    let moved = before.view.visible() != after.view.visible();
    if moved && !matches!(attempt.purpose, Purpose::Serve { .. }) {
        observed.add(Observation::VersionMoved);
    }
    if let (false, Some(former), Some(head)) = (moved, &before.view.head, &after.view.head)
        && former.copies != head.copies
        && former.place_epoch >= head.place_epoch
    {
        observed.add(Observation::PlaceEpochKept);
    }
}

/// Records the result of a client's command. `create` says whether it was a conditional PUT.
fn served(
    observed: &mut Observations,
    before: &View,
    after: &View,
    response: &Response,
    place: Option<Location>,
    create: bool,
) {
    let changed = before.visible() != after.visible();
    let life = |view: &View| place.and_then(|place| view.blobs.get(&place).copied());
    match response {
        Response::Put(_) if life(before).is_some() && !changed => {
            observed.add(Observation::RepeatAnswered)
        }
        Response::Put(_) if life(after) == Some(BlobPhase::Garbage) && !changed => {
            observed.add(Observation::RetryAnswered);
        }
        Response::Rejected(rejection) => match rejection {
            Rejection::EpochClosed => observed.add(Observation::EpochClosed),
            Rejection::Expired => observed.add(Observation::Late),
            Rejection::Unknown => observed.add(Observation::OutcomeUnknown),
            Rejection::PreconditionFailed => observed.add(Observation::Refused),
            other => unreachable!("nothing asks for {other}"),
        },
        _ => {}
    }
    if changed && create && before.head.is_some() {
        observed.add(Observation::ConditionIgnored);
    }
}

fn copied(observed: &mut Observations, response: &Response, replaces: bool) {
    match (response, replaces) {
        (Response::Done, false) => observed.add(Observation::CopyAdded),
        (Response::Done, true) => observed.add(Observation::CopyReplaced),
        (Response::Rejected(Rejection::EpochClosed), _) => observed.add(Observation::CopyRefused),
        (Response::Rejected(Rejection::Unknown), _) => observed.add(Observation::CopyRepeated),
        (Response::Rejected(Rejection::Superseded), _) => observed.add(Observation::Superseded),
        (other, _) => unreachable!("nothing asks for {other:?}"),
    }
}

/// Records the result of dropping a copy. `last` says whether it was the only one.
fn dropped(observed: &mut Observations, response: &Response, last: bool) {
    match response {
        Response::Done => observed.add(Observation::CopyDropped),
        Response::Rejected(Rejection::Superseded) if last => {
            observed.add(Observation::LastCopyKept)
        }
        Response::Rejected(Rejection::Superseded) => {}
        other => unreachable!("nothing asks for {other:?}"),
    }
}

fn count(world: &mut World, before: &View, after: &View, request: usize) {
    if before.visible() == after.visible() {
        return;
    }
    let state = &mut world.requests[request];
    state.changes = (state.changes + 1).min(2);
    if let Some(head) = &after.head {
        state.made = Some(head.version);
        world.versions += 1;
        debug_assert_eq!(head.etag, shard::etag(request), "the bytes of this request");
    }
}

/// Delivers the answer to the waiting gateway and, if it is definite, to the client.
fn hear(world: &mut World, attempt: usize, state: &Attempt, response: &Response) {
    world.attempts[attempt].stage = Stage::Over;
    if let Response::Rejected(Rejection::EpochClosed) = response {
        let gateway = &mut world.gateways[state.gateway];
        let closed = state.place.map(|place| place.key.epoch);
        gateway.open = gateway.open.filter(|(epoch, _)| Some(*epoch) != closed);
    }
    // Workers read the rows again, whatever the answer was.
    let Purpose::Serve { request } = state.purpose else { return };
    let kind = match response {
        Response::Put(put) => AnswerKind::Put(put.version),
        Response::Deleted(_) => AnswerKind::Deleted,
        Response::Rejected(Rejection::PreconditionFailed) => {
            AnswerKind::Refused(Rejection::PreconditionFailed)
        }
        // The client does not learn the outcome, as if no answer had come.
        _ => return,
    };
    let request = &mut world.requests[request];
    match request.answer {
        None => request.answer = Some(Answer { kind, changes: request.changes }),
        Some(former) => request.contradicted |= former.kind != kind,
    }
}
