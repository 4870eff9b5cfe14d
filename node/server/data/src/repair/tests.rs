//! Drained and lost backends over the real state machine in memory.

mod failing_disks;
mod retained;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use vaultaire_cluster::runtime::throttle::Throttle;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::PutCopy;
use vaultaire_proto::object::{Blob, Location};
use vaultaire_proto::row::{BackendState, CopyPolicy};
use vaultaire_proto::settle::{settle_backend, settle_bucket};
use vaultaire_proto::{BackendId, BlobKey, Consistency, GroupId, NodeId, Operation, Response};
use vaultaire_router::place::{Accepts, Candidate, Disk, NodeLocation};
use vaultaire_runtime::config::settings::GcSettings;
use vaultaire_runtime::health::code::Code;
use vaultaire_storage::backend::{Backend, BlobAttributes, collect, one_chunk_stream};
use vaultaire_storage::backends::memory::Memory;
use vaultaire_storage::backends::memory::faults::Faults;

use super::scan::{REST_MAX, REST_MIN};
use super::{PAGE, Repairer};
use crate::garbage::tests::{add_memory, collect as collect_garbage};
use crate::repair::retries::RetryDelay;
use crate::world::{SHARD, TestCluster};

const BYTES: &[u8] = b"the bytes of an object";
const FRESH: Consistency = Consistency::Linearizable;

/// A pool of one backend on each of three nodes.
struct Pool {
    world: TestCluster,
    backends: Vec<Arc<Memory>>,
    /// The number of backends, from the first on, in a pool that takes no new objects.
    old: usize,
    repairer: Repairer,
}

impl Pool {
    async fn new() -> Self {
        Self::with_faults(Faults::NONE).await
    }

    /// Creates the pool; the first backend has these faults.
    async fn with_faults(faults: Faults) -> Self {
        let garbage = GcSettings { drain_ms: 0, ..GcSettings::default() };
        let world = TestCluster::with_faults(garbage, faults).await;
        let mut backends = vec![world.backend.clone()];
        for node in [2, 3] {
            let name = format!("memory-{node}");
            backends.push(add_memory(&world, &name, Some(NodeId(node))).await);
        }
        let repairer = Repairer::new(Arc::new(Throttle::new(u64::MAX)));
        let pool = Self { world, backends, old: 0, repairer };
        pool.tell_targets(&[]);
        pool
    }

    fn tell_targets(&self, leaving: &[BackendId]) {
        let all = self.backends.iter().enumerate().map(|(index, backend)| {
            let (node, is_old) = (NodeId(index as u64 + 1), index < self.old);
            Candidate {
                backend: backend.id(),
                pool: usize::from(is_old),
                home: Some(NodeLocation { node, zone: 0, region: 0 }),
                local: index == 0,
                disk: Disk::default(),
                takes: match leaving.contains(&backend.id()) {
                    true => Accepts::Nothing,
                    false if is_old => Accepts::Copies,
                    false => Accepts::NewObjects,
                },
            }
        });
        self.world.context.targets.replace(all.collect());
    }

    async fn set(&self, index: usize, state: BackendState) {
        let (id, proposer) = (self.backends[index].id(), &self.world.context.proposer);
        let set = Operation::SetBackendState { backend: id, state };
        let set = proposer.commit(GroupId::CONTROL, set).await.unwrap();
        let Response::Backend(row) = set else { panic!("{set:?}") };
        settle_backend(proposer.catalog(), row).await.unwrap();
        self.tell_targets(&[id]);
        if state.is_gone() {
            self.world.context.registry.remove(id);
        }
    }

    /// An object with copies on the first two backends.
    async fn put(&self, key: &str) -> Vec<Location> {
        let first = self.world.upload(BYTES).await;
        let copy = Location { backend: self.backends[1].id(), ..first.copies[0] };
        self.write(1, copy).await;
        let blob = Blob { copies: vec![first.copies[0], copy], ..first };
        let put = self.world.reference(key, blob.clone()).await;
        assert!(matches!(put, Response::Put(_)), "{put:?}");
        blob.copies
    }

    async fn write(&self, index: usize, at: Location) {
        let cluster = self.world.context.proposer.catalog().cluster().cluster;
        let (key, body) =
            (at.key.backend_key(cluster), one_chunk_stream(Bytes::from_static(BYTES)));
        self.backends[index].put(&key, &BlobAttributes::default(), None, body).await.unwrap();
    }

    async fn step(&mut self) {
        self.repairer.step(&self.world.context).await;
    }

    /// Steps after each of which scans have rested.
    async fn steps(&mut self, count: usize) {
        for _ in 0..count {
            self.step().await;
            tokio::time::advance(REST_MAX).await;
        }
    }

    /// The live copies that rows name. Reads those that can be reached and checks their bytes.
    async fn live(&self) -> Vec<Location> {
        let catalog = self.world.context.proposer.catalog();
        let mut live = Vec::new();
        for (location, _) in queries::blobs(catalog, FRESH, SHARD, None, 100).await.unwrap() {
            let blob = queries::blob_of(catalog, FRESH, SHARD, location).await.unwrap();
            let Some(blob) = blob else { continue };
            assert!(blob.copies.contains(&location));
            if let Ok(backend) = self.world.context.registry.get(location.backend) {
                let key = location.key.backend_key(catalog.cluster().cluster);
                let object = backend.get(&key, None).await.unwrap();
                assert_eq!(collect(object.stream).await.unwrap(), BYTES);
            }
            live.push(location);
        }
        live
    }

    async fn backends_of_live(&self) -> Vec<u32> {
        self.live().await.iter().map(|location| location.backend.0).collect()
    }

    fn rest(&self) -> Option<RetryDelay> {
        self.repairer.shards[&SHARD].scan.rest
    }

    fn problems(&self) -> Vec<Code> {
        self.world.context.metrics.problems().iter().map(|problem| problem.code).collect()
    }

    async fn copies(&self, count: u32) {
        let copies = Some(CopyPolicy { count, ..CopyPolicy::default() });
        let set = Operation::SetCopies { bucket: self.world.bucket.id, copies };
        let set = self.world.context.proposer.commit(GroupId::CONTROL, set).await.unwrap();
        assert!(matches!(set, Response::Bucket(_)), "{set:?}");
    }

    async fn state(&self, index: usize) -> BackendState {
        let catalog = self.world.context.proposer.catalog();
        let rows = queries::backends(catalog, FRESH).await.unwrap();
        rows.into_iter().find(|row| row.id == self.backends[index].id()).unwrap().state
    }
}

#[tokio::test]
async fn a_drained_backend_is_emptied_and_its_bytes_are_collected() {
    let mut pool = Pool::new().await;
    let former = pool.put("a").await;
    pool.set(0, BackendState::Draining).await;
    pool.step().await;
    assert_eq!(pool.backends_of_live().await, [2, 3]);
    assert_eq!(pool.state(0).await, BackendState::Draining, "an operator removes it");
    assert!(pool.world.holds(former[0]).await, "readers have the drain");
    pool.world.clock.advance_ms(1);
    collect_garbage(&pool.world.context).await;
    assert!(!pool.world.holds(former[0]).await);
}

#[tokio::test]
async fn what_a_lost_backend_had_is_copied_from_what_is_left_and_it_is_removed() {
    let mut pool = Pool::new().await;
    pool.put("a").await;
    pool.put("b").await;
    pool.world.delete("b").await;
    pool.set(0, BackendState::Lost).await;
    pool.step().await;
    assert_eq!(pool.backends_of_live().await, [2, 3]);
    let catalog = pool.world.context.proposer.catalog();
    let rows = queries::blobs(catalog, FRESH, SHARD, None, 100).await.unwrap();
    let lost = rows.iter().filter(|(location, _)| location.backend == pool.backends[0].id());
    assert_eq!(lost.count(), 0, "garbage of a lost backend is nobody's to delete");
    assert_eq!(pool.state(0).await, BackendState::Removed);
}

#[tokio::test(start_paused = true)]
async fn a_pool_that_is_not_written_is_repaired_and_drained_as_any_other() {
    for (old, state) in [
        (3, BackendState::Lost),
        (3, BackendState::Draining),
        // The pool has one disk left, so one copy goes to the pool for new objects.
        (2, BackendState::Lost),
        (2, BackendState::Draining),
    ] {
        let mut pool = Pool::new().await;
        pool.old = old;
        pool.put("a").await;
        pool.set(0, state).await;
        pool.steps(3).await;
        assert_eq!(pool.backends_of_live().await, [2, 3], "{state:?} of {old}");
    }
}

#[tokio::test(start_paused = true)]
async fn without_another_copy_or_place_the_row_stays_and_nobody_spins() {
    let mut pool = Pool::new().await;
    let only = pool.world.put("only", BYTES).await;
    pool.set(0, BackendState::Lost).await;
    pool.step().await;
    assert_eq!(pool.live().await, [only], "unknown means keep");
    assert_eq!(pool.state(0).await, BackendState::Lost);
    pool.step().await;
    let rest = pool.rest();
    assert!(rest.is_some(), "a fruitless pass is followed by a rest");
    tokio::time::advance(REST_MIN + Duration::from_millis(1)).await;
    pool.step().await;
    pool.step().await;
    assert!(pool.rest() > rest);
    pool.world.delete("only").await;
    tokio::time::advance(REST_MAX).await;
    pool.step().await;
    assert_eq!(pool.state(0).await, BackendState::Removed, "it was given up by its owner");

    let mut pool = Pool::new().await;
    let both = pool.put("a").await;
    pool.world.context.registry.remove(pool.backends[2].id());
    pool.set(0, BackendState::Draining).await;
    pool.step().await;
    let mut live = pool.live().await;
    live.sort();
    assert_eq!(live, both, "two copies on one node would be lost together");
}

#[tokio::test]
async fn a_damaged_copy_is_not_copied() {
    let flips = Faults { corrupt_read: 1000, seed: 7, ..Faults::NONE };
    let mut pool = Pool::with_faults(flips).await;
    let copies = pool.put("a").await;
    pool.set(0, BackendState::Draining).await;
    pool.step().await;
    assert_eq!(pool.backends_of_live().await, [2, 3], "the other copy was read: {copies:?}");
}

#[tokio::test]
async fn an_object_that_changes_meanwhile_wins() {
    let mut pool = Pool::new().await;
    let copies = pool.put("a").await;
    pool.set(0, BackendState::Draining).await;
    // What a former leader would commit after reading the rows before the DELETE.
    let lease = pool.world.context.epochs.allocate(SHARD).await.unwrap();
    let new = Location { backend: pool.backends[2].id(), key: lease.key };
    pool.write(2, new).await;
    let catalog = pool.world.context.proposer.catalog();
    let blob = queries::blob_of(catalog, FRESH, SHARD, copies[0]).await.unwrap().unwrap();
    pool.world.delete("a").await;
    let put =
        PutCopy { blob: Blob { copies: vec![new], ..blob }, beside: copies[0], replaces: true };
    let late = pool.world.context.proposer.commit(SHARD, Operation::PutCopy(put)).await.unwrap();
    assert_eq!(late, Response::Rejected(vaultaire_proto::Rejection::Superseded));
    pool.step().await;
    assert!(pool.live().await.is_empty());
    pool.world.clock.advance_ms(1);
    collect_garbage(&pool.world.context).await;
    for backend in &pool.backends {
        let left = backend.list("", None, 10).await.unwrap();
        assert!(left.is_empty(), "{left:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn objects_get_as_many_copies_as_their_bucket_says() {
    let mut pool = Pool::new().await;
    pool.world.put("one", BYTES).await;
    pool.put("two").await;
    pool.step().await;
    assert_eq!(pool.live().await.len(), 4, "one had too few");
    pool.copies(3).await;
    pool.steps(4).await;
    assert_eq!(pool.backends_of_live().await, [1, 1, 2, 2, 3, 3]);
    pool.copies(1).await;
    pool.steps(8).await;
    assert_eq!(pool.live().await.len(), 2);
    pool.world.clock.advance_ms(1);
    collect_garbage(&pool.world.context).await;
    let mut left = 0;
    for backend in &pool.backends {
        left += backend.list("", None, 10).await.unwrap().len();
    }
    assert_eq!(left, 2, "what was let go of is collected");
}

/// Spoils a copy as a bad disk does: it is gone, or has other bytes.
async fn spoil(pool: &Pool, index: usize, copy: Location, is_gone: bool) {
    let cluster = pool.world.context.proposer.catalog().cluster().cluster;
    let key = copy.key.backend_key(cluster);
    let backend = &pool.backends[index];
    backend.delete(&key).await.unwrap();
    if !is_gone {
        let body = one_chunk_stream(Bytes::from_static(b"the bytes of an ABJECT"));
        backend.put(&key, &BlobAttributes::default(), None, body).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_damaged_copy_is_replaced_where_it_was() {
    for is_gone in [true, false] {
        let mut pool = Pool::new().await;
        let copies = pool.put("a").await;
        spoil(&pool, 0, copies[0], is_gone).await;
        pool.world.context.targets.damaged.report(copies[0]);
        pool.world.context.targets.damaged.report(copies[1]);
        pool.step().await;
        assert_eq!(pool.backends_of_live().await, [1, 2], "all of them are good again");
        assert!(pool.live().await.contains(&copies[1]), "a good copy stays");
    }
}

#[tokio::test(start_paused = true)]
async fn one_report_repairs_all_members_of_a_disk_pack() {
    let mut pool = Pool::new().await;
    let mut copies = Vec::new();
    for count in 0..500 {
        // Other nodes write too, so the log grows faster than the epoch.
        pool.world.set_next_number(BlobKey::number(count, count * 10));
        copies.push(pool.put(&count.to_string()).await[0]);
    }

    let reported = copies[380];
    let members = copies[256..384].to_vec();

    for copy in &copies {
        spoil(&pool, 0, *copy, true).await;
    }
    pool.world.context.targets.damaged.report(reported);

    pool.repairer.round(&pool.world.context).await;
    assert_eq!(pool.problems(), [Code::CopiesInRepair]);

    pool.steps(2).await;
    assert_eq!(pool.problems(), []);

    let catalog = pool.world.context.proposer.catalog();
    for copy in copies {
        let is_replaced = queries::blob_of(catalog, FRESH, SHARD, copy).await.unwrap().is_none();
        assert_eq!(is_replaced, members.contains(&copy), "{copy:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_last_copies_stay_though_they_are_damaged() {
    let mut pool = Pool::new().await;
    let copies = pool.put("a").await;
    for (index, copy) in copies.iter().enumerate() {
        spoil(&pool, index, *copy, false).await;
        pool.world.context.targets.damaged.report(*copy);
    }
    pool.steps(3).await;
    let catalog = pool.world.context.proposer.catalog();
    let blob = queries::blob_of(catalog, FRESH, SHARD, copies[0]).await.unwrap().unwrap();
    assert_eq!(blob.copies, copies);

    pool.repairer = Repairer::new(Arc::new(Throttle::new(u64::MAX)));
    pool.step().await;
    assert_eq!(pool.problems(), [Code::ObjectsUnreadable], "a new leader knows of the loss");

    pool.world.delete("a").await;
    pool.step().await;
    assert_eq!(pool.problems(), []);
}

#[tokio::test(start_paused = true)]
async fn reported_copies_are_a_problem_until_they_are_replaced() {
    let mut pool = Pool::new().await;
    for number in 0..=PAGE {
        let copy = pool.put(&number.to_string()).await[0];
        spoil(&pool, 0, copy, false).await;
        pool.world.context.targets.damaged.report(copy);
    }

    pool.repairer.round(&pool.world.context).await;
    assert_eq!(pool.problems(), [Code::CopiesInRepair]);

    pool.step().await;
    assert_eq!(pool.problems(), []);
}

#[tokio::test(start_paused = true)]
async fn last_copies_are_rebuilt_first() {
    let mut pool = Pool::new().await;
    pool.copies(3).await;
    let safer = pool.put("a").await[0];
    let endangered = pool.world.put("b", BYTES).await;
    pool.world.context.targets.set_down([BackendId(99)].into());

    pool.repairer.round(&pool.world.context).await;

    for copy in [safer, endangered] {
        let blob =
            queries::blob_of(pool.world.context.proposer.catalog(), FRESH, SHARD, copy).await;
        assert_eq!(blob.unwrap().unwrap().copies.len(), 2);
    }
}

#[tokio::test(start_paused = true)]
async fn unreachable_copies_are_a_problem_until_they_are_rebuilt() {
    let mut pool = Pool::new().await;
    let failed = pool.put("a").await[0].backend;

    pool.world.context.targets.set_away([failed].into());
    pool.step().await;
    assert_eq!(pool.problems(), [Code::CopiesUnreachable]);

    pool.world.context.targets.set_down([failed].into());
    pool.step().await;
    assert_eq!(pool.problems(), []);
}

#[tokio::test(start_paused = true)]
async fn a_good_copy_goes_only_if_a_good_one_stays() {
    for damaged in [0, 1] {
        let mut pool = Pool::new().await;
        let copies = pool.put("a").await;
        spoil(&pool, damaged, copies[damaged], false).await;
        pool.copies(1).await;
        pool.steps(8).await;
        assert_eq!(pool.live().await.len(), 1, "the one that is left has the right bytes");
    }
}

/// Objects with the two copies that their bucket wants, on more than two pages.
async fn large_pool() -> (Pool, u64) {
    let pool = Pool::new().await;
    let objects = 2 * PAGE + 10;
    for number in 0..objects {
        pool.put(&format!("{number:05}")).await;
    }
    (pool, objects as u64)
}

impl Pool {
    /// The blobs on two disks, at the end of the last scan.
    fn counted(&self) -> u64 {
        self.world.context.metrics.blob_counts().blobs_by_disks.get(2).copied().unwrap_or(0)
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_scan_with_a_reason_reads_many_pages_in_a_step() {
    let (mut pool, objects) = large_pool().await;
    pool.steps(2).await;
    assert_eq!(pool.counted(), objects, "the first scan of a leader");

    pool.put("late").await;
    pool.steps(3).await;
    assert_eq!(pool.counted(), objects, "a routine scan takes a step for each page");
    pool.steps(3).await;
    assert_eq!(pool.counted(), objects + 1);

    pool.put("later").await;
    pool.world.context.targets.set_away([BackendId(99)].into());
    pool.steps(2).await;
    assert_eq!(pool.counted(), objects + 2, "after a change of the backends");
}

#[tokio::test(start_paused = true)]
async fn a_change_during_a_scan_reaches_the_objects_that_it_has_passed() {
    let (mut pool, _) = large_pool().await;
    pool.steps(3).await;

    let short = pool.world.put("!first", BYTES).await;
    pool.world.context.targets.set_away([BackendId(99)].into());
    for _without_a_rest in 0..4 {
        pool.step().await;
    }

    let catalog = pool.world.context.proposer.catalog();
    let blob = queries::blob_of(catalog, FRESH, SHARD, short).await.unwrap().unwrap();
    assert_eq!(blob.copies.len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_rebuilt_copy_is_dropped_only_once_the_returned_disk_has_an_intact_one() {
    let mut pool = Pool::new().await;
    let former = pool.put("k").await;

    pool.world.context.targets.set_down([former[0].backend].into());
    pool.steps(8).await;
    assert_eq!(pool.live().await.len(), 3);

    let cluster = pool.world.context.proposer.catalog().cluster().cluster;
    pool.backends[0].delete(&former[0].key.backend_key(cluster)).await.unwrap();
    pool.world.context.targets.set_down([].into());
    pool.steps(12).await;

    let live = pool.live().await;
    assert!(live.len() == 2 && !live.contains(&former[0]), "{live:?}");
}

#[tokio::test(start_paused = true)]
async fn only_a_lost_file_of_the_access_log_is_abandoned() {
    for (key, expected) in
        [("accesses/a", BackendState::Removed), ("metering/a", BackendState::Lost)]
    {
        let mut pool = Pool::new().await;
        let proposer = &pool.world.context.proposer;
        let created = proposer.commit(GroupId::CONTROL, Operation::CreateLogBucket).await.unwrap();
        let Response::Bucket(row) = created else { panic!("{created:?}") };
        pool.world.bucket = settle_bucket(proposer.catalog(), row).await.unwrap();

        pool.world.put(key, BYTES).await;
        pool.set(0, BackendState::Lost).await;
        pool.steps(3).await;
        assert_eq!(pool.state(0).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_scan_resumes_at_its_checkpoint_and_then_covers_the_skipped_blobs() {
    use vaultaire_proto::catalog::ScanPosition;

    use super::checkpoints::{Checkpoint, CheckpointFile};
    use super::scan::Scan;

    let mut pool = Pool::new().await;
    let skipped = pool.put("a").await[0];
    let next = pool.put("b").await[0];
    pool.set(0, BackendState::Draining).await;

    let target = pool.world.target("a");
    let position = ScanPosition { bucket: target.bucket, key: target.key, version: None };
    let mut former = Scan::default();
    former.resume(Checkpoint { version: Some(position), ..Checkpoint::default() });

    let folder = tempfile::tempdir().unwrap();
    let mut file = CheckpointFile::open(folder.path());
    tokio::time::advance(REST_MAX).await;
    file.save_if_due(former.checkpoint().map(|checkpoint| (SHARD, checkpoint)).into_iter());

    pool.repairer = pool.repairer.with_data_dir(folder.path());
    pool.repairer.round(&pool.world.context).await;
    let live = pool.live().await;
    assert!(live.contains(&skipped) && !live.contains(&next), "{live:?}");
    assert_eq!(pool.repairer.shards[&SHARD].scan.blobs().shards, 0, "the counts are incomplete");

    pool.step().await;
    assert!(!pool.live().await.contains(&skipped));
}

#[tokio::test(start_paused = true)]
async fn a_slow_rebuild_is_a_problem_from_its_first_batch() {
    let mut pool = Pool::new().await;
    for key in ["a", "b", "c"] {
        pool.put(key).await;
    }
    pool.set(0, BackendState::Lost).await;
    pool.repairer = Repairer::new(Arc::new(Throttle::new(1)));

    let step = tokio::time::timeout(Duration::from_secs(5), pool.step()).await;

    assert!(step.is_err(), "the throttle delays the first batch");
    assert_eq!(pool.problems(), [Code::CopiesUnreachable]);
}

#[tokio::test(start_paused = true)]
async fn a_blob_in_a_tier_of_one_node_is_a_warning() {
    let mut pool = Pool::new().await;
    let blob = pool.world.upload(BYTES).await;
    pool.world.reference("a", blob).await;
    pool.old = 1;
    pool.tell_targets(&[]);

    pool.steps(2).await;
    assert_eq!(pool.problems(), [Code::Configuration]);

    pool.copies(1).await;
    pool.steps(2).await;
    assert_eq!(pool.problems(), []);
}

#[tokio::test(start_paused = true)]
async fn a_missing_copy_is_a_problem_until_it_is_made() {
    let mut pool = Pool::new().await;
    for key in ["a", "b", "c"] {
        pool.put(key).await;
    }
    pool.copies(3).await;
    pool.repairer = Repairer::new(Arc::new(Throttle::new(1)));

    assert!(tokio::time::timeout(Duration::from_secs(5), pool.step()).await.is_err());
    assert_eq!(pool.problems(), [Code::CopiesInRepair]);

    pool.repairer = Repairer::new(Arc::new(Throttle::new(u64::MAX)));
    pool.steps(2).await;
    assert_eq!(pool.problems(), []);
}
