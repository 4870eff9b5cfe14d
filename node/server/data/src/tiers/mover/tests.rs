//! Objects that were sent to a tier, over the real state machine in memory.

use std::collections::BTreeSet;
use std::sync::Arc;

use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::changes::BucketChange;
use vaultaire_proto::command::{SendToTier, SetTiering};
use vaultaire_proto::object::archived::RestoreSpeed;
use vaultaire_proto::object::{Blob, Location, Version, VersionEntry};
use vaultaire_proto::row::Tier;
use vaultaire_proto::row::archive::ArchiveRules;
use vaultaire_proto::row::pack::Packing;
use vaultaire_proto::settle::settle_bucket;
use vaultaire_proto::{BackendId, Consistency, GroupId, NodeId, ObjectKey, Operation, Response};
use vaultaire_router::place::{Accepts, Candidate, Disk, NodeLocation};
use vaultaire_runtime::config::settings::{GcSettings, TieringSettings};
use vaultaire_storage::backend::{Backend, collect};
use vaultaire_storage::backends::memory::Memory;
use vaultaire_storage::backends::memory::faults::Faults;

use super::lane::Lane;
use super::{Mover, REST_MAX, REST_MIN};
use crate::data::limits::MoveLimits;
use crate::data::suspension::{self, ATTEMPTS_MAX, PAID_ATTEMPTS_MAX};
use crate::garbage::tests::{add_memory, collect as collect_garbage, swap};
use crate::verify::relink;
use crate::world::{SHARD, START, TestCluster};

pub const BYTES: &[u8] = b"the bytes of an object";
const FRESH: Consistency = Consistency::Linearizable;

/// One node with a backend for each of two tiers.
pub struct Tiers {
    pub world: TestCluster,
    pub cold: Arc<Memory>,
    mover: Mover,
}

impl Tiers {
    pub async fn new() -> Self {
        // The allowance is zero: the mass-deletion guard must not count moved blobs.
        let garbage = GcSettings {
            drain_ms: 0,
            guard_percent: 0,
            guard_floor_bytes: 0,
            ..GcSettings::default()
        };
        let world = TestCluster::new(garbage).await;
        let cold = add_memory(&world, "cold", None).await;
        world.context.targets.name_pools(vec!["hot".to_owned(), "cold".to_owned()]);
        let tiers = Self {
            world,
            cold,
            mover: Mover::new(Arc::new(MoveLimits::new(&TieringSettings::default()))),
        };
        tiers.open_cold(true);
        tiers
    }

    /// The cold tier is an archive, and an object is on its way there.
    async fn archiving(packing: Packing) -> Self {
        let mut tiers = Self::new().await;
        let tier = Tier {
            name: "cold".to_owned(),
            storage_class: "GLACIER".to_owned(),
            price: String::new(),
        };
        tiers.control(Operation::PutTier(tier)).await;

        let rules = ArchiveRules { restores: false, days: 1, speed: RestoreSpeed::Bulk, wait_s: 0 };
        let bucket = tiers.world.bucket.id;
        let change = |change| Operation::ChangeBucket { bucket, change };
        tiers.control(change(BucketChange::Archive(Some(rules)))).await;
        if let Response::Bucket(row) = tiers.control(change(BucketChange::Packing(packing))).await {
            tiers.world.bucket =
                settle_bucket(tiers.world.context.proposer.catalog(), row).await.unwrap();
        }

        tiers.world.put("a", BYTES).await;
        tiers.send("a", "cold").await;
        tiers
    }

    async fn control(&self, operation: Operation) -> Response {
        self.world.context.proposer.commit_accepted("", GroupId::CONTROL, operation).await.unwrap()
    }

    fn replace_cold(&mut self, faults: Faults) {
        self.cold = Arc::new(Memory::with_faults(self.cold.id(), "cold", faults));
        swap(&self.world, self.cold.clone());
    }

    /// Tries each move once per round, each time with a new mover as after a restart.
    async fn attempt(&mut self, rounds: u32) {
        for _ in 0..rounds {
            self.mover = Mover::new(Arc::clone(&self.mover.limits));
            self.step().await;
            tokio::time::advance(REST_MAX).await;
            self.step().await;
        }
    }

    async fn cold_blobs(&self) -> usize {
        self.cold.list("", None, 1000).await.unwrap().len()
    }

    pub fn problems(&self) -> String {
        self.world.context.metrics.problems().into_iter().map(|problem| problem.message).collect()
    }

    fn open_cold(&self, open: bool) {
        let one = |backend: BackendId, pool, takes| Candidate {
            backend,
            pool,
            home: Some(NodeLocation { node: NodeId(1), zone: 0, region: 0 }),
            local: true,
            disk: Disk::default(),
            takes,
        };
        let cold = if open { Accepts::Copies } else { Accepts::Nothing };
        self.world.context.targets.replace(vec![
            one(self.world.backend_id(), 0, Accepts::NewObjects),
            one(self.cold.id(), 1, cold),
        ]);
    }

    pub async fn version(&self, key: &str) -> Version {
        let (catalog, key) =
            (self.world.context.proposer.catalog(), ObjectKey::parse(key).unwrap());
        match queries::version(catalog, FRESH, self.world.bucket.id, key, None).await.unwrap() {
            Some(VersionEntry::Object(version)) => version,
            other => panic!("{other:?}"),
        }
    }

    pub async fn send(&self, key: &str, tier: &str) {
        let version = self.version(key).await;
        let send = SendToTier {
            target: self.world.target(key),
            version: version.id,
            tier: tier.to_owned(),
            after: version.tiered.map(|tiered| tiered.transition),
            risk_nano_usd: None,
        };
        let sent = self
            .world
            .context
            .proposer
            .commit(SHARD, Operation::SendToTier { send, rule: None })
            .await;
        assert!(matches!(sent, Ok(Response::SentToTier { .. })), "{sent:?}");
    }

    pub async fn step(&mut self) {
        self.mover.step(&self.world.context).await;
    }

    pub async fn left(&self) -> u64 {
        let catalog = self.world.context.proposer.catalog();
        queries::transitions(catalog, FRESH, SHARD, 0, 0).await.unwrap().underway.objects
    }

    /// The backend of an object's only copy, after checking its bytes.
    pub async fn place(&self, key: &str) -> BackendId {
        let blob = super::version_move::blobs_of(self.version(key).await).remove(0);
        let [Location { backend, key }] = blob.copies[..] else { panic!("{blob:?}") };
        let cluster = self.world.context.proposer.catalog().cluster().cluster;
        let found = self.world.context.registry.get(backend).unwrap();
        let object = found.get(&key.backend_key(cluster), None).await.unwrap();
        assert_eq!(collect(object.stream).await.unwrap(), BYTES);
        backend
    }
}

#[tokio::test]
async fn an_object_moves_there_and_back_and_the_guard_lets_its_former_bytes_go() {
    let mut tiers = Tiers::new().await;
    let first = tiers.world.put("a", BYTES).await;
    tiers.world.put("b", BYTES).await;
    tiers.send("a", "cold").await;
    assert_eq!((tiers.left().await, tiers.place("a").await), (1, tiers.world.backend_id()));
    tiers.step().await;
    assert_eq!((tiers.left().await, tiers.place("a").await), (0, tiers.cold.id()));
    assert_eq!(tiers.place("b").await, tiers.world.backend_id());
    assert!(tiers.world.holds(first).await, "readers have the drain");
    tiers.world.clock.advance_ms(1);
    collect_garbage(&tiers.world.context).await;
    assert!(!tiers.world.holds(first).await);
    tiers.send("a", "hot").await;
    tiers.step().await;
    assert_eq!((tiers.left().await, tiers.place("a").await), (0, tiers.world.backend_id()));
}

#[tokio::test]
async fn a_pause_holds_what_is_on_its_way() {
    let mut tiers = Tiers::new().await;
    tiers.world.put("a", BYTES).await;
    tiers.send("a", "cold").await;
    let pause = |paused| Operation::PauseTransitions { paused };
    let proposer = tiers.world.context.proposer.clone();
    proposer.commit(GroupId::CONTROL, pause(true)).await.unwrap();
    tiers.step().await;
    assert_eq!((tiers.left().await, tiers.place("a").await), (1, tiers.world.backend_id()));
    proposer.commit(GroupId::CONTROL, pause(false)).await.unwrap();
    tiers.step().await;
    assert_eq!((tiers.left().await, tiers.place("a").await), (0, tiers.cold.id()));
}

#[tokio::test(start_paused = true)]
async fn what_cannot_move_yet_stays_and_holds_up_nothing() {
    let mut tiers = Tiers::new().await;
    for key in ["a", "b"] {
        tiers.world.put(key, BYTES).await;
    }
    tiers.send("a", "cold").await;
    tiers.open_cold(false);
    tiers.step().await;
    assert_eq!((tiers.left().await, tiers.place("a").await), (1, tiers.world.backend_id()));
    assert!(tiers.problems().starts_with("objects cannot move to tier cold"));

    tiers.open_cold(true);
    tiers.send("b", "cold").await;
    tiers.step().await;
    assert_eq!((tiers.left().await, tiers.place("b").await), (1, tiers.cold.id()));
    tokio::time::advance(REST_MIN).await;
    for _ in 0..2 {
        tiers.step().await;
    }
    assert_eq!((tiers.left().await, tiers.place("a").await), (0, tiers.cold.id()));
    assert_eq!(tiers.problems(), "");
}

#[tokio::test]
async fn each_move_is_in_one_lane_and_changes_lanes_with_its_bucket() {
    let mut tiers = Tiers::new().await;
    let context = tiers.world.context.clone();
    let hot = tiers.world.backend_id();
    let cold = tiers.cold.id();
    for key in ["a", "b", "c"] {
        tiers.world.put(key, BYTES).await;
    }
    tiers.send("a", "cold").await;
    tiers.send("b", "cold").await;
    tiers.step().await;

    let mut returns = Mover::new(Arc::clone(&tiers.mover.limits)).in_lane(Lane::Returns);
    let mut others = Mover::new(Arc::clone(&tiers.mover.limits)).in_lane(Lane::Others);
    let bucket = tiers.world.bucket.id;
    let set_live = |live| {
        let tiers = vec!["hot".to_owned(), "cold".to_owned()];
        Operation::SetTiering(SetTiering { bucket, live, tiers, budget_nano_usd: 0 })
    };

    tiers.control(set_live(true)).await;
    tiers.send("c", "cold").await;
    tiers.send("a", "hot").await;
    returns.step(&context).await;
    assert_eq!((tiers.place("a").await, tiers.place("c").await), (hot, hot));

    tiers.send("b", "hot").await;
    others.step(&context).await;
    assert_eq!((tiers.place("b").await, tiers.place("c").await), (cold, cold));

    tiers.control(set_live(false)).await;
    others.step(&context).await;
    assert_eq!((tiers.place("b").await, tiers.left().await), (hot, 0));
}

#[tokio::test]
async fn an_overwrite_wins() {
    let mut tiers = Tiers::new().await;
    tiers.world.put("a", BYTES).await;
    tiers.send("a", "cold").await;
    tiers.world.put("a", BYTES).await;
    tiers.step().await;
    assert_eq!((tiers.left().await, tiers.place("a").await), (0, tiers.world.backend_id()));
    let catalog = tiers.world.context.proposer.catalog();
    let rows = queries::blobs(catalog, FRESH, SHARD, None, 9).await.unwrap();
    let backends: BTreeSet<_> = rows.iter().map(|(location, _)| location.backend).collect();
    assert_eq!(backends, [tiers.world.backend_id()].into(), "nothing was copied");
}

const ALONE_AND_PACKED: [Packing; 2] = [
    Packing { since: None, erase_within_ms: None },
    Packing { since: Some(START), erase_within_ms: None },
];

#[tokio::test(start_paused = true)]
async fn nothing_is_written_to_an_archive_that_would_have_to_be_read_back() {
    for packing in ALONE_AND_PACKED {
        let mut tiers = Tiers::archiving(packing).await;
        let backend = tiers.world.backend_id();

        tiers.control(Operation::KeepGarbage { backend, kept: true }).await;
        tiers.attempt(PAID_ATTEMPTS_MAX).await;
        assert_eq!((tiers.left().await, tiers.cold_blobs().await), (1, 0));

        tiers.control(Operation::KeepGarbage { backend, kept: false }).await;
        tiers.attempt(1).await;
        assert_eq!((tiers.left().await, tiers.cold_blobs().await), (0, 1));
    }
}

#[tokio::test(start_paused = true)]
async fn paid_failures_park_a_move_until_it_is_resumed() {
    for packing in ALONE_AND_PACKED {
        let mut tiers = Tiers::archiving(packing).await;
        tiers.replace_cold(Faults { timeout_after: 1000, ..Faults::NONE });

        tiers.attempt(2 * PAID_ATTEMPTS_MAX).await;
        assert_eq!(tiers.cold_blobs().await, PAID_ATTEMPTS_MAX as usize);
        assert_eq!(tiers.place("a").await, tiers.world.backend_id());
        assert!(tiers.problems().starts_with("1 move(s)"), "{}", tiers.problems());

        tiers.replace_cold(Faults::NONE);
        suspension::resume(&tiers.world.context.proposer).await.unwrap();
        tiers.attempt(1).await;
        assert_eq!(tiers.place("a").await, tiers.cold.id());
        assert_eq!(tiers.problems(), "");
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_long_outage_parks_a_move_and_a_deletion_ends_it() {
    let mut tiers = Tiers::archiving(Packing::default()).await;
    tiers.replace_cold(Faults { error_before: 1000, ..Faults::NONE });

    tiers.attempt(ATTEMPTS_MAX - 1).await;
    assert_eq!(tiers.problems(), "");
    tiers.attempt(1).await;
    assert!(tiers.problems().contains("tier resume"));

    tiers.world.delete("a").await;
    tiers.step().await;
    assert_eq!(tiers.problems(), "");
}

#[tokio::test]
async fn a_copy_that_is_found_in_an_archive_makes_its_version_archived() {
    let tiers = Tiers::archiving(Packing::default()).await;
    let beside = tiers.world.put("b", BYTES).await;
    let blob = tiers.world.upload(BYTES).await;
    tiers.world.close_epoch().await;
    let proposer = &tiers.world.context.proposer;

    let found = Location { backend: tiers.cold.id(), ..blob.copies[0] };
    let blob = Blob { copies: vec![beside], ..blob };
    let relink = relink::command(proposer.catalog(), &blob, beside, found).await.unwrap();
    proposer.commit_accepted("", SHARD, Operation::SetPlacement(relink)).await.unwrap();

    let version = tiers.version("b").await;
    assert_eq!(version.tiered.unwrap().tier, "cold");
    assert_eq!(version.archived.unwrap().storage_class, "GLACIER");
}
