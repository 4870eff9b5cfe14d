//! Disks that accept writes and do not keep data intact.

use vaultaire_proto::row::BackendRow;
use vaultaire_storage::space::Space;

use super::*;
use crate::backends::health;
use crate::repair::damage_records;
use crate::repair::failing_disks::DiskError;

const FLIPS: Faults = Faults { corrupt_read: 1000, seed: 7, ..Faults::NONE };

impl Pool {
    async fn first_disk(&self) -> BackendRow {
        queries::backends(self.world.context.proposer.catalog(), FRESH).await.unwrap().remove(0)
    }

    fn set_free_bytes(&self, free_bytes: u64) {
        for backend in &self.backends {
            let space = Space { free_bytes, total_bytes: 100 << 30 };
            self.world.context.targets.measured(backend.id(), Some(space));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_disk_that_corrupts_a_replacement_is_reported_and_drained_once_there_is_room() {
    let mut pool = Pool::with_names(FLIPS, ["memory", "memory"]).await;
    let reported = pool.put("a").await[0];
    pool.put("never read").await;
    pool.set_free_bytes(5 << 30);

    pool.world.context.targets.damaged.report(reported);
    pool.steps(2).await;

    let problems = health::of_cluster(&pool.world.context.proposer).await.unwrap();
    assert_eq!(Vec::from_iter(problems.iter().map(|one| one.code)), [Code::DiskFailing]);
    assert_eq!(pool.state(0).await, BackendState::Active);

    pool.set_free_bytes(50 << 30);
    pool.step().await;
    assert_eq!(pool.state(0).await, BackendState::Draining);

    pool.tell_targets(&[reported.backend]);
    pool.steps(3).await;
    assert_eq!(pool.backends_of_live().await, [2, 2, 3, 3]);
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
