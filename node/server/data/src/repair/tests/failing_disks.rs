//! Disks that accept writes and do not keep data intact.

use std::collections::BTreeSet;

use vaultaire_proto::command::MovedBlob;
use vaultaire_proto::command::placement::{NewCopies, PlacementChange, SetPlacement};
use vaultaire_proto::row::BackendRow;

use super::*;
use crate::backends::health;
use crate::repair::damage_records;
use crate::repair::failing_disks::DiskError;
use crate::repair::scrub::Scrubber;

const FLIPS: Faults = Faults { corrupt_read: 1000, seed: 7, ..Faults::NONE };

impl Pool {
    async fn first_disk(&self) -> BackendRow {
        queries::backends(self.world.context.proposer.catalog(), FRESH).await.unwrap().remove(0)
    }
}

#[tokio::test(start_paused = true)]
async fn a_disk_that_corrupts_a_replacement_is_reported_and_rebuilt() {
    let mut pool = Pool::with_faults(FLIPS).await;
    let reported = pool.put("a").await[0];
    let unread = pool.put("never read").await;

    pool.world.context.targets.damaged.report(reported);
    pool.steps(2).await;

    let problems = health::of_cluster(&pool.world.context.proposer).await.unwrap();
    assert_eq!(Vec::from_iter(problems.iter().map(|one| one.code)), [Code::DiskFailing]);

    pool.world.context.targets.set_failing([reported.backend].into());
    pool.steps(3).await;

    let catalog = pool.world.context.proposer.catalog();
    let blob = queries::blob_of(catalog, FRESH, SHARD, unread[1]).await.unwrap().unwrap();
    let backends = BTreeSet::from_iter(blob.copies.iter().map(|copy| copy.backend.0));
    assert_eq!(backends, [1, 2, 3].into());
    assert_eq!(pool.state(0).await, BackendState::Active);
}

#[tokio::test(start_paused = true)]
async fn a_disk_that_is_trusted_again_is_reported_until_the_scrubber_has_checked_it() {
    let pool = Pool::new().await;
    let context = &pool.world.context;
    let copy = pool.put("a").await[0];
    let mut scrubber = Scrubber::new(Duration::ZERO, None);

    context.targets.set_failing([copy.backend].into());
    spoil(&pool, 0, copy, true).await;
    scrubber.step(context).await;
    assert_eq!(pool.problems(), []);

    context.targets.set_failing(BTreeSet::new());
    scrubber.step(context).await;
    assert_eq!(pool.problems(), [Code::CopiesInRepair]);

    for _ in 0..20 {
        scrubber.step(context).await;
    }
    assert_eq!(Vec::from_iter(context.targets.damaged.take()), [copy]);
    assert_eq!(pool.problems(), []);
}

#[tokio::test(start_paused = true)]
async fn many_corrupt_files_mark_a_disk_and_missing_files_do_not() {
    let limit = DiskError::Corrupt.files_max();

    for (files, is_gone, is_failing) in
        [(limit - 1, false, false), (limit, false, true), (limit, true, false)]
    {
        let mut pool = Pool::new().await;
        for number in 0..files {
            // Each copy is in a pack of its own.
            pool.world.set_next_number(BlobKey::number(1000 * number as u64, 0));
            let copy = pool.put(&number.to_string()).await[0];
            spoil(&pool, 0, copy, is_gone).await;
            pool.world.context.targets.damaged.report(copy);
        }

        pool.steps(2).await;
        assert_eq!(pool.first_disk().await.is_failing, is_failing, "{files} {is_gone}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_damaged_copy_on_a_dead_disk_is_no_problem_after_the_rebuild() {
    let mut pool = Pool::new().await;
    let copy = pool.put("a").await[0];
    damage_records::set(&pool.world.context.proposer, copy, true).await.unwrap();

    pool.world.context.registry.remove(copy.backend);
    pool.world.context.targets.set_down([copy.backend].into());
    pool.steps(4).await;

    assert_eq!(pool.backends_of_live().await, [1, 2, 3]);
    assert_eq!(pool.problems(), []);
}

#[tokio::test(start_paused = true)]
async fn a_rebuild_finds_a_target_that_corrupts_some_of_its_copies() {
    // One copy in 16 fails all attempts to read it.
    let mut pool = Pool::with_faults(Faults { corrupt_read: 400, ..FLIPS }).await;
    let context = &pool.world.context;
    let dying = pool.backends[2].id();

    // The blobs move to the other two disks, of which one then dies.
    for number in 0..100 {
        let copies = pool.put(&number.to_string()).await;
        let third = Location { backend: dying, ..copies[0] };
        pool.write(2, third).await;

        let blob = queries::blob_of(context.proposer.catalog(), FRESH, SHARD, copies[1]).await;
        let moved = MovedBlob::new(&blob.unwrap().unwrap(), &[third], &[copies[0]]);
        let changes = vec![PlacementChange::of(moved)];
        let set = SetPlacement { changes, new_copies: NewCopies::Written };
        context.proposer.commit_accepted("", SHARD, Operation::SetPlacement(set)).await.unwrap();
    }

    context.registry.remove(dying);
    context.targets.set_down([dying].into());
    pool.steps(4).await;

    assert!(pool.first_disk().await.is_failing);
}

#[tokio::test(start_paused = true)]
async fn copies_that_only_failing_disks_have_are_rebuilt_and_a_corrupt_surplus_goes() {
    let mut pool = Pool::new().await;
    let copies = pool.put("a").await;

    pool.world.context.targets.set_failing([copies[0].backend, copies[1].backend].into());
    pool.steps(3).await;
    assert_eq!(pool.backends_of_live().await, [1, 2, 3]);

    pool.world.context.targets.set_failing([copies[0].backend].into());
    spoil(&pool, 0, copies[0], false).await;
    pool.world.context.targets.damaged.report(copies[0]);
    pool.steps(3).await;
    assert_eq!(pool.backends_of_live().await, [2, 3]);
}
