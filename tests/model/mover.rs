//! Moves bytes without a client, like the repair worker (P1 to P3): a copy is read and written
//! elsewhere, and a command adds it or puts it in place of another. Surplus copies are dropped.

use vaultaire_proto::BackendId;
use vaultaire_proto::object::Location;

use crate::gateway;
use crate::model::Protocol;
use crate::shard;
use crate::world::{Attempt, Purpose, Stage, World};

#[derive(Clone, Copy, Debug)]
pub struct CopyPlan {
    pub beside: Location,
    pub to: BackendId,
    pub replaces: bool,
}

/// P1: reads a copy. Its checksum is compared with the row, so wrong bytes are not copied.
pub fn copy(protocol: &Protocol, world: &mut World, gateway: usize, copy: CopyPlan) {
    let Some(head) = &world.shard.view.head else { return };
    let Some(stored) = world.stored.get(&copy.beside) else { return };
    if shard::etag(stored.bytes) != head.etag {
        return;
    }
    let CopyPlan { beside, to, replaces } = copy;
    let purpose = Purpose::Copy { bytes: stored.bytes, beside, replaces };
    let place = gateway::fresh_place(protocol, world, gateway, to);
    world.attempts.push(Attempt {
        place,
        stage: Stage::Uploading,
        uploads: 1 + protocol.bounds.resends,
        commands: 0,
        ..Attempt::proposed(&protocol.bounds, purpose, gateway, u8::MAX)
    });
}

/// Drops a copy that is surplus according to the current rows.
pub fn discard(protocol: &Protocol, world: &mut World, copy: Location) {
    let purpose = Purpose::Drop { copy };
    world.attempts.push(Attempt::proposed(&protocol.bounds, purpose, 0, u8::MAX));
}
