//! The mass-deletion guard alone and with the workers that ask it, in tokio's paused time.

use std::sync::Arc;

use parking_lot::RwLock;
use vaultaire_proto::object::{Blob, Location};
use vaultaire_runtime::metrics::{self, Metrics};
use vaultaire_storage::backends::memory::Memory;
use vaultaire_storage::backends::memory::faults::Faults;

use super::*;
use crate::data::DataContext;
use crate::garbage::collector::Collector;
use crate::garbage::hanging_backend::HangingBackend;
use crate::garbage::tests::{RATE, add_memory, collect, garbage, is_unswept, quick, swap, sweep};
use crate::world::{SHARD, TestCluster};

const OLD: &[u8] = b"1234";
const LIVE: &[u8] = b"1234567890";
const HUGE: &[u8] = b"12345678901234567890";

/// Allows half of the live bytes, without a floor: five of the ten bytes of `LIVE`, and so one of
/// several `OLD`.
fn half() -> GcSettings {
    GcSettings { guard_percent: 50, guard_floor_bytes: 0, ..quick() }
}

/// Creates due garbage with these contents, in this order, and `LIVE` as the live object.
async fn with_garbage(world: &TestCluster, replaced: &[&'static [u8]]) -> Vec<Location> {
    let mut garbage = Vec::new();
    for bytes in replaced {
        garbage.push(world.put("a", bytes).await);
        world.clock.advance_ms(1);
    }
    world.put("a", LIVE).await;
    world.clock.advance_ms(501);
    garbage
}

async fn with_orphans(world: &TestCluster, count: usize) -> Vec<Location> {
    world.put("a", LIVE).await;
    let mut orphans = Vec::new();
    for _ in 0..count {
        orphans.push(world.upload(OLD).await.copies[0]);
    }
    world.close_epoch().await;
    world.clock.advance_ms(1000);
    orphans
}

async fn left(world: &TestCluster, of: &[Location]) -> usize {
    let mut left = 0;
    for location in of {
        left += usize::from(world.holds(*location).await);
    }
    left
}

fn is_held(world: &TestCluster) -> bool {
    world.context.deletion_guard.is_held(SHARD, world.backend_id())
}

fn deleted_bytes(world: &TestCluster) -> u64 {
    let account = world.context.deletion_guard.account.lock();
    account.windows[&(world.backend_id(), SHARD)].deleted_bytes
}

#[test]
fn a_share_of_what_is_alive_may_go_or_a_part_of_the_floor() {
    let deletion_guard = |guard_percent| {
        DeletionGuard::new(&GcSettings { guard_percent, guard_floor_bytes: 100, ..quick() }, 4)
    };
    assert_eq!(deletion_guard(50).allowance(1000), 500);
    assert_eq!(deletion_guard(50).allowance(51), 25);
    assert_eq!(deletion_guard(0).allowance(u64::MAX), 25);
    assert_eq!(deletion_guard(50).allowance(u64::MAX), u64::MAX / 2);
}

#[tokio::test(start_paused = true)]
async fn what_is_over_the_allowance_stays_with_all_that_follows() {
    let mut window = Window::new(20, 10);
    assert_eq!(window.admit(&[4, 6]), 2, "all of the allowance may go");
    let mut window = Window::new(20, 10);
    assert_eq!(window.admit(&[4, 4, 4, 1]), 2);
    assert!(window.held);
    assert_eq!(window.admit(&[1]), 0, "held is held, also for what would fit");
    assert_eq!(window.deleted_bytes, 8);
}

#[tokio::test(start_paused = true)]
async fn one_blob_larger_than_the_allowance_goes_in_each_window() {
    let mut window = Window::new(20, 10);
    assert_eq!(window.admit(&[5, 11, 11]), 2);
    assert!(window.held);
    let mut nothing = Window::new(0, 0);
    assert_eq!(nothing.admit(&[0, 7, 7]), 2);
}

#[tokio::test(start_paused = true)]
async fn what_was_given_back_may_go_again() {
    let mut window = Window::new(20, 10);
    assert_eq!(window.admit(&[6, 6]), 1);
    window.give_back(&[]);
    assert!(window.held, "nothing was given back");
    window.give_back(&[6]);
    assert_eq!((window.held, window.deleted_bytes), (false, 0));
    assert_eq!(window.admit(&[11]), 1);
    window.give_back(&[11]);
    assert_eq!(window.admit(&[11, 11]), 1, "the large one that failed is tried again");
}

#[tokio::test(start_paused = true)]
async fn an_hour_begins_anew_and_what_the_former_counted_is_not_given_back() {
    let world = TestCluster::new(half()).await;
    world.put("a", LIVE).await;
    let deletion_guard = &world.context.deletion_guard;
    let catalog = world.context.proposer.catalog();
    let ask = async |sizes: &[u64]| {
        deletion_guard.admit(catalog, SHARD, world.backend.as_ref(), sizes).await.unwrap()
    };
    let former = ask(&[5]).await;
    assert_eq!((former.count, ask(&[1]).await.count), (1, 0));
    tokio::time::advance(WINDOW - Duration::from_millis(1)).await;
    assert!(is_held(&world));
    assert_eq!(ask(&[1]).await.count, 0);
    tokio::time::advance(Duration::from_millis(1)).await;
    assert!(!is_held(&world));
    assert_eq!(ask(&[5]).await.count, 1);
    deletion_guard.give_back(&former, &[5]);
    assert_eq!(deleted_bytes(&world), 5);
}

#[tokio::test(start_paused = true)]
async fn every_shard_and_every_backend_has_an_account_of_its_own() {
    let world = TestCluster::new(half()).await;
    world.put("a", LIVE).await;
    let (deletion_guard, backend) = (&world.context.deletion_guard, world.backend.as_ref());
    let catalog = world.context.proposer.catalog();
    assert_eq!(deletion_guard.admit(catalog, SHARD, backend, &[5, 5]).await.unwrap().count, 1);
    let other = Memory::new(BackendId(world.backend_id().0 + 1), "other");
    assert_eq!(deletion_guard.admit(catalog, SHARD, &other, &[0, 5]).await.unwrap().count, 2);
    // A group that does not have the backend's row, like a shard that does not know it yet.
    let control = GroupId::CONTROL;
    assert_eq!(deletion_guard.admit(catalog, control, backend, &[5]).await.unwrap().count, 1);
    assert!(is_held(&world) && !deletion_guard.is_held(control, world.backend_id()));
    let led = deletion_guard.hold(world.backend_id(), |_| true).unwrap();
    let numbers = (led.shards, led.live_bytes, led.allowed_bytes, led.deleted_bytes, led.left);
    assert_eq!(numbers, (1, 10, 5, 5, WINDOW));
    assert_eq!(
        deletion_guard.hold(world.backend_id(), |_| false),
        None,
        "a former leader holds nothing"
    );
    assert_eq!(deletion_guard.hold(other.id(), |_| true), None);
}

#[tokio::test(start_paused = true)]
async fn garbage_over_the_allowance_stays_until_the_next_hour() {
    let world = TestCluster::new(half()).await;
    let replaced = with_garbage(&world, &[OLD, OLD, OLD]).await;
    for _ in 0..3 {
        collect(&world.context).await;
        let rows = garbage(&world, world.backend_id()).await.len();
        assert_eq!((left(&world, &replaced).await, rows), (2, 2));
        assert!(is_held(&world) && deleted_bytes(&world) == 4);
    }
    tokio::time::advance(WINDOW).await;
    collect(&world.context).await;
    assert_eq!(left(&world, &replaced).await, 1);
    tokio::time::advance(WINDOW).await;
    collect(&world.context).await;
    assert_eq!((left(&world, &replaced).await, is_held(&world)), (0, false));
}

#[tokio::test(start_paused = true)]
async fn other_backends_go_on() {
    let world = TestCluster::new(half()).await;
    let id = add_memory(&world, "other", None).await.id();
    let on_both = |mut blob: Blob| {
        blob.copies.push(Location { backend: id, ..blob.copies[0] });
        blob
    };
    world.reference("b", on_both(world.upload(OLD).await)).await;
    world.reference("b", on_both(world.upload(LIVE).await)).await;
    let replaced = with_garbage(&world, &[OLD, OLD, OLD, OLD, OLD]).await;
    collect(&world.context).await;
    assert!(is_held(&world));
    assert!(left(&world, &replaced).await > 0);
    assert!(garbage(&world, id).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn an_operator_lets_everything_go_for_an_hour() {
    let world = TestCluster::new(half()).await;
    let garbage = with_garbage(&world, &[OLD, OLD, OLD]).await;
    collect(&world.context).await;
    assert_eq!(left(&world, &garbage).await, 2);
    let deletion_guard = &world.context.deletion_guard;
    deletion_guard.release(BackendId(world.backend_id().0 + 1));
    collect(&world.context).await;
    assert_eq!(left(&world, &garbage).await, 2, "another backend was released");
    deletion_guard.release(world.backend_id());
    assert_eq!(deletion_guard.released_for(world.backend_id()), Some(RELEASE));
    collect(&world.context).await;
    assert_eq!(left(&world, &garbage).await, 0);
    tokio::time::advance(RELEASE).await;
    assert_eq!(deletion_guard.released_for(world.backend_id()), None);
    let garbage = with_garbage(&world, &[OLD, OLD]).await;
    collect(&world.context).await;
    // The former live object is the first garbage. It exceeds the allowance and is admitted.
    assert!(is_held(&world) && left(&world, &garbage).await == 2, "the brake takes hold again");
}

#[tokio::test(start_paused = true)]
async fn a_blob_larger_than_the_allowance_does_not_stay_for_ever() {
    let world = TestCluster::new(half()).await;
    let garbage = with_garbage(&world, &[HUGE, HUGE]).await;
    collect(&world.context).await;
    assert!(!world.holds(garbage[0]).await && world.holds(garbage[1]).await);
    tokio::time::advance(WINDOW).await;
    collect(&world.context).await;
    assert!(!world.holds(garbage[1]).await);
}

#[tokio::test(start_paused = true)]
async fn a_hundred_percent_take_the_guard_off() {
    let world = TestCluster::new(GcSettings { guard_percent: 100, ..half() }).await;
    let garbage = with_garbage(&world, &[HUGE, HUGE, HUGE]).await;
    collect(&world.context).await;
    assert_eq!(left(&world, &garbage).await, 0);
}

#[tokio::test(start_paused = true)]
async fn what_the_backend_did_not_delete_does_not_count() {
    let world = TestCluster::new(half()).await;
    let garbage = with_garbage(&world, &[OLD]).await;
    let faults = Faults { seed: 3, error_before: 1000, ..Faults::NONE };
    swap(&world, Arc::new(Memory::with_faults(world.backend_id(), "memory", faults)));
    for _ in 0..3 {
        collect(&world.context).await;
        assert_eq!((deleted_bytes(&world), is_held(&world)), (0, false));
    }
    swap(&world, Arc::new(HangingBackend(Memory::new(world.backend_id(), "memory"))));
    let mut collector = Collector::new(RATE);
    collector.step(&world.context).await;
    assert_eq!(deleted_bytes(&world), 4, "it counts before it goes");
    tokio::time::sleep(Duration::from_secs(61)).await;
    collector.step(&world.context).await;
    assert_eq!(deleted_bytes(&world), 0, "the batch was given up");
    swap(&world, world.backend.clone());
    collect(&world.context).await;
    assert_eq!((left(&world, &garbage).await, deleted_bytes(&world)), (0, 4));
}

#[tokio::test(start_paused = true)]
async fn a_sweep_over_the_allowance_ends_and_is_repeated() {
    let world = TestCluster::new(half()).await;
    let orphans = with_orphans(&world, 4).await;
    for hour in 1..4 {
        sweep(&world.context).await;
        sweep(&world.context).await;
        assert_eq!((left(&world, &orphans).await, is_unswept(&world).await), (4 - hour, true));
        tokio::time::advance(WINDOW).await;
    }
    sweep(&world.context).await;
    assert_eq!((left(&world, &orphans).await, is_unswept(&world).await), (0, false));
}

#[tokio::test(start_paused = true)]
async fn a_held_sweep_goes_on_when_it_is_released() {
    let world = TestCluster::new(half()).await;
    let orphans = with_orphans(&world, 4).await;
    sweep(&world.context).await;
    assert_eq!(left(&world, &orphans).await, 3);
    world.context.deletion_guard.release(world.backend_id());
    sweep(&world.context).await;
    assert_eq!(left(&world, &orphans).await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_hold_is_said_once_and_shown_as_long_as_it_lasts() {
    let world = TestCluster::new(half()).await;
    with_garbage(&world, &[OLD, OLD, OLD]).await;
    let mut registry = prometheus_client::registry::Registry::default();
    let metrics = Arc::new(Metrics::register(&mut registry));
    let (context, registry) =
        (DataContext { metrics, ..world.context.clone() }, RwLock::new(registry));
    let shown = || {
        let text = metrics::text(&registry);
        let line = text.lines().find(|line| line.starts_with("vaultaire_gc_held{")).unwrap();
        line.to_owned()
    };
    let log = tempfile::NamedTempFile::new().unwrap();
    let lines = tracing_subscriber::fmt().with_ansi(false).with_writer(log.reopen().unwrap());
    let listening = tracing::subscriber::set_default(lines.finish());
    for _ in 0..3 {
        collect(&context).await;
        assert_eq!(shown(), "vaultaire_gc_held{backend=\"memory\"} 1");
    }
    let (deletion_guard, backend) = (&context.deletion_guard, world.backend.as_ref());
    let ask = async |sizes: &[u64]| {
        deletion_guard.admit(context.proposer.catalog(), SHARD, backend, sizes).await.unwrap()
    };
    deletion_guard.give_back(&ask(&[1]).await, &[4]);
    assert_eq!(ask(&[5, 5]).await.count, 1, "held a second time in this window");
    drop(listening);
    let log = std::fs::read_to_string(log.path()).unwrap();
    let told: Vec<&str> = log.lines().filter(|line| line.contains("deletions are held")).collect();
    assert_eq!(told.len(), 1, "{log}");
    for word in ["ERROR", "live_bytes=10", "allowed_bytes=5", "vaultaire backend list"] {
        assert!(told[0].contains(word), "{word} in {log}");
    }
    world.context.deletion_guard.release(world.backend_id());
    collect(&context).await;
    assert_eq!(shown(), "vaultaire_gc_held{backend=\"memory\"} 0");
}
