//! Scrubs over the real state machine in memory.

use std::collections::BTreeSet;
use std::time::Duration;

use tempfile::TempDir;
use vaultaire_proto::object::Location;
use vaultaire_proto::{BackendId, GroupId, NodeId, Operation, TimeMs};
use vaultaire_router::place::{Accepts, Candidate, Disk, NodeLocation};
use vaultaire_runtime::config::settings::GcSettings;
use vaultaire_runtime::health::code::Code;
use vaultaire_storage::backend::Backend;
use vaultaire_storage::backends::disk::pack;

use super::passes::PassFile;
use super::{Scrubber, samples};
use crate::garbage::tests::assert_reports_lasting_failure;
use crate::repair::damage_records;
use crate::world::TestCluster;

const EVERY: Duration = Duration::from_secs(60);

async fn remove(world: &TestCluster, copy: Location) {
    let cluster = world.context.proposer.catalog().cluster().cluster;
    world.backend.delete(&copy.key.backend_key(cluster)).await.unwrap();
}

/// Steps that are enough for a pass over all shards.
async fn pass(scrubber: &mut Scrubber, world: &TestCluster) -> Vec<Location> {
    for _ in 0..20 {
        scrubber.step(&world.context).await;
    }
    world.context.targets.damaged.take().into_iter().collect()
}

#[tokio::test(start_paused = true)]
async fn a_missing_copy_is_found_once_a_pass_and_passes_rest() {
    let (folder, world) = (TempDir::new().unwrap(), TestCluster::new(GcSettings::default()).await);
    let lost = world.put("lost", b"bytes").await;
    world.put("kept", b"bytes").await;
    let mut scrubber = Scrubber::new(EVERY, Some(folder.path()));
    assert!(pass(&mut scrubber, &world).await.is_empty());
    remove(&world, lost).await;
    assert!(pass(&mut scrubber, &world).await.is_empty(), "the next pass begins later");
    world.clock.advance_ms(60_000);
    assert_eq!(pass(&mut scrubber, &world).await, [lost]);
    let never = &mut Scrubber::new(Duration::ZERO, Some(folder.path()));
    assert!(pass(never, &world).await.is_empty());
}

/// A disk with more copies than a sample has, each in a file of its own, and a scrubber that has checked it.
async fn scrubbed_disk() -> (TestCluster, Scrubber, Vec<Location>) {
    let world = TestCluster::new(GcSettings::default()).await;
    let context = &world.context;
    context.targets.replace(vec![Candidate {
        backend: world.backend.id(),
        pool: 0,
        takes: Accepts::NewObjects,
        home: Some(NodeLocation { node: NodeId(1), zone: 0, region: 0 }),
        local: true,
        disk: Disk::default(),
    }]);

    let mut copies = Vec::new();
    for index in 0..2 * samples::COPIES {
        world.set_next_number(pack::counts(0).end * index as u64);
        copies.push(world.put(&format!("key-{index}"), b"bytes").await);
    }

    let mut scrubber = Scrubber::new(EVERY, None);
    assert!(pass(&mut scrubber, &world).await.is_empty());
    (world, scrubber, copies)
}

/// Reports damage as another node does, and returns whether the whole disk is checked after that.
async fn is_rechecked(scrubber: &mut Scrubber, world: &TestCluster) -> bool {
    let note = Operation::NoteDiskDamage { backend: world.backend.id() };
    world.context.proposer.commit_accepted("", GroupId::CONTROL, note).await.unwrap();

    let mut problems = Vec::new();
    for _ in 0..20 {
        scrubber.step(&world.context).await;
        problems.push(Vec::from_iter(world.context.metrics.problems().iter().map(|one| one.code)));
    }

    assert_eq!(problems.last(), Some(&Vec::new()));
    problems.contains(&vec![Code::CopiesInRepair])
}

#[tokio::test(start_paused = true)]
async fn one_report_leads_to_all_damaged_copies_of_a_disk_that_has_lost_many() {
    let (world, mut scrubber, copies) = scrubbed_disk().await;
    let lost = Vec::from_iter(copies.into_iter().rev().take(50));
    for copy in &lost {
        remove(&world, *copy).await;
    }

    assert!(is_rechecked(&mut scrubber, &world).await);
    assert_eq!(world.context.targets.damaged.take(), BTreeSet::from_iter(lost));
}

#[tokio::test(start_paused = true)]
async fn isolated_or_recorded_damage_does_not_begin_a_check_of_the_whole_disk() {
    let (world, mut scrubber, copies) = scrubbed_disk().await;
    for copy in &copies[..50] {
        remove(&world, *copy).await;
    }
    for copy in &copies[samples::DAMAGED_FILES_MIN - 1..50] {
        damage_records::set(&world.context.proposer, *copy, true).await.unwrap();
    }

    assert!(!is_rechecked(&mut scrubber, &world).await);
}

#[tokio::test(start_paused = true)]
async fn a_restarted_node_goes_on_where_it_was() {
    let (folder, world) = (TempDir::new().unwrap(), TestCluster::new(GcSettings::default()).await);
    let lost = world.put("lost", b"bytes").await;
    let mut scrubber = Scrubber::new(EVERY, Some(folder.path()));
    pass(&mut scrubber, &world).await;
    tokio::time::advance(EVERY * 2).await;
    scrubber.step(&world.context).await;
    remove(&world, lost).await;
    let mut restarted = Scrubber::new(EVERY, Some(folder.path()));
    assert!(pass(&mut restarted, &world).await.is_empty(), "the last pass has just ended");
    std::fs::write(folder.path().join("scrub.json"), "damaged").unwrap();
    let mut anew = Scrubber::new(EVERY, Some(folder.path()));
    assert_eq!(pass(&mut anew, &world).await, [lost]);
}

#[test]
fn frequent_requests_do_not_keep_a_pass_from_its_last_shard() {
    const SHARDS: u16 = 3;
    let backend = BackendId(1);
    let mut file = PassFile::open(None);

    let mut checked = Vec::new();
    for step in 0..20 {
        if step < 3 {
            file.repeat(backend, TimeMs(step), false);
        }

        if let Some(mut pass) = file.pass(backend, TimeMs(step), EVERY) {
            checked.push(pass.shard);
            pass.end_shard(SHARDS, TimeMs(step));
            file.set(backend, pass);
        }
    }
    assert_eq!(checked, [1, 2, 3, 1, 2, 3]);
}

#[tokio::test(start_paused = true)]
async fn a_scrub_that_keeps_failing_is_reported_until_it_succeeds() {
    let world = TestCluster::new(GcSettings::default()).await;
    world.put("a", b"bytes").await;
    let mut scrubber = Scrubber::new(EVERY, None);

    let step = async || scrubber.step(&world.context).await;
    assert_reports_lasting_failure(&world, Code::ScrubFailing, step).await;
}
