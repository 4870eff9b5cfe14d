//! Garbage collection after a move whose new copy is lost, over the real state machine in memory.

use std::sync::Arc;

use bytes::Bytes;
use vaultaire_cluster::runtime::throttle::Throttle;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::level::COMMAND_LEVEL;
use vaultaire_proto::object::Location;
use vaultaire_proto::{BackendKey, Consistency, GroupId, Operation};
use vaultaire_storage::backend::{Backend, BlobAttributes, one_chunk_stream};
use vaultaire_storage::backends::memory::faults::flip_a_bit;

use super::copies::CopyChecker;
use crate::garbage::tests::{collect, garbage};
use crate::repair::move_sources::sources_of;
use crate::repair::{Repairer, suspects};
use crate::tiers::mover::tests::{BYTES, Tiers};
use crate::tiers::mover::version_move::blobs_of;

const HOUR_MS: u64 = 3_600_000;

/// The object `a` has moved to the cold tier.
struct Moved {
    tiers: Tiers,
    source: Location,
    new: Location,
}

impl Moved {
    async fn new() -> Self {
        let mut tiers = Tiers::new().await;
        let raise = Operation::RaiseCommandLevel { command_level: COMMAND_LEVEL };
        tiers.world.context.proposer.commit_accepted("", GroupId::CONTROL, raise).await.unwrap();

        let source = tiers.world.put("a", BYTES).await;
        tiers.send("a", "cold").await;
        tiers.step().await;

        let new = blobs_of(tiers.version("a").await)[0].copies[0];
        Self { tiers, source, new }
    }

    fn key_of(&self, copy: Location) -> BackendKey {
        copy.key.backend_key(self.tiers.world.context.proposer.catalog().cluster().cluster)
    }

    async fn delete_new_copy(&self) {
        self.tiers.cold.delete(&self.key_of(self.new)).await.unwrap();
    }

    /// Collects garbage an hour later, and returns whether the source still exists.
    async fn keeps_source(&self) -> bool {
        self.tiers.world.clock.advance_ms(HOUR_MS);
        collect(&self.tiers.world.context).await;
        self.tiers.world.holds(self.source).await
    }

    /// Whether the removal of the source's backend would be refused.
    async fn needs_source(&self) -> bool {
        let context = &self.tiers.world.context;
        let catalog = context.proposer.catalog();
        let shard = self.source.key.shard;
        let found = queries::successors(catalog, Consistency::Stale, shard, vec![self.source]);
        let (_, successors) = found.await.unwrap();

        let copies = CopyChecker::new(catalog, &context.registry, &context.targets, None);
        !copies.needed_sources(&successors).await.is_empty()
    }

    async fn repair(&self) {
        Repairer::new(Arc::new(Throttle::new(u64::MAX))).step(&self.tiers.world.context).await;
    }
}

#[tokio::test]
async fn a_source_outlives_a_corrupt_or_missing_copy_that_nobody_has_read() {
    for is_corrupt in [false, true] {
        let moved = Moved::new().await;
        moved.delete_new_copy().await;
        if is_corrupt {
            let body = one_chunk_stream(flip_a_bit(&Bytes::from_static(BYTES), 1));
            let key = moved.key_of(moved.new);
            moved.tiers.cold.put(&key, &BlobAttributes::default(), None, body).await.unwrap();
        }
        assert!(moved.keeps_source().await);

        moved.repair().await;
        assert_eq!(moved.tiers.place("a").await, moved.tiers.cold.id());
        assert!(!moved.keeps_source().await);
    }
}

#[tokio::test]
async fn a_kept_source_is_postponed_and_delays_no_other_garbage() {
    let moved = Moved::new().await;
    let world = &moved.tiers.world;
    let replaced = world.put("b", b"").await;
    world.put("b", b"").await;

    world.context.registry.remove(moved.tiers.cold.id());
    assert!(moved.keeps_source().await);
    assert!(!world.holds(replaced).await);
    assert_eq!(garbage(world, world.backend_id()).await, []);

    world.context.registry.insert(moved.tiers.cold.clone()).unwrap();
    assert!(!moved.keeps_source().await);
}

#[tokio::test]
async fn a_copy_that_is_noted_as_corrupt_counts_only_after_repair_has_read_it() {
    let moved = Moved::new().await;
    let note = Operation::NoteCopyCondition { copy: moved.new, is_corrupt: true };
    let proposer = &moved.tiers.world.context.proposer;
    proposer.commit_accepted("", moved.new.key.shard, note).await.unwrap();
    assert!(moved.keeps_source().await);

    moved.repair().await;
    assert!(!moved.keeps_source().await);
}

#[tokio::test]
async fn deleting_the_object_releases_its_source() {
    let moved = Moved::new().await;
    moved.delete_new_copy().await;
    assert!(moved.keeps_source().await);

    moved.tiers.world.delete("a").await;
    assert!(!moved.keeps_source().await);
}

#[tokio::test]
async fn a_source_counts_as_missing_only_on_a_backend_that_proves_its_identity() {
    let moved = Moved::new().await;
    let backend = &moved.tiers.world.backend;
    moved.delete_new_copy().await;
    assert!(moved.needs_source().await);

    backend.delete(&moved.key_of(moved.source)).await.unwrap();
    assert!(!moved.needs_source().await);

    backend.mistake();
    assert!(moved.needs_source().await);
}

#[tokio::test]
async fn a_report_is_recorded_while_the_backend_of_its_copy_is_not_open() {
    let moved = Moved::new().await;
    let context = &moved.tiers.world.context;
    context.targets.damaged.report(moved.new);
    context.registry.remove(moved.tiers.cold.id());

    suspects::step(context).await;

    let sources = sources_of(context.proposer.catalog(), moved.new).await.unwrap();
    assert!(sources[0].corrupt_copies.contains(&moved.new));
}
