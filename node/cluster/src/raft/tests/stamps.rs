//! Writes still succeed when the wall clock is set back.

use std::sync::Arc;

use vaultaire_proto::time::ManualClock;
use vaultaire_proto::{Catalog, Clock, Preconditions, Response};

use super::World;
use crate::runtime::clock::{NodeClock, SettableClock};

const START: u64 = 1_700_000_000_000;
const MINUTE_MS: u64 = 60_000;

fn clock(wall: &Arc<SettableClock>) -> Arc<NodeClock> {
    NodeClock::new(wall.clone(), Arc::new(ManualClock::default()))
}

/// Puts objects with a deadline, as the router sets one, but a shorter one.
async fn put(world: &World, clock: &NodeClock, keys: [&str; 5]) {
    for key in keys {
        let mut put = world.put(key, 1, Preconditions::default());
        put.not_after = clock.now().plus_ms(MINUTE_MS);
        let response = world.catalog.commit(put).await.unwrap();
        assert!(matches!(response, Response::Put(_)), "{response:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_go_on_when_the_clock_is_set_back() {
    let folder = tempfile::tempdir().unwrap();
    let wall = Arc::new(SettableClock::default());
    wall.set(START);
    let before = clock(&wall);
    let world = World::start_by(Arc::clone(&before), &folder).await;
    put(&world, &before, ["a", "b", "c", "d", "e"]).await;
    wall.set(START - 5 * MINUTE_MS);
    put(&world, &before, ["f", "g", "h", "i", "j"]).await;
    world.stop().await;
    // The next start has a clock that is an hour behind from the beginning.
    wall.set(START - 60 * MINUTE_MS);
    let after = clock(&wall);
    let world = World::start_by(Arc::clone(&after), &folder).await;
    assert!(after.now() >= before.now());
    put(&world, &after, ["k", "l", "m", "n", "o"]).await;
    world.stop().await;
}
